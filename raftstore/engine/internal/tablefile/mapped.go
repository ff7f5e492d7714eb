package tablefile

import (
	"bytes"
	"hash/crc32"
	"math/bits"
	"slices"

	"github.com/dgraph-io/badger/v4/fb"
	"github.com/dgraph-io/badger/v4/y"
)

// Mapped is a table that Badger has open. The bytes of Index are a part of File.
type Mapped struct {
	File  []byte
	Index *fb.TableIndex
}

func (t Mapped) indexStart() int { return offsetIn(t.File, t.Index.Table().Bytes) }

// offsetIn returns i for part = whole[i:j].
func offsetIn(whole, part []byte) int { return cap(whole) - cap(part) }

// VerifyIndex returns a *DamageError unless the index is intact at this moment.
func (t Mapped) VerifyIndex() error { return t.verify(t.Index.Table().Bytes) }

// verify checks the index, or a copy of it, against the checksum at the end of the file.
func (t Mapped) verify(index []byte) error {
	if _, checksum, ok := cutChecksum(t.File); !ok || !matches(index, checksum) {
		return &DamageError{int64(t.indexStart()), "the index does not match its checksum"}
	}
	return nil
}

// Filter is the Bloom filter of a mapped table. The file has only one checksum for the whole index, and copies of all
// filters would take a gigabyte for a billion entries. So the bits stay in the mapping, and the heap has a checksum for
// each chunk of them, which takes a 64th of the space.
type Filter struct {
	bits   []byte
	offset int // of bits in the file
	probes byte
	sums   []uint32
}

const filterChunkBytes = 256

// NewFilter reads the whole index of a table. The filter is valid while the table is mapped.
func NewFilter(t Mapped) (*Filter, error) {
	index := bytes.Clone(t.Index.Table().Bytes)
	if err := t.verify(index); err != nil {
		return nil, err
	}

	verified := fb.GetRootAsTableIndex(index, 0).BloomFilterBytes() // the bits, and then the number of probes
	n := len(verified) - 1
	if n <= 0 {
		return &Filter{}, nil
	}

	offset := t.indexStart() + offsetIn(index, verified)
	f := &Filter{
		bits:   t.File[offset:][:n],
		offset: offset,
		probes: verified[n],
		sums:   make([]uint32, 0, n/filterChunkBytes+1),
	}
	for chunk := range slices.Chunk(verified[:n], filterChunkBytes) {
		f.sums = append(f.sums, crc32.Checksum(chunk, y.CastagnoliCrcTable))
	}
	return f, nil
}

// MayContain reports whether the table may have a key with the given y.Hash. It probes the same bits as y.Filter. A
// bit that is wrongly set only costs a search, so just the bit that rules the key out is verified.
func (f *Filter) MayContain(hash uint32) (bool, error) {
	step := bits.RotateLeft32(hash, 15)
	for i := range uint32(f.probes) {
		bit := (hash + i*step) % uint32(8*len(f.bits))
		if f.bits[bit/8]>>(bit%8)&1 == 0 {
			return false, f.verify(int(bit / 8 / filterChunkBytes))
		}
	}
	return true, nil
}

// verify checks one chunk of the mapped bits against its checksum on the heap.
func (f *Filter) verify(chunk int) error {
	start := chunk * filterChunkBytes
	end := min(start+filterChunkBytes, len(f.bits))
	if crc32.Checksum(f.bits[start:end], y.CastagnoliCrcTable) != f.sums[chunk] {
		return &DamageError{int64(f.offset + start), "the Bloom filter does not match its checksum"}
	}
	return nil
}
