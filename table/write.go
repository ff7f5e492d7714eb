package table

import (
	"bytes"
	"errors"

	"github.com/locuskv/locus/tuple"
	"github.com/locuskv/locus/txn"
)

// Insert adds a record. It returns a *DuplicateError if its primary key or a value of a unique index is taken.
func (t *Table[T]) Insert(tx txn.Tx, record T) error {
	r, err := t.encode(record)
	if err != nil {
		return err
	}
	indexes, value, err := t.beginWrite(tx, r.key)
	if err != nil {
		return err
	}
	if value != nil {
		key := unpacked(r.key)
		return &DuplicateError{Table: t.name, Index: Primary, Values: key, Key: key, Existing: key}
	}
	return t.replace(tx, indexes, nil, r)
}

// Put adds a record, or replaces the one with the same primary key. It returns a *DuplicateError if another record has
// its values in a unique index.
func (t *Table[T]) Put(tx txn.Tx, record T) error {
	r, err := t.encode(record)
	if err != nil {
		return err
	}
	indexes, value, err := t.beginWrite(tx, r.key)
	if err != nil {
		return err
	}
	old, _ := t.decodeAt(r.key, value) // a bad record can be replaced, although its entries stay until Repair
	return t.replace(tx, indexes, old, r)
}

// Update reads the record with a primary key, calls change, and writes the result. It returns ErrNotFound if there is no
// such record, and any error of change. change must not alter the primary key, or write this record itself.
//
// Unlike Put, Update keeps the stored fields that T does not have, except inside arrays that change alters.
func (t *Table[T]) Update(tx txn.Tx, change func(*T) error, key ...any) error {
	k, err := t.packKey(key)
	if err != nil {
		return err
	}
	indexes, value, err := t.beginWrite(tx, k)
	if err != nil {
		return err
	}
	old, err := t.decodeAt(k, value)
	if err != nil {
		return err
	}
	changed, err := t.decode(value) // a deep copy, because the old entries are derived from old
	if err != nil {
		return err
	}
	if err := change(&changed.record); err != nil {
		return err
	}
	r, err := t.encode(changed.record)
	if err != nil {
		return err
	}
	if !bytes.Equal(r.key, k) {
		return t.errorf(ErrInvalid, "Update cannot change the primary key from %s to %s", formatKey(k), formatKey(r.key))
	}
	r.json = t.keepUnknown(old, r)
	return t.replace(tx, indexes, old, r)
}

// Delete deletes the record with a primary key, or returns ErrNotFound.
func (t *Table[T]) Delete(tx txn.Tx, key ...any) error {
	k, err := t.packKey(key)
	if err != nil {
		return err
	}
	indexes, value, err := t.beginWrite(tx, k)
	if err != nil {
		return err
	}
	old, err := t.decodeAt(k, value) // a bad record can be deleted, although its entries stay until Repair
	if errors.Is(err, ErrNotFound) {
		return err
	}
	if err := tx.Delete(t.name, k); err != nil {
		return err
	}
	return t.moveEntries(tx, indexes, old, nil)
}

// beginWrite returns the indexes to maintain, and the value at a key, which is nil if there is none.
func (t *Table[T]) beginWrite(tx txn.Tx, key []byte) (indexes []liveIndex, value []byte, err error) {
	if len(key) > maxKeyBytes {
		return nil, nil, t.errorf(ErrInvalid, "the primary key has %d bytes, and the limit is %d", len(key), maxKeyBytes)
	}
	if _, indexes, err = t.loadForWriting(tx); err != nil {
		return nil, nil, err
	}
	value, _, err = tx.GetForUpdate(t.name, key)
	return indexes, value, err
}

// replace writes r in place of old, which may be nil. All checks precede the first write, so that the caller can handle
// an error and still commit.
func (t *Table[T]) replace(tx txn.Tx, indexes []liveIndex, old, r *row[T]) error {
	if err := r.checkSize(indexes); err != nil {
		return t.errorf(ErrInvalid, "%w", err)
	}
	for _, x := range indexes {
		if !bytes.Equal(old.entry(x), r.entry(x)) {
			if err := t.checkUnique(tx, x, r); err != nil {
				return err
			}
		}
	}
	if err := tx.Put(t.name, r.key, r.json); err != nil {
		return err
	}
	return t.moveEntries(tx, indexes, old, r)
}

// moveEntries replaces the entries of one row with those of another. Either may be nil.
func (t *Table[T]) moveEntries(tx txn.Tx, indexes []liveIndex, from, to *row[T]) error {
	for _, x := range indexes {
		before, after := from.entry(x), to.entry(x)
		if bytes.Equal(before, after) {
			continue
		}
		if before != nil && len(before) <= maxKeyBytes {
			if err := tx.Delete(t.indexKeyspace(), before); err != nil {
				return err
			}
		}
		if after != nil {
			if err := t.putEntry(tx, after); err != nil {
				return err
			}
		}
	}
	return nil
}

func (t *Table[T]) putEntry(tx txn.Tx, entry []byte) error {
	return tx.Put(t.indexKeyspace(), entry, []byte{})
}

// checkUnique returns a *DuplicateError if x is unique and has the values of r for another record. Scans are validated
// at commit, so of two transactions that add the same values, one runs again.
func (t *Table[T]) checkUnique(tx txn.Reader, x liveIndex, r *row[T]) error {
	own := r.entry(x)
	if !x.Unique || own == nil {
		return nil
	}
	for e, err := range tx.Scan(t.indexKeyspace(), txn.Prefix(own[:len(own)-len(r.key)])) {
		if err != nil {
			return err
		}
		if !bytes.Equal(e.Key, own) {
			if err := t.checkRival(tx, x, r, e.Key); err != nil {
				return err
			}
		}
	}
	return nil
}

// checkRival returns a *DuplicateError for r if an entry with the same values agrees with the record that it refers to.
func (t *Table[T]) checkRival(tx txn.Reader, x liveIndex, r *row[T], entry []byte) error {
	key := x.recordKey(entry)
	if key == nil {
		return nil
	}
	value, _, err := tx.Get(t.name, key)
	if err != nil {
		return err
	}
	if other, _ := t.decodeAt(key, value); bytes.Equal(other.entry(x), entry) {
		return &DuplicateError{t.name, x.Name, unpacked(tuple.MustPack(r.values(x.fields)...)), unpacked(r.key), unpacked(key)}
	}
	return nil
}

// unpacked decodes a key that this package has packed.
func unpacked(key []byte) tuple.Tuple {
	elements, _ := tuple.Unpack(key)
	return elements
}
