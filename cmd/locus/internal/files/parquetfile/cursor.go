package parquetfile

import (
	"errors"
	"io"

	"github.com/parquet-go/parquet-go"
)

// batch is the number of values that a cursor decodes at once.
const batch = 128

// cursor reads the values of one column in one row group. Without pages it reads only those that it was given.
type cursor struct {
	values []parquet.Value // decoded and not yet taken

	source *plainPages
	pages  parquet.Pages // decodes source
	page   parquet.Page  // owns the bytes of values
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
			if err != nil && c.source.err != nil && !errors.Is(c.source.err, io.EOF) {
				return c.source.err
			}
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
		c.values = c.buf[:n]
		if c.wide {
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
	c.page = nil
	c.reader = nil
	c.values = nil
}

func (c *cursor) close() {
	c.release()
	if c.pages != nil {
		_ = c.pages.Close() // it only returns buffers
		c.source, c.pages = nil, nil
	}
}
