package placement

import (
	"slices"
	"time"

	"github.com/dustin/go-humanize/english"
	"google.golang.org/protobuf/proto"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/topology"
)

// maxObstacles is how many ranges a node's status names for one question.
const maxObstacles = 10

// NodeStatus says what is on a store, whether it can be stopped, and how far its decommission is.
func (d *Driver) NodeStatus(id ids.StoreID) (s *locuspb.NodeStatusResponse, err error) {
	d.step(func(c *core) {
		if err = c.nodesReported(); err == nil {
			s, err = c.nodeStatus(c.o.Now(), id)
		}
	})
	return s, err
}

func (d *core) nodeStatus(now time.Duration, id ids.StoreID) (*locuspb.NodeStatusResponse, error) {
	d.cl.updateLiveness(now, d.since, &d.o)
	n, record := d.cl.nodes[id], d.cat.leaves[id]
	switch {
	case record.GetLeft():
		info := proto.CloneOf(d.cat.stores[id])
		info.State = "left"
		return &locuspb.NodeStatusResponse{Node: info, ReplicasBefore: record.Replicas, SafeToStop: true}, nil
	case n == nil:
		return nil, unknownStore(id)
	}
	infos := d.nodeInfos(now)
	on := d.usageOf(id, now)
	s := &locuspb.NodeStatusResponse{
		Node:     infos[slices.IndexFunc(infos, func(i *locuspb.NodeInfo) bool { return i.StoreId == uint64(id) })],
		Replicas: on.replicas, Bytes: on.bytes,
	}
	v, ranges := d.wholeView(now)
	d.describeStop(now, s, v, ranges)
	if n.leaving {
		s.ReplicasBefore = max(record.Replicas, on.replicas)
		s.BytesPerSecond, s.RemainingMs = pace(n.leftBefore, on)
		d.describeWaits(s, n, v)
	}
	return s, nil
}

// describeStop says which leases the store has, and whether each range with a voter there has a majority of caught-up voters
// without it. A store that has missed a heartbeat does not count, because it may have been stopped a moment ago, and neither
// does one that drains, which is about to be.
func (d *core) describeStop(now time.Duration, s *locuspb.NodeStatusResponse, v *View, ranges []*rangeState) {
	id := ids.StoreID(s.Node.StoreId)
	for i := range v.Stores {
		if n := d.cl.nodes[v.Stores[i].ID]; n != nil && n.state == Up && n.silence(now) >= d.o.reportWait() {
			v.Stores[i].State = Suspect
		}
	}
	p := newPlanner(v, d.o.Limits)
	for i := range p.ranges {
		r := &p.ranges[i]
		if rep, has := r.Desc.On(id); !has || rep.Role == topology.Learner {
			continue
		}
		former := ranges[i].formerView(now, r.RangeView)
		if r.Leader == id {
			if s.Leases++; p.successor(r) == none && former == nil {
				s.KeptLeases++
			}
		}
		why := p.losesMajority(r.RangeView, id)
		if why != "" && !d.unused(r.Desc.Span) && (former == nil || p.losesMajority(former, id) != "") {
			s.UnsafeRanges++
			s.Unsafe = addObstacle(s.Unsafe, r.Desc.ID, why)
		}
	}
	if _, unknown := d.cl.leaderless(); d.missed(unknown) > 0 {
		s.Unsafe = addObstacle(s.Unsafe, 0, "some ranges have not reported to the placement driver")
	}
	s.SafeToStop = len(s.Unsafe) == 0
}

// While a lease moves, its range has no leaseholder for a moment, and then one that knows nothing of its followers yet. For
// settlingTime the last leader's report stands in, or each transfer would make all nodes unsafe to stop.
const settlingTime = 2 * time.Second

// formerReport is what a leader had last reported of its replicas.
type formerReport struct {
	leader   ids.StoreID
	applied  ids.Index
	progress []Progress
	until    time.Duration
}

// keepReport notes that the range's leader has given up its lease.
func (r *rangeState) keepReport(now time.Duration) {
	if r.leader != 0 && (now >= r.former.until || !slices.ContainsFunc(r.progress, func(g Progress) bool { return !g.Active }) && len(r.progress) > 0) {
		r.former = formerReport{r.leader, r.applied, r.progress, now + settlingTime}
	}
}

// formerView returns a range as it was before its lease moved, if that was a moment ago, or else nil.
func (r *rangeState) formerView(now time.Duration, v *RangeView) *RangeView {
	if now >= r.former.until {
		return nil
	}
	former := *v
	former.Leader, former.Applied, former.Progress = r.former.leader, r.former.applied, r.former.progress
	return &former
}

// losesMajority says why a range would have no majority without a store; empty if it would have one.
func (p *planner) losesMajority(r *RangeView, without ids.StoreID) string {
	if r.Leader == 0 {
		return "it has no leaseholder"
	}
	why := "it has only " + english.Plural(len(r.Desc.Voters()), "voter", "")
	counts := func(rep topology.Replica) bool {
		m := p.member(r, rep)
		switch {
		case rep.Store == without:
		case !m.ready:
			why = m.whyNotReady()
		case p.stores[m.at].Draining:
			why = rep.Store.String() + " is draining too"
		default:
			return true
		}
		return false
	}
	if r.Desc.Quorum(counts) {
		return ""
	}
	return why
}

// describeWaits says why replicas don't leave the store at present.
func (d *core) describeWaits(s *locuspb.NodeStatusResponse, n *node, v *View) {
	explanations := Explain(v, d.o.Limits, func(r *RangeView) bool {
		_, has := r.Desc.On(n.id)
		return has
	})
	// Those that only wait for their turn come last.
	slices.SortStableFunc(explanations, func(a, b Explanation) int { return first(!a.Queued, !b.Queued) })
	for _, e := range explanations {
		if e.Waits != "" {
			if !e.Queued {
				s.RemainingMs = 0 // the rate so far says nothing about this wait
			}
			s.WaitingRanges++
			s.Waits = addObstacle(s.Waits, e.Range, e.Waits)
		}
	}
	if why := d.keepsEmpty(n); why != "" && s.Replicas == 0 {
		s.Waits = addObstacle(s.Waits, 0, why)
	}
}

func addObstacle(to []*locuspb.Obstacle, id ids.RangeID, reason string) []*locuspb.Obstacle {
	if len(to) == maxObstacles {
		return to
	}
	return append(to, &locuspb.Obstacle{RangeId: uint64(id), Reason: reason})
}

// pace returns the rate at which a store has been emptied since this driver first saw it leave, and how long the rest takes
// at that rate. Both are 0 until a replica has gone.
func pace(before *usage, now usage) (bytesPerSecond uint64, remainingMs int64) {
	if before == nil || now.replicas >= before.replicas || now.at <= before.at {
		return 0, 0
	}
	elapsed := (now.at - before.at).Seconds()
	remaining := elapsed * float64(now.replicas) / float64(before.replicas-now.replicas)
	if now.bytes < before.bytes {
		bytesPerSecond = uint64(float64(before.bytes-now.bytes) / elapsed)
	}
	return bytesPerSecond, int64(1000 * remaining)
}
