package tables

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/locuskv/locus/tuple"
	"github.com/locuskv/locus/txn"
)

// backfillKey is where the start of the records that the backfill of an index has yet to read is stored.
func (t *Table) backfillKey(id int64) (keyspace string, key []byte) {
	return t.shared().keyspace, t.shared().place(tuple.MustPack(0, "backfill", id))
}

// AddIndex adds an index to a table that may be in use. From its first transactions on, writers maintain the index. It
// then indexes the existing records in small transactions, and makes the index readable. It does nothing if the index
// is ready.
//
// It stops with a *DuplicateError if two records violate a unique index, and with a *RecordError at a bad record. It then
// drops the index, which would otherwise refuse writes. After any other error, call it again from any process to
// continue, or call DropIndex to give up.
func (t *Table) AddIndex(ctx context.Context, run Runner, x Index) error {
	var id int64 // a successor with the same name needs a refresh of its own
	err := run.Transact(ctx, func(tx txn.Tx) (err error) {
		id, err = t.announce(tx, x)
		return err
	})
	if err == nil {
		err = t.refreshCopies(ctx, run)
	}
	for done := false; err == nil && !done; {
		err = run.step(ctx, func(tx txn.Tx, limit int) (err error) {
			done, err = t.backfillStep(tx, x.Name, id, limit)
			return err
		})
	}
	if errors.As(err, new(*DuplicateError)) || errors.As(err, new(*RecordError)) {
		// Another process may have finished the index after the record was corrected.
		if failed := t.dropIndexIf(ctx, run, x.Name, func(x *index) bool { return x.id == id && x.State != Ready }); failed != nil {
			return fmt.Errorf("%w; drop the unfinished index %q, which could not be removed: %v", err, x.Name, failed)
		}
		return fmt.Errorf("%w; the index %q was not added, so correct the record and add it again", err, x.Name)
	} else if err != nil {
		return err
	}
	return t.refreshCopies(ctx, run)
}

// announce adds an index to the stored definition, unless it is there already, and returns its ID.
func (t *Table) announce(tx txn.Tx, x Index) (int64, error) {
	s, err := t.loadForWriting(tx)
	if err != nil {
		return 0, err
	}
	x = x.WithKeyTypes(s.spec.Key)
	if existing := s.index(x.Name); existing != nil && existing.State == Dropping {
		return 0, t.Errorf(ErrIndexNotReady, "the index %q is being dropped; drop it again to finish that first", x.Name)
	} else if existing != nil {
		return existing.id, t.match(existing, &x)
	}
	spec, next := s.spec, s.edit()
	spec.Indexes = append([]Index{x}, spec.Indexes...)
	if err := cmp.Or(t.Validate(spec), t.ValidateNew(x.Fields)); err != nil {
		return 0, err
	}
	next.add(x, Building)
	next.markOpaque(t.Declared().Opaque, x.Fields)
	return next.LastID, t.store(tx, next)
}

func (t *Table) loadForWriting(r txn.Reader) (s scope, err error) {
	s.Table = t
	if s.definition, err = t.load(r); err != nil {
		return s, err
	}
	return s, s.checkWritable()
}

// backfillStep indexes the next records. Its scan conflicts with their writers, so it never adds an outdated entry.
func (t *Table) backfillStep(tx txn.Tx, name string, id int64, limit int) (done bool, _ error) {
	s, err := t.loadForWriting(tx)
	if err != nil {
		return false, err
	}
	x := s.index(name)
	if x == nil || x.id != id || x.State == Dropping {
		return false, t.Errorf(ErrIndexNotReady, "the index %q has been dropped", name)
	}
	if x.State == Ready {
		return true, nil
	}
	keyspace, key := t.backfillKey(id)
	start, _, err := tx.GetForUpdate(keyspace, key)
	if err != nil {
		return false, err
	}
	records, next, err := t.records().from(tx, start, limit)
	for i := 0; err == nil && i < len(records); i++ {
		err = s.backfillRecord(tx, x, records[i])
	}
	if err != nil {
		return false, err
	}
	if next != nil {
		return false, write(tx, txn.Write{Keyspace: keyspace, Key: key, Value: next})
	}
	finished := s.edit()
	finished.find(name).State = Ready
	if err := t.store(tx, finished); err != nil {
		return false, err
	}
	return true, remove(tx, keyspace, key)
}

func (s scope) backfillRecord(tx txn.Tx, x *index, record txn.Record) error {
	r, err := s.decodeAt(record.Key, record.Value)
	if err != nil {
		return err
	}
	entries, err := s.rowEntries(r, x)
	if err != nil {
		return &RecordError{s.name, record.Key, err}
	}
	for i := 0; err == nil && i < len(entries); i++ {
		if err = s.checkUnique(tx, x, r, entries[i]); err == nil {
			err = s.addEntry(tx, x, r, entries[i])
		}
	}
	return err
}
