package recordtext

import (
	"encoding/hex"
	"fmt"
	"strings"
	"unicode/utf8"
)

// Printable returns b as a part of a line. Text is unchanged. Characters that end a line or a column, that move the
// terminal's cursor or change the direction of text, and bytes that are not UTF-8 are written byte by byte as \x and
// two digits. So is a backslash that begins such an escape in b itself, so that two different values are never written
// alike. Escapes such as \n and \t are not used: then every backslash would have to be doubled, and JSON values would
// not stay JSON.
func Printable(b []byte) string {
	var out []byte
	from := 0 // b[:from] is in out
	for i := 0; i < len(b); {
		r, n := rune(b[i]), 1
		if r >= utf8.RuneSelf {
			r, n = utf8.DecodeRune(b[i:])
		}
		if plain(r, n) && (r != '\\' || !escaped(b[i:])) {
			i += n
			continue
		}
		out = append(out, b[from:i]...)
		for _, c := range b[i : i+n] {
			out = append(out, '\\', 'x', digits[c>>4], digits[c&15])
		}
		i += n
		from = i
	}
	if from == 0 {
		return string(b)
	}
	return string(append(out, b[from:]...))
}

const digits = "0123456789abcdef"

// plain says whether a rune of n bytes is written unchanged.
func plain(r rune, n int) bool {
	switch {
	case r < utf8.RuneSelf:
		return r >= ' ' && r != 0x7f
	case r == utf8.RuneError && n == 1, r <= 0x9f, r == '\u2028', r == '\u2029':
		return false
	}
	// Directional marks within a word of Arabic or Hebrew are text. These characters change the direction of what
	// follows.
	return (r < '\u202a' || r > '\u202e') && (r < '\u2066' || r > '\u2069')
}

// escaped says whether b begins like an escape of Printable.
func escaped[T string | []byte](b T) bool {
	return len(b) >= 4 && b[0] == '\\' && b[1] == 'x' && isHex(b[2]) && isHex(b[3])
}

func isHex(c byte) bool { return c >= '0' && c <= '9' || c >= 'a' && c <= 'f' || c >= 'A' && c <= 'F' }

// Unescape is the inverse of Printable. It refuses escapes that Printable does not write, such as that of a letter:
// such a text comes from another source, for example a web server's log or a regular expression, and would be changed
// silently.
func Unescape(s string) ([]byte, error) {
	out := make([]byte, 0, len(s))
	for len(s) > 0 {
		if !escaped(s) {
			out, s = append(out, s[0]), s[1:]
			continue
		}
		b, _ := hex.DecodeString(s[2:4]) // both are hexadecimal digits
		if c := b[0]; c != '\\' && plain(rune(c), 1) && c < utf8.RuneSelf || strings.ToLower(s[:4]) != s[:4] {
			return nil, fmt.Errorf(`%s is not an escape sequence that scan writes (a backslash before an x and two digits is \x5c)`, s[:4])
		}
		out, s = append(out, b...), s[4:]
	}
	return out, nil
}
