// Package tablefile verifies Badger's table files (*.sst). It does not use Badger's reader, which panics on some kinds
// of damage and maps the file, so that it can't read a table that Badger may truncate.
//
// Tables are not encrypted. Lengths are big-endian u32, and a checksum is a protobuf message that
// holds a CRC-32C:
//
//	table:  block ... | index | length of the index | checksum of the index | length of the checksum
//	block:  records | their offsets | their number | checksum of all that | length of the checksum
//
// A block may be compressed as a whole, with its checksum, by Snappy or zstd. The index is never compressed.
//
// Verify covers every bit that affects what a file decodes to. Cursor and Filter read a table that Badger has mapped.
package tablefile

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"os"

	"github.com/dgraph-io/badger/v4/fb"
	"github.com/dgraph-io/badger/v4/y"
)

// DamageError says which part of a table is damaged. All other errors of this package mean that the file could not be
// read.
type DamageError struct {
	Offset int64 // where the damaged part begins
	Reason string
}

func (e *DamageError) Error() string { return fmt.Sprintf("offset %d: %s", e.Offset, e.Reason) }

// Verifier verifies tables, one at a time, and reuses its buffers. The zero value reads through the page cache at full
// speed.
type Verifier struct {
	// Direct bypasses the page cache where the system allows that. It checks what is on the disk, and evicts nothing.
	Direct bool
	// Pace, if set, is called after each read with its size in bytes. An error ends Verify, which returns it.
	Pace func(bytes int) error

	buffer, index, block []byte
}

// Verify reads a whole table and checks its footer, its index and all blocks. A table that is truncated meanwhile is
// reported as damaged.
func (v *Verifier) Verify(path string) error {
	_, err := v.verify(path, readAhead, func(int) int { return 0 })
	return err
}

// Info describes a table.
type Info struct {
	Size       int64
	MaxVersion uint64
	Compressed bool
}

// VerifyTail checks the footer, the index and the last block. Badger reads those when it opens a table, and panics if their
// lengths are wrong. It then finds them in the page cache; through its mapping it would read much around them too.
func (v *Verifier) VerifyTail(path string) (Info, error) {
	return v.verify(path, 0, func(blocks int) int { return blocks - 1 })
}

// verify checks the footer and the index, and then the blocks from first on, reading at least ahead bytes at a time.
func (v *Verifier) verify(path string, ahead int64, first func(blocks int) int) (Info, error) {
	r, err := v.open(path)
	if err != nil {
		return Info{}, err
	}
	defer r.close()
	start, index, err := readIndex(r)
	if err != nil {
		return Info{}, err
	}
	v.index, r.ahead = append(v.index[:0], index...), ahead
	return verifyBlocks(r, start, v.index, first)
}

// Records returns a table's number of records. ok is false until the index, which Badger writes last, is complete.
func Records(f *os.File, size int64) (records uint64, ok bool) {
	_, index, err := readIndex(&reader{v: new(Verifier), file: f, size: size})
	if err != nil {
		return 0, false
	}
	return uint64(fb.GetRootAsTableIndex(index, 0).KeyCount()), true
}

// verifyBlocks checks the blocks that an index lists. first chooses the block to begin with, given their number.
func verifyBlocks(r *reader, indexStart int64, rawIndex []byte, first func(blocks int) int) (info Info, err error) {
	malformed := &DamageError{indexStart, "the index is malformed"}
	defer func() {
		if recover() != nil { // FlatBuffers follows offsets without checking them
			err = malformed
		}
	}()
	index := fb.GetRootAsTableIndex(rawIndex, 0)
	var entry fb.BlockOffset
	for i, n := first(index.OffsetsLength()), index.OffsetsLength(); i < n; i++ {
		index.Offsets(&entry, i)
		start, length := int64(entry.Offset()), int64(entry.Len())
		if start+length > indexStart {
			return Info{}, malformed
		}
		block, err := r.read(start, length)
		if err != nil {
			return Info{}, err
		}
		if _, ok := unpack(&r.v.block, block); !ok {
			return Info{}, &DamageError{start, fmt.Sprintf("the block that begins with key %.64q does not match its checksum", y.ParseKey(entry.KeyBytes()))}
		}
		info = Info{Size: r.size, MaxVersion: index.MaxVersion(), Compressed: compressed(block)}
	}
	return info, nil
}

const (
	lengthBytes = 4
	// checksumTag begins an encoded checksum: field 2, a varint. Field 1, the algorithm, is 0 for CRC-32C and left out.
	checksumTag      = 2 << 3
	maxChecksumBytes = 1 + binary.MaxVarintLen32
)

// readIndex returns the verified index and its offset. The index is valid until the next read.
func readIndex(r *reader) (offset int64, index []byte, err error) {
	start := max(0, r.size-2*lengthBytes-maxChecksumBytes)
	tail, err := r.read(start, r.size-start)
	if err != nil {
		return 0, nil, err
	}
	if rest, checksum, ok := cutChecksum(bytes.Clone(tail)); ok && len(rest) >= lengthBytes {
		at := len(rest) - lengthBytes
		length := int64(binary.BigEndian.Uint32(rest[at:]))
		if offset = start + int64(at) - length; length > 0 && offset > 0 {
			if index, err = r.read(offset, length); err == nil && !matches(index, checksum) {
				err = &DamageError{offset, "the index does not match its checksum"}
			}
			return offset, index, err
		}
	}
	return 0, nil, &DamageError{start, "the footer is malformed"}
}

// cutChecksum splits off the checksum and its length at the end of b.
func cutChecksum(b []byte) (rest, checksum []byte, ok bool) {
	end := len(b) - lengthBytes
	if end < 0 {
		return nil, nil, false
	}
	n := binary.BigEndian.Uint32(b[end:])
	if n > maxChecksumBytes || int(n) > end {
		return nil, nil, false
	}
	start := end - int(n)
	return b[:start], b[start:end], n == 0 || b[start] == checksumTag
}

// matches compares encoded checksums, so that it also notices a change that a protobuf decoder would ignore.
func matches(content, checksum []byte) bool {
	want := make([]byte, 0, maxChecksumBytes)
	if sum := crc32.Checksum(content, y.CastagnoliCrcTable); sum != 0 {
		want = binary.AppendUvarint(append(want, checksumTag), uint64(sum))
	}
	return bytes.Equal(want, checksum)
}
