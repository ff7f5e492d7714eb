package raftstore

import (
	"cmp"
	"math"
	"slices"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/message"
	"github.com/locuskv/locus/internal/topology"
)

// This file finds a store's replicas, by range ID and by key.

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
	slices.SortFunc(sorted, func(a, b *Replica) int { return cmp.Compare(a.id, b.id) })
	s.mu.sorted = sorted
	return sorted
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
	defer s.replicaChanges.Add(1)
	if r == nil {
		delete(s.mu.replicas, id)
		s.mu.spans.Delete(id)
		return
	}
	s.mu.replicas[id] = r
	s.reindexLocked(r)
}

// reindex updates the store's indexes after a replica's descriptor or reserved span has changed. A range that has
// absorbed another one must call it before that one is removed, so that the span is occupied at every moment (rule I3).
func (s *Store) reindex(r *Replica) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.reindexLocked(r)
}

func (s *Store) reindexLocked(r *Replica) {
	if s.mu.replicas[r.id] != r {
		return
	}
	st := r.snapshot()
	if span, ok := st.span(); ok {
		s.mu.spans.Set(r.id, span)
	}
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
