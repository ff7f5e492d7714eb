package tables

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/locuskv/locus/tuple"
	"github.com/locuskv/locus/txn"
)

// backfillKey returns where the backfill of an index stores its position, which is the key at which it continues.
func (t *Table) backfillKey(id int64) (keyspace string, key []byte) {
	return t.shared().keyspace, t.shared().place(tuple.MustPack(0, "backfill", id))
}

// AddIndex adds an index to a table that may be in use. It first announces the index, so that writers maintain it. It
// then indexes the existing records in batches, and makes the index readable. It does nothing if the index is ready.
//
// It stops with a *DuplicateError if two records violate a unique index, and with a *RecordError at a bad record. It
// then drops the index, which would otherwise refuse writes. After any other error, call it again from any process to
// continue, or call DropIndex to give up.
func (t *Table) AddIndex(ctx context.Context, run Runner, x Index) error {
	// The later steps identify the index by its ID. If the index is dropped and added again meanwhile, they must not
	// backfill the new one, for which the copies of the definition may not have been refreshed yet.
	var id int64
	err := run.Transact(ctx, func(tx txn.Tx) (err error) {
		id, err = t.announce(tx, x)
		return err
	})
	if err == nil {
		err = t.refreshCopies(ctx, run)
	}
	if err == nil {
		err = t.backfill(ctx, run, x.Name, id)
	}

	if errors.As(err, new(*DuplicateError)) || errors.As(err, new(*RecordError)) {
		// Another process may have finished the index after the record was corrected.
		unfinished := func(x *index) bool { return x.id == id && x.State != Ready }
		if failed := t.dropIndexIf(ctx, run, x.Name, unfinished); failed != nil {
			return fmt.Errorf("%w; drop the unfinished index %q, which could not be removed: %v", err, x.Name, failed)
		}
		return fmt.Errorf("%w; the index %q was not added, so correct the record and add it again", err, x.Name)
	}
	if err != nil {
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
	if existing := s.index(x.Name); existing != nil {
		if existing.State == Dropping {
			return 0, t.Errorf(ErrIndexNotReady,
				"the index %q is being dropped; drop it again to finish that first", x.Name)
		}
		return existing.id, s.match(existing, &x)
	}

	spec := s.spec
	spec.Indexes = append([]Index{x}, spec.Indexes...)
	if err := cmp.Or(t.Validate(spec), t.ValidateNew(x.Fields)); err != nil {
		return 0, err
	}

	next := s.edit()
	next.add(x, Building)
	next.markOpaque(t.Declared().Opaque, x.Fields)
	return next.LastID, t.store(tx, next)
}

// loadForWriting reads the definition, and fails unless this handle can write to the table.
func (t *Table) loadForWriting(r txn.Reader) (s scope, err error) {
	s.Table = t
	if s.definition, err = t.load(r); err != nil {
		return s, err
	}
	return s, s.checkWritable()
}

// backfill indexes the records from the stored position on, and makes the index ready.
//
// Rule T49: A batch of a backfill commits its entries with its position, and only if its records are unchanged.
// The batch also reads the definition, so it writes nothing for an index that was dropped. Its first run scans the
// records, which costs one shared lock. After a conflict, it takes their keys from a snapshot, and reads only those
// keys. The snapshot is later than the read of the definition, so a record that is missing from the snapshot gets its
// entries from its writer.
//
// Without it: an entry with an outdated value remains. Or inserts into the span keep the batch from ever committing.
//
// Tests: in internal/suites/tables, TestT49….
func (t *Table) backfill(ctx context.Context, run Runner, name string, id int64) error {
	var pace Pace
	for {
		var page backfillPage
		_, err := pace.Run(ctx, run, func(b Batch) (int, error) {
			page = backfillPage{}
			err := t.backfillStep(b.Tx, name, id, &page, func(records area, start []byte) error {
				span := records.rest(start, b.Limit)
				if !b.Again || run.View == nil {
					return page.scan(b.Tx, records, span)
				}

				// After a conflict, scan a snapshot, so that inserts into the span do not conflict with the batch.
				err := run.View(ctx, func(r txn.Reader) error { return page.scan(r, records, span) })
				if err != nil {
					return err
				}
				return page.get(b.Tx, t.keyspace)
			})
			return len(page.records) + page.others, err
		})
		if err != nil {
			return err
		}

		if t.indexed != nil {
			t.indexed(int64(len(page.records)))
		}
		if page.next == nil {
			return nil
		}
	}
}

// backfillStep is one batch of a backfill. It calls read to fill page from the stored position on, and indexes those
// records. It leaves the page empty if the index is ready already.
func (t *Table) backfillStep(
	tx txn.Tx, name string, id int64, page *backfillPage, read func(records area, start []byte) error,
) error {
	s, err := t.loadForWriting(tx)
	if err != nil {
		return err
	}
	x := s.index(name)
	if x == nil || x.id != id || x.State == Dropping {
		return t.Errorf(ErrIndexNotReady, "the index %q has been dropped", name)
	}
	if x.State == Ready {
		return nil
	}

	keyspace, key := t.backfillKey(id)
	start, _, err := tx.GetForUpdate(keyspace, key)
	if err == nil {
		err = read(s.records(), start)
	}
	if err == nil && s.expiring() { // a scan does not return the expiries
		err = page.get(tx, t.keyspace)
	}
	if err == nil {
		err = s.indexPage(tx, x, page)
	}
	if err != nil {
		return err
	}

	// Store the new position or, after the last page, make the index ready.
	if page.next != nil {
		return write(tx, txn.Write{Keyspace: keyspace, Key: key, Value: page.next})
	}
	finished := s.edit()
	finished.find(name).State = Ready
	if err := t.store(tx, finished); err != nil {
		return err
	}
	return remove(tx, keyspace, key)
}

// indexPage writes the entries of as many records as fit into a batch, and shortens the page to these. The transaction
// commits in the range of the entries, where they need no locks.
func (s scope) indexPage(tx txn.Tx, x *index, page *backfillPage) error {
	type entry struct {
		key []byte
		row *Row
	}
	var entries []entry
	var prefixes []txn.Key
	size := 0
	for i, record := range page.records {
		if full(len(entries), size) { // the next batch begins with this record
			*page = backfillPage{records: page.records[:i], next: record.Key}
			break
		}
		r, err := s.decodeAt(record.Key, record.Value)
		if err != nil {
			return err
		}
		keys, err := s.rowEntries(r, x)
		if err != nil {
			return &RecordError{s.name, record.Key, err}
		}
		for _, key := range keys {
			entries = append(entries, entry{key, r})
			size += len(key)
		}
		if x.Unique {
			prefixes = x.appendPrefixes(prefixes, r, keys)
		}
	}

	// checkUnique scans a prefix for each entry of a unique index. Read these prefixes concurrently in advance.
	if bulk, ok := tx.(BulkTx); ok {
		bulk.PrefetchSpans(prefixes)
	}

	slices.SortFunc(entries, func(a, b entry) int { return bytes.Compare(a.key, b.key) })
	for _, e := range entries {
		if err := s.checkUnique(tx, x, e.row, e.key); err != nil {
			return err
		}
		if err := s.addEntry(tx, x, e.row, e.key); err != nil {
			return err
		}
	}
	return nil
}

// backfillPage has the records of one batch.
type backfillPage struct {
	records []txn.Record
	others  int    // the number of other keys between the records, in a keyspace with partitions
	next    []byte // where the next batch starts; nil after the last
}

// scan fills the page from a span. Like area.page, it stops after s.Limit keys, but it also stops after batchBytes.
func (p *backfillPage) scan(r txn.Reader, a area, s txn.Span) error {
	size := 0
	rest, more, err := a.scan(r, s, longRun, func(record txn.Record) bool {
		if a.contains(record.Key) {
			p.records = append(p.records, record)
		} else {
			p.others++
		}
		size += len(record.Key) + len(record.Value)
		return size >= batchBytes
	})
	if more {
		p.next = rest.Start
	}
	return err
}

// get reads the records again by their keys, and leaves out those that are gone.
func (p *backfillPage) get(tx txn.Tx, keyspace string) error {
	keys := make([]txn.Key, len(p.records))
	for i, record := range p.records {
		keys[i] = txn.Key{Keyspace: keyspace, Key: record.Key}
	}
	values, err := tx.GetMany(keys...)
	if err != nil {
		return err
	}

	for i, value := range values {
		p.records[i].Value = value
	}
	p.records = slices.DeleteFunc(p.records, func(r txn.Record) bool { return r.Value == nil })
	return nil
}
