package simulate

import (
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/testutil/testflag"
	"github.com/locuskv/locus/placement"
)

var seeds = flag.Uint64("simulate.seeds", testflag.Size[uint64](300, 1000), "number of random clusters")

const rangeBytes = 64 << 20

// even returns a cluster in three zones whose ranges have a voter in each, on a store that is drawn from those with the
// fewest, after the planner has balanced the leases.
func even(t testing.TB, rng *rand.Rand, stores, ranges int) *Cluster {
	c := &Cluster{}
	var zones, unused [3][]ids.StoreID
	for i := range stores {
		c.Stores = append(c.Stores, Store{ID: ids.StoreID(i + 1), Zone: string(rune('a' + i%3))})
		zones[i%3] = append(zones[i%3], ids.StoreID(i+1))
	}
	for i := range ranges {
		r := Range{ID: ids.RangeID(i + 2), Bytes: rangeBytes, Replicas: 3}
		for z := range zones {
			if len(unused[z]) == 0 {
				unused[z] = slices.Clone(zones[z])
				rng.Shuffle(len(unused[z]), func(i, j int) { unused[z][i], unused[z][j] = unused[z][j], unused[z][i] })
			}
			r.Voters, unused[z] = append(r.Voters, unused[z][0]), unused[z][1:]
		}
		r.Leader = r.Voters[i%3]
		c.Ranges = append(c.Ranges, r)
	}
	settle(t, c)
	return c
}

// settle runs a simulation, and changes the cluster to its end. The test fails if it does not end.
func settle(t testing.TB, c *Cluster) *world {
	require.NoError(t, c.Validate())
	w := newWorld(c, DefaultRate)
	for plans := 0; w.advance(); plans++ {
		require.Less(t, plans, 20*len(c.Ranges)+1000, "moves don't end: %v", placement.Plan(&w.input, placement.Limits{}))
	}
	for i, v := range w.input.Ranges {
		r := &c.Ranges[i]
		r.Leader, r.Voters = v.Leader, nil
		for _, rep := range v.Desc.Replicas {
			r.Voters = append(r.Voters, rep.Store)
		}
	}
	return w
}

// busy gives the ranges work that differs by a factor of ten, and comes to about a core on each store.
func busy(rng *rand.Rand, c *Cluster) {
	mean := time.Second * time.Duration(len(c.Stores)) / time.Duration(len(c.Ranges))
	for i := range c.Ranges {
		c.Ranges[i].Work = time.Duration(float64(mean) * (0.18 + 1.64*rng.Float64()))
	}
}

// excess returns by how many percent the store with most of something is above the mean of its zone, or of the cluster.
func excess(stores []StoreResult, byZone bool, of func(Share) float64) (most float64) {
	sum, n := map[string]float64{}, map[string]float64{}
	stores = slices.DeleteFunc(slices.Clone(stores), func(s StoreResult) bool { return s.Dead || s.Leaving })
	for i := range stores {
		if !byZone {
			stores[i].Zone = ""
		}
		sum[stores[i].Zone] += of(stores[i].After)
		n[stores[i].Zone]++
	}
	for _, s := range stores {
		most = max(most, 100*(of(s.After)*n[s.Zone]/sum[s.Zone]-1))
	}
	return most
}

func replicas(s Share) float64 { return float64(s.Replicas) }

// TestL12WorkReachesAllStores: all work is in ranges that three of nine stores have, so that no lease can help.
func TestL12WorkReachesAllStores(t *testing.T) {
	c := even(t, rand.New(rand.NewPCG(3, 3)), 9, 180)
	for i := range 18 {
		c.Ranges[i].Voters = []ids.StoreID{1, 2, 3}
		c.Ranges[i].Leader = 1
		c.Ranges[i].Work = 300 * time.Millisecond
	}
	r, err := Run(t.Context(), c, DefaultRate)
	require.NoError(t, err)
	for _, s := range r.Stores {
		require.Equal(t, 600*time.Millisecond, s.After.Work, "%+v", s)
	}
	require.Less(t, r.Time, time.Minute)
	require.Empty(t, r.Unmet)
	require.LessOrEqual(t, excess(r.Stores, true, replicas), 5.0)
}

// TestMovesEnd begins with random clusters, rules and work. Moves must end, and then each rule that the stores can keep is kept.
func TestMovesEnd(t *testing.T) {
	all := []uint64{2293, 3884, 5900, 6916} // rare clusters in which a move is easily given up and begun again
	for seed := range *seeds {
		all = append(all, seed)
	}
	for _, seed := range all {
		rng := rand.New(rand.NewPCG(seed, 4))
		c := randomCluster(rng)
		t.Run(fmt.Sprint(seed), func(t *testing.T) { requireRulesKept(t, c, settle(t, c)) })
		t.Run(fmt.Sprint(seed, " in regions"), func(t *testing.T) { settleInRegions(t, rng, randomCluster(rng)) })
	}
}

func randomCluster(rng *rand.Rand) *Cluster {
	c := &Cluster{}
	zones := []string{"a", "b", "c", "d"}[:1+rng.IntN(4)]
	unzoned := rng.IntN(5) == 0
	for i := range 3 + rng.IntN(8) {
		s := Store{ID: ids.StoreID(i + 1), Zone: zones[rng.IntN(len(zones))], Dead: rng.IntN(12) == 0, Leaving: rng.IntN(12) == 0, Draining: rng.IntN(20) == 0}
		if unzoned && rng.IntN(3) == 0 {
			s.Zone = ""
		}
		c.Stores = append(c.Stores, s)
	}
	for i := range 1 + rng.IntN(30) {
		r := Range{ID: ids.RangeID(i + 2), Bytes: rng.Uint64N(2 * rangeBytes), Replicas: 1 + rng.IntN(5)}
		for _, at := range rng.Perm(len(c.Stores))[:1+rng.IntN(min(5, len(c.Stores)))] {
			r.Voters = append(r.Voters, ids.StoreID(at+1))
		}
		if rng.IntN(3) == 0 {
			r.Work = time.Duration(rng.ExpFloat64() * float64(200*time.Millisecond))
		}
		allowed := zones
		if rng.IntN(4) == 0 {
			allowed = zones[rng.IntN(len(zones)):]
			r.Zones = allowed
		}
		if rng.IntN(4) == 0 {
			r.LeaseZone = allowed[rng.IntN(len(allowed))]
		}
		c.Ranges = append(c.Ranges, r)
	}
	return c
}

// requireRulesKept compares the end of a simulation with what can be counted from the stores alone.
func requireRulesKept(t *testing.T, c *Cluster, w *world) {
	staying := slices.DeleteFunc(slices.Clone(c.Stores), func(s Store) bool { return s.Dead || s.Leaving })
	if slices.ContainsFunc(staying, func(s Store) bool { return s.Draining }) {
		return // the model has no node that hands over its own leases
	}
	zoned := !slices.ContainsFunc(staying, func(s Store) bool { return s.Zone == "" })
	for _, r := range c.Ranges {
		if r.Leader == 0 || len(staying) < r.Replicas {
			continue
		}
		require.Len(t, r.Voters, r.Replicas, "%+v", r)
		has, free := map[string]int{}, map[string]int{}
		for _, s := range staying {
			if slices.Contains(r.Voters, s.ID) {
				has[s.Zone]++
			} else if len(r.Zones) == 0 || slices.Contains(r.Zones, s.Zone) {
				free[s.Zone]++
			}
		}
		for _, id := range r.Voters {
			s := w.store(id)
			require.True(t, s.State == placement.Up && !s.Leaving, "%+v", r)
			for zone := range free {
				require.False(t, zoned && len(r.Zones) > 0 && !slices.Contains(r.Zones, s.Zone), "outside its zones: %+v", r)
				require.False(t, zoned && has[s.Zone] > has[zone]+1, "could be in zone %s: %+v", zone, r)
			}
		}
		if zoned && r.LeaseZone != "" && has[r.LeaseZone]+free[r.LeaseZone] > 0 {
			require.Equal(t, r.LeaseZone, w.store(r.Leader).Zone, "%+v", r)
		}
	}
}

// TestLostZoneFillsNoDisk: the other zones take over until their disks are 80% full, and the rest is named.
func TestLostZoneFillsNoDisk(t *testing.T) {
	c := even(t, rand.New(rand.NewPCG(5, 5)), 6, 200)
	for i := range c.Stores {
		c.Stores[i].Capacity, c.Stores[i].Available = 160*rangeBytes, 60*rangeBytes
	}
	require.NoError(t, c.StopZone("b"))
	r, err := Run(t.Context(), c, DefaultRate)
	require.NoError(t, err)
	for _, s := range r.Stores {
		if !s.Dead {
			require.InDelta(t, 127, s.After.Replicas, 1)
		}
	}
	require.Len(t, r.Unmet, 200-r.Copies)
	require.Contains(t, r.Unmet[0].Waits, "has room")
}

// TestFullStoreGetsNothing: the node's own limit counts, whatever its disk has free.
func TestFullStoreGetsNothing(t *testing.T) {
	c := even(t, rand.New(rand.NewPCG(5, 5)), 6, 20)
	c.Stores[0].Full = true
	r, err := Run(t.Context(), c, DefaultRate)
	require.NoError(t, err)
	require.Zero(t, r.Stores[0].After.Replicas)
}

func TestInvalidClusters(t *testing.T) {
	for want, spoil := range map[string]func(*Cluster){
		"1 to 10000 stores":    func(c *Cluster) { c.Stores = nil },
		"store id 1":           func(c *Cluster) { c.Stores[1].ID = 1 },
		"range id 2":           func(c *Cluster) { c.Ranges[1].ID = 2 },
		"voters of range 2":    func(c *Cluster) { c.Ranges[0].Voters[0] = 9 },
		"voters of range 3":    func(c *Cluster) { c.Ranges[1].Voters = nil },
		"leaseholder of range": func(c *Cluster) { c.Ranges[0].Leader = 9 },
		`store 1: zone "a "`:   func(c *Cluster) { c.Stores[0].Zone = "a " },
		"work of range 3":      func(c *Cluster) { c.Ranges[1].Work = 1 << 62 },
		"far too many":         func(c *Cluster) { c.Ranges[0].Replicas = 1000 },
	} {
		c := even(t, rand.New(rand.NewPCG(6, 6)), 3, 2)
		spoil(c)
		require.ErrorContains(t, c.Validate(), want)
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	c := even(t, rand.New(rand.NewPCG(6, 6)), 3, 20)
	require.NoError(t, c.Add(3, ""))
	_, err := Run(ctx, c, DefaultRate)
	require.ErrorIs(t, err, context.Canceled)
}

// BenchmarkPlan makes one plan for 1,000 stores and 100,000 ranges.
func BenchmarkPlan(b *testing.B) {
	base := even(b, rand.New(rand.NewPCG(7, 7)), 1000, 100_000)
	for _, e := range []struct {
		name  string
		apply func(*Cluster) error
	}{
		{"balanced", func(*Cluster) error { return nil }},
		{"100 new stores", func(c *Cluster) error { return c.Add(100, "") }},
		{"100 in a new zone", func(c *Cluster) error { return c.Add(100, "d") }},
		{"a zone is lost", func(c *Cluster) error { return c.StopZone("b") }},
		{"uneven work", func(c *Cluster) error {
			busy(rand.New(rand.NewPCG(8, 8)), c)
			for i := range 10_000 {
				c.Ranges[i].Work *= 20
			}
			return nil
		}},
	} {
		b.Run(e.name, func(b *testing.B) {
			c := &Cluster{Stores: slices.Clone(base.Stores), Ranges: slices.Clone(base.Ranges)}
			require.NoError(b, e.apply(c))
			w := newWorld(c, DefaultRate)
			b.ReportAllocs()
			for b.Loop() {
				placement.Plan(&w.input, placement.Limits{})
			}
		})
	}
}
