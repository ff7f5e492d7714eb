package simulate

import (
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/internal/ids"
)

// settleInRegions gives a random cluster regions, disks of different sizes and strict rules. In the end no range has got a
// replica outside its strict rules, and none without rules could be spread better.
func settleInRegions(t *testing.T, rng *rand.Rand, c *Cluster) {
	regions := []string{"eu", "us", "ap"}[:1+rng.IntN(3)]
	for i := range c.Stores {
		s := &c.Stores[i]
		s.Region = regions[rng.IntN(len(regions))]
		s.Zone = fmt.Sprint(rng.IntN(3))
		s.Draining = false
		s.Capacity = (1 + rng.Uint64N(3)) << 40
		s.Available = s.Capacity / 2
	}
	for i := range c.Ranges {
		r := &c.Ranges[i]
		r.Zones, r.LeaseZone = nil, ""
		switch rng.IntN(4) {
		case 0:
			r.Regions, r.Strict = []string{"eu"}, true
		case 1:
			r.LeaseRegion = "eu"
		}
	}
	before := slices.Clone(c.Ranges)
	w := settle(t, c)
	for i, r := range c.Ranges {
		inRegion, inZone := map[string]int{}, map[[2]string]int{}
		for _, id := range r.Voters {
			s := w.store(id)
			inRegion[s.Region]++
			inZone[[2]string{s.Region, s.Zone}]++
			require.False(t, r.Strict && s.Region != "eu" && !slices.Contains(before[i].Voters, id), "it has left its region: %+v", r)
		}
		for _, free := range c.Stores {
			if r.Leader == 0 || free.Dead || free.Leaving || slices.Contains(r.Voters, free.ID) {
				continue
			}
			for _, id := range r.Voters {
				s := w.store(id)
				if r.Strict {
					require.False(t, free.Region == "eu" && s.Region != "eu", "it could be on %s: %+v", free.ID, r)
					continue
				}
				require.LessOrEqual(t, inRegion[s.Region], inRegion[free.Region]+1, "%+v", r)
				if s.Region == free.Region {
					require.LessOrEqual(t, inZone[[2]string{s.Region, s.Zone}], inZone[[2]string{s.Region, free.Zone}]+1, "%+v", r)
				}
			}
		}
	}
}

// TestL40Growth adds stores to three. Each must end with its share of the bytes, after little more copying than that needs.
func TestL40Growth(t *testing.T) {
	sizes := map[string]func(*rand.Rand, int) uint64{
		"a quarter full": func(_ *rand.Rand, i int) uint64 { return []uint64{rangeBytes, 100, 200, 300}[i%4] },
		"uniform":        func(rng *rand.Rand, _ int) uint64 { return rng.Uint64N(rangeBytes) },
		"exponential":    func(rng *rand.Rand, _ int) uint64 { return uint64(rng.ExpFloat64() * rangeBytes / 4) },
	}
	for name, size := range sizes {
		for _, stores := range []int{4, 9, 30} {
			for _, kind := range []string{"plain", "zones", "busy", "larger disks"} {
				if kind == "zones" && stores%3 != 0 {
					continue
				}
				t.Run(fmt.Sprint(name, "/", stores, "/", kind), func(t *testing.T) {
					rng := rand.New(rand.NewPCG(9, 9))
					c := even(t, rng, 3, 12*stores)
					for i := range c.Ranges {
						c.Ranges[i].Bytes = size(rng, i)
					}
					if kind == "busy" {
						busy(rng, c)
					}
					require.NoError(t, c.Add(stores-3, ""))
					for i := range c.Stores {
						s := &c.Stores[i]
						s.Capacity, s.Available = 1<<40, 1<<39
						if kind == "larger disks" && s.ID > ids.StoreID(4) {
							s.Capacity *= 2
						}
						if kind != "zones" {
							s.Zone = ""
						}
					}
					requireEvenBytes(t, c)
				})
			}
		}
	}
}

func requireEvenBytes(t *testing.T, c *Cluster) {
	r, err := Run(t.Context(), c, DefaultRate)
	require.NoError(t, err)
	var bytes, capacity, least, off, countOff float64
	for _, s := range r.Stores {
		bytes, capacity = bytes+float64(s.After.Bytes), capacity+float64(s.Capacity)
	}
	for _, s := range r.Stores {
		share := float64(s.Capacity) / capacity
		least += max(0, bytes*share-float64(s.Before.Bytes))
		off = max(off, math.Abs(float64(s.After.Bytes)/(bytes*share)-1))
		countOff = max(countOff, math.Abs(float64(s.After.Replicas)/(float64(3*len(c.Ranges))*share)-1))
	}
	t.Logf("bytes within %.0f%%, replicas within %.0f%%, %.2f times the least copying, in %s", 100*off, 100*countOff, float64(r.Bytes)/least, r.Time)
	require.LessOrEqual(t, off, 0.2)
	require.LessOrEqual(t, countOff, 0.2)
	require.LessOrEqual(t, float64(r.Bytes), 1.3*least)
}
