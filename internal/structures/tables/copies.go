package tables

import (
	"bytes"
	"context"
	"slices"
	"time"

	"github.com/locuskv/locus/txn"
)

// noPartition is the reserved partition, which has the definitions and the colocated tables.
var noPartition = packedNull

// copyLife is the least time to live of a copy in a table whose records expire, so that an empty partition disappears.
const copyLife = 24 * time.Hour

// locator returns the packed partition that an operation is about if the table has this definition, or nil.
type locator func(Spec) []byte

// loadNear returns the definition that applies to an operation. If it has found no copy in the partition, it also returns
// the key at which a writer should leave one.
//
// Rule T45: A partition's copy of a definition is renewed before anything relies on a change.
// A transaction in a partition reads the copy there, and so needs no second range. Without a copy it reads the
// definition, and a writer stores that as the copy in the same transaction. So every outdated copy has committed before
// the change of the definition, and the pass of refreshCopies that follows the change finds it. Only then does a backfill
// begin, or the deletion of entries or records. A copy can be deleted at any time.
//
// Without it: a tenant's writer does not know the new index, and changes a record that the backfill has passed.
//
// Tests: in internal/suites/tables, TestT45….
func (t *Table) loadNear(r txn.Reader, locate locator) (d *definition, missingCopy []byte, err error) {
	if guess, known := t.Guess(); known && t.Partitioned() && !guess.Colocated {
		if partition := locate(guess); partition != nil {
			if d, err := t.loadCopy(r, partition); err != nil || d != nil && bytes.Equal(locate(d.spec), partition) {
				return d, nil, err
			}
		}
	}
	if d, err = t.load(r); err != nil || !t.Partitioned() || d.Colocated {
		return d, nil, err
	}
	partition := locate(d.spec)
	if partition == nil {
		return d, nil, nil
	}
	switch copied, err := t.loadCopy(r, partition); {
	case copied == nil:
		return d, t.copies.place(partition), err
	case bytes.Equal(locate(copied.spec), partition):
		return copied, nil, nil
	}
	return d, nil, nil
}

// loadCopy returns nil if a partition has no copy.
func (t *Table) loadCopy(r txn.Reader, partition []byte) (*definition, error) {
	key := t.copies.place(partition)
	if len(key) > maxKeyBytes {
		return nil, nil
	}
	raw, found, err := r.Get(t.keyspace, key)
	if err != nil {
		t.Forget()
	}
	if err != nil || !found {
		return nil, err
	}
	return t.parse(raw)
}

func (t *Table) storeCopy(tx txn.Tx, key []byte, d *definition) error {
	w := txn.Write{Keyspace: t.keyspace, Key: key, Value: d.raw}
	if d.expiring() {
		w.TTL = max(d.defaultTTL, copyLife)
	}
	return write(tx, w)
}

// refreshCopies returns once no copy is older than the definition was at the call.
func (t *Table) refreshCopies(ctx context.Context, run Runner) error {
	return t.sweepCopies(ctx, run, func(_ txn.Reader, d *definition, copied txn.Record) (bool, error) {
		return !bytes.Equal(copied.Value, d.raw), nil
	}, t.storeCopy)
}

// pruneCopies deletes the copies that are outdated, or whose partitions have no records.
func (t *Table) pruneCopies(ctx context.Context, run Runner) error {
	return t.sweepCopies(ctx, run, func(r txn.Reader, d *definition, copied txn.Record) (bool, error) {
		span := txn.Prefix(d.records().place(t.copies.logical(copied.Key)))
		span.Limit = 1
		records, err := collect(r, t.keyspace, span)
		return len(records) == 0 || !bytes.Equal(copied.Value, d.raw), err
	}, func(tx txn.Tx, key []byte, _ *definition) error { return remove(tx, t.keyspace, key) })
}

// sweepCopies selects copies in snapshots, which do not conflict with writers, and changes them in transactions.
func (t *Table) sweepCopies(ctx context.Context, run Runner,
	selects func(txn.Reader, *definition, txn.Record) (bool, error), change func(txn.Tx, []byte, *definition) error,
) error {
	for start := []byte{}; t.Partitioned() && start != nil; {
		var selected [][]byte
		err := run.View(ctx, func(r txn.Reader) error {
			d, err := t.load(r)
			if err == nil && d.Colocated { // it has never had a copy
				start = nil
			}
			for pages := 0; err == nil && start != nil && pages < stepKeys; pages++ {
				var copies []txn.Record
				copies, start, err = t.copies.from(r, start, stepKeys)
				for i := 0; err == nil && i < len(copies); i++ {
					var ok bool
					if ok, err = selects(r, d, copies[i]); ok {
						selected = append(selected, copies[i].Key)
					}
				}
			}
			return err
		})
		if err != nil {
			return err
		}
		for keys := range slices.Chunk(selected, stepKeys) {
			err := run.Transact(ctx, func(tx txn.Tx) error {
				d, err := t.load(tx)
				for i := 0; err == nil && i < len(keys); i++ {
					err = change(tx, keys[i], d)
				}
				return err
			})
			if err != nil {
				return err
			}
		}
	}
	return nil
}
