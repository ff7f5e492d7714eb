package replicas

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/topology"
	"github.com/locuskv/locus/raftstore"
)

// counted is a store with the ranges 1 to n. It leads the even ones, and knows no leader of the last.
type counted struct{ n, visits ids.RangeID }

func (s *counted) RangeIDs(after ids.RangeID, limit int) (out []ids.RangeID) {
	for id := after + 1; id <= s.n && len(out) < limit; id++ {
		out = append(out, id)
	}
	return out
}

func (s *counted) Range(id ids.RangeID) (raftstore.RangeInfo, bool) {
	s.visits++
	return raftstore.RangeInfo{Descriptor: &topology.Descriptor{ID: id}, Leaseholder: id%2 == 0, Leader: ids.StoreID(s.n - id)}, true
}

func TestTotalsCostAPage(t *testing.T) {
	for _, n := range []int{11, PageSize, 2*PageSize + 1, 20*PageSize + 1} {
		s, c := &counted{n: ids.RangeID(n)}, &Counter{}
		require.Equal(t, n < PageSize, c.Totals(s).Replicas == n, "before the first round")
		for range n/PageSize + 1 {
			s.visits = 0
			c.Step(s, 0)
			require.LessOrEqual(t, int(s.visits), PageSize)
		}
		s.visits = 0
		require.Equal(t, Totals{Replicas: n, Leases: n / 2, Leaderless: 1, Unled: s.n}, c.Totals(s))
		require.LessOrEqual(t, int(s.visits), PageSize)
	}
}
