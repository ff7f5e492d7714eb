package operators

import (
	"bytes"
	"encoding/binary"
	"math"
)

// The keys of a pipeline's rows are sorted as bytes. So values are encoded such that their bytes have the order of
// compareValues, and none begins with another one. Integers beyond 64 bits count as their nearest floats here:
//
//	null    kind
//	bool    kind | 0 or 1
//	number  kindFloat | the nearest float, 8 bytes | by how much an integer differs from that, 2 bytes
//	text    kind | its bytes, each zero followed by 0xff | 0x00 0x01

const (
	signBit = 1 << 63
	// nullLast stands for null where rows are ordered by a column. It is last in both directions.
	nullLast = 0xff
)

// appendOrdered encodes a value. decoder.ordered is the inverse for normalized values.
func appendOrdered(dst []byte, v value) []byte {
	dst = append(dst, byte(v.kind.class()))
	switch v.kind {
	case kindNull:
		return dst
	case kindBool:
		return append(dst, byte(v.bits))
	case kindInt, kindFloat:
		f, rest := v.float()+0, int64(0) // adding 0 removes the sign of -0
		if v.kind == kindInt {
			rest = v.int() - wrapped(f)
		}
		bits := math.Float64bits(f)
		bits ^= uint64(int64(bits)>>63) | signBit
		return binary.BigEndian.AppendUint16(binary.BigEndian.AppendUint64(dst, bits), uint16(rest-math.MinInt16))
	}
	for text := v.text; ; {
		i := bytes.IndexByte(text, 0)
		if i < 0 {
			return append(append(dst, text...), 0, 1)
		}
		dst, text = append(append(dst, text[:i]...), 0, 0xff), text[i+1:]
	}
}

// wrapped converts a whole float from -2^63 to 2^63 to an integer, modulo 2^64.
func wrapped(f float64) int64 {
	if f == 1<<63 {
		return math.MinInt64
	}
	return int64(f)
}

// ordered decodes a value that appendOrdered has encoded. Its text may alias the encoding.
func (d *decoder) ordered() value {
	switch kind(d.Byte()) {
	case kindNull:
		return null
	case kindBool:
		return boolean(d.Byte() != 0)
	case kindFloat:
		if b := d.Take(10); b != nil {
			bits, rest := binary.BigEndian.Uint64(b), int64(binary.BigEndian.Uint16(b[8:]))+math.MinInt16
			f := math.Float64frombits(bits ^ (uint64(int64(^bits)>>63) | signBit))
			if rest != 0 {
				return integer(wrapped(f) + rest)
			}
			return number(f).normal()
		}
	case kindText:
		if end := bytes.Index(d.Rest(), []byte{0, 1}); end >= 0 {
			text := d.Take(uint64(end) + 2)[:end]
			if bytes.IndexByte(text, 0) >= 0 {
				text = bytes.ReplaceAll(text, []byte{0, 0xff}, []byte{0})
			}
			return textOf(text)
		}
	}
	d.Fail()
	return null
}

// sortColumn is a column by which rows are ordered.
type sortColumn struct {
	column    int
	ascending bool
	declared  declared
}

// append encodes the column of a row.
func (c sortColumn) append(dst []byte, r *evalState, row []value) []byte {
	v := row[c.column]
	if c.declared != "" {
		v = c.declared.sortKey(r, v)
	}
	if v.kind == kindNull {
		return append(dst, nullLast)
	}
	begin := len(dst)
	dst = appendOrdered(dst, v)
	if v.isHuge() {
		dst = appendDigits(dst, v.text)
	}
	if !c.ascending {
		invert(dst[begin:])
	}
	return dst
}

// appendDigits orders the numbers that have the same nearest float: the digits are those of an integer that does not fit into 64 bits,
// or empty.
func appendDigits(dst, digits []byte) []byte {
	begin := len(dst)
	dst = append(binary.BigEndian.AppendUint32(dst, uint32(len(digits))|1<<31), digits...)
	if len(digits) > 0 && digits[0] == '-' {
		invert(dst[begin:])
	}
	return dst
}

func invert(b []byte) {
	for i := range b {
		b[i] = ^b[i]
	}
}
