package httpdoor

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/protocol/idempotency"
)

// etag is the ETag of a record: the timestamp of the write that made it.
func etag(t client.Timestamp) string { return `"` + t.String() + `"` }

// tags are the ETags of an If-Match or If-None-Match header.
type tags struct {
	given bool
	any   bool               // "*": whatever the record is, as long as there is one
	list  []client.Timestamp // ETags that are no timestamps fit no record, and are left out
}

// tagsOf reads a header. An ETag that a proxy has marked as weak, because it compressed the value, fits only if weak
// is true.
func tagsOf(h http.Header, name string, weak bool) (t tags, err error) {
	text := strings.TrimSpace(strings.Join(h.Values(name), ","))
	if t.given = len(h.Values(name)) > 0; !t.given {
		return t, nil
	}
	if t.any = text == "*"; t.any {
		return t, nil
	}
	for tag := range strings.SplitSeq(text, ",") {
		tag, marked := strings.CutPrefix(strings.TrimSpace(tag), "W/")
		if len(tag) < 2 || tag[0] != '"' || tag[len(tag)-1] != '"' {
			return t, invalid("%s takes ETags as a GET returns them, with their double quotes, or *", name)
		}
		if at, ok := hlc.Parse(tag[1 : len(tag)-1]); ok && at != 0 && (weak || !marked) {
			t.list = append(t.list, client.Timestamp(at))
		}
	}
	return t, nil
}

// fit says whether the ETag of a record that exists is among the tags.
func (t tags) fit(at client.Timestamp) bool { return t.any || slices.Contains(t.list, at) }

var errNoETag = invalid("If-Match and If-None-Match apply only to a single key in /v1/kv; nothing was done")

// unconditional rejects conditions that an operation cannot evaluate. It must not ignore them (RFC 9110, section 13.1).
func unconditional(serve operation) operation {
	return func(db *client.DB, w http.ResponseWriter, r *http.Request) error {
		if r.Header.Values("If-Match") != nil || r.Header.Values("If-None-Match") != nil {
			return errNoETag
		}
		return serve(db, w, r)
	}
}

// writeTime bounds the attempts of a write for which the cluster has no single condition.
const writeTime = 10 * time.Second

// unmatched is the answer to an If-Match with none of the record's ETag. The cause says what the record has instead.
type unmatched struct{ cause error }

var errNoMatch = &problem{http.StatusPreconditionFailed, "condition_failed", "the record's ETag does not match If-Match"}

// errNoRecord is the answer to an If-Match for a key without a record.
var errNoRecord = &problem{http.StatusPreconditionFailed, "condition_failed", "the key does not exist, and If-Match asks for a record"}

func (e unmatched) problem() *problem {
	if failed := (*client.ConditionError)(nil); errors.As(e.cause, &failed) && !failed.Exists {
		return errNoRecord
	}
	return errNoMatch
}
func (e unmatched) Error() string   { return e.problem().message }
func (e unmatched) Unwrap() []error { return []error{e.problem(), e.cause} }

// write makes a write on the conditions of the request, and under its Idempotency-Key. The parts of what describe the
// write without these.
func (d *Door) write(r *http.Request, what [][]byte, do func(context.Context, ...client.WriteOption) (client.Timestamp, error)) (at client.Timestamp, err error) {
	h := r.Header
	ctx, id := requestIDOf(r.Context())
	match, err1 := tagsOf(h, "If-Match", false)
	none, err2 := tagsOf(h, "If-None-Match", false)
	if err := cmp.Or(err1, err2); err != nil {
		return 0, err
	}
	var opts []client.WriteOption
	if id != nil {
		what = append(what, []byte(strings.Join(h.Values("If-Match"), ",")), []byte(strings.Join(h.Values("If-None-Match"), ",")))
		done, reused := d.used.claim(*id, d.userOf(r), what)
		if reused != nil {
			return 0, reused
		}
		defer func() { done(err) }()
		opts = append(opts, client.WithRequestID(*id))
	}
	switch {
	case match.given && none.given:
		return 0, invalid("If-Match and If-None-Match are mutually exclusive")
	case none.given && !none.any:
		return 0, invalid("a write takes If-None-Match: * only, for a key that must not exist")
	case none.given:
		opts = append(opts, client.IfAbsent())
	case match.given && len(match.list) == 1:
		opts = append(opts, client.IfTimestamp(match.list[0]))
	case match.given && id != nil:
		return 0, invalid("with an ID from /v1/request-id, If-Match takes one ETag returned by Locus")
	case match.given:
		return writeIfAny(ctx, match, do)
	}
	return do(ctx, opts...)
}

// writeIfAny makes a write if the record's timestamp is one of several. The cluster compares with one only, so the first
// attempt is for a timestamp that no record has, and the next one for what that found. It starts over if somebody else
// has written meanwhile.
func writeIfAny(ctx context.Context, match tags, do func(context.Context, ...client.WriteOption) (client.Timestamp, error)) (client.Timestamp, error) {
	const never = client.Timestamp(1)
	ctx, cancel := context.WithTimeout(ctx, writeTime)
	defer cancel()
	for want := never; ; {
		at, err := do(idempotency.OnlyWrites(ctx), client.IfTimestamp(want))
		failed, refused := err.(*client.ConditionError) // not one that an *AmbiguousError wraps
		switch {
		case !refused:
			return at, err
		case failed.Current.Timestamp == want: // only the kept refusal of an earlier copy can say that
		case failed.Exists && match.fit(failed.Current.Timestamp):
			want = failed.Current.Timestamp
			continue
		case idempotency.From(ctx) != nil: // a last attempt fails in order to keep the refusal (rule B8)
			at, err = do(ctx, client.IfTimestamp(never))
			if failed, refused = err.(*client.ConditionError); !refused {
				return at, err
			}
		}
		return 0, unmatched{failed}
	}
}
