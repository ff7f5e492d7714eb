package redis

import (
	"math/big"
	"regexp"
	"strconv"
	"strings"
)

// Redis computes with C's long double. These are its properties on x86-64, in the terms of big.Float.
const (
	floatBits        = 64
	maxFloatExponent = 16384
	minFloatExponent = -16444
)

const (
	// maxFloatText is the length of the longest number that Redis reads.
	maxFloatText = 5*1024 - 1
	// floatDecimals is the number of digits after the point to which a result is rounded.
	floatDecimals = 17
)

const (
	errFloat    = Error("ERR value is not a valid float")
	errInfinite = Error("ERR increment would produce NaN or Infinity")
)

// The forms of numbers that C reads. The group of each is its exponent.
var (
	decimalFloat  = regexp.MustCompile(`^[+-]?(?:\d+\.?\d*|\.\d+)(?:e([+-]?\d+))?$`)
	hexFloat      = regexp.MustCompile(`^[+-]?0x(?:[\da-f]+\.?[\da-f]*|\.[\da-f]+)(?:p([+-]?\d+))?$`)
	infiniteFloat = regexp.MustCompile(`^[+-]?inf(?:inity)?$`)
)

// addFloat is INCRBYFLOAT. The key keeps its expiry.
func addFloat(args [][]byte) (Operation, error) {
	by, ok := parseFloat(args[2])
	if !ok {
		return nil, errFloat
	}
	return func(tx Tx, a *Answer) error {
		value, found, err := tx.Get(args[1])
		if err != nil {
			return err
		}
		if !found {
			value = []byte("0")
		}
		n, ok := parseFloat(value)
		if !ok {
			return errFloat
		}
		if n.IsInf() || by.IsInf() || n.Add(n, by).MantExp(nil) > maxFloatExponent {
			return errInfinite
		}
		sum := formatFloat(n)
		if err := tx.Put(args[1], sum, KeepTTL); err != nil {
			return err
		}
		a.Bulk(sum)
		return nil
	}, nil
}

// parseFloat reads a number as Redis does. It refuses spaces, NaN, and numbers that are too large or too small.
func parseFloat(b []byte) (*big.Float, bool) {
	if len(b) > maxFloatText {
		return nil, false
	}
	text, n := Lower(b), new(big.Float).SetPrec(floatBits)
	// With an exponent beyond the limit, no digits bring a number back into range. Computing it could take long.
	parts, limit := decimalFloat.FindStringSubmatch(text), -minFloatExponent/3+maxFloatText
	if parts == nil {
		parts, limit = hexFloat.FindStringSubmatch(text), -minFloatExponent+4*maxFloatText
	}
	if parts == nil {
		return n.SetInf(false), infiniteFloat.MatchString(text)
	}
	if parts[1] != "" {
		if exponent, err := strconv.Atoi(parts[1]); err != nil || exponent > limit || exponent < -limit {
			return nil, false
		}
	}
	exact, ok := new(big.Rat).SetString(text) // big.Float.Parse may round twice
	if !ok {
		return nil, false
	}
	exponent := n.SetRat(exact).MantExp(nil)
	return n, minFloatExponent <= exponent && exponent <= maxFloatExponent
}

// formatFloat writes a number without an exponent and without trailing zeros.
func formatFloat(n *big.Float) []byte {
	if n.MantExp(nil) < -floatBits { // it rounds to 0, and has thousands of digits to convert
		return []byte("0")
	}
	text := strings.TrimSuffix(strings.TrimRight(n.Text('f', floatDecimals), "0"), ".")
	if text == "-0" {
		text = "0"
	}
	return []byte(text)
}
