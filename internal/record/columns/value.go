package columns

import (
	"math"
	"strconv"
	"unsafe"
)

// Kind is the type of a field in one record, or the reason why the field has no value there.
type Kind uint8

// The kinds. Queries treat Missing and Null as null. They also treat TooShort, BadNumber and NotObject as null, but
// report them as type mismatches.
const (
	Missing   Kind = iota // the record has no such field
	Null                  // the field is null
	TooShort              // the value ends before the binary field does
	Bool                  // Word is 0 or 1
	Int                   // Word is the integer
	Float                 // Word holds the bits of a finite float64
	String                // Text is the string, with its escapes resolved
	BigInt                // Text holds the sign and digits of an integer that does not fit in 64 bits
	JSON                  // Text is an object or an array, or any value of a Verbatim field
	BadNumber             // the number is invalid or out of range; Text is its source, if that is JSON
	NotObject             // the record's value is not a JSON object; Text is the beginning of that value
)

// HasText reports whether values of the kind have a Text instead of a Word.
func (k Kind) HasText() bool { return k >= String }

// KindSet is a set of kinds, in which kind k is the bit 1<<k.
type KindSet uint16

// Has reports whether k is in the set.
func (s KindSet) Has(k Kind) bool { return s&(1<<k) != 0 }

// Value is the value of a field in one record. Text aliases the record or the column, and must not be changed.
type Value struct {
	Kind    Kind
	Rounded bool // the JSON of a Float has more digits than any float needs
	Word    int64
	Text    []byte
}

// Float returns the float that is nearest to an Int, a Float or a BigInt.
func (v Value) Float() float64 {
	switch v.Kind {
	case Int:
		return float64(v.Word)
	case BigInt:
		f, _ := strconv.ParseFloat(stringOf(v.Text), 64) // digits that are out of range would be a BadNumber
		return f
	}
	return math.Float64frombits(uint64(v.Word))
}

func stringOf(b []byte) string { return unsafe.String(unsafe.SliceData(b), len(b)) }
