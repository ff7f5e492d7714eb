package raftstore

import (
	"cmp"
	"math"
	"slices"
	"sync"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/base/ordered"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/message"
	"github.com/locuskv/locus/internal/topology"
)

// This file finds a store's replicas, by range ID and by key.
//
// A store may have many thousands, most of them idle. So no tick and no ordinary request calls allReplicas. Work that
// concerns few replicas keeps a list of them (package roster), and work that concerns all takes them in a rotation.

func (s *Store) replica(id ids.RangeID) *Replica {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.mu.replicas[id]
}

// allReplicas returns the replicas in the order of their range ids. The caller must not modify the slice.
func (s *Store) allReplicas() (sorted []*Replica) {
	defer func() { s.visits.Add(uint64(len(sorted))) }()
	s.mu.RLock()
	sorted = s.mu.sorted
	s.mu.RUnlock()
	if sorted != nil {
		return sorted
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	sorted = make([]*Replica, 0, len(s.mu.replicas))
	for _, r := range s.mu.replicas {
		sorted = append(sorted, r)
	}
	s.mu.sorted = distinct(sorted)
	return sorted
}

// replicasOf returns the replicas of ranges, without those that have been removed.
func (s *Store) replicasOf(ranges []ids.RangeID) []*Replica {
	s.visits.Add(uint64(len(ranges)))
	found := make([]*Replica, 0, len(ranges))
	s.mu.RLock()
	defer s.mu.RUnlock()
	for _, id := range ranges {
		if r := s.mu.replicas[id]; r != nil {
			found = append(found, r)
		}
	}
	return found
}

// distinct sorts replicas by range id, and removes repetitions.
func distinct(replicas []*Replica) []*Replica {
	slices.SortStableFunc(replicas, func(a, b *Replica) int { return cmp.Compare(a.id, b.id) })
	return slices.Compact(replicas)
}

// rotation is the position of a loop that visits a few replicas at a time, in key order, and begins again after the last.
type rotation struct {
	sync.Mutex
	next []byte
}

// nextReplicas returns the next Options.PacedReplicas of a rotation, or fewer at its end.
func (s *Store) nextReplicas(at *rotation) (found []*Replica) {
	at.Lock()
	defer at.Unlock()
	found, at.next = s.firstReplicasIn(keys.Span{Start: at.next}, s.opts.PacedReplicas)
	return found
}

// replicasIn returns the replicas that overlap a span, in key order. A replica may have split a moment ago, or may be
// uninitialized or gone, so the caller checks its state.
func (s *Store) replicasIn(span keys.Span) []*Replica {
	found, _ := s.firstReplicasIn(span, math.MaxInt)
	return found
}

// firstReplicasIn is replicasIn for at most limit replicas. next is the start of the one after them; nil if there is none.
func (s *Store) firstReplicasIn(span keys.Span, limit int) (found []*Replica, next []byte) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	for id, its := range s.mu.spans.Overlapping(span) {
		if len(found) == limit {
			next = its.Start
			break
		}
		found = append(found, s.mu.replicas[id])
	}
	s.visits.Add(uint64(len(found)))
	return found, next
}

// setReplicaLocked sets the replica of a range; nil removes it.
func (s *Store) setReplicaLocked(id ids.RangeID, r *Replica) {
	s.mu.sorted = nil
	s.changed.add(id)
	if r == nil {
		ordered.AsMap(&s.mu.ids).Delete(id)
		delete(s.mu.replicas, id)
		s.mu.spans.Delete(id)
		return
	}
	s.mu.replicas[id] = r
	s.tickGroups.Put(id, tickGroup{kind: awake})
	ordered.AsMap(&s.mu.ids).Set(id, struct{}{})
	s.reindexLocked(r)
}

// reindex updates the store's indexes after a replica's descriptor or reserved span has changed, and after it was marked
// as gone or damaged. A range that has absorbed another one must call it before that one is removed, so that the span is
// occupied at every moment (rule I3).
func (s *Store) reindex(r *Replica) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.reindexLocked(r)
}

// soleVoter is the group in Store.byStore of the ranges that have one voter. No store has this ID.
const soleVoter ids.StoreID = 0

func (s *Store) reindexLocked(r *Replica) {
	if s.mu.replicas[r.id] != r {
		return
	}
	st := r.snapshot()
	if span, ok := st.span(); ok {
		s.mu.spans.Set(r.id, span)
	}
	var stores []ids.StoreID
	if st.desc != nil && !st.gone {
		for _, rep := range st.desc.Replicas {
			stores = append(stores, rep.Store)
		}
		if len(st.desc.Voters()) == 1 {
			stores = append(stores, soleVoter)
		}
	}
	s.byStore.Put(r.id, stores...)
	s.damaged.Put(r.id, st.damaged && !st.gone)
	if r.unread.Load() != 0 {
		s.unread.Put(r.id, true)
	}
	s.checkpoints.changed.Put(r.id, true)
	s.logged.changed.Put(r.id, true)
}

// Ranges returns information about this store's replicas, ordered by range id.
func (s *Store) Ranges() []RangeInfo { return s.AppendRanges(nil) }

// AppendRanges appends the result of Ranges to out.
func (s *Store) AppendRanges(out []RangeInfo) []RangeInfo {
	all := s.allReplicas()
	out = slices.Grow(out, len(all))
	for _, r := range all {
		if i, ok := r.info(); ok {
			out = append(out, i)
		}
	}
	return out
}

// RangesIn returns information about this store's replicas that overlap a span of global keys, in key order. It does not
// visit the others.
func (s *Store) RangesIn(span keys.Span) (out []RangeInfo) {
	for _, r := range s.replicasIn(span) {
		if i, ok := r.info(); ok && i.Descriptor.Span.Overlaps(span) {
			out = append(out, i)
		}
	}
	return out
}

// Range returns information about this store's replica of a range; false if it has none.
func (s *Store) Range(id ids.RangeID) (RangeInfo, bool) {
	r := s.replica(id)
	if r == nil {
		return RangeInfo{}, false
	}
	return r.info()
}

// Lookup returns information about the local replica whose span contains a global key.
func (s *Store) Lookup(key []byte) (RangeInfo, bool) {
	for _, r := range s.replicasIn(keys.KeySpan(key)) {
		if i, ok := r.info(); ok && i.Descriptor.Span.Contains(key) {
			return i, true
		}
	}
	return RangeInfo{}, false
}

// routesOf returns the routes of all local replicas that overlap a descriptor's span or begin at its end. A client with
// outdated bounds needs them to find the range that has its keys.
func (s *Store) routesOf(d *topology.Descriptor) []api.Route { return s.routesIn(d.Span) }

func (s *Store) routesIn(span keys.Span) []api.Route {
	if span.End != nil {
		span.End = keys.Next(span.End)
	}
	var out []api.Route
	for _, r := range s.replicasIn(span) {
		if rs := r.snapshot(); rs.desc != nil && !rs.gone && rs.desc.Span.Overlaps(span) {
			out = append(out, rs.route())
		}
	}
	return out
}

// routesFor returns the routes of the local replicas that hold the first key of a request.
func (s *Store) routesFor(req *locuspb.Request) []api.Route {
	key := message.RoutingKey(req)
	if len(key) == 0 {
		return nil
	}
	return s.routesIn(keys.KeySpan(key))
}
