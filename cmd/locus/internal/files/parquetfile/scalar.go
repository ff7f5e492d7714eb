package parquetfile

import (
	"bytes"
	"encoding/base64"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"math/big"
	"strconv"
	"time"
	"unicode/utf8"

	"github.com/google/uuid"
	"github.com/parquet-go/parquet-go"
	"github.com/parquet-go/parquet-go/deprecated"
	"github.com/parquet-go/parquet-go/format"

	"github.com/locuskv/locus/cmd/locus/internal/terminal/output"
)

// scalar appends a value that is not null as JSON.
type scalar func(dst []byte, v parquet.Value) ([]byte, error)

// maxScale bounds the digits behind the point of a decimal. PostgreSQL allows as many.
const maxScale = 16383

// scalarOf returns the conversion for the type of a leaf. A logical type that it does not know is read as the physical
// type that stores it.
func scalarOf(e *element) (scalar, error) {
	t := e.column.Type() // the library has translated the annotations of older files to logical types
	var logical format.LogicalTypeValue
	if l := t.LogicalType(); l != nil {
		logical = l.Value
	}
	if _, ok := logical.(*format.NullType); ok {
		return func(dst []byte, _ parquet.Value) ([]byte, error) { return append(dst, "null"...), nil }, nil
	}
	if t.Kind() != parquet.Kind(e.Type.V) || t.Kind() == parquet.FixedLenByteArray && (t.Length() <= 0 || t.Length() != int(e.TypeLength.V)) {
		return nil, fmt.Errorf("the type %s can't be stored as %s", t, e.Type.V)
	}
	switch l := logical.(type) {
	case *format.StringType, *format.EnumType:
		return appendString, nil
	case *format.JsonType:
		return appendJSON, nil
	case *format.UUIDType:
		return appendUUID, nil
	case *format.DateType:
		return appendDate, nil
	case *format.TimeType:
		return timeOf(l.Unit.Value.Duration(), l.IsAdjustedToUTC), nil
	case *format.TimestampType:
		return timestampOf(l.Unit.Value.Duration(), l.IsAdjustedToUTC), nil
	case *format.DecimalType:
		if l.Scale < 0 || l.Scale > maxScale {
			return nil, fmt.Errorf("a decimal has the scale %d", l.Scale)
		}
		return decimalOf(int(l.Scale)), nil
	case *format.IntType:
		if !l.IsSigned {
			return appendUnsigned, nil
		}
	}
	if _, ok := e.LogicalType.Value.(*format.Float16Type); ok && t.Kind() == parquet.FixedLenByteArray && t.Length() == 2 {
		return appendFloat16, nil
	}
	if e.is(deprecated.Interval) {
		return appendInterval, nil
	}
	return appendPhysical, nil
}

func appendPhysical(dst []byte, v parquet.Value) ([]byte, error) {
	switch v.Kind() {
	case parquet.Boolean:
		return strconv.AppendBool(dst, v.Boolean()), nil
	case parquet.Int32, parquet.Int64:
		return strconv.AppendInt(dst, signed(v), 10), nil
	case parquet.Float:
		return appendFloat(dst, float64(v.Float()), 32), nil
	case parquet.Double:
		return appendFloat(dst, v.Double(), 64), nil
	case parquet.Int96: // a timestamp: nanoseconds of the day, and the Julian day
		const epochDay = 2440588
		n := v.Int96()
		days, nanos := int64(int32(n[2]))-epochDay, int64(n[1])<<32|int64(n[0])
		// The microseconds overflow where those of Spark did when it wrote the value, which undoes that.
		at := time.UnixMicro(days*secondsPerDay*1e6 + nanos/1e3).Add(time.Duration(nanos % 1e3))
		return at.UTC().AppendFormat(dst, `"2006-01-02T15:04:05.000000000"`), nil
	}
	return append(base64.StdEncoding.AppendEncode(append(dst, '"'), v.ByteArray()), '"'), nil
}

func signed(v parquet.Value) int64 {
	if v.Kind() == parquet.Int32 {
		return int64(v.Int32())
	}
	return v.Int64()
}

func appendUnsigned(dst []byte, v parquet.Value) ([]byte, error) {
	if v.Kind() == parquet.Int32 {
		return strconv.AppendUint(dst, uint64(v.Uint32()), 10), nil
	}
	return strconv.AppendUint(dst, v.Uint64(), 10), nil
}

// The strings that stand for the floats that JSON has no numbers for.
const (
	textNaN              = "NaN"
	textInfinity         = "Infinity"
	textNegativeInfinity = "-Infinity"
)

// appendFloat appends the shortest number that is read as the same float. Beyond 2^53 it has an exponent, so that its
// last digits are not taken for those of an exact integer.
func appendFloat(dst []byte, f float64, bits int) []byte {
	switch size := math.Abs(f); {
	case math.IsNaN(f):
		return output.AppendText(dst, textNaN)
	case math.IsInf(f, 1):
		return output.AppendText(dst, textInfinity)
	case math.IsInf(f, -1):
		return output.AppendText(dst, textNegativeInfinity)
	case size > 1<<53 || size != 0 && size < 1e-6:
		return strconv.AppendFloat(dst, f, 'e', -1, bits)
	}
	return strconv.AppendFloat(dst, f, 'f', -1, bits)
}

// appendFloat16 appends an IEEE 754 half-precision number: a sign, 5 bits of exponent and 10 bits of fraction.
func appendFloat16(dst []byte, v parquet.Value) ([]byte, error) {
	bits := binary.LittleEndian.Uint16(v.ByteArray())
	exponent, fraction := int(bits>>10&31), float64(bits&1023)
	f := math.Ldexp(1024+fraction, exponent-25)
	switch {
	case exponent == 0:
		f = math.Ldexp(fraction, -24)
	case exponent == 31 && fraction == 0:
		f = math.Inf(1)
	case exponent == 31:
		f = math.NaN()
	}
	if bits>>15 == 1 {
		f = -f
	}
	return appendFloat(dst, f, 32), nil
}

// decimalOf returns the conversion of decimals, which keeps all digits of the scale.
func decimalOf(scale int) scalar {
	return func(dst []byte, v parquet.Value) ([]byte, error) {
		var room [48]byte
		var digits []byte
		if v.Kind() == parquet.Int32 || v.Kind() == parquet.Int64 {
			digits = strconv.AppendInt(room[:0], signed(v), 10)
		} else {
			b := v.ByteArray() // big-endian two's complement
			n := new(big.Int).SetBytes(b)
			if len(b) > 0 && b[0] >= 0x80 {
				n.Sub(n, new(big.Int).Lsh(big.NewInt(1), uint(8*len(b))))
			}
			digits = n.Append(room[:0], 10)
		}
		if digits[0] == '-' {
			dst, digits = append(dst, '-'), digits[1:]
		}
		if scale == 0 {
			return append(dst, digits...), nil
		}
		if whole := len(digits) - scale; whole > 0 {
			return append(append(append(dst, digits[:whole]...), '.'), digits[whole:]...), nil
		}
		dst = append(dst, "0."...)
		for range scale - len(digits) {
			dst = append(dst, '0')
		}
		return append(dst, digits...), nil
	}
}

var errNotUTF8 = errors.New("the text is not valid UTF-8")

func appendString(dst []byte, v parquet.Value) ([]byte, error) {
	if !utf8.Valid(v.ByteArray()) {
		return dst, errNotUTF8
	}
	return output.AppendText(dst, v.ByteArray()), nil
}

func appendJSON(dst []byte, v parquet.Value) ([]byte, error) {
	if !utf8.Valid(v.ByteArray()) {
		return dst, errNotUTF8
	}
	out := bytes.NewBuffer(dst)
	if err := json.Compact(out, v.ByteArray()); err != nil {
		return dst, fmt.Errorf("the text is not valid JSON (%w); --types with COLUMN=text imports it as a string", err)
	}
	return out.Bytes(), nil
}

func appendUUID(dst []byte, v parquet.Value) ([]byte, error) {
	return output.AppendText(dst, uuid.UUID(v.ByteArray()).String()), nil
}

const secondsPerDay = 24 * 60 * 60

func appendDate(dst []byte, v parquet.Value) ([]byte, error) {
	if text, ok := infinite(signed(v), math.MaxInt32); ok {
		return append(dst, text...), nil
	}
	return time.Unix(signed(v)*secondsPerDay, 0).UTC().AppendFormat(dst, `"2006-01-02"`), nil
}

// infinite recognizes the largest value of a type and its negation, which DuckDB writes for infinite dates and times.
func infinite(n, largest int64) (string, bool) {
	if n == largest {
		return `"infinity"`, true
	}
	return `"-infinity"`, n == -largest
}

// fractionOf returns the number of digits that a unit needs for a fraction of a second.
func fractionOf(unit time.Duration) int { return len(strconv.Itoa(int(time.Second/unit))) - 1 }

func zoneOf(utc bool) string {
	if utc {
		return "Z"
	}
	return ""
}

// timestampOf returns the conversion of timestamps. Their fraction has a fixed width, so the strings sort by time.
func timestampOf(unit time.Duration, utc bool) scalar {
	layout, perSecond := `"2006-01-02T15:04:05.`+"000000000"[:fractionOf(unit)], int64(time.Second/unit)
	end := zoneOf(utc) + `"`
	return func(dst []byte, v parquet.Value) ([]byte, error) {
		n := v.Int64()
		if text, ok := infinite(n, math.MaxInt64); ok {
			return append(dst, text...), nil
		}
		return append(time.Unix(n/perSecond, n%perSecond*int64(unit)).UTC().AppendFormat(dst, layout), end...), nil
	}
}

// timeOf returns the conversion of times of the day, which include 24:00:00.
func timeOf(unit time.Duration, utc bool) scalar {
	digits, perSecond := fractionOf(unit), int64(time.Second/unit)
	return func(dst []byte, v parquet.Value) ([]byte, error) {
		n := signed(v)
		if n < 0 || n > secondsPerDay*perSecond {
			return dst, fmt.Errorf("%d times %s is not a time of the day", n, unit)
		}
		s := n / perSecond
		return fmt.Appendf(dst, `"%02d:%02d:%02d.%0*d%s"`, s/3600, s/60%60, s%60, digits, n%perSecond, zoneOf(utc)), nil
	}
}

// appendInterval appends a duration of ISO 8601. Months, days and milliseconds can't be converted to each other.
func appendInterval(dst []byte, v parquet.Value) ([]byte, error) {
	b := v.ByteArray()
	months := binary.LittleEndian.Uint32(b)
	days := binary.LittleEndian.Uint32(b[4:])
	millis := binary.LittleEndian.Uint32(b[8:])
	return fmt.Appendf(dst, `"P%dM%dDT%d.%03dS"`, months, days, millis/1000, millis%1000), nil
}

// asText returns a conversion of a leaf to strings: bytes are read as UTF-8, and numbers and booleans are quoted.
func asText(f *field) scalar {
	typed := f.scalar
	if f.binary {
		return appendString
	}
	return func(dst []byte, v parquet.Value) ([]byte, error) {
		at := len(dst)
		dst, err := typed(dst, v)
		return quote(dst, at), err
	}
}
