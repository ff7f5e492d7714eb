package placement

import (
	"maps"
	"slices"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/invariant"
	"github.com/locuskv/locus/internal/topology"
)

// hasEnded says whether the tiling proves that a range has been merged into another.
func (t *tiling) hasEnded(d *topology.Descriptor) bool {
	i, ok := t.at(d.Span.Start)
	return ok && t.list[i].desc.Supersedes(d)
}

// forgetEnded removes the ranges that have ended. It needs no tombstones: if a delayed report brings such a range back,
// the same proof removes it again.
//
// Rule L23: Ended ranges are forgotten.
// A range has ended when another range holds its first key at a higher bounds epoch. The placement driver and each
// node's map (package clustermap) then drop it, and the node tells its store.
//
// Without it: the maps grow with every merge, and an ended range keeps its nodes from being decommissioned.
//
// Tests: TestEndedRangesAreForgotten; in server, TestMergeOfEmptiedAndDroppedKeyspaces.
func (d *core) forgetEnded() {
	c, t := &d.cl, d.cl.tile()
	if len(t.list) == len(c.order) {
		return // no ranges overlap
	}
	ended := func(r *rangeState) bool { return t.hasEnded(r.desc) }
	for _, r := range c.order {
		if !ended(r) {
			continue
		}
		delete(c.ranges, r.id)
		delete(d.running, r.id)
		if f := r.op; f != nil && f.done != nil {
			d.effect(func() { f.done(&api.RetryError{Reason: "the range was merged into another"}) })
		}
	}
	if len(c.ranges) == len(c.order) {
		return
	}
	c.order, c.repaired = slices.DeleteFunc(c.order, ended), slices.DeleteFunc(c.repaired, ended)
	invariant.Check(len(c.order) == len(c.ranges), "L23: the driver lists %d ranges, but its map has %d", len(c.order), len(c.ranges))
	maps.DeleteFunc(c.remembered, func(_ ids.RangeID, r *rangeState) bool { return ended(r) })
	for _, n := range c.nodes {
		n.leading = slices.DeleteFunc(n.leading, func(id ids.RangeID) bool { return c.ranges[id] == nil })
	}
	c.retile()
}
