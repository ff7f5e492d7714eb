package raftstore

import (
	"fmt"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/topology"
)

// A replica that was created by a snapshot can't be read below the snapshot's timestamp. So a range whose replicas are
// moved one after another would lose its history within the retention window, and functions at an earlier timestamp
// would fail. Therefore followers report to their leader, with their responses to heartbeats, how far back they can be
// read. The leaseholder refuses to remove the last replica that can be read as far back as any can (rule C9).
//
// A timestamp with a hold (retain.go), and everything after it, counts as within the window.
//
// A replica that is not heard may be removed regardless of its history: nobody can read it, and repair must not wait.
// The same goes for one on a disk that is nearly full (Operator.repair): the range takes no puts as long as it is
// there.

// oldestHere returns the oldest timestamp at which this replica can be read; 0 if that is not known or about to change.
func (r *Replica) oldestHere() hlc.Timestamp {
	r.mu.RLock()
	defer r.mu.RUnlock()
	if s := &r.mu.state; s.desc == nil || s.ingesting || r.history == nil {
		return 0
	}
	return max(r.history.Oldest(), 1)
}

// noteOldest records the oldest readable timestamp that a follower has reported. It never decreases for a replica, so
// messages may arrive out of order.
func (st *replicaState) noteOldest(env *locuspb.RaftEnvelope) {
	from, oldest := ids.ReplicaID(env.FromReplica), hlc.Timestamp(env.Oldest)
	if !st.isLeader || st.desc == nil || st.oldest[from] >= oldest {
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
// retention window, as one that is removed. REQUIRES: build runs on the leaseholder.
func (r *Replica) refuseHistoryLoss(build buildFunc) buildFunc {
	return func(d *topology.Descriptor) (*topology.Descriptor, *topology.Descriptor, error) {
		left, right, err := build(d)
		if err == nil && right == nil {
			err = r.checkHistory(d, left)
		}
		if err != nil {
			return nil, nil, err
		}
		return left, right, nil
	}
}

// checkHistory returns an error if the change from one descriptor to another would lose history. For each replica it
// uses the later one of the replica's oldest readable timestamp and the start of the window.
func (r *Replica) checkHistory(from, to *topology.Descriptor) error {
	s, own := r.snapshot(), r.oldestHere()
	start := r.oldestWanted()
	kept, lost, victim := hlc.Max, hlc.Max, topology.Replica{}
	for _, rep := range from.Replicas {
		oldest := s.oldest[rep.ID]
		if rep.ID == r.self {
			oldest = own
		}
		active, restoring, known := s.heard(rep.ID)
		if next, stays := to.Replica(rep.ID); stays && next.Role != topology.VoterOutgoing {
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
	return &api.RetryError{Reason: fmt.Sprintf("no other replica of range %s is known to be readable as far back as replica %s on store %s, at %s",
		r.id, victim.ID, victim.Store, lost)}
}
