package raftstore

import (
	"math"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/topology"
	"github.com/locuskv/locus/raftstore/internal/entry"
	"github.com/locuskv/locus/raftstore/internal/storefmt"
)

// A range may still need the vote of a replica that it has removed, as long as the other replicas may not know of the
// removal. Raft uses the configuration that a replica has applied. A replica applies only what it knows to be
// committed, and a crash may make it forget that.
//
// Without that vote, the loss of one disk can be the loss of a range. Say the range goes from {a, b, c} to {b, c, d},
// and c's disk is lost. a leads, commits the entry that leaves the joint configuration with b and d, applies it, and
// destroys itself. b and d have the entry, but were not told that it is committed. Each of them needs two votes of
// {a, b, c} to lead, and only b is left to give one.
//
// So a replica that has applied its own removal is *retired*: it continues to append and to vote, serves no requests,
// and periodically asks the other replicas whether it may go. They let it go once the removal is *settled*: they have
// applied an entry that was evaluated after its leaseholder had applied the removal. A majority of the remaining
// replicas has that entry in its log, and in the same frame a commit index that covers the removal (rule E3), so none
// of them forgets it.

// replicaChange is what this replica knows about the last change of the range's replicas.
type replicaChange struct {
	// settled: replicas that are not in the descriptor are not needed any more.
	settled bool
	// settling: an entry that will settle the change is queued or in flight.
	settling bool
}

// lastChangeOf derives from an applied state whether the last replica change is settled. A replica change closes a
// timestamp below its own. So if the last accepted entry has closed its own timestamp, it was not a replica change, and
// settles whatever came before it. Otherwise the answer is not known, and closeWhenIdle will propose such an entry.
func lastChangeOf(st storefmt.AppliedState) replicaChange {
	return replicaChange{settled: st.Closed >= st.TS}
}

// applied is called after an accepted entry was applied. Descriptor changes go alone (rule A2), so any entry behind one
// was evaluated after the change was applied.
func (c *replicaChange) applied(kind entry.Kind) { c.settled = kind != entry.KindReplicas }

// retired reports whether the range has removed this replica, according to the descriptor that the replica has applied.
func (r *Replica) retired(d *topology.Descriptor) bool {
	if d == nil {
		return false
	}
	_, ok := d.Replica(r.self)
	return !ok
}

// asRetired returns a message as this replica has to take it if it is retired. A retired replica may have the last
// entries of a lost leader that no other replica has. Because of them Raft would refuse its vote to all others, and
// nobody could lead. So it votes as if its log ended with its last applied entry. That is safe: whatever is committed
// behind the removal is on a majority of the remaining replicas, which the candidate needs as well.
func (r *Replica) asRetired(m *raftpb.Message) *raftpb.Message {
	if t := m.GetType(); t != raftpb.MsgVote && t != raftpb.MsgPreVote {
		return m
	}
	s := r.snapshot()
	if !r.retired(s.desc) {
		return m
	}
	last, term := s.applied.Index, s.applied.Term
	if l := ids.Term(m.GetLogTerm()); l < term || l == term && ids.Index(m.GetIndex()) < last {
		return m
	}
	// The Raft library compares the candidate's last entry with that of this replica, and uses it for nothing else.
	return &raftpb.Message{
		Type: m.Type, To: m.To, From: m.From, Term: m.Term, Context: m.Context,
		LogTerm: m.Term, Index: proto.Uint64(math.MaxUint64),
	}
}

// removalQueryTicks is the number of ticks after which a retired replica asks again whether it may go.
const removalQueryTicks = 5

// queryMembership asks the other replicas whether this one still belongs to the range.
func (r *Replica) queryMembership(s *replicaState) {
	for _, rep := range s.desc.Replicas {
		if rep.ID == r.self {
			continue
		}
		r.store.opts.Transport.Send(rep.Store, []*locuspb.RaftEnvelope{{
			RangeId: uint64(r.id), FromReplica: uint64(r.self), ToReplica: uint64(rep.ID),
			FromStore: uint64(r.store.opts.StoreID), ToStore: uint64(rep.Store), ConfEpoch: s.desc.Epoch.Conf, Asks: true,
		}})
	}
}

// tickRetired makes a retired replica ask whether it may go, every removalQueryTicks. A learner without a leader asks
// too. It may have forgotten in a crash that it was removed, and it can't campaign, by which a voter would be told.
func (r *Replica) tickRetired() {
	s := r.snapshot()
	if s.desc == nil {
		return
	}
	self, belongs := s.desc.Replica(r.self)
	if belongs && (self.Role != topology.Learner || s.leader != 0) {
		return
	}
	r.raft.retiredTicks++
	if r.raft.retiredTicks%removalQueryTicks == 1 {
		r.queryMembership(&s)
	}
}

// answerMembershipQuery answers a replica that asks whether it still belongs to the range. If it does, the leader sends
// it a heartbeat, even if the leader is quiesced.
func (s *Store) answerMembershipQuery(env *locuspb.RaftEnvelope) {
	r := s.replica(ids.RangeID(env.RangeId))
	if r == nil || uint64(r.self) != env.ToReplica || env.ToStore != uint64(s.opts.StoreID) {
		return
	}
	s.checkSender(r, env)
	st := r.snapshot()
	if st.desc == nil || !st.isLeader {
		return
	}
	switch _, member := st.desc.Replica(ids.ReplicaID(env.FromReplica)); {
	case member && env.Oldest != 0: // the follower reports stale reads (rule D12), or a lock in its way (rule T34)
		r.seq.hurry(hlc.Timestamp(env.Oldest))
		r.steady.noteStale(r, &st, hlc.Timestamp(env.Oldest))
	case member:
		r.post(raftInput{run: func() { r.repeatQuiesce(ids.ReplicaID(env.FromReplica)) }})
	}
}

// checkSender tells the sender of a message that its replica was removed, if the descriptor that was applied here does
// not have that replica: ids are never used twice (Invariant: I11). If the removed replica may still be needed, the
// leaseholder first proposes an entry that settles its removal.
func (s *Store) checkSender(r *Replica, env *locuspb.RaftEnvelope) {
	st := r.snapshot()
	from := ids.ReplicaID(env.FromReplica)
	if st.desc == nil || env.ConfEpoch > st.desc.Epoch.Conf || r.retired(st.desc) {
		return
	}
	if _, ok := st.desc.Replica(from); ok || from >= st.desc.NextReplica {
		return
	}
	if !st.change.settled {
		r.settle(func() { s.checkSender(r, env) })
		return
	}
	s.opts.Transport.Send(ids.StoreID(env.FromStore), []*locuspb.RaftEnvelope{{
		RangeId: env.RangeId, FromReplica: uint64(r.self), ToReplica: env.FromReplica,
		FromStore: uint64(s.opts.StoreID), ToStore: env.FromStore, Gone: true, ConfEpoch: st.desc.Epoch.Conf,
	}})
}

// settle makes the leaseholder propose an entry behind the last replica change, unless one is on its way already. If it
// proposes one, it calls the callback after that entry has settled the change.
func (r *Replica) settle(then func()) {
	begin := false
	r.update(func(s *replicaState) {
		begin = s.leaseholder && !s.change.settled && !s.change.settling
		s.change.settling = s.change.settling || begin
	})
	if !begin {
		return
	}
	r.seq.submit(&command{closeNow: true, done: func(*locuspb.Response) {
		settled := false
		r.update(func(s *replicaState) { s.change.settling, settled = false, s.change.settled })
		if settled {
			then()
		}
	}})
}

// removeGoneReplica destroys this store's replica of a range after another replica has confirmed that it was removed
// and is not needed any more.
func (s *Store) removeGoneReplica(env *locuspb.RaftEnvelope) {
	r := s.replica(ids.RangeID(env.RangeId))
	if r == nil || uint64(r.self) != env.ToReplica || env.ToStore != uint64(s.opts.StoreID) {
		return
	}
	if st := r.snapshot(); st.desc != nil && !r.retired(st.desc) && st.desc.Epoch.Conf >= env.ConfEpoch {
		return
	}
	s.RemoveReplica(r.id, r.self+1)
}
