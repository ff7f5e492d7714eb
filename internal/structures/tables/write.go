package tables

import (
	"bytes"
	"errors"
	"slices"
	"time"

	"github.com/locuskv/locus/internal/structures/undolog"
	"github.com/locuskv/locus/txn"
)

// Insert adds a record. It returns a *DuplicateError if its primary key or a value of a unique index is taken.
func (t *Table) Insert(tx txn.Tx, r *Row) error {
	w, err := t.beginWithRow(tx, r)
	if err != nil {
		return err
	}
	if w.before != nil {
		return &DuplicateError{Table: t.name, Index: Primary, Values: r.Key(), Key: r.Key(), Existing: r.Key()}
	}
	return w.finish(nil, r)
}

// Put adds a record, or replaces the one with the same primary key. It returns a *DuplicateError if another record has
// its values in a unique index.
func (t *Table) Put(tx txn.Tx, r *Row) error {
	w, err := t.beginWithRow(tx, r)
	if err != nil {
		return err
	}
	old := w.rowAt(w.key, w.before) // a bad record can be replaced, although its entries stay until Repair
	if old != nil && old.Record != nil && w.keepsUnknown() {
		r.JSON = t.mapping.KeepUnknown(old.JSON, old.Record, r.JSON)
	}
	return w.finish(old, r)
}

// keepsUnknown reports whether a Put must keep the fields that a Go program lacks. It need not in the tables that a
// released program could write to, where Put is the way to remove a field.
func (s scope) keepsUnknown() bool {
	return s.mapping != nil && (s.Protected || slices.ContainsFunc(s.live, func(x *index) bool { return findIndex(s.mapping.Spec.Indexes, x.Name) == nil }))
}

// Update replaces the record with a primary key by what change returns, and returns that. change must not modify old.
// Unless the table or the handle has a time to live, the record keeps its expiry.
func (t *Table) Update(tx txn.Tx, key []any, change func(old *Row) (*Row, error)) (*Row, error) {
	w, err := t.beginWithKey(tx, key)
	if err != nil {
		return nil, err
	}
	old, err := w.decodeAt(w.key, w.before)
	if err != nil {
		return nil, err
	}
	r, err := change(old)
	if err == nil {
		err = w.setKey(r)
	}
	if err != nil {
		return nil, err
	}
	if !bytes.Equal(r.key, old.key) {
		return nil, t.Errorf(ErrInvalid, "an update cannot change the primary key from %s to %s", FormatKey(old.key), FormatKey(r.key))
	}
	if t.mapping != nil {
		r.JSON = t.mapping.KeepUnknown(old.JSON, old.Record, r.JSON)
	}
	if w.expiry.TTL == 0 {
		if w.expiry.Expires, err = w.expiryOf(tx, w.key); err != nil {
			return nil, err
		}
	}
	return r, w.finish(old, r)
}

// Delete deletes the record with a primary key, or returns ErrNotFound.
func (t *Table) Delete(tx txn.Tx, key []any) error {
	w, err := t.beginWithKey(tx, key)
	if err != nil {
		return err
	}
	if w.before == nil {
		return &notFoundError{t.name, w.records().logical(w.key)}
	}
	if err := t.migration.deleting(w); err != nil {
		return err
	}
	undolog.Of(tx).Note(t.keyspace, w.key, w.before)
	if err := remove(tx, t.keyspace, w.key); err != nil {
		return err
	}
	return w.removeEntries(tx, w.rowAt(w.key, w.before)) // the entries of a bad record stay until Repair
}

// writer is one write of a record.
type writer struct {
	scope
	tx          txn.Tx
	key         []byte // where the record is stored
	before      []byte // the value there; nil if there is none
	expiry      txn.Write
	missingCopy []byte
}

func (t *Table) beginWithRow(tx txn.Tx, r *Row) (*writer, error) {
	w, err := t.begin(tx, func(s Spec) []byte {
		partition, _ := t.packKey(r, s.Key[:1])
		return partition
	})
	if err == nil {
		err = w.setKey(r)
	}
	if err == nil {
		w.key, err = t.placeKey(w.records(), r.key)
	}
	if err == nil {
		w.before, _, err = tx.GetForUpdate(t.keyspace, w.key)
	}
	return w, err
}

func (t *Table) beginWithKey(tx txn.Tx, key []any) (*writer, error) {
	w, err := t.begin(tx, func(s Spec) []byte { return t.partitionOfKey(s, key) })
	if err == nil {
		w.key, err = w.keyOf(key)
	}
	if err == nil {
		w.before, _, err = tx.GetForUpdate(t.keyspace, w.key)
	}
	return w, err
}

func (t *Table) begin(tx txn.Tx, locate locator) (*writer, error) {
	d, missingCopy, err := t.loadNear(tx, locate)
	if err != nil {
		return nil, err
	}
	w := &writer{scope: scope{t, d, true}, tx: tx, missingCopy: missingCopy, expiry: txn.Write{TTL: d.defaultTTL}}
	switch {
	case t.ttl == 0:
	case t.ttl < time.Millisecond:
		return nil, t.Errorf(ErrInvalid, "a time to live must be at least a millisecond, not %s", t.ttl)
	case !d.expiring():
		return nil, t.Errorf(ErrInvalid, "its records cannot have a time to live; allow that with locus table alter %s --ttl %s", t.name, PerRecord)
	default:
		w.expiry.TTL = t.ttl
	}
	return w, w.checkWritable()
}

// setKey derives the key of a row that is to be written.
func (w *writer) setKey(r *Row) (err error) {
	if w.mapping == nil {
		err = w.checkGiven(r)
	}
	if err == nil {
		r.key, err = w.packKey(r, w.spec.Key)
	}
	if err != nil {
		return w.Errorf(ErrInvalid, "%w", err)
	}
	return nil
}

// finish writes r in place of old, which may be nil.
func (w *writer) finish(old, r *Row) error {
	if err := w.checkRequired(old, r); err != nil {
		return err
	}
	if err := w.respell(r); err != nil {
		return err
	}
	if err := w.checkSchema(old, r); err != nil {
		return err
	}
	if err := w.migration.writing(w); err != nil {
		return err
	}
	undolog.Of(w.tx).Note(w.keyspace, w.key, w.before)
	if err := w.replace(w.tx, old, r, w.expiry); err != nil {
		return err
	}
	w.migration.wrote(w)
	if w.missingCopy == nil || len(w.missingCopy) > maxKeyBytes {
		return nil
	}
	return w.storeCopy(w.tx, w.missingCopy, w.definition)
}

// replace writes r and its entries in place of old, with the TTL or the Expires of expiry. All checks precede the first
// write, so that the caller can handle an error and still commit.
func (s scope) replace(tx txn.Tx, old, r *Row, expiry txn.Write) error {
	entries, err := s.entriesOf(r, s.live)
	if err != nil {
		return s.Errorf(ErrInvalid, "%w", err)
	}
	writes := make([]txn.Write, 0, 4) // enough for two changed entries, and small enough for the stack
	for i, x := range s.live {
		before := s.storedEntries(old, x)
		for _, entry := range entries[i] {
			added := !hasEntry(before, entry)
			if added {
				if err := s.checkUnique(tx, x, r, entry); err != nil {
					return err
				}
				undolog.Of(tx).Note(x.entries.keyspace, entry, nil)
			}
			if added || s.expiring() { // an entry expires together with its record
				writes = append(writes, put(expiry, x.entries.keyspace, entry, []byte{}))
			}
		}
		for _, entry := range before {
			if !hasEntry(entries[i], entry) {
				undolog.Of(tx).Note(x.entries.keyspace, entry, []byte{})
				writes = append(writes, txn.Write{Keyspace: x.entries.keyspace, Key: entry, Delete: true})
			}
		}
	}
	err = write(tx, put(expiry, s.keyspace, s.records().place(r.key), r.JSON))
	for i := 0; err == nil && i < len(writes); i++ {
		err = write(tx, writes[i])
	}
	return err
}

func (s scope) removeEntries(tx txn.Tx, r *Row) error {
	for _, x := range s.live {
		for _, entry := range s.storedEntries(r, x) {
			undolog.Of(tx).Note(x.entries.keyspace, entry, []byte{})
			if err := remove(tx, x.entries.keyspace, entry); err != nil {
				return err
			}
		}
	}
	return nil
}

// addEntry adds an entry of a stored row. The record's expiry is known only to the millisecond, and an entry may
// outlive its record but not the reverse.
func (s scope) addEntry(tx txn.Tx, x *index, r *Row, entry []byte) error {
	expires, err := s.expiryOf(tx, s.records().place(r.key))
	if err != nil {
		return err
	}
	if !expires.IsZero() {
		expires = expires.Add(time.Millisecond)
	}
	return write(tx, put(txn.Write{Expires: expires}, x.entries.keyspace, entry, []byte{}))
}

// expiryOf returns when a record expires, or the zero time.
func (s scope) expiryOf(tx txn.Tx, key []byte) (time.Time, error) {
	if w, ok := tx.(txn.Writer); ok && s.expiring() {
		return w.Expiry(s.keyspace, key)
	}
	return time.Time{}, nil
}

// checkUnique returns a *DuplicateError if another record has the values of a row's entry in a unique index. Its scan is
// validated at commit, so of two transactions that add the same values, one runs again.
func (s scope) checkUnique(tx txn.Reader, x *index, r *Row, own []byte) error {
	if !x.Unique {
		return nil
	}
	for e, err := range tx.Scan(x.entries.keyspace, txn.Prefix(own[:len(own)-len(r.key)])) {
		if err != nil {
			return err
		}
		if !bytes.Equal(e.Key, own) {
			if err := s.checkRival(tx, x, r, e.Key); err != nil {
				return err
			}
		}
	}
	return nil
}

// checkRival returns a *DuplicateError for r if an entry with the same values agrees with the record that it refers to.
func (s scope) checkRival(tx txn.Reader, x *index, r *Row, entry []byte) error {
	key := s.recordKey(x, entry)
	if key == nil {
		return nil
	}
	if trusted := s.writing && s.Partitioned() && !s.Colocated && !x.Local; !trusted { // a partitioned table is protected
		value, _, err := tx.Get(s.keyspace, key)
		if err != nil || !s.belongsAt(s.rowAt(key, value), x, entry) {
			return err
		}
	}
	values := unpacked(x.entries.logical(entry))[:len(x.Fields)]
	return &DuplicateError{s.name, x.Name, values, r.Key(), unpacked(s.records().logical(key))}
}

func put(expiry txn.Write, keyspace string, key, value []byte) txn.Write {
	expiry.Keyspace = keyspace
	expiry.Key = key
	expiry.Value = value
	return expiry
}

func remove(tx txn.Tx, keyspace string, key []byte) error {
	return write(tx, txn.Write{Keyspace: keyspace, Key: key, Delete: true})
}

// write makes all writes of this package. A Tx of a released program may not be a Writer, and can then write only to
// tables that are not protected.
func write(tx txn.Tx, w txn.Write) error {
	switch options, ok := tx.(txn.Writer); {
	case ok:
		w.ByTable = true
		return options.Write(w)
	case w.TTL != 0 || !w.Expires.IsZero():
		return errors.ErrUnsupported
	case w.Delete:
		return tx.Delete(w.Keyspace, w.Key)
	}
	return tx.Put(w.Keyspace, w.Key, w.Value)
}
