package tablefile

import (
	"bytes"
	"encoding/binary"
	"sort"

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

// Cursor reads the entries of a mapped table in place. It verifies each block before it uses any of its bytes. Unlike
// Badger's iterator, it reports a damaged block instead of treating it as the end of the table.
//
// The methods that move return false at either end of the table and at damage, which Err tells apart.
type Cursor struct {
	// Entry is the current entry. It is valid until the next move, and must not be modified.
	Entry
	// Err is nil or a *DamageError.
	Err error

	file  []byte
	index *fb.TableIndex

	block            int
	entries, offsets []byte // of the block
	at, count        int    // the current entry, and the number of entries in the block
	key              []byte // the current key with its version
	shared           int    // how many leading bytes of key are known to be those of the block's first key
}

// Reset makes the cursor read another table. It has no position afterwards.
func (c *Cursor) Reset(file []byte, index *fb.TableIndex) {
	*c = Cursor{file: file, index: index, key: c.key[:0]}
}

// First moves to the first entry.
func (c *Cursor) First() bool { return c.load(0) && c.decode(0) }

// Last moves to the last entry.
func (c *Cursor) Last() bool {
	defer c.checkIndex()
	return c.load(c.index.OffsetsLength()-1) && c.decode(c.count-1)
}

// Next moves to the next entry.
func (c *Cursor) Next() bool {
	if c.at+1 < c.count {
		return c.decode(c.at + 1)
	}
	return c.load(c.block+1) && c.decode(0)
}

// Prev moves to the previous entry.
func (c *Cursor) Prev() bool {
	if c.at > 0 {
		return c.decode(c.at - 1)
	}
	return c.load(c.block-1) && c.decode(c.count-1)
}

// SeekGE moves to the first entry at or after a key with its version, as y.KeyWithTs encodes them.
func (c *Cursor) SeekGE(versioned []byte) bool {
	defer c.checkIndex()
	var entry fb.BlockOffset
	after := sort.Search(c.index.OffsetsLength(), func(i int) bool {
		c.index.Offsets(&entry, i)
		return y.CompareKeys(entry.KeyBytes(), versioned) >= 0
	})
	for block := max(0, after-1); c.load(block); block++ {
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

// load verifies a block and makes it the current one.
func (c *Cursor) load(block int) bool {
	defer c.checkIndex()
	if block < 0 || block >= c.index.OffsetsLength() {
		return false
	}
	var entry fb.BlockOffset
	c.index.Offsets(&entry, block)
	start := int64(entry.Offset())
	content, checksum, ok := cutChecksum(c.file[start : start+int64(entry.Len())])
	if !ok || !matches(content, checksum) {
		c.Err = &DamageError{start, "a block does not match its checksum"}
		return false
	}
	end := len(content) - lengthBytes
	c.block, c.count, c.shared = block, int(binary.BigEndian.Uint32(content[end:])), 0
	c.entries, c.offsets = content[:end-c.count*lengthBytes], content[end-c.count*lengthBytes:end]
	if c.decode(0); !bytes.Equal(c.key, entry.KeyBytes()) {
		c.Err = &DamageError{start, "a block does not begin with the key that the index names"}
		return false
	}
	return true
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
