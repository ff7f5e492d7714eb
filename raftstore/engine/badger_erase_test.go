//go:build integration || long

package engine

import (
	"bytes"
	"context"
	"crypto/sha256"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/dgraph-io/badger/v4/table"
	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
)

// erasable is an engine that has three sorted levels at some 50 MB, and a model of its contents.
type erasable struct {
	*Badger
	t       *testing.T
	options BadgerOptions
	values  map[string]string // the mark of each key's value
	puts    int
}

func newErasable(t *testing.T) *erasable {
	t.Parallel()
	return openErasable(t, t.TempDir())
}

func openErasable(t *testing.T, dir string) *erasable {
	e := &erasable{t: t, values: map[string]string{}, options: BadgerOptions{
		Dir: dir, MemTableBytes: 4 << 20, MinBatchBytes: 512 << 10,
		Tuning: Tuning{TableBytes: 512 << 10, Level0Tables: 2, BaseMemTables: 1},
	}}
	e.reopen()
	t.Cleanup(func() { require.NoError(t, e.Close()) })
	return e
}

func (e *erasable) reopen() {
	if e.Badger != nil {
		require.NoError(e.t, e.Close())
	}
	opened, err := OpenBadger(e.options)
	require.NoError(e.t, err)
	e.Badger = opened
}

const markPrefix, markLen = "MARK", 20

func mark(of ...any) string {
	return fmt.Sprintf("%s%x", markPrefix, sha256.Sum256(fmt.Append(nil, of...)))[:markLen]
}

// write puts or deletes the keys with these numbers. A key's mark follows its number, so that no other key shares it as a prefix.
func (e *erasable) write(remove bool, numbers ...int) {
	for part := range slices.Chunk(numbers, 200) {
		var ops []Op
		for _, n := range part {
			op := Op{Key: append(treeKey(n), mark("key", n)...), Delete: remove}
			delete(e.values, string(op.Key))
			if !remove {
				e.puts++
				e.values[string(op.Key)] = mark("value", e.puts)
				op.Value = append([]byte(mark("value", e.puts)), make([]byte, 1000)...)
			}
			ops = append(ops, op)
		}
		require.NoError(e.t, e.Apply([]Batch{{Seq: e.MaxSeq() + 1, Ops: ops}}))
	}
}

func numbers(from, to, step int) (all []int) {
	for ; from < to; from += step {
		all = append(all, from)
	}
	return all
}

func (e *erasable) erase(ctx context.Context, seq ids.Seq) error {
	e.SetDiscard(seq)
	return e.Erase(ctx, seq, func(int64) {})
}

// traces counts the marks in all files that none of the states has.
func (e *erasable) traces(states ...map[string]string) (n int) {
	live := map[string]bool{}
	for _, state := range states {
		for key, value := range state {
			live[key[len(key)-markLen:]], live[value] = true, true
		}
	}
	files, err := os.ReadDir(e.dir)
	require.NoError(e.t, err)
	for _, f := range files {
		content, err := os.ReadFile(filepath.Join(e.dir, f.Name()))
		if !os.IsNotExist(err) {
			require.NoError(e.t, err)
		}
		for _, rest := range bytes.Split(content, []byte(markPrefix))[1:] {
			// A file that is being written or deleted can end within a mark.
			if end := markLen - len(markPrefix); len(rest) >= end && !slices.Contains(rest[:end], 0) && !live[markPrefix+string(rest[:end])] {
				n++
			}
		}
	}
	return n
}

func (e *erasable) requireState(seq ids.Seq, want map[string]string) {
	e.t.Helper()
	it := e.NewIterator(IterOptions{Seq: seq, Span: keys.Span{Start: []byte("d"), End: []byte("e")}})
	defer it.Close()
	got := map[string]string{}
	for ; it.Valid(); it.Next() {
		if bytes.Contains(it.Key(), []byte(markPrefix)) {
			got[string(it.Key())] = string(it.Value()[:markLen])
		}
	}
	require.NoError(e.t, it.Err())
	require.True(e.t, maps.Equal(want, got), "at sequence %d: %d records, want %d", seq, len(got), len(want))
}

// TestEraseLeavesNoTrace: a random history lies in all levels, and other writes between its keys keep the compactors busy.
func TestEraseLeavesNoTrace(t *testing.T) {
	const records = 40_000
	e, seed := newErasable(t), rand.Uint64()
	t.Log("seed", seed)
	random := rand.New(rand.NewPCG(seed, 0))
	e.write(false, numbers(0, records, 1)...)
	for range 2 {
		for range 30 {
			from := random.IntN(records)
			e.write(random.IntN(3) == 0, numbers(from, from+random.IntN(5000), 1+random.IntN(8))...)
		}
		seq, state := e.MaxSeq(), maps.Clone(e.values)
		e.write(false, numbers(0, records, 50)...)
		e.write(true, numbers(1, records, 50)...)
		require.Positive(t, e.traces(state, e.values))
		named := map[string]string{} // a tombstone above seq has its key
		for _, n := range numbers(1, records, 50) {
			named[mark("key", n)] = ""
		}

		ended := make(chan error, 1)
		began := time.Now()
		slowest := time.Duration(0)
		go func() { ended <- e.erase(t.Context(), seq) }()
		for ; len(ended) == 0; time.Sleep(10 * time.Millisecond) {
			var ops []Op
			for _, n := range numbers(random.IntN(500), records, 500) {
				ops = append(ops, Op{Key: append(treeKey(n), '+'), Value: make([]byte, 1000)})
			}
			at := time.Now()
			require.NoError(t, e.Apply([]Batch{{Seq: e.MaxSeq() + 1, Ops: ops}}))
			slowest = max(slowest, time.Since(at))
		}
		require.NoError(t, <-ended)
		t.Logf("erased in %v beside %d batches, of which the slowest took %v", time.Since(began), e.MaxSeq()-seq, slowest)
		for range 2 {
			require.Zero(t, e.traces(state, e.values, named))
			e.requireState(seq, state)
			e.requireState(e.MaxSeq(), e.values)
			e.reopen()
		}
	}
}

func TestEraseWaitsForIterators(t *testing.T) {
	for _, pinned := range []string{"memtable", "table"} {
		t.Run(pinned, func(t *testing.T) {
			e := newErasable(t)
			require.NoError(t, e.erase(t.Context(), 0), "an empty store")
			e.write(false, 1, 2, 3)
			e.write(true, 2)
			seq := e.MaxSeq()
			e.SetDiscard(seq)
			// An iterator that is opened during the compaction of level 0 has the old table, but not the old memtable.
			opened := make(chan Iterator, 1)
			open := sync.OnceFunc(func() { opened <- e.NewIterator(IterOptions{Seq: seq}) })
			AfterEachTable(e.Badger, open)
			if pinned == "memtable" {
				open()
			}
			ended := make(chan error, 1)
			go func() { ended <- e.erase(t.Context(), seq) }()
			it := <-opened
			time.Sleep(time.Second)
			early, traces := len(ended), e.traces(e.values)
			it.Close()
			require.NoError(t, <-ended)
			require.Zero(t, early)
			require.Positive(t, traces)
			require.Zero(t, e.traces(e.values))
		})
	}
}

// coldErasable returns an engine whose last level is so large that level 0 is compacted into another one.
func coldErasable(t *testing.T) *erasable {
	e := newErasable(t)
	e.write(false, numbers(0, 10_000, 1)...)
	e.SetDiscard(e.MaxSeq())
	sink(t, e.Badger)
	return e
}

// TestEraseFindsWhatADroppedVersionReplaced: the compaction of level 0 drops the tombstone, so that the old value seems to be
// the current one at seq. Only its own table is rewritten.
func TestEraseFindsWhatADroppedVersionReplaced(t *testing.T) {
	e := coldErasable(t)
	before := e.tables.pacer.tree.TableIDs(e.lastLevel())
	e.write(true, 5000)
	seq := e.MaxSeq()
	e.write(false, 5000)
	e.SetDiscard(e.MaxSeq())
	require.NoError(t, e.erase(t.Context(), seq))
	require.Zero(t, e.traces(e.values))
	require.Len(t, slices.DeleteFunc(before, func(id uint64) bool { return !e.Compacted(t, id) }), 1)
	require.ErrorContains(t, e.Erase(t.Context(), e.MaxSeq()+1, nil), "above the discard sequence")
}

// TestEraseResumes: Close interrupts it, no deleted record returns, and finished tables are not written again.
func TestEraseResumes(t *testing.T) {
	e := coldErasable(t)
	e.write(true, numbers(0, 10_000, 10)...)
	e.options.Tuning.CompactionRate = 4 << 20
	e.reopen()
	seq, tree := e.MaxSeq(), e.tables.pacer.tree
	e.SetDiscard(seq)
	old, ended := tree.TableIDs(e.lastLevel()), make(chan error, 1)
	var first atomic.Int64
	begun := make(chan struct{})
	await := sync.OnceFunc(func() {
		close(begun)
		<-e.reclaimEnds
	})
	go func() {
		ended <- e.Erase(t.Context(), seq, func(left int64) {
			first.CompareAndSwap(0, left)
			if left < first.Load()*3/4 {
				await()
			}
		})
	}()
	<-begun
	finished := slices.DeleteFunc(tree.TableIDs(e.lastLevel()), func(id uint64) bool { return slices.Contains(old, id) })
	e.options.Tuning.TableBytes /= 4 // the other tables are split
	e.reopen()
	require.ErrorIs(t, <-ended, ErrEraseInterrupted)
	require.NotEmpty(t, finished)
	require.Positive(t, e.traces(e.values))
	e.requireState(seq, e.values)

	cancelled, cancel := context.WithCancel(t.Context())
	cancel()
	require.ErrorIs(t, e.erase(cancelled, seq), ErrEraseInterrupted)
	require.NoError(t, e.erase(t.Context(), seq))
	require.Subset(t, e.tables.pacer.tree.TableIDs(e.lastLevel()), finished)
	require.Greater(t, len(e.tables.pacer.tree.TableIDs(e.lastLevel())), 2*len(old))
	require.Zero(t, e.traces(e.values))
	require.Zero(t, e.Claims())
	remembered := reflect.ValueOf(e.db).Elem().FieldByName("manifest").Elem().FieldByName("manifest").FieldByName("Tables")
	live := e.tables.pacer.tree.TableSizes()
	require.Equal(t, len(live), remembered.Len(), "Badger rewrites the MANIFEST from its copy in memory")
	for id := range remembered.Seq() {
		require.Contains(t, live, id.Uint())
	}
	e.reopen()
	e.requireState(seq, e.values)
}

// TestEraseKeepsADamagedTable: the dead entry comes before the damage, so the copy has begun when the damage is found.
func TestEraseKeepsADamagedTable(t *testing.T) {
	e := coldErasable(t)
	e.hooks.stopScrub()
	e.write(true, 0)
	id := e.tables.pacer.tree.TableIDs(e.lastLevel())[0]
	f, err := os.OpenFile(table.NewFilename(id, e.dir), os.O_WRONLY, 0)
	require.NoError(t, err)
	_, err = f.WriteAt([]byte("damage"), 100<<10)
	require.NoError(t, err)
	require.NoError(t, f.Close())
	require.ErrorIs(t, e.erase(t.Context(), e.MaxSeq()), ErrCorrupt)
	require.False(t, e.Compacted(t, id))
	require.ErrorIs(t, e.Close(), ErrCorrupt)
}

// TestEraseAcrossCodecs: each erasure replaces all tables. Compressed files cannot be searched, so their entries are counted.
func TestEraseAcrossCodecs(t *testing.T) {
	e := coldErasable(t)
	for i, codec := range []Compression{Zstd, Snappy, NoCompression} {
		e.options.Compression = codec
		e.reopen()
		e.write(true, numbers(i, 10_000, 4)...)
		e.write(false, 10_000) // keeps MaxSeq from falling at the next open
		require.NoError(t, e.erase(t.Context(), e.MaxSeq()))
		require.Less(t, e.tables.pacer.tree.Levels()[e.lastLevel()].Size, int64(2<<20), "an erasure decompresses nothing")
		e.requireState(e.MaxSeq(), e.values)
		entries := 0
		for _, tb := range e.db.Tables() {
			entries += int(tb.KeyCount)
		}
		require.Equal(t, len(e.values), entries)
	}
}

// TestEraseLetsLevel0BeCompacted: the sweep pauses in the level that receives level 0, and the new writes span all of its keys.
func TestEraseLetsLevel0BeCompacted(t *testing.T) {
	e := coldErasable(t)
	e.options.Tuning.BaseMemTables, e.options.Tuning.CompactionRate = 2, 1<<20
	e.reopen()
	e.write(false, numbers(0, 10_000, 10)...)
	e.write(true, numbers(1, 10_000, 10)...)
	e.SetDiscard(e.MaxSeq())
	tree, compacted := e.tables.pacer.tree, false
	var base []uint64
	require.NoError(t, e.Erase(t.Context(), e.MaxSeq(), func(left int64) {
		now := tree.TableIDs(e.lastLevel() - 1)
		if base == nil {
			base = now
		} else if !compacted && left > 0 && !slices.Equal(base, now) {
			require.NoError(t, e.flush(t.Context()))
			require.NoError(t, e.flush(t.Context()))
			require.Eventually(t, func() bool { return len(tree.TableIDs(0)) == 0 }, 30*time.Second, 20*time.Millisecond)
			compacted = true
		}
	}))
	require.True(t, compacted)
	require.Zero(t, e.traces(e.values))
}

// EraseWithPowerLosses cuts the power at several points of an erasure, and right after its end. The disk keeps nothing of
// what is written between freeze and cut.
func EraseWithPowerLosses(t *testing.T, dir string, freeze, cut func()) {
	e := openErasable(t, dir)
	e.write(false, numbers(0, 10_000, 1)...)
	e.SetDiscard(e.MaxSeq())
	sink(t, e.Badger)
	e.write(true, numbers(0, 10_000, 10)...)
	seq := e.MaxSeq()
	require.NoError(t, e.Sync())
	for events, erased := uint64(1), false; !erased; events += 3 { // a table has two events, so the cuts alternate
		ended := make(chan error, 1)
		go func() { ended <- e.erase(t.Context(), seq) }()
		for len(ended) == 0 && e.tables.events.Load() < events {
			time.Sleep(time.Millisecond)
		}
		returned := len(ended) > 0
		freeze()
		require.NoError(t, e.Close())
		if err := <-ended; err != nil {
			require.ErrorIs(t, err, ErrEraseInterrupted)
		} else {
			erased = returned
		}
		cut()
		e.reopen()
		e.requireState(seq, e.values)
		t.Logf("a cut after %d events leaves %d traces", events, e.traces(e.values))
	}
	require.Zero(t, e.traces(e.values))
}

// TestEraseKeepsTablesWhole: compressed tables exceed their target size by chance, for which a slightly lower target stands
// here. If their copies were cut at the target, each of them would leave a tiny second file.
func TestEraseKeepsTablesWhole(t *testing.T) {
	e := coldErasable(t)
	tablesAfterErasure := func(first int, tableBytes int64) int {
		e.options.Tuning.TableBytes = tableBytes
		e.reopen()
		e.write(true, numbers(first, 10_000, 200)...)
		e.write(false, 10_000) // keeps MaxSeq from falling at the next open
		require.NoError(t, e.erase(t.Context(), e.MaxSeq()))
		return len(e.tables.pacer.tree.TableIDs(e.lastLevel()))
	}
	before := len(e.tables.pacer.tree.TableIDs(e.lastLevel()))
	require.Equal(t, before, tablesAfterErasure(0, 480<<10))
	require.Greater(t, tablesAfterErasure(1, 256<<10), before, "much larger tables are cut")
}
