package raftstore

import (
	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/internal/base/invariant"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/topology"
	"github.com/locuskv/locus/raftstore/engine"
	"github.com/locuskv/locus/raftstore/internal/locks"
	"github.com/locuskv/locus/raftstore/internal/retention"
	"github.com/locuskv/locus/raftstore/internal/session"
	"github.com/locuskv/locus/raftstore/internal/storefmt"
	"github.com/locuskv/locus/raftstore/raftlog"
)

// The log of a new group begins after this position, on every replica alike.
const (
	initialIndex ids.Index = 10
	initialTerm  ids.Term  = 5
)

// childRange is the right part of a split while it is being created.
type childRange struct {
	desc        *topology.Descriptor
	parentIndex ids.Index // of the split entry
	state       storefmt.AppliedState
	history     *retention.History
	locks       *locks.Table
	seq         ids.Seq
	self        ids.ReplicaID
	// removed: this store's replica of the child was removed before the split was applied here. The data that it would
	// have had is wiped instead. tombstone is the lowest replica id that may follow it.
	removed   bool
	tombstone ids.ReplicaID
}

// splitDescriptors returns a function that divides a descriptor at key. The child has new replica ids on the same
// stores.
//
// Rule I3: Descriptors cover the key space.
// The range descriptors with the highest epochs cover the key space without gaps or overlaps.
//
// Without it: a store accepts a snapshot of a child while its replica of the parent still owns the span. Both write the
// same keys of one engine.
//
// Also enforced in store.go (reserveSpan, overlapLocked).
//
// Tests: the simulation (observe.go: stepped, after each step); TestE7ASpanBeingWipedIsOccupied,
// TestI3ALaterSnapshotDoesNotFreeAReservedSpan.
func splitDescriptors(key []byte, child ids.RangeID, pin bool) func(*topology.Descriptor) (left, right *topology.Descriptor, err error) {
	return func(d *topology.Descriptor) (*topology.Descriptor, *topology.Descriptor, error) {
		switch {
		case d.Joint():
			return nil, nil, &api.RetryError{Reason: "a replica change is under way"}
		case !d.Span.Contains(key) || string(key) == string(d.Span.Start):
			return nil, nil, &api.InvalidArgumentError{Reason: "the split key must be inside the range and must not be its start"}
		case child == 0 || child == d.ID:
			return nil, nil, &api.InvalidArgumentError{Reason: "a split needs a new range id"}
		case d.ID == ids.SystemRange:
			return nil, nil, &api.InvalidArgumentError{Reason: "the system range can't be split"}
		}
		left, right := d.Clone(), d.Clone()
		left.Span.End = key
		left.Epoch.Bounds++
		right.ID = child
		right.Span.Start = key
		right.Pinned = pin
		right.Epoch = topology.Epoch{Conf: 1, Bounds: left.Epoch.Bounds}
		for i := range right.Replicas {
			right.Replicas[i].ID = ids.ReplicaID(i + 1)
		}
		right.NextReplica = ids.ReplicaID(len(right.Replicas) + 1)
		return left, right, nil
	}
}

// planChild returns the writes that create the child, as part of the split's engine transaction: its descriptor, its
// applied state (which closes the split's timestamp: rule C1), the parent's sessions (rule B5) and the parent's history
// (rule C6). User data is not moved.
func (a *applier) planChild(o *outcome) ([]engine.Op, error) {
	c, parent := o.child, o.r
	c.seq = o.seq
	rep, ok := c.desc.On(a.s.opts.StoreID)
	c.self = rep.ID
	if next, dead := a.s.tombstone(c.desc.ID); !ok || (dead && rep.ID < next) {
		c.removed, c.tombstone = true, max(next, c.desc.NextReplica)
		return nil, nil
	}
	// The child continues the parent's count of accepted entries. The count is a part of the keys of session records,
	// so if it began anew, the child's first record could overwrite an inherited one.
	from := &o.applied
	c.state = storefmt.AppliedState{
		Index: initialIndex, Term: initialTerm, Count: from.Count, TS: o.entry.TS, Closed: o.entry.TS,
		Bytes: from.Bytes / 2, Records: from.Records / 2, Expiries: from.Expiries,
	}
	c.history = parent.history.Child(parent.id, c.desc.ID, o.seq, o.entry.TS)
	sessions, err := session.Split(a.s.engine, storefmt.LocalSpan(parent.id, storefmt.SuffixSession), o.seq-1, from.Count-1)
	if err != nil {
		return nil, err
	}
	ops := make([]engine.Op, 0, len(sessions)+3)
	for _, w := range sessions {
		ops = append(ops, engine.Op{Key: storefmt.LocalKey(c.desc.ID, w.Suffix...), Value: w.Value})
	}
	return append(ops,
		engine.Op{Key: storefmt.LocalKey(c.desc.ID, storefmt.SuffixApplied), Value: c.state.Encode()},
		engine.Op{Key: storefmt.LocalKey(c.desc.ID, storefmt.SuffixDescriptor), Value: storefmt.EncodeDescriptor(c.desc)},
		engine.Op{Key: storefmt.LocalKey(c.desc.ID, storefmt.SuffixLineage), Value: c.history.Encode()},
	), nil
}

// openChild registers a split's child, and starts its Raft group once the log has it.
//
// REQUIRES: the parent's descriptor still has the child's span. So the span belongs to one of the two replicas at every
// moment; otherwise a message that arrives in between would create an empty replica of the child.
//
// Rule E2: Replay never lowers Raft state.
// Replaying a split or a snapshot never recreates, resets or lowers Raft state that is already in the log.
//
// Without it: a new range elects a leader in term 6 and acknowledges a write. Replaying the parent's split resets its
// hard state to term 5, and the replica votes twice in one term.
//
// Also enforced in store_recover.go (findDormant).
//
// Tests: TestE2ReplayingASplitLowersNothing, TestRemovedBeforeReplay; the data-driven test split in raftlog.
func (s *Store) openChild(parent *Replica, c *childRange) {
	s.metrics.splits.Add(1)
	if c.removed {
		s.wipeOrphan(c.desc.ID, c.tombstone, c.desc.Span)
		s.addChild(c.desc.ID, nil)
		return
	}
	r := newReplica(s, c.desc.ID, c.self)
	r.apply.state = c.state
	r.apply.desc = c.desc
	r.apply.locks = c.locks
	r.history = c.history
	from := parent.snapshot()
	invariant.Check(from.desc.Span.ContainsSpan(c.desc.Span),
		"range %s has given up %s before range %s exists (I3)", parent.id, c.desc.Span, r.id)
	r.mu.state.locks, r.mu.state.locksSince = c.locks, from.locksSince
	if from.locks != nil {
		r.mu.state.locksSince = c.seq
	}
	r.mu.state.desc = c.desc
	r.mu.state.applied = c.state
	r.mu.state.visible = c.seq
	r.mu.state.gen = from.gen // the data stays where it is
	r.mu.state.change.settled = true
	r.apply.lastWrite, r.mu.state.lastWrite = parent.apply.lastWrite, parent.apply.lastWrite
	r.apply.lastRecord, r.mu.state.lastRecord = parent.apply.lastRecord, parent.apply.lastRecord
	r.mu.state.damaged = from.damaged // the damage may be on either side
	r.unread.Store(parent.unread.Load())
	if s.hasQuota(from.desc) {
		r.mu.state.halveSize(&from)
		r.recountSoon()
	}
	lead := from.isLeader
	s.addChild(c.desc.ID, r)
	s.yield()
	meta := storefmt.GroupMeta{Replica: c.self, ParentRange: parent.id, ParentIndex: c.parentIndex}
	s.logWriter.append(&appendTask{
		extra: raftlog.Batch{Groups: []raftlog.Write{{Group: r.id, Create: &raftlog.Create{
			Position: raftlog.Position{Index: initialIndex, Term: initialTerm}, Meta: meta.Encode(),
		}}}},
		durable: func() {
			s.early.deliver(r)
			r.start(lead)
		},
	})
}

// addChild registers a split's child and removes it from the dormant ranges, in one critical section. r is nil if the
// child's replica was removed already.
func (s *Store) addChild(id ids.RangeID, r *Replica) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if r != nil {
		s.setReplicaLocked(id, r)
	}
	delete(s.mu.dormant, id)
}

// span returns the span that a replica has or has reserved; false if there is none.
func (s *replicaState) span() (keys.Span, bool) {
	if s.desc != nil {
		return s.desc.Span, true
	}
	return s.reserved, s.reserved.Start != nil || s.reserved.End != nil
}
