package recordtext

import (
	"encoding/base64"
	"time"
	"unicode/utf8"

	"github.com/locuskv/locus/internal/hlc"
)

// lastExpiry is the last moment that the text form of a time can express. Functions can set later ones.
var lastExpiry = time.Date(9999, 12, 31, 23, 59, 59, 999e6, time.UTC)

// Append appends the line of a record: when it was written and, unless expires is 0, when it expires.
//
// A text whose escaped form would be longer than its base64 form is written as base64, like bytes that are not UTF-8.
// So no value takes more than 4/3 of its size, and the line of any record is shorter than 1 MiB.
//
// A key that Printable changes is there twice: as people read it, and in base64.
func Append(dst, key, value []byte, written, expires hlc.Timestamp) []byte {
	return appendRest(appendKey(append(dst, '{'), Printable(key), key), value, written, expires)
}

// appendKey appends the field with a key's name, and the key in base64 if the name is not the key itself.
func appendKey(dst []byte, name string, key []byte) []byte {
	dst = AppendJSON(append(dst, `"key":`...), name)
	if name != string(key) {
		dst = appendBase64(append(dst, `,"key_base64":`...), key)
	}
	return dst
}

// AppendExact is Append, but a key that Printable changes is there in base64 only. So a program that knows nothing of
// Printable never takes the escaped text for the key.
func AppendExact(dst, key, value []byte, written, expires hlc.Timestamp) []byte {
	return appendRest(appendExactKey(dst, key), value, written, expires)
}

// AppendWithTuple is AppendExact, and adds the text of a key that is a tuple.
func AppendWithTuple(dst, key, value []byte, written, expires hlc.Timestamp) []byte {
	return appendRest(appendTuple(appendExactKey(dst, key), key), value, written, expires)
}

func appendExactKey(dst, key []byte) []byte {
	if name := Printable(key); name == string(key) {
		return AppendJSON(append(dst, `{"key":`...), name)
	}
	return appendBase64(append(dst, `{"key_base64":`...), key)
}

// appendRest appends what follows the key in a line.
func appendRest(dst, value []byte, written, expires hlc.Timestamp) []byte {
	return appendTimes(appendValue(dst, value), written, expires)
}

// appendTimes ends a line.
func appendTimes(dst []byte, written, expires hlc.Timestamp) []byte {
	dst = append(dst, `,"timestamp":"`...)
	dst = append(dst, written.String()...)
	if expires != 0 {
		dst = AppendExpiry(append(dst, `","expires":"`...), expires)
	}
	return append(dst, "\"}\n"...)
}

// AppendExpiry appends the time at which a record expires, as in its line.
func AppendExpiry(dst []byte, expires hlc.Timestamp) []byte {
	return Expiry(expires).AppendFormat(dst, time.RFC3339Nano)
}

// Expiry returns the time at which a record expires, or the end of the year 9999 if that is earlier.
func Expiry(expires hlc.Timestamp) time.Time {
	if at := expires.Time().UTC(); !at.After(lastExpiry) {
		return at
	}
	return lastExpiry
}

// appendValue appends the field with a record's value.
//
// Rule O1: Export lines are short enough to import.
// A string is written in base64 if its escaped form would be longer.
//
// Without it: a value with 512 KiB of control characters becomes a 3 MB line, but "locus import" rejects lines over 1
// MiB.
//
// Tests: TestLinesAreShort.
func appendValue(dst, value []byte) []byte {
	if utf8.Valid(value) {
		begin := len(dst)
		dst = append(dst, `,"value":`...)
		text := len(dst)
		dst = AppendJSON(dst, value)
		if len(dst)-text-len(`""`) <= base64.StdEncoding.EncodedLen(len(value)) {
			return dst
		}
		dst = dst[:begin]
	}
	return appendBase64(append(dst, `,"value_base64":`...), value)
}

func appendBase64(dst, b []byte) []byte {
	return append(base64.StdEncoding.AppendEncode(append(dst, '"'), b), '"')
}
