package tables

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/locuskv/locus/internal/structures/appfmt"
	"github.com/locuskv/locus/txn"
)

// Partition gives a colocated table its partitions. Until it has succeeded, the table can only be read. After an error,
// call it again from any process. It does nothing if the table has partitions.
//
// Rule T61: A table that is being partitioned has each record exactly once.
// A batch deletes the highest records in the reserved partition, puts them into their partitions, and lowers the
// boundary in the definition, all in one transaction. The old indexes serve until the last record has moved, and are
// deleted then. The changes of a batch have the cause appfmt.MoveCause. Triggers and window jobs skip them, and a watch
// ends before them. Only an administrator of the table's keyspaces can commit such a transaction.
//
// Without it: a query, which knows a table's records only by their keys, counts some of them twice. Or a trigger takes
// the move for the deletion of all records.
//
// Also enforced in raftstore/txn_rider.go (causeOfCommit), server/events/follower.go (Read) and client/watch.go (take).
//
// Tests: in internal/suites/tables and internal/suites/permissions, TestT61….
func (t *Table) Partition(ctx context.Context, run Runner) error {
	if err := t.MoveRecords(ctx, run); err != nil {
		return err
	}

	// Delete the old index entries, and then let the table accept writes again.
	moved := func(d *definition) bool { return d.Moving && !d.Colocated }
	oldEntries := []area{t.reserved(entryTag, t.member)}
	return t.erase(ctx, run, moved, oldEntries, func(tx txn.Tx, d *definition) error {
		next := d.edit()
		next.Moving = false
		return t.store(tx, next)
	})
}

// ReservedPrefix returns the prefix of the keys that the records have while the table is colocated.
func (t *Table) ReservedPrefix() []byte { return t.reserved(t.member).mark }

// MoveRecords is the first part of Partition, after which the table is still read-only. It does not move expired
// records.
func (t *Table) MoveRecords(ctx context.Context, run Runner) error {
	var pace Pace
	for colocated := true; colocated; {
		_, err := pace.Run(ctx, run, func(b Batch) (int, error) {
			d, err := t.load(b.Tx)
			colocated = err == nil && d.Colocated
			if !colocated {
				return 0, err
			}

			s := scope{Table: t, definition: d}
			if !d.Moving {
				return 0, s.beginMove(b.Tx)
			}
			return s.moveBatch(b)
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// ErrMoving is wrapped in the ErrMismatch with which a table refuses writes until Partition has finished.
var ErrMoving = errors.New(
	"it is read-only while it gets its partitions; if that was interrupted, run locus deploy again")

// beginMove marks the definition as moving. That stops all writers at once, because a colocated table has no copies of
// its definition.
func (s scope) beginMove(tx txn.Tx) error {
	if i := slices.IndexFunc(s.indexes, func(x *index) bool { return x.State != Ready }); i >= 0 {
		return s.Errorf(ErrIndexNotReady,
			"finish or drop the index %q before the table gets partitions", s.indexes[i].Name)
	}
	if len(s.Opaque) > 0 {
		return s.Errorf(ErrMismatch,
			"it cannot get partitions while it has an index on %q, which only a Go program can decode", s.Opaque[0])
	}

	next := s.edit()
	next.Moving = true
	return s.store(tx, next)
}

// moveBatch moves the highest records of the reserved partition into their partitions, and returns their number. If no
// record is left, it switches the definition to the new layout and its indexes.
func (s scope) moveBatch(b Batch) (n int, err error) {
	from := s.reserved(s.member)
	span := from.rest(nil, b.Limit)
	span.Reverse = true
	if s.Boundary != nil {
		span.End = from.place(s.Boundary)
	}
	var page backfillPage
	if err := page.scan(b.Tx, from, span); err != nil {
		return 0, err
	}

	next := s.edit()
	if len(page.records) == 0 {
		next.Colocated = false
		next.Boundary = nil
	}

	if s.expiring() { // a scan does not return the expiries
		err = page.get(b.Tx, s.keyspace)
	}
	for ; err == nil && n < len(page.records) && !b.Full(); n++ {
		next.Boundary = from.logical(page.records[n].Key)
		err = s.moveRecord(b.Tx, page.records[n], next.Boundary)
	}
	if err != nil {
		return n, err
	}

	// The deletion of MoveKey marks the changes of this transaction as a move.
	markErr := remove(b.Tx, s.keyspace, []byte(appfmt.MoveKey))
	storeErr := s.store(b.Tx, next)
	return n, cmp.Or(markErr, storeErr)
}

// moveRecord moves a record with a primary key into its partition, and writes its entries in the new indexes. It also
// moves a bad record, which gets no entries.
func (s scope) moveRecord(tx txn.Tx, record txn.Record, key []byte) error {
	expires, err := s.expiryOf(tx, record.Key)
	if err != nil {
		return err
	}
	expiry := txn.Write{Expires: expires}

	row := s.rowAt(record.Key, record.Value)
	writes := []txn.Write{
		{Keyspace: s.keyspace, Key: record.Key, Delete: true},
		put(expiry, s.keyspace, s.spread().place(key), record.Value),
	}
	for x, entry := range s.eachEntry(row, s.live) {
		writes = append(writes, put(expiry, x.spread.keyspace, x.spread.place(x.entries.logical(entry)), []byte{}))
	}

	for i := 0; err == nil && i < len(writes); i++ {
		err = write(tx, writes[i])
	}
	return err
}
