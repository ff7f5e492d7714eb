package parquetfile

import (
	"encoding/binary"
	"errors"

	"github.com/parquet-go/parquet-go"
	"github.com/parquet-go/parquet-go/format"
	"github.com/pierrec/lz4/v4"
)

// supported says whether decompress knows a codec.
func supported(codec format.CompressionCodec) bool {
	return codec == format.Lz4 || parquet.LookupCompressionCodec(codec).String() != "UNSUPPORTED"
}

// decompressPage returns the levels and the values of a page.
func decompressPage(codec format.CompressionCodec, h *format.PageHeader, stored []byte) ([]byte, error) {
	levels, compressed := int64(0), codec != format.Uncompressed
	v2 := h.DataPageHeaderV2.V
	if h.Type == format.DataPageV2 {
		levels = int64(v2.RepetitionLevelsByteLength) + int64(v2.DefinitionLevelsByteLength) // they are not compressed
		compressed = compressed && (!v2.IsCompressed.Valid || v2.IsCompressed.V)
	}
	if !compressed || levels == int64(len(stored)) { // Spark stores nothing for the values if all of them are null
		return stored, nil
	}
	if levels < 0 || levels > int64(min(h.CompressedPageSize, h.UncompressedPageSize)) {
		return nil, errors.New("its levels are longer than the page")
	}
	page := make([]byte, h.UncompressedPageSize)
	copy(page, stored[:levels])
	values, err := decompress(codec, page[levels:], stored[levels:])
	if len(values) > maxPage {
		return nil, errLargePage
	}
	return append(page[:levels], values...), err
}

// decompress decompresses src, if possible into room, which has the length that the file gives for the result.
func decompress(codec format.CompressionCodec, room, src []byte) ([]byte, error) {
	if codec != format.Lz4 && codec != format.Lz4Raw {
		return parquet.LookupCompressionCodec(codec).Decode(room[:0], src)
	}
	if codec == format.Lz4 && decompressHadoop(room, src) {
		return room, nil
	}
	n, err := lz4.UncompressBlock(src, room) // fastparquet and early versions of Arrow write this under the name LZ4
	return room[:n], err
}

// decompressHadoop fills dst from the format of Hadoop, and says whether src has that format. It is a sequence of blocks,
// each with its decompressed length and then its pieces, each of which is a length and a raw block of LZ4.
func decompressHadoop(dst, src []byte) bool {
	length := func() (n int64, ok bool) {
		if ok = len(src) >= 4; ok {
			n, src = int64(binary.BigEndian.Uint32(src)), src[4:]
		}
		return n, ok
	}
	for len(src) > 0 {
		size, ok := length()
		if !ok || size > int64(len(dst)) {
			return false
		}
		for block := dst[:size]; len(block) > 0; {
			piece, ok := length()
			if !ok || piece > int64(len(src)) {
				return false
			}
			n, err := lz4.UncompressBlock(src[:piece], block)
			if err != nil {
				return false
			}
			block, src = block[n:], src[piece:]
		}
		dst = dst[size:]
	}
	return len(dst) == 0
}
