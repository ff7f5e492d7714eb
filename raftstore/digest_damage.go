package raftstore

import (
	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/ids"
)

// A replica whose state differs from that of a majority of the voters is marked as damaged, until the placement driver
// has replaced it. The mark is in memory only. The ranges of a store that has restarted are the first to be checked
// again.
//
// Rule O12: A damaged replica serves nothing but may win an election.
// It does not become the leaseholder, serve reads or send snapshots, and both sides of a split keep the mark. Its log
// is as good as any, so it goes on appending and voting. Unlike a replica with a wrong clock, it also campaigns. If it
// becomes the Raft leader, it brings another voter up to date and transfers its leadership to that one. It keeps its
// log up to the limit for one range, whatever the store's budget and the leader's reports, unless the disk is nearly
// full. A follower that needs a snapshot has to wait for an undamaged leader.
//
// Without it: A leads, B lags, and C is damaged but has the whole log. When A fails, B cannot win against C's longer
// log and C does not campaign, so the range is unavailable until A returns.
//
// Tests: TestO12ADamagedReplicaServesNothing, TestO12ADamagedReplicaHasTheLongestLog,
// TestO12ADamagedReplicaKeepsItsLog, TestO12ASplitKeepsTheMark; the simulation (storesim/lostkeys.go).

// unfit says whether this replica must not be the leaseholder, and has to give up leadership.
func (r *Replica) unfit(s *replicaState) bool { return s.damaged || r.fenced(s.desc) }

// reportsDamage says whether a follower has told this leader that it is damaged.
func (s *replicaState) reportsDamage(id ids.ReplicaID) bool { return s.oldest[id] == noHistory }

// damagedError is the answer of a damaged replica to a read. It sends the client to the leaseholder.
func (r *Replica) damagedError(s *replicaState) error {
	e := &api.NotLeaseholderError{Range: r.id, Routes: []api.Route{s.route()}}
	if lead, ok := s.desc.Replica(s.leader); ok && !s.isLeader {
		e.Leaseholder = lead.Store
	}
	return e
}

// markDamaged marks the replica, which a check has found damaged within some bounds as of a timestamp. When done is
// called with nil, no read begins here any more. The mark is refused if the check was about other data than the replica
// has: the range was split since, or a snapshot has replaced the data.
func (r *Replica) markDamaged(bounds uint64, ts hlc.Timestamp, done func(error)) {
	r.post(raftInput{run: func() {
		var err error
		var before replicaState
		r.update(func(s *replicaState) {
			before = *s
			switch {
			case r.raft.stopped || s.gone || s.desc == nil:
				err = &api.RangeNotFoundError{Range: r.id}
			case s.desc.Epoch.Bounds != bounds:
				err = &api.EpochMismatchError{Range: r.id}
			case s.ingesting || r.history.Oldest() > ts:
				err = &api.RetryError{Reason: "a snapshot has replaced the replica's data"}
			default:
				s.damaged, s.leaseholder = true, false
			}
		})
		if err == nil && !before.damaged {
			r.store.reindex(r)
			r.withdraw(&before)
		}
		done(err)
	}})
}

// withdraw ends the work of a replica that was just marked as damaged. s is its state before that.
func (r *Replica) withdraw(s *replicaState) {
	r.store.logger.Error("this store's replica differs from the majority: it serves no requests until it is replaced", "range", r.id, "replica", r.self)
	if !s.isLeader {
		r.queryMembership(s) // a quiesced leader answers with a heartbeat, and the response tells it of the damage
		return
	}
	r.stopServing(s.term)
	r.giveUpLeadership()
}

// Damaged returns this store's replicas that are marked as damaged, ordered by range id.
func (s *Store) Damaged() []*locuspb.DamagedReplica {
	var out []*locuspb.DamagedReplica
	for _, r := range s.replicasOf(s.damaged.Members()) {
		r.mu.RLock()
		if st := &r.mu.state; st.damaged && !st.gone && !r.retired(st.desc) {
			out = append(out, &locuspb.DamagedReplica{RangeId: uint64(r.id), ReplicaId: uint64(r.self)})
		}
		r.mu.RUnlock()
	}
	return out
}
