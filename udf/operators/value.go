package operators

import (
	"bytes"
	"cmp"
	"math"
)

// kind is the type of a value. Values of different kinds are ordered by kind.
type kind uint8

const (
	kindNull kind = iota
	kindBool
	kindInt
	kindFloat
	kindText
	kindJSON // an object or array, as its text
)

var kindNames = [...]string{"null", "bool", "integer", "number", "text", "JSON"}

func (k kind) String() string { return kindNames[k] }

// value is the value of an expression. It is small enough to be passed in registers. Its text aliases the record or
// the scratch buffer, and is valid until the next chunk.
type value struct {
	kind kind
	bits uint64 // the bits of a bool, int or float
	// text is the text, or the digits of an integer that does not fit into 64 bits. Its kind is kindFloat.
	text []byte
}

var (
	null  = value{}
	yes   = value{kind: kindBool, bits: 1}
	no    = value{kind: kindBool}
	empty = []byte{}
)

func boolean(b bool) value {
	if b {
		return yes
	}
	return no
}

func integer(i int64) value { return value{kind: kindInt, bits: uint64(i)} }

// number returns a float value, or null for infinities and NaN, which are never the result of an operation.
func number(f float64) value {
	if math.IsNaN(f) || math.IsInf(f, 0) {
		return null
	}
	return value{kind: kindFloat, bits: math.Float64bits(f)}
}

func textOf(b []byte) value { return value{kind: kindText, text: b} }

func (v value) int() int64      { return int64(v.bits) }
func (v value) isTrue() bool    { return v.kind == kindBool && v.bits != 0 }
func (v value) isNumeric() bool { return v.kind == kindInt || v.kind == kindFloat }
func (v value) isScalar() bool  { return v.kind != kindNull && v.kind != kindJSON }
func (v value) float() float64 { // REQUIRES: isNumeric
	if v.kind == kindInt {
		return float64(int64(v.bits))
	}
	return math.Float64frombits(v.bits)
}

// class returns the same kind for all kinds whose values can be compared with each other.
func (k kind) class() kind {
	if k == kindInt {
		return kindFloat
	}
	return k
}

// compareValues orders values of the same class by value, and others by class.
func compareValues(a, b value) int {
	if a.kind == kindInt && b.kind == kindInt {
		return cmp.Compare(int64(a.bits), int64(b.bits))
	}
	if ca, cb := a.kind.class(), b.kind.class(); ca != cb {
		return cmp.Compare(ca, cb)
	}
	switch a.kind {
	case kindNull:
		return 0
	case kindBool:
		return cmp.Compare(a.bits, b.bits)
	case kindInt:
		return compareIntNumber(a.int(), b)
	case kindFloat:
		if b.kind == kindInt {
			return -compareIntNumber(b.int(), a)
		}
		if c := cmp.Compare(a.float(), b.float()); c != 0 || len(a.text) == 0 || len(b.text) == 0 {
			return c
		}
		return compareDigits(a.text, b.text)
	}
	return bytes.Compare(a.text, b.text)
}

// compareDigits compares two integers of the same sign, which have no leading zeros.
func compareDigits(a, b []byte) int {
	c := cmp.Or(cmp.Compare(len(a), len(b)), bytes.Compare(a, b))
	if a[0] == '-' {
		return -c
	}
	return c
}

// compareIntNumber compares an integer with a float, or with one that does not fit into 64 bits.
func compareIntNumber(i int64, v value) int {
	if len(v.text) == 0 {
		return compareIntFloat(i, v.float())
	}
	if v.text[0] == '-' {
		return 1
	}
	return -1
}

// compareIntFloat compares exactly, without rounding integers above 2^53 to a float.
func compareIntFloat(i int64, f float64) int {
	switch {
	case f >= 1<<63:
		return -1
	case f < -1<<63:
		return 1
	}
	whole := math.Trunc(f)
	if c := cmp.Compare(i, int64(whole)); c != 0 {
		return c
	}
	return cmp.Compare(0, f-whole)
}

// normal returns the normalized value, in which equal numbers have equal bits: a float without a fraction becomes an
// integer. An integer that does not fit into 64 bits becomes the text of its digits, so that it is not taken for its
// neighbours.
func (v value) normal() value {
	if v.kind == kindFloat && len(v.text) > 0 {
		return textOf(v.text)
	}
	if v.kind == kindFloat {
		if f := v.float(); f == math.Trunc(f) && f >= -1<<63 && f < 1<<63 {
			return integer(int64(f))
		}
	}
	return v
}
