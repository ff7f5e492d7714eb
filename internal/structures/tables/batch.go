package tables

import (
	"cmp"
	"context"
	"slices"
	"sync/atomic"
	"time"

	"github.com/locuskv/locus/txn"
)

const (
	// A batch ends with the record at which it reaches one of these bounds. It must be short, because other writers of
	// its keys wait for it, and because it has to commit within a second of taking its locks.
	BatchRecords = 1024
	batchKeys    = 4096
	batchBytes   = 512 << 10
	// A batch that takes longer than slowBatch is followed by a smaller one, down to the size of the first.
	slowBatch  = 2 * time.Second
	firstBatch = 256
)

// BulkTx has the methods that the transaction of a client offers to a batch. None of them changes the result of the
// transaction.
type BulkTx interface {
	// AssumeAbsent makes gets of the keys find nothing, without a request. If one of the keys does have a record, the
	// transaction has a conflict.
	AssumeAbsent(keys ...txn.Key) error
	// PrefetchSpans reads prefixes concurrently. If a prefix has at most one record, its next scan needs no request.
	PrefetchSpans(prefixes []txn.Key)
	// Written returns the number and the size of the writes so far.
	Written() (keys, bytes int)
	// OverLimit reports whether an error says that a transaction is too large. It may be called after the run has
	// ended.
	OverLimit(error) bool
}

// Batch is one run of a transaction that handles many records.
type Batch struct {
	Tx    txn.Tx
	Limit int  // the most records that the run may handle
	Again bool // an earlier run has had a conflict
}

// Full reports whether the batch has written enough. REQUIRES: Tx is a BulkTx.
func (b Batch) Full() bool { return full(b.Tx.(BulkTx).Written()) }

func full(keys, bytes int) bool { return keys >= batchKeys || bytes >= batchBytes }

// Pace chooses the sizes of a series of batches. They grow while they commit at once. They shrink after a conflict, a
// delay, or an exceeded limit such as that on the ranges of a transaction. The zero value is ready, and it is safe for
// concurrent use.
type Pace struct{ limit atomic.Int64 }

// Run commits one batch, for which it may call f several times. f returns how many records it has handled, even if it
// fails. Run returns that number from the last call.
func (p *Pace) Run(ctx context.Context, run Runner, f func(Batch) (int, error)) (n int, err error) {
	size := cmp.Or(int(p.limit.Load()), firstBatch)
	for {
		var bulk BulkTx
		limit := size
		runs := 0
		begun := time.Now()
		err = run.Transact(ctx, func(tx txn.Tx) (err error) {
			// If a wrapper hides BulkTx, an exceeded limit cannot be recognized, so the batch must stay within all.
			if bulk, _ = tx.(BulkTx); bulk == nil {
				limit = min(limit, stepKeys)
			}
			// The second run reserves the key of the conflict, which is enough for one busy record. Later runs shrink.
			runs++
			if runs > 2 {
				limit = max(limit/4, 1)
			}
			n, err = f(Batch{tx, limit, runs > 1})
			return err
		})

		// Repeat a batch that was too large with half its records. Otherwise choose the size of the next batch.
		switch {
		case bulk != nil && bulk.OverLimit(err) && size > 1:
			size = max(cmp.Or(n, size)/2, 1)
			continue
		case runs > 1:
			size = max(size/2, min(size, stepKeys))
		case time.Since(begun) > slowBatch:
			size = max(size/2, min(size, firstBatch))
		case n > 0 && n < size/2: // the records are large or have many entries, so most were read in vain
			size -= size / 4
		default:
			size = min(size+size/4+1, BatchRecords)
		}
		p.limit.Store(int64(size))
		return n, err
	}
}

// PrefetchCopies reads the copies of the definition that apply to stored keys, in one round trip.
func (t *Table) PrefetchCopies(tx txn.Tx, keys []txn.Key) error {
	var copies []txn.Key
	for i := 0; t.Partitioned() && i < len(keys); i++ {
		partition, _, _ := t.spread().split(keys[i].Key)
		if key := t.copies.place(partition); partition != nil && len(key) <= maxKeyBytes {
			copies = append(copies, txn.Key{Keyspace: t.keyspace, Key: key})
		}
	}
	copies = slices.CompactFunc(copies, func(a, b txn.Key) bool { return string(a.Key) == string(b.Key) })
	_, err := tx.GetMany(copies...)
	return err
}

// UniquePrefixes returns the prefixes that a batch scans in unique indexes when it writes rows. It skips a row for
// which it gets an error, because the write of that row reports the error.
func (t *Table) UniquePrefixes(tx txn.Tx, rows []*Row) (prefixes []txn.Key) {
	for _, r := range rows {
		w, err := t.beginWithRow(tx, r)
		if err != nil {
			continue
		}

		for _, x := range w.live {
			if x.Unique && len(prefixes) < batchKeys {
				// A write checks only the entries that the stored record does not have.
				before := w.storedEntries(w.rowAt(w.key, w.before), x)
				existed := func(entry []byte) bool { return hasEntry(before, entry) }
				added := slices.DeleteFunc(w.storedEntries(r, x), existed)
				prefixes = x.appendPrefixes(prefixes, r, added)
			}
		}
	}
	return prefixes
}

// appendPrefixes appends the entries of a row without their primary key.
func (x *index) appendPrefixes(prefixes []txn.Key, r *Row, entries [][]byte) []txn.Key {
	for _, entry := range entries {
		prefixes = append(prefixes, txn.Key{Keyspace: x.entries.keyspace, Key: entry[:len(entry)-len(r.key)]})
	}
	return prefixes
}
