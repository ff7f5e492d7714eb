// Package wire reads the fields of Locus's binary formats: bytes, varints, and byte strings that follow their length.
//
// A Reader keeps its first error, so that a decoder reads all its fields and checks once, at the end. A Reader never
// allocates, and never panics on any input. Guests do not import this package; udf/internal/coder has their reader.
package wire

import (
	"encoding/binary"
	"math/bits"
)

// AppendBytes appends a field that Reader.Bytes reads: the length of b as a varint, then b.
func AppendBytes[T ~string | ~[]byte](dst []byte, b T) []byte {
	return append(binary.AppendUvarint(dst, uint64(len(b))), b...)
}

// Reader reads fields from a buffer. After its first error nothing is left to read, and all fields read as zero. The
// slices that it returns point into the buffer.
type Reader struct {
	b      []byte // a failure cuts it off at the offset
	offset int
	failed bool
	err    error // what Err returns after a failure
}

// NewReader returns a reader of b. malformed is its error for input that ends early or has an invalid number.
func NewReader(b []byte, malformed error) Reader { return Reader{b: b, err: malformed} }

// Offset returns the number of bytes that were read.
func (r *Reader) Offset() int { return r.offset }

// Len returns the number of bytes that are left.
func (r *Reader) Len() int { return len(r.b) - r.offset }

// Rest returns the bytes that are left, and does not advance.
func (r *Reader) Rest() []byte { return r.b[r.offset:] }

// Failed reports whether the reader has an error.
func (r *Reader) Failed() bool { return r.failed }

// Done reports whether the whole buffer was read without an error.
func (r *Reader) Done() bool { return !r.failed && r.offset == len(r.b) }

// Err returns the first error.
func (r *Reader) Err() error {
	if r.failed {
		return r.err
	}
	return nil
}

// Fail marks the input as malformed, unless the reader has failed before. Callers use it for values that no encoder
// writes.
func (r *Reader) Fail() { r.b, r.failed = r.b[:r.offset], true }

// FailWith is Fail with an error of the caller's.
func (r *Reader) FailWith(err error) {
	if !r.failed {
		r.err = err
	}
	r.Fail()
}

// Byte reads one byte.
func (r *Reader) Byte() byte {
	if r.offset >= len(r.b) {
		r.Fail()
		return 0
	}
	r.offset++
	return r.b[r.offset-1]
}

// Take reads n bytes. The capacity of the result is its length. The result is nil after an error.
func (r *Reader) Take(n uint64) []byte {
	if r.failed || n > uint64(len(r.b)-r.offset) {
		r.Fail()
		return nil
	}
	r.offset += int(n)
	return r.b[r.offset-int(n) : r.offset : r.offset]
}

// Bytes reads what AppendBytes has written, like Take.
func (r *Reader) Bytes() []byte { return r.Take(r.Uvarint()) }

// Uvarint reads what binary.AppendUvarint has written.
func (r *Reader) Uvarint() uint64 {
	v, n := binary.Uvarint(r.b[r.offset:])
	if n <= 0 {
		r.Fail()
		return 0
	}
	r.offset += n
	return v
}

// Varint reads what binary.AppendVarint has written.
func (r *Reader) Varint() int64 {
	v := r.Uvarint()
	return int64(v>>1) ^ -int64(v&1)
}

// Uint64 reads a big-endian number of eight bytes.
func (r *Reader) Uint64() uint64 {
	if len(r.b)-r.offset < 8 {
		r.Fail()
		return 0
	}
	r.offset += 8
	return binary.BigEndian.Uint64(r.b[r.offset-8:])
}

// LittleUint64 reads a little-endian number of eight bytes.
func (r *Reader) LittleUint64() uint64 { return bits.ReverseBytes64(r.Uint64()) }

// Count reads the length of a list whose items take at least minBytes each. It fails if the rest of the buffer is too
// short for them, so that a caller may allocate by the result.
func (r *Reader) Count(minBytes int) int {
	n := r.Uvarint()
	if n > uint64(r.Len()/minBytes) {
		r.Fail()
		return 0
	}
	return int(n)
}
