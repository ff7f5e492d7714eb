package raftstore

import (
	"fmt"
	"math"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/base/invariant"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/version"
	"github.com/locuskv/locus/internal/topology"
	"github.com/locuskv/locus/raftstore/engine"
	"github.com/locuskv/locus/raftstore/internal/merge"
	"github.com/locuskv/locus/raftstore/internal/retention"
	"github.com/locuskv/locus/raftstore/internal/storefmt"
	"github.com/locuskv/locus/raftstore/raftlog"
)

// endedTombstone is the tombstone of a range that was merged away: none of its replicas may ever be created again.
const endedTombstone = ^ids.ReplicaID(0)

// absorption is the commit of a merge while it is being applied.
type absorption struct {
	right   *Replica
	history *retention.History // of the merged range
}

// planMerge appends the engine writes of an accepted merge entry to ops, and updates the applied state and the outcome.
func (a *applier) planMerge(o *outcome, st *storefmt.AppliedState, ops []engine.Op) ([]engine.Op, error) {
	r := o.r
	step, err := merge.DecodeStep(o.entry.Payload)
	if err != nil {
		return nil, fmt.Errorf("raftstore: range %s: %w", r.id, err)
	}
	if err := a.raiseFormat(version.Merges); err != nil {
		return nil, err
	}
	assertMergeStep(r.id, st.Merge, step)
	invariant.Check(st.Closed == st.TS, "range %s: the merge entry at %s closes only %s (M5)", r.id, st.TS, st.Closed)
	o.merge, o.desc = step.Action, r.apply.desc.Clone()
	switch step.Action {
	case merge.Thaw:
		o.desc.Epoch.Bounds++
	case merge.Commit:
		if ops, err = a.planAbsorption(o, st, step, ops); err != nil {
			return nil, err
		}
	}
	st.Merge, r.apply.desc = step.Next, o.desc
	return append(ops, engine.Op{Key: storefmt.LocalKey(r.id, storefmt.SuffixDescriptor), Value: storefmt.EncodeDescriptor(o.desc)}), nil
}

// planAbsorption gives the left range the span of the right one. Data and key records stay where they are, and the
// entry itself carries the sessions.
//
// Rule M8: The commit is applied atomically.
// One engine batch writes the left range's state and deletes the right range's own records. By rule M3, it never waits
// for the right range's log. The right range keeps its span until the left range's new descriptor is visible. The
// comment of package merge lists the other effects.
//
// Without it: if the left range kept its row cache generation, for example, it could find rows that were cached before
// a snapshot replaced the right range's data.
//
// Tests: TestM8RowsFromBeforeASnapshotAreNotFoundAgain, TestM8TasksAndExpiryContinue.
func (a *applier) planAbsorption(o *outcome, st *storefmt.AppliedState, step merge.Step, ops []engine.Op) ([]engine.Op, error) {
	left, right := o.r, a.awaitedBy(o.r)
	if right == nil {
		return nil, &CorruptStoreError{Range: left.id, Reason: fmt.Sprintf("it absorbs range %s, which is not frozen on this store", st.Merge.Peer)}
	}
	from := &right.apply.state
	// The leaseholder's clock passed the freeze when its store applied that entry, which was before its promise.
	invariant.Check(st.TS > from.TS, "range %s: merge at %s, but range %s has reached %s (M5)", left.id, st.TS, right.id, from.TS)
	invariant.Check(right.apply.desc.Epoch == st.Merge.Epoch,
		"range %s is frozen at epoch %s, not at %s (M2)", right.id, right.apply.desc.Epoch, st.Merge.Epoch)
	mismatch := merge.CheckPair(left.apply.desc, right.apply.desc)
	invariant.Check(mismatch == nil, "range %s absorbs range %s (M1): %v", left.id, right.id, mismatch)
	if invariant.Enabled && left.apply.locks.Len()+right.apply.locks.Len() > 0 {
		invariant.Fail("ranges %s and %s merge with locks (M6)", left.id, right.id)
	}
	st.Bytes, st.Records = st.Bytes+from.Bytes, st.Records+from.Records
	st.Expiries.Join(from.Expiries)

	history := retention.Merged(left.id, a.seq+1, a.s.holds.Discarded(),
		retention.Side{History: left.history, Span: left.apply.desc.Span, LastWrite: step.LeftWrite},
		retention.Side{History: right.history, Span: right.apply.desc.Span, LastWrite: step.RightWrite})
	left.apply.lastWrite = max(step.LeftWrite, step.RightWrite)
	left.apply.lastRecord = max(left.apply.lastRecord, right.apply.lastRecord)
	a.s.holds.RaiseMergeFloor(left.apply.lastWrite)
	o.desc, o.absorbed = merge.Join(left.apply.desc, right.apply.desc), &absorption{right, history}

	own, _, err := keysIn(a.s.engine, storefmt.LocalSpan(right.id), a.seq, math.MaxInt) // bounded by rule M7
	for _, key := range own {
		ops = append(ops, engine.Op{Key: key, Delete: true})
	}
	return append(ops, engine.Op{Key: storefmt.LocalKey(left.id, storefmt.SuffixLineage), Value: history.Encode()}), err
}

// awaitedBy returns the replica that is frozen for a range's undecided merge; nil if there is none.
func (a *applier) awaitedBy(left *Replica) *Replica {
	attempt := left.apply.state.Merge
	if right := a.s.replica(attempt.Peer); right != nil && attempt.Awaits(left.id, right.apply.state.Merge) && !right.snapshot().gone {
		return right
	}
	return nil
}

// absorb ends the right range of a commit, and returns the update that the left range makes in the critical section
// that publishes its new descriptor.
func (a *applier) absorb(left *Replica, m *absorption) func(*replicaState) {
	from := m.right.snapshot()
	a.endAbsorbed(m.right)
	a.s.metrics.merges.Add(1)
	left.outbox.reset(false) // it lacks the messages of the right range
	if theirs, ours := m.right.unread.Load(), left.unread.Load(); theirs != 0 && (ours == 0 || theirs < ours) {
		left.unread.Store(theirs)
	}
	return func(s *replicaState) {
		left.history = m.history
		s.gen = a.s.gens.Add(1) // rows of the right span may be cached under the old one from before a split
		s.locksSince = max(s.locksSince, from.locksSince)
		s.damaged = s.damaged || from.damaged
		s.measured.add(&from.measured)
	}
}

// endAbsorbed stops a replica whose span the left range takes over. The replica keeps the span occupied until the
// caller has published the left range's descriptor and calls removeWiped.
//
// Rule M9: The right range's log outlives the merge's checkpoint.
// The first checkpoint that contains the merge also writes the right range's tombstone, which names no span to delete.
// The right range's log is destroyed with the first checkpoint after its Raft group has stopped, or at the next start.
//
// Without it: if the log ended earlier, recovery could restore the right range without it. If the tombstone came later,
// the store would take the right range for the child of a split that has yet to be replayed.
//
// Also enforced in store_checkpoint.go (checkpointNow).
//
// Tests: TestM9TheLogEndsWithACheckpoint.
func (a *applier) endAbsorbed(r *Replica) {
	invariant.Check(!r.snapshot().gone, "range %s is absorbed after its removal (M3, M9)", r.id)
	r.update(func(st *replicaState) { st.gone, st.leaseholder = true, false })
	a.s.reindex(r)
	a.s.setTombstone(r.id, endedTombstone)
	c := &a.s.checkpoints
	c.ended.Store = append(c.ended.Store, tombstoneRecord(r.id, endedTombstone, keys.Span{}, false))
	r.halt(func() { a.destroyLogLater(r.id) })
}

// destroyLogLater has the next checkpoint destroy the log of a range.
func (a *applier) destroyLogLater(id ids.RangeID) {
	a.run(func() {
		c := &a.s.checkpoints
		c.ended.Groups = append(c.ended.Groups, raftlog.Write{Group: id, Destroy: true})
		c.wanted.Store(true)
	})
}

// dropEndedLogs destroys the logs of absorbed ranges that a crash has left behind their tombstones.
func (s *Store) dropEndedLogs() error {
	var b raftlog.Batch
	for _, id := range s.log.Groups() {
		if s.mu.tombstones[id] == endedTombstone {
			b.Groups = append(b.Groups, raftlog.Write{Group: id, Destroy: true})
		}
	}
	if len(b.Groups) == 0 {
		return nil
	}
	return appendSync(s.log, b)
}

// replaceAbsorbed ends the frozen neighbor, and has its data wiped, if the snapshot shows that the range has absorbed
// it.
//
// Rule M10: A snapshot of the left range can replace the right one.
// A snapshot of the left range may overlap the replica that is frozen for it. The ingest then ends the right range and
// deletes its whole span, and both changes become durable in the same checkpoint (rule E4).
//
// Without it: if the right range were removed first, the store could crash and then receive the commit from another
// leader's log.
//
// Tests: TestM10ASnapshotReplacesTheFrozenRange.
func (g *ingest) replaceAbsorbed() {
	right := g.a.awaitedBy(g.r)
	if right == nil || !g.desc.Supersedes(right.apply.desc) {
		return
	}
	g.absorbed = right
	g.a.endAbsorbed(right)
	g.a.s.metrics.mergesBySnapshot.Add(1)
	span := right.apply.desc.Span
	g.wipe = append(append(g.wipe, storefmt.LocalSpan(right.id), storefmt.DataSpan(span)), storefmt.RecordSpans(span)...)
}

// awaited reports whether a replica is frozen for a merge that is undecided on this store. The log of the left range may
// still bring the commit, so nothing else may remove or replace the replica. A left replica that is being removed counts
// until its removal is durable.
func (s *Store) awaited(r *Replica) bool {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.awaitedLocked(r.snapshot().applied.Merge)
}

func (s *Store) awaitedLocked(right merge.State) bool {
	left := s.mu.replicas[right.Peer]
	return left != nil && left.snapshot().applied.Merge.Awaits(left.id, right)
}

// Rule M11: Epochs identify leftover replicas.
// A range never changes its start, and the bounds epoch rises whenever a key changes its range. So if another range
// holds the right range's first key at a higher bounds epoch, the right range has ended. A store that sees such a range
// in the cluster map or in a Raft message removes its replica of the right range, unless its replica of the left range
// still awaits the decision (rule M3).
//
// Without it: a store that missed the commit, because the left range moved away or split again, could never use the
// right range's span for another replica.
//
// Tests: TestM11AnAwaitedReplicaStays, TestM11TheMapRemovesALeftover, TestM11AMessageRemovesALeftover.

// RemoveEnded removes the replicas of ranges that were merged away without this store applying the merge (rule M11).
// owner returns an applied descriptor of any age that holds a global key, or nil if it knows none. Each call checks the
// next Options.PacedReplicas replicas, so it must be repeated regularly.
func (s *Store) RemoveEnded(owner func(key []byte) *topology.Descriptor) {
	s.removeEnded(s.nextReplicas(&s.leftovers), owner)
}

// RemoveIfEnded is RemoveEnded for one range.
func (s *Store) RemoveIfEnded(id ids.RangeID, owner func(key []byte) *topology.Descriptor) {
	if r := s.replica(id); r != nil {
		s.removeEnded([]*Replica{r}, owner)
	}
}

func (s *Store) removeEnded(among []*Replica, owner func(key []byte) *topology.Descriptor) {
	for _, r := range among {
		st := r.snapshot()
		d := st.desc
		if d == nil && st.reservedBounds != 0 {
			d = &topology.Descriptor{ID: r.id, Span: st.reserved, Epoch: topology.Epoch{Bounds: st.reservedBounds}}
		}
		if d == nil || st.gone {
			continue
		}
		if proof := owner(d.Span.Start); proof != nil && proof.Supersedes(d) && !s.awaitsRecovery(st.desc) {
			s.RemoveReplica(r.id, endedTombstone)
		}
	}
}

// removeEndedBy is RemoveEnded with the range of a message as the proof. That range may need this store's vote before it
// can have a leader and appear in a map.
func (s *Store) removeEndedBy(env *locuspb.RaftEnvelope) {
	proof := &topology.Descriptor{ID: ids.RangeID(env.RangeId), Span: api.SpanFromProto(env.Span), Epoch: topology.Epoch{Bounds: env.BoundsEpoch}}
	s.removeEnded(s.replicasIn(proof.Span), func([]byte) *topology.Descriptor { return proof })
}
