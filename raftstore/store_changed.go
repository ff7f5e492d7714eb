package raftstore

import (
	"slices"
	"sync"

	"github.com/locuskv/locus/internal/base/ordered"
	"github.com/locuskv/locus/internal/ids"
)

// changedRanges has the ranges whose replicas may have changed since the last call of TakeChanged. Its lock is the
// innermost one.
type changedRanges struct {
	mu  sync.Mutex
	ids map[ids.RangeID]struct{}
}

func (c *changedRanges) add(id ids.RangeID) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.ids == nil {
		c.ids = make(map[ids.RangeID]struct{})
	}
	c.ids[id] = struct{}{}
}

// noteChange follows a change of the replica's state.
func (r *Replica) noteChange() {
	if !r.changed.Load() && !r.changed.Swap(true) {
		r.store.changed.add(r.id)
	}
}

// TakeChanged returns, in order, the ranges whose replicas were added or removed or may have changed since the previous
// call. It misses what changes with time alone, such as RangeInfo.Crowded. A store can have only one caller.
func (s *Store) TakeChanged() []ids.RangeID {
	s.changed.mu.Lock()
	taken := s.changed.ids
	s.changed.ids = nil
	s.changed.mu.Unlock()
	out := make([]ids.RangeID, 0, len(taken))
	for id := range taken {
		if r := s.replica(id); r != nil {
			r.changed.Store(false) // before the caller reads the state, so that a later change is noted again
		}
		out = append(out, id)
	}
	slices.Sort(out)
	return out
}

// RangeIDs returns, in order, up to limit ranges with an id above after that have a replica here. The replica may still
// wait for its first snapshot.
func (s *Store) RangeIDs(after ids.RangeID, limit int) (out []ids.RangeID) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	ordered.AsMap(&s.mu.ids).Ascend(after+1, func(id ids.RangeID, _ struct{}) bool {
		out = append(out, id)
		return len(out) < limit
	})
	return out
}
