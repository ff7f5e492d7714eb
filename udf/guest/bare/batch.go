package bare

import (
	"encoding/binary"
	"iter"

	"github.com/locuskv/locus/udf/internal/shape"
)

// Batch is a packed batch of records, each: u16 key length, u16 flags, u32 value length, u64 timestamp, u64 expiry if
// bit 0 of the flags is set, key, value. Numbers are little endian (docs/reference/abi.md).
type Batch []byte

var _ shape.Batch = Batch(nil)

const (
	headerLen   = 16
	expiresLen  = 8
	flagExpires = 1
)

// Len returns the number of records.
func (b Batch) Len() int {
	n := 0
	for len(b) > 0 {
		_, _, b = b.cut()
		n++
	}
	return n
}

// All yields keys and values. It panics if the bytes are not a valid batch, which the host never passes.
func (b Batch) All() iter.Seq2[[]byte, []byte] {
	return func(yield func(key, value []byte) bool) {
		for rest := b; len(rest) > 0; {
			var key, value []byte
			key, value, rest = rest.cut()
			if !yield(key, value) {
				return
			}
		}
	}
}

// Visited is a batch that notes the key of the record at which a loop over All was left, for example with an error.
type Visited struct {
	Batch
	Left []byte // nil if all records were visited
}

// All is All of Batch.
func (b *Visited) All() iter.Seq2[[]byte, []byte] {
	return func(yield func(key, value []byte) bool) {
		b.Left = nil
		for rest := b.Batch; len(rest) > 0; {
			var key, value []byte
			key, value, rest = rest.cut()
			if !yield(key, value) {
				b.Left = key
				return
			}
		}
	}
}

// cut splits off the first record.
func (b Batch) cut() (key, value []byte, rest Batch) {
	head := binary.LittleEndian.Uint64(b)
	keyLen, valueLen := int(head&0xffff), int(head>>32)
	k := headerLen + expiresLen*int(head>>16&flagExpires)
	v := k + keyLen
	end := v + valueLen
	return b[k:v:v], b[v:end:end], b[end:]
}
