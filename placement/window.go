package placement

import (
	"maps"
	"slices"
	"time"

	"github.com/locuskv/locus/internal/base/ordered"
	"github.com/locuskv/locus/internal/ids"
)

// Rule L36: A plan has a bounded number of ranges, and the loads of all.
// The planner's input has the ranges whose replicas or lease are being changed, which the limits on operators bound. It
// has a batch of those that have changed or wait for their turn, and a sample of each list of ranges that may need
// something, from where the last sample ended. The other ranges enter as sums by store. So each move is judged by the
// same loads as in a plan of all ranges, and balancing terminates for the same reason.
//
// Without it: an idle driver with 10,000 ranges plans all of them every second. Or balancing evens out each sample, and
// never ends.
//
// Tests: TestL36WorkDoesNotGrow, TestL36RepairPassesRangesThatAreStuck, and the simulations with small batches.

// leastSample is the size of the sample of one list in a cluster with so many stores that a batch would give it less.
const leastSample = 8

// planSoon makes one of the next plans consider a tile.
func (c *cluster) planSoon(r *rangeState) {
	if r.source == reported && r.placed {
		ordered.AsMap(&c.unplanned.tree).Set(r.id, r)
	}
}

// window is the ranges of one plan.
type window struct {
	ranges map[ids.RangeID]*rangeState
	// partners are there only to be merged with a neighbour. Their other neighbour may be missing, so that the planner
	// can't tell where their replicas should be.
	partners map[ids.RangeID]bool
	cursors  map[*rangeList]ids.RangeID // where the samples end
}

// window chooses the ranges of the next plan, and adds the given ones.
func (d *core) window(now time.Duration, also ...*rangeState) window {
	c := &d.cl
	w := window{ranges: map[ids.RangeID]*rangeState{}, partners: map[ids.RangeID]bool{}, cursors: map[*rangeList]ids.RangeID{}}
	w.add(also)
	if len(c.ranges) <= d.batch {
		maps.Copy(w.ranges, c.ranges)
		return w
	}
	maps.Copy(w.ranges, d.running)
	w.add(c.list(listMoving).all())
	w.sample(&c.unplanned, d.batch)
	var lists []*rangeList
	for _, ofKind := range c.lists[:sampledKinds] {
		lists = slices.AppendSeq(lists, maps.Values(ofKind))
	}
	for _, l := range lists {
		w.sample(l, max(min(leastSample, d.batch), d.batch/len(lists)))
	}
	for _, r := range slices.Collect(maps.Values(w.ranges)) {
		w.addPartner(d.mergesWith(now, r))
		if left := c.leftOf(r); left != nil && d.mergesWith(now, left) == r {
			w.addPartner(left)
		}
	}
	return w
}

func (w *window) add(ranges []*rangeState) {
	for _, r := range ranges {
		w.ranges[r.id] = r
	}
}

func (w *window) sample(l *rangeList, n int) {
	if ranges := l.from(l.cursor, n); len(ranges) > 0 {
		w.add(ranges)
		w.cursors[l] = ranges[len(ranges)-1].id + 1
	}
}

func (w *window) addPartner(r *rangeState) {
	if r != nil && w.ranges[r.id] == nil {
		w.ranges[r.id], w.partners[r.id] = r, true
	}
}

// pass notes that the ranges of a window are being planned. It classifies them, because some lists depend on the time
// or on a neighbour.
func (d *core) pass(now time.Duration, w window) {
	for l, id := range w.cursors {
		l.cursor = id
	}
	for id, r := range w.ranges {
		if r.placed {
			d.classify(now, r)
		}
		ordered.AsMap(&d.cl.unplanned.tree).Delete(id)
	}
}

// planInput returns the input of the next plan, with the given ranges added.
func (d *core) planInput(now time.Duration, also ...*rangeState) *View {
	return d.planInputOf(now, d.window(now, also...))
}

// outsideLoad is what the ranges that the planner's input leaves out put on a store.
type outsideLoad struct {
	replicas, leases, weight int
	bytes                    int64
}

func (d *core) planInputOf(now time.Duration, w window) *View {
	v := &View{Settled: d.settled(now), Stores: d.storeInputs(), Ranges: make([]RangeView, len(w.ranges)), outside: map[ids.StoreID]outsideLoad{}}
	add := func(key listKey, n, weight int, bytes int64) {
		load := v.outside[ids.StoreID(key.of)]
		switch key.kind {
		case listReplicas:
			load.replicas, load.bytes = load.replicas+n, load.bytes+bytes
		case listLeases:
			load.leases, load.weight = load.leases+n, load.weight+weight
		default:
			return
		}
		v.outside[ids.StoreID(key.of)] = load
	}
	for _, kind := range []listKind{listReplicas, listLeases} {
		for store, l := range d.cl.lists[kind] {
			add(listKey{kind, store}, l.len(), l.weight, int64(l.bytes))
		}
	}
	for i, id := range slices.Sorted(maps.Keys(w.ranges)) {
		r := w.ranges[id]
		v.Ranges[i] = d.rangeInput(now, r)
		v.Ranges[i].Right = d.neighbourOf(now, r)
		v.Ranges[i].MoveCooldown = w.partners[id]
		for _, key := range r.listed.in {
			add(key, -1, -r.listed.weight, -int64(r.listed.bytes))
		}
	}
	return v
}
