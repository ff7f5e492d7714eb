package recovery

import (
	"bytes"
	"cmp"
	"maps"
	"slices"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/topology"
)

// Jump is added to the epochs, the term and the next replica id of a recovered range. It takes them past whatever only
// the lost stores knew.
const Jump = 1 << 20

// Analysis is the state of all ranges according to one survey.
type Analysis struct {
	stores map[ids.StoreID]*locuspb.SurveyStoreResponse
	ranges []*group    // with data, by start key
	blank  []*group    // of which no remaining replica has data
	gaps   []keys.Span // of which no usable copy is left
}

// group is a range and its remaining replicas.
type group struct {
	replicas []replica
	desc     *topology.Descriptor // the newest that one of them has applied
	lost     bool
	span     keys.Span // what no other range holds at a higher bounds epoch
	endedAt  uint64    // the higher bounds epoch at which another range holds its start; 0: none
}

type replica struct {
	*locuspb.SurveyedReplica
	store ids.StoreID
	desc  *topology.Descriptor // nil: it has no data
}

// Analyze finds the lost ranges. Every store without a survey counts as lost.
func Analyze(surveys []*locuspb.SurveyStoreResponse) (_ *Analysis, err error) {
	a := &Analysis{stores: make(map[ids.StoreID]*locuspb.SurveyStoreResponse)}
	groups := make(map[uint64]*group)
	for _, s := range surveys {
		a.stores[ids.StoreID(s.StoreId)] = s
		for _, m := range s.Replicas {
			g, r := cmp.Or(groups[m.RangeId], &group{}), replica{SurveyedReplica: m, store: ids.StoreID(s.StoreId)}
			if m.Descriptor_ != nil {
				if r.desc, err = api.DescriptorFromProto(m.Descriptor_); err != nil {
					return nil, err
				}
				if g.desc == nil || r.desc.Epoch.Newer(g.desc.Epoch) {
					g.desc, g.span = r.desc, r.desc.Span
				}
			}
			groups[m.RangeId], g.replicas = g, append(g.replicas, r)
		}
	}
	for _, id := range slices.Sorted(maps.Keys(groups)) {
		if g := groups[id]; g.desc == nil {
			a.blank = append(a.blank, g)
		} else {
			g.lost = !a.canServe(g)
			a.ranges = append(a.ranges, g)
		}
	}
	slices.SortStableFunc(a.ranges, func(x, y *group) int { return bytes.Compare(x.span.Start, y.span.Start) })
	a.limitSpans()
	var held []keys.Span
	for _, g := range a.ranges {
		if !g.lost {
			held = append(held, g.desc.Span)
		} else if g.endedAt == 0 {
			held = append(held, g.span)
		}
	}
	a.gaps = complement(held)
	return a, nil
}

// remains reports whether a member of a range can still vote.
func (a *Analysis) remains(g *group, m topology.Replica) bool {
	s := a.stores[m.Store]
	return s != nil && s.Tombstones[uint64(g.desc.ID)] <= uint64(m.ID)
}

// canServe reports whether a range has a majority, and a replica that this majority follows or would elect. A replica
// campaigns in the configuration that it has applied, which need not be the newest.
func (a *Analysis) canServe(g *group) bool {
	electable := func(r replica) bool {
		if self, ok := r.member(); !ok || self.Role == topology.Learner {
			return false
		}
		return r.desc.Quorum(func(m topology.Replica) bool {
			return a.remains(g, m) && !slices.ContainsFunc(g.replicas, func(o replica) bool {
				_, member := o.member()
				return o.store == m.Store && member && compareLogs(o, r) > 0
			})
		})
	}
	return g.desc.Quorum(func(m topology.Replica) bool { return a.remains(g, m) }) &&
		slices.ContainsFunc(g.replicas, func(r replica) bool { return r.Led || electable(r) })
}

// member finds a replica in its own descriptor.
func (r replica) member() (topology.Replica, bool) {
	if r.desc == nil {
		return topology.Replica{}, false
	}
	return r.desc.Replica(ids.ReplicaID(r.ReplicaId))
}

func compareLogs(x, y replica) int {
	return cmp.Or(cmp.Compare(x.LastTerm, y.LastTerm), cmp.Compare(x.LastIndex, y.LastIndex))
}

// survivor returns the replica from which a lost range continues.
//
// Rule N2: The survivor has the most recent log.
// Logs are compared by their last term, and then by their last index. Learners and removed replicas count. The range's
// other replicas are deleted once the survivor's new configuration is durable.
//
// Without it: one remaining replica has an acknowledged write, and another one is chosen.
//
// Tests: in raftstore, TestN2TheLongestLogSurvives, TestN2TheTermCountsBeforeTheIndex.
func (g *group) survivor() replica {
	sound := func(r replica) int {
		if r.Damaged {
			return 0
		}
		return 1
	}
	candidates := slices.DeleteFunc(slices.Clone(g.replicas), func(r replica) bool { return r.desc == nil })
	return slices.MaxFunc(candidates, func(x, y replica) int {
		return cmp.Or(compareLogs(x, y), sound(x)-sound(y), cmp.Compare(x.Applied, y.Applied), cmp.Compare(y.store, x.store))
	})
}

// limitSpans finds the span that each range keeps, and the ranges that have ended.
//
// Rule N5: A newer range limits the span.
// The survivor keeps its span up to the first key that another range holds at a higher bounds epoch. The store wipes
// the rest, and cuts locks and job progress as a split does (raftstore/lost_revive.go). Only the descriptors of
// remaining replicas count: a node's map may show a merge that no remaining log contains, so a map never removes a
// replica of a lost range once stores are excluded (raftstore.Store.RemoveEnded).
//
// Without it: the survivor has missed a split whose child has moved, and two ranges serve the same keys (rule I3).
//
// Tests: in raftstore, TestN5TheSpanEndsAtANewerRange, TestN5AMapRemovesNoSurvivor.
func (a *Analysis) limitSpans() {
	for i, left := range a.ranges {
		for _, right := range a.ranges[i+1:] {
			if !left.desc.Span.Overlaps(right.desc.Span) {
				break
			}
			switch at := right.span.Start; {
			case left.desc.Epoch.Bounds > right.desc.Epoch.Bounds:
				right.endedAt = left.desc.Epoch.Bounds
			case bytes.Equal(left.span.Start, at):
				left.endedAt = right.desc.Epoch.Bounds
			case left.span.Contains(at):
				left.span.End = at
			}
		}
	}
}

// complement returns the keys outside of some spans, which are ordered by their starts.
func complement(spans []keys.Span) (out []keys.Span) {
	var at []byte
	for _, s := range spans {
		if bytes.Compare(at, s.Start) < 0 {
			out = append(out, keys.Span{Start: at, End: s.Start})
		}
		if s.End == nil {
			return out
		}
		if bytes.Compare(at, s.End) < 0 {
			at = s.End
		}
	}
	return append(out, keys.Span{Start: at})
}

// Stores lists the stores that the newest descriptors name, in order.
func (a *Analysis) Stores() []uint64 {
	named := make(map[uint64]bool)
	for _, g := range a.ranges {
		for _, m := range g.desc.Replicas {
			named[uint64(m.Store)] = true
		}
	}
	return slices.Sorted(maps.Keys(named))
}
