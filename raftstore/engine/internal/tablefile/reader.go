package tablefile

import (
	"errors"
	"io"
	"os"
	"syscall"
	"unsafe"
)

const (
	// alignment is what direct I/O requires of offsets, lengths and buffers.
	alignment = 4096
	// readAhead is the size of sequential reads, in bytes.
	readAhead = 512 << 10
)

// reader reads parts of one file into the Verifier's buffer.
type reader struct {
	v      *Verifier
	file   *os.File
	direct bool
	size   int64
	ahead  int64 // least size of a read

	window []byte // the bytes that were read last
	start  int64  // their offset
}

func (v *Verifier) open(path string) (*reader, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	info, err := f.Stat()
	if err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return &reader{v: v, file: f, size: info.Size(), direct: v.Direct && setDirect(f, true) == nil}, nil
}

func (r *reader) close() { _ = r.file.Close() } // read only

// read returns a part of the file, which is valid until the next call.
func (r *reader) read(offset, length int64) ([]byte, error) {
	if !r.holds(offset, length) {
		if err := r.fill(offset, max(length, r.ahead)); err != nil {
			return nil, err
		}
		if !r.holds(offset, length) {
			return nil, &DamageError{offset, "the file ends early"}
		}
	}
	return r.window[offset-r.start:][:length], nil
}

func (r *reader) holds(offset, length int64) bool {
	return offset >= r.start && offset+length <= r.start+int64(len(r.window))
}

func (r *reader) fill(offset, length int64) error {
	r.start = offset &^ (alignment - 1)
	size := int((offset+length+alignment-1)&^(alignment-1) - r.start)
	if len(r.v.buffer) < size {
		b := make([]byte, size+alignment)
		r.v.buffer = b[-uintptr(unsafe.Pointer(&b[0]))%alignment:]
	}
	n, err := r.file.ReadAt(r.v.buffer[:size], r.start)
	switch {
	case err == nil, errors.Is(err, io.EOF), r.start+int64(n) == r.size:
	case r.direct && errors.Is(err, syscall.EINVAL): // the file system requires another alignment
		r.direct = false
		if err := setDirect(r.file, false); err != nil {
			return err
		}
		return r.fill(offset, length)
	default:
		return err
	}
	r.window = r.v.buffer[:n]
	if r.v.Pace != nil {
		return r.v.Pace(n)
	}
	return nil
}
