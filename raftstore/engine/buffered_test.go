package engine_test

import (
	"fmt"
	"math/rand"
	"path/filepath"
	"slices"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/raftstore/engine"
	"github.com/locuskv/locus/raftstore/engine/enginetest"
	"github.com/locuskv/locus/raftstore/engine/writebuffer"
)

// opener opens the engine in a directory.
type opener func(t testing.TB, dir string) engine.Engine

// openBuffered has tables that the model test fills often, and that its largest batches don't fit into.
func openBuffered(t testing.TB, dir string) engine.Engine {
	return writebuffer.New(openSmall(t, dir), 1<<20)
}

// withAndWithoutBuffer runs a test on Badger alone, and on Badger behind a write buffer.
func withAndWithoutBuffer(t *testing.T, test func(t *testing.T, open opener, buffered bool)) {
	t.Run("direct", func(t *testing.T) {
		test(t, func(t testing.TB, dir string) engine.Engine { return openSmall(t, dir) }, false)
	})
	t.Run("buffered", func(t *testing.T) { test(t, openBuffered, true) })
}

func TestBufferedConformance(t *testing.T) {
	t.Parallel()
	enginetest.Run(t, func(t *testing.T) engine.Engine {
		e := writebuffer.New(openSmall(t, t.TempDir()), 64<<10)
		t.Cleanup(func() { require.NoError(t, e.Close()) })
		return e
	})
}

// Rule E10 for a flush of the write buffer, in which the newest version is not that of the last key.
func TestOpenNamesADamagedFlush(t *testing.T) {
	t.Parallel()
	const header = 20
	dir := t.TempDir()
	e := openBuffered(t, dir)
	for seq := ids.Seq(1); seq <= 5; seq++ {
		apply(t, e, seq, put(fmt.Sprint(9-seq), "value"), del("gone"))
	}
	require.NoError(t, e.Sync())
	killed := copyDir(t, dir)
	require.NoError(t, e.Close())

	log := filepath.Join(killed, "00001.mem")
	for at := logEnd(t, log) - 1; at >= header; at -= 7 {
		flipBit(t, log, 8*at)
		requireRefused(t, smallBadger(killed), log)
		flipBit(t, log, 8*at)
	}
	e = openBuffered(t, killed)
	require.Len(t, contents(t, e, 5), 5)
	require.NoError(t, e.Close())
}

// Rule E5: a crash in the middle of a flush leaves parts of batches, and Undo takes them back.
func TestUndoAfterATornFlush(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	base := openSmall(t, dir)
	apply(t, base, 1, put("a", "1"), put("z", "1"))
	require.NoError(t, base.Sync())
	want := contents(t, base, 1)
	require.NoError(t, base.Load(slices.Values([]engine.Record{
		{Key: []byte("a"), Version: 2, Deleted: true},
		{Key: []byte("b"), Version: 3, Value: []byte("3")},
		{Key: []byte("c"), Version: 3, Value: []byte("3")},
		{Key: []byte("z"), Version: 2, Value: []byte("2")},
	})))
	killed := copyDir(t, dir)
	require.NoError(t, base.Close())

	log := filepath.Join(killed, "00001.mem")
	flipBit(t, log, 8*logEnd(t, log)-1)
	e := openBuffered(t, killed)
	require.Len(t, contents(t, e, 3), 2, "z, and only one of b and c")
	last, err := e.Undo(1)
	require.NoError(t, err)
	require.Equal(t, want, contents(t, e, last))
	require.NoError(t, e.Close())
}

// A batch should not repeat a key, but nothing refuses one that does. Replicas must still agree on its result, whether
// or not they have a write buffer, and whenever they flush it.
func TestTheLastWriteOfAKeyInABatchWins(t *testing.T) {
	t.Parallel()
	withAndWithoutBuffer(t, func(t *testing.T, open opener, _ bool) {
		e := open(t, t.TempDir())
		apply(t, e, 1, put("a", "1"), put("b", "1"), del("b"))
		require.Len(t, contents(t, e, 1), 1)
		require.NoError(t, e.Sync())
		require.Len(t, contents(t, e, 1), 1)
		require.NoError(t, e.Close())
	})
}

func TestLoadRefusesBeforeItWrites(t *testing.T) {
	t.Parallel()
	e := openSmall(t, t.TempDir())
	apply(t, e, 1, put("a", "1"))
	large := engine.Record{Key: []byte("b"), Value: make([]byte, e.Limits().MaxBatchBytes/2), Version: 2}
	load := func(second engine.Record) error { return e.Load(slices.Values([]engine.Record{large, second})) }
	require.ErrorAs(t, load(engine.Record{Key: []byte("c"), Version: 1}), new(*engine.SequenceError))
	require.ErrorAs(t, load(engine.Record{Key: []byte("c"), Value: large.Value, Version: 3}), new(*engine.LimitError))
	require.Len(t, contents(t, e, 3), 1)
	require.NoError(t, e.Close())
}

// BenchmarkWriteBuffer applies the entries of 64 ranges, and reads their records. It reports the CPU time of the whole
// process, which includes flushes.
func BenchmarkWriteBuffer(b *testing.B) {
	for _, shape := range []struct{ entries, puts, bytes int }{{16, 2, 138}, {1, 100, 138}, {1, 500, 1000}} {
		for _, buffered := range []bool{false, true} {
			b.Run(fmt.Sprintf("%+v/buffered=%t", shape, buffered), func(b *testing.B) {
				base, err := engine.OpenBadger(engine.BadgerOptions{Dir: b.TempDir()})
				require.NoError(b, err)
				var e engine.Engine = base
				if buffered {
					e = writebuffer.New(base, 16<<20)
				}
				value, written := engine.AppendValue(nil, make([]byte, shape.bytes), 1, 0), 0
				order := rand.New(rand.NewSource(1)).Perm(100_000)
				key := func(n int) []byte { return fmt.Appendf(nil, "d%016d", order[n%len(order)]) }
				reportCPU(b, "put", func() int {
					for written < b.N {
						batches := make([]engine.Batch, shape.entries)
						for i := range batches {
							seq := e.MaxSeq() + 1 + ids.Seq(i)
							ops := []engine.Op{{Key: []byte{'r', byte(seq % 64), 'a'}, Value: value[:60]}, {Key: []byte{'r', byte(seq % 64), 's'}, Value: value[:40]}}
							for range shape.puts {
								ops, written = append(ops, engine.Op{Key: key(written), Value: value}), written+1
							}
							batches[i] = engine.Batch{Seq: seq, Ops: ops}
						}
						require.NoError(b, e.Apply(batches))
					}
					return written
				})
				reportCPU(b, "get", func() int {
					for range b.N {
						_, _, _, err := e.Get(key(rand.Intn(written)), e.MaxSeq())
						require.NoError(b, err)
					}
					return b.N
				})
				reportCPU(b, "scanned", func() int {
					o := engine.ScanOptions{Seq: e.MaxSeq(), KeysOnly: true, Yield: func([]byte) bool { return true }}
					result, err := engine.ScanPacked(e, o)
					require.NoError(b, err)
					return int(result.Records)
				})
				require.NoError(b, e.Close())
			})
		}
	}
}

// reportCPU reports the CPU time of work, divided by its result.
func reportCPU(b *testing.B, unit string, work func() int) {
	used := func() int64 {
		var u syscall.Rusage
		require.NoError(b, syscall.Getrusage(syscall.RUSAGE_SELF, &u))
		return u.Utime.Nano() + u.Stime.Nano()
	}
	before, n := used(), work()
	b.ReportMetric(float64(used()-before)/float64(n), "cpu-ns/"+unit)
}
