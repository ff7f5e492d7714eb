package parquetfile

import (
	"bytes"
	"encoding/binary"
	"slices"

	"github.com/parquet-go/parquet-go"
	"github.com/parquet-go/parquet-go/encoding/thrift"
	"github.com/parquet-go/parquet-go/format"
)

// widen returns a file with the metadata m, in which every INT32 column is an INT64 column. It has no pages of its own.
//
// DuckDB computes the differences of delta-encoded 32-bit integers in 64 bits, so they can be 33 bits wide. The library
// decodes these to wrong values, without an error. The encoding is the same for both sizes, so such pages are decoded as
// 64-bit integers, whose lower halves are right in either case.
func widen(m format.FileMetaData) (*parquet.File, error) {
	m.Schema = slices.Clone(m.Schema)
	for i, e := range m.Schema {
		if e.Type.Valid && e.Type.V == format.Int32 {
			e.Type.V = format.Int64
			m.Schema[i] = format.SchemaElement{Name: e.Name, Type: e.Type, RepetitionType: e.RepetitionType}
		}
	}
	footer, err := thrift.Marshal(new(thrift.CompactProtocol), &m)
	if err != nil {
		return nil, err
	}
	file := fileWith([]byte(magic), footer)
	return parquet.OpenFile(bytes.NewReader(file), int64(len(file)), parquet.SkipPageIndex(true), parquet.SkipBloomFilters(true))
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
