package placement

import (
	"cmp"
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
	err = d.whenCounted(func(c *core) (err error) {
		if err = c.nodesReported(); err == nil {
			s, err = c.nodeStatus(c.o.Now(), id)
		}
		return err
	})
	return s, err
}

func (d *core) nodeStatus(now time.Duration, id ids.StoreID) (*locuspb.NodeStatusResponse, error) {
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
	d.describeStop(now, s)
	if n.leaving {
		s.ReplicasBefore = max(record.Replicas, on.replicas)
		s.BytesPerSecond, s.RemainingMs = pace(n.leftBefore, on)
		d.describeWaits(now, s, n)
	}
	return s, nil
}

// describeStop says which leases the store has, and whether each range with a voter there has a majority of caught-up voters
// without it. A store that has missed a heartbeat does not count, because it may have been stopped a moment ago, and neither
// does one that drains, which is about to be.
//
// It looks at a batch of the listed ranges, to excuse those whose lease is moving. All others count.
func (d *core) describeStop(now time.Duration, s *locuspb.NodeStatusResponse) {
	id, p := ids.StoreID(s.Node.StoreId), d.census.judge
	kept, atRisk := d.cl.listOf(listKeptLease, id), d.cl.listOf(listAtRisk, id)
	s.Leases = uint64(d.cl.listOf(listLeases, id).len())
	s.KeptLeases = uint64(kept.len())
	s.UnsafeRanges = uint64(atRisk.len())
	for _, r := range kept.from(0, d.batch) {
		if now < r.former.until {
			s.KeptLeases--
		}
	}
	for _, r := range atRisk.from(0, d.batch) {
		input := d.rangeInput(now, r)
		if former := r.formerInput(now, &input); former != nil && p.losesMajority(former, id) == "" {
			s.UnsafeRanges--
		} else {
			s.Unsafe = addObstacle(s.Unsafe, r.id, p.losesMajority(&input, id))
		}
	}
	if s.UnsafeRanges > 0 && len(s.Unsafe) == 0 {
		s.Unsafe = addObstacle(s.Unsafe, 0, "the leases of many ranges are moving")
	}
	if d.cl.list(listMissed).len() > 0 {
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

// formerInput returns a range as it was before its lease moved, if that was a moment ago, or else nil.
func (r *rangeState) formerInput(now time.Duration, v *RangeView) *RangeView {
	if now >= r.former.until {
		return nil
	}
	former := *v
	former.Leader = r.former.leader
	former.Applied = r.former.applied
	former.Progress = r.former.progress
	return &former
}

// losesMajority says why a range would have no majority without a store; empty if it would have one.
func (p *planner) losesMajority(r *RangeView, without ids.StoreID) string {
	if r.Leader == 0 {
		return "it has no leaseholder"
	}
	why := ""
	helps := func(rep topology.Replica) bool {
		if rep.Store == without {
			return false
		}
		not := p.whyNoHelp(r, rep)
		why = cmp.Or(not, why)
		return not == ""
	}
	switch {
	case spareVoters(r.Desc, helps) >= 0:
		return ""
	case why == "":
		return "it has only " + english.Plural(len(r.Desc.Voters()), "voter", "")
	}
	return why
}

// whyNoHelp says why a voter does not count for the majority when another store stops; empty if it counts.
func (p *planner) whyNoHelp(r *RangeView, rep topology.Replica) string {
	switch m := p.member(r, rep); {
	case !m.ready:
		return m.whyNotReady()
	case p.stores[m.at].Draining:
		return rep.Store.String() + " is draining too"
	}
	return ""
}

// describeWaits says why replicas don't leave the store at present. The ranges that the input leaves out wait for
// their turn.
func (d *core) describeWaits(now time.Duration, s *locuspb.NodeStatusResponse, n *node) {
	v := d.planInput(now, slices.Concat(d.cl.listOf(listReplicas, n.id).from(0, d.batch), d.cl.listOf(listRemembered, n.id).from(0, d.batch))...)
	s.WaitingRanges = uint64(v.outside[n.id].replicas)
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
