package table

import (
	"iter"

	"github.com/locuskv/locus/internal/structures/tables"
	"github.com/locuskv/locus/txn"
)

// Query selects records in the order of the primary key or of an index. Records with equal values in an index are
// ordered by primary key. The zero value selects the whole table.
//
// Values are converted to the types of their fields. If that is impossible, the query fails with ErrInvalid.
//
// A record that is found through an index counts as two reads toward the limit of a transaction, so use
// client.DB.View for long scans.
type Query struct {
	// Index is the name of an index. The default is the primary key.
	Index string
	// Equal has the values of the first fields.
	Equal []any
	// From (inclusive) or After (exclusive) is the lower bound of the field that follows those in Equal, and Through
	// (inclusive) or Before (exclusive) is its upper bound. Nil means no bound, but a nil pointer is invalid. With a
	// bound, records in which the field is nil or null are left out. A missing field that is not a pointer counts as zero.
	From, After, Through, Before any
	// Reverse begins with the highest values.
	Reverse bool
	// Limit is the maximum number of records. For List the default is 100 and the maximum 5,000; for Scan there is none.
	Limit int
	// Cursor is the Next of an earlier page of the same query. Only Limit and Offset may differ.
	Cursor string
	// Offset is the number of records to skip, which costs as much as counting them. It is ignored with a Cursor.
	Offset int
}

// Page is a part of the result of a query.
//
// A cursor does not expire and cannot reach outside its query. The transaction of a procedure or a view seals it, so
// that it reveals nothing, and works only in the functions of that cluster. A client's cursor has the key and the
// indexed values of the last record. If pages are read in different transactions, a record whose indexed values change
// in between can be missed or returned twice.
type Page[T any] struct {
	Records []T
	// Next is the cursor of the next page, or empty if this is the last. It is safe in URLs.
	Next string
}

// Get returns the record with a primary key, or ErrNotFound.
func (t *Table[T]) Get(r txn.Reader, key ...any) (record T, err error) {
	return recordOf[T](tables.Of(t).Get(r, key))
}

// GetBy returns the record that has the given values in a unique index, or ErrNotFound.
func (t *Table[T]) GetBy(r txn.Reader, index string, values ...any) (record T, err error) {
	return recordOf[T](tables.Of(t).GetBy(r, index, values))
}

// GetMany returns the record for each of up to 5,000 primary keys, or nil where there is none. It reads them in one batch.
// A key has a value for each of its fields.
func (t *Table[T]) GetMany(r txn.Reader, keys ...[]any) ([]*T, error) {
	return t.GetManyBy(r, Primary, keys...)
}

// GetManyBy is GetMany for values in a unique index. It reads the index once for each key, and then the records in one batch.
func (t *Table[T]) GetManyBy(r txn.Reader, index string, keys ...[]any) ([]*T, error) {
	rows, err := tables.Of(t).GetMany(r, index, keys)
	records := make([]*T, len(rows))
	for i, row := range rows {
		if row != nil {
			records[i] = row.Record.(*T)
		}
	}
	return records, err
}

// Count returns the number of records that Scan would yield. Its time grows with that number, which Limit bounds. In a
// protected table it reads only the index, unless records can expire or the query covers several elements of a slice.
func (t *Table[T]) Count(r txn.Reader, q Query) (int, error) {
	return tables.Of(t).Count(r, tables.Query(q))
}

// List returns a page of the records that a query selects. Pages can be read in different transactions. Those of one
// transaction do not see the writes that it has made after the first of them.
func (t *Table[T]) List(r txn.Reader, q Query) (Page[T], error) {
	sealer, _ := r.(tables.Sealer)
	opened, err := tables.Of(t).Unseal(sealer, tables.Query(q))
	if err != nil {
		return Page[T]{}, err
	}
	rows, next, err := tables.Of(t).List(r, opened)
	if err == nil {
		next, err = tables.Seal(sealer, next)
	}
	page := Page[T]{Next: next}
	for _, row := range rows {
		page.Records = append(page.Records, *row.Record.(*T))
	}
	return page, err
}

// Scan yields the records that a query selects. An error ends the sequence. The loop may write to the table, but the
// scan yields the records as they were when it began. With a Tx that the program implements or wraps itself, the scan can
// see those writes, but yields no record twice.
func (t *Table[T]) Scan(r txn.Reader, q Query) iter.Seq2[T, error] {
	return func(yield func(T, error) bool) {
		sealer, _ := r.(tables.Sealer)
		opened, err := tables.Of(t).Unseal(sealer, tables.Query(q))
		if err != nil {
			yield(recordOf[T](nil, err))
			return
		}
		for row, err := range tables.Of(t).Scan(r, opened) {
			if !yield(recordOf[T](row, err)) {
				return
			}
		}
	}
}

func recordOf[T any](row *tables.Row, err error) (record T, _ error) {
	if err != nil {
		return record, err
	}
	return *row.Record.(*T), nil
}
