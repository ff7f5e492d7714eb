//go:build integration

package simulate

import (
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/internal/testutil/testflag"
	"github.com/locuskv/locus/placement"
)

// mostStores is the size of the largest cluster that the tests simulate.
func mostStores() int { return testflag.Size(9, 1000) }

func weight(s Share) float64 { return float64(s.Leases) + float64(s.Work)/float64(10*time.Millisecond) }

// TestTable plays the planner on 3 to 1,000 stores, and with LOCUS_SOAK=1 and -v prints a table of the results. The least that must be
// copied is what the stores have gained in the end.
func TestTable(t *testing.T) {
	events := []struct {
		name  string
		most  float64 // bytes that may be copied, as a multiple of the least
		apply func(*Cluster) error
	}{
		{"a tenth more stores", 1.05, func(c *Cluster) error { return c.Add(max(3, len(c.Stores)/10), "") }},
		// A repair does not wait for the new store, so most replicas go to another one first.
		{"one store is replaced", 2, func(c *Cluster) error {
			c.Stores[0].Dead = true
			return c.Add(1, "")
		}},
		{"zone b moves to zone d", 1.05, func(c *Cluster) error {
			n := len(c.Stores)
			for i := 1; i < n; i += 3 {
				c.Stores[i].Leaving = true
			}
			return c.Add((n+1)/3, "d")
		}},
	}
	for _, size := range []struct{ stores, ranges int }{{3, 300}, {9, 900}, {99, 3000}, {1000, 10_000}} {
		if size.stores > mostStores() {
			continue
		}
		base := even(t, rand.New(rand.NewPCG(1, 1)), size.stores, size.ranges)
		for _, e := range events {
			c := &Cluster{Stores: slices.Clone(base.Stores), Ranges: base.Ranges}
			require.NoError(t, e.apply(c))
			r, err := Run(t.Context(), c, DefaultRate)
			require.NoError(t, err)
			least := 0
			for _, s := range r.Stores {
				least += max(0, s.After.Replicas-s.Before.Replicas)
				require.False(t, (s.Dead || s.Leaving) && s.After.Replicas > 0, "%+v", s)
			}
			ratio := float64(r.Bytes) / float64(least*rangeBytes)
			t.Logf("| %d | %d | %s | %s | %.2f | %.0f%% | %.0f%% |", size.stores, size.ranges, e.name, r.Time.Round(time.Second), ratio,
				excess(r.Stores, true, replicas), excess(r.Stores, false, weight))
			require.Empty(t, r.Unmet)
			require.LessOrEqual(t, ratio, e.most)
			// With ten leases on a store, one more than the mean is a tenth.
			require.LessOrEqual(t, excess(r.Stores, true, replicas), 6.0)
			require.LessOrEqual(t, excess(r.Stores, false, weight), 12.0)
		}
	}
}

// TestL11NoiseMovesNothing: after balance, the work of each range varies for a day. It is up to 15% above or below its mean
// for a minute at a time, and as much again from second to second.
func TestL11NoiseMovesNothing(t *testing.T) {
	for _, size := range []struct{ stores, ranges int }{{3, 30}, {9, 180}, {99, 1000}, {1000, 10_000}} {
		if size.stores > mostStores() {
			continue
		}
		rng := rand.New(rand.NewPCG(2, 2))
		c := even(t, rng, size.stores, size.ranges)
		busy(rng, c)
		w := settle(t, c)
		w.result = Result{}
		// A day of seconds takes too long for the large clusters. Longer ticks smooth less.
		tick, day := time.Second, 24*time.Hour
		if size.stores > 9 {
			tick = 5 * time.Minute
		}
		meters, slow := make([]placement.Meter, len(c.Ranges)), make([]float64, len(c.Ranges))
		for i := range meters {
			meters[i].Add(60*c.Ranges[i].Work, time.Minute)
		}
		noise := func() float64 { return 0.85 + 0.3*rng.Float64() }
		for at := time.Duration(0); at < day; at += tick {
			for i := range meters {
				if at%time.Minute == 0 {
					slow[i] = noise()
				}
				used := float64(c.Ranges[i].Work) * tick.Seconds() * slow[i]
				if tick == time.Second {
					used *= noise()
				}
				meters[i].Add(time.Duration(used), tick)
				w.input.Ranges[i].Work = meters[i].Reported()
			}
			for at%max(tick, 10*time.Second) == 0 && w.advance() {
			}
		}
		var stores []StoreResult
		for i, s := range w.shares() {
			stores = append(stores, StoreResult{Store: c.Stores[i], After: s})
		}
		t.Logf("| %d | %d | %d leases, %d replicas | %.0f%% |", size.stores, size.ranges, w.result.Transfers, w.result.Copies, excess(stores, false, weight))
		require.Zero(t, w.result.Transfers+w.result.Copies)
	}
}
