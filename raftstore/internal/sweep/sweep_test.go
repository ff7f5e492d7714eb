package sweep

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/internal/base/ordered"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/raftstore/internal/entry"
)

var nothingExpires = entry.Expiries{First: hlc.Max, Quarter: hlc.Max}

// TestNoRecordIsForgotten checks the invariant of Index under writes, scans of outdated data, and lease changes.
func TestNoRecordIsForgotten(t *testing.T) {
	const limit = 6 * keyOverhead
	rng := rand.New(rand.NewPCG(1, 2))
	var b Budget
	x, stored := NewIndex(entry.Expiries{}, &b, limit), map[string]hlc.Timestamp{}
	write := func() {
		key, expires := fmt.Sprint(rng.IntN(12)), hlc.Timestamp(rng.IntN(2)*rng.IntN(1000))
		stored[key] = expires
		x.Wrote([]entry.DataWrite{{Key: []byte(key), Expires: expires}})
		require.LessOrEqual(t, b.bytes.Load(), int64(limit))
		for key, expires := range stored {
			known, _ := ordered.AsMap(&x.byKey).Get(key)
			require.True(t, expires == 0 || known == expires || expires >= x.unlisted, "%s expires at %d", key, expires)
		}
	}
	for range 2000 {
		x.BeginScan(1)
		scanned := maps.Clone(stored)
		for _, key := range slices.Sorted(maps.Keys(scanned)) {
			write()
			x.Found([]byte(key), 1, scanned[key])
		}
		x.EndScan()
		write()
		if rng.IntN(2) == 0 {
			state := x.State()
			x.Close()
			require.Zero(t, b.bytes.Load())
			require.Zero(t, b.indexes.Load())
			x = NewIndex(state, &b, limit)
		}
	}
}

func TestWhenAScanIsDue(t *testing.T) {
	first := hlc.FromTime(time.Unix(1e9, 0))
	for name, c := range map[string]struct {
		state entry.Expiries
		size  uint64
		want  hlc.Timestamp
	}{
		"never scanned":   {entry.Expiries{}, 1 << 20, 0},
		"nothing expires": {nothingExpires, 1 << 20, hlc.Max},
		"few records":     {entry.Expiries{First: first, Quarter: hlc.Max}, 1 << 20, first.Add(1024 * time.Second)},
		"huge range":      {entry.Expiries{First: first, Quarter: hlc.Max}, 1 << 60, first.Add(24 * time.Hour)},
		"many expire":     {entry.Expiries{First: first, Quarter: first + 5}, 1 << 20, first + 5},
		"many written":    {entry.Expiries{First: first, Quarter: hlc.Max, Written: 1 << 18}, 1 << 20, first},
	} {
		require.Equal(t, c.want, NewIndex(c.state, &Budget{}, 1).Due(c.size).Scan, name)
	}
}

// A range that has taken the whole budget gives up half of it to a second one, and keeps the keys that expire first.
func TestBudgetIsShared(t *testing.T) {
	const limit = 10 * (keyOverhead + 1)
	var b Budget
	both := []*Index{NewIndex(nothingExpires, &b, limit), NewIndex(nothingExpires, &b, limit)}
	for _, x := range both {
		for i := byte(20); i > 0; i-- {
			x.Set([]byte{i}, hlc.Timestamp(i))
		}
	}
	for _, x := range both {
		require.Equal(t, Due{Listed: 1, Scan: 6}, x.Due(0))
		require.Equal(t, [][]byte{{1}, {3}, {4}, {5}}, x.Expired(99, 99, func(key []byte) bool { return key[0] == 2 }))
	}
}

func TestScheduler(t *testing.T) {
	var s Scheduler
	started := func() (tasks []Task) {
		for task, ok := s.Next(); ok; task, ok = s.Next() {
			tasks = append(tasks, task)
		}
		return tasks
	}
	ranges := []Range{{1, Due{hlc.Max, 0}}, {2, Due{1, 9}}, {3, Due{hlc.Max, 8}}, {20, Due{11, 11}}}
	for id := ids.RangeID(4); id <= 8; id++ {
		ranges = append(ranges, Range{id, Due{hlc.Timestamp(id), hlc.Max}})
	}
	s.Plan(10, ranges)
	require.Equal(t, []Task{{3, true}, {2, true}, {4, false}, {5, false}, {6, false}, {7, false}}, started())
	s.Plan(10, ranges)
	require.Empty(t, started())
	s.Done(Task{4, false}, true)
	require.Equal(t, []Task{{8, false}}, started(), "a range with more to do goes behind the others")
	for _, task := range []Task{{2, true}, {5, false}, {6, false}, {7, false}} {
		s.Done(task, false)
	}
	require.Equal(t, []Task{{1, true}, {2, false}, {4, false}}, started())
}
