package placement

import (
	"bytes"
	"cmp"
	"maps"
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
	d.step(func(c *core) { c.cl.remember(known) })
}

// HasLeaderlessRanges says whether there are parts of the key space that no leader has reported, although every living
// node has had the time to. Other nodes may have newer descriptors of the ranges there than those remembered.
func (d *Driver) HasLeaderlessRanges() (yes bool) {
	d.step(func(c *core) {
		yes = c.ready() == nil && c.o.Now()-c.since >= c.o.SuspectAfter && c.cl.tile().holes > 0
	})
	return yes
}

func (c *cluster) remember(known []*topology.Descriptor) {
	changed := false
	for _, desc := range known {
		if desc == nil || desc.Span.Empty() {
			continue
		}
		if old := c.remembered[desc.ID]; old == nil || desc.Epoch.Newer(old.desc.Epoch) {
			c.remembered[desc.ID] = &rangeState{id: desc.ID, desc: desc, wire: api.DescriptorToProto(desc)}
			changed = true
		}
	}
	if changed && c.tile().holes > 0 {
		c.changeAll() // the routes that go to the nodes have the leaderless ranges, too
	}
}

// leaderless lists, in key order, the remembered ranges in the holes of the map, and the parts of the holes that
// these don't cover.
func (c *cluster) leaderless() (list []*rangeState, unknown []keys.Span) {
	t := c.tile()
	if t.holes == 0 {
		return nil, nil
	}
	states := slices.Collect(maps.Values(c.remembered))
	states = slices.DeleteFunc(states, func(r *rangeState) bool { return c.ranges[r.id] != nil || t.hasEnded(r.desc) })
	known := tiling{list: withoutOverlaps(states)}
	for _, hole := range t.holesIn(keys.Span{}) {
		list = append(list, known.in(hole)...)
		unknown = append(unknown, known.holesIn(hole)...)
	}
	return slices.Compact(list), unknown
}

// missed counts the spans that have keys outside dropped keyspaces.
func (d *core) missed(spans []keys.Span) (n int) {
	for _, s := range spans {
		if !d.unused(s) {
			n++
		}
	}
	return n
}

// withoutOverlaps sorts ranges by key, and drops those that are outdated. Where two ranges overlap, one of them has
// been split or merged since its report. The results of both have a higher bounds epoch than the ranges had before,
// so the range with the lower bounds epoch is the outdated one.
func withoutOverlaps(ranges []*rangeState) []*rangeState {
	slices.SortFunc(ranges, func(a, b *rangeState) int {
		return cmp.Or(bytes.Compare(a.desc.Span.Start, b.desc.Span.Start), cmp.Compare(a.id, b.id))
	})
	list := make([]*rangeState, 0, len(ranges))
	for _, r := range ranges {
		keep := true
		for n := len(list); n > 0 && list[n-1].desc.Span.Overlaps(r.desc.Span); n = len(list) {
			if list[n-1].desc.Epoch.Bounds >= r.desc.Epoch.Bounds {
				keep = false
				break
			}
			list = list[:n-1]
		}
		if keep {
			list = append(list, r)
		}
	}
	return list
}

// replicasByStore counts, for each store, the ranges that have a replica there according to their descriptors.
func (c *cluster) replicasByStore() map[ids.StoreID]uint64 {
	out := make(map[ids.StoreID]uint64, len(c.nodes))
	leaderless, _ := c.leaderless()
	for _, list := range [][]*rangeState{c.order, leaderless} {
		for _, r := range list {
			for _, rep := range r.desc.Replicas {
				out[rep.Store]++
			}
		}
	}
	return out
}
