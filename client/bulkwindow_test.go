package client

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/internal/ids"
)

// TestWindow: the window of a bulk writer grows to its maximum while nothing is refused. Refusals halve it, but only once
// for all the writes that were already in flight, and then it grows slowly.
func TestWindow(t *testing.T) {
	w := newWindow(2048)
	accepted := uint64(0)
	roundTrip := func() {
		accepted += uint64(w.size)
		w.acknowledged(w.size)
	}
	for range 3 {
		roundTrip()
	}
	if w.size != 2048 {
		t.Fatalf("after three round trips: %d", w.size)
	}
	accepted += 2048
	for n := accepted - 2047; n <= accepted; n++ {
		w.overloaded(n, accepted)
	}
	if w.size != 1024 {
		t.Fatalf("after the refusal of one window: %d", w.size)
	}
	roundTrip()
	if w.size <= 1024 || w.size > 1100 {
		t.Fatalf("a round trip after a refusal: %d", w.size)
	}
	for range 100 {
		accepted++
		w.overloaded(accepted, accepted)
	}
	if w.size != leastWindow {
		t.Fatalf("after many refusals: %d", w.size)
	}
	if w = newWindow(3); w.size != 3 {
		t.Fatalf("a maximum of 3: %d", w.size)
	}
	w.overloaded(1, 1)
	w.overloaded(2, 2)
	if w.size != 3 {
		t.Fatalf("a maximum of 3, overloaded: %d", w.size)
	}
}

// TestWindowFollowsDelay runs a window against a model of a cluster that takes 8,000 writes a second. A write takes the time
// of its path, or as long as the cluster needs for the writes in flight.
func TestWindowFollowsDelay(t *testing.T) {
	const ms, perWrite = time.Millisecond, time.Second / 8000
	for name, c := range map[string]struct {
		ranges       uint64
		first, later [2]time.Duration // the paths to two stores
		least, most  int
	}{
		"a saturated cluster":        {30, [2]time.Duration{5 * ms, 5 * ms}, [2]time.Duration{5 * ms, 5 * ms}, 750, 1200},
		"hundreds of ranges":         {300, [2]time.Duration{5 * ms, 5 * ms}, [2]time.Duration{5 * ms, 5 * ms}, 2048, 2048},
		"a slow network":             {30, [2]time.Duration{300 * ms, 300 * ms}, [2]time.Duration{300 * ms, 300 * ms}, 2048, 2048},
		"a near and a far store":     {30, [2]time.Duration{5 * ms, 400 * ms}, [2]time.Duration{5 * ms, 400 * ms}, 2048, 2048},
		"a network that gets slower": {30, [2]time.Duration{5 * ms, 5 * ms}, [2]time.Duration{300 * ms, 300 * ms}, 2048, 2048},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWindow(2048)
			path := c.first
			accepted := uint64(0)
			var flying []roundTrip
			var sizes []int
			for n := range 120_000 {
				if n == 20_000 {
					path = c.later
				}
				for len(flying) < w.size {
					accepted++
					took := max(path[accepted%2], time.Duration(len(flying))*perWrite)
					flying = append(flying, roundTrip{accepted, ids.RangeID(accepted % c.ranges), ids.StoreID(accepted % 2), took})
				}
				w.acknowledged(1)
				w.measure(flying[0], accepted)
				flying, sizes = flying[1:], append(sizes, w.size)
			}
			require.GreaterOrEqual(t, slices.Min(sizes[100_000:]), c.least)
			require.LessOrEqual(t, slices.Max(sizes[100_000:]), c.most)
		})
	}
}
