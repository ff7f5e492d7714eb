package httpdoor

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"math"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/structures/txops"
	"github.com/locuskv/locus/internal/text/rawjson"
)

// maxFields bounds the fields of an object. No request has nearly as many.
const maxFields = 64

// object is a JSON object in the body of a request. As with parameters, each field is taken by its name, and end refuses
// those that are left. Unlike json.Unmarshal it also refuses null, repeated fields and invalid Unicode, each of which could
// silently change a condition or a value, and its errors name a field by its path: then[2].value.
type object struct {
	path   string // empty: the object is the body
	fields map[string]json.RawMessage
	known  []string // the names that were asked for
	err    *error   // the first error of the whole body
}

// withObject returns an unconditional operation without parameters, whose body is a JSON object. An empty body counts as
// {}. The body's memory stays reserved until serve returns.
func (d *Door) withObject(serve func(*client.DB, http.ResponseWriter, *http.Request, *object) error) operation {
	return unconditional(func(db *client.DB, w http.ResponseWriter, r *http.Request) error {
		if err := cmp.Or(parametersOf(r).end(), checkJSON(r.Header)); err != nil {
			return err
		}
		body, release, err := d.bodies.read(w, r, maxArgument)
		defer release()
		if err != nil {
			return err
		}
		if len(body) == 0 {
			body = []byte("{}")
		}
		if !json.Valid(body) {
			return invalid("the body is not JSON: %v", json.Unmarshal(body, new(any)))
		}
		o := bodyObject(body)
		if *o.err != nil {
			return *o.err
		}
		return serve(db, w, r, o)
	})
}

// bodyObject splits a body into its fields, unless it is too large for that. REQUIRES: it is valid JSON.
func bodyObject(body []byte) *object {
	err := asTooLarge(txops.CheckSize(body))
	return newObject("", bytes.TrimSpace(body), &err)
}

// newObject splits a value into its fields, which share its memory. REQUIRES: it is valid JSON.
func newObject(path string, value json.RawMessage, err *error) *object {
	o := &object{path: path, fields: map[string]json.RawMessage{}, err: err}
	if value[0] != '{' {
		o.refuse(invalid("%s must be a JSON object", o.title()))
	}
	if *err != nil {
		return o
	}

	for name, field := range rawjson.Members(value) {
		if o.fields[string(name)] != nil {
			o.fail("the field %.64q is given twice", name)
		}
		o.fields[string(name)] = field
		if len(o.fields) > maxFields {
			o.fail("there are too many fields")
		}
		if *err != nil {
			break
		}
	}
	return o
}

func (o *object) title() string { return cmp.Or(o.path, "the body") }

// pathOf returns the path of a field, or of an element such as keys[3].
func (o *object) pathOf(name string) string { return strings.TrimPrefix(o.path+"."+name, ".") }

func (o *object) refuse(err error) { *o.err = cmp.Or(*o.err, err) }

// fail refuses the object as a whole.
func (o *object) fail(format string, args ...any) {
	if o.path != "" {
		format = o.path + ": " + format
	}
	o.refuse(invalid(format, args...))
}

// must refuses a field, and says what it must be.
func (o *object) must(name, what string) { o.refuse(invalid("%s must be %s", o.pathOf(name), what)) }

// has reports whether the object has one of some fields that are not taken yet.
func (o *object) has(names ...string) bool {
	return slices.ContainsFunc(names, func(name string) bool { return o.fields[name] != nil })
}

// take returns a field as it is written; nil if the object does not have it.
func (o *object) take(name string) json.RawMessage {
	value := o.fields[name]
	delete(o.fields, name)
	o.known = append(o.known, name)
	return value
}

// text takes a string.
func (o *object) text(name string) (_ string, given bool) {
	value := o.take(name)
	if value == nil {
		return "", false
	}
	return o.textOf(name, value), true
}

// optional takes a string, for which empty means the same as missing.
func (o *object) optional(name string) string {
	text, _ := o.text(name)
	return text
}

func (o *object) textOf(name string, value json.RawMessage) (text string) {
	if value[0] != '"' || json.Unmarshal(value, &text) != nil {
		o.must(name, "a string")
	}
	// Unmarshal writes U+FFFD for bytes that are not UTF-8, and for half a surrogate pair.
	if n := strings.Count(text, "\uFFFD"); n > 0 {
		escapes := strings.ReplaceAll(string(value), `\\`, " ")
		if n > strings.Count(escapes, "\uFFFD")+strings.Count(strings.NewReplacer("F", "f", "D", "d").Replace(escapes), `\ufffd`) {
			o.must(name, "valid Unicode; send other bytes in base64")
		}
	}
	return text
}

// bytes takes a key or a value: a string, or any bytes in base64 under the name with _base64. A key can also be a
// tuple.
func (o *object) bytes(name string) (_ []byte, given bool) {
	value, given := o.textOrBase64(name)
	if name == "value" || name == "payload" {
		return value, given
	}
	return orTuple(o, name, value, given)
}

func (o *object) textOrBase64(name string) (_ []byte, given bool) {
	text, plain := o.text(name)
	coded, given := o.text(name + "_base64")
	if !given {
		return []byte(text), plain
	}
	if plain {
		o.fail("%s and %[1]s_base64 are mutually exclusive", name)
	}
	return o.base64Of(name+"_base64", coded), true
}

func (o *object) base64Of(name, text string) []byte {
	value, err := decodeBase64(text)
	if err != nil {
		o.must(name, "base64")
	}
	return value
}

// choice takes a string that is one of some words; empty if it is not given.
func (o *object) choice(name string, words ...string) string {
	text, given := o.text(name)
	if given && !slices.Contains(words, text) {
		o.must(name, `one of "`+strings.Join(words, `", "`)+`"`)
	}
	return text
}

// timestamp takes a timestamp; 0 if it is not given.
func (o *object) timestamp(name string) client.Timestamp {
	text, given := o.text(name)
	at, ok := parseTimestamp(text)
	if given && !ok {
		o.must(name, aTimestamp)
	}
	return at
}

// flag takes true or false.
func (o *object) flag(name string) (on, given bool) {
	value := string(o.take(name))
	if value != "" && value != "true" && value != "false" {
		o.must(name, "true or false")
	}
	return value == "true", value != ""
}

// count takes an integer of at least least; 0 if it is not given.
func (o *object) count(name string, least int) int {
	value := o.take(name)
	if value == nil {
		return 0
	}
	n, err := strconv.ParseFloat(string(value), 64) // JSON makes no difference between 3 and 3.0
	if err != nil || n != math.Trunc(n) || n < float64(least) || n > math.MaxInt32 {
		o.must(name, fmt.Sprintf("an integer from %d to %d", least, math.MaxInt32))
		return 0
	}
	return int(n)
}

// listOf takes an array of at most limit elements, and converts each. The result is nil only if it is not given.
func listOf[T any](o *object, name string, limit int, convert func(element string, value json.RawMessage) T) []T {
	value := o.take(name)
	if value == nil {
		return nil
	}
	list := []T{}
	if value[0] != '[' {
		o.must(name, "an array")
		return list
	}
	for element := range rawjson.Values(value) {
		if len(list) == limit {
			o.refuse(exceeds("%s has more than the limit of %d elements", o.pathOf(name), limit))
		}
		if *o.err != nil {
			break
		}
		list = append(list, convert(name+"["+strconv.Itoa(len(list))+"]", element))
	}
	return list
}

// objectsOf takes an array of objects, whose fields read takes.
func objectsOf[T any](o *object, name string, limit int, read func(*object) T) []T {
	return listOf(o, name, limit, func(element string, value json.RawMessage) T {
		inner := newObject(o.pathOf(element), value, o.err)
		result := read(inner)
		_ = inner.end() // o has the same error
		return result
	})
}

// maxTexts bounds the lists of expressions, joins and zones.
const maxTexts = 1000

// texts takes an array of strings.
func (o *object) texts(name string) []string { return listOf(o, name, maxTexts, o.textOf) }

// keys takes an array of keys: strings, base64 under the name with _base64, or tuples under the name with _tuple.
func (o *object) keys(name string, limit int) [][]byte {
	plain := listOf(o, name, limit, func(element string, value json.RawMessage) []byte {
		return o.checkKey(element, []byte(o.textOf(element, value)))
	})
	coded := listOf(o, name+"_base64", limit, func(element string, value json.RawMessage) []byte {
		return o.checkKey(element, o.base64Of(element, o.textOf(element, value)))
	})
	if plain != nil && coded != nil {
		o.fail("%s and %[1]s_base64 are mutually exclusive", name)
	}
	tuples := listOf(o, name+"_tuple", limit, func(element string, value json.RawMessage) []byte {
		return o.checkKey(element, packText(o, element, o.textOf(element, value)))
	})
	if tuples != nil && (plain != nil || coded != nil) {
		o.fail("%s_tuple can't be combined with %[1]s or %[1]s_base64", name)
	}
	return slices.Concat(plain, coded, tuples)
}

// checkKey returns its argument, and refuses one that no record can have as its key.
func (o *object) checkKey(name string, key []byte) []byte {
	if len(key) == 0 {
		o.must(name, "a string that is not empty")
	}
	o.checkLength(name, key, keys.MaxKeyLen)
	return key
}

func (o *object) checkLength(name string, value []byte, limit int) {
	if len(value) > limit {
		o.refuse(exceeds("%s is longer than the limit of %d bytes", o.pathOf(name), limit))
	}
}

// end returns what is wrong with the body so far, also if the object has fields that nobody has taken.
func (o *object) end() error {
	for _, name := range slices.Sorted(maps.Keys(o.fields)) {
		o.refuse(invalid("%s takes no field %.64q: it takes %s", o.title(), name, strings.Join(o.known, ", ")))
	}
	return *o.err
}

func exceeds(format string, args ...any) error {
	return &problem{http.StatusRequestEntityTooLarge, "too_large", fmt.Sprintf(format, args...)}
}

// asTooLarge returns the answer to an error of package jsonlimit, which may be nil.
func asTooLarge(err error) error {
	if err == nil {
		return nil
	}
	return exceeds("%v", err)
}
