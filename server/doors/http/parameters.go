package httpdoor

import (
	"cmp"
	"context"
	"encoding/base64"
	"fmt"
	"maps"
	"math"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/text/duration"
	"github.com/locuskv/locus/internal/text/moment"
	"github.com/locuskv/locus/tuple"
)

// parameters are those of a request's query. Each is taken by its name, and end refuses the ones that are left: with a
// misspelled limit, a scan would otherwise read everything.
type parameters struct {
	values url.Values
	err    error // the first one
}

func parametersOf(r *http.Request) *parameters {
	values, err := url.ParseQuery(r.URL.RawQuery)
	p := &parameters{values: values}
	if err != nil {
		p.fail("the query of the URL can't be read: %s. Write %%25 for %%, and %%3B for a semicolon", strings.TrimPrefix(err.Error(), "invalid "))
	}
	return p
}

// withoutParameters refuses a request whose URL has any.
func withoutParameters(serve operation) operation {
	return func(db *client.DB, w http.ResponseWriter, r *http.Request) error {
		if err := parametersOf(r).end(); err != nil {
			return err
		}
		return serve(db, w, r)
	}
}

func (p *parameters) fail(format string, args ...any) {
	p.refuse(invalid(format, args...))
}

// refuse records an error, which may be nil, unless there is an earlier one.
func (p *parameters) refuse(err error) { p.err = cmp.Or(p.err, err) }

// text takes a parameter; given says whether the query has it.
func (p *parameters) text(name string) (value string, given bool) {
	all, given := p.values[name]
	delete(p.values, name)
	if len(all) > 1 {
		p.fail("%s is given %d times", name, len(all))
	}
	if !given {
		return "", false
	}
	return all[0], true
}

// bytes takes a parameter that is a key or a part of one. Any bytes can be percent-encoded, or given in base64 under
// the name with _base64, which is how the lines of a scan have them. See also orTuple.
func (p *parameters) bytes(name string) (value []byte, given bool) {
	text, plain := p.text(name)
	coded, given := p.text(name + "_base64")
	if !given {
		return orTuple(p, name, []byte(text), plain)
	}
	if plain {
		p.fail("%s and %[1]s_base64 are mutually exclusive", name)
	}
	value, err := decodeBase64(coded)
	if err != nil {
		p.fail("%s_base64 is not base64", name)
	}
	return orTuple(p, name, value, true)
}

// orTuple takes the key that is given as a tuple, under the name with _tuple. Without one, it returns its last arguments.
func orTuple(s keySource, name string, key []byte, given bool) ([]byte, bool) {
	text, isTuple := s.text(name + "_tuple")
	if !isTuple {
		return key, given
	}
	if given {
		s.fail("%s_tuple can't be combined with %[1]s or %[1]s_base64", name)
	}
	return packText(s, name+"_tuple", text), true
}

func packText(s keySource, name, text string) []byte {
	elements, err := tuple.Parse(text)
	if err != nil {
		s.fail("%s: %s", name, strings.TrimPrefix(err.Error(), "tuple: "))
	}
	return tuple.MustPack(elements...)
}

// decodeBase64 accepts both alphabets, with or without padding.
func decodeBase64(text string) ([]byte, error) {
	return base64.RawStdEncoding.DecodeString(standard.Replace(strings.TrimRight(text, "=")))
}

// standard makes the standard form of base64 of the one for URLs, and of the standard form with its plus signs, which
// mean a space in a query.
var standard = strings.NewReplacer(" ", "+", "-", "+", "_", "/")

// duration takes a parameter such as 30m; 0 if it is not given.
func (p *parameters) duration(name string) time.Duration {
	text, given := p.text(name)
	if !given {
		return 0
	}
	d, err := duration.Parse(text)
	if err != nil || d <= 0 {
		p.fail("%s=%q is not a duration such as 30m or 1h30m", name, text)
	}
	return d
}

// timeOf takes a point in time in any of its forms; 0 if it is not given. A relative one costs a request for the clock.
func timeOf(ctx context.Context, db *client.DB, s keySource, name string) client.Timestamp {
	text, given := s.text(name)
	if !given {
		return 0
	}
	t, err := moment.Parse(text)
	if err != nil {
		s.fail("%s=%q: %v", name, text, err)
	}
	at, err := moment.Resolve(t, func() (client.Timestamp, error) { return db.Now(ctx) })
	s.refuse(err)
	return at
}

const aTimestamp = "a timestamp as Locus returns it, such as 1767225600000.00001"

// parseTimestamp refuses 0, which the client would take for the present.
func parseTimestamp(text string) (client.Timestamp, bool) {
	at, ok := hlc.Parse(text)
	if !ok || at == 0 {
		return 0, false
	}
	return client.Timestamp(at), true
}

// version takes the parameter that chooses a version of a function; 0 if it is not given.
func (p *parameters) version() uint32 {
	n := p.count("version")
	if n > math.MaxInt32 {
		p.fail("version=%d is too large", n)
	}
	return uint32(n)
}

// count takes a parameter that is a number from 1 on; 0 if it is not given.
func (p *parameters) count(name string) int {
	text, given := p.text(name)
	if !given {
		return 0
	}
	n, err := strconv.Atoi(text)
	if err != nil || n < 1 {
		p.fail("%s=%q is not a positive integer", name, text)
	}
	return n
}

// flag takes a parameter that is true or false; false if it is not given.
func (p *parameters) flag(name string) bool {
	text, given := p.text(name)
	if !given {
		return false
	}
	on, err := strconv.ParseBool(text)
	if err != nil {
		p.fail("%s=%q is neither true nor false", name, text)
	}
	return on
}

// end returns what is wrong with the query, also if it has parameters that nobody has taken.
func (p *parameters) end() error {
	for _, name := range slices.Sorted(maps.Keys(p.values)) {
		p.fail("this request takes no parameter %q", name)
	}
	return p.err
}

func invalid(format string, args ...any) error {
	return &problem{http.StatusBadRequest, "invalid", fmt.Sprintf(format, args...)}
}
