package parquetfile

import (
	"bytes"
	"encoding/binary"
	"math"
	"slices"

	"github.com/parquet-go/parquet-go"
	"github.com/parquet-go/parquet-go/encoding/thrift"
	"github.com/parquet-go/parquet-go/format"
)

// decodersOf returns a file with a schema and no pages of its own. Each column chunk of its only row group decodes the
// plainPages that it is given.
func decodersOf(schema []format.SchemaElement) (*parquet.File, error) {
	g := format.RowGroup{NumRows: 1} // the library reads no pages in a group without rows
	for _, e := range schema {
		if e.Type.Valid {
			g.Columns = append(g.Columns, format.ColumnChunk{MetaData: format.ColumnMetaData{Type: e.Type.V, TotalCompressedSize: math.MaxInt64}})
		}
	}
	footer, err := thrift.Marshal(new(thrift.CompactProtocol), &format.FileMetaData{Schema: schema, RowGroups: []format.RowGroup{g}})
	if err != nil {
		return nil, err
	}
	file := fileWith([]byte(magic), footer)
	return parquet.OpenFile(bytes.NewReader(file), int64(len(file)), parquet.SkipPageIndex(true), parquet.SkipBloomFilters(true))
}

// widen returns a schema in which every INT32 column is an INT64 column.
//
// DuckDB computes the differences of delta-encoded 32-bit integers in 64 bits, so they can be 33 bits wide. The library
// decodes these to wrong values, without an error. The encoding is the same for both sizes, so such pages are decoded as
// 64-bit integers, whose lower halves are right in either case.
func widen(schema []format.SchemaElement) []format.SchemaElement {
	schema = slices.Clone(schema)
	for i, e := range schema {
		if e.Type.Valid && e.Type.V == format.Int32 {
			e.Type.V = format.Int64
			schema[i] = format.SchemaElement{Name: e.Name, Type: e.Type, RepetitionType: e.RepetitionType}
		}
	}
	return schema
}

// leavesOf appends the columns at or below c that have values.
func leavesOf(leaves []*parquet.Column, c *parquet.Column) []*parquet.Column {
	if c.Leaf() {
		return append(leaves, c)
	}
	for _, child := range c.Columns() {
		leaves = leavesOf(leaves, child)
	}
	return leaves
}

// fileWith returns the file with a footer, given what precedes the footer.
func fileWith(pages, footer []byte) []byte {
	return slices.Concat(pages, footer, binary.LittleEndian.AppendUint32(nil, uint32(len(footer))), []byte(magic))
}

// narrow converts values of a widened column back to 32 bits.
func narrow(values []parquet.Value) {
	for i, v := range values {
		if !v.IsNull() {
			values[i] = parquet.Int32Value(int32(v.Int64())).Level(v.RepetitionLevel(), v.DefinitionLevel(), v.Column())
		}
	}
}
