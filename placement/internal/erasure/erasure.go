// Package erasure decides how the placement driver's record of erasures changes, and what keeps an erasure from ending.
// It does no I/O. The stores do the work, once heartbeat responses bring them the erasure's barrier, a timestamp.
//
// Rule C23: An erasure ends only when all members are done at the same time.
// Its barrier is above the deletes of all dropped keyspaces and finished jobs. Every store that has not left the
// cluster, even a dead one, must have recently reported to this driver that it is done with this barrier.
//
// Without it: a dead node returns with erased records, or a store that was done has since received them in a snapshot.
//
// Tests: TestC23….
package erasure

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/ids"
)

const (
	// gatherFor is how long a driver waits for further requests to join a new erasure, so that a retried request does
	// not cause a second erasure.
	gatherFor = 5 * time.Second
	// stuckAfter is the time without progress after which the deletion of dropped keyspaces is an obstacle.
	stuckAfter = time.Minute
	// jobsStuckAfter is the time after which the removal of finished jobs is an obstacle. The removal normally takes up
	// to two minutes.
	jobsStuckAfter = 5 * time.Minute
)

// Cluster is what the driver knows at one moment.
type Cluster struct {
	Clock      hlc.Timestamp // some node's clock has reached it
	Horizon    hlc.Timestamp // no node's clock has passed it
	Members    []Member
	Holds      []*locuspb.Hold                      // the oldest first
	Dropped    map[ids.KeyspaceID]*locuspb.Keyspace // those with records left, or with history that a backup needs
	LastDelete hlc.Timestamp                        // when the deletion of their records last made progress
	EraseJobs  func(by hlc.Timestamp) bool          // as in placement.Options
}

// Member is a store that has not left the cluster.
type Member struct {
	Node   *locuspb.NodeInfo
	Report *locuspb.StoreErasure // from its last heartbeat to this driver; may be nil
	Absent bool                  // it has sent no heartbeat for some seconds
}

// Tracker follows erasures during one driver term. The zero value is ready for use.
type Tracker struct {
	running uint64           // the erasure to which the other fields belong
	noticed hlc.Timestamp    // when this driver first saw it
	listed  hlc.Timestamp    // when drops was filled; 0: not yet
	drops   []ids.KeyspaceID // the keyspaces for which the barrier waits
}

// Apply returns the record after a request. old may be nil.
func Apply(old *locuspb.Erasure, req *locuspb.EraseRequest, horizon hlc.Timestamp) *locuspb.Erasure {
	rec := cmp.Or(proto.CloneOf(old), &locuspb.Erasure{})
	if req.EveryMs != nil {
		rec.EveryMs = *req.EveryMs
	}
	if req.Cancel {
		rec.Running = 0
		rec.Barrier = 0
	}
	if req.Start {
		rec.Requested = max(uint64(horizon), rec.Requested, rec.ErasedBefore+1)
		rec.Running = cmp.Or(rec.Running, rec.Requested)
	}
	return rec
}

// Next returns the record that should replace old, or old itself if no step is due.
func (t *Tracker) Next(old *locuspb.Erasure, c Cluster) *locuspb.Erasure {
	unfinished := func(m Member) bool { return m.Absent || m.progress(old).Phase != locuspb.StoreErasure_PHASE_DONE }

	rec := proto.CloneOf(old)
	switch {
	case old.Running == 0 && old.EveryMs > 0 && c.Clock >= hlc.Timestamp(old.Requested).AddMillis(old.EveryMs):
		// The schedule starts an erasure.
		return Apply(old, &locuspb.EraseRequest{Start: true}, c.Horizon)
	case old.Running != 0 && old.Barrier == 0 && t.dropsDeleted(old.Running, c):
		// The deletes are complete, so set the barrier, which lets the stores begin.
		rec.Running = uint64(t.listed)
		rec.Barrier = uint64(max(t.listed, c.Horizon))
	case old.Barrier != 0 && !slices.ContainsFunc(c.Members, unfinished):
		// All members are done, so the erasure ends. A request that it did not cover starts the next one.
		rec.ErasedBefore = old.Running
		rec.Running = 0
		rec.Barrier = 0
		if old.Requested > old.Running {
			rec.Running = old.Requested
		}
	default:
		return old
	}
	return rec
}

// dropsDeleted reports whether the keyspaces that were dropped before an erasure are deleted, and the jobs that ended
// before it are removed. It lists the keyspaces once, after gatherFor, so later drops and jobs don't delay the erasure.
func (t *Tracker) dropsDeleted(running uint64, c Cluster) bool {
	if t.running != running {
		*t = Tracker{running: running, noticed: max(c.Horizon, hlc.Timestamp(running))}
	}
	if t.listed == 0 && c.Clock.Sub(t.noticed) >= gatherFor {
		t.listed = c.Clock
		t.drops = slices.Sorted(maps.Keys(c.Dropped))
	}

	t.drops = slices.DeleteFunc(t.drops, func(id ids.KeyspaceID) bool { return c.Dropped[id] == nil })
	if t.listed == 0 {
		return false
	}

	// EraseJobs also starts the removal, so it is called even while keyspaces remain.
	jobsRemoved := c.EraseJobs == nil || c.EraseJobs(t.listed)
	return jobsRemoved && len(t.drops) == 0
}

// progress returns how far the member is with the running erasure.
func (m Member) progress(rec *locuspb.Erasure) *locuspb.StoreErasure {
	if m.Report != nil && m.Report.Barrier == rec.Barrier {
		return m.Report
	}
	return &locuspb.StoreErasure{StoreId: m.Node.StoreId}
}

// Describe returns the record with the progress and the obstacles of the running erasure. A hold is an obstacle only
// once the retention window has passed, because most holds end or move forward before that.
func (t *Tracker) Describe(rec *locuspb.Erasure, c Cluster) *locuspb.EraseResponse {
	resp := &locuspb.EraseResponse{Erasure: rec}
	if rec.GetRunning() == 0 {
		return resp
	}
	add := func(format string, args ...any) {
		resp.Obstacles = append(resp.Obstacles, fmt.Sprintf(format, args...))
	}

	// The stores report their own obstacles, and the timestamp below which a hold keeps them waiting.
	var heldBelow uint64
	for _, m := range c.Members {
		p := m.progress(rec)
		resp.Stores = append(resp.Stores, p)
		switch {
		case m.Absent:
			add(`store %d at %s is absent: start it, or run "locus node decommission %[1]d" and destroy its disk`,
				p.StoreId, m.Node.Address)
		case p.Obstacle != "":
			add("store %d at %s: %s", p.StoreId, m.Node.Address, p.Obstacle)
		case p.Phase == locuspb.StoreErasure_PHASE_RETAINING && p.Until <= uint64(c.Clock):
			heldBelow = max(heldBelow, p.HeldBelow)
		}
	}

	// The deletes that precede the barrier are an obstacle if they take too long.
	if t.running == rec.Running {
		if len(t.drops) > 0 && c.Clock.Sub(max(t.listed, c.LastDelete)) >= stuckAfter {
			add(`the drop of keyspace %q waits for an unavailable range or a continuous backup: see "locus status"`,
				c.Dropped[t.drops[0]].GetName())
		} else if rec.Barrier == 0 && len(t.drops) == 0 && c.Clock.Sub(t.noticed) >= jobsStuckAfter {
			add(`the removal of finished jobs waits for an unavailable range: see "locus status"`)
		}
	}

	// Name only the oldest hold that is in the way. There may be thousands, and "locus activity" lists them.
	for _, h := range c.Holds {
		if h.Timestamp < heldBelow && h.Deadline > uint64(c.Clock) {
			add(`the hold %q keeps the data of %s: wait for its owner, or run "locus activity end %s-%x"`,
				cmp.Or(h.Name, h.Owner, h.Holder),
				hlc.Timestamp(h.Timestamp).Time().UTC().Format(time.RFC3339),
				api.ActivityHold, h.Id)
			break
		}
	}
	return resp
}
