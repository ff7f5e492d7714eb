package recovery

import (
	"bytes"
	"maps"
	"slices"
	"time"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/topology"
)

// Step is one change of one store.
type Step = locuspb.RecoveryStep

// Steps returns the steps of the first unfinished phase. Any subset of them can be taken, in any order. The caller
// fills in a new range id where a step's descriptor has none.
//
// REQUIRES: all stores had excluded the lost ones before they were surveyed (rule N1), and none was busy.
//
// Rule N6: All logs are applied before any range is revived.
// A log may end with a split, whose child is lost too, or with a merge. Then the system range is revived, and then the
// others, which ends their undecided merges. Last, keys without a replica get empty ranges.
//
// Without it: a frozen range is revived and serves, and then its left neighbor applies their merge.
//
// Tests: in raftstore, TestN6ALogEndsWithASplit, TestN6AMergeIsInterrupted.
func (a *Analysis) Steps(now time.Time) []*Step {
	var commit, system, revive, create []*Step
	for _, g := range a.ranges {
		if !g.lost || g.endedAt != 0 {
			continue
		}
		switch s := g.survivor(); {
		case s.Applied < s.LastIndex:
			commit = append(commit, s.step(locuspb.RecoveryStep_COMMIT))
		case g.desc.ID == ids.SystemRange:
			system = append(system, g.revive(s, now))
		default:
			revive = append(revive, g.revive(s, now))
		}
	}
	for _, gap := range a.gaps {
		if len(gap.Start) == 0 {
			system = append(system, a.create(ids.SystemRange, keys.Span{End: keys.KeyspacePrefix(1)}, now))
		} else {
			create = append(create, a.create(0, gap, now))
		}
	}
	for _, phase := range [][]*Step{commit, system, append(a.removals(), revive...)} {
		if len(phase) > 0 {
			return phase
		}
	}
	return create
}

func (r replica) step(kind locuspb.RecoveryStep_Kind) *Step {
	return &Step{Kind: kind, StoreId: uint64(r.store), Replica: r.SurveyedReplica}
}

// epochAfter returns an epoch above all that the lost stores knew, and that maps and clients may remember (rule N4).
func epochAfter(known uint64, now time.Time) uint64 {
	return max(known+Jump, uint64(max(now.UnixMicro(), 0)))
}

// revive returns the step that makes a survivor the only voter. The store takes it in raftstore/lost_revive.go.
//
// Rule N4: The new configuration is a snapshot in place.
// The snapshot follows the last entry. The term, both epochs and the next replica ID rise by 2^20 (Jump). The snapshot
// is ingested like any other (rule E4), except that data, sessions and key records stay. Locks, messages and jobs
// continue from their records. A lock whose anchor has no message for it is released without its writes (rule T2).
//
// The epochs also rise to at least the coordinator's Unix time in microseconds. This takes them past those of an
// earlier recovery, which maps may remember although no remaining replica has them.
//
// Without it: replica IDs that only the lost stores knew are assigned again (rule I11), and clients prefer old routes.
// Or an old map removes the recovered range (rule M11).
//
// Tests: in raftstore, TestN4IDsAreNotReused, TestN4ASecondRecovery, TestN4ACrashAtAnyStep.
func (g *group) revive(s replica, now time.Time) *Step {
	d := s.desc.Clone()
	d.Span = g.span
	d.Replicas = []topology.Replica{{Store: s.store, ID: ids.ReplicaID(s.ReplicaId), Role: topology.Voter}}
	d.Epoch = topology.Epoch{Conf: epochAfter(d.Epoch.Conf, now), Bounds: epochAfter(d.Epoch.Bounds, now)}
	d.NextReplica += Jump
	step := s.step(locuspb.RecoveryStep_REVIVE)
	step.Descriptor_ = api.DescriptorToProto(d)
	return step
}

// create fills a gap. The store is always the same, so that it refuses the second range if two recoveries run at once.
func (a *Analysis) create(id ids.RangeID, span keys.Span, now time.Time) *Step {
	store := slices.Min(slices.Collect(maps.Keys(a.stores)))
	var known uint64
	for _, g := range a.ranges {
		known = max(known, g.desc.Epoch.Bounds)
	}
	for _, s := range a.stores {
		known = max(known, s.Tombstones[uint64(id)])
	}
	n := epochAfter(known, now)
	return &Step{Kind: locuspb.RecoveryStep_CREATE, StoreId: uint64(store), Descriptor_: api.DescriptorToProto(&topology.Descriptor{
		ID: id, Span: span, Epoch: topology.Epoch{Conf: n, Bounds: n}, NextReplica: ids.ReplicaID(n + 1),
		Replicas: []topology.Replica{{Store: store, ID: ids.ReplicaID(n), Role: topology.Voter}},
	})}
}

// removals deletes the replicas that nobody will lead again, because they block their spans on their stores.
func (a *Analysis) removals() (steps []*Step) {
	for _, g := range slices.Concat(a.ranges, a.blank) {
		for _, r := range g.replicas {
			if a.obsolete(g, r) {
				steps = append(steps, r.step(locuspb.RecoveryStep_REMOVE))
			}
		}
	}
	return steps
}

func (a *Analysis) obsolete(g *group, r replica) bool {
	switch {
	case g.desc == nil:
		return !r.Led
	case g.lost:
		return g.endedAt != 0 && !a.mayAbsorb(r.store, g)
	case r.desc == nil:
		_, member := g.desc.Replica(ids.ReplicaID(r.ReplicaId))
		return !member && r.ReplicaId+Jump <= uint64(g.desc.NextReplica)
	}
	return r.desc.Epoch.Conf+Jump <= g.desc.Epoch.Conf // another replica was revived
}

// mayAbsorb reports whether a store has a left neighbour of an ended range that may have yet to apply their merge.
func (a *Analysis) mayAbsorb(store ids.StoreID, g *group) bool {
	return slices.ContainsFunc(a.stores[store].Replicas, func(m *locuspb.SurveyedReplica) bool {
		return bytes.Equal(m.Descriptor_.GetSpan().GetEnd(), g.span.Start) && m.Descriptor_.GetBoundsEpoch() < g.endedAt
	})
}
