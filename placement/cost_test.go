package placement

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/protocol/locality"
	"github.com/locuskv/locus/internal/topology"
)

// TestL40RangesDoNotReturn lets ranges fill and drain, as queues do.
func TestL40RangesDoNotReturn(t *testing.T) {
	eachSeed(t, false, func(w *world) {
		w.operated("", "", "", "", "")
		type home struct {
			ids.RangeID
			ids.StoreID
		}
		had := map[home]topology.Replica{}
		for range 8 {
			w.sizes = map[ids.RangeID]uint64{}
			for _, r := range w.sortedRanges() {
				w.sizes[r.desc.ID] = w.rng.Uint64N(2) << 26
				for _, rep := range r.desc.Replicas {
					old, known := had[home{r.desc.ID, rep.Store}]
					require.False(t, known && old.ID != rep.ID, "%s has returned to %s", r.desc, rep.Store)
					had[home{r.desc.ID, rep.Store}] = rep
				}
			}
			w.run(10 * time.Second)
		}
		require.Greater(t, len(had), 3*len(w.ranges)+2, "no range has moved")
	})
}

func TestFiveVotersOnlyIfTheySurviveARegion(t *testing.T) {
	eu := locality.Place{Region: "eu"}
	us := locality.Place{Region: "us"}
	ap := locality.Place{Region: "ap"}
	require.Equal(t, 4, spreadVoters([]locality.Place{eu, eu, eu, us, ap}))
	require.Equal(t, 5, spreadVoters([]locality.Place{eu, eu, us, us, ap}))
	require.Equal(t, 5, spreadVoters([]locality.Place{eu, eu, eu, eu, us}))
	require.Equal(t, 5, spreadVoters(make([]locality.Place, 5)))
}
