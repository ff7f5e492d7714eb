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
	// A batch ends with the record at which it reaches one of these bounds. Other writers of its keys wait for it, and it
	// has to commit within a second of its locks.
	BatchRecords = 1024
	batchKeys    = 4096
	batchBytes   = 512 << 10
	// A batch that takes longer than slowBatch is followed by a smaller one, down to the size of the first.
	slowBatch  = 2 * time.Second
	firstBatch = 256
)

// BulkTx is what the transaction of a client offers to a batch. None of it changes the result of the transaction.
type BulkTx interface {
	// AssumeAbsent lets gets of the keys find nothing, without a request. If one has a record, that is a conflict.
	AssumeAbsent(keys ...txn.Key) error
	// PrefetchSpans reads prefixes concurrently. The next scan of one with at most one record needs no request.
	PrefetchSpans(prefixes []txn.Key)
	// Written returns the number and the size of the writes so far.
	Written() (keys, bytes int)
	// OverLimit reports whether an error says that a transaction is too large. It also works after the run.
	OverLimit(error) bool
}

// Batch is one run of a transaction that handles many records.
type Batch struct {
	Tx    txn.Tx
	Limit int  // of its records
	Again bool // an earlier run has had a conflict
}

// Full reports whether the batch has written enough. REQUIRES: Tx is a BulkTx.
func (b Batch) Full() bool { return full(b.Tx.(BulkTx).Written()) }

func full(keys, bytes int) bool { return keys >= batchKeys || bytes >= batchBytes }

// Pace sizes a series of batches. They grow while they commit at once, and shrink after a conflict, a delay or an exceeded
// limit, such as that of the ranges of a transaction. The zero value is ready, and it is safe for concurrent use.
type Pace struct{ limit atomic.Int64 }

// Run commits one batch. f returns how many records it has taken on, also with an error, and Run returns that of the last run.
func (p *Pace) Run(ctx context.Context, run Runner, f func(Batch) (int, error)) (n int, err error) {
	for size := cmp.Or(int(p.limit.Load()), firstBatch); ; {
		var bulk BulkTx
		limit := size
		runs := 0
		begun := time.Now()
		err = run.Transact(ctx, func(tx txn.Tx) (err error) {
			if bulk, _ = tx.(BulkTx); bulk == nil { // a wrapper hides it, so the batch must be within all limits
				limit = min(limit, stepKeys)
			}
			runs++
			if runs > 2 { // the second run reserves the key of the conflict, which is enough for one busy record
				limit = max(limit/4, 1)
			}
			n, err = f(Batch{tx, limit, runs > 1})
			return err
		})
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
		if key := t.copies().place(partition); partition != nil && len(key) <= maxKeyBytes {
			copies = append(copies, txn.Key{Keyspace: t.keyspace, Key: key})
		}
	}
	_, err := tx.GetMany(slices.CompactFunc(copies, func(a, b txn.Key) bool { return string(a.Key) == string(b.Key) })...)
	return err
}

// UniquePrefixes returns the prefixes that a batch scans in unique indexes when it writes rows. The writes report errors.
func (t *Table) UniquePrefixes(tx txn.Tx, rows []*Row) (prefixes []txn.Key) {
	for _, r := range rows {
		w, err := t.beginWithRow(tx, r)
		for i := 0; err == nil && i < len(w.live) && len(prefixes) < batchKeys; i++ {
			if x := w.live[i]; x.Unique {
				before := w.storedEntries(w.rowAt(w.key, w.before), x)
				added := slices.DeleteFunc(w.storedEntries(r, x), func(entry []byte) bool { return hasEntry(before, entry) })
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
