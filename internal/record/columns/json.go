package columns

import (
	"bytes"
	"encoding/binary"
	"math"
	"math/bits"
	"strconv"
	"strings"
	"unicode/utf16"
	"unicode/utf8"
)

// Parse returns the JSON value with which b begins, such as an element of an array. It may alias b.
func Parse(b []byte) (v Value) {
	if at := skipSpace(b, 0); at < len(b) {
		parseValue(&v, b, at)
	}
	return v
}

// parseValue sets v, which is zero, to the value at b[at]. It leaves v Missing if there is none.
//
// Invariant: it returns the same position as skipValue, even for malformed JSON. Otherwise a field would depend on which
// other fields are read.
func parseValue(v *Value, b []byte, at int) (end int) {
	switch b[at] {
	case '"':
		end, form := skipString(b, at)
		switch form {
		case verbatim:
			v.Kind, v.Text = String, b[at+1:end-1]
		case escaped:
			v.Kind, v.Text = String, unescape(b[at+1:end-1])
		}
		return end
	case '{', '[':
		end = skipNested(b, at)
		v.Kind, v.Text = JSON, b[at:end]
		return end
	}
	first, sign := at, int64(1)
	if b[at] == '-' {
		first, sign = at+1, -1
	}
	n, end := digits(0, b, first)
	if end > first && end-first <= 18 && end < len(b) {
		if endsToken[b[end]] {
			v.Kind, v.Word = Int, sign*n
			return end
		}
		if point := end; b[point] == '.' {
			// Up to 15 digits and their power of ten are exact as floats, so the quotient is correctly rounded.
			if n, end = digits(n, b, point+1); end-first <= 16 && end < len(b) && endsToken[b[end]] {
				f := float64(n) / math.Pow10(end-point-1) * float64(sign)
				v.Kind, v.Word = Float, int64(math.Float64bits(f))
				return end
			}
		}
	}
	end = skipToken(b, end)
	*v = parseToken(b[at:end])
	return end
}

// digits appends the decimal digits at b[at] to n, which may overflow.
func digits(n int64, b []byte, at int) (int64, int) {
	for ; at < len(b) && b[at]-'0' <= 9; at++ {
		n = n*10 + int64(b[at]-'0')
	}
	return n, at
}

// parseToken parses true, false, null or any number.
func parseToken(token []byte) Value {
	s := stringOf(token)
	switch s {
	case "":
		return Value{}
	case "true":
		return Value{Kind: Bool, Word: 1}
	case "false":
		return Value{Kind: Bool}
	case "null":
		return Value{Kind: Null}
	}
	if !strings.ContainsAny(s, ".eE") { // avoids the errors of ParseInt, which allocate
		if i, err := strconv.ParseInt(s, 10, 64); err == nil {
			return Value{Kind: Int, Word: i}
		}
	}
	f, err := strconv.ParseFloat(s, 64)
	if err != nil {
		return Value{Kind: BadNumber, Text: token}
	}
	if math.IsNaN(f) || math.IsInf(f, 0) { // some encoders write NaN for an absent number
		return Value{Kind: Null}
	}
	magnitude := bytes.TrimPrefix(token, []byte("-"))
	if _, end := digits(0, magnitude, 0); end == len(magnitude) && magnitude[0] != '0' {
		return Value{Kind: BigInt, Text: token}
	}
	return Value{Kind: Float, Rounded: len(s) > 18 && significantDigits(s) > 17, Word: int64(math.Float64bits(f))}
}

func significantDigits(number string) int {
	if exponent := strings.IndexAny(number, "eE"); exponent >= 0 {
		number = number[:exponent]
	}
	number = strings.Trim(number, "-0.")
	return len(number) - strings.Count(number, ".")
}

var endsToken = [256]bool{',': true, '}': true, ']': true, ' ': true, '\t': true, '\r': true, '\n': true}

func skipSpace(b []byte, at int) int {
	for at < len(b) && b[at] <= ' ' && endsToken[b[at]] {
		at++
	}
	return at
}

func skipToken(b []byte, at int) int {
	for at < len(b) && !endsToken[b[at]] {
		at++
	}
	return at
}

// skipValue returns the position after the value at b[at].
func skipValue(b []byte, at int) int {
	switch b[at] {
	case '"':
		end, _ := skipString(b, at)
		return end
	case '{', '[':
		return skipNested(b, at)
	}
	return skipToken(b, at)
}

func skipNested(b []byte, at int) int {
	for depth := 0; at < len(b); {
		switch b[at] {
		case '"':
			at, _ = skipString(b, at)
			continue
		case '{', '[':
			depth++
		case '}', ']':
			depth--
			if depth == 0 {
				return at + 1
			}
		}
		at++
	}
	return at
}

type stringForm uint8

const (
	verbatim stringForm = iota
	escaped
	unterminated
)

// skipString returns the position after the string at b[at]. It examines short strings eight bytes at a time, which
// takes less than a call of bytes.IndexByte.
func skipString(b []byte, at int) (int, stringForm) {
	const (
		ones  = 0x0101010101010101
		highs = 0x8080808080808080
		short = 32
	)
	at++
	for limit := min(at+short, len(b)-7); at < limit; at += 8 {
		w := binary.LittleEndian.Uint64(b[at:])
		quotes, backslashes := w^(ones*'"'), w^(ones*'\\')
		if found := ((quotes-ones)&^quotes | (backslashes-ones)&^backslashes) & highs; found != 0 {
			if at += bits.TrailingZeros64(found) / 8; b[at] == '"' {
				return at + 1, verbatim
			}
			break
		}
	}
	for ; len(b)-at < 8 && at < len(b) && b[at] != '\\'; at++ {
		if b[at] == '"' {
			return at + 1, verbatim
		}
	}
	return skipLongString(b, at)
}

// skipLongString continues skipString. REQUIRES: the string has no backslash before b[from].
func skipLongString(b []byte, from int) (int, stringForm) {
	for at := from; ; at++ {
		n := bytes.IndexByte(b[at:], '"')
		if n < 0 {
			return len(b), unterminated
		}
		at += n
		backslashes := 0
		for b[at-1-backslashes] == '\\' {
			backslashes++
		}
		if backslashes%2 == 1 {
			continue
		}
		if bytes.IndexByte(b[from:at], '\\') >= 0 {
			return at + 1, escaped
		}
		return at + 1, verbatim
	}
}

// unescape resolves the escapes in the content of a string, up to the first invalid one. Unlike encoding/json, it keeps
// bytes that are not UTF-8, as they are kept in a string without escapes.
func unescape(b []byte) []byte {
	out := make([]byte, 0, len(b))
	for {
		at := bytes.IndexByte(b, '\\')
		if at < 0 || at == len(b)-1 {
			return append(out, b...)
		}
		out, b = append(out, b[:at]...), b[at:]
		if i := strings.IndexByte(`"\/bfnrt`, b[1]); i >= 0 {
			out, b = append(out, "\"\\/\b\f\n\r\t"[i]), b[2:]
			continue
		}
		r, rest, ok := cutCodeUnit(b)
		if !ok {
			return out
		}
		b = rest
		if utf16.IsSurrogate(r) {
			if low, rest, ok := cutCodeUnit(b); ok && utf16.DecodeRune(r, low) != utf8.RuneError {
				r, b = utf16.DecodeRune(r, low), rest
			}
		}
		out = utf8.AppendRune(out, r)
	}
}

// cutCodeUnit removes an escape such as \u00fc from the beginning of b.
func cutCodeUnit(b []byte) (unit rune, rest []byte, ok bool) {
	if len(b) < 6 || b[0] != '\\' || b[1] != 'u' {
		return 0, b, false
	}
	n, err := strconv.ParseUint(stringOf(b[2:6]), 16, 16)
	return rune(n), b[6:], err == nil
}
