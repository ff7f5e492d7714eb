// Package changelog has the entries of a backup's log: changes of records, and versions of key records. It encodes them
// in the order in which they were read, and sorts them by key for a restore. It knows neither files nor clusters.
package changelog

import (
	"encoding/binary"
	"errors"
	"iter"
	"slices"

	"github.com/locuskv/locus/api/locuspb"
)

// Entry is a change of a record, whose Key is a global key, or a version of a key record, whose Key and Value are opaque.
type Entry struct {
	Record bool
	*locuspb.Change
}

// The first byte of an entry.
const (
	changeTag = 'c'
	recordTag = 'k'
)

func (e Entry) tag() byte {
	if e.Record {
		return recordTag
	}
	return changeTag
}

// Append adds an entry to a batch: its tag, the length of its message as a varint, and the message.
func Append(batch []byte, e Entry) []byte {
	return appendMessage(binary.AppendUvarint(append(batch, e.tag()), uint64(e.SizeVT())), e.Change)
}

func appendMessage(dst []byte, c *locuspb.Change) []byte {
	size := c.SizeVT()
	dst = slices.Grow(dst, size)[:len(dst)+size]
	_, _ = c.MarshalToSizedBufferVT(dst) // the buffer is large enough
	return dst
}

// ErrInvalid says that a batch is not one that Append has made.
var ErrInvalid = errors.New("it is damaged: it has an invalid entry")

// Read yields the entries of a batch. An error is the last thing that it yields.
func Read(batch []byte) iter.Seq2[Entry, error] {
	return func(yield func(Entry, error) bool) {
		for rest := batch; len(rest) > 0; {
			e := Entry{Record: rest[0] == recordTag, Change: new(locuspb.Change)}
			size, n := binary.Uvarint(rest[1:])
			if rest[0] != e.tag() || n <= 0 || size > uint64(len(rest)-1-n) ||
				e.UnmarshalVT(rest[1+n:][:size]) != nil || len(e.Key) == 0 {
				yield(Entry{}, ErrInvalid)
				return
			}
			rest = rest[1+n+int(size):]
			if !yield(e, nil) {
				return
			}
		}
	}
}
