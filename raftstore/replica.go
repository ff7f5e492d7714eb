package raftstore

import (
	"sync"
	"sync/atomic"
	"time"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/topology"
	"github.com/locuskv/locus/raftstore/internal/entry"
	"github.com/locuskv/locus/raftstore/internal/feed"
	"github.com/locuskv/locus/raftstore/internal/locks"
	"github.com/locuskv/locus/raftstore/internal/retention"
	"github.com/locuskv/locus/raftstore/internal/storefmt"
)

// Replica is this store's copy of one range. Four components work on it, each on its own queue: the Raft side
// (raft_ready.go), the evaluation (eval_sequencer.go), the store's apply queue (apply.go) and readers (read.go). The state that
// they share is guarded by mu. A reader copies everything that it needs of that state in one critical section (rule
// D1).
type Replica struct {
	store *Store
	id    ids.RangeID
	self  ids.ReplicaID

	mu struct {
		sync.RWMutex
		state replicaState
		// feed is set on a leaseholder whose range is watched.
		feed *feed.Watched
	}
	changed atomic.Bool // the range is in Store.changed

	// The Raft side.
	queue   Queue
	driving func() // drive, as a value that is allocated once
	inbox   struct {
		sync.Mutex
		inputs             []raftInput
		started, scheduled bool
		ticking            bool // inputs has a tick
	}
	raft raftState

	seq      *sequencer
	dueQueue dueQueue
	dead     deadTasks
	outgoing outgoing
	outbox   outbox
	// transactions runs the coordinators of the transactions whose anchor this range is (txn_coordinator.go).
	transactions Queue

	// apply is accessed on the apply queue only. It is the state to which the next entry is applied. mu.state.applied
	// follows once that state is visible to readers.
	apply struct {
		state storefmt.AppliedState
		desc  *topology.Descriptor
		locks *locks.Table
		// average is the average size of a record as of the counted bytes in averageAt (see recordSize).
		average, averageAt uint64
		// lastWrite and lastRecord are as in replicaState.
		lastWrite, lastRecord hlc.Timestamp
	}
	history *retention.History
	// unread is the timestamp from which the triggers and window jobs of the range have yet to read changes; 0: none (job_retention.go).
	unread  atomic.Uint64
	dropped dropFence

	// leaseWanted: a read has used the lease since it was last renewed.
	leaseWanted atomic.Bool
	steady      steadyReads
	// awaitsRecount: it is in Store.quotaRecount.
	awaitsRecount atomic.Bool
	// settledAt is an index after which the log has only ordinary entries that were appended since the store started; 0:
	// not known (store_coverage.go).
	settledAt atomic.Uint64

	// membershipTurn is 1 more than the number of the replica's last turn in checkMemberships; 0: it has had none.
	membershipTurn int
}

// replicaState is the state that the four components share.
type replicaState struct {
	desc *topology.Descriptor // nil until the replica is initialized
	// reserved is the span of an uninitialized replica, as given by the message or snapshot that created it.
	reserved       keys.Span
	reservedBounds uint64 // the bounds epoch in that message; 0: not known
	applied        storefmt.AppliedState
	measured       measured
	roughAt        uint64  // the count of the last entry that may have made the counted bytes wrong (rule A11)
	visible        ids.Seq // the effects of applied.Index and of all entries before it are visible at this sequence
	// closed is the highest timestamp that this replica has closed in memory (rule C11).
	closed hlc.Timestamp
	// lastWrite is a timestamp above which no entry has changed data, locks or pending work (rule M6). It is not
	// replicated, but checkpoints and snapshots carry it.
	lastWrite hlc.Timestamp
	// lastRecord is a timestamp above which no entry has changed a key record that backups save. After a restart or a
	// snapshot it begins at the applied timestamp.
	lastRecord hlc.Timestamp
	// locks has the locks of transactions; nil if there are none. It is never changed, and has been the range's table from the
	// sequence locksSince on.
	locks      *locks.Table
	locksSince ids.Seq
	// gen identifies the lineage of the applied state for the row cache. It changes whenever the data is replaced by
	// something other than log entries, that is, by a snapshot.
	gen      uint64
	term     ids.Term
	leader   ids.ReplicaID // 0: not known
	isLeader bool
	// leaseholder: the replica leads this term and has applied an entry of it.
	leaseholder bool
	// frozen: a split, or the freeze, thaw or commit of a merge, was proposed and is not yet applied. Until it is, the
	// leaseholder serves no reads (rule D2). The replicated freeze of a merge is in applied.Merge.
	frozen bool
	// transferring: leadership is being transferred. Raft would drop proposals, so nothing is evaluated.
	transferring bool
	// leaseUntil is the end of the lease on the store's monotonic clock. leaseVoid: there is no lease for the rest of
	// this term.
	leaseUntil time.Duration
	leaseVoid  bool
	// localEpoch is the configuration epoch in which the lease was granted, if all voters were on this machine; else 0.
	localEpoch uint64
	// committed is the highest index that Raft has reported as committed. If this replica leads, no other replica
	// learns of a commit earlier.
	committed ids.Index
	// ingesting: a snapshot is replacing the data of the range's span.
	ingesting bool
	change    replicaChange
	// gone: the replica was removed for good, and its data is being wiped.
	gone bool
	// damaged: a check has found that the replica's state differs from that of a majority (digest_damage.go).
	damaged bool
	// peers has the stores of replicas that are not in the descriptor (see notePeer).
	peers map[ids.ReplicaID]ids.StoreID
	// progress is what the leader knows of the followers, refreshed on ticks.
	progress  []ReplicaProgress
	lastIndex ids.Index
	// oldest has, for each follower that has reported it to this leader, the oldest timestamp at which the follower can
	// be read (see replica_history.go).
	oldest map[ids.ReplicaID]hlc.Timestamp
}

func newReplica(s *Store, id ids.RangeID, self ids.ReplicaID) *Replica {
	r := &Replica{store: s, id: id, self: self, queue: s.exec.NewQueue(QueueRaft), transactions: s.exec.NewQueue(QueueRead)}
	r.driving = r.drive
	r.raft.heardAt = s.started
	r.mu.state.gen = s.gens.Add(1)
	r.seq = newSequencer(r)
	r.dueQueue.r = r
	return r
}

// snapshot copies the shared state.
func (r *Replica) snapshot() replicaState {
	r.mu.RLock()
	defer r.mu.RUnlock()
	return r.mu.state
}

// update changes the shared state.
func (r *Replica) update(f func(*replicaState)) {
	r.mu.Lock()
	f(&r.mu.state)
	r.mu.Unlock()
	r.noteChange()
}

func (r *Replica) freeze() { r.update(func(s *replicaState) { s.frozen = true }) }

// thaw ends the freeze of a range once the fate of its split is known: everything up to index is applied, and the split
// either is among that or can't be accepted any more.
func (r *Replica) thaw(index ids.Index) {
	r.update(func(s *replicaState) {
		if s.applied.Index >= index {
			s.frozen = false
		}
	})
}

// notLeaseholder is the error for a request that needs the leaseholder. It names the leaseholder, if known, and the
// range's route. If the replica waits for its turn to look for a leader, it begins at once (rule D10).
func (r *Replica) notLeaseholder() error {
	if _, due := r.dueGroup(); due {
		r.post(raftInput{run: r.wakeIfDue})
	}
	s := r.snapshot()
	e := &api.NotLeaseholderError{Range: r.id}
	if s.desc != nil {
		if lead, ok := s.desc.Replica(s.leader); ok && !(s.isLeader && (!s.leaseholder || r.fenced(s.desc))) {
			e.Leaseholder = lead.Store
			r.store.liveness.Doubt(lead.Store) // the client may have failed to reach it (rule D13)
		}
		e.Routes = []api.Route{s.route()}
	}
	return e
}

func (s *replicaState) route() api.Route {
	bytes, records := s.size()
	rt := api.Route{Descriptor: s.desc, Term: s.term, Bytes: bytes, Records: records}
	if lead, ok := s.desc.Replica(s.leader); ok {
		rt.Leaseholder = lead.Store
	}
	return rt
}

// info describes the replica for users of the package. It returns false while the replica is uninitialized or gone.
func (r *Replica) info() (RangeInfo, bool) {
	s := r.snapshot()
	if s.desc == nil || s.gone {
		return RangeInfo{}, false
	}
	bytes, records := s.size()
	i := RangeInfo{
		Descriptor: s.desc, Replica: r.self, Term: s.term, Leaseholder: s.leaseholder,
		Applied: s.applied.Index, LastIndex: s.lastIndex, Bytes: bytes, Records: records, Closed: s.applied.Closed,
		Settled: s.change.settled, Sessions: float64(r.seq.filled.Load()) / 1000,
		Crowded: r.seq.crowded(), Damaged: s.damaged,
		LastWrite: s.lastWrite, Merge: s.applied.Merge, Merging: s.applied.Merge.Active(), Frozen: s.applied.Merge.Frozen(),
	}
	if lead, ok := s.desc.Replica(s.leader); ok {
		i.Leader = lead.Store
	}
	if s.isLeader {
		i.Progress = s.progress
	}
	if s.leaseholder {
		i.DeadTasks = r.dead.count.Load()
	}
	if s.leaseholder && !s.leaseVoid {
		i.LeaseUntil = s.leaseUntil
	}
	return i, true
}

// confState returns the Raft configuration that corresponds to a descriptor.
func confState(d *topology.Descriptor) *raftpb.ConfState {
	cs := &raftpb.ConfState{}
	if d == nil {
		return cs
	}
	joint := d.Joint()
	for _, r := range d.Replicas {
		id := uint64(r.ID)
		switch r.Role {
		case topology.Voter:
			cs.Voters = append(cs.Voters, id)
			if joint {
				cs.VotersOutgoing = append(cs.VotersOutgoing, id)
			}
		case topology.VoterIncoming:
			cs.Voters = append(cs.Voters, id)
		case topology.VoterOutgoing:
			cs.VotersOutgoing = append(cs.VotersOutgoing, id)
		case topology.Learner:
			cs.Learners = append(cs.Learners, id)
		}
	}
	return cs
}

// raftInput is one unit of work for the Raft side.
type raftInput struct {
	message *raftpb.Message
	// quiescedBy, if not 0, is the leader's store: message is the last heartbeat before the range quiesces. incarnation
	// identifies the process that sent it.
	quiescedBy  ids.StoreID
	incarnation uint64
	proposal    *proposal
	generation  uint64 // if above 0, proposals of older generations are dropped from now on
	tick        bool
	run         func()
}

// proposal is an entry that the sequencer has passed to the Raft side.
type proposal struct {
	generation uint64
	entry      *entry.Batch
	data       []byte
}

// raftState is accessed on the replica's Raft queue only.
type raftState struct {
	node *raft.RawNode
	// done is the emptied slice of handled inputs, which the next step reuses.
	done       []raftInput
	storage    *groupStorage
	generation uint64
	reads      readRounds
	// pinned has the snapshots that Raft has requested and that are not yet sent, by id.
	pinned map[string]*pinnedSnapshot
	// incoming has the received snapshots that were passed to Raft, by id.
	incoming map[string]*incomingSnapshot
	// ingesting: a snapshot is being written to the engine. Later appends of the group wait in blocked.
	ingesting bool
	blocked   []*appendTask
	// restored is the index of the last snapshot that Raft accepted. Raft took its configuration from that snapshot
	// too.
	restored ids.Index
	// silent counts, per follower, the ticks since Raft last reported it as active. spare and progress are reused by
	// the next tick (see followers).
	silent, spare map[ids.ReplicaID]int
	progress      []ReplicaProgress
	unled         int // ticks since this replica last led, at which the counts in silent begin
	// lastAppended is the last index that was passed to the log writer.
	lastAppended ids.Index
	// logged has the term and the vote that were passed to the log writer last. commitWaits is a commit index that no
	// write has told the log yet (append); 0: none.
	logged      struct{ term, vote uint64 }
	commitWaits ids.Index
	// reset is the highest generation in which a proposal was dropped or refused, so that the sequencer must restart.
	// 0: none.
	reset     uint64
	idleTicks int
	// heardAt is the time at which this replica last handled a message of its leader, or at which its store started.
	// unheard counts the ticks since then.
	heardAt time.Duration
	unheard int
	// quiesced: the replica does not tick (see raft_quiesce.go). quiesceTicks counts the consecutive ticks for which a
	// leader had nothing to do. brief: the replica expects no more work than what it has woken for. Until the store's tick
	// usedUntil, another proposal or read ends that expectation (see wake).
	quiesced, brief         bool
	quiesceTicks, usedUntil int
	// late has, by receiver, append messages without entries that only report a commit. They wait for the next tick.
	// While promptTicks is above 0, such messages are sent at once; it is decremented on each tick.
	late            map[uint64]*raftpb.Message
	promptTicks     int
	ticked          bool // the current step has handled a tick
	pendingTransfer pendingTransfer
	succession      succession
	merge           mergeDriver
	// transferAttempts counts the leadership transfers that this replica began by itself in this term.
	transferAttempts int
	transferee       ids.ReplicaID // the target of the latest transfer
	// retiredTicks counts the ticks since the replica was retired.
	retiredTicks int
	leaving      bool // a command that leaves the joint configuration is queued or in flight
	// campaigns is the number of ticks that may still begin a campaign (see eagerCampaigns).
	campaigns int
	stopped   bool
}

// maxInbox bounds the inputs that wait for a replica. When it is reached, further Raft messages of other stores are
// dropped, as a network may drop them.
const maxInbox = 4096

// post queues an input for the Raft side.
func (r *Replica) post(in raftInput) {
	if r.enqueue(in) {
		r.queue.Post(r.driving)
	}
}

// hand is post, or Queue.Hand if last is set: the caller's step does nothing after it, and nothing else waits for the
// caller's queue.
func (r *Replica) hand(in raftInput, last bool) {
	switch {
	case !r.enqueue(in):
	case last:
		r.queue.Hand(r.driving)
	default:
		r.queue.Post(r.driving)
	}
}

// enqueue adds an input to the inbox, and reports whether the caller must schedule drive.
func (r *Replica) enqueue(in raftInput) bool {
	r.inbox.Lock()
	defer r.inbox.Unlock()
	// The replica's own storage responses are never dropped, because Raft does not request them again.
	if in.message != nil && len(r.inbox.inputs) >= maxInbox && in.message.GetFrom() != uint64(r.self) && !raft.IsLocalMsg(in.message.GetType()) {
		return false
	}
	if in.tick && r.inbox.ticking {
		return false // rule D10
	}
	r.inbox.inputs, r.inbox.ticking = append(r.inbox.inputs, in), r.inbox.ticking || in.tick
	return r.claimScheduleLocked()
}

// start opens the Raft group. Inputs that were posted earlier are handled after that. If campaign is set, the replica
// campaigns at once instead of waiting for an election timeout. It is set for a single voter, and for the child of a
// split on the store that leads the parent.
func (r *Replica) start(campaign bool) {
	open := raftInput{run: func() {
		if err := r.openRaft(); err != nil {
			r.raft.stopped = true // there is no RawNode to drive
			r.store.fatal(err)
			return
		}
		if campaign {
			r.raft.campaigns = eagerCampaigns
			r.campaign()
		}
	}}
	r.inbox.Lock()
	defer r.inbox.Unlock()
	r.inbox.inputs = append([]raftInput{open}, r.inbox.inputs...)
	r.inbox.started = true
	if r.claimScheduleLocked() {
		r.queue.Post(r.driving)
	}
}

// eagerCampaigns is the number of consecutive ticks on which a replica that should lead tries to campaign: its peers
// may not have opened the group yet.
const eagerCampaigns = 5

// campaign starts an election if attempts are left, no leader is known, and this replica may lead.
func (r *Replica) campaign() {
	if r.raft.campaigns == 0 {
		return
	}
	switch st := r.raft.node.BasicStatus(); {
	case st.Lead != raft.None:
		r.raft.campaigns = 0
		return
	case st.RaftState == raft.StateCandidate:
		return // the votes wait for an fsync, and another campaign would discard them
	}
	r.raft.campaigns--
	if d := r.snapshot().desc; (r.boundByLease() && !r.alone()) || r.fenced(d) || r.retired(d) {
		return
	}
	if err := r.raft.node.Campaign(); err != nil {
		r.store.logger.Debug("campaign refused", "range", r.id, "error", err)
	}
}

// alone reports whether this is the range's first and only replica, so that no other replica can ever have led the
// range.
func (r *Replica) alone() bool {
	d := r.snapshot().desc
	return d != nil && len(d.Replicas) == 1 && d.Replicas[0].ID == r.self && d.NextReplica == r.self+1 && r.self == 1
}

// claimScheduleLocked reports whether the caller has to schedule drive, which one caller does for all waiting inputs.
func (r *Replica) claimScheduleLocked() bool {
	must := r.inbox.started && !r.inbox.scheduled
	r.inbox.scheduled = r.inbox.scheduled || must
	return must
}
