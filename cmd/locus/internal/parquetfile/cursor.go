package parquetfile

import (
	"errors"
	"fmt"
	"io"

	"github.com/parquet-go/parquet-go"
	"github.com/parquet-go/parquet-go/format"
	"github.com/pierrec/lz4/v4"
)

const (
	// maxPage bounds a page, which is held in memory. DuckDB writes pages of up to 100 MB, most programs of 1 MB.
	maxPage = 512 << 20
	// maxPageHeader bounds the header of a page, which may contain its smallest and largest value.
	maxPageHeader = 16 << 20
	// batch is the number of values that a cursor decodes at once.
	batch = 128
)

// cursor reads the values of one column in one row group. Without pages it reads only those that it was given.
type cursor struct {
	values []parquet.Value // decoded and not yet taken

	pages  parquet.Pages
	page   parquet.Page // owns the bytes of values
	reader parquet.ValueReader
	buf    []parquet.Value
	wide   bool // the pages come from widen
}

// fill decodes more values if there are none. It leaves none at the end of the column. The bytes of the values that
// were taken before become invalid.
func (c *cursor) fill() error {
	for len(c.values) == 0 && c.pages != nil {
		if c.reader == nil {
			c.release()
			page, err := c.pages.ReadPage()
			if errors.Is(err, io.EOF) {
				c.close()
				return nil
			}
			if err != nil {
				return err
			}
			c.page, c.reader = page, page.Values()
		}
		if c.buf == nil {
			c.buf = make([]parquet.Value, batch)
		}
		n, err := c.reader.ReadValues(c.buf)
		if c.values = c.buf[:n]; c.wide {
			narrow(c.values)
		}
		switch {
		case errors.Is(err, io.EOF):
			c.reader = nil
		case err != nil:
			return err
		case n == 0:
			return io.ErrNoProgress
		}
	}
	return nil
}

func (c *cursor) release() {
	parquet.Release(c.page)
	c.page, c.reader, c.values = nil, nil, nil
}

func (c *cursor) close() {
	c.release()
	if c.pages != nil {
		_ = c.pages.Close() // it only returns buffers
		c.pages = nil
	}
}

// checkPages checks the headers of the pages of a column chunk, because the library allocates whatever they ask for.
// It also says whether all pages are delta-encoded integers.
func checkPages(file *io.SectionReader, m *format.ColumnMetaData) (delta bool, _ error) {
	at := m.DataPageOffset
	if m.DictionaryPageOffset != 0 {
		at = m.DictionaryPageOffset
	}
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
			return false, fmt.Errorf("the page at byte %d has %d bytes, but the limit is %d", at, max(stored, plain), maxPage)
		case m.Codec == format.Lz4Raw:
			if err := checkLZ4(file, body, h); err != nil {
				return false, fmt.Errorf("the page at byte %d can't be decompressed: %w", at, err)
			}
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

// checkLZ4 decompresses a page. The library takes every error of LZ4 for a lack of room, and doubles its buffer until
// the memory is exhausted.
func checkLZ4(file io.ReaderAt, at int64, h *format.PageHeader) error {
	levels := int64(0)
	if h.Type == format.DataPageV2 {
		v2 := h.DataPageHeaderV2.V
		if v2.IsCompressed.Valid && !v2.IsCompressed.V {
			return nil
		}
		levels = int64(v2.RepetitionLevelsByteLength) + int64(v2.DefinitionLevelsByteLength) // they are not compressed
	}
	if levels < 0 || levels > int64(min(h.CompressedPageSize, h.UncompressedPageSize)) {
		return errors.New("its levels are longer than the page")
	}
	stored := make([]byte, int64(h.CompressedPageSize)-levels)
	if n, err := file.ReadAt(stored, at+levels); n < len(stored) {
		return fmt.Errorf("reading it: %v", err)
	}
	_, err := lz4.UncompressBlock(stored, make([]byte, h.UncompressedPageSize))
	return err
}
