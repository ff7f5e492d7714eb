package placement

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
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/locality"
	"github.com/locuskv/locus/internal/topology"
)

// After an operator has begun, all nodes are asked to report often, for busyIntervals times BusyReportInterval.
const busyIntervals = 5

// heartbeat processes a node's report and composes the answer.
func (d *core) heartbeat(now time.Duration, req *locuspb.HeartbeatRequest) (*locuspb.HeartbeatResponse, error) {
	id := ids.StoreID(req.GetNode().GetStoreId())
	if d.cat.leaves[id].GetLeft() && d.cat.stores[id].NodeId == req.Node.NodeId {
		return &locuspb.HeartbeatResponse{Left: true}, nil
	}
	n := d.cl.nodes[id]
	if n == nil || n.info.NodeId != req.Node.NodeId {
		return nil, &api.InvalidArgumentError{Reason: fmt.Sprintf("node %q with store id %d is not a member of cluster %s: it must join",
			req.GetNode().GetNodeId(), req.GetNode().GetStoreId(), d.o.ClusterID)}
	}
	if req.MapVersion>>32 > d.cat.driverTerm {
		d.lose(errReplaced)
		return nil, &api.NotDriverError{}
	}
	if err := d.checkProgram(req.Node, true); err != nil {
		return nil, err
	}
	d.clock = max(d.clock, hlc.Timestamp(req.Clock))
	d.takeSilences(now, req.Silences)
	current := d.cl.observe(now, n, req, d.o.SuspectAfter)
	if current {
		n.erasure = req.Erasure
		d.recordAddress(n)
		d.forgetEnded()
	}
	d.replan = d.replan || len(req.Leading)+len(req.Released)+len(req.Refused) > 0
	d.advance(now)
	d.refuse(now, n, req.Refused)
	d.finishPropagations(now)
	resp := &locuspb.HeartbeatResponse{
		Operators: d.handOut(now, n), Gone: d.cl.gone(n), FunctionsMs: d.functionMapLease().Milliseconds(),
		Silences: d.silences(now, n), ClusterVersion: d.cat.version.told(), RetentionMs: d.cat.retentionMs, Erasure: d.cat.erasure,
	}
	if current && n.taken {
		resp.Taken = req.Clock
	}
	more := req.Position != nil && d.addPage(resp, req.Position)
	d.addMap(now, resp, req.MapVersion)
	d.addHolds(resp, req.HoldsVersion)
	switch {
	case req.Base != 0 && resp.Taken == 0:
		resp.NextMs = 1 // the driver knows little of the node until its next report, which is complete
	case more:
		resp.NextMs = 1
	case d.mapAwaited(n) && resp.MapVersion != req.MapVersion, resp.Holds != nil && d.holdsAwaited(n):
		resp.NextMs = 1 // a caller waits until the node confirms the changes in this answer
	case d.reportSoon(now, n):
		resp.NextMs = max(1, d.o.BusyReportInterval.Milliseconds())
	}
	return resp, nil
}

// addMap adds the version of the map to an answer and, if the node has another one, the nodes. A node that takes no pages
// also gets all keyspaces, and the routes that have changed. The version is held back while keyspaces remain (rule L33). It
// also is at the beginning of a term while the map lacks ranges in use, because the node's own map is better then.
// The answer then has the first version number of this term. It is below that of any map of the term, and
// makes the node ignore the maps of earlier drivers.
func (d *core) addMap(now time.Duration, resp *locuspb.HeartbeatResponse, have uint64) {
	if resp.Page.GetMoreKeyspaces() || now-d.since < d.o.Grace && !d.rangesReported() {
		resp.MapVersion = max(have, d.cat.driverTerm<<32)
		return
	}
	resp.MapVersion = d.mapVersion()
	if resp.MapVersion == have {
		return
	}
	resp.Nodes, resp.Lost = d.nodeInfos(now), d.lost.wire()
	if resp.Page == nil {
		resp.Routes, resp.Keyspaces = d.cl.routesSince(d.versionIn(have)), d.keyspaces(true)
	}
}

// mapVersion is the version of the map. Its upper half is the number of the driver term, so a later driver's versions
// are higher.
func (d *core) mapVersion() uint64 { return d.cat.driverTerm<<32 | d.cl.version&(1<<32-1) }

// versionIn is the cluster's version in a version of the map, or 0, which is below all versions, if the map is of
// another term.
func (d *core) versionIn(version uint64) uint64 {
	if version>>32 != d.cat.driverTerm {
		return 0
	}
	return version & (1<<32 - 1)
}

// reportSoon says whether the node should report again soon: work is under way that its next report may advance, or was
// a moment ago. In the second case the next plan may have an operator for any node, and the operator waits for that
// node's report.
func (d *core) reportSoon(now time.Duration, n *node) bool {
	if len(d.running) > 0 || d.began > 0 && now-d.began < busyIntervals*d.o.BusyReportInterval {
		return true
	}
	if len(d.creations) > 0 || len(d.pending) > 0 || d.mapAwaited(n) || d.holdsAwaited(n) || d.awaitsReady(n) {
		return true
	}
	return slices.ContainsFunc(d.cl.list(listMoving).all(), func(r *rangeState) bool {
		return r.leader == n.id && len(r.desc.Voters()) < len(r.desc.Replicas)
	})
}

// recordAddress records the new address or version of a node, for the map of the next term.
func (d *core) recordAddress(n *node) {
	info := durableInfo(n.info)
	if !infoChanged(d.cat.stores[n.id], info) || len(d.jobs) > 0 || d.writing {
		return // nothing has changed, or the queue is busy: the next heartbeat tries again
	}
	d.enqueue(job{
		prepare: func() ([]*locuspb.Mutation, error) {
			return []*locuspb.Mutation{putMessage(storeKey(info.StoreId), info)}, nil
		},
		commit: func() { d.cat.putStore(info) },
	})
}

// durableInfo is the part of a node's description that is recorded.
func durableInfo(n *locuspb.NodeInfo) *locuspb.NodeInfo {
	return &locuspb.NodeInfo{
		StoreId: n.StoreId, NodeId: n.NodeId, Address: n.Address, HttpAddress: n.HttpAddress,
		GossipAddress: n.GossipAddress, Version: n.Version, Region: n.Region, Zone: n.Zone, Slow: n.Slow,
	}
}

func (c *cluster) storeIDs() []ids.StoreID { return slices.Sorted(maps.Keys(c.nodes)) }

// nodeInfos describes all nodes, by store id.
func (d *core) nodeInfos(now time.Duration) []*locuspb.NodeInfo {
	out := make([]*locuspb.NodeInfo, 0, len(d.cl.nodes))
	var described map[ids.StoreID]uint64 // replicas by store, counted when the first dead node needs it
	for _, id := range d.cl.storeIDs() {
		n := d.cl.nodes[id]
		info := proto.CloneOf(n.info)
		info.State, info.Leaving = n.state.String(), n.leaving
		info.Replicas, info.Leases = uint64(len(n.holding)), uint64(len(n.leading))
		info.RangeBytes = d.cl.listOf(listReplicas, id).size()
		if n.state == Dead { // what it last reported may be elsewhere by now
			if described == nil {
				described = d.cl.replicasByStore()
			}
			info.Replicas, info.Leases = described[id], 0
		}
		info.SinceHeartbeatMs, info.Unheard = n.silence(now).Milliseconds(), !n.heardFrom
		out = append(out, info)
	}
	return out
}

// keyspaces lists the keyspaces by name. withDropped appends the dropped ones whose data is not yet deleted.
func (d *core) keyspaces(withDropped bool) []*locuspb.Keyspace {
	byID := func(a, b *locuspb.Keyspace) int { return cmp.Compare(a.Id, b.Id) }
	out := slices.SortedFunc(maps.Values(d.cat.spaces), func(a, b *locuspb.Keyspace) int { return cmp.Compare(a.Name, b.Name) })
	if withDropped {
		out = append(out, slices.SortedFunc(maps.Values(d.cat.dropped), byID)...)
	}
	return out
}

// keyspaceOf returns the keyspace of a range; nil if it has none.
func (d *core) keyspaceOf(r *rangeState) *locuspb.Keyspace {
	if id, ok := keys.KeyspaceOf(r.desc.Span.Start); ok {
		return d.cat.byID[id]
	}
	return nil
}

// wanted is the number of voters that a range should have: what its keyspace asks for, or Limits.Replicas. A range that
// nobody can alter does with the nodes that stay, so that it keeps no node from leaving (rule L4).
func (d *core) wanted(r *rangeState) int {
	ks := d.keyspaceOf(r)
	n := d.replicasOf(ks)
	if r.id == ids.SystemRange {
		n = d.wantedOfSystem(r)
	}
	if ks.GetStrict() && ks.Creating && d.upInside(ks, nil) >= quorum(n) {
		return min(n, d.upInside(ks, r.desc.Voters())) // so that a creation or a restore need not wait for a node that is down
	}
	leaves := func(rep topology.Replica) bool { return d.cat.leaves[rep.Store] != nil }
	if (ks == nil || IsOwn(ks.Name)) && slices.ContainsFunc(r.desc.Replicas, leaves) {
		return max(1, min(n, len(d.cl.staying())))
	}
	return n
}

// systemReplicas is the number of voters of the system range in a cluster with at least as many nodes. Without the
// system range nothing is repaired, so it should survive the simultaneous loss of two nodes.
const systemReplicas = 5

// wantedOfSystem is the number of voters that the system range should have. When one of five nodes has died, the range
// shrinks to three voters. Either size survives one more loss. After that, three voters can be restored on the nodes
// that are left and survive another loss, and five can't. Four voters survive no more losses than three, so a node
// counts only if the rules allow it, and it has a replica of the range or room for one.
func (d *core) wantedOfSystem(r *rangeState) int {
	size := &plannedRange{RangeView: &RangeView{Bytes: r.bytes}}
	var places []locality.Place
	for _, n := range allowedBy(d.cl.staying(), d.rulesOf(r)) {
		store := storeLoad{StoreView: d.storeInput(n)}
		if _, has := r.desc.On(n.id); has || !store.NotReady && store.keepsFree(size, repairMargin) {
			places = append(places, store.place())
		}
	}
	if spreadVoters(places) >= systemReplicas {
		return max(systemReplicas, d.o.Limits.Replicas)
	}
	return d.o.Limits.Replicas
}
