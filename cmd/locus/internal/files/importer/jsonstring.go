package importer

import (
	"bytes"
	"encoding/json"
	"errors"
	"strconv"
	"unicode/utf16"
	"unicode/utf8"
)

// appendString appends the text of a JSON string. Unlike json.Unmarshal it allocates nothing, and it refuses half of a
// surrogate pair, which json.Unmarshal replaces by another character. REQUIRES: a valid JSON
// value, or none.
func appendString(dst []byte, quoted json.RawMessage) ([]byte, error) {
	if len(quoted) == 0 || quoted[0] != '"' {
		return dst, errNotText
	}
	text := quoted[1 : len(quoted)-1]
	for {
		next := bytes.IndexByte(text, '\\')
		if next < 0 {
			return append(dst, text...), nil
		}
		dst = append(dst, text[:next]...)
		c := text[next+1]
		text = text[next+2:]
		if c != 'u' {
			if i := bytes.IndexByte([]byte("bfnrt"), c); i >= 0 {
				c = "\b\f\n\r\t"[i]
			}
			dst = append(dst, c)
			continue
		}
		r := hexRune(text)
		text = text[4:]
		if utf16.IsSurrogate(r) {
			if len(text) < 6 || text[0] != '\\' || text[1] != 'u' {
				return dst, errHalfCharacter
			}
			if r = utf16.DecodeRune(r, hexRune(text[2:])); r == utf8.RuneError {
				return dst, errHalfCharacter
			}
			text = text[6:]
		}
		dst = utf8.AppendRune(dst, r)
	}
}

var errHalfCharacter = errors.New(`an escape \uD800 to \uDFFF is half of a surrogate pair, and the other half is missing`)

// hexRune decodes four hexadecimal digits.
func hexRune(text []byte) rune {
	n, _ := strconv.ParseUint(string(text[:4]), 16, 16) // valid JSON has four digits there
	return rune(n)
}
