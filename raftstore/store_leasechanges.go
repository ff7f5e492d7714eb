package raftstore

import (
	"maps"
	"slices"
	"sync"

	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
)

// leaseChanges has the latest span of each range that LeaseChanges has yet to return.
type leaseChanges struct {
	sync.Mutex
	spans map[ids.RangeID]keys.Span
}

// LeaseChanges returns the spans of the ranges that this store has begun or ceased to lead since the last call, or whose
// descriptors have changed. RangesIn shows each change before it is returned here. The store keeps one
// list, so it supports one caller.
func (s *Store) LeaseChanges() []keys.Span {
	c := &s.leaseChanges
	c.Lock()
	spans := c.spans
	c.spans = nil
	c.Unlock()
	return slices.Collect(maps.Values(spans))
}

// noteLeaseChange adds the replica to the next result of LeaseChanges. REQUIRES: the caller does not hold Replica.mu.
func (r *Replica) noteLeaseChange() {
	desc, c := r.snapshot().desc, &r.store.leaseChanges
	if desc == nil {
		return
	}
	c.Lock()
	defer c.Unlock()
	if c.spans == nil {
		c.spans = make(map[ids.RangeID]keys.Span)
	}
	c.spans[r.id] = desc.Span
}
