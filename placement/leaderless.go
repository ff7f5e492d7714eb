package placement

import (
	"bytes"
	"slices"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/topology"
)

// A range without a majority has no leader, so nobody reports it to a driver that begins its term after the loss. What
// the driver's map has there is a hole, and neighbouring ranges make one hole. The nodes still have the descriptors,
// from earlier maps and from their own replicas. The driver is given them with Remember, and uses them to count ranges
// and replicas. Plans never depend on them, because they may be out of date. lost.go does, once all nodes have been up for a
// while.

// Remember adds descriptors of ranges that a node knows. They describe the parts of the key space that no leader
// reports in this term. Of two descriptors of a range, the newer one counts. Remember may be called at any time.
func (d *Driver) Remember(known []*topology.Descriptor) {
	for part := range slices.Chunk(known, batchesPerStep*defaultBatch) {
		d.step(func(c *core) { c.cl.remember(part) })
	}
}

// HasLeaderlessRanges says whether there are parts of the key space that no leader has reported, although every living
// node has had the time to. Other nodes may have newer descriptors of the ranges there than those remembered.
func (d *Driver) HasLeaderlessRanges() (yes bool) {
	d.step(func(c *core) {
		yes = c.ready() == nil && c.o.Now()-c.since >= c.o.SuspectAfter && c.cl.tile().holes > 0
	})
	return yes
}

// Holes returns, in key order, at most n spans that cover the parts of the key space that no leader has reported.
func (d *Driver) Holes(n int) (out []keys.Span) {
	var holes []keys.Span
	d.step(func(c *core) {
		for _, r := range c.cl.list(listUnled).all() {
			if r.source != reported {
				holes = append(holes, r.desc.Span)
			}
		}
	})
	slices.SortFunc(holes, func(a, b keys.Span) int { return bytes.Compare(a.Start, b.Start) })
	for some := range slices.Chunk(holes, len(holes)/n+1) {
		out = append(out, keys.Span{Start: some[0].Start, End: some[len(some)-1].End})
	}
	return out
}

func (c *cluster) remember(known []*topology.Descriptor) {
	changed := false
	for _, desc := range known {
		if desc == nil || desc.Span.Empty() || c.ranges[desc.ID] != nil {
			continue
		}
		if old := c.remembered[desc.ID]; old == nil || desc.Epoch.Newer(old.desc.Epoch) {
			c.withdraw(old)
			if c.place(&rangeState{id: desc.ID, source: remembered, desc: desc, wire: api.DescriptorToProto(desc)}) {
				c.log.note(desc.ID)
				changed = true
			}
		}
	}
	if changed {
		c.changeAll() // the routes that go to the nodes have the leaderless ranges, too
	}
}

// replicasByStore counts, for each store, the ranges that have a replica there according to their descriptors.
func (c *cluster) replicasByStore() map[ids.StoreID]uint64 {
	out := make(map[ids.StoreID]uint64, len(c.nodes))
	for _, kind := range []listKind{listReplicas, listRemembered} {
		for store, l := range c.lists[kind] {
			out[ids.StoreID(store)] += uint64(l.len())
		}
	}
	return out
}
