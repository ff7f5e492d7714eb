package tables

import (
	"bytes"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/locuskv/locus/internal/text/rawjson"
	"github.com/locuskv/locus/tuple"
)

// This file reads fields from JSON as encoding/json reads them into a struct, so that all writers of a table derive the
// same keys from a record.

// found is the result of looking for a field in a record.
type found struct {
	raw       []byte // nil if the field is missing or null
	null      bool   // the field is null
	orphan    bool   // an enclosing object is missing or null
	ambiguous bool   // several members on the way have the same name, if case is ignored
	miscased  bool   // the name of a member on the way has another case than the field's
}

// lookup finds a field in a valid JSON object. It prefers a member with the exact name to one that differs in case.
func lookup(object []byte, name string) (f found, _ error) {
	f.raw = object
	for part := range strings.SplitSeq(name, ".") {
		if f.orphan = f.raw == nil; f.orphan {
			break
		}
		if f.raw[0] != '{' {
			return f, fmt.Errorf("the field %q is inside %s, which is not an object", name, clip(f.raw))
		}
		var value []byte
		exact := false
		for member, v := range rawjson.Members(f.raw) {
			if same := string(member) == part; same || bytes.EqualFold(member, []byte(part)) {
				f.ambiguous = f.ambiguous || value != nil
				if same || !exact {
					value = v
					exact = same
				}
			}
		}
		if value != nil && !exact {
			f.miscased = true
		}
		if f.raw, f.null = value, string(value) == "null"; f.null {
			f.raw = nil
		}
	}
	return f, nil
}

// settle returns a compact record with an ambiguous field in a form in which encoding/json, which takes the last match,
// also reads the member with the exact name. It returns nil if no order of the members achieves that.
func (f Field) settle(record []byte) []byte {
	parent, name := found{raw: record}, f.Name
	if dot := strings.LastIndexByte(name, '.'); dot >= 0 {
		parent, _ = lookup(record, name[:dot])
		name = name[dot+1:]
	}
	if parent.ambiguous { // encoding/json merges such objects
		return nil
	}
	offset := func(part []byte) int { return cap(record) - cap(part) }
	var others, exact [][]byte
	start := offset(parent.raw) + len("{")
	for member, value := range rawjson.Members(parent.raw) {
		end := offset(value) + len(value)
		switch {
		case string(member) != name:
			others = append(others, record[start:end])
		case string(value) == "null" && f.Missing != Null: // it would leave the value of the earlier member in place
			return nil
		default:
			exact = append(exact, record[start:end])
		}
		start = end + len(",")
	}
	if len(exact) != 1 {
		return nil
	}
	return slices.Concat(record[:offset(parent.raw)+len("{")], bytes.Join(append(others, exact...), []byte(",")), record[start-len("}"):])
}

// appendIn appends the tuple element of the field in a valid JSON object.
func (f Field) appendIn(b, object []byte) ([]byte, error) {
	at, err := lookup(bytes.TrimSpace(object), f.Name)
	switch {
	case err != nil:
		return nil, err
	case at.raw != nil:
		return f.appendElement(b, at.raw)
	case f.Missing == Null || f.Missing == NullByParent && at.orphan:
		return append(b, packedNull...), nil
	}
	return append(b, packedZeros[f.Type]...), nil
}

// appendElement appends the result of decode. It does not allocate for the types that most keys have.
func (f Field) appendElement(b, raw []byte) ([]byte, error) {
	if f.Type == "string" && raw[0] == '"' {
		return tuple.AppendString(b, rawjson.Unquote(raw)), nil
	}
	if f.Type == "integer" && raw[0] != '-' {
		if n, err := strconv.ParseUint(string(raw), 10, 64); err == nil {
			return tuple.AppendUint(b, n), nil
		}
	}

	v, err := f.decode(raw)
	if err != nil {
		return nil, err
	}
	return tuple.Append(b, v)
}

// Given returns the field's tuple element in text that should be a JSON object. The field must have a value on which all
// parsers agree.
func (f Field) Given(object []byte) (any, error) {
	if !rawjson.Valid(object) {
		return nil, fmt.Errorf("the field %q must be in a JSON object", f.Name)
	}
	switch at, err := lookup(bytes.TrimSpace(object), f.Name); {
	case err != nil:
		return nil, err
	case at.raw == nil || at.ambiguous:
		return nil, fmt.Errorf("the field %q is missing, null or repeated", f.Name)
	default:
		return f.decode(f.withoutFraction(at.raw))
	}
}

// Misspelled reports whether Given takes the field from a member whose name differs in case. Among the parsers of guests,
// only Go's finds that member.
func (f Field) Misspelled(object []byte) bool {
	if !rawjson.Valid(object) {
		return false
	}
	at, _ := lookup(bytes.TrimSpace(object), f.Name) // Given reports the error
	return at.miscased
}

var zeros = map[string]any{
	"string": "", "integer": 0, "float64": 0.0, "float32": 0.0, "bool": false, "time": time.Time{}, "uuid": tuple.UUID{}, "bytes": []byte{},
}

var (
	packedNull  = tuple.MustPack(nil)
	packedZeros = func() map[string][]byte {
		packed := map[string][]byte{}
		for name, zero := range zeros {
			packed[name] = tuple.MustPack(zero)
		}
		return packed
	}()
)

var expected = map[string]string{
	"string": "a string", "integer": "an integer of 64 bits without a fraction or an exponent", "float64": "a number",
	"float32": "a number that fits into 32 bits", "bool": "true or false", "time": `a time such as "2030-01-31T12:00:00Z"`,
	"uuid": "a UUID with hyphens", "bytes": "a string in base64",
}

// decode returns the tuple element for a valid JSON value other than null.
func (f Field) decode(raw []byte) (v any, err error) {
	switch quoted := raw[0] == '"'; {
	case f.Type == "string" && quoted:
		v = string(rawjson.Unquote(raw))
	case f.Type == "integer" && raw[0] == '-':
		v, err = strconv.ParseInt(string(raw), 10, 64)
	case f.Type == "integer":
		v, err = strconv.ParseUint(string(raw), 10, 64)
	case f.Type == "float64":
		v, err = strconv.ParseFloat(string(raw), 64)
	case f.Type == "float32":
		v, err = strconv.ParseFloat(string(raw), 32)
	case f.Type == "bool":
		v, err = unmarshal[bool](raw)
	case f.Type == "time":
		v, err = unmarshal[time.Time](raw)
	case f.Type == "bytes":
		v, err = unmarshal[[]byte](raw)
	case f.Type == "uuid" && quoted:
		v = parseUUID(string(rawjson.Unquote(raw)))
	case f.Type == "uuid": // as encoding/json writes a [16]byte
		if b, _ := unmarshal[[]byte](raw); len(b) == len(tuple.UUID{}) {
			v = tuple.UUID(b)
		}
	}
	if v == nil || err != nil {
		return nil, f.mistyped(raw)
	}
	return v, nil
}

func (f Field) mistyped(raw []byte) error {
	return fmt.Errorf("the field %q must be %s, but is %s", f.Name, expected[f.Type], clip(raw))
}

func unmarshal[T any](raw []byte) (v T, err error) {
	err = json.Unmarshal(raw, &v)
	return v, err
}

// parseUUID returns nil unless s is a UUID in its standard form.
func parseUUID(s string) any {
	b, _ := hex.DecodeString(strings.ReplaceAll(s, "-", ""))
	if len(b) != len(tuple.UUID{}) || !strings.EqualFold(tuple.UUID(b).String(), s) {
		return nil
	}
	return tuple.UUID(b)
}

// withoutFraction turns 7.0 into 7 for an integer field, because Python and pandas write whole floats in that way. It
// leaves other values as they are, and also numbers with more digits than a float keeps.
func (f Field) withoutFraction(raw []byte) []byte {
	if whole, ok := bytes.CutSuffix(raw, []byte(".0")); ok && f.Type == "integer" && len(whole) <= 15 {
		return whole
	}
	return raw
}

// clip shortens a value for an error.
func clip(raw []byte) string {
	if len(raw) > 64 {
		return strings.ToValidUTF8(string(raw[:64]), "") + "..."
	}
	return string(raw)
}

// convert returns the tuple element for a value of a lookup, which is anything that encodes as suitable JSON. A number or
// a bool can also be a string, as it is in a URL or on a command line. A time can have any spelling that
// parseTime reads.
func (f Field) convert(value any) (_ any, err error) {
	raw, _ := value.(json.RawMessage)
	if raw = bytes.TrimSpace(raw); len(raw) == 0 || !rawjson.Valid(raw) {
		raw, err = json.Marshal(value)
	}
	if unquoted := f.Type == "integer" || f.Type == "bool" || strings.HasPrefix(f.Type, "float"); err == nil && unquoted && raw[0] == '"' {
		if text := rawjson.Unquote(raw); rawjson.Valid(text) {
			raw = text
		}
	}
	if f.Type == "time" && err == nil && raw[0] == '"' {
		if t, ok := parseTime(string(rawjson.Unquote(raw))); ok {
			return t, nil
		}
	}
	switch {
	case err != nil:
		return nil, fmt.Errorf("the field %q: %w", f.Name, err)
	case string(raw) != "null":
		return f.decode(f.withoutFraction(raw))
	case f.Missing == Zero:
		return nil, fmt.Errorf("the field %q cannot be null", f.Name)
	}
	return nil, nil
}

// empty reports whether a packed value of the field keeps a record out of a sparse index.
func (f Field) empty(element []byte) bool {
	return bytes.Equal(element, packedNull) || f.standsForMissing(element)
}

// standsForMissing reports whether a packed value is the zero as which the field is also indexed if it is missing.
func (f Field) standsForMissing(element []byte) bool {
	return f.Missing != Null && bytes.Equal(element, packedZeros[f.Type])
}

// sameElement reports whether two values are equal as tuple elements.
func sameElement(a, b any) bool { return bytes.Equal(tuple.MustPack(a), tuple.MustPack(b)) }
