package raftstore

import (
	"time"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/base/invariant"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/raftstore/internal/demand"
)

// Rule D3: A lease expires before another leader can be elected.
// Leader and followers both ensure this, each by its own monotonic clock (CLOCK_BOOTTIME).
//
//   - For one election timeout after it last handled a message of its leader, a follower does not campaign, and ignores
//     vote and pre-vote requests. It does the same after its store starts, because it does not know when it last heard
//     its leader.
//   - Only a ReadIndex round that a quorum has answered renews a lease. The lease counts from before the round began.
//     It is shorter than the election timeout by the maximum clock drift and a safety margin, and it ends atomically
//     with the loss of leadership.
//   - In a leadership transfer the followers vote without waiting. The message that starts the successor's campaign may
//     arrive at any later time, so once a transfer has begun, there is no lease for the rest of the term.
//
// Without it: the round takes most of a timeout, and a lease measured from its end outlasts the followers' promise. Or
// a follower restarts and forgets its promise. Or an abandoned transfer elects another leader later.
//
// Also enforced in raft_ready.go (step, tick, roleChanged).
//
// Tests: TestD3TheLeaseCountsFromTheQuestion, TestD3FollowersAreBoundByTime, TestD3ABoundFollowerGivesNoVote,
// TestD3ARestartedFollowerIsBound, TestD3NoLeaseAfterATransferBegan, TestD3LeadershipTakesTheLeaseWithIt,
// TestD3TheLeaseIsShorterThanThePromise.

// ReadMode says how a leaseholder makes sure that it still leads when it answers a read.
type ReadMode uint8

const (
	// ReadLease reads under the lease if the caller's clock vouches for it (rule D15), and asks a quorum otherwise. It
	// assumes that the rates of running clocks differ by no more than Options.MaxClockDrift.
	ReadLease ReadMode = iota
	// ReadIndex asks a quorum for each read, or once for several. It assumes nothing about clocks.
	ReadIndex
)

func (m ReadMode) String() string {
	if m == ReadIndex {
		return "index"
	}
	return "lease"
}

// electionTimeout is the time for which followers elect no other leader after a message from theirs.
func (o *Options) electionTimeout() time.Duration {
	return time.Duration(o.ElectionTicks) * o.TickInterval
}

// leaseLength is the length of a lease by the leader's clock, from the moment before the request that renews it.
func (o *Options) leaseLength() time.Duration {
	return time.Duration(float64(o.electionTimeout())*(1-o.MaxClockDrift)) - o.LeaseMargin
}

// leased says whether this replica may answer reads without asking a quorum.
//
// Rule I8: A lease excludes other leaders.
// A leaseholder serves a read under its lease only while no other replica can be elected.
//
// Rule D3 says how.
//
// Without it: a leader is cut off, and its successor acknowledges a put. The old leader still answers a get under its
// lease, with the value from before the put.
//
// Tests: TestD3…; the simulation, with clocks of different rates.
func (s *replicaState) leased(w *locuspb.Witness, o *Options) bool {
	if s.applied.Merge.Frozen() {
		return false
	}
	serving := s.leaseholder && !s.frozen && !s.ingesting && !s.gone && !s.leaseVoid
	return serving && s.vouchedFor(w, o)
}

// vouchedFor says whether the lease was valid when a request was sent. w is nil for a request of the node itself.
//
// Rule D15: No read depends on the clock of one machine alone.
// A read uses a lease only if the lease was valid, when the read was sent, both by the store's clock and by that of a
// caller on another machine (package witness). That is early enough, because all writes that the read must see were
// acknowledged before. A witness says nothing about a later moment, so it serves only the request with which it came.
// No witness is needed if all voters are on one machine, because their clocks stop together. A majority would not do:
// a voter that has not answered the round has promised nothing. This assumes that no store moves to another machine
// between a round and a pause that begins under its lease.
//
// Without it: a hypervisor pauses the leaseholder's machine with its clocks, and the others elect a leader and
// acknowledge a put. After the pause, a get misses that put.
//
// Tests: TestD15…; the simulation (suspend.go); TestASuspendedLeaseholderServesNoStaleRead in bench/kill.
func (s *replicaState) vouchedFor(w *locuspb.Witness, o *Options) bool {
	local := s.localEpoch != 0 && s.localEpoch == s.desc.Epoch.Conf
	if w == nil {
		return local && o.Monotonic() < s.leaseUntil
	}
	began := s.leaseUntil - o.leaseLength()
	witnessed := w.Since != 0 && time.Duration(w.Since) < began
	return (local || witnessed) && time.Duration(w.At) < s.leaseUntil
}

// underLease says whether a linearizable read may be answered under the lease, once index is applied. token is the
// highest timestamp that the client has seen. If the client may have seen a write that is committed but not yet applied
// here, for example in a read from a follower, index is the commit index. Otherwise it is 0.
func (r *Replica) underLease(token hlc.Timestamp, w *locuspb.Witness) (index ids.Index, ok bool) {
	if r.store.opts.Reads != ReadLease {
		return 0, false
	}
	r.mu.RLock()
	s := &r.mu.state
	if ok = s.leased(w, &r.store.opts); ok && token > s.applied.TS && s.committed > s.applied.Index {
		index = s.committed
	}
	r.mu.RUnlock()
	if ok {
		r.leaseUsed()
	}
	return index, ok
}

// leaseUsed records that a read has used the lease, so that renewLease renews it.
func (r *Replica) leaseUsed() {
	if !r.leaseWanted.Load() {
		r.leaseWanted.Store(true)
	}
	r.store.metrics.leased.Add(1)
}

// grantLease extends the lease after a quorum has answered a ReadIndex request that was sent at the time asked or
// later.
func (r *Replica) grantLease(asked time.Duration) {
	if r.store.opts.Reads != ReadLease {
		return
	}
	until := asked + r.store.opts.leaseLength()
	var localEpoch uint64
	if d := r.snapshot().desc; r.store.clocks.onOneMachine(d, r.store.opts.StoreID) {
		localEpoch = d.Epoch.Conf
	}
	r.update(func(s *replicaState) {
		if !s.isLeader {
			invariant.Fail("range %s: a round has outlasted the leadership of term %d (I8)", r.id, s.term)
		}
		if s.leaseholder && !s.leaseVoid {
			s.leaseUntil = max(s.leaseUntil, until)
			s.localEpoch = localEpoch
		}
	})
}

// renewLease begins a ReadIndex round that no reader waits for, if the lease was used since its last renewal and less
// than half of it is left.
func (r *Replica) renewLease() {
	if r.store.opts.Reads != ReadLease || !r.leaseWanted.Load() {
		return
	}
	s := r.snapshot()
	if s.leaseholder && !s.leaseVoid && s.leaseUntil-r.store.opts.Monotonic() < r.store.opts.leaseLength()/2 {
		r.leaseWanted.Store(false)
		r.raft.brief = false
		r.raft.reads.begin(r)
	}
}

// noteLeaderHeard is called with each message that Raft has handled. Each message of the leader restarts the time for
// which this replica is bound by the leader's lease.
func (r *Replica) noteLeaderHeard(m *raftpb.Message) {
	switch m.GetType() {
	case raftpb.MsgApp, raftpb.MsgHeartbeat, raftpb.MsgSnap:
	default:
		return
	}
	if st := r.raft.node.BasicStatus(); st.GetTerm() == m.GetTerm() && st.Lead == m.GetFrom() {
		r.raft.heardAt = r.store.opts.Monotonic()
		r.raft.unheard = 0
	}
}

// boundByLease says whether the leader may still have a lease, so that this replica must neither vote nor campaign.
func (r *Replica) boundByLease() bool {
	return r.store.opts.Monotonic() < r.raft.heardAt+r.store.opts.electionTimeout()
}

// asksForVote says whether a message requests a vote that a replica must not give while it is bound by a lease. Votes
// in a leadership transfer are exempt.
func asksForVote(m *raftpb.Message) bool {
	t := m.GetType()
	return (t == raftpb.MsgVote || t == raftpb.MsgPreVote) && string(m.GetContext()) != campaignTransfer
}

// campaignTransfer is the context of vote requests in a leadership transfer. The Raft library does not export it.
const campaignTransfer = "CampaignTransfer"

// mayTick says whether Raft's clock may advance. Once a follower has not heard its leader for an election timeout, each
// tick may make it campaign. So its clock stops there while the replica is fenced or bound by a lease. It may still be
// bound after that many ticks, because ticks that have waited in a queue come faster than time passes.
func (r *Replica) mayTick() bool {
	r.raft.unheard++
	return r.raft.unheard < r.store.opts.ElectionTicks || r.raft.node.BasicStatus().RaftState == raft.StateLeader || !(r.boundByLease() || r.fenced(r.snapshot().desc))
}

// steadyReads keeps a range ready for reads that recur, so that they need no round trip to another replica.
//
// Rule D11: A range that is read every few seconds keeps its lease.
// If a linearizable get, scan or read-only call follows another after a pause of 0.5 to 12 s, the leaseholder renews its
// lease (rule D3) until 12 s after the last. Later pages of a scan, fresh timestamps, feeds, jobs and polls for tasks do not
// count. A store keeps at most a quarter of Options.PacedReplicas leaders awake for this rule and rule D12, so that they
// and the followers of other stores' leaders do not crowd it (rule D10). A caller that was itself silent for more than a
// few seconds may still need a round, because its clock then vouches for too little of the lease (rule D15).
//
// Without it: a lease lasts less than a second, so a get every 2 s always waits for another region.
//
// Tests: TestD11…; the simulation.
type steadyReads struct {
	fresh, stale demand.Reads
	// closeAt is the store's tick at which the next timestamp is to be closed. It is accessed on the Raft side only.
	closeAt int64
}

// noteFresh records a linearizable read.
func (d *steadyReads) noteFresh(r *Replica) {
	if r.store.opts.Reads == ReadLease && d.fresh.Note(int64(r.store.ticks.Load())) {
		d.expect(r, &d.fresh)
	}
}

// noteStale records a read with bounded staleness, which accepts the timestamp oldest or a later one.
//
// Rule D12: A range with recurring stale reads closes a timestamp every second.
// A follower reports stale reads to its leader at most twice a second, unless its closed timestamp will serve them for a
// long time. If the reads of all replicas together recur, the leaseholder proposes empty entries (rule C1) until 12 s after
// the last. They do not count as writes for a merge (rule M6). A leader of an earlier release takes the report for a
// membership query.
//
// Without it: the closed timestamp of a range without writes ages, and followers redirect stale reads to the leaseholder.
//
// Tests: TestD12…; the simulation.
func (d *steadyReads) noteStale(r *Replica, s *replicaState, oldest hlc.Timestamp) {
	o, now := &r.store.opts, int64(r.store.ticks.Load())
	// The margin has room for the two reads that make a recurrence.
	if s.applied.Closed > oldest.Add(2*demand.KeepTicks*o.TickInterval) || !d.stale.Paused(now) {
		return
	}
	if recurs := d.stale.Note(now); recurs && s.isLeader {
		d.expect(r, &d.stale)
	} else {
		reportStaleRead(r, s, oldest)
	}
}

// reportStaleRead tells a follower's leader of a read that needs the timestamp oldest: for it to be closed (rule
// D12), or for the locks up to it to end (rule T34).
func reportStaleRead(r *Replica, s *replicaState, oldest hlc.Timestamp) {
	o := &r.store.opts
	if s.desc == nil || s.isLeader {
		return
	}
	if lead, ok := s.desc.Replica(s.leader); ok {
		o.Transport.Send(lead.Store, []*locuspb.RaftEnvelope{{
			RangeId: uint64(r.id), FromReplica: uint64(r.self), ToReplica: uint64(lead.ID),
			FromStore: uint64(o.StoreID), ToStore: uint64(lead.Store), ConfEpoch: s.desc.Epoch.Conf, Asks: true, Oldest: uint64(oldest),
		}})
	}
}

// expect keeps a leaseholder with followers awake for one kind of read, if its store has room.
func (d *steadyReads) expect(r *Replica, reads *demand.Reads) {
	s, now := r.snapshot(), int64(r.store.ticks.Load())
	if s.leaseholder && len(s.desc.Replicas) > 1 && r.store.readSlots.Expect(r.id, reads, now, max(1, r.store.opts.PacedReplicas/4)) {
		r.post(raftInput{run: r.wake})
	}
}

// tick prepares a leader for the reads that it expects, and keeps it from quiescing.
func (d *steadyReads) tick(r *Replica) {
	now := int64(r.store.ticks.Load())
	if d.fresh.Expected(now) {
		r.leaseWanted.Store(true)
		r.store.metrics.leaseTicksKept.Add(1)
		r.raft.quiesceTicks = 0
	}
	if !d.stale.Expected(now) {
		return
	}
	r.raft.quiesceTicks = 0
	if s := r.snapshot(); now >= d.closeAt && s.leaseholder && !s.applied.Merge.Active() && !r.store.opts.DiskNearlyFull() {
		d.closeAt = now + int64(closeLag/r.store.opts.TickInterval)
		r.store.metrics.closedForReaders.Add(1)
		r.seq.submit(&command{closeNow: true, done: func(*locuspb.Response) {}})
	}
}
