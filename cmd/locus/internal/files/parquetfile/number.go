package parquetfile

import (
	"math/big"
	"strconv"
	"strings"

	"github.com/parquet-go/parquet-go"
)

// The precisions of exported decimals: the most digits that 8 and 16 bytes hold.
const (
	shortDecimal = 18
	longDecimal  = 38
)

// numbers sums up the numbers of a field.
type numbers struct {
	seen               bool
	minScale, maxScale int  // digits behind the point
	whole              int  // the most digits before the point
	exponent           bool // a number has one
	notInt64           bool
	notDouble          bool // a double would change the digits of a number
}

// add adds a JSON number.
func (n *numbers) add(text string) {
	mantissa, exponent := text, false
	if i := strings.IndexAny(text, "eE"); i >= 0 {
		mantissa, exponent = text[:i], true
	}
	whole, fraction, _ := strings.Cut(strings.TrimPrefix(mantissa, "-"), ".")
	if !n.seen {
		n.seen, n.minScale = true, len(fraction)
	}
	n.minScale, n.maxScale = min(n.minScale, len(fraction)), max(n.maxScale, len(fraction))
	n.whole = max(n.whole, len(strings.TrimPrefix(whole, "0")))
	n.exponent = n.exponent || exponent
	if exponent || fraction != "" {
		n.notInt64 = true
	} else if len(whole) > shortDecimal {
		_, err := strconv.ParseInt(text, 10, 64)
		n.notInt64 = n.notInt64 || err != nil
	}
	const alwaysExact = 15 // digits that survive a double
	if !n.notDouble && (exponent || len(whole)+len(fraction) > alwaysExact) {
		n.notDouble = !fitsDouble(text, strings.Trim(whole+fraction, "0"))
	}
}

// fitsDouble says whether the nearest double is printed with the same significant digits as a number has.
func fitsDouble(text, digits string) bool {
	f, err := strconv.ParseFloat(text, 64)
	if err != nil {
		return false
	}
	for _, precision := range []int{-1, len(digits) - 1} {
		printed, _, _ := strings.Cut(strconv.FormatFloat(f, 'e', precision, 64), "e")
		if strings.Trim(strings.Replace(printed, ".", "", 1), "-0") == digits {
			return true
		}
	}
	return false
}

// column returns the type that holds all of the numbers exactly, or false if there is none.
func (n *numbers) column() (column, bool) {
	decimal := !n.exponent && n.whole+n.maxScale <= longDecimal
	switch {
	case !n.notInt64:
		return int64Column, true
	case decimal && (n.minScale == n.maxScale || n.notDouble):
		return decimalColumn(n.whole+n.maxScale, n.maxScale), true
	}
	return doubleColumn, !n.notDouble
}

// decimalColumn returns a DECIMAL with at least a precision. It has the largest precision of its size, so that exports
// of similar records have the same type.
func decimalColumn(precision, scale int) column {
	unscaled := func(text string) string {
		whole, fraction, _ := strings.Cut(text, ".")
		return whole + fraction + strings.Repeat("0", scale-len(fraction))
	}
	if precision <= shortDecimal {
		return column{parquet.Decimal(scale, shortDecimal, parquet.Int64Type), func(v jsonValue) parquet.Value {
			n, _ := strconv.ParseInt(unscaled(v.Raw), 10, 64) // it has at most 18 digits
			return parquet.Int64Value(n)
		}}
	}
	const size = 16
	return column{parquet.Decimal(scale, longDecimal, parquet.FixedLenByteArrayType(size)), func(v jsonValue) parquet.Value {
		n, _ := new(big.Int).SetString(unscaled(v.Raw), 10)
		if n.Sign() < 0 { // two's complement
			n.Add(n, new(big.Int).Lsh(big.NewInt(1), 8*size))
		}
		return parquet.FixedLenByteArrayValue(n.FillBytes(make([]byte, size)))
	}}
}
