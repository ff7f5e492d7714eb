package engine

import (
	"errors"
	"fmt"
	"iter"
	"strconv"

	"github.com/dgraph-io/badger/v4"
	"github.com/dgraph-io/badger/v4/pb"

	"github.com/locuskv/locus/raftstore/engine/internal/memlog"
)

// Load writes the versions of many batches at once. If they are sorted by key, that costs much less than Apply. A crash
// before the next Sync keeps any subset of them. Load must not run at the same time as Apply.
//
// The versions must be above MaxSeq, come from batches that CheckBatches accepts, and together fit within Limits. Their
// keys and values must not change until Load returns.
//
// Invariant: all versions go into one memtable, because they are one request to Badger's writer. Memtables therefore
// remain ordered by sequence, which compactions and the checks of their logs rely on. One of the newest versions is
// written last, as a transaction. So a log that has a transaction also has all of its records with lower sequences.
func (b *Badger) Load(versions iter.Seq[Record]) error {
	if err := b.log.failure(); err != nil {
		return err
	}
	var (
		loader     = b.db.NewKVLoader(1) // unlike a transaction, it keeps the order of its records
		last       = b.MaxSeq()
		newest     Record
		bytes, ops int64
	)
	for r := range versions {
		bytes, ops = bytes+int64(len(r.Key)+len(r.Value))+OpOverhead, ops+1
		if r.Version <= last {
			return &SequenceError{Seq: r.Version, Last: last}
		}
		if err := b.limits.check(r.Version, bytes, ops); err != nil {
			return err
		}
		if r.Version > newest.Version {
			r, newest = newest, r
		}
		if r.Version == 0 {
			continue
		}
		if err := addRecord(loader, r, 0); err != nil {
			return fmt.Errorf("engine: load: %w", err)
		}
	}
	if ops == 0 {
		return nil
	}
	b.writing.Lock()
	defer b.writing.Unlock()
	if err := b.logs.ensureSpace(bytes + ops*opMemory); err != nil {
		return err
	}
	if err := b.finishLoad(loader, newest); err != nil {
		return fmt.Errorf("engine: load: %w", err)
	}
	b.synced.written(b.logs.active, uint64(newest.Version))
	b.maxSeq.Store(uint64(newest.Version))
	return nil
}

// finishLoad adds a transaction with one record, and writes all that the loader has. REQUIRES: b.writing.
func (b *Badger) finishLoad(loader *badger.KVLoader, r Record) error {
	end := Record{Key: []byte(memlog.EndKey), Value: strconv.AppendUint(nil, uint64(r.Version), 10), Version: r.Version}
	if err := errors.Join(addRecord(loader, r, memlog.InTransaction), addRecord(loader, end, memlog.EndsTransaction)); err != nil {
		return err
	}
	written := make(chan error, 1)
	go func() { written <- loader.Finish() }()
	select {
	case err := <-written:
		return err
	case <-b.log.failed:
		// The write may be waiting for a flush that has failed and is not retried.
		return b.log.failure()
	}
}

func addRecord(loader *badger.KVLoader, r Record, flags byte) error {
	if r.Deleted {
		flags |= memlog.Tombstone
	}
	return loader.Set(&pb.KV{Key: r.Key, Value: r.Value, Version: uint64(r.Version), Meta: []byte{flags}})
}
