package tablefile

import (
	"bytes"
	"slices"

	"github.com/klauspost/compress/s2"
	"github.com/klauspost/compress/zstd"
)

// maxBlockBytes bounds what a damaged length can make a decoder allocate. The largest block has a single record, and
// Badger keeps no value of more than 1 MiB in a table.
const maxBlockBytes = 2 << 20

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
	default:
		block, err = decodeSnappy(block, stored)
	}
	if err != nil {
		return nil, false
	}
	*buffer = block
	content, checksum, ok := cutChecksum(block)
	return content, ok && len(content) > lengthBytes && matches(content, checksum)
}

func decodeSnappy(buffer, stored []byte) ([]byte, error) {
	n, err := s2.DecodedLen(stored)
	if err != nil || n > maxBlockBytes {
		return nil, s2.ErrCorrupt
	}
	return s2.Decode(slices.Grow(buffer, n), stored)
}
