package tables

import (
	"bytes"
	"cmp"
	"time"

	"github.com/locuskv/locus/txn"
)

// Embedder is a public type that embeds a Handle.
type Embedder interface{ unwrap() *Table }

// Restore gives a stored key exactly a value and an expiry that it once had, and maintains the indexes that the table has
// now. A nil value deletes the record, if there is one. Restore reserves no key. It writes nothing if it returns ErrInvalid,
// a *RecordError or a *DuplicateError.
func (t *Table) Restore(tx txn.Tx, key, value []byte, expires time.Time) error {
	partition, _, _ := t.spread().split(key)
	w, err := t.begin(tx, func(Spec) []byte { return partition })
	if err == nil {
		w.before, _, err = tx.Get(t.keyspace, key)
	}
	if err != nil {
		return err
	}
	old := w.rowAt(key, w.before)
	if value == nil {
		if err := remove(tx, t.keyspace, key); err != nil {
			return err
		}
		return w.removeEntries(tx, old)
	}
	r, err := w.restorable(key, value, expires)
	if err != nil {
		return err
	}
	w.expiry = txn.Write{Expires: expires}
	return w.finish(old, r)
}

// RestoreCheck returns a function that predicts the errors of Restore for a value that is not nil, except duplicates. It
// fails if this handle cannot write to the table at all.
func (t *Table) RestoreCheck(r txn.Reader) (func(key, value []byte, expires time.Time) error, error) {
	d, err := t.load(r)
	if err != nil {
		return nil, err
	}
	s := scope{t, d, true}
	return func(key, value []byte, expires time.Time) error {
		_, err := s.restorable(key, value, expires)
		return err
	}, s.checkWritable()
}

// restorable returns the row of an earlier record, if the present definition allows it.
func (s scope) restorable(key, value []byte, expires time.Time) (*Row, error) {
	if !expires.IsZero() && !s.expiring() {
		return nil, s.Errorf(ErrInvalid, "the record expires; allow that with locus table alter %s --ttl %s", s.name, PerRecord)
	}
	r, err := s.decodeAt(key, value)
	if err != nil {
		return nil, err
	}
	if !bytes.Equal(key, s.records().place(r.key)) {
		return nil, s.Errorf(ErrInvalid, "the record is from a time when the table had another layout")
	}
	if _, err := s.entriesOf(r, s.live); err != nil {
		return nil, s.Errorf(ErrInvalid, "%w", err)
	}
	return r, cmp.Or(s.checkRequired(nil, r), s.schemaError(r, nil))
}
