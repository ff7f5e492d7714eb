// Package tuple encodes composite keys so that their bytes sort as their values do.
//
// Tuples compare element by element, and a tuple sorts before the longer tuples that begin with it. Elements of
// different types sort in the order of this table. In particular, the integer 1 and the float 1 are different elements.
//
//	Packed from                      Unpacked as                      Order
//	nil                              nil
//	bool                             bool                             false, true
//	signed and unsigned integers     int64, or uint64 if above 2⁶³-1  numeric, whatever the Go type
//	float32, float64                 float64                          NaN, then numeric; -0 is packed as 0
//	time.Time                        time.Time in UTC                 by instant, to the nanosecond
//	[16]byte                         UUID                             bytewise
//	[]byte                           []byte                           bytewise
//	string                           string                           bytewise
//
// Named types are packed as their underlying types. Equal values have the same encoding, which is stable and is
// specified in docs/internals/format.md, "Tuples". The package depends only on the standard library.
package tuple

import (
	"encoding/binary"
	"fmt"
	"math"
	"math/bits"
	"reflect"
	"time"
)

// Tuple is a list of elements, as Unpack returns it.
type Tuple []any

// UUID is a 16-byte identifier. It can be converted to and from the types of the common UUID packages.
type UUID [16]byte

// String returns the UUID in its standard form of 36 characters.
func (u UUID) String() string {
	return fmt.Sprintf("%x-%x-%x-%x-%x", u[:4], u[4:6], u[6:8], u[8:10], u[10:])
}

// Each element begins with a tag. No tag is 0xff, which Span relies on.
const (
	tagNil    = 0x01
	tagFalse  = 0x02
	tagTrue   = 0x03
	tagZero   = 0x18 // an integer of n bytes has the tag tagZero+n, or tagZero-n if it is negative
	tagFloat  = 0x28
	tagTime   = 0x30
	tagUUID   = 0x38
	tagBytes  = 0x40
	tagString = 0x41
)

// In strings and bytes, a zero byte is followed by one of these. Because the end has a mark of its own, no encoded
// element is a prefix of another.
const (
	markEnd  = 0x01
	markZero = 0xff
)

const signBit = 1 << 63

// Pack encodes a tuple. It fails only if an element has an unsupported type.
func Pack(elements ...any) ([]byte, error) { return Append(nil, elements...) }

// MustPack is like Pack, but panics if an element has an unsupported type.
func MustPack(elements ...any) []byte {
	b, err := Pack(elements...)
	if err != nil {
		panic(err)
	}
	return b
}

// Append appends the encoding of elements to b. If b is a packed tuple, so is the result.
func Append(b []byte, elements ...any) ([]byte, error) {
	for i, e := range elements {
		var ok bool
		if b, ok = appendElement(b, e); !ok {
			return nil, fmt.Errorf("tuple: element %d has the unsupported type %T", i, e)
		}
	}
	return b, nil
}

// AppendString is Append for one string, which may be given as its bytes. Unlike Append, it never allocates for the element.
func AppendString[S string | []byte](b []byte, s S) []byte {
	return appendEscaped(append(b, tagString), s)
}

// AppendUint is like AppendString for an integer that is not negative.
func AppendUint(b []byte, u uint64) []byte {
	n := byteLen(u)
	return appendLowBytes(append(b, byte(tagZero+n)), u, n)
}

// Span returns the interval [start, end) of all tuples that begin with the given elements, including the prefix itself.
// Elements match whole: the span of ("ann") contains ("ann", 1), but not ("anna").
func Span(prefix ...any) (start, end []byte, err error) {
	if start, err = Pack(prefix...); err != nil {
		return nil, nil, err
	}
	return start, append(start[:len(start):len(start)], 0xff), nil
}

func appendElement(b []byte, e any) (_ []byte, ok bool) {
	switch v := reflect.ValueOf(e); {
	case e == nil:
		return append(b, tagNil), true
	case v.Kind() == reflect.Bool && v.Bool():
		return append(b, tagTrue), true
	case v.Kind() == reflect.Bool:
		return append(b, tagFalse), true
	case v.CanInt() && v.Int() < 0:
		magnitude := -uint64(v.Int())
		n := byteLen(magnitude)
		return appendLowBytes(append(b, byte(tagZero-n)), ^magnitude, n), true
	case v.CanInt():
		return AppendUint(b, uint64(v.Int())), true
	case v.CanUint():
		return AppendUint(b, v.Uint()), true
	case v.CanFloat():
		return binary.BigEndian.AppendUint64(append(b, tagFloat), orderedBits(v.Float())), true
	case v.Kind() == reflect.String:
		return AppendString(b, v.String()), true
	case v.Kind() == reflect.Slice && v.Type().Elem().Kind() == reflect.Uint8:
		return appendEscaped(append(b, tagBytes), v.Bytes()), true
	case v.Kind() == reflect.Array && v.CanConvert(reflect.TypeFor[UUID]()):
		u := v.Convert(reflect.TypeFor[UUID]()).Interface().(UUID)
		return append(append(b, tagUUID), u[:]...), true
	case v.Kind() == reflect.Struct && v.CanConvert(reflect.TypeFor[time.Time]()):
		t := v.Convert(reflect.TypeFor[time.Time]()).Interface().(time.Time)
		b = binary.BigEndian.AppendUint64(append(b, tagTime), uint64(t.Unix())^signBit)
		return binary.BigEndian.AppendUint32(b, uint32(t.Nanosecond())), true
	}
	return nil, false
}

func byteLen(u uint64) int { return (bits.Len64(u) + 7) / 8 }

func appendLowBytes(b []byte, u uint64, n int) []byte {
	for i := n - 1; i >= 0; i-- {
		b = append(b, byte(u>>(8*i)))
	}
	return b
}

// orderedBits maps floats to integers that are ordered and equal as cmp.Compare defines it.
func orderedBits(f float64) uint64 {
	switch {
	case math.IsNaN(f):
		return 0
	case f < 0:
		return ^math.Float64bits(f)
	}
	return math.Float64bits(f) | signBit
}

func appendEscaped[S string | []byte](b []byte, s S) []byte {
	for i := range len(s) {
		b = append(b, s[i])
		if s[i] == 0 {
			b = append(b, markZero)
		}
	}
	return append(b, 0, markEnd)
}
