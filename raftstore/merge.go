package raftstore

import (
	"fmt"
	"slices"
	"time"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/protocol/version"
	"github.com/locuskv/locus/internal/topology"
	"github.com/locuskv/locus/raftstore/internal/merge"
	"github.com/locuskv/locus/raftstore/raftlog"
)

// This file drives a merge on the Raft queues of its two ranges (see package merge for the protocol). Every decision
// follows from applied states and is repeated at each tick, so a new leaseholder continues where the last one stopped.
// merge_eval.go turns the decisions into entries, and merge_apply.go applies them.

// MergeState describes the merge attempt in which a range takes part. It is zero if there is none.
type MergeState = merge.State

// The phases of a MergeState.
const (
	MergeWanting  = merge.Wanting
	MergeCanceled = merge.Canceled
	MergeFrozen   = merge.Frozen
)

// Time limits of a merge, in election timeouts.
const (
	// mergeCancelAfter is how long the left range's leaseholder waits for the promises.
	mergeCancelAfter = 3
	// mergeTransferAfter is how long a leaseholder stays in one phase before it transfers its leadership, because the
	// replica of the other range on its store may be lagging.
	mergeTransferAfter = 5
)

// mergeDriver is what a replica keeps in memory about a merge. It is accessed on the Raft queue only.
type mergeDriver struct {
	phase     *mergePhase
	proposing bool        // a step is queued or in flight
	done      func(error) // of the operator; nil if none waits
	right     ids.RangeID // the range that the operator names
}

// mergePhase is the progress within one applied merge state.
type mergePhase struct {
	state merge.State
	since time.Duration // when the phase began, or when this replica was last seen without the lease
	// promises has the stores that are ready for the commit. refusal is why the commit was not proposed.
	promises []ids.StoreID
	refusal  error
	// checkpointing and durable track the checkpoint that a frozen replica needs for its promise.
	checkpointing, durable bool
}

// finish answers the operator, if one waits.
func (m *mergeDriver) finish(err error) {
	if done := m.done; done != nil {
		m.done = nil
		done(err)
	}
}

// mergePhase returns the progress for the replica's applied state.
func (r *Replica) mergePhase(s *replicaState) *mergePhase {
	m := &r.raft.merge
	if m.phase == nil || m.phase.state != s.applied.Merge {
		m.phase = &mergePhase{state: s.applied.Merge, since: r.store.opts.Monotonic()}
	}
	return m.phase
}

// onRaftQueue runs f on the Raft side, unless the replica has stopped by then.
func (r *Replica) onRaftQueue(f func()) {
	r.post(raftInput{run: func() {
		if !r.raft.stopped {
			f()
		}
	}})
}

var errMerging = &api.RetryError{Reason: "the range is being merged"}

// beginMerge runs a merge operator. done gets nil once the commit is applied.
func (r *Replica) beginMerge(epoch topology.Epoch, right *locuspb.MergeRight, done func(error)) {
	if err := r.store.opts.Gate.Need(version.Merges); err != nil {
		done(err)
		return
	}
	want := merge.Step{Action: merge.Want, Next: merge.State{
		Phase: merge.Wanting, Peer: ids.RangeID(right.GetRangeId()), Epoch: topology.Epoch{Conf: right.GetConfEpoch(), Bounds: right.GetBoundsEpoch()},
	}}
	r.post(raftInput{run: func() {
		switch s, m := r.snapshot(), &r.raft.merge; {
		case r.raft.stopped || !s.leaseholder:
			done(r.notLeaseholder())
		case s.desc.Epoch != epoch:
			done(&api.EpochMismatchError{Range: r.id, Routes: r.store.routesOf(s.desc)})
		case s.applied.Merge.Active() || m.proposing || m.done != nil:
			done(errMerging)
		default:
			m.done, m.right = done, want.Next.Peer
			r.proposeMerge(&s, want, m.finish)
		}
	}})
}

// proposeMerge submits a step, unless another one is under way. The step takes effect only if the range still has the
// epoch and the merge state of s. Otherwise failed, which may be nil, is called on the Raft queue.
func (r *Replica) proposeMerge(s *replicaState, step merge.Step, failed func(error)) {
	m := &r.raft.merge
	if m.proposing {
		return
	}
	m.proposing = true
	r.seq.submit(&command{
		change: &descriptorChange{epoch: s.desc.Epoch, mergeFrom: s.applied.Merge, merge: &step},
		done: func(resp *locuspb.Response) {
			r.onRaftQueue(func() {
				m.proposing = false
				if resp.Error != nil && failed != nil {
					failed(api.FromProto(resp.Error))
				}
			})
		},
	})
}

// mergeApplied is called on the Raft queue after a merge entry was published.
func (r *Replica) mergeApplied(o *outcome) {
	m := &r.raft.merge
	switch o.merge {
	case merge.Commit:
		if r.snapshot().leaseholder {
			r.dueQueue.begin() // to find the tasks and messages of the absorbed range
		}
		if m.right == o.absorbed.right.id {
			m.finish(nil)
		}
	case merge.Cancel:
		r.store.metrics.mergesCanceled.Add(1)
		if m.phase != nil && m.phase.refusal != nil {
			m.finish(m.phase.refusal)
		}
		m.finish(&api.RetryError{Reason: "the merge was canceled"})
	case merge.Freeze:
		if left := r.store.replica(r.snapshot().applied.Merge.Peer); left != nil {
			r.followMerge(left)
		}
	}
	r.advanceMerge()
}

// advanceMerge does what is due in the range's merge, if it has one.
func (r *Replica) advanceMerge() {
	s := r.snapshot()
	if !s.applied.Merge.Active() {
		return
	}
	p, o := r.mergePhase(&s), &r.store.opts
	if right := r.store.replica(p.state.Peer); right != nil && !p.state.Frozen() {
		right.onRaftQueue(func() { right.followMerge(r) })
	}
	switch now := o.Monotonic(); {
	case !s.leaseholder:
		p.since = now
	case p.state.Phase == merge.Wanting:
		r.decideMerge(&s, p, now-p.since)
	case p.state.Phase == merge.Canceled && r.store.outlived(p.state):
		r.proposeMerge(&s, merge.Step{Action: merge.Clear}, nil)
	case now-p.since >= mergeTransferAfter*o.electionTimeout():
		p.since = now
		r.transferToBest(&s)
	}
}

// decideMerge commits a merge once all stores have promised, and cancels it if that fails or takes too long.
func (r *Replica) decideMerge(s *replicaState, p *mergePhase, waited time.Duration) {
	missing := slices.IndexFunc(s.desc.Replicas, func(rep topology.Replica) bool { return !slices.Contains(p.promises, rep.Store) })
	switch {
	case p.refusal != nil:
	case missing < 0:
		r.proposeMerge(s, merge.Step{Action: merge.Commit}, func(err error) { p.refusal = err })
	case r.store.outlived(p.state):
		p.refusal = &api.RetryError{Reason: fmt.Sprintf("the merge was canceled because range %d has changed", p.state.Peer)}
	case waited >= mergeCancelAfter*r.store.opts.electionTimeout():
		p.refusal = &api.RetryError{Reason: fmt.Sprintf("the merge was canceled because range %d did not freeze on all stores in time", p.state.Peer)}
	}
	if p.refusal != nil {
		next := p.state
		next.Phase = merge.Canceled
		r.proposeMerge(s, merge.Step{Action: merge.Cancel, Next: next}, nil)
	}
}

// outlived reports whether the right range of an attempt has left the epoch at which it can be frozen (rule M2).
func (s *Store) outlived(attempt merge.State) bool {
	s.mu.RLock()
	defer s.mu.RUnlock()
	if right := s.mu.replicas[attempt.Peer]; right != nil {
		d := right.snapshot().desc
		return d != nil && d.Epoch.Newer(attempt.Epoch)
	}
	_, removed := s.mu.tombstones[attempt.Peer] // at that epoch it had a voter on this store
	return removed
}

// followMerge makes the right range of a merge respond to the state of the left range on the same store.
func (r *Replica) followMerge(left *Replica) {
	s, l := r.snapshot(), left.snapshot()
	if s.desc == nil || s.gone || l.gone {
		return
	}
	if l.applied.Merge.Awaits(left.id, s.applied.Merge) {
		r.promiseMerge(&s, left, &l)
		return
	}
	step, ok := l.applied.Merge.Follow(left.id, s.desc, s.applied.Merge)
	if !ok || !s.leaseholder {
		return
	}
	r.wake()
	// A freeze blocks the range until the merge is canceled if a store is down, and quiescence hides that.
	silent := slices.ContainsFunc(s.desc.Replicas, func(rep topology.Replica) bool { return rep.ID != r.self && !r.recentlyHeard(rep.Store) })
	if step.Action == merge.Thaw || !silent {
		r.proposeMerge(&s, step, nil)
	}
}

// promiseMerge tells the left range's leader that this store can apply the commit.
//
// Rule M3: Every store checkpoints the freeze before the commit.
// A store sends its promise to the left range's leader once a durable checkpoint contains both the want and the freeze,
// so that recovery never undoes either. The left range commits only with promises from all stores. The freeze and the
// promise identify the attempt. While the attempt is undecided on a store, the right range's replica there accepts no
// snapshot and cannot be removed. The left range cancels if a promise is missing after three election timeouts.
//
// Without it: after a power failure, a store could replay the commit with an incomplete right range, whose log no other
// store has.
//
// Also enforced in merge_apply.go (awaited).
//
// Tests: TestM3EveryStorePromisesEachAttempt, TestM3APromiseIsDurable.
func (r *Replica) promiseMerge(s *replicaState, left *Replica, l *replicaState) {
	if r.raft.ingesting || s.damaged || l.damaged {
		return
	}
	p := r.mergePhase(s)
	if !p.checkpointing {
		p.checkpointing = true
		r.store.checkpoint(raftlog.Batch{}, func() {
			r.onRaftQueue(func() {
				p.durable = true
				r.followMerge(left)
			})
		})
	}
	lead, known := l.desc.Replica(l.leader)
	if !p.durable || !known {
		return
	}
	env := &locuspb.RaftEnvelope{
		RangeId: uint64(left.id), FromReplica: uint64(left.self), ToReplica: uint64(lead.ID),
		FromStore: uint64(r.store.opts.StoreID), ToStore: uint64(lead.Store), MergePromise: p.state.Attempt,
	}
	if lead.ID == left.self {
		r.store.heardPromise(lead.Store, env)
		return
	}
	r.store.opts.Transport.Send(lead.Store, []*locuspb.RaftEnvelope{env})
}

// heardPromise counts the promise of a store.
func (s *Store) heardPromise(from ids.StoreID, env *locuspb.RaftEnvelope) {
	r := s.replica(ids.RangeID(env.RangeId))
	if r == nil {
		return
	}
	r.onRaftQueue(func() {
		st := r.snapshot()
		if p := r.mergePhase(&st); p.state.Phase == merge.Wanting && p.state.Attempt == env.MergePromise && !slices.Contains(p.promises, from) {
			p.promises = append(p.promises, from)
			r.advanceMerge()
		}
	})
}
