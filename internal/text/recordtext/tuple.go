package recordtext

import (
	"time"

	"github.com/locuskv/locus/tuple"
)

// Tuple returns the text form of a key that is a packed tuple, and otherwise "". A key that is text, or that would have
// only nulls and booleans, is not taken for one.
//
// Some other binary keys are valid tuples by chance, such as one in 128 of the random keys of eight bytes. likely is set
// only if that is improbable, for callers that know nothing about the keyspace.
func Tuple(key []byte) (text string, likely bool) {
	if _, _, ok := tuple.Cut(key, 1); !ok || Printable(key) == string(key) {
		return "", false
	}
	elements, _ := tuple.Unpack(key)
	var values, strings, odd bool
	for _, e := range elements {
		switch e := e.(type) {
		case nil, bool:
			continue
		case string, []byte:
			strings = true
		case int64:
			odd = odd || e < -1<<32 || e >= 1<<48
		case time.Time:
			odd = odd || e.Year() < 1 || e.Year() > 9999
		case tuple.UUID:
			odd = odd || e[8]>>6 != 2 // the variant of RFC 9562
		default:
			odd = true
		}
		values = true
	}
	if !values {
		return "", false
	}
	return elements.String(), strings || !odd
}

// Readable returns a key for people: as a tuple if it probably is one, and otherwise as Printable does.
func Readable(key []byte) string {
	if text, likely := Tuple(key); likely {
		return text
	}
	return Printable(key)
}

// appendTuple appends the field "key_tuple" if the key is a tuple.
func appendTuple(dst, key []byte) []byte {
	if text, _ := Tuple(key); text != "" {
		return AppendJSON(append(dst, `,"key_tuple":`...), text)
	}
	return dst
}
