package parquetfile

import (
	"bytes"
	"encoding/binary"
	"io"

	"github.com/parquet-go/parquet-go/encoding/thrift"
	"github.com/parquet-go/parquet-go/format"
)

// nonFiniteColumns appends the numbers of the columns of doubles at or below the shape that may have NaN.
func (s *shape) nonFiniteColumns(columns []int) []int {
	if s.kinds == isNumber|isNonFinite {
		return append(columns, s.first)
	}
	if s.element != nil {
		columns = s.element.nonFiniteColumns(columns)
	}
	for _, f := range s.fields {
		columns = f.nonFiniteColumns(columns)
	}
	return columns
}

// destination is an output that can be redirected.
type destination struct{ io.Writer }

// flushCloser is the library's writer of a file.
type flushCloser interface {
	Flush() error
	Close() error
}

// closeWithoutBounds closes a file, and removes the smallest and largest values of some columns from its footer. They leave
// out NaN, which SQL engines order after all numbers, so DuckDB would filter the rows wrongly.
//
// parquet.SkipPageBounds is not enough: it writes 0 as both bounds of each page into the column index.
func closeWithoutBounds(file flushCloser, to *destination, columns []int) error {
	if len(columns) == 0 {
		return file.Close()
	}
	if err := file.Flush(); err != nil {
		return err
	}
	var held bytes.Buffer
	out := to.Writer
	to.Writer = &held
	if err := file.Close(); err != nil {
		return err
	}
	tail := held.Bytes()
	end := len(tail) - trailerSize
	begin := end - int(binary.LittleEndian.Uint32(tail[end:]))
	var m format.FileMetaData
	if _, err := decode(tail[begin:end], &m); err != nil {
		return err
	}
	for _, g := range m.RowGroups {
		for _, i := range columns {
			s := &g.Columns[i].MetaData.Statistics
			*s = format.Statistics{NullCount: s.NullCount}
		}
		for i := range g.Columns { // the reader of the library panics if only some columns have an index
			g.Columns[i].ColumnIndexOffset, g.Columns[i].ColumnIndexLength = 0, 0
		}
	}
	footer, err := thrift.Marshal(new(thrift.CompactProtocol), &m)
	if err != nil {
		return err
	}
	_, err = out.Write(fileWith(tail[:begin], footer))
	return err
}
