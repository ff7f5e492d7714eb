package raftstore

import (
	"slices"
	"time"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/base/invariant"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/topology"
)

// Rule D8: A range quiesces only when it has no work and no lease.
// An idle range quiesces: its replicas stop ticking Raft and send no heartbeats. To Raft, this looks like a stopped
// clock, which cannot affect safety. The following conditions keep the range available.
//
// The leaseholder quiesces after all of these have held for QuiesceTicks ticks (30 by default):
//
//   - Every replica is responsive and has acknowledged the whole log, unless its store is absent (rule D9).
//   - Every entry is applied, and the last timestamp is closed (rule C5).
//   - No command, read, lock, snapshot, descriptor change, merge or leadership transfer is pending.
//   - The lease has ended (rule D3), so the next linearizable read must contact a quorum, which wakes the followers.
//   - The range expects no recurring reads (rules D11 and D12).
//
// It announces this in a final heartbeat. A follower quiesces only if its term, leader, commit index and last index
// match that heartbeat. A follower that misses the heartbeat keeps ticking, and its vote request wakes the others.
//
// A request that needs Raft wakes the leader, and any message from another replica wakes its recipient, except for the
// final heartbeat and heartbeat responses. In place of per-range heartbeats, the leader's store sends one liveness
// message, which identifies its process, to each store with a quiesced follower. If none arrives from that process for
// an election timeout, the followers wake (rule D10) and hold elections.
//
// About every ten minutes, a quiesced follower asks whether it still belongs to its range. A quiesced leader that is
// partitioned does not step down until it wakes, so requests that wait on it need their own checks (rules Q5 and W6).
//
// Without it: a lagging follower never catches up. Or the leader's store restarts quickly, and the followers keep
// relying on a leader that no longer exists. Or a replica that was removed during a partition stays on its store
// forever.
//
// Tests: TestQuiescedRangesCostNothing, TestAQuiescedRangeWakesForAWrite, TestD3AQuiescedLeaderHasNoLease,
// TestAQuiescedLeaderThatIsCutOffStepsDown, TestQuiescedRangesNoticeALostStore, TestQuiescedRangesNoticeARestart,
// TestAQuiescedReplicaHearsThatItWasRemoved.

// Rule D9: A range quiesces without the followers on absent stores, and wakes when they return.
// A leader does not wait for a follower whose store has been silent for two seconds, if a quorum has the whole log. That
// follower gets no final heartbeat, and the logs keep its entries. When its store is heard again, the leader wakes (rule
// D10) and catches it up. No lease depends on this, because a quiesced leader has none.
//
// Without it: while one node is down, every range that wakes keeps ticking. Or, if the leader did not wake, a follower
// that has missed a write during a partition stays quiesced and never gets it.
//
// Tests: TestD9…; the simulation.

// countQuiesceTicks counts the consecutive ticks for which a leader's range has been idle: everything is applied,
// closed and on every replica, and nobody waits for anything.
func (r *Replica) countQuiesceTicks(progress []ReplicaProgress) {
	s := r.snapshot()
	if r.store.opts.QuiesceTicks < 0 || !r.canQuiesce(&s, progress) {
		r.raft.quiesceTicks = 0
		return
	}
	r.raft.quiesceTicks++
	if r.raft.brief || r.store.crowded.Load() {
		r.raft.quiesceTicks = r.store.opts.QuiesceTicks // rule D10
	}
}

// quiesceLeader quiesces a range whose leader has been idle for long enough. It runs at the end of a step, because any
// message that Raft sends after it would wake the followers again.
func (r *Replica) quiesceLeader() {
	if r.raft.stopped || r.raft.quiesced || r.raft.quiesceTicks < r.store.opts.QuiesceTicks || r.raft.quiesceTicks == 0 {
		return
	}
	s := r.snapshot()
	if !s.leaseholder || s.applied.Index != r.raft.lastAppended || !r.seq.idle() || !r.raft.reads.idle() || r.needsLease(&s) {
		r.raft.quiesceTicks = 0 // there was activity since the tick
		return
	}
	invariant.Check(s.locks == nil, "range %s quiesces with locks (T15)", r.id)
	invariant.Check(!s.applied.Merge.Active(), "range %s quiesces during a merge (M2)", r.id)
	var groups []tickGroup
	if len(s.desc.Voters()) > 1 {
		groups = append(groups, tickGroup{kind: leading})
	}
	progress := slices.Clone(s.progress)
	for i, p := range progress {
		rep, _ := s.desc.Replica(p.Replica)
		if rep.ID == r.self {
			continue
		}
		groups = append(groups, tickGroup{kind: followedBy, store: rep.Store})
		if progress[i].Active = r.upToDate(p); progress[i].Active {
			r.sendQuiesce(&s, rep)
		} else {
			groups = append(groups, tickGroup{kind: aheadOf, store: rep.Store})
			r.store.metrics.leftBehind.Add(1)
		}
	}
	r.update(func(s *replicaState) { s.progress, s.leaseUntil = progress, 0 })
	r.store.dueQueues.sweeper.schedule(r)
	r.quiesce(groups...)
}

// needsLease reports whether a leader has a lease that further reads are likely to use.
func (r *Replica) needsLease(s *replicaState) bool {
	return s.leaseUntil > r.store.lastTick() && (!r.raft.brief || r.leaseWanted.Load())
}

// upToDate reports whether a follower is responsive and has acknowledged the leader's whole log.
func (r *Replica) upToDate(p ReplicaProgress) bool { return p.Active && p.Match == r.raft.lastAppended }

// sendQuiesce sends the leader's last heartbeat to a follower, which has the whole log.
func (r *Replica) sendQuiesce(s *replicaState, to topology.Replica) {
	e := r.envelope(s, &raftpb.Message{
		Type: raftpb.MsgHeartbeat.Enum(), From: proto.Uint64(uint64(r.self)), To: proto.Uint64(uint64(to.ID)),
		Term: proto.Uint64(r.raft.node.BasicStatus().GetTerm()), Commit: proto.Uint64(uint64(s.applied.Index)),
	}, to.Store)
	e.Quiet, e.Incarnation = true, r.store.incarnation
	r.store.opts.Transport.Send(to.Store, []*locuspb.RaftEnvelope{e})
}

// repeatQuiesce sends the last heartbeat again, to a follower that asks whether it still belongs to the range. If the
// leader is awake, it does nothing: such a leader sends heartbeats anyway.
//
// Only a follower that is up to date has the entry at the heartbeat's commit index. For any other, the leader wakes.
func (r *Replica) repeatQuiesce(to ids.ReplicaID) {
	if r.raft.stopped || !r.raft.quiesced || r.raft.node.BasicStatus().RaftState != raft.StateLeader {
		return
	}
	s := r.snapshot()
	invariant.Check(s.applied.Index == r.raft.lastAppended,
		"range %s is quiesced with entry %d applied of %d (D8)", r.id, s.applied.Index, r.raft.lastAppended)
	switch rep, ok := s.desc.Replica(to); {
	case !ok || rep.ID == r.self:
	case slices.ContainsFunc(s.progress, func(p ReplicaProgress) bool { return p.Replica == to && r.upToDate(p) }):
		r.sendQuiesce(&s, rep)
	default:
		r.wakeIfDue()
	}
}

// canQuiesce reports whether a leader has nothing left to do.
func (r *Replica) canQuiesce(s *replicaState, progress []ReplicaProgress) bool {
	last := r.raft.lastAppended
	switch {
	case !s.leaseholder || s.frozen || s.transferring || s.gone || s.desc.Joint() || r.raft.leaving || r.raft.pendingTransfer.done != nil || r.fenced(s.desc):
		return false
	case s.applied.Index != last || s.committed > last || s.applied.Closed < s.applied.TS || s.locks != nil || !r.seq.idle():
		return false
	case !r.raft.reads.idle() || r.needsLease(s):
		return false
	case len(progress) != len(s.desc.Replicas) || s.applied.Merge.Active():
		return false
	}
	for _, p := range progress {
		if rep, ok := s.desc.Replica(p.Replica); !ok || p.Snapshotting || !r.upToDate(p) && !r.store.absent(rep.Store) {
			return false
		}
	}
	return s.desc.Quorum(func(rep topology.Replica) bool { return !r.store.absent(rep.Store) })
}

// quiesceFollower is called after Raft has handled a leader's last heartbeat. A follower that has the leader's whole
// log quiesces, or stays quiesced. Any other follower wakes, to find out what it has missed.
func (r *Replica) quiesceFollower(m *raftpb.Message, from ids.StoreID, incarnation uint64) {
	st := r.raft.node.BasicStatus()
	if st.GetTerm() != m.GetTerm() || st.Lead != m.GetFrom() || st.GetCommit() != m.GetCommit() ||
		uint64(r.raft.lastAppended) != m.GetCommit() || r.snapshot().desc == nil {
		r.wakeBriefly()
		return
	}
	r.quiesce(tickGroup{following, from, incarnation})
}

// quiesce stops the replica's clock until a message, a request, or the event of one of the groups.
func (r *Replica) quiesce(groups ...tickGroup) {
	r.logCommit() // there are no more ticks
	r.raft.quiesceTicks = 0
	if !r.raft.quiesced {
		r.store.metrics.quiescences.Add(1)
	}
	r.raft.quiesced = true
	r.store.tickGroups.Put(r.id, groups...)
}

// wake restarts the clock of a quiesced replica for a proposal, a read or an operator. On a crowded store, the replica
// expects more work only if this is not the first within Options.QuiesceTicks.
func (r *Replica) wake() {
	r.wakeBriefly()
	r.raft.quiesceTicks = 0 // the same step may have handled the last idle tick
	now := int(r.store.ticks.Load())
	r.raft.brief = r.raft.brief && r.store.crowded.Load() && now >= r.raft.usedUntil
	r.raft.usedUntil = now + r.store.opts.QuiesceTicks
}

// wakeBriefly restarts the clock of a quiesced replica for an election or a catch-up.
func (r *Replica) wakeBriefly() {
	if r.raft.quiesced && !r.raft.stopped {
		r.raft.quiesced, r.raft.brief = false, true
		r.store.tickGroups.Put(r.id, tickGroup{kind: awake})
	}
}

// wakes reports whether a message ends the quiescence of a range. Responses to the last heartbeat don't.
func (r *Replica) wakes(m *raftpb.Message) bool {
	return m.GetType() != raftpb.MsgHeartbeatResp && m.GetFrom() != uint64(r.self) && !raft.IsLocalMsg(m.GetType())
}

// checkLeaderStore starts the search for a new leader as soon as it is allowed, if the store of the current one is
// silent. Raft would wait for a random time in addition, which is needed only if replicas don't know which of them
// should campaign.
func (r *Replica) checkLeaderStore() {
	if r.raft.unheard <= r.store.opts.HeartbeatTicks {
		return // this spares most ticks the reading of the clock
	}
	s := r.snapshot()
	if s.isLeader || s.leader == 0 || s.desc == nil || r.boundByLease() {
		return
	}
	if now := r.store.opts.Monotonic(); now-time.Duration(r.store.resumed.Load()) < r.store.opts.electionTimeout()/2 {
		// This process itself has been suspended. The messages that arrived meanwhile are not handled yet.
		return
	}
	lead, ok := s.desc.Replica(s.leader)
	lost := r.store.liveness.Silent
	if r.raft.unheard < r.store.opts.ElectionTicks-1 {
		lost = r.store.liveness.Missing // the range may have been quiesced for most of the silence (rule D13)
	}
	if ok && lost(lead.Store, r.store.opts.Monotonic()-r.store.opts.electionTimeout()) {
		r.leaderLost(lead.Store)
	}
}

// forgetLeader makes Raft forget its leader if that is on a lost store, and reports whether it is. The replica can then
// vote for another one, as soon as that leader's lease does not bind it any more.
func (r *Replica) forgetLeader(s *replicaState, lost ids.StoreID) bool {
	if lead, ok := s.desc.Replica(s.leader); !ok || lead.Store != lost {
		return false
	}
	if err := r.raft.node.ForgetLeader(); err != nil {
		r.store.logger.Debug("Raft still follows a leader that is silent", "range", r.id, "error", err)
	}
	return true
}

// leaderLost replaces a leader whose store is silent. Of the voters on other stores, the first one campaigns at once. If
// it can't win, Raft's random election timeouts apply.
func (r *Replica) leaderLost(lost ids.StoreID) {
	s := r.snapshot()
	if !r.forgetLeader(&s, lost) {
		return
	}
	for _, v := range s.desc.Voters() {
		if v.Store == lost {
			continue
		}
		if v.ID == r.self {
			r.raft.campaigns = eagerCampaigns
			r.campaign()
		}
		return
	}
}

// A quiesced follower asks every membershipCheckTicks, about ten minutes, whether it still belongs to its range. The
// range may have a new leader or may have removed the replica, while all replicas that could have told it were cut off
// from it. If the replica still belongs to the range, the leader repeats its last heartbeat. One query at a time per
// range would dominate the traffic of idle ranges, so the followers whose turn comes within membershipBatchTicks ask
// together.
const (
	membershipBatchTicks = 100
	membershipCheckTicks = 60 * membershipBatchTicks
)

// checkMemberships makes the quiesced followers among some replicas ask whether they still belong to their ranges, if
// their turn has come since the last check. REQUIRES: the ticker.
func (s *Store) checkMemberships(among []*Replica) {
	for _, r := range among {
		turn := (int(s.ticks.Load()) + int(r.id)*membershipBatchTicks) / membershipCheckTicks
		due := r.membershipTurn != 0 && r.membershipTurn != turn+1
		r.membershipTurn = turn + 1
		if groups := s.tickGroups.Of(r.id); due && len(groups) > 0 && groups[0].kind == following {
			st := r.snapshot()
			r.queryMembership(&st)
		}
	}
}
