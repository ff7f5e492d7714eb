package parquetfile

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"math/bits"

	"github.com/parquet-go/parquet-go"
	"github.com/parquet-go/parquet-go/encoding/rle"
	"github.com/parquet-go/parquet-go/encoding/thrift"
	"github.com/parquet-go/parquet-go/format"
)

const (
	// maxPage bounds a page, which is held in memory. DuckDB writes pages of up to 100 MB, most programs of 1 MB.
	maxPage = 512 << 20
	// maxPageHeader bounds the header of a page, which may contain its smallest and largest value.
	maxPageHeader = 16 << 20
)

var errLargePage = fmt.Errorf("a page has more than %d bytes: write the file with smaller pages", maxPage)

// plainPages is a column chunk as it would be stored without compression, from the offset 0. The library decodes its
// values, but does not get to decompress it: it fails on the empty pages of Spark, lacks Hadoop's LZ4, uses the codec of
// the first row group for all, and exhausts the memory on a damaged page of LZ4_RAW.
//
// REQUIRES: checkPages has accepted the chunk.
type plainPages struct {
	file    io.ReaderAt
	column  *parquet.Column
	codec   format.CompressionCodec
	at, end int64 // the pages in the file that were not read

	header, body []byte // what is left of the current page
	offset       int64  // the bytes that were returned
	// err is the first error, or io.EOF after the last page. The library reports some errors as a truncated header.
	err error
}

// ReadAt serves the buffered reader of the library, which reads all bytes in order. Unlike other implementations of
// io.ReaderAt it stops at the end of a page without an error, so that the next page is not in memory before it is needed.
func (p *plainPages) ReadAt(b []byte, offset int64) (int, error) {
	if offset != p.offset { // the library returns to the beginning only to look for a dictionary
		return 0, errors.New("a page refers to a dictionary that does not precede it")
	}
	if len(p.header)+len(p.body) == 0 && p.err == nil {
		p.err = p.next()
	}
	if p.err != nil {
		return 0, p.err
	}
	header := copy(b, p.header)
	body := copy(b[header:], p.body)
	if p.header, p.body = p.header[header:], p.body[body:]; len(p.body) == 0 {
		p.body = nil // the library has its own copy
	}
	p.offset += int64(header + body)
	return header + body, nil
}

// next reads and decompresses a page.
func (p *plainPages) next() error {
	if p.at == p.end {
		return io.EOF
	}
	h, n, err := readPageHeader(p.file, p.at, p.end)
	if err != nil {
		return err
	}
	stored := make([]byte, h.CompressedPageSize)
	if got, err := p.file.ReadAt(stored, p.at+int64(n)); got < len(stored) {
		return fmt.Errorf("reading the page at byte %d: %v", p.at, err) // not wrapped, because it may be io.EOF
	}
	if h.CRC != 0 && uint32(h.CRC) != crc32.ChecksumIEEE(stored) {
		return fmt.Errorf("the page at byte %d does not match its checksum", p.at)
	}
	body, err := decompressPage(p.codec, h, stored)
	if err != nil {
		return fmt.Errorf("the page at byte %d can't be decompressed: %v", p.at, err)
	}
	if h.Type == format.DataPage {
		body = withoutPadding(body, &h.DataPageHeader.V, p.column)
	}
	p.at += int64(n + len(stored))
	h.CRC = 0
	h.CompressedPageSize = int32(len(body))
	h.UncompressedPageSize = int32(len(body))
	p.body = body
	p.header, err = thrift.Marshal(new(thrift.CompactProtocol), h)
	return err
}

// withoutPadding removes the eight zeros that fastparquet puts after the values of a page. The library takes them for
// empty strings, and prints a warning about each such page. It panics if the page is damaged.
func withoutPadding(page []byte, h *format.DataPageHeader, c *parquet.Column) []byte {
	if c.Type().Kind() != parquet.ByteArray || h.Encoding != format.Plain || c.MaxRepetitionLevel() > 0 || !bytes.HasSuffix(page, make([]byte, 8)) {
		return page
	}
	const lengthSize = 4 // a length precedes the levels, and each value
	values, end := int(h.NumValues), 0
	skip := func() { end += lengthSize + int(binary.LittleEndian.Uint32(page[end:])) }
	if defined := c.MaxDefinitionLevel(); defined > 0 {
		if h.DefinitionLevelEncoding != format.RLE {
			return page
		}
		skip()
		levels, err := (&rle.Encoding{BitWidth: bits.Len(uint(defined))}).DecodeLevels(nil, page[lengthSize:end])
		if err != nil || len(levels) < values {
			return page // the library reports it
		}
		values = bytes.Count(levels[:values], []byte{byte(defined)})
	}
	for range values {
		skip()
	}
	return page[:min(end, len(page))]
}

// checkPages checks the headers of the pages of a column chunk, because their readers allocate whatever they ask for.
// It also says whether all pages are delta-encoded integers.
func checkPages(file *io.SectionReader, m *chunk) (delta bool, _ error) {
	at := m.begin()
	if at < 0 || m.TotalCompressedSize < 0 || m.TotalCompressedSize > file.Size()-at {
		return false, errors.New("its pages are outside the file")
	}
	values, delta := int64(0), true
	for end := at + m.TotalCompressedSize; at < end; {
		h, n, err := readPageHeader(file, at, end)
		if err != nil {
			return false, fmt.Errorf("the page header at byte %d can't be decoded: %w", at, err)
		}
		body := at + int64(n)
		stored, plain := int64(h.CompressedPageSize), int64(h.UncompressedPageSize)
		v1, v2 := h.DataPageHeader.V, h.DataPageHeaderV2.V
		switch {
		case min(stored, plain, int64(v1.NumValues), int64(v2.NumValues)) < 0 || stored > end-body,
			int64(h.DictionaryPageHeader.V.NumValues) > 8*plain+1:
			return false, fmt.Errorf("the page at byte %d has an impossible size", at)
		case max(stored, plain) > maxPage:
			return false, errLargePage
		}
		values += int64(v1.NumValues) + int64(v2.NumValues)
		delta = delta && (v1.Encoding == format.DeltaBinaryPacked || v2.Encoding == format.DeltaBinaryPacked)
		at = body + stored
	}
	if values != m.NumValues {
		return false, fmt.Errorf("its pages have %d values instead of %d", values, m.NumValues)
	}
	return delta, nil
}

// readPageHeader returns the header at an offset, and its length. The length is known only when it has been decoded.
func readPageHeader(file io.ReaderAt, at, end int64) (*format.PageHeader, int, error) {
	for size := int64(256); ; size *= 16 {
		b := make([]byte, min(size, end-at))
		if _, err := file.ReadAt(b, at); err != nil {
			return nil, 0, fmt.Errorf("reading it: %v", err) // not wrapped, because it may be io.EOF
		}
		h := new(format.PageHeader)
		n, err := decode(b, h)
		if err == nil || size >= min(end-at, maxPageHeader) {
			return h, n, err
		}
	}
}
