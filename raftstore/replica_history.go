package raftstore

import (
	"cmp"
	"fmt"
	"time"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/topology"
)

// Followers report to their leader, with their responses to heartbeats, how far back they can be read, so that the
// leaseholder does not remove the last replica that has the range's history (rule C9, in package retention).
//
// That rule exempts a replica that is not heard, because nobody can read it and repair must not wait, and one on a disk
// that is nearly full (Operator.repair), because the range takes no puts as long as it is there. A damaged replica
// shows its history to nobody, so it reports that it has none (rule O13).

// noHistory is the oldest readable timestamp of a damaged replica.
const noHistory = hlc.Max

// oldestHere returns the oldest timestamp at which this replica can be read; 0 if that is not known or about to change.
func (r *Replica) oldestHere() hlc.Timestamp {
	r.mu.RLock()
	defer r.mu.RUnlock()
	if s := &r.mu.state; s.desc == nil || s.ingesting || r.history == nil {
		return 0
	}
	if r.mu.state.damaged {
		return noHistory
	}
	return max(r.history.Oldest(), 1)
}

// noteOldest records the oldest readable timestamp that a follower has reported. It never decreases for a replica, so
// messages may arrive out of order. The exception is noHistory: a restart or a snapshot takes the mark of damage away.
func (st *replicaState) noteOldest(env *locuspb.RaftEnvelope) {
	from, oldest := ids.ReplicaID(env.FromReplica), hlc.Timestamp(env.Oldest)
	known := st.oldest[from]
	if !st.isLeader || st.desc == nil || known == oldest || known > oldest && known != noHistory {
		return
	}
	if _, ok := st.desc.Replica(from); !ok {
		return
	}
	// A new map, because copies of the state share the old one.
	reported := make(map[ids.ReplicaID]hlc.Timestamp, len(st.desc.Replicas))
	for id, ts := range st.oldest {
		if _, ok := st.desc.Replica(id); ok {
			reported[id] = ts
		}
	}
	reported[from] = oldest
	st.oldest = reported
}

// heard reports whether the leader has heard a replica within an election timeout, and whether the replica is waiting
// for a snapshot. A leader that was just elected has no such information yet: then known is false.
func (st *replicaState) heard(id ids.ReplicaID) (active, restoring, known bool) {
	for _, p := range st.progress {
		if p.Replica == id {
			return p.Active, p.Snapshotting, true
		}
	}
	return false, false, false
}

// refuseHistoryLoss wraps build so that it refuses changes after which no replica can be read as far back, within the
// retention window, as one that is removed. The replica `replaced`, unless it is 0, counts as removed (rule L41).
// REQUIRES: build runs on the leaseholder.
func (r *Replica) refuseHistoryLoss(build buildFunc, replaced ids.ReplicaID) buildFunc {
	return func(d *topology.Descriptor) (*topology.Descriptor, *topology.Descriptor, error) {
		left, right, err := build(d)
		if err == nil && right == nil {
			err = r.checkHistory(d, left, replaced)
		}
		if err != nil {
			return nil, nil, err
		}
		return left, right, nil
	}
}

// checkHistory returns an error if the change from one descriptor to another would lose history. For each replica it
// uses the later one of the replica's oldest readable timestamp and the start of the window.
func (r *Replica) checkHistory(from, to *topology.Descriptor, replaced ids.ReplicaID) error {
	s, own := r.snapshot(), r.oldestHere()
	// The last survey of the frontiers may be older than this replica.
	frontiers, err := r.store.frontiers(from.Span)
	slowest, failed := r.slowestJob(frontiers)
	if err := cmp.Or(err, failed); err != nil {
		return r.store.failRead(err)
	}
	start := min(r.store.oldestWanted(), cmp.Or(slowest.done, hlc.Max))
	kept := hlc.Max
	lost := hlc.Max
	victim := topology.Replica{}
	for _, rep := range from.Replicas {
		oldest := s.oldest[rep.ID]
		if rep.ID == r.self {
			oldest = own
		}
		active, restoring, known := s.heard(rep.ID)
		if next, stays := to.Replica(rep.ID); stays && next.Role != topology.VoterOutgoing && rep.ID != replaced {
			if oldest != 0 && (rep.ID == r.self || active && !restoring) {
				kept = min(kept, max(oldest, start))
			}
			continue
		}
		if reach := max(oldest, start); (active || !known) && reach < lost {
			lost, victim = reach, rep
		}
	}
	if kept <= lost {
		return nil
	}
	if slowest.done != 0 && slowest.done < kept && kept != noHistory {
		return &api.RetryError{Reason: fmt.Sprintf("only the replica on %s has the unread changes of the job %q", victim.Store, slowest.job)}
	}
	return &api.RetryError{Reason: r.store.historyRefusal(victim.Store, kept)}
}

// historyRefusal says why the replica on a store must stay, and until when. kept is the oldest timestamp at which the
// other replicas can be read. The refusal ends once that is outside of the retention window and no older timestamp is
// held.
func (s *Store) historyRefusal(store ids.StoreID, kept hlc.Timestamp) string {
	reason := fmt.Sprintf("no other replica can be read as far back as the one on %s", store)
	if kept == noHistory {
		return reason // no replica that stays has told how far back it can be read
	}
	now, until := s.clock.Wall(), kept.Add(s.opts.Retention)
	if held := s.holds.HeldBelow(kept); held == hlc.Max {
		return reason + ", which a sink or a continuous backup needs"
	} else if held > max(until, now) {
		until, reason = held, reason+", which a hold needs"
	}
	layout := "15:04:05 UTC"
	if until.Sub(now) > 12*time.Hour {
		layout = "2006-01-02 " + layout
	}
	// The time is rounded up, so that the refusal has ended by then.
	return "until " + until.AddMillis(999).Time().UTC().Format(layout) + " " + reason
}
