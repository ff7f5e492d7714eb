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
	if isBucket(text) {
		return Record{}, errBucket
	}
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

var errBucket = errors.New("the document is an internal bucket of a time series, with many measurements in one: " +
	"export the collection with mongoexport, by its name without system.buckets., and import that with --format mongoexport")

// isBucket says whether a document has the fields in which MongoDB stores the measurements of a time series.
func isBucket(document []byte) bool {
	if !bytes.Contains(document, []byte(`"control":{`)) {
		return false
	}
	var bucket struct {
		Control struct {
			Version  int
			Min, Max *struct{}
		}
		Data *struct{}
	}
	c := &bucket.Control
	return json.Unmarshal(appendPlain(nil, document, false), &bucket) == nil && c.Version > 0 && c.Min != nil && c.Max != nil && bucket.Data != nil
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
		to = from + n
		if string(object[at:at+name]) == `"`+idField+`"` {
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

// unwrap returns the plain form of the number, date or binary value at the beginning of text, and the length that it
// replaces, or 0. It also reads the forms of version 1 of extended JSON, which mongoexport wrote before MongoDB 4.2.
func unwrap(text []byte, isID bool) (plain []byte, n int) {
	if bytes.HasPrefix(text, []byte(datePrefix)) {
		return unwrapDate(text)
	}
	if bytes.HasPrefix(text, []byte(`{"$binary":"`)) {
		m := legacyBinary.FindSubmatch(text)
		if m == nil {
			return nil, 0
		}
		return fmt.Appendf(nil, `{"$binary":{"base64":"%s","subType":"%02s"}}`, m[1], bytes.ToLower(m[2])), len(m[0])
	}
	name, digits, n := wrapped(text)
	if (name == "$numberInt" || name == "$numberLong" || name == "$numberDouble" || name == "$numberDecimal" && !isID) && isNumber(digits) {
		return digits, n
	}
	return nil, 0
}

const datePrefix = `{"$date":`

var legacyBinary = regexp.MustCompile(`^\{"\$binary":"([^"\\]*)","\$type":"([[:xdigit:]]{1,2})"\}`)

// unwrapDate is unwrap for a date, which is a time in a string, or milliseconds with or without a wrapper of their own.
func unwrapDate(text []byte) (plain []byte, n int) {
	_, content, n := wrapped(text)
	switch rest := text[len(datePrefix):]; {
	case n == 0:
		name, digits, inner := wrapped(rest)
		if name != "$numberLong" || !bytes.HasPrefix(rest[inner:], []byte("}")) {
			return nil, 0
		}
		content, n = digits, len(datePrefix)+inner+1
	case rest[0] == '"':
		for _, layout := range []string{time.RFC3339, "2006-01-02T15:04:05Z0700"} {
			if at, err := time.Parse(layout, string(content)); err == nil && at.Nanosecond()%1e6 == 0 && hasFourDigitYear(at) {
				return dateOf(at), n
			}
		}
		return nil, 0
	}
	millis, err := strconv.ParseInt(string(content), 10, 64)
	if err != nil {
		return text[:n], n
	}
	if at := time.UnixMilli(millis); hasFourDigitYear(at) {
		return dateOf(at), n
	}
	return fmt.Appendf(nil, `{"$date":{"$numberLong":"%d"}}`, millis), n
}

func hasFourDigitYear(at time.Time) bool { return at.UTC().Year() >= 0 && at.UTC().Year() <= 9999 }

// dateOf writes a date in UTC with a fraction of fixed width, so that dates sort by time as strings.
func dateOf(at time.Time) []byte {
	return append(at.UTC().AppendFormat([]byte(`{"$date":"`), "2006-01-02T15:04:05.000Z"), `"}`...)
}

// wrapped parses {"$name":"content"} or {"$name":number} at the beginning of text, and returns its length, or 0. The
// content has no escapes.
func wrapped(text []byte) (name string, content []byte, n int) {
	if !bytes.HasPrefix(text, []byte(`{"$`)) {
		return "", nil, 0
	}
	label, rest, _ := bytes.Cut(text[len(`{"`):], []byte(`"`))
	rest, ok := bytes.CutPrefix(rest, []byte(`:"`))
	if ok {
		content, rest, _ = bytes.Cut(rest, []byte(`"`))
	} else if number, isValue := bytes.CutPrefix(rest, []byte(":")); isValue {
		rest = bytes.TrimLeft(number, "+-.0123456789Ee")
		content = number[:len(number)-len(rest)]
		ok = len(content) > 0
	}
	if !ok || !bytes.HasPrefix(rest, []byte("}")) || bytes.IndexByte(content, '\\') >= 0 {
		return "", nil, 0
	}
	return string(label), content, len(text) - len(rest) + 1
}

// isNumber says whether a text is a number in JSON, which NaN and Infinity are not.
func isNumber(text []byte) bool {
	return len(text) > 0 && (text[0] == '-' || isDigit(text[0])) && isDigit(text[len(text)-1]) && json.Valid(text)
}

func isDigit(c byte) bool { return '0' <= c && c <= '9' }
