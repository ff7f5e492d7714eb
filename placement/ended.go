package placement

import (
	"maps"
	"slices"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/internal/topology"
)

// hasEnded says whether the tiling proves that a range has been merged into another.
func (t *tiling) hasEnded(d *topology.Descriptor) bool {
	r, ok := t.at(d.Span.Start)
	return ok && r.desc.Supersedes(d)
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
	c := &d.cl
	for _, id := range slices.Sorted(maps.Keys(c.outdated)) {
		r := c.outdated[id]
		if !c.tiles.hasEnded(r.desc) {
			if c.place(r) { // the range that overlapped it has other bounds
				c.changeAll()
			}
			continue
		}
		delete(c.outdated, id)
		delete(c.ranges, id)
		delete(d.running, id)
		c.log.forget(id)
		if f := r.op; f != nil && f.done != nil {
			d.effect(func() { f.done(&api.RetryError{Reason: "the range was merged into another"}) })
		}
		c.repaired = slices.DeleteFunc(c.repaired, func(o *rangeState) bool { return o == r })
		for _, n := range c.nodes {
			delete(n.leading, id)
		}
		c.changeAll()
	}
}
