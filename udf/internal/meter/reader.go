package meter

import (
	"fmt"
	"math"

	"github.com/locuskv/locus/internal/base/wire"
)

// Error says why a module can't be metered.
type Error string

func (e Error) Error() string { return string(e) }

func refuse(format string, args ...any) error { return Error(fmt.Sprintf(format, args...)) }

const errCutOff = Error("it is truncated")

// reader decodes the fields of a module, a section or a function.
type reader struct {
	wire.Reader
	b []byte // all bytes, including those that were read
}

func newReader(b []byte) *reader { return &reader{wire.NewReader(b, errCutOff), b} }

// bytes reads bytes that follow their length.
func (r *reader) bytes() []byte { return r.Take(uint64(r.u32())) }

// u32 reads an unsigned LEB128 number of at most five bytes.
func (r *reader) u32() uint32 {
	b := r.Byte()
	v := uint64(b & 0x7f)
	for shift := 7; b >= 0x80 && shift <= 28; shift += 7 {
		b = r.Byte()
		v |= uint64(b&0x7f) << shift
	}
	if b >= 0x80 {
		r.FailWith(Error("it has a number that is too long"))
	} else if v > math.MaxUint32 {
		r.FailWith(Error("it has a number that is too large"))
	}
	if r.Failed() {
		return 0
	}
	return uint32(v)
}

// signed reads a signed LEB128 number of at most n bytes.
func (r *reader) signed(n int) int64 {
	v, shift := int64(0), 0
	for range n {
		b := r.Byte()
		v |= int64(b&0x7f) << shift
		shift += 7
		if b < 0x80 {
			if b&0x40 != 0 && shift < 64 {
				v |= -1 << shift
			}
			return v
		}
	}
	r.FailWith(Error("it has a number that is too long"))
	return 0
}

// below reads an index that must be less than n.
func (r *reader) below(n uint32, what string) uint32 {
	i := r.u32()
	if !r.Failed() && i >= n {
		r.FailWith(refuse("it uses %s %d of %d", what, i, n))
		return 0
	}
	return i
}

// valueType reads the type of a value. It refuses types that are not in WebAssembly 2.0. Some of these take more than
// one byte, and wazero reads all of them even if the feature is off.
func (r *reader) valueType() (t byte) {
	if t = r.Byte(); !r.Failed() && !knownType(t) {
		r.FailWith(refuse("it has a value of type %#x, which is not supported", t))
	}
	return t
}

func (r *reader) valueTypes() []byte {
	list := r.bytes()
	for _, t := range list {
		if !knownType(t) {
			r.FailWith(refuse("it has a value of type %#x, which is not supported", t))
		}
	}
	return list
}

// knownType reports whether a byte is a value type of WebAssembly 2.0.
func knownType(t byte) bool {
	switch t {
	case typeI32, typeI64, typeF32, typeF64, typeV128, refFunc, refExtern:
		return true
	}
	return false
}

// signedBytes appends a signed LEB128 number.
func signedBytes(b []byte, v int64) []byte {
	for {
		c := byte(v & 0x7f)
		v >>= 7
		if v == 0 && c&0x40 == 0 || v == -1 && c&0x40 != 0 {
			return append(b, c)
		}
		b = append(b, c|0x80)
	}
}
