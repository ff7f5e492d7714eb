package raftstore

import (
	"errors"
	"fmt"
	"maps"
	"slices"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/base/invariant"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/topology"
	"github.com/locuskv/locus/raftstore/internal/entry"
	"github.com/locuskv/locus/raftstore/internal/storefmt"
	"github.com/locuskv/locus/raftstore/raftlog"
)

// openRaft creates the RawNode of a replica from its state in the log and the engine.
//
// Rule I1: A range has at most one leader per term.
// The etcd raft library guarantees this, provided that a vote is durable before it is sent (logWriter.sync) and that
// recovery never resets it (rule E2).
//
// Without it: a replica votes for one candidate, crashes before the vote is on disk, and votes for another in the same
// term. Both lead, and commit different entries at one index.
//
// Tests: the simulation (observe.go: leads, after each step); TestE2ReplayingASplitLowersNothing.
func (r *Replica) openRaft() error {
	invariant.Check(r.raft.node == nil, "range %s: the Raft group is opened twice (I1)", r.id)
	s := r.snapshot()
	r.raft.storage = &groupStorage{r: r, log: r.store.log}
	r.raft.pinned = make(map[string]*pinnedSnapshot)
	r.raft.incoming = make(map[string]*incomingSnapshot)
	o := &r.store.opts
	node, err := raft.NewRawNode(&raft.Config{
		ID:                        uint64(r.self),
		ElectionTick:              o.ElectionTicks,
		HeartbeatTick:             o.HeartbeatTicks,
		Storage:                   r.raft.storage,
		Applied:                   uint64(s.applied.Index),
		AsyncStorageWrites:        true,
		MaxSizePerMsg:             o.MaxMessageBytes,
		MaxCommittedSizePerReady:  o.MaxApplyBytes,
		MaxUncommittedEntriesSize: o.MaxUncommittedBytes,
		MaxInflightMsgs:           o.MaxInflightMessages,
		MaxInflightBytes:          o.MaxInflightBytes,
		CheckQuorum:               true,
		PreVote:                   true,
		ReadOnlyOption:            raft.ReadOnlySafe,
		Logger:                    raftLogger{r},
		DisableProposalForwarding: true,
		// The sequencer proposes configuration changes one at a time, and their epoch is checked when they are applied
		// (rule A2). The library's own check is best-effort, and silently replaces a change that it refuses by an empty
		// entry.
		DisableConfChangeValidation: true,
		StepDownOnRemoval:           true,
	})
	if err != nil {
		return fmt.Errorf("raftstore: open range %s: %w", r.id, err)
	}
	r.raft.node = node
	last, err := r.raft.storage.LastIndex()
	if err != nil {
		return err
	}
	r.raft.lastAppended = ids.Index(last)
	r.settledAt.Store(last)
	hs := node.BasicStatus().HardState
	r.raft.logged.term, r.raft.logged.vote = hs.GetTerm(), hs.GetVote()
	if hs.GetTerm() > 0 {
		r.update(func(s *replicaState) { s.term = ids.Term(hs.GetTerm()) })
	}
	return nil
}

// keptInputs bounds the capacity of the input slice that a replica keeps for its next step.
const keptInputs = 8

// drive is one step of the Raft side: it handles all inputs, then everything that Raft has ready.
func (r *Replica) drive() {
	r.inbox.Lock()
	inputs := r.inbox.inputs
	r.inbox.inputs = r.raft.done
	r.inbox.scheduled = false
	r.inbox.ticking = false
	r.inbox.Unlock()
	r.raft.done = nil
	if r.raft.stopped {
		r.discard(inputs)
		return
	}
	defer r.stopOnFailedRead()
	for i := range inputs {
		if r.raft.stopped { // by the previous input
			r.discard(inputs[i:])
			break
		}
		r.input(&inputs[i])
	}
	if cap(inputs) <= keptInputs {
		clear(inputs)
		r.raft.done = inputs[:0]
	}
	for !r.raft.stopped && r.raft.node.HasReady() {
		r.ready()
	}
	if !r.raft.stopped {
		r.raft.reads.advance(r)
		for r.raft.node.HasReady() {
			r.ready()
		}
	}
	if r.raft.ticked && !r.raft.stopped { // after the tick's heartbeats, which may make these messages unnecessary
		r.raft.ticked = false
		r.sendDeferredCommits()
	}
	r.finishReset()
	r.dropUnusedSnapshots()
	r.quiesceLeader()
}

// stopOnFailedRead recovers from the panic by which the Raft library reports that it could not read its log, and stops
// the store. The group may be in any state after the panic: what it had ready is not handed out, and it is not used
// again.
func (r *Replica) stopOnFailedRead() {
	p := recover()
	if p == nil {
		return
	}
	f, ok := p.(failedRead)
	if !ok {
		panic(p)
	}
	r.raft.stopped = true
	r.store.fatal(f.error)
}

// discard handles the inputs of a replica that has stopped: it drops all but functions.
func (r *Replica) discard(inputs []raftInput) {
	for i := range inputs {
		if run := inputs[i].run; run != nil {
			run() // each function checks whether the replica has stopped
		}
	}
}

func (r *Replica) input(in *raftInput) {
	switch {
	case in.message != nil:
		if in.quiescedBy == 0 && r.wakes(in.message) {
			r.wakeFor(in.message)
		}
		r.step(in.message)
		if in.quiescedBy != 0 {
			r.quiesceFollower(in.message, in.quiescedBy, in.incarnation)
		}
	case in.proposal != nil:
		r.wake()
		r.propose(in.proposal)
	case in.generation > 0:
		r.raft.generation = max(r.raft.generation, in.generation)
	case in.tick && !r.raft.quiesced:
		r.tick()
	case in.run != nil:
		in.run()
	}
}

func (r *Replica) step(m *raftpb.Message) {
	if asksForVote(m) && r.boundByLease() {
		return
	}
	m = r.asRetired(m)
	if m.GetType() == raftpb.MsgTimeoutNow {
		if s := r.snapshot(); r.unfit(&s) {
			return // this replica must not lead (rules C4 and O12); the leader tries another successor
		}
		if m.GetTerm() == r.raft.node.BasicStatus().GetTerm() {
			r.store.metrics.transfers.Add(1)
			r.takeOver(m)
		}
	}
	if r.overrules(m) {
		r.store.fatal(fmt.Errorf("range %s: %w", r.id, errOverruled))
		return
	}
	err := r.raft.node.Step(m)
	r.noteLeaderHeard(m)
	if err != nil && !errors.Is(err, raft.ErrStepPeerNotFound) && !errors.Is(err, raft.ErrProposalDropped) {
		r.store.logger.Debug("raft message refused", "range", r.id, "type", m.GetType(), "error", err)
	}
}

// propose proposes an entry to Raft, if this replica still leads in the term in which the entry was evaluated.
func (r *Replica) propose(p *proposal) {
	if p.generation < r.raft.generation {
		return
	}
	st := r.raft.node.BasicStatus()
	if st.RaftState != raft.StateLeader || ids.Term(st.GetTerm()) != p.entry.Term {
		return // roleChanged stops the sequencer, or has done so
	}
	var err error
	if p.entry.Kind != entry.KindBatch {
		r.raft.promptTicks = r.store.opts.ElectionTicks
	}
	if p.entry.Kind == entry.KindReplicas {
		var cc *raftpb.ConfChangeV2
		if cc, err = r.confChange(p); err == nil {
			err = r.raft.node.ProposeConfChange(cc)
		}
	} else {
		err = r.raft.node.Propose(p.data)
	}
	r.store.metrics.propose(len(p.data))
	if err != nil {
		r.resetSequencer(p.generation)
	}
}

// resetSequencer is called after an entry was dropped or refused. No later entry of its generation is proposed, and the
// sequencer starts again once everything in the log is applied (rule A1).
func (r *Replica) resetSequencer(generation uint64) {
	r.raft.generation = max(r.raft.generation, generation+1)
	r.raft.reset = max(r.raft.reset, generation)
}

// finishReset passes a reset on to the sequencer. REQUIRES: Raft has nothing ready, so that lastAppended covers all
// entries that it accepted before.
func (r *Replica) finishReset() {
	if g := r.raft.reset; g > 0 {
		invariant.Check(r.raft.stopped || !r.raft.node.HasReady(),
			"range %s: reset before all entries are appended (A1)", r.id)
		r.raft.reset = 0
		r.seq.reset(g, r.raft.lastAppended)
	}
}

// confChange returns the Raft configuration change of a proposed replica change.
func (r *Replica) confChange(p *proposal) (*raftpb.ConfChangeV2, error) {
	next, _, err := storefmt.DecodeChange(p.entry.Payload)
	if err != nil {
		return nil, err
	}
	s := r.snapshot()
	invariant.Check(next.Epoch.Conf == s.desc.Epoch.Conf+1,
		"range %s: epoch %s is proposed at %s (A2)", r.id, next.Epoch, s.desc.Epoch)
	cc := confChangeBetween(s.desc, next)
	cc.Context = p.data
	return cc, nil
}

// confChangeBetween returns the Raft configuration change that leads from one descriptor of a range to the next. A
// change of one replica is a simple change. Larger ones enter a joint configuration, which is left explicitly
// (leaveJoint).
func confChangeBetween(from, to *topology.Descriptor) *raftpb.ConfChangeV2 {
	cc := &raftpb.ConfChangeV2{}
	if from.Joint() && !to.Joint() {
		return cc // an empty change leaves the joint configuration
	}
	if to.Joint() {
		cc.Transition = raftpb.ConfChangeTransitionJointExplicit.Enum()
	}
	add := func(t raftpb.ConfChangeType, id ids.ReplicaID) {
		cc.Changes = append(cc.Changes, &raftpb.ConfChangeSingle{Type: t.Enum(), NodeId: proto.Uint64(uint64(id))})
	}
	for _, n := range to.Replicas {
		old, ok := from.Replica(n.ID)
		switch {
		case ok && old.Role == n.Role:
		case n.Role == topology.Learner:
			add(raftpb.ConfChangeAddLearnerNode, n.ID)
		case n.Role == topology.VoterOutgoing:
			add(raftpb.ConfChangeRemoveNode, n.ID)
		default:
			add(raftpb.ConfChangeAddNode, n.ID)
		}
	}
	for _, old := range from.Replicas {
		if _, ok := to.Replica(old.ID); !ok {
			add(raftpb.ConfChangeRemoveNode, old.ID)
		}
	}
	return cc
}

// ready hands out what Raft has produced: storage messages go to their queues in the order in which the library gives
// them, messages to other replicas are sent at once.
func (r *Replica) ready() {
	if r.raft.stopped {
		invariant.Fail("range %s: replica %s acts after it has stopped (I11)", r.id, r.self)
	}
	rd := r.raft.node.Ready()
	if rd.SoftState != nil || rd.HardState.GetTerm() != 0 {
		r.roleChanged()
	}
	if c := ids.Index(rd.HardState.GetCommit()); c > 0 {
		r.update(func(s *replicaState) { s.committed = max(s.committed, c) })
	}
	for _, rs := range rd.ReadStates {
		r.raft.reads.confirmed(r, rs)
	}
	var out []*raftpb.Message
	for _, m := range rd.Messages {
		switch m.GetTo() {
		case raft.LocalAppendThread:
			r.append(m)
		case raft.LocalApplyThread:
			r.store.applier.entries(r, m)
		default:
			out = append(out, m)
		}
	}
	r.send(out)
}

// Followers learn of a commit only once the entry is visible on the leaseholder. Otherwise a read on a follower could
// return a write that a later read on the leaseholder, under its lease, does not show yet.
//
// A new commit index gets no message of its own. The next MsgApp with entries carries it, or, if there is none, a
// heartbeat, or else a message at the next tick. This saves a busy range half of its messages, and its followers half of
// their frames in the log.

// withholdCommit limits the commit index in a message to a follower to applied, the index up to which entries are
// visible here. The follower learns of the rest later (deferCommit). A message without entries only announces a commit,
// so withholdCommit returns nil for it, unless a descriptor change was proposed within the last election timeout
// (promptTicks).
func (r *Replica) withholdCommit(m *raftpb.Message, applied ids.Index) *raftpb.Message {
	if r.store.opts.commitAtOnce {
		return m
	}
	t := m.GetType()
	if t != raftpb.MsgApp && t != raftpb.MsgHeartbeat {
		return m
	}
	early := ids.Index(m.GetCommit()) > applied
	if t == raftpb.MsgApp {
		n := len(m.GetEntries())
		delete(r.raft.late, m.GetTo())
		if n == 0 && r.raft.promptTicks == 0 || early {
			r.deferCommit(m)
		}
		if n == 0 && r.raft.promptTicks == 0 {
			return nil
		}
	} else if l := r.raft.late[m.GetTo()]; l != nil && l.GetIndex() <= min(m.GetCommit(), uint64(applied)) {
		// The follower has all entries up to the heartbeat's commit index, so the deferred message would tell it nothing.
		delete(r.raft.late, m.GetTo())
	}
	if !early {
		return m
	}
	// The message is copied, because Raft may still hold it.
	return &raftpb.Message{
		Type: m.Type, To: m.To, From: m.From, Term: m.Term, LogTerm: m.LogTerm, Index: m.Index,
		Entries: m.Entries, Commit: proto.Uint64(uint64(applied)), Context: m.Context,
	}
}

// deferCommit keeps the commit index of a MsgApp for sendDeferredCommits, as a MsgApp without entries that follows the
// last entry of m.
func (r *Replica) deferCommit(m *raftpb.Message) {
	if r.raft.late == nil {
		r.raft.late = make(map[uint64]*raftpb.Message)
	}
	l := &raftpb.Message{Type: m.Type, To: m.To, From: m.From, Term: m.Term, LogTerm: m.LogTerm, Index: m.Index, Commit: m.Commit}
	if n := len(m.GetEntries()); n > 0 {
		last := m.GetEntries()[n-1]
		l.LogTerm, l.Index = last.Term, last.Index
	}
	r.raft.late[m.GetTo()] = l
}

// sendDeferredCommits sends the deferred commit indices up to which entries are visible here by now.
func (r *Replica) sendDeferredCommits() {
	if len(r.raft.late) == 0 {
		return
	}
	applied := r.snapshot().applied.Index
	var out []*raftpb.Message
	for _, to := range slices.Sorted(maps.Keys(r.raft.late)) {
		if m := r.raft.late[to]; ids.Index(m.GetCommit()) <= applied {
			out = append(out, m)
			delete(r.raft.late, to)
		}
	}
	r.sendEnvelopes(out)
}

// roleChanged copies the replica's role and term from Raft to the shared state, and ends what belongs to a former
// leadership. A new leader becomes leaseholder later, once it has applied an entry of its term.
func (r *Replica) roleChanged() {
	st := r.raft.node.BasicStatus()
	term, lead := ids.Term(st.GetTerm()), ids.ReplicaID(st.Lead)
	leads := st.RaftState == raft.StateLeader
	var was, began bool
	r.update(func(s *replicaState) {
		if term < s.term {
			invariant.Fail("range %s: term %d after %d (I1, E2)", r.id, term, s.term)
		}
		if leads && s.desc == nil {
			invariant.Fail("range %s: replica %s leads without a descriptor (E4)", r.id, r.self)
		}
		was = s.isLeader && (!leads || s.term != term)
		began = leads && (!s.isLeader || s.term != term)
		if was || began {
			s.leaseholder = false
		}
		s.term = term
		s.leader = lead
		s.isLeader = leads
		if was || began || !leads {
			s.transferring = false
			s.leaseUntil = 0
			s.leaseVoid = false
		}
		if !leads {
			s.progress = nil
		}
		if !leads || began {
			s.oldest = nil
		}
	})
	if was || began {
		r.raft.transferAttempts = 0
		clear(r.raft.late)
		r.stopServing(term)
	}
	if began {
		r.store.metrics.elections.Add(1)
		r.raft.succession.ledSince = r.store.opts.Monotonic()
		r.maybeBecomeLeaseholder()
	}
}

// stopServing ends all work of a leaseholder up to a term, and answers those who wait for it.
func (r *Replica) stopServing(term ids.Term) {
	r.raft.pendingTransfer.finish(r.notLeaseholder())
	r.raft.merge.finish(r.notLeaseholder())
	r.raft.reads.fail(r.notLeaseholder())
	r.seq.stop(term)
	r.dueQueue.end()
	r.wakeAllWaiters()
	r.closeFeed()
	r.noteLeaseChange()
}

// maybeBecomeLeaseholder makes a leader the leaseholder once it has applied an entry of its own term, and has passed
// the ceiling (rule C12).
func (r *Replica) maybeBecomeLeaseholder() {
	became := false
	var term ids.Term
	r.update(func(s *replicaState) {
		if s.isLeader && !s.leaseholder && !s.gone && s.applied.Term == s.term && !r.unfit(s) && r.passCeiling(s) {
			invariant.Check(s.leaseUntil == 0, "range %s: term %d begins with an earlier lease (D3)", r.id, s.term)
			invariant.Check(r.store.clock.Last() >= s.applied.TS,
				"range %s: the clock is below the log at %s (C3)", r.id, s.applied.TS)
			s.leaseholder = true
			became = true
			term = s.term
		}
	})
	if became {
		r.seq.start(term)
		r.dueQueue.begin()
		r.noteLeaseChange()
		r.raft.reads.kick(r)
	}
}

// send sends Raft's messages to other replicas, without commit indices that the receivers must not know yet.
func (r *Replica) send(msgs []*raftpb.Message) {
	if len(msgs) == 0 {
		return
	}
	applied := r.snapshot().applied.Index
	out := msgs[:0]
	for _, m := range msgs {
		if m.GetType() == raftpb.MsgTimeoutNow {
			r.handOver(m)
		}
		if m = r.withholdCommit(m, applied); m != nil {
			out = append(out, m)
		}
	}
	r.sendEnvelopes(out)
}

// sendEnvelopes wraps messages in envelopes and sends them, one batch to each store.
func (r *Replica) sendEnvelopes(msgs []*raftpb.Message) {
	if len(msgs) == 0 {
		return
	}
	s := r.snapshot()
	for i, m := range msgs {
		if m == nil { // sent with an earlier message to the same replica
			continue
		}
		dest, ok := r.storeOf(&s, ids.ReplicaID(m.GetTo()))
		if !ok {
			continue
		}
		if m.GetType() == raftpb.MsgSnap {
			r.sendSnapshot(&s, dest, m)
			continue
		}
		envelopes := []*locuspb.RaftEnvelope{r.envelope(&s, m, dest)}
		for j, later := range msgs[i+1:] {
			if later != nil && later.GetTo() == m.GetTo() && later.GetType() != raftpb.MsgSnap {
				envelopes, msgs[i+1+j] = append(envelopes, r.envelope(&s, later, dest)), nil
			}
		}
		r.store.opts.Transport.Send(dest, envelopes)
	}
}

// storeOf returns the store of a replica: by the descriptor, or, if the descriptor does not have the replica, by the
// messages that came from it (notePeer).
func (r *Replica) storeOf(s *replicaState, id ids.ReplicaID) (ids.StoreID, bool) {
	if s.desc != nil {
		if rep, ok := s.desc.Replica(id); ok {
			return rep.Store, true
		}
	}
	st, ok := s.peers[id]
	return st, ok
}

func (r *Replica) envelope(s *replicaState, m *raftpb.Message, to ids.StoreID) *locuspb.RaftEnvelope {
	e := &locuspb.RaftEnvelope{
		RangeId: uint64(r.id), FromReplica: uint64(r.self), ToReplica: m.GetTo(),
		FromStore: uint64(r.store.opts.StoreID), ToStore: uint64(to), Message: storefmt.MustMarshal(m),
	}
	if s.desc != nil {
		e.ConfEpoch = s.desc.Epoch.Conf
		switch m.GetType() {
		case raftpb.MsgHeartbeat, raftpb.MsgApp, raftpb.MsgSnap, raftpb.MsgVote, raftpb.MsgPreVote:
			e.Span, e.BoundsEpoch = api.SpanToProto(s.desc.Span), s.desc.Epoch.Bounds
			if m.GetType() == raftpb.MsgHeartbeat {
				e.Measured, e.Replicated = s.measuredToProto(), uint64(r.replicatedIndex(s))
			}
		case raftpb.MsgAppResp:
			e.DroppedKeyspace = r.store.opts.droppedKeyspace(s.desc.Span.Start)
		case raftpb.MsgHeartbeatResp:
			e.Oldest = uint64(r.oldestHere())
			e.DroppedKeyspace = r.store.opts.droppedKeyspace(s.desc.Span.Start)
		}
	}
	return e
}

// tick advances Raft's clock by one tick, and does the replica's periodic work.
func (r *Replica) tick() {
	progress := r.followers() // before Node.Tick, which clears RecentActive once in an election timeout
	if r.mayTick() {
		r.raft.node.Tick()
	}
	r.checkLeaderStore()
	r.tickRetired()
	r.advanceMerge()
	r.raft.promptTicks = max(0, r.raft.promptTicks-1)
	r.raft.ticked = true
	r.logCommit()
	r.raft.reads.tick(r)
	r.renewLease()
	r.campaign()
	st := r.raft.node.BasicStatus()
	if st.RaftState != raft.StateLeader {
		return
	}
	// Raft gives up a transfer after an election timeout. It goes on if no quorum has the whole log by then, as on slow links.
	if st.LeadTransferee == 0 && ids.Index(st.GetCommit()) < r.raft.lastAppended && r.snapshot().transferring {
		r.raft.node.TransferLeader(uint64(r.raft.transferee))
		st = r.raft.node.BasicStatus()
	}
	r.update(func(s *replicaState) {
		s.progress = slices.Clone(progress)
		s.transferring = st.LeadTransferee != 0
		s.lastIndex = r.raft.lastAppended
	})
	r.tickPendingTransfer()
	r.giveUpLeadership()
	r.maybeBecomeLeaseholder()
	if st.LeadTransferee == 0 {
		r.seq.schedule()
	}
	r.leaveJoint()
	r.renewCeiling()
	r.closeWhenIdle()
	r.countQuiesceTicks(progress)
	r.steady.tick(r)
}

// followers returns what a leader knows of the replicas of its group. A replica is active if the leader has heard from
// it within an election timeout. The result is valid until the next call.
func (r *Replica) followers() []ReplicaProgress {
	if r.raft.node.BasicStatus().RaftState != raft.StateLeader {
		clear(r.raft.silent)
		r.raft.unled++
		return nil
	}
	out, heard := r.raft.progress[:0], r.raft.spare
	if heard == nil {
		heard = make(map[ids.ReplicaID]int)
	}
	r.raft.node.WithProgress(func(id uint64, kind raft.ProgressType, pr trackerProgress) {
		rep := ids.ReplicaID(id)
		silent := r.raft.silent[rep] + r.raft.unled + 1
		if pr.RecentActive || rep == r.self {
			silent = 0
		}
		heard[rep] = silent
		out = append(out, ReplicaProgress{
			Replica: rep, Match: ids.Index(pr.Match), Active: silent < r.store.opts.ElectionTicks,
			Snapshotting: pr.State == progressSnapshot, Learner: kind == raft.ProgressTypeLearner,
		})
	})
	clear(r.raft.silent)
	r.raft.spare = r.raft.silent
	r.raft.silent = heard
	r.raft.progress = out
	r.raft.unled = 0
	return out
}

// leaveJoint proposes to leave the range's joint configuration. Raft does not leave it by itself.
func (r *Replica) leaveJoint() {
	s := r.snapshot()
	if !s.leaseholder || s.desc == nil || !s.desc.Joint() || r.raft.leaving {
		return
	}
	if self, _ := s.desc.Replica(r.self); self.Role == topology.VoterOutgoing {
		// A leader does not propose its own removal (see refuseLeaderRemoval), so this one was elected after the change
		// was proposed.
		r.transferToBest(&s)
		return
	}
	r.raft.leaving = true // until the command, which waits in the sequencer's queue behind others, is answered
	r.seq.submit(&command{
		change: &descriptorChange{epoch: s.desc.Epoch, build: leaveJointDescriptor},
		done: func(*locuspb.Response) {
			r.post(raftInput{run: func() { r.raft.leaving = false }})
		},
	})
}

// closeWhenIdle proposes an empty entry that closes its own timestamp when a range has been idle for Options.IdleTicks.
//
// Rule C5: An idle range closes the current time once.
// When a range becomes idle, it writes one entry that closes the current time. Snapshot reads up to that time then need
// no further entry. Only readers make it close later times (rule D12).
//
// Without it: ordinary entries close only the time a second before them, so no follower can serve a read at the last
// write of an idle range. If the entry were repeated, an idle range would write for ever, and never quiesce.
//
// Tests: TestC5IdleRangesCloseThePresentOnce.
func (r *Replica) closeWhenIdle() {
	s := r.snapshot()
	if !s.leaseholder || !r.seq.idle() || s.applied.Closed >= s.applied.TS {
		r.raft.idleTicks = 0
		return
	}
	r.raft.idleTicks++
	if r.raft.idleTicks < r.store.opts.IdleTicks {
		return
	}
	r.raft.idleTicks = 0
	r.seq.submit(&command{closeNow: true, done: func(*locuspb.Response) {}})
}

// append hands a storage message to the log writer, unless it only raises the commit index. Each write to the log has
// that index, so it goes with the next entry, or at the next tick if there is none (logCommit): a put by a single client
// takes three frames instead of four. A crash loses no more by it than a loss of power does anyway, because such a frame
// is not synced (rule E3).
func (r *Replica) append(m *raftpb.Message) {
	onlyCommit := len(m.GetEntries()) == 0 && len(m.GetResponses()) == 0 && m.GetSnapshot() == nil &&
		m.GetTerm() == r.raft.logged.term && m.GetVote() == r.raft.logged.vote
	r.raft.commitWaits = 0
	if onlyCommit && !r.raft.quiesced {
		r.raft.commitWaits = ids.Index(m.GetCommit())
		return
	}
	if m.GetTerm() != 0 {
		if l := r.raft.logged; m.GetTerm() < l.term || m.GetTerm() == l.term && l.vote != 0 && m.GetVote() != l.vote {
			invariant.Fail("range %s: a vote for %d in term %d after one for %d in term %d (I1)",
				r.id, m.GetVote(), m.GetTerm(), l.vote, l.term)
		}
		r.raft.logged.term, r.raft.logged.vote = m.GetTerm(), m.GetVote()
	}
	r.appendNow(m)
}

// logCommit writes a commit index to the log that has waited for the next entry. Raft's own may be higher by now, and
// beyond the entries that were passed to the log writer.
func (r *Replica) logCommit() {
	if r.raft.commitWaits != 0 && !r.raft.ingesting && !r.raft.stopped {
		if r.raft.commitWaits > r.raft.lastAppended {
			invariant.Fail("range %s: commit index %d in a log that ends at %d (E3)",
				r.id, r.raft.commitWaits, r.raft.lastAppended)
		}
		r.store.logWriter.append(&appendTask{r: r, write: raftlog.Write{Group: r.id, Commit: r.raft.commitWaits}})
		r.raft.commitWaits = 0
	}
}

// appendNow hands a storage message to the log writer. While a snapshot of the group is being ingested, the message waits,
// because a group's appends must be done in order.
func (r *Replica) appendNow(m *raftpb.Message) {
	t := &appendTask{r: r, responses: m.GetResponses(), snapshot: m.GetSnapshot()}
	t.write = raftlog.Write{Group: r.id, Entries: m.GetEntries()}
	r.noteAppend(m.GetEntries(), t.snapshot)
	if m.GetTerm() != 0 || m.GetVote() != 0 || m.GetCommit() != 0 {
		t.write.HardState = &raftpb.HardState{Term: m.Term, Vote: m.Vote, Commit: m.Commit}
	}
	t.write.Commit = ids.Index(r.raft.node.BasicStatus().GetCommit())
	if t.snapshot != nil {
		r.raft.restored = max(r.raft.restored, ids.Index(t.snapshot.GetMetadata().GetIndex()))
		r.raft.lastAppended = max(r.raft.lastAppended, r.raft.restored)
	}
	if n := len(m.GetEntries()); n > 0 {
		if first := ids.Index(m.GetEntries()[0].GetIndex()); first > r.raft.lastAppended+1 || first <= r.raft.restored {
			invariant.Fail("range %s: entry %d is appended to a log from %d to %d (I9)",
				r.id, first, r.raft.restored, r.raft.lastAppended)
		}
		r.raft.lastAppended = ids.Index(m.GetEntries()[n-1].GetIndex())
	}
	if t.write.Commit > r.raft.lastAppended {
		invariant.Fail("range %s: commit index %d in a log that ends at %d (E3)",
			r.id, t.write.Commit, r.raft.lastAppended)
	}
	if r.raft.ingesting {
		r.raft.blocked = append(r.raft.blocked, t)
		return
	}
	if t.snapshot != nil && len(t.snapshot.GetData()) > 0 {
		r.raft.ingesting = true
		r.startIngest(t)
		return
	}
	r.store.logWriter.append(t)
}

// ingestDone hands over the appends that have waited for the end of an ingest, up to the next snapshot.
func (r *Replica) ingestDone() {
	if r.raft.stopped {
		return
	}
	invariant.Check(r.raft.ingesting, "range %s: appends did not wait for an ingest (E4)", r.id)
	r.raft.ingesting = false
	r.raft.reads.release(r, r.snapshot().applied.Index)
	blocked := r.raft.blocked
	r.raft.blocked = nil
	for i, t := range blocked {
		if t.snapshot != nil && len(t.snapshot.GetData()) > 0 {
			r.raft.ingesting = true
			r.raft.blocked = blocked[i+1:]
			r.startIngest(t)
			return
		}
		r.store.logWriter.append(t)
	}
}

// deliver passes on the responses to a storage message: to other replicas, and to this replica's own Raft group. last
// is that of hand.
func (r *Replica) deliver(responses []*raftpb.Message, last bool) {
	out := make([]*raftpb.Message, 0, len(responses))
	for _, m := range responses {
		if m.GetTo() != uint64(r.self) {
			out = append(out, m)
		}
	}
	r.send(out)
	for _, m := range responses {
		if m.GetTo() == uint64(r.self) {
			r.hand(raftInput{message: m}, last)
		}
	}
}
