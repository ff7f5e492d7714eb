package raftstore

import (
	"errors"
	"maps"
	"time"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/base/invariant"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/raftstore/internal/storefmt"
	"github.com/locuskv/locus/raftstore/raftlog"
)

// Rule E8: Epochs are checked on requests but not on Raft messages.
// The epoch is checked when a request arrives, when it is evaluated, when its entry is applied, and after a read has
// waited. Raft messages are never checked, because a lagging replica needs messages from newer epochs to catch up.
//
// Without it: a follower that has missed a split drops all messages of the new epoch, including the one with the split,
// and never catches up. Or a put that was queued before a split writes a key of the new range.
//
// Also enforced in store_requests.go (checkCommand), eval_batch.go (checkRoute), apply.go (plan) and read.go
// (servable).
//
// Tests: TestE8LaggingReplicasLearnFromNewEpochs; TestA1…, TestA2…, TestD1….

// HandleRaft handles messages from another store. It checks their range, replica ids and tombstones, and never an
// epoch.
func (s *Store) HandleRaft(from ids.StoreID, envs []*locuspb.RaftEnvelope) {
	if s.Excluded(from) {
		return
	}
	now := s.opts.Monotonic()
	s.liveness.Heard(from, 0, now)
	for _, env := range envs {
		if env.Incarnation != 0 {
			s.liveness.Heard(from, env.Incarnation, now)
		}
		for _, store := range env.Unheard {
			s.liveness.Reported(ids.StoreID(store), now)
		}
		if env.Probe != nil {
			s.liveness.Promised(from, time.Duration(env.LivenessMs)*time.Millisecond, env.Incarnation != 0)
			s.heardProbe(from, env.Probe)
			continue
		}
		if env.Incarnation != 0 && env.RangeId == 0 {
			continue
		}
		if env.Gone {
			s.removeGoneReplica(env)
			continue
		}
		if env.MergePromise != 0 {
			s.heardPromise(from, env)
			continue
		}
		if env.Asks {
			s.answerMembershipQuery(env)
			continue
		}
		m, err := decodeMessage(env.Message)
		if err != nil || !isPeerMessage(m.GetType()) || m.GetFrom() == 0 || m.GetTo() != env.ToReplica || m.GetFrom() != env.FromReplica || badContext(m) {
			s.logger.Warn("raft message refused", "from", from, "range", env.RangeId, "type", m.GetType(), "error", err)
			continue
		}
		if len(m.GetEntries()) > 0 && !s.flow.acceptEntries(len(env.Message), s.opts.Flow.BacklogBytes) {
			continue
		}
		r, err := s.receiver(env, mayCreateReplica(m.GetType()))
		if err != nil {
			if _, overlaps := errors.AsType[*api.RetryError](err); overlaps {
				s.removeEndedBy(env)
				if m.GetType() == raftpb.MsgHeartbeat {
					s.early.keep(ids.RangeID(env.RangeId), m)
				}
			}
			// The sender may be a replica that was removed long ago and that writes to a replica which is gone as well.
			// The current replica of the range must tell it of its removal. Otherwise it keeps its span, and its store
			// can't get another replica there.
			if r := s.replica(ids.RangeID(env.RangeId)); r != nil {
				s.checkSender(r, env)
			}
			continue
		}
		s.checkSender(r, env)
		if env.DroppedKeyspace != 0 {
			r.dropped.note(&s.opts, ids.KeyspaceID(env.DroppedKeyspace))
		}
		if env.Oldest != 0 {
			r.update(func(st *replicaState) { st.noteOldest(env) })
		}
		if env.Measured != nil {
			r.update(func(st *replicaState) { st.noteMeasured(env.Measured) })
			s.checkpoints.changed.Put(r.id, true)
		}
		if m.GetType() == raftpb.MsgHeartbeat {
			s.logs.noteReplicated(r.id, ids.Index(env.Replicated))
		}
		in := raftInput{message: m}
		if env.Quiet && m.GetType() == raftpb.MsgHeartbeat {
			in.quiescedBy, in.incarnation = from, env.Incarnation
		}
		r.hand(in, len(envs) == 1)
	}
}

// isPeerMessage reports whether replicas send messages of a type to each other in the message stream. The library would
// handle any other type as if it came from the replica itself: a proposal from outside, empty or forged, would stop
// every replica.
func isPeerMessage(t raftpb.MessageType) bool {
	switch t {
	case raftpb.MsgApp, raftpb.MsgAppResp, raftpb.MsgHeartbeat, raftpb.MsgHeartbeatResp, raftpb.MsgTimeoutNow,
		raftpb.MsgVote, raftpb.MsgVoteResp, raftpb.MsgPreVote, raftpb.MsgPreVoteResp:
		return true
	}
	return false
}

// badContext reports whether a heartbeat or its response has a context of a wrong length. Raft reads 8 bytes from the
// context of a response and panics if there are fewer.
func badContext(m *raftpb.Message) bool {
	t := m.GetType()
	return (t == raftpb.MsgHeartbeat || t == raftpb.MsgHeartbeatResp) && len(m.GetContext()) != 0 && len(m.GetContext()) != 8
}

func decodeMessage(b []byte) (*raftpb.Message, error) {
	m := &raftpb.Message{}
	if err := proto.Unmarshal(b, m); err != nil {
		return nil, &api.InvalidArgumentError{Reason: "not a raft message: " + err.Error()}
	}
	return m, nil
}

// mayCreateReplica reports whether a message may create the replica that it is addressed to. Messages of leaders and of
// candidates may.
//
// Candidates need this for the children of splits. A store has no replica of the child while its replica of the parent
// lags, or if a snapshot took the parent's replica past the split. If the disk of another voter is lost, the child may
// need the vote of this store to elect a leader.
//
// The vote is safe. The new replica has never voted nor stored an entry, so it is equivalent to a voter with an empty
// log. A candidate can't be two configuration changes behind and win with this vote: the second change needs a majority
// of the first configuration, so either the candidate or this voter took part in it, and learned with it that the first
// change was committed (rule E3). Voters that no split created were learners on this store before, and a replica that
// was removed has left a tombstone.
func mayCreateReplica(t raftpb.MessageType) bool {
	switch t {
	case raftpb.MsgHeartbeat, raftpb.MsgApp, raftpb.MsgVote, raftpb.MsgPreVote:
		return true
	}
	return false
}

// receiver returns the replica that an envelope is addressed to. If the store has none, the message may create one, and
// the span is free, it creates an uninitialized replica. That can vote and receive a snapshot, and nothing else.
func (s *Store) receiver(env *locuspb.RaftEnvelope, creates bool) (*Replica, error) {
	id, self := ids.RangeID(env.RangeId), ids.ReplicaID(env.ToReplica)
	gone := func() (*Replica, error) { return nil, &api.RangeNotFoundError{Range: id} }
	if id == 0 || self == 0 || env.ToStore != uint64(s.opts.StoreID) || s.stopped() || s.Excluded(ids.StoreID(env.FromStore)) {
		return gone()
	}
	s.mu.Lock()
	r := s.mu.replicas[id]
	switch {
	case r == nil && s.mu.tombstones[id] > self:
		s.mu.Unlock()
		return gone()
	case r != nil && r.self != self:
		s.mu.Unlock()
		if r.self < self {
			// The range has given this store a newer replica, so the one here was removed.
			s.RemoveReplica(id, self)
		}
		return gone()
	case r != nil:
		s.mu.Unlock()
		r.update(func(st *replicaState) { st.notePeer(env) })
		if r.snapshot().gone {
			return gone()
		}
		return r, nil
	}
	defer s.mu.Unlock()
	_, wiping := s.mu.wiping[id]
	_, dormant := s.mu.dormant[id]
	if !creates || env.Span == nil || wiping || dormant {
		return gone()
	}
	if g, ok := s.log.Group(id); ok {
		if m, err := storefmt.DecodeGroupMeta(g.Meta); err == nil && m.Replica > self {
			// The message is late. Creating its replica would delete the votes of the newer one.
			return gone()
		}
	}
	span := api.SpanFromProto(env.Span)
	if other, ok := s.overlapLocked(id, span); ok {
		return nil, &api.RetryError{Reason: "the span overlaps range " + other.String() + " on this store"}
	}
	return s.createLocked(id, self, span, env), nil
}

// createLocked creates an uninitialized replica. If the log has state of an older replica of the range, that is deleted
// first. State of this same replica is kept.
func (s *Store) createLocked(id ids.RangeID, self ids.ReplicaID, span keys.Span, env *locuspb.RaftEnvelope) *Replica {
	invariant.Check(self >= s.mu.tombstones[id], "range %s: the removed replica %s is created again (I11)", id, self)
	r := newReplica(s, id, self)
	r.mu.state.reserved, r.mu.state.reservedBounds = span, env.BoundsEpoch
	r.mu.state.notePeer(env)
	s.setReplicaLocked(id, r)
	var b raftlog.Batch
	meta := storefmt.GroupMeta{Replica: self}
	keep := false
	if g, ok := s.log.Group(id); ok {
		old, err := storefmt.DecodeGroupMeta(g.Meta)
		keep = err == nil && old.Replica == self
		if keep && g.Before.Index != 0 {
			s.fatal(&CorruptStoreError{Range: id, Reason: "the log has entries of the range, but the engine has no data"})
		}
		if !keep {
			b.Groups = append(b.Groups, raftlog.Write{Group: id, Destroy: true})
		}
	}
	if !keep {
		b.Groups = append(b.Groups, raftlog.Write{Group: id, Create: &raftlog.Create{Meta: meta.Encode()}})
	}
	s.logWriter.append(&appendTask{extra: b, durable: func() { r.start(false) }})
	return r
}

// maxPeers bounds replicaState.peers.
const maxPeers = 64

// notePeer records the store of a replica that sent a message, if the descriptor does not have that replica: there is
// no descriptor yet, or it is too old to list the current leader.
func (st *replicaState) notePeer(env *locuspb.RaftEnvelope) {
	from, store := ids.ReplicaID(env.FromReplica), ids.StoreID(env.FromStore)
	if st.peers[from] == store || len(st.peers) >= maxPeers {
		return
	}
	if st.desc != nil {
		if _, ok := st.desc.Replica(from); ok {
			return
		}
	}
	// A new map, because copies of the state share the old one.
	peers := make(map[ids.ReplicaID]ids.StoreID, len(st.peers)+1)
	maps.Copy(peers, st.peers)
	peers[from] = store
	st.peers = peers
}
