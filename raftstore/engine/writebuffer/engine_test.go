package writebuffer

import (
	"cmp"
	"errors"
	"fmt"
	"iter"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/raftstore/engine"
	"github.com/locuskv/locus/raftstore/engine/enginetest"
)

// The tests with Badger as the base, including those of crashes and damage, are in package engine.

// tableOps is the capacity of the tables of a buffer with smallBuffer bytes.
const smallBuffer, tableOps = 16 << 10, 16

// steppedBase is an in-memory engine. If steps is not nil, Load receives from it before and after it writes, and fails
// if it receives an error.
type steppedBase struct {
	*engine.Memory
	steps chan error
	err   error
}

func newBase(steps chan error) *steppedBase {
	return &steppedBase{Memory: engine.NewMemory(engine.Limits{MaxBatchBytes: 2 << 20, MaxBatchOps: 5000}), steps: steps}
}

func (b *steppedBase) Pressure() float64      { return 0 }
func (b *steppedBase) Rewrite() (bool, error) { return true, b.Reclaim() }
func (b *steppedBase) Err() error             { return b.err }

func (b *steppedBase) step() error {
	if b.steps == nil {
		return nil
	}
	return <-b.steps
}

func (b *steppedBase) Load(versions iter.Seq[engine.Record]) error {
	if err := b.step(); err != nil {
		return err
	}
	var batches []engine.Batch
	for _, r := range slices.SortedFunc(versions, func(a, b engine.Record) int { return cmp.Compare(a.Version, b.Version) }) {
		if len(batches) == 0 || batches[len(batches)-1].Seq != r.Version {
			batches = append(batches, engine.Batch{Seq: r.Version})
		}
		last := &batches[len(batches)-1]
		last.Ops = append(last.Ops, engine.Op{Key: r.Key, Value: r.Value, Delete: r.Deleted})
	}
	return errors.Join(b.Apply(batches), b.step())
}

func put(e engine.Engine, key string) error {
	seq := e.MaxSeq() + 1
	return e.Apply([]engine.Batch{{Seq: seq, Ops: []engine.Op{{Key: []byte(key), Value: fmt.Append(nil, seq)}}}})
}

func TestConformance(t *testing.T) {
	for _, memory := range []int64{0, smallBuffer, 1 << 20} {
		t.Run(fmt.Sprint(memory), func(t *testing.T) {
			enginetest.Run(t, func(t *testing.T) engine.Engine {
				e := New(newBase(nil), memory)
				t.Cleanup(func() { require.NoError(t, e.Close()) })
				return e
			})
		})
	}
}

// readAll lists what gets, iterators and Versions return at a sequence.
func readAll(t *testing.T, e engine.Engine, seq ids.Seq) (out []string) {
	for key := byte('a'); key <= 'z'; key++ {
		out = append(out, fmt.Sprint(e.Get([]byte{key}, seq)))
	}
	span := keys.Span{Start: []byte("b"), End: []byte("s")}
	for _, o := range []engine.IterOptions{{}, {Reverse: true}, {Span: span, Tombstones: true, Since: seq / 2}} {
		o.Seq = seq
		it := e.NewIterator(o)
		for ; it.Valid(); it.Next() {
			out = append(out, fmt.Sprint(it.Record()))
		}
		require.NoError(t, it.Err())
		out = append(out, fmt.Sprint(it.Later()))
		it.Close()
	}
	require.NoError(t, e.Versions(span, seq/2, seq, func(r engine.Record) bool {
		out = append(out, fmt.Sprint(r))
		return true
	}))
	return out
}

// Rule E12: reads find each version once, whether it is in a table, in the base, or in both.
func TestReadsAtEveryStageOfAFlush(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		steps, rng := make(chan error, 2), rand.New(rand.NewPCG(1, 1))
		e, want := New(newBase(steps), smallBuffer), engine.NewMemory(engine.Limits{})
		steps <- nil // the first flush goes through
		steps <- nil
		for seq := ids.Seq(1); seq <= 3*tableOps; seq++ {
			op := engine.Op{Key: []byte{byte('a' + rng.IntN(20))}, Delete: rng.IntN(4) == 0}
			if !op.Delete {
				op.Value = fmt.Append(nil, seq)
			}
			batches := []engine.Batch{{Seq: seq, Ops: []engine.Op{op}}}
			require.NoError(t, errors.Join(e.Apply(batches), want.Apply(batches)))
		}
		for _, inBase := range []ids.Seq{tableOps, 2 * tableOps, 2 * tableOps} {
			synctest.Wait()
			require.Equal(t, inBase, e.base.MaxSeq())
			for seq := range e.MaxSeq() + 1 {
				require.Equal(t, readAll(t, want, seq), readAll(t, e, seq), "at sequence %d", seq)
			}
			steps <- nil
		}
	})
}

// A version in the base that is too new for the reader must be reported between the keys around it, although the base's
// iterator has passed it earlier. Otherwise the scan cache would serve that part of the span to newer readers.
func TestLaterIsReportedWhereTheVersionIs(t *testing.T) {
	older, table := engine.NewMemory(engine.Limits{}), newTable(capacity{bytes: 100, ops: 3}, 0)
	table.add(&engine.Batch{Seq: 1, Ops: []engine.Op{{Key: []byte("a")}, {Key: []byte("b")}, {Key: []byte("d")}}})
	require.NoError(t, older.Apply([]engine.Batch{{Seq: 2, Ops: []engine.Op{{Key: []byte("c")}}}}))
	o := engine.IterOptions{Seq: 1, Tombstones: true}
	it := newIterator(table, older.NewIterator(o), o)
	defer it.Close()
	it.Next()
	it.Later()
	it.Next()
	require.Equal(t, "d", string(it.Key()))
	require.EqualValues(t, 2, it.Later())
}

func TestAStalledFlushHoldsUpApplyAndSync(t *testing.T) {
	for _, outcome := range []error{nil, errors.New("the disk has failed")} {
		synctest.Test(t, func(t *testing.T) {
			base := newBase(make(chan error))
			e := New(base, smallBuffer)
			for range 2 * tableOps {
				require.NoError(t, put(e, "a"))
			}
			results := make(chan error, 2)
			go func() { results <- put(e, "a") }()
			go func() { results <- e.Sync() }()
			synctest.Wait()
			require.Empty(t, results)

			base.steps <- outcome
			close(base.steps)
			require.ErrorIs(t, <-results, outcome)
			require.ErrorIs(t, <-results, outcome)
			require.Equal(t, outcome == nil, base.Durable() >= 2*tableOps)
			value, _, _, err := e.Get([]byte("a"), 1)
			require.NoError(t, err)
			require.Equal(t, "1", string(value))
			require.ErrorIs(t, put(e, "a"), outcome)
			require.ErrorIs(t, e.Close(), outcome)
		})
	}
}

func TestReadsAndSyncsDuringWrites(t *testing.T) {
	const last = 500
	base := newBase(nil)
	e := New(base, 4*smallBuffer)
	var wg sync.WaitGroup
	written := make(chan ids.Seq)
	for _, reverse := range []bool{false, true} {
		wg.Go(func() {
			for seq := range written {
				it, n := e.NewIterator(engine.IterOptions{Seq: seq, Reverse: reverse}), ids.Seq(0)
				for ; it.Valid(); it.Next() {
					n++
				}
				it.Close()
				assert.Equal(t, seq, n)
				if seq%100 == 0 {
					assert.NoError(t, e.Sync())
					assert.GreaterOrEqual(t, base.Durable(), seq)
				}
			}
		})
	}
	for _, n := range rand.New(rand.NewPCG(1, 1)).Perm(last) {
		assert.NoError(t, put(e, fmt.Sprint(n)))
		written <- e.MaxSeq()
	}
	close(written)
	wg.Wait()
	require.NoError(t, e.Close())
}

// Rule E9 holds for operations that need only the buffer.
func TestNothingSucceedsAfterTheBaseHasFailed(t *testing.T) {
	base := newBase(nil)
	e := New(base, smallBuffer)
	require.NoError(t, put(e, "a"))
	base.err = engine.ErrCorrupt
	_, _, _, err := e.Get([]byte("a"), 1)
	require.ErrorIs(t, err, engine.ErrCorrupt)
	require.ErrorIs(t, e.Versions(keys.Span{}, 0, 1, func(engine.Record) bool { return true }), engine.ErrCorrupt)
	require.ErrorIs(t, put(e, "b"), engine.ErrCorrupt)
}

func TestASpanWithoutBufferedKeysIsReadFromTheBase(t *testing.T) {
	e := New(newBase(nil), smallBuffer)
	require.NoError(t, errors.Join(put(e, "a"), put(e, "c")))
	it := e.NewIterator(engine.IterOptions{Span: keys.Span{Start: []byte("b"), End: []byte("c")}, Seq: 2})
	defer it.Close()
	require.IsNotType(t, &iterator{}, it)
}
