package queuefmt

import (
	"encoding/binary"
	"fmt"
)

// Record is a stored record or a message.
type Record interface {
	State | Incoming | Ready | Timer | Dead | Request | Response
}

// format is the first byte of every record, except for those with inlineFormat.
const format = 1

// Encode returns a record followed by rest.
func Encode[R Record](r R, rest []byte) []byte {
	c := codec{b: append(make([]byte, 0, 64+len(rest)), format)}
	c.record(&r)
	return append(c.b, rest...)
}

// Decode is the inverse of Encode. rest is a part of b.
func Decode[R Record](b []byte) (r R, rest []byte, err error) { return decode[R](format, b) }

func decode[R Record](format byte, b []byte) (r R, rest []byte, err error) {
	if len(b) > 0 && b[0] == format {
		c := codec{b: b[1:], decoding: true}
		c.record(&r)
		if !c.short {
			return r, c.b, nil
		}
	}
	var none R
	return none, nil, fmt.Errorf(
		"%.32q is not a valid %T: it is missing, or was not written by this release's queue package", b, none)
}

// codec appends the fields of a record to b, or takes them from it, as package binary would in big-endian order. That
// package uses reflection for structs, which takes three times as long.
type codec struct {
	b        []byte
	decoding bool
	short    bool // b has ended before the record
}

// record handles a pointer to a Record.
func (c *codec) record(r any) {
	switch r := r.(type) {
	case *State:
		c.fields(&r.Head, &r.Tail, &r.NextDue, &r.NextSweep)
	case *Incoming:
		c.fields(&r.ID, &r.Delay)
	case *Ready:
		c.fields(&r.ID, &r.Deliveries)
	case *Timer:
		c.fields(&r.ID, &r.Deliveries, &r.Due, &r.InFlight, &r.Last, &r.Token)
	case *Dead:
		c.fields(&r.ID, &r.Deliveries, &r.Died)
	case *Request:
		c.fields(&r.Op, &r.ID, &r.Token, &r.Millis, &r.MaxDeliveries)
	case *Response:
		c.fields(&r.Found, &r.ID, &r.Deliveries, &r.Token, &r.Wait)
	}
}

// fields handles pointers to fields.
func (c *codec) fields(fields ...any) {
	for _, field := range fields {
		switch f := field.(type) {
		case *ID:
			c.bytes(f[:])
		case *uint64:
			*f = c.number(*f, 8)
		case *int64:
			*f = int64(c.number(uint64(*f), 8))
		case *uint32:
			*f = uint32(c.number(uint64(*f), 4))
		case *Op:
			*f = Op(c.number(uint64(*f), 1))
		case *bool:
			var n uint64
			if *f {
				n = 1
			}
			*f = c.number(n, 1) != 0
		}
	}
}

// number handles an integer of some bytes, and returns the value that the field has afterwards.
func (c *codec) number(n uint64, size int) uint64 {
	var b [8]byte
	binary.BigEndian.PutUint64(b[:], n)
	c.bytes(b[8-size:])
	return binary.BigEndian.Uint64(b[:])
}

func (c *codec) bytes(field []byte) {
	if !c.decoding {
		c.b = append(c.b, field...)
		return
	}
	n := copy(field, c.b)
	c.b = c.b[n:]
	c.short = c.short || n < len(field)
}
