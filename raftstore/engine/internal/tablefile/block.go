package tablefile

import (
	"bytes"
	"encoding/binary"

	"github.com/dgraph-io/badger/v4/y"
	"github.com/klauspost/compress/s2"
	"github.com/klauspost/compress/zstd"
)

// maxBlockBytes bounds what a damaged length can make a decoder allocate. The largest block has a single record, and
// Badger keeps no value of more than 1 MiB in a table.
const maxBlockBytes = 2 << 20

// ZstdLevel is Badger's default. Badger has one encoder for the process, which keeps the level of its first use.
const ZstdLevel = 1

var (
	zstdMagic = []byte{0x28, 0xb5, 0x2f, 0xfd}
	// NewReader fails only for invalid options.
	zstdDecoder, _ = zstd.NewReader(nil, zstd.WithDecoderConcurrency(0), zstd.WithDecoderMaxMemory(maxBlockBytes))
)

// compressed reports whether a block is compressed. A plain block begins with a shared prefix of length 0, and a Snappy
// block with its decoded length, which is never 0. A Snappy block can't begin with zstdMagic either, because its first
// element would be a copy. If damage makes a block look like another kind, it fails its checksum.
func compressed(stored []byte) bool { return len(stored) > 0 && stored[0] != 0 }

// unpack copies or decompresses a block into a buffer, verifies it there, and returns it without its checksum.
func unpack(buffer *[]byte, stored []byte) (content []byte, ok bool) {
	block := (*buffer)[:0]
	var err error
	switch {
	case !compressed(stored):
		block = append(block, stored...)
	case bytes.HasPrefix(stored, zstdMagic):
		block, err = zstdDecoder.DecodeAll(stored, block)
	case PlainLen(stored) < maxBlockBytes:
		block, err = s2.Decode(block, stored)
	}
	*buffer = block

	content, checksum, ok := cutChecksum(block)
	return content, err == nil && ok && len(content) > lengthBytes && matches(content, checksum)
}

// VerifyBlock returns a *DamageError unless a block is intact at this moment.
func (t Mapped) VerifyBlock(block int) error {
	var c Cursor
	defer c.Close()
	c.Reset(t)
	c.load(block)
	return c.Err
}

// DenseBytes estimates, from a sample, the uncompressed size of the blocks that zstd shrinks more than ratio times. It
// stops at damage.
func (t Mapped) DenseBytes(ratio int) (dense int64) {
	const step = 16
	var c Cursor
	defer c.Close()
	defer c.checkIndex()
	c.Reset(t)

	var packed []byte
	for block := 0; block < t.Index.OffsetsLength(); block += step {
		if !c.load(block) {
			break
		}
		packed, _ = y.ZSTDCompress(packed, *c.buffer, ZstdLevel)
		if len(*c.buffer) > ratio*len(packed) {
			// The sample also stands for the blocks up to the next one.
			dense += int64(min(step, t.Index.OffsetsLength()-block) * len(*c.buffer))
		}
	}
	return dense
}

// PlainLen returns the uncompressed length that a block states, without verifying it. A tiny zstd block may state 0.
func PlainLen(stored []byte) int64 {
	var header zstd.Header
	n, _ := binary.Uvarint(stored) // Snappy's header
	if !compressed(stored) {
		n = uint64(len(stored))
	} else if header.Decode(stored) == nil && !header.Skippable {
		n = header.FrameContentSize
	}
	return int64(min(n, maxBlockBytes))
}
