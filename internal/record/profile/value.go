package profile

import (
	"bytes"
	"cmp"
	"math/big"
	"strconv"
	"unicode/utf8"
)

// Kind is the type of a value. Users see these names.
type Kind string

// The kinds.
const (
	Null    Kind = "null"
	Bool    Kind = "true/false"
	Integer Kind = "integer"
	Number  Kind = "number"
	Text    Kind = "text"
	Binary  Kind = "binary"
	Object  Kind = "object"
	List    Kind = "list"
)

// Value is a value that occurred, or its beginning.
type Value struct {
	Kind Kind `json:"kind"`
	// Text is the text itself, or the JSON of a value of another kind.
	Text []byte `json:"text"`
	Cut  bool   `json:"cut,omitempty"` // the value is longer than Text
}

// maxText bounds the bytes that are kept of a value.
const maxText = 64

// keep copies a value, so that it outlives its record, and cuts it to maxText bytes at a character's beginning. Numbers
// are not cut.
func keep(kind Kind, text []byte) Value {
	cut := len(text) > maxText && kind != Integer && kind != Number
	if cut {
		end := maxText
		for end > maxText-utf8.UTFMax && !utf8.RuneStart(text[end]) {
			end--
		}
		text = text[:end]
	}
	return Value{Kind: kind, Text: bytes.Clone(text), Cut: cut}
}

// class groups the kinds that can be compared with each other, in ascending order: as in queries, numbers come before
// texts. Kinds of class 0 have no order.
func (k Kind) class() int {
	switch k {
	case Bool:
		return 1
	case Integer, Number:
		return 2
	case Text, Binary:
		return 3
	}
	return 0
}

func compare(a Kind, x []byte, b Kind, y []byte) int {
	if c := cmp.Compare(a.class(), b.class()); c != 0 || a.class() != Integer.class() {
		return cmp.Or(c, bytes.Compare(x, y))
	}
	if i, err := strconv.ParseInt(string(x), 10, 64); err == nil {
		if j, err := strconv.ParseInt(string(y), 10, 64); err == nil {
			return cmp.Compare(i, j)
		}
	}
	return exact(x).Cmp(exact(y))
}

// precision is the number of bits for comparisons beyond 64 bits: integers of 70 digits are still distinguished.
const precision = 256

func exact(number []byte) *big.Float {
	f, _, err := big.ParseFloat(string(number), 10, precision, big.ToNearestEven)
	if err != nil {
		return new(big.Float)
	}
	return f
}
