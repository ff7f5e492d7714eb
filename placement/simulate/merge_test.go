package simulate

import (
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/testutil/testflag"
)

// shrink gives all ranges a size, and allows them to merge.
func shrink(c *Cluster, bytes uint64) {
	for i := range c.Ranges {
		c.Ranges[i].Bytes = bytes
		if i > 0 {
			c.Ranges[i-1].MergesWith = c.Ranges[i].ID
		}
	}
}

func TestEmptiedRangesMerge(t *testing.T) {
	for _, stores := range testflag.Size([]int{3, 9}, []int{3, 9, 30}) {
		c := even(t, rand.New(rand.NewPCG(1, 2)), stores, testflag.Size(300, 1000))
		shrink(c, 0)
		w := settle(t, c)
		require.Len(t, w.input.Ranges, 1)
		require.LessOrEqual(t, w.result.Copies, 3*w.result.Merges, "a merge moves each replica of one range at most once")
		t.Logf("%d stores: %d merges and %d copies in %s", stores, w.result.Merges, w.result.Copies, w.result.Time)
	}
}

// Moves for merges must not fight with those for zones or balance, wherever the replicas are at first.
func TestMergesEndAtAQuarterOfTheSplitSize(t *testing.T) {
	for seed := range uint64(200) {
		rng, c := rand.New(rand.NewPCG(seed, 3)), &Cluster{}
		zones, replicas := 1+rng.IntN(4), 1+2*rng.IntN(3)
		for i := range 5 + rng.IntN(6) {
			c.Stores = append(c.Stores, Store{ID: ids.StoreID(i + 1), Zone: string(rune('a' + rng.IntN(zones)))})
		}
		for i := range 30 {
			r := Range{ID: ids.RangeID(i + 2), Replicas: replicas}
			for _, at := range rng.Perm(len(c.Stores))[:replicas] {
				r.Voters = append(r.Voters, c.Stores[at].ID)
			}
			c.Ranges = append(c.Ranges, r)
		}
		shrink(c, 5<<20)
		w := settle(t, c)
		for _, r := range w.input.Ranges {
			require.Less(t, r.Bytes, uint64(24<<20))
			require.Len(t, r.Desc.Replicas, replicas)
			if right := w.ranges[r.Right.Range]; right != nil {
				require.GreaterOrEqual(t, r.Bytes+right.Bytes, uint64(24<<20), "seed %d", seed)
			}
		}
	}
}
