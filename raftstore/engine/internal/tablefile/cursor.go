package tablefile

import (
	"bytes"
	"encoding/binary"
	"sort"
	"sync"

	"github.com/dgraph-io/badger/v4/fb"
	"github.com/dgraph-io/badger/v4/y"
)

// Entry is one version of a key.
type Entry struct {
	Key, Value []byte
	Version    uint64
	Meta       byte // Badger's flags
}

// An entry of a block has this layout, where the lengths are u16 in the machine's byte order:
//
//	length of the prefix shared with the block's first key | length of the rest | rest of the key | ^version, u64 |
//	flags | user flags | expiry, varint | value
//
// The version counts as a part of the key.
const (
	entryHeaderBytes = 4
	versionBytes     = 8
)

// Cursor reads the entries of a mapped table. Unlike Badger's iterator, it reports a damaged block instead of treating
// it as the end of the table.
//
// Mapped bytes can change at any time, because the kernel reads an evicted page from the disk again. So the cursor copies
// each block, and verifies the copy. It uses the index only as a hint: a move must arrive at the adjacent block, and a
// seek must begin below its key or at the start of the file. A damaged index therefore cannot hide an entry.
//
// The methods that move return false at either end of the table and at damage, which Err tells apart.
type Cursor struct {
	// Entry is the current entry. It is valid until the next move, and must not be modified.
	Entry
	// Err is nil or a *DamageError.
	Err error

	blocks []byte // the mapped file up to its index
	index  *fb.TableIndex

	block            int
	start, end       int     // the block's offsets in the file
	buffer           *[]byte // the copy of the block
	entries, offsets []byte  // of the block
	at, count        int     // the current entry, and the number of entries in the block
	key              []byte  // the current key with its version
	shared           int     // how many leading bytes of key are known to be those of the block's first key
}

var buffers = sync.Pool{New: func() any { return new([]byte) }}

// Reset makes the cursor read another table. It has no position afterwards.
func (c *Cursor) Reset(t Mapped) {
	*c = Cursor{blocks: t.File[:t.indexStart()], index: t.Index, key: c.key[:0], buffer: c.buffer}
	if c.buffer == nil {
		c.buffer = buffers.Get().(*[]byte)
	}
}

// Close releases the cursor's buffer, and with it the current entry.
func (c *Cursor) Close() {
	if c.buffer != nil {
		buffers.Put(c.buffer)
		c.buffer = nil
	}
}

// KeepValue returns the current value in memory that belongs to the caller. A value that fills most of the buffer takes
// the buffer along instead of being copied again.
func (c *Cursor) KeepValue() []byte {
	if len(c.Value) <= cap(*c.buffer)/4*3 {
		return bytes.Clone(c.Value)
	}
	*c.buffer = nil
	return c.Value
}

// First moves to the first entry.
func (c *Cursor) First() bool { return c.loadFrom(0, 0) }

// Last moves to the last entry.
func (c *Cursor) Last() bool {
	defer c.checkIndex()
	return c.loadUpTo(c.index.OffsetsLength()-1, len(c.blocks))
}

// Next moves to the next entry.
func (c *Cursor) Next() bool {
	if c.at+1 < c.count {
		return c.decode(c.at + 1)
	}
	return c.loadFrom(c.block+1, c.end)
}

// Prev moves to the previous entry.
func (c *Cursor) Prev() bool {
	if c.at > 0 {
		return c.decode(c.at - 1)
	}
	return c.loadUpTo(c.block-1, c.start)
}

// SeekGE moves to the first entry at or after a key with its version, as y.KeyWithTs encodes them.
func (c *Cursor) SeekGE(versioned []byte) bool {
	defer c.checkIndex()
	var entry fb.BlockOffset
	after := sort.Search(c.index.OffsetsLength(), func(i int) bool {
		c.index.Offsets(&entry, i)
		return y.CompareKeys(entry.KeyBytes(), versioned) >= 0
	})
	ok := c.load(max(0, after-1)) && c.expect(c.start == 0 || y.CompareKeys(c.key, versioned) < 0)
	for ; ok; ok = c.loadFrom(c.block+1, c.end) {
		at := sort.Search(c.count, func(i int) bool { return c.decode(i) && y.CompareKeys(c.key, versioned) >= 0 })
		if at < c.count {
			return c.decode(at)
		}
	}
	return false
}

// SeekLT moves to the last entry before a key with its version.
func (c *Cursor) SeekLT(versioned []byte) bool {
	if c.SeekGE(versioned) {
		return c.Prev()
	}
	return c.Err == nil && c.Last()
}

// checkIndex is deferred by the methods that read the index, because FlatBuffers follows offsets without checking them.
func (c *Cursor) checkIndex() {
	if recover() != nil {
		c.Err = &DamageError{Reason: "the index is malformed"}
	}
}

// expect reports a damaged index unless it has led to the right block.
func (c *Cursor) expect(right bool) bool {
	if !right {
		c.Err = &DamageError{int64(len(c.blocks)), "the index does not match the blocks"}
	}
	return right
}

// loadFrom moves to the first entry of a block that must begin at an offset, unless the blocks end there.
func (c *Cursor) loadFrom(block, start int) bool {
	return start < len(c.blocks) && c.load(block) && c.expect(c.start == start)
}

// loadUpTo moves to the last entry of a block that must end at an offset, unless the blocks begin there.
func (c *Cursor) loadUpTo(block, end int) bool {
	return end > 0 && c.load(block) && c.expect(c.end == end) && c.decode(c.count-1)
}

// load copies and verifies a block, and moves to its first entry.
func (c *Cursor) load(block int) bool {
	defer c.checkIndex()
	var entry fb.BlockOffset
	c.index.Offsets(&entry, block)
	c.start = int(entry.Offset())
	c.end = c.start + int(entry.Len())
	content, ok := unpack(c.buffer, c.blocks[c.start:c.end])
	if !ok {
		c.Err = &DamageError{int64(c.start), "a block does not match its checksum"}
		return false
	}
	end := len(content) - lengthBytes
	c.block = block
	c.count = int(binary.BigEndian.Uint32(content[end:]))
	c.shared = 0
	c.entries, c.offsets = content[:end-c.count*lengthBytes], content[end-c.count*lengthBytes:end]
	return c.decode(0) && c.expect(bytes.Equal(c.key, entry.KeyBytes()))
}

// decode moves to an entry of the current block. It always returns true.
func (c *Cursor) decode(at int) bool {
	offsets, end := c.offsets[at*lengthBytes:], len(c.entries)
	if len(offsets) >= 2*lengthBytes {
		end = int(binary.NativeEndian.Uint32(offsets[lengthBytes:]))
	}
	entry := c.entries[binary.NativeEndian.Uint32(offsets):end:end]
	shared, keyEnd := int(binary.NativeEndian.Uint16(entry)), entryHeaderBytes+int(binary.NativeEndian.Uint16(entry[2:]))
	if shared > c.shared {
		c.key = append(c.key[:c.shared], c.entries[entryHeaderBytes+c.shared:entryHeaderBytes+shared]...)
	}
	c.key = append(c.key[:shared], entry[entryHeaderBytes:keyEnd]...)
	c.at, c.shared = at, shared
	n := len(c.key) - versionBytes
	c.Key, c.Version = c.key[:n:n], ^binary.BigEndian.Uint64(c.key[n:])
	expiry := keyEnd + 2
	for entry[expiry] >= 0x80 {
		expiry++
	}
	c.Meta, c.Value = entry[keyEnd], entry[expiry+1:]
	return true
}
