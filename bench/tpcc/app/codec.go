package app

import (
	"encoding/binary"
	"errors"
)

// Row is a value that can be stored or sent. Its columns are encoded in order: integers as varints, and strings after
// their lengths.
type Row interface{ columns(*codec) }

var errMalformed = errors.New("the row is missing or malformed")

// Encode returns the encoding of a row.
func Encode(r Row) []byte {
	c := codec{data: make([]byte, 0, 64)}
	return c.encode(r)
}

// Decode is the inverse of Encode. The row shares no memory with data.
func Decode(data []byte, r Row) error { return new(codec).decode(data, r) }

// codec either encodes or decodes the columns that it is shown, so that a row lists them only once.
type codec struct {
	decoding  bool
	data      []byte
	text      string // a copy of data, which all decoded strings share; empty until one is decoded
	at        int
	malformed bool
}

// encode returns the encoding of a row, which is valid until the codec is used again.
func (c *codec) encode(r Row) []byte {
	c.data = c.data[:0]
	r.columns(c)
	return c.data
}

func (c *codec) decode(data []byte, r Row) error {
	*c = codec{decoding: true, data: data}
	r.columns(c)
	if c.malformed || c.at != len(data) {
		return errMalformed
	}
	return nil
}

// skipRest lets a row that is only decoded ignore the remaining columns.
func (c *codec) skipRest() { c.at = len(c.data) }

// rest passes the remaining columns through without decoding them. The result shares the memory of the record.
func (c *codec) rest(p *[]byte) {
	if c.decoding {
		*p = c.data[c.at:]
		c.skipRest()
	} else {
		c.data = append(c.data, *p...)
	}
}

func (c *codec) ints(columns ...*int64) {
	for _, p := range columns {
		if !c.decoding {
			c.data = binary.AppendVarint(c.data, *p)
		} else if v, n := binary.Varint(c.data[c.at:]); n > 0 {
			*p, c.at = v, c.at+n
		} else {
			c.malformed = true
		}
	}
}

func (c *codec) bool(p *bool) {
	var v int64
	if *p {
		v = 1
	}
	c.ints(&v)
	*p = v != 0
}

// length encodes n, or decodes a length that does not exceed the remaining data.
func (c *codec) length(n int) int {
	v := int64(n)
	c.ints(&v)
	if c.decoding && (v < 0 || v > int64(len(c.data)-c.at)) {
		c.malformed = true
		return 0
	}
	return int(v)
}

func (c *codec) strings(columns ...*string) {
	if c.decoding && c.text == "" {
		c.text = string(c.data)
	}
	for _, p := range columns {
		n := c.length(len(*p))
		if c.decoding {
			*p, c.at = c.text[c.at:c.at+n], c.at+n
		} else {
			c.data = append(c.data, *p...)
		}
	}
}

// rowPointer is a pointer to T that is a Row.
type rowPointer[T any] interface {
	*T
	Row
}

func list[T any, P rowPointer[T]](c *codec, rows *[]T) {
	if n := c.length(len(*rows)); c.decoding && n > 0 {
		*rows = make([]T, n)
	}
	for i := range *rows {
		P(&(*rows)[i]).columns(c)
	}
}
