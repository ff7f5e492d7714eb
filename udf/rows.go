package udf

import (
	"context"

	"github.com/locuskv/locus/udf/internal/colbatch"
	"github.com/locuskv/locus/udf/internal/rows"
	"github.com/locuskv/locus/udf/internal/shape"
)

// RowAggregate is an Aggregate over JSON records, which arrive as structs of the type Row:
//
//	Init   func(In) (Acc, error)
//	Add    func(context.Context, Acc, []Row) (Acc, error)
//	Merge  func(a, b Acc) (Acc, error)
//	Result func(Acc) (Out, error)
//
// Row declares the fields that the function needs. The node extracts them, and caches them for later functions and
// queries. Each exported field needs a tag with its exact name, and may be a number, bool, string or nested struct, or a
// pointer to one:
//
//	type flight struct {
//		Key    string `locus:"key"` // the key of the record
//		Origin string `json:"origin"`
//		Delay  *int   `json:"delay"`
//	}
//
// A field that is missing, null, of another type or out of range has its zero value, which for a pointer is nil. Fields of
// other types, such as slices, maps and time.Time, are decoded by encoding/json, which is much slower.
//
// The rows are in key order. The slice is reused after Add returns, so keep neither it nor the address of an element. A
// copy of a row, and its strings and pointers, are safe to keep.
type RowAggregate[In, Row, Acc, Out any] = shape.RowAggregate[In, Row, Acc, Out]

// RangeRows is Range for a function that receives its records as structs. If Row is not supported, NewRegistry returns an
// error that names the field.
func RangeRows[In, Row, Acc, Out any](name string, a RowAggregate[In, Row, Acc, Out], options ...Option) Function {
	n := declare(name, KindRange, options)
	d := declareRow[Row](n)
	rest := Aggregate[In, Acc, Out]{Init: a.Init, Merge: a.Merge, Result: a.Result}
	n.begin = newAggregate(n, rest, a.Add != nil, func(ctx context.Context, acc Acc, batch []byte) (Acc, error) {
		err := d.Decode(batch, shape.LogOf(ctx).Write, func(rows []Row) (err error) {
			acc, err = a.Add(ctx, acc, rows)
			return err
		})
		return acc, err
	})
	return n
}

// MapRows is Map for a function that receives its records as structs, as RowAggregate describes.
func MapRows[In, Row, Out any](name string, f func(ctx context.Context, in In, rows []Row, emit func(Out) error) error, options ...Option) Function {
	n := declare(name, KindMap, options)
	n.refuseNil(f == nil)
	d := declareRow[Row](n)
	n.mapping = newMapping(n, func(ctx context.Context, in In, batch []byte, emit func(Out) error) error {
		return d.Decode(batch, shape.LogOf(ctx).Write, func(rows []Row) error { return f(ctx, in, rows, emit) })
	})
	return n
}

// Groups speeds up grouping by a string field of rows. In a guest, it is several times as fast as indexing the map:
//
//	// Of returns the value of a key, and first adds a zero value to the map if there is none.
//	Of(key string) *V
type Groups[V any] = rows.Groups[V]

// NewGroups returns the groups of a map, which must not be nil. Call it once in each Add, and do not delete or replace
// entries of the map while you use the result.
func NewGroups[V any](values map[string]*V) *Groups[V] { return rows.NewGroups(values) }

// declareRow makes a function take column batches with the fields of Row.
func declareRow[Row any](n *native) *rows.Decoder[Row] {
	d, err := rows.NewDecoder[Row]()
	n.refuse("row", err)
	n.schema = colbatch.NewSchema(d.Columns, n.can.Reads)
	return d
}
