package engine

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"maps"
	"time"

	"github.com/dgraph-io/badger/v4/table"
	"github.com/dgraph-io/badger/v4/y"

	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/raftstore/engine/internal/lsm"
)

// Erase implements Eraser. It waits for the iterators that use replaced files.
//
// Rule C22: An engine reports an erasure only after it has read its tables and found no dead entry left.
// It first moves all entries out of the memtables and level 0. Then it sweeps the levels from the top down: it reads
// each level in key order, and replaces every table that has dead entries. Compactions only move entries down, so they
// cannot move one to a level that the sweep has finished. A tombstone stays while a lower level has its key, and a
// second sweep removes it. Finally, the engine waits until the replaced files are durably deleted.
//
// Without it: Badger never compacts a table that no write overlaps, and an iterator keeps a replaced file on the disk.
//
// Tests: TestEraseLeavesNoTrace, TestEraseWaitsForIterators, TestErasePowerLoss in raftstore/engine.
func (b *Badger) Erase(ctx context.Context, seq ids.Seq, progress func(left int64)) error {
	if d := ids.Seq(b.discard.Load()); d < seq {
		return fmt.Errorf("engine: erase: sequence %d is above the discard sequence %d", seq, d)
	}
	if !b.hasRoomForFillers() {
		return ErrEraseInterrupted
	}
	if err := b.purge(ctx, seq, progress); err != nil {
		return err
	}

	// A file that is not in the tree is either replaced, or the output of a running flush or compaction. So wait until
	// each file that exists at this point has been deleted or is in the tree.
	files, err := tableFiles(b.dir)
	if err != nil {
		return err
	}
	return b.poll(ctx, func() (bool, error) {
		present, err := tableFiles(b.dir)
		if err != nil {
			return false, err
		}
		live := b.tables.pacer.tree.TableSizes()
		maps.DeleteFunc(files, func(id uint64, _ bool) bool { return !present[id] || live[id] > 0 })
		if len(files) > 0 {
			return false, nil
		}
		return true, fsync(b.dir)
	})
}

// sweeper removes the dead entries at or below seq from the tables. It replaces one table at a time within its level,
// because a compaction takes all tables that its input overlaps, which can be the whole store.
type sweeper struct {
	*Badger
	tree     *lsm.Tree
	seq      uint64
	progress func(left int64)

	clean      map[uint64]bool // tables that need not be read again
	unfinished bool            // the current sweep had to keep a tombstone
	written    int64           // bytes since the last pause
}

// A reserved table can hold up the compaction of level 0. So after each sweepSlice of work, a sweep releases its table
// and pauses for at least sweepPause, which is twice the interval at which Badger's compactors look for work.
const (
	sweepSlice = 500 * time.Millisecond
	sweepPause = 100 * time.Millisecond
)

// sweep removes the dead entries from the tables of one level, in key order.
func (s *sweeper) sweep(ctx context.Context, level int) error {
	defer s.tree.Release(level)
	var last *table.Table
	var began time.Time // of the current slice
	for {
		// Reserve the next table. If it has to be read, wait until no compaction uses it.
		var tb *table.Table
		err := s.poll(ctx, func() (free bool, _ error) {
			tb, free = s.tree.Reserve(level, last)
			return free || s.clean[tb.ID()], nil
		})
		if err != nil || tb == nil {
			return err
		}
		last = tb

		// A slice begins after its first wait, so that a busy level still gets a whole slice of work.
		began = cmp.Or(began, time.Now())
		if !s.clean[tb.ID()] {
			sieve := &lsm.Sieve{Tree: s.tree, Level: level, Table: tb, Version: s.seq, Discard: s.discard.Load}
			if err := s.sift(sieve); err != nil {
				return err
			}
		}

		// The slice also ends if its writes would take that long at the rate limit of compactions.
		worked := time.Since(began)
		paced := tablePause(s.written, s.tables.tuning.CompactionRate, 0)
		if max(worked, paced) >= sweepSlice {
			s.tree.Release(level)
			s.report()
			s.tables.pacer.sleep(max(sweepPause, paced-worked))
			began = time.Time{}
			s.written = 0
		}
	}
}

// report calls progress with the size of the tables that are not known to be clean.
func (s *sweeper) report() {
	left := int64(0)
	for id, size := range s.tree.TableSizes() {
		if !s.clean[id] {
			left += size
		}
	}
	s.progress(left)
}

// sift reads a table, and replaces it if it has a dead entry.
func (s *sweeper) sift(sieve *lsm.Sieve) (err error) {
	dead := false
	for _, dead = range sieve.All {
		if dead {
			break
		}
	}

	var copies []*table.Table
	if dead {
		copies, err = s.copyLive(sieve)
	}
	if sieve.Err != nil {
		err = s.damage.failRead(sieve.Damaged, sieve.Err)
	}
	if err != nil {
		for _, tb := range copies {
			_ = tb.DecrRef() // deletes the file; if that fails, the next open deletes it
		}
		return err
	}

	// A table that keeps a tombstone has to be read again by the next sweep.
	s.unfinished = s.unfinished || sieve.KeptTombstone
	for _, tb := range append(copies, sieve.Table) {
		s.clean[tb.ID()] = !sieve.KeptTombstone
	}
	if !dead {
		return nil
	}

	// The replacement may drop the newest version in the tables. The next open needs that version to recognize the
	// marks of flushed memtable logs as obsolete, so those marks are removed first.
	if err := s.stopOn(s.damage.report(s.synced.forget(s.tree.MaxVersion()))); err != nil {
		return err
	}
	return s.stopOn(s.tree.Replace(sieve.Level, sieve.Table, copies))
}

// copyLive writes the entries that are not dead to new tables. It writes several only if the table is larger than
// the current options allow.
func (s *sweeper) copyLive(sieve *lsm.Sieve) (copies []*table.Table, err error) {
	// A compressed table often exceeds the target size slightly, and cutting its copy would leave a tiny second file.
	oversized := sieve.Table.Size() > s.tables.tuning.TableBytes*9/8
	c := tableCopy{Builder: s.tree.NewBuilder(sieve.Table)}
	for e, dead := range sieve.All {
		if dead {
			continue
		}
		// A new table begins only at a new key, because all versions of a key must stay in one table.
		if oversized && c.ReachedCapacity() && !bytes.Equal(e.Key, y.ParseKey(c.lastKey)) {
			if copies, err = s.create(copies, c); err != nil {
				return copies, err
			}
			c = tableCopy{Builder: s.tree.NewBuilder(sieve.Table)}
		}
		c.lastKey = y.KeyWithTs(e.Key, e.Version)
		c.Add(c.lastKey, y.ValueStruct{Meta: e.Meta, Value: e.Value}, 0)
		c.records++
	}
	return s.create(copies, c)
}

// tableCopy is a table that copyLive is building.
type tableCopy struct {
	*table.Builder
	records uint64
	lastKey []byte
}

// create makes a table durable and appends it to copies, unless it is empty.
func (s *sweeper) create(copies []*table.Table, c tableCopy) ([]*table.Table, error) {
	defer c.Close()
	if c.records == 0 {
		c.Done() // ends the builder's goroutines
		return copies, nil
	}
	size := s.tables.tuning.TableBytes
	if s.tables.claim(size+spareBytes(size), s.tables.keep) != nil {
		c.Done()
		return copies, ErrEraseInterrupted
	}

	// The table watcher is told of the new file, or it could mistake it for a table that a compaction has lost.
	expected := s.tables.expect(c.records)
	tb, err := table.CreateTable(table.NewFilename(s.tree.NewID(), s.dir), c.Builder)
	if err != nil {
		return copies, s.stopOn(err)
	}
	s.tables.await(expected)
	s.written += tb.Size()
	return append(copies, tb), s.stopOn(fsync(s.dir))
}

// stopOn stops the engine if there is an error, and returns the engine's failure.
func (s *sweeper) stopOn(err error) error {
	if err != nil {
		s.log.fail(&BackgroundError{Err: fmt.Errorf("replace a table: %w", err)})
	}
	return s.log.failure()
}
