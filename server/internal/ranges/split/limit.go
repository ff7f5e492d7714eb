package split

import (
	"math"

	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/rangesize"
	"github.com/locuskv/locus/internal/protocol/version"
	"github.com/locuskv/locus/server/clustermap"
)

// Limit is the size, in bytes of keys and values, above which ranges split.
type Limit struct {
	// Of returns the present limit in a keyspace, which is at least Least.
	Of    func(ids.KeyspaceID) uint64
	Least uint64
	// Group is the size that a group should not exceed. It is a third above the largest limit, so that a group which reaches
	// share.NearlyFull of it has been measured, and has a range to itself.
	Group uint64
}

// LimitOf applies a policy to a node's map of the cluster. A keyspace whose ranges are not all known counts as spread, so
// that a node that has just started does not split large ranges.
func LimitOf(p rangesize.Policy, m *clustermap.Map, gate *version.Gate) Limit {
	return Limit{Least: p.Small, Group: max(p.Small, p.Large) / 3 * 4, Of: func(id ids.KeyspaceID) uint64 {
		k := rangesize.Keyspace{Nodes: len(m.Nodes()), Upgraded: gate.Version() >= version.LargeRanges}
		spread := k
		spread.Ranges = math.MaxInt
		for piece := range m.Pieces(keys.KeyspaceSpan(id)) {
			k.Ranges++
			if piece.Hole() || p.SplitAbove(k) == p.SplitAbove(spread) {
				return p.SplitAbove(spread)
			}
		}
		return p.SplitAbove(k)
	}}
}
