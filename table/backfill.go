package table

import (
	"context"
	"slices"

	"github.com/locuskv/locus/tuple"
	"github.com/locuskv/locus/txn"
)

// backfillKey is where the start of the records that the backfill of an index has yet to read is stored.
func backfillKey(id int64) []byte { return tuple.MustPack(0, "backfill", id) }

// AddIndex adds a declared index to a table that may be in use. From its first transaction on, writers maintain the
// index, and those that do not declare it are refused. It then indexes the existing records in small transactions, and
// makes the index readable. It does nothing if the index is ready.
//
// It stops with a *DuplicateError if two records violate a unique index, and with a *RecordError at a bad record. After
// any error, call it again from any process to continue, or call DropIndex to give up.
func (t *Table[T]) AddIndex(ctx context.Context, run Runner, name string) error {
	err := run.Transact(ctx, func(tx txn.Tx) error { return t.announce(tx, name) })
	for done := false; err == nil && !done; {
		err = run.step(ctx, func(tx txn.Tx, limit int) (err error) {
			done, err = t.backfillStep(tx, name, limit)
			return err
		})
	}
	return err
}

// announce adds an index to the stored definition, unless it is there already.
func (t *Table[T]) announce(tx txn.Tx, name string) error {
	x, err := t.declared(name)
	if err != nil {
		return err
	}
	d, _, err := t.loadForWriting(tx)
	if err != nil {
		return err
	}
	switch s := d.find(name); {
	case s == nil:
		d.add(x, Building)
		return t.store(tx, d)
	case s.State == Dropping:
		return t.errorf(ErrIndexNotReady, "the index %q is being dropped; call DropIndex to finish that first", name)
	}
	return nil
}

// backfillStep indexes the next records. Its scan conflicts with their writers, so it never adds an outdated entry.
func (t *Table[T]) backfillStep(tx txn.Tx, name string, limit int) (done bool, _ error) {
	d, err := t.load(tx)
	if err != nil {
		return false, err
	}
	x, err := t.live(d, name)
	if err != nil || x.state == Ready {
		return true, err
	}
	start, _, err := tx.GetForUpdate(t.indexKeyspace(), backfillKey(x.id))
	if err != nil {
		return false, err
	}
	records, err := collect(tx, t.name, txn.Span{Start: start, Limit: limit})
	if err != nil {
		return false, err
	}
	for _, record := range records {
		if err := t.backfillRecord(tx, x, record); err != nil {
			return false, err
		}
	}
	if len(records) == limit {
		return false, tx.Put(t.indexKeyspace(), backfillKey(x.id), nextStart(records, limit))
	}
	d.find(name).State = Ready
	if err := t.store(tx, d); err != nil {
		return false, err
	}
	return true, tx.Delete(t.indexKeyspace(), backfillKey(x.id))
}

func (t *Table[T]) backfillRecord(tx txn.Tx, x liveIndex, record txn.Record) error {
	r, err := t.decodeAt(record.Key, record.Value)
	if err != nil {
		return err
	}
	if err := r.checkSize([]liveIndex{x}); err != nil {
		return &RecordError{t.name, record.Key, err}
	}
	if err := t.checkUnique(tx, x, r); err != nil {
		return err
	}
	return t.moveEntries(tx, []liveIndex{x}, nil, r)
}

// DropIndex makes an index unreadable, releases writers from maintaining it, and deletes its entries in small
// transactions. After an error, call it again to continue. The program need not declare the index, and it is not an
// error if the table does not have it.
func (t *Table[T]) DropIndex(ctx context.Context, run Runner, name string) error {
	var id int64 // of the index that was found first, so that a successor with the same name is left alone
	for done := false; !done; {
		var found int64
		err := run.Transact(ctx, func(tx txn.Tx) error {
			d, err := t.load(tx)
			if err != nil {
				return err
			}
			s := d.find(name)
			if done = s == nil || id != 0 && s.ID != id; done {
				return nil
			}
			found = s.ID
			return t.dropStep(tx, d, s)
		})
		if err != nil {
			return err
		}
		id = found
	}
	return nil
}

func (t *Table[T]) dropStep(tx txn.Tx, d *definition, s *storedIndex) error {
	if s.State != Dropping {
		s.State = Dropping
		return t.store(tx, d)
	}
	id := s.ID
	span := txn.Prefix(tuple.MustPack(id))
	span.Limit = 200 // the longest keys then take 800 KiB, both as reads and as writes
	entries, err := collect(tx, t.indexKeyspace(), span)
	if err != nil {
		return err
	}
	for _, e := range entries {
		if err := tx.Delete(t.indexKeyspace(), e.Key); err != nil {
			return err
		}
	}
	if len(entries) > 0 {
		return nil
	}
	d.Indexes = slices.DeleteFunc(d.Indexes, func(s storedIndex) bool { return s.ID == id })
	if err := t.store(tx, d); err != nil {
		return err
	}
	return tx.Delete(t.indexKeyspace(), backfillKey(id))
}
