package app

import (
	"cmp"
	"iter"
	"math"

	"github.com/locuskv/locus/txn"
)

// Query selects records in the order of the primary key or an index. The bounds apply to the field after those in
// Equal. A bound that is a nil pointer is an error, because it would select all records.
type Query struct {
	Index                        string
	Equal                        []any
	From, After, Through, Before any
	Reverse                      bool
	Limit, Offset                int
	Cursor                       string // the Next of the previous page
}

// query runs an operation on the records that q selects.
func query[R any](op, table string, q Query) (result R, _ error) {
	o := operation{
		"op": op, "table": table, "index": q.Index, "equal": q.Equal,
		"reverse": q.Reverse, "limit": q.Limit, "offset": q.Offset, "cursor": q.Cursor,
	}
	for name, bound := range map[string]any{"from": q.From, "after": q.After, "through": q.Through, "before": q.Before} {
		if bound != nil { // a nil pointer becomes null, which the node refuses
			o[name] = bound
		}
	}
	return do[R](o)
}

// Page is a part of the records that a query selects.
type Page[T any] struct {
	Records []T    `json:"records"`
	Next    string `json:"next,omitempty"` // is set if more records may follow
}

// List returns one page, by default of up to 100 records. Scan yields the records of all pages.
func (t Table[T]) List(tx txn.Reader, q Query) (Page[T], error) {
	return query[Page[T]]("table.list", t.name, q)
}

// Scan yields the records that a query selects, up to its Limit if that is not 0. An error ends the sequence.
func (t Table[T]) Scan(tx txn.Reader, q Query) iter.Seq2[T, error] {
	return func(yield func(T, error) bool) {
		next := q // a copy, so that the sequence can be used again
		left := cmp.Or(q.Limit, math.MaxInt)
		for left != 0 {
			next.Limit = min(left, scanPage)
			page, err := t.List(tx, next)
			if err != nil {
				yield(*new(T), err)
				return
			}

			for _, record := range page.Records {
				if !yield(record, nil) {
					return
				}
			}
			if page.Next == "" {
				return
			}
			next.Cursor = page.Next
			left -= len(page.Records)
		}
	}
}

// All returns what Scan yields. Without records, the slice is empty and not nil, so that its JSON is an array.
func (t Table[T]) All(tx txn.Reader, q Query) ([]T, error) {
	all := []T{}
	for record, err := range t.Scan(tx, q) {
		if err != nil {
			return nil, err
		}
		all = append(all, record)
	}
	return all, nil
}

// scanPage is the number of records that Scan reads at once.
const scanPage = 100

// Count returns the number of records that a query selects.
func (t Table[T]) Count(tx txn.Reader, q Query) (int, error) {
	return query[int]("table.count", t.name, q)
}
