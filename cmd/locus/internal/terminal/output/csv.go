package output

import (
	"bufio"
	"encoding/csv"
	"io"
)

// CSV writes records as comma-separated values (RFC 4180, but with "\n" at the end of a line). Cells are written
// unchanged unless Formulas says otherwise, and quoted if necessary, so line ends, tabs and quotes survive.
// A null is an empty cell.
type CSV struct {
	buf      *bufio.Writer // the csv.Writer writes into this buffer too
	w        *csv.Writer
	formulas Formulas
}

// NewCSV writes a line of headings. It buffers up to 64 KiB until Flush.
func NewCSV(w io.Writer, formulas Formulas, headings ...string) *CSV {
	buf := bufio.NewWriterSize(w, 64<<10)
	c := &CSV{buf: buf, w: csv.NewWriter(buf), formulas: formulas}
	_ = c.Row(headings...) // the buffer keeps an error, and returns it from all later writes
	return c
}

// Row writes one record. It returns the first error of the underlying writer.
func (c *CSV) Row(cells ...string) error {
	if len(cells) == 1 && cells[0] == "" {
		// Readers skip an empty line, so a single empty cell needs quotes, which csv.Writer omits.
		_, err := c.buf.WriteString("\"\"\n")
		return err
	}
	return c.w.Write(c.formulas.apply(cells))
}

// Flush writes the buffered lines.
func (c *CSV) Flush() error { return c.buf.Flush() }
