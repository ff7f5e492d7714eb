package storesim

import (
	"fmt"

	"github.com/locuskv/locus/internal/topology"
	"github.com/locuskv/locus/raftstore"
)

// The watch learns that a range has ended as clients and nodes do: another range holds its start at a higher bounds epoch.
// The checks here fail if that proof is ever wrong.

// endSuperseded ends the ranges that a new descriptor supersedes.
func (x *watch) endSuperseded(d *topology.Descriptor) {
	for _, old := range x.descriptors() {
		if !d.Supersedes(old) {
			continue
		}
		x.ended[old.ID] = old
		delete(x.newest, old.ID)
		x.c.Stats.Merges++
		for _, rep := range old.Replicas {
			if n := x.c.node(rep.Store); n.Up() {
				if info, ok := n.Store.Range(old.ID); ok {
					x.checkEnded(n, &info)
				}
			}
		}
		x.c.onMergeStep(d, mergeCommitted)
	}
}

// checkEnded checks a replica of a range that may have ended. Such a range never changes again, and each of its last
// replicas is frozen for as long as it exists, also after a crash (rules M3 and M4).
func (x *watch) checkEnded(n *Node, r *raftstore.RangeInfo) {
	last := x.ended[r.Descriptor.ID]
	if last == nil {
		return
	}
	if r.Descriptor.Epoch.Newer(last.Epoch) {
		x.c.violate(fmt.Errorf("the epoch proof: %s has ended, and store %s has %s", last, n.ID, r.Descriptor))
	}
	if _, member := last.Replica(r.Replica); member && (!r.Frozen || r.Descriptor.Epoch != last.Epoch) {
		x.c.violate(fmt.Errorf("M3: %s has ended, and store %s has not applied its freeze: %+v", last, n.ID, *r))
	}
}

// mergeStepped is called with a state of a range that no store has applied before. It reports steps of merges, and checks
// that only a higher bounds epoch ends a freeze (rule M2).
func (x *watch) mergeStepped(r *raftstore.RangeInfo) {
	was := x.furthest[r.Descriptor.ID]
	if r.Applied <= was.Applied {
		return
	}
	x.furthest[r.Descriptor.ID] = *r
	if was.Frozen && r.Descriptor.Epoch.Bounds == was.Descriptor.Epoch.Bounds && (!r.Frozen || r.Closed != was.Closed) {
		x.c.violate(fmt.Errorf("M2: a frozen range has changed without a new epoch, from %+v to %+v", was, *r))
	}
	if r.Merge != was.Merge && r.Merging {
		x.c.onMergeStep(r.Descriptor, r.Merge.Phase)
	}
}
