package raftstore

import (
	"slices"
	"sync"
	"time"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/invariant"
	"github.com/locuskv/locus/internal/topology"
)

// Rule D8: A range quiesces only when it has no work and no lease.
// An idle range quiesces: its replicas stop ticking Raft and send no heartbeats. To Raft, this looks like a stopped
// clock, which cannot affect safety. The following conditions keep the range available.
//
// The leaseholder quiesces after all of these have held for QuiesceTicks ticks (30 by default):
//
//   - Every replica is responsive and has acknowledged the whole log.
//   - Every entry is applied, and the last timestamp is closed (rule C5).
//   - No command, read, lock, snapshot, descriptor change, merge or leadership transfer is pending.
//   - The lease has expired (rule D3), so the next linearizable read must contact a quorum, which wakes the followers.
//
// It announces this in a final heartbeat. A follower quiesces only if its term, leader, commit index and last index
// match that heartbeat. A follower that misses the heartbeat keeps ticking, and its vote request wakes the others.
//
// A request that needs Raft wakes the leader, and any message from another replica wakes its recipient, except for the
// final heartbeat and heartbeat responses. In place of per-range heartbeats, the leader's store sends one liveness
// message, which identifies its process, to each store with a quiesced follower. If none arrives from that process for
// an election timeout, the followers wake, at most 64 per tick, and hold elections.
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

// storeLiveness has the times, on this store's monotonic clock, at which other stores were last heard.
type storeLiveness struct {
	sync.Mutex
	peers map[ids.StoreID]peerLiveness
}

type peerLiveness struct {
	// incarnation identifies the process that sent the last liveness message. alive is when that arrived.
	incarnation uint64
	alive       time.Duration
	heard       time.Duration // time of the last message of any kind
}

// heard records a message of a store. If incarnation is not 0, it was a liveness message.
func (q *storeLiveness) heard(from ids.StoreID, incarnation uint64, now time.Duration) {
	q.Lock()
	defer q.Unlock()
	if q.peers == nil {
		q.peers = make(map[ids.StoreID]peerLiveness)
	}
	p := q.peers[from]
	p.heard = now
	if incarnation != 0 {
		p.incarnation, p.alive = incarnation, now
	}
	q.peers[from] = p
}

// alive reports whether a given process of a store has sent a liveness message since a time.
func (q *storeLiveness) alive(store ids.StoreID, incarnation uint64, since time.Duration) bool {
	q.Lock()
	defer q.Unlock()
	p := q.peers[store]
	return p.incarnation == incarnation && p.alive >= since
}

// silent reports whether no message has come from a store since a time.
func (q *storeLiveness) silent(store ids.StoreID, since time.Duration) bool {
	q.Lock()
	defer q.Unlock()
	return q.peers[store].heard < since
}

// countQuiesceTicks counts the consecutive ticks for which a leader's range has been idle: everything is applied,
// closed and on every replica, and nobody waits for anything. Every replica must have been heard, so that a range with
// a lost replica keeps sending to it.
func (r *Replica) countQuiesceTicks(progress []ReplicaProgress) {
	s := r.snapshot()
	if r.store.opts.QuiesceTicks < 0 || !r.canQuiesce(&s, progress) {
		r.raft.quiesceTicks = 0
		return
	}
	r.raft.quiesceTicks++
}

// quiesceLeader quiesces a range whose leader has been idle for long enough. It runs at the end of a step, because any
// message that Raft sends after it would wake the followers again.
func (r *Replica) quiesceLeader() {
	if r.raft.stopped || r.raft.quiesced || r.raft.quiesceTicks < r.store.opts.QuiesceTicks || r.raft.quiesceTicks == 0 {
		return
	}
	s := r.snapshot()
	if !s.leaseholder || s.applied.Index != r.raft.lastAppended || !r.seq.idle() || !r.raft.reads.idle() || s.leaseUntil > r.store.opts.Monotonic() {
		r.raft.quiesceTicks = 0 // there was activity since the tick
		return
	}
	invariant.Check(s.locks == nil, "range %s quiesces with locks (T15)", r.id)
	invariant.Check(!s.applied.Merge.Active(), "range %s quiesces during a merge (M2)", r.id)
	for _, rep := range s.desc.Replicas {
		if rep.ID != r.self {
			r.sendQuiesce(&s, rep)
		}
	}
	r.quiesce(0, 0)
}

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
// Invariant: while a leader is quiesced, every follower has acknowledged its whole log. So the follower has the entry
// at the heartbeat's commit index. Anything that might change this wakes the leader first.
func (r *Replica) repeatQuiesce(to ids.ReplicaID) {
	if r.raft.stopped || !r.raft.quiesced || r.raft.node.BasicStatus().RaftState != raft.StateLeader {
		return
	}
	s := r.snapshot()
	invariant.Check(s.applied.Index == r.raft.lastAppended,
		"range %s is quiesced with entry %d applied of %d (D8)", r.id, s.applied.Index, r.raft.lastAppended)
	if rep, ok := s.desc.Replica(to); ok && rep.ID != r.self {
		r.sendQuiesce(&s, rep)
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
	case !r.raft.reads.idle() || s.leaseUntil > r.store.opts.Monotonic():
		return false
	case len(progress) != len(s.desc.Replicas) || s.applied.Merge.Active():
		return false
	}
	for _, p := range progress {
		if p.Match != last || !p.Active || p.Snapshotting {
			return false
		}
	}
	return true
}

// quiesceFollower is called after Raft has handled a leader's last heartbeat. A follower that has the leader's whole
// log quiesces, or stays quiesced. Any other follower wakes, to find out what it has missed.
func (r *Replica) quiesceFollower(m *raftpb.Message, from ids.StoreID, incarnation uint64) {
	st := r.raft.node.BasicStatus()
	if st.GetTerm() != m.GetTerm() || st.Lead != m.GetFrom() || st.GetCommit() != m.GetCommit() ||
		uint64(r.raft.lastAppended) != m.GetCommit() || r.snapshot().desc == nil {
		r.wake()
		return
	}
	r.quiesce(from, incarnation)
}

// quiesce stops the replica's clock. leader and incarnation identify the process that has the leader; both are 0 on the
// leader itself.
func (r *Replica) quiesce(leader ids.StoreID, incarnation uint64) {
	r.logCommit() // there are no more ticks
	r.raft.quiesceTicks = 0
	if !r.raft.quiesced {
		r.store.metrics.quiescences.Add(1)
	}
	r.raft.quiesced = true
	r.quiescent.Lock()
	now := storeProcess{leader, incarnation}
	changed := !r.quiescent.quiesced || r.quiescent.leader != now
	r.quiescent.quiesced, r.quiescent.leader = true, now
	r.quiescent.Unlock()
	if changed {
		r.store.replicaChanges.Add(1)
	}
}

// wake restarts the clock of a quiesced replica.
func (r *Replica) wake() {
	if !r.raft.quiesced {
		return
	}
	r.raft.quiesced = false
	r.quiescent.Lock()
	r.quiescent.quiesced = false
	r.quiescent.Unlock()
	r.store.replicaChanges.Add(1)
}

// quiescent is the part of a replica's state that the store's ticker reads.
type quiescent struct {
	sync.Mutex
	quiesced bool
	// leader is the process that has the leader, whose liveness messages this replica relies on. Its store is 0 if this
	// replica is the leader.
	leader storeProcess
}

// wakes reports whether a message ends the quiescence of a range. Responses to the last heartbeat don't.
func (r *Replica) wakes(m *raftpb.Message) bool {
	return m.GetType() != raftpb.MsgHeartbeatResp && m.GetFrom() != uint64(r.self) && !raft.IsLocalMsg(m.GetType())
}

// leaderStoreLost wakes a quiesced follower whose leader's store is silent.
func (r *Replica) leaderStoreLost(lost ids.StoreID) {
	if r.raft.stopped || !r.raft.quiesced {
		return
	}
	r.wake()
	r.leaderLost(lost)
}

// checkLeaderStore starts the search for a new leader as soon as it is allowed, if the store of the current one is
// silent. Raft would wait for a random time in addition, which is needed only if replicas don't know which of them
// should campaign.
func (r *Replica) checkLeaderStore() {
	s := r.snapshot()
	if s.isLeader || s.leader == 0 || s.desc == nil || r.boundByLease() {
		return
	}
	if now := r.store.opts.Monotonic(); now-time.Duration(r.store.resumed.Load()) < r.store.opts.electionTimeout()/2 {
		// This process itself has been suspended. The messages that arrived meanwhile are not handled yet.
		return
	}
	lead, ok := s.desc.Replica(s.leader)
	if ok && r.store.liveness.silent(lead.Store, r.store.opts.Monotonic()-r.store.opts.electionTimeout()) {
		r.leaderLost(lead.Store)
	}
}

// leaderLost makes Raft forget a leader whose store is silent, so that this replica can vote for another one as soon as
// that leader's lease does not bind it any more. Of the voters on other stores, the first one campaigns at once. If it
// can't win, Raft's random election timeouts apply.
func (r *Replica) leaderLost(lost ids.StoreID) {
	s := r.snapshot()
	if lead, ok := s.desc.Replica(s.leader); !ok || lead.Store != lost {
		return
	}
	if err := r.raft.node.ForgetLeader(); err != nil {
		r.store.logger.Debug("Raft still follows a leader that is silent", "range", r.id, "error", err)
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

// maxWakesPerTick bounds the replicas that one tick wakes because a store is lost, so that their elections are spread
// over time.
const maxWakesPerTick = 64

// quiescedReplicas is the result of the last survey of all replicas. It is valid until a replica wakes, quiesces, is
// added or is removed, which Store.replicaChanges counts. Visiting a thousand quiesced replicas ten times a second
// would cost more than the rest of an idle store's work.
type quiescedReplicas struct {
	replicaChanges uint64         // Store.replicaChanges at the beginning of the survey
	replicas       []*Replica     // all
	awake          []*Replica     // the replicas that tick
	leaders        []storeProcess // processes that have the leaders of quiesced followers
	followers      []ids.StoreID  // stores that have followers of ranges that are quiesced and led here, ordered
}

// storeProcess identifies a process of a store.
type storeProcess struct {
	store       ids.StoreID
	incarnation uint64
}

// tickQuiesced does a tick's work for quiesced replicas. It wakes those whose leader's store is silent, sends liveness
// messages for those that lead, and returns the replicas that are awake.
func (s *Store) tickQuiesced() (awake []*Replica) {
	now := s.opts.Monotonic()
	if now-s.ticked > 3*s.opts.TickInterval {
		s.resumed.Store(int64(now))
	}
	s.ticked = now
	if replicaChanges := s.replicaChanges.Load(); replicaChanges != s.quiescedReplicas.replicaChanges || s.quiescedReplicas.replicas == nil {
		// The counter was read before the survey, so a change during the survey causes another one.
		s.quiescedReplicas = survey(s.allReplicas(), s.opts.StoreID)
		s.quiescedReplicas.replicaChanges = replicaChanges
	}
	b := &s.quiescedReplicas
	if int(s.ticks.Load())%s.livenessTicks() == 0 {
		s.sendLiveness(b.followers)
	}
	since := now - s.opts.electionTimeout()
	if slices.ContainsFunc(b.leaders, func(v storeProcess) bool { return !s.liveness.alive(v.store, v.incarnation, since) }) {
		s.wakeFollowers(b.replicas, since)
	}
	if s.ticks.Load()%membershipBatchTicks == 0 {
		s.checkMemberships(b.replicas)
	}
	return b.awake
}

// livenessTicks is the number of ticks between two liveness messages: two heartbeat intervals, or fewer if an election
// timeout would not have room for two messages.
func (s *Store) livenessTicks() int {
	return min(2*s.opts.HeartbeatTicks, max(s.opts.HeartbeatTicks, s.opts.ElectionTicks/2))
}

// sendLiveness sends a liveness message to stores.
func (s *Store) sendLiveness(to []ids.StoreID) {
	for _, to := range to {
		s.opts.Transport.Send(to, []*locuspb.RaftEnvelope{{
			FromStore: uint64(s.opts.StoreID), ToStore: uint64(to), Incarnation: s.incarnation,
		}})
	}
}

// survey visits all replicas of a store.
func survey(all []*Replica, self ids.StoreID) quiescedReplicas {
	b := quiescedReplicas{replicas: all}
	leaders, followers := make(map[storeProcess]bool), make(map[ids.StoreID]bool)
	for _, r := range all {
		quiesced, v := r.quiescedLeader()
		switch {
		case !quiesced:
			b.awake = append(b.awake, r)
		case v.store == 0:
			for _, rep := range r.snapshot().desc.Replicas {
				followers[rep.Store] = true
			}
		case !leaders[v]:
			leaders[v] = true
			b.leaders = append(b.leaders, v)
		}
	}
	delete(followers, self)
	b.followers = sortedStores(followers)
	return b
}

// quiescedLeader reports whether the replica is quiesced, and which process has its leader. The process is zero if the
// replica itself leads.
func (r *Replica) quiescedLeader() (quiesced bool, leader storeProcess) {
	r.quiescent.Lock()
	defer r.quiescent.Unlock()
	return r.quiescent.quiesced, r.quiescent.leader
}

// wakeFollowers wakes quiesced followers whose leaders' processes have sent no liveness message since a time, at most
// maxWakesPerTick of them.
func (s *Store) wakeFollowers(all []*Replica, since time.Duration) {
	woken := 0
	for _, r := range all {
		quiesced, v := r.quiescedLeader()
		if !quiesced || v.store == 0 || s.liveness.alive(v.store, v.incarnation, since) {
			continue
		}
		r.post(raftInput{run: func() { r.leaderStoreLost(v.store) }})
		if woken++; woken == maxWakesPerTick {
			return
		}
	}
}

// checkMemberships makes the quiesced followers whose turn it is ask whether they still belong to their ranges.
func (s *Store) checkMemberships(all []*Replica) {
	const turns = membershipCheckTicks / membershipBatchTicks
	for _, r := range all {
		if (int(s.ticks.Load())/membershipBatchTicks+int(r.id))%turns != 0 {
			continue
		}
		if quiesced, v := r.quiescedLeader(); !quiesced || v.store == 0 {
			continue
		}
		if st := r.snapshot(); st.desc != nil {
			r.queryMembership(&st)
		}
	}
}
