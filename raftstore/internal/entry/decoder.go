package entry

import (
	"errors"
	"fmt"

	"github.com/locuskv/locus/internal/base/wire"
)

// ErrShort is the error for input that ends before its last field, or that has a length beyond its end.
var ErrShort = errors.New("raftstore: batch entry ends early")

// AppendBytes appends a field that Decoder.Bytes reads: the length of b, then b.
func AppendBytes(dst, b []byte) []byte { return wire.AppendBytes(dst, b) }

// Decoder reads the fields of the store's formats. Input that ends early fails with ErrShort.
type Decoder struct{ wire.Reader }

// NewDecoder returns a decoder of b. The fields that it returns point into b.
func NewDecoder(b []byte) Decoder { return Decoder{wire.NewReader(b, ErrShort)} }

// End returns the first error, or an error if bytes are left. what names the decoded value.
func (d *Decoder) End(what string) error {
	if d.Len() != 0 {
		d.FailWith(fmt.Errorf("raftstore: %d bytes after a %s", d.Len(), what))
	}
	return d.Err()
}

// Format reads the format number that a value begins with, and fails if it is not version. what names the value.
func (d *Decoder) Format(what string, version byte) {
	if f := d.Byte(); !d.Failed() && f != version {
		d.FailWith(fmt.Errorf("raftstore: %s has format %d, this version reads %d", what, f, version))
	}
}
