package placement

import (
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/protocol/share"
	"github.com/locuskv/locus/internal/protocol/version"
)

// createdRanges bounds the ranges with which users create keyspaces, because each takes memory on its nodes. It also
// bounds those keyspaces. Administrators are not counted, and neither are later splits, which follow from data and load.
var createdRanges = share.Limit{
	Name: "initial ranges of keyspaces", Max: share.Each(2 * maxSplits), Cure: "drop a keyspace, or create it with fewer ranges",
}

// admitCreator records in a new keyspace the user for whom it counts, unless that user has no room for it.
func (d *core) admitCreator(ks *locuspb.Keyspace, user string) error {
	if user == "" || d.cat.version.at < version.Sharing {
		return nil
	}
	ks.Creator, ks.InitialRanges = user, uint32(len(ks.SplitAt)+1)
	return d.cat.created.Admits(share.Claimant{Owner: user}, int64(ks.InitialRanges))
}

// recount replaces a keyspace in the count of created ranges. Either may be nil.
func (c *catalog) recount(old, next *locuspb.Keyspace) {
	c.created.Add(old.GetCreator(), -int64(old.GetInitialRanges()))
	c.created.Add(next.GetCreator(), int64(next.GetInitialRanges()))
}

// Usage returns the use of the limits that the driver enforces; nothing unless the driver serves.
func (d *Driver) Usage() (u []share.Usage) {
	d.step(func(c *core) {
		if c.ready() == nil {
			u = append(u, c.cat.holds.Usage(), c.cat.created.Usage())
		}
	})
	return u
}
