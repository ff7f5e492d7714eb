package importer

import (
	"bytes"
	"math"
	"strconv"
)

// notation is a way to write a number. The set of a column's notations decides whether all of its values are numbers,
// and how to read them.
type notation uint16

const (
	// wholeNumber has only digits, and possibly a minus sign.
	wholeNumber notation = 1 << iota
	// pointDecimal has a decimal point, as 21.75.
	pointDecimal
	// pointEither is ambiguous: a decimal number, or one with a thousands separator, as 1.234.
	pointEither
	// commaDecimal has a decimal comma, as 21,75 and 1.234,5.
	commaDecimal
	// commaEither is ambiguous: a decimal number, or one with thousands separators, as 1,234. So is 101,202,303, which may
	// be a list.
	commaEither
	// commaThousands has thousands separators for certain, as 1,234.5 and 12,345,678.
	commaThousands
	// typographic has no-break spaces between thousands, or the typographic minus sign.
	typographic
	// printedExponent has an exponent, and a sign or a decimal point, as programs print it: 1e+06 and 2.5E3. The second is
	// a pointDecimal too.
	printedExponent
	// bareExponent has an exponent only, as 3e10. Few programs print numbers so, and codes look like it: 1E05 is a place on a
	// plate.
	bareExponent
	// tooLong has more digits than a float64 or int64 preserves.
	tooLong
	// barePoint has no digit before the decimal point, as SAS and Stata write .5 and -.5. It is a pointDecimal too.
	barePoint
	// zeroPoint has a 0 there, as 0.5, which is the same number. It is a pointDecimal too.
	zeroPoint
	// noNumber is everything else: 007, +1, 0x10, text.
	noNumber
)

// bothPoints is the set of notations that write one number as .5 and as 0.5.
const bothPoints = barePoint | zeroPoint

// plain is the set of notations that are valid JSON.
const plain = wholeNumber | pointDecimal | pointEither | printedExponent | bareExponent | zeroPoint

// numeral describes how a number is written.
type numeral struct {
	notation notation
	// decimals is the number of digits after the decimal sign. significant is the same without trailing zeros.
	decimals, significant int
}

// readNumeral determines the notation of a text. Whole numbers and short decimals, which are the most frequent, need
// one loop.
func readNumeral(text []byte) numeral {
	b := text
	if len(b) > 0 && b[0] == '-' {
		b = b[1:]
	}
	point, last := -1, -1 // the last digit that isn't 0
	for i, c := range b {
		switch {
		case c-'1' < 9:
			last = i
		case c == '0':
		case c == '.' && point < 0:
			point = i
		default:
			return readRare(text, b)
		}
	}
	whole := len(b)
	if point >= 0 {
		whole = point
	}
	if whole == 0 && point != 0 || whole > 1 && b[0] == '0' || point == len(b)-1 {
		return numeral{notation: noNumber}
	}
	if point < 0 {
		if len(b) > 18 {
			if _, err := strconv.ParseInt(string(text), 10, 64); err != nil {
				return numeral{notation: tooLong}
			}
		}
		return numeral{notation: wholeNumber}
	}
	n := numeral{notation: pointDecimal, decimals: len(b) - point - 1, significant: max(0, last-point)}
	switch {
	case whole == 0:
		n.notation |= barePoint
	case b[0] == '0':
		n.notation |= zeroPoint
	case n.decimals == 3 && whole <= 3:
		n.notation = pointEither
	}
	if len(b) > 16 && !survives(text) {
		n.notation = tooLong
	}
	return n
}

// minus is the typographic minus sign.
var minus = []byte("\u2212")

// readRare is readNumeral for texts that are neither whole numbers nor have only a decimal point. b is the text without
// its sign.
func readRare(text, b []byte) numeral {
	if rest, ok := bytes.CutPrefix(b, minus); ok && len(b) == len(text) && len(rest) > 0 && rest[0]-'0' <= 9 {
		n := readNumeral(rest)
		if n.notation != noNumber && n.notation != tooLong {
			n.notation |= typographic
		}
		return n
	}
	if len(b) == 0 || b[0]-'0' > 9 || len(b) > 64 {
		return numeral{notation: noNumber}
	}
	if isNumber(string(text)) { // with an exponent
		switch {
		case !survives(text):
			return numeral{notation: tooLong}
		case bytes.IndexByte(text, '.') > 0:
			return numeral{notation: printedExponent | pointDecimal}
		case bytes.ContainsAny(text[1:], "+-"):
			return numeral{notation: printedExponent}
		}
		return numeral{notation: bareExponent}
	}
	var spaces notation
	if joined, ok := joinThousands(b); ok {
		b, spaces = joined, typographic
		if bytes.IndexByte(b, ',') < 0 {
			n := readNumeral(b)
			if n.notation&(wholeNumber|pointDecimal|pointEither) != 0 {
				n.notation = spaces | n.notation&^pointEither
				return n
			}
			return numeral{notation: noNumber}
		}
	}
	comma, point := bytes.IndexByte(b, ','), bytes.IndexByte(b, '.')
	var n numeral
	switch {
	case comma >= 0 && point > comma:
		n.notation = commaThousands
		n.decimals = len(b) - point - 1
	case comma >= 0 && comma == bytes.LastIndexByte(b, ','):
		n.notation = commaDecimal
		n.decimals = len(b) - comma - 1
		if point < 0 && n.decimals == 3 && comma <= 3 && b[0] != '0' {
			n.notation = commaEither
		}
	case comma >= 0 && point < 0 && comma < 3:
		n.notation = commaThousands
	case comma >= 0 && point < 0:
		n.notation = commaEither
	default:
		return numeral{notation: noNumber}
	}
	decimal := byte(',')
	if n.notation == commaThousands || n.notation == commaEither && n.decimals == 0 {
		decimal = '.'
	}
	json, ok := appendNumber(nil, b, decimal)
	if !ok || len(b) > 1 && b[0] == '0' && b[1] != ',' {
		return numeral{notation: noNumber}
	}
	if !survives(json) {
		return numeral{notation: tooLong}
	}
	n.significant = n.decimals - (len(b) - len(bytes.TrimRight(b, "0")))
	n.significant = max(0, n.significant)
	n.notation |= spaces
	return n
}

// survives says whether a number in JSON's notation keeps its digits as a float64: printed again with the same number
// of digits, it is the same. That holds for every number that was printed from a float64.
func survives(text []byte) bool {
	f, err := strconv.ParseFloat(string(text), 64)
	if err != nil || math.IsInf(f, 0) {
		return false
	}
	digits := significantDigits(text)
	if f == 0 && len(bytes.Trim(digits, "0")) > 0 {
		return false // 5e-400
	}
	if len(digits) <= 15 {
		return true
	}
	again := significantDigits(strconv.AppendFloat(nil, f, 'e', len(digits)-1, 64))
	return bytes.Equal(bytes.TrimRight(digits, "0"), bytes.TrimRight(again, "0"))
}

// significantDigits returns the digits of a number without its exponent, from the first that is not 0.
func significantDigits(text []byte) []byte {
	var digits []byte
	for _, c := range text {
		if c|0x20 == 'e' {
			break
		}
		if c >= '1' && c <= '9' || c == '0' && len(digits) > 0 {
			digits = append(digits, c)
		}
	}
	return digits
}

// noBreakSpaces lists the spaces that programs write between thousands.
var noBreakSpaces = []string{"\u00a0", "\u202f", "\u2009"}

// joinThousands removes the spaces between groups of three digits. It returns false if there are no such spaces, or if
// the groups are not of three digits.
func joinThousands(b []byte) ([]byte, bool) {
	for _, space := range noBreakSpaces {
		groups := bytes.Split(b, []byte(space))
		if len(groups) == 1 {
			continue
		}
		for i, g := range groups {
			whole, rest := digits(string(g))
			if i == 0 && (len(whole) < 1 || len(whole) > 3) || i > 0 && len(whole) != 3 || i+1 < len(groups) && rest != "" {
				return b, false
			}
		}
		return bytes.Join(groups, nil), true
	}
	return b, false
}

// appendNumber appends a number in JSON's notation: without a plus sign, leading zeros and thousands separators.
// decimal is '.' or ',', and the other one is the thousands separator. It returns false if b is not a number.
func appendNumber(dst, b []byte, decimal byte) ([]byte, bool) {
	b = bytes.TrimSpace(b)
	if rest, ok := bytes.CutPrefix(b, minus); ok {
		b = append([]byte{'-'}, rest...)
	}
	if len(b) > 0 && (b[0] == '-' || b[0] == '+') {
		if b[0] == '-' {
			dst = append(dst, '-')
		}
		b = b[1:]
	}
	b, _ = joinThousands(b)
	thousands := byte('.' + ',' - int(decimal))
	mantissa, exponent := b, []byte(nil)
	if i := bytes.IndexAny(b, "eE"); i >= 0 {
		mantissa, exponent = b[:i], b[i:]
	}
	whole, fraction, _ := bytes.Cut(mantissa, []byte{decimal})
	if groups := bytes.Split(whole, []byte{thousands}); len(groups) > 1 {
		for i, g := range groups {
			if i == 0 && (len(g) < 1 || len(g) > 3) || i > 0 && len(g) != 3 {
				return dst, false
			}
		}
		whole = bytes.Join(groups, nil)
	}
	if len(whole)+len(fraction) == 0 {
		return dst, false
	}
	if whole = bytes.TrimLeft(whole, "0"); len(whole) == 0 {
		whole = []byte{'0'}
	}
	begin := len(dst)
	dst = append(dst, whole...)
	if len(fraction) > 0 {
		dst = append(append(dst, '.'), fraction...)
	}
	dst = append(dst, exponent...)
	return dst, isNumber(string(dst[begin:]))
}

// isNumber says whether s is a number by JSON's grammar (RFC 8259, section 6): 33 and -1.5e3 are, 007, +1 and 0x10 are
// not.
func isNumber(s string) bool {
	s, _ = cutByte(s, "-")
	whole, rest := digits(s)
	if whole == "" || (len(whole) > 1 && whole[0] == '0') {
		return false
	}
	if after, ok := cutByte(rest, "."); ok {
		frac, tail := digits(after)
		if frac == "" {
			return false
		}
		rest = tail
	}
	if after, ok := cutByte(rest, "eE"); ok {
		after, _ = cutByte(after, "+-")
		exp, tail := digits(after)
		if exp == "" {
			return false
		}
		rest = tail
	}
	return rest == ""
}

// cutByte removes the first byte of s if it is one of set.
func cutByte(s, set string) (string, bool) {
	if s != "" && bytes.IndexByte([]byte(set), s[0]) >= 0 {
		return s[1:], true
	}
	return s, false
}

// digits splits s after its leading decimal digits.
func digits(s string) (head, tail string) {
	i := 0
	for i < len(s) && s[i] >= '0' && s[i] <= '9' {
		i++
	}
	return s[:i], s[i:]
}
