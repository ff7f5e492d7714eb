package placement

import (
	"slices"
	"time"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/topology"
)

func onStore(id ids.StoreID) func(topology.Replica) bool {
	return func(r topology.Replica) bool { return r.Store == id }
}

// Routes lists, in key order, the routes of the ranges that overlap a span, and the parts of the span that no leader
// has reported yet.
func (d *Driver) Routes(span keys.Span) (routes []*locuspb.Route, holes []keys.Span, err error) {
	d.step(func(c *core) {
		if err = c.ready(); err == nil {
			routes, holes = c.cl.routes(span), c.cl.tile().holesIn(span)
		}
	})
	return routes, holes, err
}

// Nodes describes all nodes that have joined and not left, by store id.
func (d *Driver) Nodes() (nodes []*locuspb.NodeInfo, err error) {
	d.step(func(c *core) {
		if err = c.ready(); err == nil {
			nodes = c.nodeInfos(c.o.Now())
		}
	})
	return nodes, err
}

// Status sums up the cluster. The caller fills in the fields about the answering node: NodeId, StoreId, Version and
// DriverAddress. A range that no leader has reported in this term counts as unavailable, and so does each part of the key
// space of which no descriptor is known.
func (d *Driver) Status() (s *locuspb.StatusResponse, err error) {
	err = d.whenCounted(func(c *core) error {
		s = c.status()
		return nil
	})
	return s, err
}

// CheckNodesReported returns nil once the driver knows the state of the cluster: each node has reported to it, or was
// silent before its term, or has had the time to report. Until then the driver would call live nodes suspect and their
// ranges unavailable.
func (d *Driver) CheckNodesReported() (err error) {
	d.step(func(c *core) { err = c.nodesReported() })
	return err
}

func (d *core) nodesReported() error {
	err := d.ready()
	if err == nil && d.awaitsReports(d.o.Now()) {
		return &api.UnavailableError{Reason: "the placement driver has just started and is waiting for the nodes to report"}
	}
	return err
}

// awaitsReports reports whether a node may still be about to report. The driver waits for its own node without a limit.
func (d *core) awaitsReports(now time.Duration) bool {
	own := d.cl.nodes[ids.StoreID(d.o.Self.StoreId)]
	if own != nil && !own.reported {
		return true
	}
	return now-d.since < d.o.SuspectAfter && !d.cl.allAccountedFor(d.o.SuspectAfter)
}

// hearsItself reports whether the driver has a recent and complete report of its own node. If not, that node is
// overloaded, and the silence of the others may be its fault too.
func (d *core) hearsItself(now time.Duration) bool {
	own := d.cl.nodes[ids.StoreID(d.o.Self.StoreId)]
	return own == nil || own.reported && own.silence(now) < d.o.SuspectAfter
}

// Held returns the number of timestamps that are held (rule C9), and the oldest of them, or 0 if there is none.
// The positions of continuous backups are not counted.
func (d *Driver) Held() (n int, oldest hlc.Timestamp) {
	d.step(func(c *core) {
		if c.ready() == nil {
			n, oldest = c.held()
		}
	})
	return n, oldest
}

func (d *core) held() (n int, oldest hlc.Timestamp) {
	for _, h := range slices.Backward(d.cat.holds.All()) {
		if !h.Position {
			n, oldest = n+1, hlc.Timestamp(h.Timestamp)
		}
	}
	return n, oldest
}

// status REQUIRES that the lists are complete.
func (d *core) status() *locuspb.StatusResponse {
	dead := d.cl.countNodes(Dead)
	replicas := d.cl.replicasByStore()
	replaced := d.cl.countReplaced(replicas, d.o.Now(), d.o.SuspectAfter)
	needed := d.cl.countNeeded(replicas) - replaced
	s := &locuspb.StatusResponse{
		SystemRules:    d.cat.systemRules,
		ClusterId:      d.o.ClusterID,
		Ranges:         uint64(d.cl.tiles.len() - d.lost.among(&d.cl.tiles)),
		Unavailable:    uint64(d.cl.list(listUnavailable).len()),
		Misplaced:      uint64(d.cl.list(listMisplaced).len()),
		LiveNodes:      uint64(d.cl.countNodes(Up)),
		DeadNodes:      uint64(dead + replaced),
		SuspectNodes:   uint64(d.cl.countNodes(Suspect) - replaced),
		Keyspaces:      d.userKeyspaces(),
		WantedReplicas: uint64(min(d.o.Limits.Replicas, needed)),
	}
	holds, oldest := d.held()
	s.Holds, s.OldestHold = uint64(holds), uint64(oldest)
	for _, id := range d.cl.storeIDs() {
		n := d.cl.nodes[id]
		if n.state == Dead {
			continue
		}
		if n.info.NearlyFull {
			s.NearlyFull = append(s.NearlyFull, uint64(id))
		}
		if n.info.ClockOff && !n.info.Draining {
			s.ClockOff = append(s.ClockOff, uint64(id))
		}
		s.CrowdedRanges = append(s.CrowdedRanges, n.info.CrowdedRanges...)
	}
	slices.Sort(s.CrowdedRanges)
	s.CrowdedRanges = slices.Compact(s.CrowdedRanges) // both the old and the new leaseholder may have reported the range
	for healthy := range int64(needed) {
		s.Underreplicated += uint64(d.cl.lists[listShort][healthy].len())
	}
	s.FaultTolerance, s.Strict = d.faultTolerance(), d.strictKeyspaces()
	d.describeMovement(s)
	d.describeDisks(s)
	if len(s.NearlyFull) > 0 {
		s.Largest = d.largestKeyspaces()
	}
	d.describeVersion(s)
	d.describeDamage(s)
	d.describeBackups(s)
	if d.cat.erasure != nil {
		s.Erasure = d.erasures.Describe(d.cat.erasure, d.erasureFacts())
	}
	return s
}

// unused reports whether a span has keys of dropped keyspaces only. Nobody misses a range there that has lost its majority
// for good. Behind the last keyspace are the keys of those that will be created.
func (d *core) unused(s keys.Span) bool {
	first, ok := keys.KeyspaceOf(s.Start)
	if !ok || first == 0 || d.cat.byID[first] != nil || s.Overlaps(keys.Span{Start: keys.KeyspaceSpan(ids.KeyspaceID(d.cat.nextKeyspace)).Start}) {
		return false
	}
	return len(d.cat.in(s, 1)) == 0
}
