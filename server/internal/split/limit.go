package split

import (
	"math"
	"slices"

	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/rangesize"
	"github.com/locuskv/locus/internal/version"
	"github.com/locuskv/locus/server/clustermap"
)

// Limit is the size, in bytes of keys and values, above which ranges split.
type Limit struct {
	// Of returns the present limit in a keyspace, which is at least Least.
	Of    func(ids.KeyspaceID) uint64
	Least uint64
}

// LimitOf applies a policy to a node's map of the cluster. A keyspace whose ranges are not all known counts as spread, so
// that a node that has just started does not split large ranges.
func LimitOf(p rangesize.Policy, m *clustermap.Map, gate *version.Gate) Limit {
	return Limit{Least: p.Small, Of: func(id ids.KeyspaceID) uint64 {
		pieces := m.Tile(keys.KeyspaceSpan(id))
		k := rangesize.Keyspace{Ranges: len(pieces), Nodes: len(m.Nodes()), Upgraded: gate.Version() >= version.LargeRanges}
		if slices.ContainsFunc(pieces, clustermap.Piece.Hole) {
			k.Ranges = math.MaxInt
		}
		return p.SplitAbove(k)
	}}
}
