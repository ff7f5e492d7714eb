package storesim

import (
	"bytes"
	"cmp"
	"slices"
	"time"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/topology"
	"github.com/locuskv/locus/raftstore"
)

// drive plays the part of the placement driver. It gives every range its replicas, and sometimes splits or merges
// ranges, moves a replica or transfers a lease.
func (r *run) drive() {
	w := r.c.W
	w.After(r.c.checks.stretch(w.Between(50*time.Millisecond, 150*time.Millisecond)), "driver", func() {
		ranges := make([]raftstore.RangeInfo, 0, maxRanges)
		for _, n := range r.c.Nodes {
			if !n.Up() || n.proc.Paused() {
				continue
			}
			ranges = n.Store.AppendRanges(ranges[:0])
			for i := range ranges {
				if ranges[i].Leaseholder {
					if op := r.operator(n, ranges[i].Descriptor); op != nil {
						n.Store.RunOperator(op, func(error) {})
					}
				}
			}
		}
		r.drive()
	})
}

// maxRanges bounds the number of ranges of a run.
const maxRanges = 11

// operator chooses the next operator for a range that the node leads, or nil.
func (r *run) operator(n *Node, d *topology.Descriptor) *locuspb.Operator {
	w := r.c.W
	op := &locuspb.Operator{RangeId: uint64(d.ID), ConfEpoch: d.Epoch.Conf, BoundsEpoch: d.Epoch.Bounds}
	info, _ := n.Store.Range(d.ID)
	if merge := r.mergeOperator(d); merge != nil {
		op.Step = merge
		return op
	}
	if d.Joint() {
		return nil
	}
	want, lost := r.voters, r.lost(d)
	misplaced := r.misplaced(d)
	leaving := cmp.Or(lost, misplaced.ID)
	var promote, remove []uint64
	for _, rep := range d.Replicas {
		if rep.Role == topology.Learner {
			for _, p := range info.Progress {
				if p.Replica == rep.ID && p.Match+5 >= info.LastIndex && p.Match > 0 {
					promote = append(promote, uint64(rep.ID))
				}
			}
		}
	}
	voters := d.Voters()
	switch {
	case lost == 0 && misplaced.Store == n.ID:
		op.Step = &locuspb.Operator_Transfer{Transfer: &locuspb.TransferLease{StoreId: uint64(voters[w.Rand.IntN(len(voters))].Store)}}
	case len(promote) > 0:
		if len(voters)+len(promote) > want {
			for _, v := range voters {
				if v.Store != n.ID && (v.ID == leaving || leaving == 0 && len(remove) == 0) {
					remove = append(remove, uint64(v.ID))
				}
			}
		}
		op.Step = &locuspb.Operator_Replace{Replace: &locuspb.ReplaceVoters{Promote: promote, Remove: remove}}
		r.c.Stats.ReplicaChanges++
	case len(d.Replicas) == want && r.toRepair(d) != 0 && r.freeStore(d) == 0:
		// The replica is removed first, and then created anew on its store (rule O14).
		if slices.ContainsFunc(info.Progress, func(p raftstore.ReplicaProgress) bool { return !p.Active || p.Match < info.Applied }) {
			return nil
		}
		op.Step = &locuspb.Operator_Remove{Remove: &locuspb.RemoveReplica{ReplicaId: uint64(lost)}}
		r.c.Stats.ReplicaChanges++
	case len(d.Replicas) < want, len(d.Replicas) == want && lost != 0,
		len(d.Replicas) == want && leaving != 0 && r.freeStore(d) != 0,
		r.chaos && !r.gathers(d) && len(r.c.Nodes) > want && len(d.Replicas) == want && w.Chance(0.02):
		free := r.freeStore(d)
		if free == 0 {
			return nil
		}
		op.Step = &locuspb.Operator_AddLearner{AddLearner: &locuspb.AddLearner{StoreId: uint64(free)}}
		r.c.Stats.ReplicaChanges++
	case len(voters) == want && len(d.Replicas) > want && w.Chance(0.02), len(voters) > want:
		// There is a learner that never caught up, or a surplus voter.
		last := d.Replicas[len(d.Replicas)-1]
		if last.Store == n.ID {
			return nil
		}
		op.Step = &locuspb.Operator_Remove{Remove: &locuspb.RemoveReplica{ReplicaId: uint64(last.ID)}}
		r.c.Stats.ReplicaChanges++
	case r.chaos && w.Chance(0.01):
		op.Step = &locuspb.Operator_Transfer{Transfer: &locuspb.TransferLease{StoreId: uint64(voters[w.Rand.IntN(len(voters))].Store)}}
		r.c.Stats.Transfers++
	case r.chaos && lost == 0 && d.ID != ids.SystemRange && len(r.c.Descriptors()) < maxRanges && w.Chance(r.splitChance()):
		points := r.clients[0].allKeys()
		key := points[w.Rand.IntN(len(points))]
		if !d.Span.Contains(key) || bytes.Equal(key, d.Span.Start) {
			return nil
		}
		op.Step = &locuspb.Operator_Split{Split: &locuspb.SplitAt{Key: key, NewRangeId: r.c.nextRange}}
		r.c.nextRange++
		for _, cl := range r.clients { // so that commands are in the queue, in flight and behind the split
			if !r.c.lull.active || w.Chance(0.2) {
				cl.startSoon()
			}
		}
	default:
		return nil
	}
	return op
}

// splitChance is the probability of an attempt to split a range in one round of the driver. Splits keep up with the merges
// of a lull. Otherwise they are rare, so that there are still ranges to split when the next lull begins.
func (r *run) splitChance() float64 {
	if r.c.lull.active || r.c.stranded != 0 {
		return 0.05
	}
	return 0.01
}

// freeStore draws a store that is up and has no replica of the range, or returns 0.
func (r *run) freeStore(d *topology.Descriptor) ids.StoreID {
	var free []ids.StoreID
	for _, n := range r.c.Nodes {
		if _, ok := d.On(n.ID); !ok && n.Up() && n.ID != r.evicted && (!r.gathers(d) || slices.Contains(r.home, n.ID)) {
			free = append(free, n.ID)
		}
	}
	if len(free) == 0 {
		return 0
	}
	return free[r.c.W.Rand.IntN(len(free))]
}
