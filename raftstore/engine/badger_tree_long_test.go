//go:build integration || long

package engine

import (
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
)

// grownTree returns an engine with treeRecords records of 1 kB in tables of some 250 records, all in the last level.
func grownTree(t *testing.T) *Badger {
	t.Helper()
	t.Parallel()
	e, err := OpenBadger(BadgerOptions{
		Dir: t.TempDir(), MemTableBytes: 4 << 20, MinBatchBytes: 512 << 10, Tuning: Tuning{TableBytes: treeTableBytes, Level0Tables: 20, BaseMemTables: 2},
	})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, e.Close()) })
	writeEvery(t, e, 1, treeRecords, false)
	e.SetDiscard(e.MaxSeq())
	sink(t, e)
	require.Greater(t, len(e.tables.pacer.tree.TableIDs(e.lastLevel())), 150*treeRecords/40_000)
	return e
}

// sink moves everything to the last level.
func sink(t *testing.T, e *Badger) {
	t.Helper()
	require.NoError(t, e.flush(t.Context()))
	e.tables.pacer.tree.Pad(e.lastLevel(), 1)
	defer e.tables.pacer.tree.Pad(e.lastLevel(), -1)
	require.NoError(t, e.Reclaim())
}

func writeEvery(t *testing.T, e *Badger, step, end int, remove bool) {
	t.Helper()
	var ops []Op
	for i, value := 0, make([]byte, 1000); i < end; i += step {
		if ops = append(ops, Op{Key: treeKey(i), Value: value, Delete: remove}); len(ops) == 200 || i+step >= end {
			require.NoError(t, e.Apply([]Batch{{Seq: e.MaxSeq() + 1, Ops: ops}}))
			ops = nil
		}
	}
}

func countKeys(t *testing.T, e *Badger, o IterOptions) (n int) {
	t.Helper()
	it := e.NewIterator(o)
	defer it.Close()
	for ; it.Valid(); it.Next() {
		n++
	}
	require.NoError(t, it.Err())
	return n
}

// TestRewriteTakesSmallSteps: no compaction takes the whole last level. The tombstones have reached that
// level while they were still needed, so no ordinary compaction would drop them.
func TestRewriteTakesSmallSteps(t *testing.T) {
	e := grownTree(t)
	before := e.MaxSeq()
	writeEvery(t, e, 2, treeRecords, true)
	sink(t, e)
	require.Equal(t, treeRecords, countKeys(t, e, IterOptions{Seq: before}), "versions above the discard sequence stay")
	size := e.Size()

	var largest, leaked atomic.Int64
	last, onTable := e.MaxSeq(), e.log.onTable
	e.log.onTable = func(compactor int, records, skipped uint64) {
		if in := e.tables.pacer.tree.Inputs().Bytes; in > largest.Load() {
			largest.Store(in)
			if err := e.Versions(keys.Span{}, last, ids.Seq(1<<62), func(Record) bool { return leaked.Add(1) == 0 }); err != nil {
				t.Error(err)
			}
		}
		onTable(compactor, records, skipped)
	}
	e.SetDiscard(last)
	rewrite(t, e)
	require.Less(t, largest.Load(), size/10)
	require.Zero(t, leaked.Load(), "a change feed must not see fillers")
	require.Less(t, e.Size(), size*6/10)
	require.Equal(t, last, e.MaxSeq())
	require.Equal(t, treeRecords/2, countKeys(t, e, IterOptions{Span: keys.Span{Start: []byte("d"), End: []byte("e")}, Seq: last, Tombstones: true}))
}

// TestRewriteEndsUnderWrites: it completes while many memtables are filled, and loses none of their writes.
func TestRewriteEndsUnderWrites(t *testing.T) {
	e := grownTree(t)
	writeEvery(t, e, 1, treeRecords, true)
	e.SetDiscard(e.MaxSeq())
	var ended atomic.Bool
	go func() {
		defer ended.Store(true)
		if complete, err := e.Rewrite(); !complete {
			t.Error("incomplete:", err)
		}
	}()
	for first := true; first || !ended.Load(); first = false {
		writeEvery(t, e, 1, 200, false)
		e.SetDiscard(e.MaxSeq())
		time.Sleep(10 * time.Millisecond) // up to five memtables a second
	}
	require.Equal(t, 200, countKeys(t, e, IterOptions{Seq: e.MaxSeq()}))
	require.Less(t, e.tables.pacer.tree.Levels()[e.lastLevel()].Size, int64(10<<20*treeRecords/40_000))
}

// TestReadAheadIsForScans asks the kernel which mappings have read-ahead.
func TestReadAheadIsForScans(t *testing.T) {
	if _, err := os.Stat("/proc/self/smaps"); err != nil {
		t.Skip(err)
	}
	e := grownTree(t)
	withReadAhead := func() (n int) {
		smaps, err := os.ReadFile("/proc/self/smaps")
		require.NoError(t, err)
		for _, mapping := range strings.Split(string(smaps), e.dir+"/")[1:] {
			head, flags, _ := strings.Cut(mapping, "VmFlags:")
			flags, _, _ = strings.Cut(flags, "\n")
			if strings.Contains(head, ".sst\n") && !strings.Contains(flags, " rr") {
				n++
			}
		}
		return n
	}
	none := func() bool { return withReadAhead() == 0 }
	require.Eventually(t, none, time.Minute, 100*time.Millisecond)
	countKeys(t, e, IterOptions{Seq: e.MaxSeq(), Span: keys.Span{Start: treeKey(100), End: treeKey(110)}})
	require.True(t, none(), "a short scan")
	// The advice lasts for a second only, so it is counted in short scans, of which each crosses several tables.
	for i := 0; i < treeRecords; i += treeRecords / 4 {
		require.Eventually(t, func() bool {
			countKeys(t, e, IterOptions{Seq: e.MaxSeq(), Span: keys.Span{Start: treeKey(i), End: treeKey(i + 2000)}})
			return withReadAhead() >= 6 // of eight tables
		}, time.Minute, 100*time.Millisecond)
		require.Eventually(t, none, time.Minute, 100*time.Millisecond)
	}
}

// TestPressureComesBeforeTheStall: while compactions make no progress, pressure rises step by step and is full while Apply
// still returns.
func TestPressureComesBeforeTheStall(t *testing.T) {
	t.Parallel()
	e, err := OpenBadger(BadgerOptions{Dir: t.TempDir(), MemTableBytes: 4 << 20, MinBatchBytes: 512 << 10})
	require.NoError(t, err)
	defer func() { require.NoError(t, e.Close()) }()
	e.tables.turn.Lock()
	defer e.tables.turn.Unlock()
	seen := map[float64]bool{}
	for e.Pressure() < 1 {
		writeEvery(t, e, 1, 1000, false)
		require.NoError(t, e.poll(t.Context(), func() (bool, error) { return e.Flushed(e.Memtable()) }))
		e.tables.pacer.refresh()
		seen[e.Pressure()] = true
	}
	require.Greater(t, len(seen), 8)
	require.Less(t, e.CompactionStats().Level0Tables, e.db.Opts().NumLevelZeroTablesStall)
}
