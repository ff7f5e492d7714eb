// Package rangesize decides at which size the ranges of a keyspace split and merge. Leaseholders and the placement driver
// both ask it, each with its own map of the cluster.
//
// Small ranges spread a new keyspace over the nodes. Once that is done, further ranges only cost: each Raft group writes
// its own entries, so the same requests share fewer of them.
//
// Rule L28: Splits and merges by size do not undo each other.
// A keyspace is spread once it has two ranges for each member of the cluster, whether that is up or not. Until then its
// ranges split at the small size, and afterwards at the large one. Ranges merge to more than a quarter of the small size
// only while the keyspace has more than three times as many, and only to half of the large size. Even if all ranges
// split at once, or all pairs merge at once, and a node joins or leaves, the count does not cross from one threshold to
// the other. The large size needs version.LargeRanges, because a leaseholder of an earlier release splits at the small
// size.
//
// Without it: two idle ranges merge, which leaves the keyspace a range short. The result splits at the small size, and its
// halves merge again.
//
// Tests: TestL28…; TestL28… in placement; TestL28… in server.
package rangesize

// The default sizes, in bytes of keys and values.
const (
	Small = 96 << 20
	// Large is three doublings above Small. Such a range is sent in 12 s at the default rate of snapshots.
	Large = 768 << 20
)

// perNode is the number of ranges for each node with which a keyspace is spread.
const perNode = 2

// Policy has the sizes at which ranges split.
type Policy struct {
	Small uint64
	Large uint64 // if it is not above Small, all ranges split at Small
}

// Keyspace is what the sizes depend on.
type Keyspace struct {
	Ranges int
	Nodes  int // members of the cluster
	// Upgraded says that the cluster is at version.LargeRanges or above.
	Upgraded bool
}

// SplitAbove returns the size above which a range of the keyspace splits.
func (p Policy) SplitAbove(k Keyspace) uint64 {
	if p.grows(k) && k.Ranges >= perNode*k.Nodes {
		return p.Large
	}
	return p.Small
}

// MergeBelow returns the size below which two idle neighbours must be together to merge automatically.
func (p Policy) MergeBelow(k Keyspace) uint64 {
	if p.grows(k) && k.Ranges > 3*perNode*k.Nodes {
		return p.Large / 2
	}
	return p.Small / 4
}

func (p Policy) grows(k Keyspace) bool { return p.Large > p.Small && k.Upgraded }
