package raftstore

import (
	"cmp"
	"fmt"
	"time"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/base/invariant"
	"github.com/locuskv/locus/internal/topology"
	"github.com/locuskv/locus/raftstore/internal/entry"
	"github.com/locuskv/locus/raftstore/internal/merge"
	"github.com/locuskv/locus/raftstore/internal/session"
)

// mergeStep evaluates a step of a merge. REQUIRES: no entry is in flight (rule A2).
//
// Rule M5: The commit is above all timestamps of both ranges.
// The store of the left range's leaseholder advances its clock when it applies the freeze, which precedes its own
// promise. Every merge entry closes its own timestamp.
//
// Without it: the left range could write at a timestamp for which a replica of the right range has already answered a
// read.
//
// Also enforced in apply.go (effects).
//
// Tests: TestM5TheMergedRangeWritesAboveBoth.
func (b *batch) mergeStep(c *command) {
	r, step := b.q.r, *c.change.merge
	own := r.snapshot()
	var err error
	switch step.Action {
	case merge.Want:
		step.Next.Attempt = b.entry.Base + 1
		err = r.mayWant(&own, step.Next)
	case merge.Freeze:
		err = cmp.Or(r.replicasReady(&own), r.store.atRest(&own))
	case merge.Commit:
		err = b.commitMerge(&own, &step)
	}
	if err != nil {
		c.fail(err)
		return
	}
	assertMergeStep(r.id, c.change.mergeFrom, step)
	if step.Action == merge.Want || step.Action == merge.Freeze {
		// An idle range keeps its expired sessions, which must not count against the merge (rule M7).
		b.entry.Local = b.q.sessions.Expire(b.entry.TS, r.store.opts.MaxSessionBytes/session.Overhead)
	}
	if step.Action == merge.Freeze || step.Action == merge.Thaw || step.Action == merge.Commit {
		r.freeze() // no evaluation may begin with the state from before this entry
	}
	b.entry.Kind = entry.KindMerge
	b.entry.Payload = step.Encode()
	b.entry.Closed = b.entry.TS
	b.addAnswer(c, &locuspb.Response{Timestamp: uint64(b.entry.TS)})
}

// rightOf returns the state of an attempt's right range on this store.
func (s *Store) rightOf(attempt merge.State) (*replicaState, error) {
	if r := s.replica(attempt.Peer); r != nil {
		if st := r.snapshot(); st.desc != nil && !st.gone && st.desc.Epoch == attempt.Epoch {
			return &st, nil
		}
	}
	return nil, &api.RetryError{Reason: fmt.Sprintf("store %d does not have range %d at epoch %s", s.opts.StoreID, attempt.Peer, attempt.Epoch)}
}

// mayWant returns an error if an attempt could not commit, as far as this store can tell.
func (r *Replica) mayWant(own *replicaState, attempt merge.State) error {
	right, err := r.store.rightOf(attempt)
	if err != nil {
		return err
	}
	if right.applied.Merge.Active() {
		return errMerging
	}
	return cmp.Or(merge.CheckPair(own.desc, right.desc), r.store.atRest(own), r.store.atRest(right), r.replicasReady(own))
}

// replicasReady returns an error unless the leader expects all replicas to follow a merge promptly (rule M1).
func (r *Replica) replicasReady(s *replicaState) error {
	if !s.change.settled {
		return &api.RetryError{Reason: "a replica change is under way"}
	}
	for _, rep := range s.desc.Replicas {
		if active, restoring, _ := s.heard(rep.ID); rep.ID != r.self && (!active || restoring || s.reportsDamage(rep.ID)) {
			return &api.RetryError{Reason: fmt.Sprintf("the replica of range %d on store %d is unresponsive, behind or damaged", r.id, rep.Store)}
		}
	}
	return nil
}

// atRest returns an error if anybody may still read a range as of a time before its last write.
//
// Rule M6: Only ranges at rest merge.
// A range's last write is its latest entry that changed data, including a sweep, or a key record that backups
// save, or that was applied while it had locks. Checkpoints, snapshots, splits and merges preserve it. Job progress and
// closed timestamps do not count, so watchers and triggers do not prevent a merge.
//
// Both ranges must be without locks, and their last writes must precede the retention window by twice the maximum clock
// offset. No hold may be older than either last write, and no trigger or window may be behind the last write of its own
// range. Stores grant no later hold below these writes.
//
// No hold may be older than the last change of job progress either, so a continuous backup reads all its versions. Any
// other reader from before the merge sees the progress as of the merge. The steps in between have had no effects.
//
// One race remains. Until the commit is applied, only its proposer enforces that limit. If the proposer fails in
// between, a hold can be granted on a timestamp that had already left the retention window. Reads at it are then
// rejected.
//
// A read at a timestamp before the merge uses the sequence before the commit. It is rejected if the timestamp precedes
// the last write of a former range that its span overlaps. The limit depends on the span because idle watchers (rule
// Y5) and the later pages of a scan stay at the last entry of their own range.
//
// Without it: a timestamp could map through the left range's applied states to a sequence at which the store had not
// yet applied the right range's last write.
//
// Tests: TestM6OldTimestampsAreRightOrRefused, TestM6ReadersOfHistoryPreventAMerge, TestM6ALockPreventsAMerge,
// TestM6AWriteBeforeTheCommitCancelsIt, TestM6TheLastWriteSurvivesRestartsAndSnapshots,
// TestM6IdleWatchersAndTriggersContinue, TestM6AScanOfAnIdleRangeContinues, TestM6KeyRecordsDelayAMerge.
func (s *Store) atRest(st *replicaState) error {
	id := st.desc.ID
	now := s.clock.Wall()
	rest := s.opts.Retention + 2*s.clock.MaxOffset()
	switch held := s.holds.OldestHeld(now); {
	case st.locks.Len() > 0:
		return invalidArgument("range %d can't merge while a transaction has locked its keys", id)
	case st.lastWrite > now.Add(-rest):
		return invalidArgument("range %d was written %s ago: ranges merge once their data has not changed for %s",
			id, max(0, now.Sub(st.lastWrite)).Truncate(time.Second), rest)
	case held != 0 && held < max(st.lastWrite, st.lastRecord):
		return invalidArgument("range %d can't merge while a hold keeps a timestamp from before its last write", id)
	case !s.restart.holdsKnown.Load() && s.opts.Monotonic()-s.started < s.opts.Retention:
		return &api.RetryError{Reason: "the store has just started and does not know the cluster's holds"}
	}
	frontiers, err := s.frontiers(st.desc.Span)
	for _, f := range frontiers {
		if max(f.done, s.holds.Floor()) < st.lastWrite {
			return invalidArgument("range %d can't merge until its triggers and windows have handled its last write", id)
		}
	}
	return s.failRead(err)
}

// commitMerge completes the entry that absorbs the right range. REQUIRES: all stores have promised.
func (b *batch) commitMerge(own *replicaState, step *merge.Step) error {
	q, s := b.q, b.q.r.store
	right, err := s.rightOf(own.applied.Merge)
	if err != nil {
		return err
	}
	invariant.Check(own.applied.Merge.Awaits(q.r.id, right.applied.Merge),
		"range %s commits a merge, but range %s is not frozen for it (M3)", q.r.id, right.desc.ID)
	invariant.Check(b.entry.TS > right.applied.TS,
		"range %s: merge at %s, but range %s has reached %s (M5)", q.r.id, b.entry.TS, right.desc.ID, right.applied.TS)
	atRest := func() error { return cmp.Or(s.atRest(own), s.atRest(right)) }
	if err := atRest(); err != nil {
		return err
	}
	// A hold that arrives concurrently is either refused because of the floor, or found by the second check.
	s.holds.RaiseMergeFloor(max(own.lastWrite, right.lastWrite))
	if err := atRest(); err != nil {
		return err
	}

	seq := s.holds.Acquire(right.visible)
	defer s.holds.Release(seq)
	sessions, err := s.loadSessions(right.desc.ID, seq)
	if err != nil {
		return b.fail(err)
	}
	var fits bool
	if b.entry.Local, fits = q.sessions.Absorb(sessions, b.entry.Base); !fits {
		return &api.RetryError{Reason: "the session tables of the two ranges are too full to merge"}
	}

	step.LeftWrite, step.RightWrite = own.lastWrite, right.lastWrite
	q.lastData = max(q.lastData, right.lastWrite)
	if x := q.expiring.Swap(nil); x != nil {
		x.Close() // the next evaluation builds an index for the new bounds
	}
	return nil
}

// stepFrozen is the sequencer's step in a frozen range: it evaluates the thaw, and fails everything else.
//
// Rule M4: The freeze is replicated.
// The freeze is part of the right range's applied state. Every leader of a frozen range rejects commands, linearizable
// reads, clock requests and questions about the outcome of a transaction or message, and closes no timestamp. Callers
// retry in the left range, or in the right range after a thaw. Reads at closed timestamps continue.
//
// Without it: a new leader of the right range could return a value that the left range has already overwritten.
//
// Also enforced in read_lease.go (leased).
//
// Tests: TestM4AFrozenRangeServesOnlyClosedTimestamps.
func (q *sequencer) stepFrozen(v *evalReader, desc *topology.Descriptor) {
	for _, c := range q.takeWaiting() {
		if c.change != nil && c.change.merge != nil { // there is at most one (mergeDriver.proposing)
			q.evaluate([]*command{c}, v, desc)
		} else {
			c.fail(errMerging)
		}
	}
}
