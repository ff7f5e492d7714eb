package raftstore

import (
	"cmp"
	"slices"
	"time"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/internal/base/invariant"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/topology"
)

// While leadership is being transferred nothing is proposed. If the target does not answer, Raft gives up on it only
// after an election timeout. Nor does Raft know earlier which replicas are alive, because it checks that once per
// election timeout. So leadership is transferred only to a replica whose store was heard within the last few
// heartbeats.
//
// Otherwise, after a node was killed, the lease balancer would begin to transfer leases to it again within a second.
// The ranges concerned, even those that it never led, would take no writes for a second.

// recentHeartbeats is the number of heartbeat intervals within which the target of a transfer must have been heard.
const recentHeartbeats = 3

// recentlyHeard reports whether a store seems to be alive.
func (r *Replica) recentlyHeard(store ids.StoreID) bool {
	o := &r.store.opts
	return !r.store.liveness.Silent(store, o.Monotonic()-recentHeartbeats*time.Duration(o.HeartbeatTicks)*o.TickInterval)
}

// pendingTransfer is a requested transfer that begins as soon as its target is heard.
type pendingTransfer struct {
	replica   topology.Replica
	requested time.Duration
	done      func(error) // nil: no transfer is pending
}

// finish ends a pending transfer, if there is one, and reports err to its caller.
func (s *pendingTransfer) finish(err error) {
	if done := s.done; done != nil {
		*s = pendingTransfer{}
		done(err)
	}
}

// tickPendingTransfer begins the pending transfer if its target was heard after the request, and gives up after an
// election timeout. It runs once per tick.
func (r *Replica) tickPendingTransfer() {
	s := &r.raft.pendingTransfer
	switch now := r.store.opts.Monotonic(); {
	case s.done == nil:
	case !r.store.liveness.Silent(s.replica.Store, s.requested):
		r.transfer(s.replica.ID)
		s.finish(nil)
	case now-s.requested >= r.store.opts.electionTimeout():
		s.finish(&api.RetryError{Reason: "the replica is unresponsive"})
	}
}

// transferTo transfers leadership to the replica on a store. done is called with nil once the transfer has begun.
func (r *Replica) transferTo(store ids.StoreID, done func(error)) {
	r.post(raftInput{run: func() {
		s := r.snapshot()
		switch {
		case r.raft.stopped || !s.leaseholder:
			done(r.notLeaseholder())
			return
		case store == r.store.opts.StoreID:
			done(nil)
			return
		}
		rep, ok := s.desc.On(store)
		if !ok || (rep.Role != topology.Voter && rep.Role != topology.VoterIncoming) {
			done(invalidArgument("store %s has no voter of range %s", store, r.id))
			return
		}
		if s.reportsDamage(rep.ID) {
			done(&api.RetryError{Reason: "the replica is damaged"})
			return
		}
		if r.store.stalled(store) {
			done(&api.RetryError{Reason: "the replica's store is stalled"})
			return
		}
		for _, p := range s.progress {
			if p.Replica != rep.ID {
				continue
			}
			if p.Snapshotting || !p.Active {
				done(&api.RetryError{Reason: "the replica is waiting for a snapshot, or is unresponsive"})
				return
			}
		}
		r.raft.pendingTransfer.finish(&api.RetryError{Reason: "another transfer was requested"})
		if r.recentlyHeard(store) {
			r.transfer(rep.ID)
			done(nil)
			return
		}
		// The store may be silent only because all of its ranges are quiesced. An awake leader sends heartbeats, which
		// it answers.
		r.wake()
		r.raft.pendingTransfer = pendingTransfer{replica: rep, requested: r.store.opts.Monotonic(), done: done}
	}})
}

// transferToBest transfers leadership to the reachable voter with the longest log. When it is called again in the same
// term, that transfer has failed, and it tries the next one.
func (r *Replica) transferToBest(s *replicaState) {
	if r.raft.node.BasicStatus().LeadTransferee != 0 {
		return
	}
	var to []ReplicaProgress
	for _, p := range s.progress {
		rep, _ := s.desc.Replica(p.Replica)
		if s.reportsDamage(p.Replica) || r.store.stalled(rep.Store) {
			continue
		}
		if (rep.Role == topology.Voter || rep.Role == topology.VoterIncoming) && p.Active && !p.Snapshotting && p.Replica != r.self && r.recentlyHeard(rep.Store) {
			to = append(to, p)
		}
	}
	if len(to) == 0 {
		return
	}
	slices.SortStableFunc(to, func(a, b ReplicaProgress) int { return cmp.Compare(b.Match, a.Match) })
	r.transfer(to[r.raft.transferAttempts%len(to)].Replica)
	r.raft.transferAttempts++
}

// transfer begins a transfer of leadership to a replica.
func (r *Replica) transfer(to ids.ReplicaID) {
	invariant.Check(to != r.self, "range %s: replica %s gives up its lease to itself (D3)", r.id, to)
	r.wake()
	// before any message of the transfer is sent (rule D3)
	r.update(func(s *replicaState) { s.transferring, s.leaseVoid = true, true })
	r.raft.transferee = to
	r.raft.node.TransferLeader(uint64(to))
}
