package raftstore

import (
	"errors"
	"slices"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/raftstore/internal/storefmt"
)

// errOlderCopy is why a store stops whose leader knows that it had more entries.
var errOlderCopy = errors.New("the log lacks entries that this node has acknowledged: its data directory is an older copy, or the disk has lost " +
	"synced data; start the node with an empty directory and --join")

// errOverruled is why a store stops whose leader lacks entries that were committed. It has to: the Raft library takes such
// a leader's entries for known ones, so the replicas would differ for good, and nobody would hear of the loss.
var errOverruled = errors.New("the cluster has lost acknowledged writes, which this node still has: the others elected a leader without them, " +
	"because one was started from an older copy of its data directory, or has lost synced data. Nothing is deleted here. " +
	"To continue without those writes, start this node with an empty directory and --join")

// overrules reports whether a message from the range's leader shows that entries which were committed and applied here are
// not in the leader's log. Every leader has all committed entries as long as no disk forgets what was synced.
func (r *Replica) overrules(m *raftpb.Message) bool {
	t := m.GetType()
	if t != raftpb.MsgApp && t != raftpb.MsgSnap {
		return false
	}
	r.mu.RLock()
	applied := r.mu.state.applied
	r.mu.RUnlock()
	if t == raftpb.MsgSnap {
		at := m.GetSnapshot().GetMetadata()
		return r.contradicts(m, &applied, at.GetIndex(), at.GetTerm())
	}
	if ids.Index(m.GetIndex()) > applied.Index {
		return false // as nearly always
	}
	if r.contradicts(m, &applied, m.GetIndex(), m.GetLogTerm()) {
		return true
	}
	return slices.ContainsFunc(m.GetEntries(), func(e *raftpb.Entry) bool {
		return r.contradicts(m, &applied, e.GetIndex(), e.GetTerm())
	})
}

// contradicts reports whether an entry of the sender's log has another term than the one that was applied here. The terms
// of a log never fall, so where the entry is not in the log any more, a term above that of the last applied one proves it.
func (r *Replica) contradicts(m *raftpb.Message, applied *storefmt.AppliedState, index, term uint64) bool {
	if ids.Index(index) > applied.Index || m.GetTerm() < r.raft.node.BasicStatus().GetTerm() {
		return false // messages of a former leader may come late, and are ignored
	}
	if own, err := r.store.log.Term(r.id, ids.Index(index)); err == nil {
		return uint64(own) != term
	}
	return ids.Term(term) > applied.Term
}
