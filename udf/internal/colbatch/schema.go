// Package colbatch encodes records as the column batches of the ABI (docs/reference/abi.md), for functions that declare
// the fields that they need. The records come as packed batches, whose fields are extracted here, or as blocks of columns
// from the scan cache. Both yield the same rows.
//
// A column of package columns may have values of any type. A column of a batch has the one type that the function
// declared, and values of other types are treated as missing (convert.go).
package colbatch

import (
	"slices"
	"sync"

	"github.com/locuskv/locus/internal/record/columns"
	"github.com/locuskv/locus/internal/record/packed"
	"github.com/locuskv/locus/udf/internal/shape"
)

// Schema encodes the input of one function. It is safe for concurrent use. A nil Schema stands for a function without
// columns, and supports Needs and Batch.
type Schema struct {
	declared []shape.Column
	fields   []columns.Field // without duplicates
	source   []int           // for each declared column, its position in fields
	reads    shape.Access
	keys     int       // the position of the key in fields, if reads are restricted
	encoders sync.Pool // of *encoder
}

// Log counts type mismatches. *shape.CallLog implements it. It may be nil.
type Log interface {
	Warn(text string, records int, example func() string)
}

// NewSchema returns the schema of a function that may read the given keys, or nil if it declares no columns.
func NewSchema(declared []shape.Column, reads shape.Access) *Schema {
	if len(declared) == 0 {
		return nil
	}
	s := &Schema{declared: declared, reads: reads}
	for _, c := range declared {
		field := columns.WholeKey()
		if c.Type == shape.TypeJSON {
			field = columns.Verbatim(c.Path...)
		} else if c.Type != shape.TypeKey {
			field = columns.Path(c.Path...)
		}
		s.source = append(s.source, s.need(field))
	}
	if reads.Restricted {
		s.keys = s.need(columns.WholeKey())
	}
	s.encoders.New = func() any { return &encoder{schema: s, builder: columns.NewBuilder(s.fields)} }
	return s
}

func (s *Schema) need(f columns.Field) int {
	if !slices.Contains(s.fields, f) {
		s.fields = append(s.fields, f)
	}
	return slices.Index(s.fields, f)
}

// Needs implements columns.Consumer.
func (s *Schema) Needs() (columns.Needs, bool) {
	if s == nil {
		return columns.Needs{}, false
	}
	return columns.Needs{Fields: s.fields}, true
}

// Denied returns a packed batch with the first key of a block that the function may not read, or nil if it may read
// them all. The caller must pass it to udf.CheckBatch before it encodes the block. Invariant: I13.
func (s *Schema) Denied(b *columns.Block) []byte {
	for i := 0; s.reads.Restricted && i < b.Len; i++ {
		if key := b.Columns[s.keys].At(i).Text; !s.reads.Allows(key) {
			return packed.Append(nil, key, nil, 0, 0)
		}
	}
	return nil
}

// Batch calls use once, with the function's input for a packed batch. The input is valid until use returns.
func (s *Schema) Batch(log Log, records []byte, use func(input []byte) error) error {
	if s == nil {
		return use(records)
	}
	e := s.encoders.Get().(*encoder)
	defer s.encoders.Put(e)
	e.builder.Reset()
	if err := e.builder.Add(records); err != nil {
		return err
	}
	b := &columns.Block{Len: e.builder.Len(), Columns: e.builder.Borrow(), Records: records}
	return use(e.encode(log, b, 0, b.Len))
}

// Block is Batch for a block that is no larger than a packed batch.
func (s *Schema) Block(log Log, b *columns.Block, use func(input []byte) error) error {
	e := s.encoders.Get().(*encoder)
	defer s.encoders.Put(e)
	return use(e.encode(log, b, 0, b.Len))
}

// A part of a block ends at maxRows, or with the row that takes its strings to maxText bytes. That bounds the fuel and the
// memory that one entry into a guest needs, and makes the cost of the entry itself negligible.
const (
	maxRows = 2048
	maxText = 64 << 10
)

// Parts is Block for a block of any size. It calls use for consecutive parts of it. If rows is not nil, it returns a
// further, positive limit on the rows of the next part.
func (s *Schema) Parts(log Log, b *columns.Block, rows func() int, use func(input []byte) error) error {
	e := s.encoders.Get().(*encoder)
	defer s.encoders.Put(e)
	for from := 0; from < b.Len; {
		n := min(maxRows, b.Len-from)
		if rows != nil {
			n = min(n, rows())
		}
		to := s.partEnd(b, from, from+n)
		if err := use(e.encode(log, b, from, to)); err != nil {
			return err
		}
		from = to
	}
	return nil
}

func (s *Schema) partEnd(b *columns.Block, from, to int) int {
	var large []*columns.Column
	for i, d := range s.declared {
		c := b.Columns[s.source[i]]
		texts, _ := c.Dictionary()
		if d.Type == shape.TypeJSON || d.Type.HasDictionary() && len(texts) > maxText/len(s.declared) {
			large = append(large, c)
		}
	}
	for row, size := from, 0; large != nil && row < to; row++ {
		for _, c := range large {
			size += len(c.At(row).Text)
		}
		if size >= maxText {
			return row + 1
		}
	}
	return to
}
