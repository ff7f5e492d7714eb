package tail

import (
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/raftstore/internal/entry"
)

// randomKey returns a short key of few letters, so that keys are often prefixes and neighbours of each other.
func randomKey(rng *rand.Rand) []byte {
	key := make([]byte, 1+rng.IntN(3))
	for i := range key {
		key[i] = []byte{0, 1, 0xfe, 0xff}[rng.IntN(4)]
	}
	return key
}

func randomSpan(rng *rand.Rand) keys.Span {
	for {
		key := randomKey(rng)
		span := []keys.Span{keys.KeySpan(key), keys.PrefixSpan(key), {Start: key, End: randomKey(rng)}, {Start: key}}[rng.IntN(4)]
		if !span.Empty() {
			return span
		}
	}
}

func entryAt(ts hlc.Timestamp, written ...[]byte) Entry {
	e := Entry{Batch: &entry.Batch{TS: ts}, Bytes: 100}
	for _, key := range written {
		e.Data = append(e.Data, entry.DataWrite{Key: key})
	}
	return e
}

// A tail behaves like a list of all entries and a list of all waiters.
func TestAgainstLists(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 1))
	budget := &Budget{Each: 4000, All: 1 << 20}
	tail, last := New[int](1, budget), hlc.Timestamp(1)
	var all []Entry
	waiting := make(map[int]keys.Span)
	woke := func(got Woken[int], due func(int) bool) {
		var want []int
		for w := range waiting {
			if due(w) {
				want = append(want, w)
				delete(waiting, w)
			}
		}
		require.ElementsMatch(t, want, got.Waiters)
		require.Equal(t, last, got.Unchanged)
	}
	for step := range 20_000 {
		switch x := rng.IntN(100); {
		case x < 30:
			e := entryAt(last+1+hlc.Timestamp(rng.IntN(2)), [][]byte{randomKey(rng), randomKey(rng)}[:rng.IntN(3)]...)
			woke(tail.Add(e), func(w int) bool {
				return slices.ContainsFunc(e.Data, func(d entry.DataWrite) bool { return waiting[w].Contains(d.Key) })
			})
			last = e.TS
			if len(e.Data) > 0 {
				all = append(all[max(0, len(all)-50):], e)
			}
			require.LessOrEqual(t, budget.bytes.Load(), budget.Each)
		case x < 70:
			span, seen := randomSpan(rng), last-hlc.Timestamp(rng.IntN(2))
			require.Equal(t, seen == last, tail.Park(step, span, seen))
			if seen == last {
				waiting[step] = span
			}
		case x < 73:
			due := func(w int) bool { return w%3 == step%3 }
			woken, left := tail.Take(due)
			woke(woken, due)
			require.Len(t, waiting, left)
		default:
			from := last - min(last-1, hlc.Timestamp(rng.IntN(40)))
			upTo := []hlc.Timestamp{0, from + hlc.Timestamp(rng.IntN(20))}[rng.IntN(2)]
			above := slices.DeleteFunc(slices.Clone(all), func(e Entry) bool { return e.TS <= from })
			size, end := int64(0), last
			for _, e := range above {
				size += e.size()
			}
			got, to, ok := tail.Read(from, upTo)
			require.Equal(t, size <= budget.Each, ok)
			if upTo != 0 {
				end = min(end, upTo)
			}
			if ok {
				require.Equal(t, end, to)
				want := slices.DeleteFunc(above, func(e Entry) bool { return e.TS > end })
				require.True(t, slices.EqualFunc(want, got, func(a, b Entry) bool { return a.TS == b.TS && &a.Data[0] == &b.Data[0] }))
			}
		}
	}
	woke(tail.Close(), func(int) bool { return true })
	_, _, ok := tail.Read(last, 0)
	require.False(t, ok || tail.Park(0, keys.Span{}, last), "a closed tail")
	require.Zero(t, budget.bytes.Load())
	require.Empty(t, tail.waiters.byPrefix)
	require.Empty(t, tail.waiters.lengths)
}

// Tails that are too large together shrink to their shares, the idle ones with the next Take.
func TestTailsShareTheBudget(t *testing.T) {
	budget := &Budget{Each: 10_000, All: 20_000}
	var tails []*Tail[int]
	for range 10 {
		tail := New[int](1, budget)
		for ts := range hlc.Timestamp(50) {
			tail.Add(entryAt(2+ts, []byte("k")))
		}
		tails = append(tails, tail)
	}
	require.Greater(t, budget.bytes.Load(), budget.All)
	for _, tail := range tails {
		tail.Take(nil)
	}
	require.LessOrEqual(t, budget.bytes.Load(), budget.All)
}

// A negative size turns off the other caches of a store. Here it must not drop more entries than there are.
func TestNegativeBudget(t *testing.T) {
	tail := New[int](1, &Budget{Each: -1, All: -16})
	tail.Add(entryAt(2, []byte("k")))
	_, _, ok := tail.Read(1, 0)
	require.False(t, ok)
}
