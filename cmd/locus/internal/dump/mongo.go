package dump

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"regexp"
	"strconv"
	"time"

	"github.com/google/uuid"
)

// idField identifies a document of MongoDB.
const idField = "_id"

// mongoReader converts documents in extended JSON to records. BSON is converted to extended JSON first, so that a
// collection gives the same records whichever program has written it.
type mongoReader struct {
	keys    Keys
	compact bytes.Buffer
	value   []byte
}

func openMongo(in io.Reader, o Options) next {
	r := &mongoReader{keys: o.Keys}
	if o.Format == MongoDump {
		return (&bsonReader{in: in, records: r}).next
	}
	documents := &objects{scanner: newScanner(in)}
	return func() (Record, error) {
		text, whole, err := documents.next()
		if err != nil {
			return Record{}, err
		}
		if !whole {
			return Record{Key: r.leadingKey(text), Unfit: errTooLong}, nil
		}
		return r.record(text)
	}
}

// record converts a document.
func (r *mongoReader) record(document []byte) (Record, error) {
	r.compact.Reset()
	if err := json.Compact(&r.compact, document); err != nil {
		return Record{}, fmt.Errorf("not JSON, as mongoexport writes it: %w", err)
	}
	text := r.compact.Bytes()
	from, to := findID(text)
	r.value = appendPlain(r.value[:0], text[:from], false)
	begin := len(r.value)
	r.value = appendPlain(r.value, text[from:to], true)
	end := len(r.value)
	r.value = appendPlain(r.value, text[to:], false)
	if r.keys == NoKeys {
		return Record{Value: r.value}, nil
	}
	if from == to {
		return Record{}, errors.New("the document has no field _id: --key says how its key is made")
	}
	return Record{Key: r.key(r.value[begin:end]), Value: r.value, Ambiguous: r.keys == PlainKeys}, nil
}

var leadingID = regexp.MustCompile(`^\{\s*"_id"\s*:\s*`)

// leadingKey returns the key of a document of which only the beginning is known, or nil.
func (r *mongoReader) leadingKey(text []byte) []byte {
	begin := len(leadingID.Find(text))
	n, found := new(valueEnd).find(text[begin:])
	if begin == 0 || !found {
		return nil
	}
	rec, _ := r.record(append(text[:begin+n:begin+n], '}')) // it only names the record in a message
	return rec.Key
}

// findID returns the position of the value of _id, or 0 and 0. REQUIRES: a valid object without white space.
func findID(object []byte) (from, to int) {
	for at := 1; at < len(object)-1; at = to + 1 {
		name, _ := new(valueEnd).find(object[at:])
		from = at + name + 1
		n, _ := new(valueEnd).find(object[from:])
		if to = from + n; string(object[at:at+name]) == `"`+idField+`"` {
			return from, to
		}
	}
	return 0, 0
}

// key returns the key for an _id: the text that people know it by, or else its JSON.
func (r *mongoReader) key(id []byte) []byte {
	if r.keys == JSONKeys {
		return bytes.Clone(id)
	}
	if s, ok := unquote(id); ok && s != "" {
		return []byte(s)
	}
	if name, text, n := wrapped(id); n == len(id) && len(text) > 0 && (name == "$oid" || name == "$date" || name == "$numberDecimal") {
		return bytes.Clone(text)
	}
	if bytes.HasPrefix(id, []byte(`{"$binary":`)) {
		var v struct {
			Binary struct {
				Base64  []byte
				SubType string
			} `json:"$binary"`
		}
		if json.Unmarshal(id, &v) == nil && v.Binary.SubType == "04" && len(v.Binary.Base64) == len(uuid.UUID{}) {
			return []byte(uuid.UUID(v.Binary.Base64).String())
		}
	}
	return bytes.Clone(bytes.TrimSuffix(id, []byte(".0"))) // JavaScript clients store integers as doubles
}

// appendPlain appends extended JSON with its finite numbers as JSON numbers, digit for digit, and its dates in RFC 3339.
// Within an _id, a Decimal128 keeps its wrapper, because it differs from the double with the same digits.
// REQUIRES: text is a part of valid JSON without white space, and does not begin or end within a string.
func appendPlain(dst, text []byte, isID bool) []byte {
	for {
		at := bytes.IndexAny(text, `{"`)
		if at < 0 {
			return append(dst, text...)
		}
		dst, text = append(dst, text[:at]...), text[at:]
		n := 1
		if text[0] == '"' {
			n, _ = new(valueEnd).find(text)
		} else if plain, length := unwrap(text, isID); length > 0 {
			dst, text = append(dst, plain...), text[length:]
			continue
		}
		dst, text = append(dst, text[:n]...), text[n:]
	}
}

// unwrap returns the plain form of the number or date at the beginning of text, and the length that it replaces, or 0.
func unwrap(text []byte, isID bool) (plain []byte, n int) {
	const date = `{"$date":`
	if rest, ok := bytes.CutPrefix(text, []byte(date)); ok {
		if _, content, n := wrapped(text); n > 0 { // the relaxed form
			if at, err := time.Parse(time.RFC3339, string(content)); err == nil && at.Nanosecond()%1e6 == 0 && hasFourDigitYear(at) {
				return dateOf(at), n
			}
		}
		name, digits, n := wrapped(rest)
		millis, err := strconv.ParseInt(string(digits), 10, 64)
		at := time.UnixMilli(millis)
		switch {
		case name != "$numberLong" || !bytes.HasPrefix(rest[n:], []byte("}")):
			return nil, 0
		case err != nil || !hasFourDigitYear(at):
			return text[:len(date)+n+1], len(date) + n + 1
		}
		return dateOf(at), len(date) + n + 1
	}
	name, digits, n := wrapped(text)
	if (name == "$numberInt" || name == "$numberLong" || name == "$numberDouble" || name == "$numberDecimal" && !isID) && isNumber(digits) {
		return digits, n
	}
	return nil, 0
}

func hasFourDigitYear(at time.Time) bool { return at.UTC().Year() >= 0 && at.UTC().Year() <= 9999 }

// dateOf writes a date in UTC with a fraction of fixed width, so that dates sort by time as strings.
func dateOf(at time.Time) []byte {
	return append(at.UTC().AppendFormat([]byte(`{"$date":"`), "2006-01-02T15:04:05.000Z"), `"}`...)
}

// wrapped parses {"$name":"content"} at the beginning of text, and returns its length, or 0. The content has no escapes.
func wrapped(text []byte) (name string, content []byte, n int) {
	if !bytes.HasPrefix(text, []byte(`{"$`)) {
		return "", nil, 0
	}
	label, rest, _ := bytes.Cut(text[len(`{"`):], []byte(`"`))
	rest, isString := bytes.CutPrefix(rest, []byte(`:"`))
	content, rest, _ = bytes.Cut(rest, []byte(`"`))
	if !isString || !bytes.HasPrefix(rest, []byte("}")) || bytes.IndexByte(content, '\\') >= 0 {
		return "", nil, 0
	}
	return string(label), content, len(text) - len(rest) + 1
}

// isNumber says whether a text is a number in JSON, which NaN and Infinity are not.
func isNumber(text []byte) bool {
	return len(text) > 0 && (text[0] == '-' || isDigit(text[0])) && isDigit(text[len(text)-1]) && json.Valid(text)
}

func isDigit(c byte) bool { return '0' <= c && c <= '9' }
