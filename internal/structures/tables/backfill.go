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

// backfillKey is where the start of the records that the backfill of an index has yet to read is stored.
func (t *Table) backfillKey(id int64) (keyspace string, key []byte) {
	return t.shared().keyspace, t.shared().place(tuple.MustPack(0, "backfill", id))
}

// AddIndex adds an index to a table that may be in use. From its first transactions on, writers maintain the index. It
// then indexes the existing records in batches, and makes the index readable. It does nothing if the index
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
	if err == nil {
		err = t.backfill(ctx, run, x.Name, id)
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

// backfill indexes the records that have not been passed yet, and makes the index ready.
//
// Rule T49: A batch of a backfill commits its entries with its position, and only if its records are unchanged.
// It also reads the definition, so it writes nothing for an index that was dropped. It first scans its records, which
// costs one shared lock. After a conflict it takes their keys from a snapshot, and reads only those. That snapshot is
// later than its read of the definition, so a record that is missing there gets its entries from its writer.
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
				if !b.Again || run.View == nil {
					return page.scan(b.Tx, records, records.rest(start, b.Limit))
				}
				if err := run.View(ctx, func(r txn.Reader) error { return page.scan(r, records, records.rest(start, b.Limit)) }); err != nil {
					return err
				}
				return page.get(b.Tx, t.keyspace)
			})
			return len(page.records) + page.others, err
		})
		if err == nil && t.indexed != nil {
			t.indexed(int64(len(page.records)))
		}
		if err != nil || page.next == nil {
			return err
		}
	}
}

// backfillStep indexes the records that read puts into page. It leaves the page empty if the index is ready.
func (t *Table) backfillStep(tx txn.Tx, name string, id int64, page *backfillPage, read func(records area, start []byte) error) error {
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
func (s scope) indexPage(tx txn.Tx, x *index, page *backfillPage) (err error) {
	type entry struct {
		key []byte
		row *Row
	}
	var entries []entry
	var prefixes []txn.Key
	size := 0
	for i, record := range page.records {
		if full(len(entries), size) {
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
			size = size + len(key)
		}
		if x.Unique {
			prefixes = x.appendPrefixes(prefixes, r, keys)
		}
	}
	if bulk, ok := tx.(BulkTx); ok {
		bulk.PrefetchSpans(prefixes)
	}
	slices.SortFunc(entries, func(a, b entry) int { return bytes.Compare(a.key, b.key) })
	for i := 0; err == nil && i < len(entries); i++ {
		if err = s.checkUnique(tx, x, entries[i].row, entries[i].key); err == nil {
			err = s.addEntry(tx, x, entries[i].row, entries[i].key)
		}
	}
	return err
}

// backfillPage has the records of one batch.
type backfillPage struct {
	records []txn.Record
	others  int    // keys between them, in a keyspace with partitions
	next    []byte // where the next batch starts; nil after the last
}

// scan reads up to s.Limit keys. It is area.page with a bound on the bytes too.
func (p *backfillPage) scan(r txn.Reader, a area, s txn.Span) error {
	size := 0
	return scanUntil(r, a.keyspace, s, func(record txn.Record) bool {
		if a.contains(record.Key) {
			p.records = append(p.records, record)
		} else {
			p.others++
		}
		if size += len(record.Key) + len(record.Value); size >= batchBytes || len(p.records)+p.others == s.Limit {
			p.next = a.beyond(txn.Span{}, record.Key).Start
		}
		return p.next != nil
	})
}

// get reads the records again by their keys, and leaves out those that are gone.
func (p *backfillPage) get(tx txn.Tx, keyspace string) error {
	keys := make([]txn.Key, len(p.records))
	for i, record := range p.records {
		keys[i] = txn.Key{Keyspace: keyspace, Key: record.Key}
	}
	values, err := tx.GetMany(keys...)
	for i, value := range values {
		p.records[i].Value = value
	}
	p.records = slices.DeleteFunc(p.records, func(r txn.Record) bool { return r.Value == nil })
	return err
}
