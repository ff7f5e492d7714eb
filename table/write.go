package table

import (
	"github.com/locuskv/locus/internal/structures/tables"
	"github.com/locuskv/locus/txn"
)

// Insert adds a record. It returns a *DuplicateError if its primary key or a value of a unique index is taken.
func (t *Table[T]) Insert(tx txn.Tx, record T) error {
	row, err := tables.Of(t).Encode(&record)
	if err != nil {
		return err
	}
	return tables.Of(t).Insert(tx, row)
}

// Put adds a record, or replaces the one with the same primary key. It returns a *DuplicateError if another record has
// its values in a unique index.
//
// If the table is protected, or has an index that this program does not declare, Put keeps the stored fields that T does
// not have, as Update does. To remove such fields, delete the record and insert it again.
func (t *Table[T]) Put(tx txn.Tx, record T) error {
	row, err := tables.Of(t).Encode(&record)
	if err != nil {
		return err
	}
	return tables.Of(t).Put(tx, row)
}

// Update reads the record with a primary key, calls change, and writes the result. It returns ErrNotFound if there is no
// such record, and any error of change. change must not alter the primary key, or write this record itself.
//
// Update keeps the stored fields that T does not have, except inside arrays that change alters. It also keeps the
// record's expiry, unless the table or WithTTL gives it a new one.
func (t *Table[T]) Update(tx txn.Tx, change func(*T) error, key ...any) error {
	_, err := tables.Of(t).Update(tx, key, func(old *tables.Row) (*tables.Row, error) {
		record, err := tables.Of(t).Decode(old.JSON) // a deep copy, because the old entries are derived from old
		if err != nil {
			return nil, err
		}
		if err := change(record.(*T)); err != nil {
			return nil, err
		}
		return tables.Of(t).Encode(record)
	})
	return err
}

// Delete deletes the record with a primary key, or returns ErrNotFound.
func (t *Table[T]) Delete(tx txn.Tx, key ...any) error { return tables.Of(t).Delete(tx, key) }
