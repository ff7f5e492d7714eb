package storesim

import (
	"bytes"
	"slices"
	"time"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/topology"
	"github.com/locuskv/locus/raftstore"
	"github.com/locuskv/locus/raftstore/internal/merge"
)

// mergeCommitted is the phase of a range that has just absorbed its neighbour.
const mergeCommitted = merge.Idle

// mergeable reports whether a range is in the clients' keyspace.
func mergeable(d *topology.Descriptor) bool { return everything().Contains(d.Span.Start) }

// mergeOperator sometimes returns the step that merges a range with its right neighbour. It does not ask whether the two
// are at rest or on the same stores, because the store has to refuse what is unsafe.
func (r *run) mergeOperator(d *topology.Descriptor) *locuspb.Operator_Merge {
	chance := 0.005
	if r.c.lull.active {
		chance = 0.15
	}
	if !r.chaos || r.home == nil || !mergeable(d) || !r.c.W.Chance(chance) {
		return nil
	}
	right := r.rangeOf(d.Span.End)
	if !mergeable(right) || !bytes.Equal(right.Span.Start, d.Span.End) {
		return nil
	}
	return &locuspb.Operator_Merge{Merge: &locuspb.MergeRight{
		RangeId: uint64(right.ID), ConfEpoch: right.Epoch.Conf, BoundsEpoch: right.Epoch.Bounds,
	}}
}

// chooseHome picks the stores that have the most replicas of the clients' keyspace.
func (r *run) chooseHome() {
	replicas := make(map[ids.StoreID]int)
	for _, d := range r.c.Descriptors() {
		for _, rep := range d.Replicas {
			if mergeable(d) {
				replicas[rep.Store]++
			}
		}
	}
	r.home = nil
	for _, n := range r.c.Nodes {
		if !n.lost {
			r.home = append(r.home, n.ID)
		}
	}
	slices.SortStableFunc(r.home, func(a, b ids.StoreID) int { return replicas[b] - replicas[a] })
	r.home = r.home[:min(r.voters, len(r.home))]
}

// gathers reports whether the replicas of a range move to the home stores instead of random ones.
func (r *run) gathers(d *topology.Descriptor) bool { return r.c.lull.active && mergeable(d) }

// misplaced returns a voter that has to move for the sake of merges, or the zero value.
func (r *run) misplaced(d *topology.Descriptor) topology.Replica {
	for _, rep := range d.Replicas {
		if rep.Role != topology.Learner && (rep.Store == r.evicted && mergeable(d) || r.gathers(d) && !slices.Contains(r.home, rep.Store)) {
			return rep
		}
	}
	return topology.Replica{}
}

// mergeStepped aims operations and faults at a step of a merge, which the first store has just applied. The nemesis alone
// would rarely hit these moments.
func (r *run) mergeStepped(d *topology.Descriptor, phase merge.Phase) {
	c, w := r.c, r.c.W
	if phase == raftstore.MergeCanceled {
		c.Stats.CanceledMerges++
	}
	soon := func(f func()) {
		w.After(w.Between(0, []time.Duration{time.Millisecond, 30 * time.Millisecond, 500 * time.Millisecond}[w.Rand.IntN(3)]), "in a merge", func() {
			if r.chaos {
				f()
			}
		})
	}
	cl, n := r.clients[w.Rand.IntN(len(r.clients))], c.node(d.Replicas[w.Rand.IntN(len(d.Replicas))].Store)
	soon(cl.next)
	switch x := w.Rand.IntN(100); {
	case x < 6:
		soon(func() {
			if !n.lost {
				r.injectFault(n)
			}
		})
	case x < 12:
		soon(func() {
			if n.Up() {
				n.Crash()
				r.restartLater(n)
			}
		})
	case x < 18:
		soon(r.clients[0].operate)
	case x < 19:
		soon(r.endLull)
	case x < 40 && phase == mergeCommitted && r.chaos:
		r.strand(n, d)
	}
}

// strand keeps a store from learning that a merge has committed, if it does not know yet. Meanwhile the merged range is
// written, split, and perhaps moved off the store, so that its log can't bring the commit any more (rules M10 and M11).
func (r *run) strand(n *Node, merged *topology.Descriptor) {
	c, w := r.c, r.c.W
	if c.stranded != 0 || !n.Up() {
		return
	}
	if info, ok := n.Store.Range(merged.ID); !ok || info.Descriptor.Epoch == merged.Epoch {
		return
	}
	c.stranded = n.ID
	if w.Chance(0.4) {
		r.evicted = n.ID
	}
	w.After(w.Between(0, time.Second), "the lull ends", r.endLull)
	w.After(w.Between(2*time.Second, 15*time.Second), "the stranded store returns", func() { c.stranded, r.evicted = 0, 0 })
}

// sendMaps lets stores remove the replicas of ranges that have ended, by a map that is up to some seconds old (rule M11).
func (r *run) sendMaps() {
	c, w := r.c, r.c.W
	all := c.Descriptors()
	owner := func(key []byte) *topology.Descriptor { return descriptorOf(all, key) }
	w.After(c.checks.stretch(w.Between(0, 3*time.Second)), "map", func() {
		for _, n := range c.Nodes {
			if n.Up() && !n.proc.Paused() && w.Chance(0.7) {
				r.removeForgotten(n)
				n.Store.RemoveEnded(owner)
			}
		}
		r.sendMaps()
	})
}

// removeForgotten does what the placement driver does for a replica whose removal has settled. It is limited to replicas
// that no peer can tell, because all others must learn of their removal from their peers. Until such a replica of a left
// range is gone, it keeps the frozen right one (rule M11).
func (r *run) removeForgotten(n *Node) {
	c := r.c
	for _, own := range n.Store.Ranges() {
		if slices.ContainsFunc(own.Descriptor.Replicas, func(p topology.Replica) bool {
			return p.Store != n.ID && r.mayTell(p.Store, own.Descriptor.ID)
		}) {
			continue
		}
		for _, other := range c.Nodes {
			if !other.Up() {
				continue
			}
			if i, ok := other.Store.Range(own.Descriptor.ID); ok && i.Leaseholder && i.Settled {
				if _, member := i.Descriptor.On(n.ID); !member {
					n.Store.RemoveReplica(i.Descriptor.ID, i.Descriptor.NextReplica)
				}
			}
		}
	}
}

// mayTell reports whether a store may yet tell a replica of a range that it was removed. While the faults last, replicas
// keep moving, so any store that is not lost may. Afterwards only the range's current stores count.
func (r *run) mayTell(store ids.StoreID, id ids.RangeID) bool {
	if r.c.node(store).lost {
		return false
	}
	d := r.c.watch.newest[id]
	if r.chaos || d == nil {
		return true
	}
	_, member := d.On(store)
	return member
}

// mergesEnded says whether no range is in a merge, and no store has a replica of a range that has ended.
func (r *run) mergesEnded() bool {
	for _, n := range r.c.Nodes {
		if n.Up() && slices.ContainsFunc(n.Store.Ranges(), func(i raftstore.RangeInfo) bool {
			return i.Merging || r.c.watch.ended[i.Descriptor.ID] != nil
		}) {
			return false
		}
	}
	return true
}
