package server

import (
	"cmp"
	"context"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/base/retry"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/message"
	"github.com/locuskv/locus/internal/topology"
	"github.com/locuskv/locus/server/internal/member/heartbeat"
	"github.com/locuskv/locus/server/rpc"
)

// Without a majority of the system range there is no placement driver, and that is when users ask for the state of
// the cluster. Any living node then answers with what it knows: the map from the last driver, what its own replicas
// have learned since, and which nodes are alive according to gossip. Such an answer is marked, has its age, and never
// says that the cluster is healthy.

// driverWait is how long a request for the state of the cluster waits for a driver; a change of driver takes less. A
// client waits three seconds for one node.
const driverWait = 2 * time.Second

// orLocalView asks the driver, and if none answers in time, returns what this node knows.
func orLocalView[T any](ctx context.Context, n *node, driver func(context.Context) (T, error), known func(*locuspb.LocalView) T) (T, error) {
	if heartbeat.Forwarded(ctx) {
		return driver(ctx)
	}
	wait := driverWait
	if due, ok := ctx.Deadline(); ok {
		wait = min(wait, time.Until(due)*2/3)
	}
	limited, cancel := context.WithTimeout(ctx, wait)
	defer cancel()
	v, err := driver(limited)
	if err == nil || ctx.Err() != nil || limited.Err() == nil && !message.Retryable(err) {
		return v, err
	}
	return known(n.localViewInfo()), nil
}

// localViewInfo says which node answers instead of the driver, and how old its information is.
func (n *node) localViewInfo() *locuspb.LocalView {
	h := &locuspb.LocalView{StoreId: uint64(n.ident.StoreID)}
	if since, ever := n.reporter.SinceAnswer(); ever {
		h.AgeMs = max(1, since.Milliseconds())
	}
	return h
}

// The driver's names for the states of nodes.
const (
	stateUp      = "up"
	stateSuspect = "suspect"
	stateDead    = "dead"
)

// localView is the cluster according to this node.
type localView struct {
	nodes []*locuspb.NodeInfo
	// ranges have a leaseholder only if a majority of their voters is on nodes that are up.
	ranges []api.Route
	holes  int // parts of the key space that no known range covers
}

// buildLocalView puts the view together. A node that is not alive according to gossip, or that accepts no connection,
// is at least suspect.
func (n *node) buildLocalView() localView {
	v := localView{nodes: n.knownNodes()}
	by := make(map[ids.StoreID]*locuspb.NodeInfo)
	for _, info := range v.nodes {
		by[ids.StoreID(info.StoreId)] = info
		info.Replicas, info.Leases, info.SinceHeartbeatMs, info.Unheard = 0, 0, 0, true
	}
	n.cmap.Learn(heartbeat.RoutesOf(n.store.Ranges()))
	for _, p := range n.cmap.Tile(keys.Span{}) {
		if p.Hole() {
			v.holes++
		}
	}
	for _, r := range n.cmap.Routes(keys.Span{}, 0) {
		leader := by[r.Leaseholder]
		if r.Descriptor.ID == ids.SystemRange || leader.GetState() != stateUp || !r.Descriptor.Quorum(v.up) {
			r.Leaseholder = 0 // the system range has none, or there would be a driver
		} else {
			leader.Leases++
		}
		for _, rep := range r.Descriptor.Replicas {
			if info := by[rep.Store]; info != nil {
				info.Replicas++
			}
		}
		v.ranges = append(v.ranges, r)
	}
	return v
}

// up reports whether the node of a replica is up.
func (v localView) up(r topology.Replica) bool {
	return slices.ContainsFunc(v.nodes, func(n *locuspb.NodeInfo) bool { return n.StoreId == uint64(r.Store) && n.State == stateUp })
}

// knownNodes returns the nodes of the map that have not left, and this one, ordered by store id.
func (n *node) knownNodes() []*locuspb.NodeInfo {
	self := n.self()
	self.State, self.ClockOff = stateUp, n.store.ClockState().Wrong
	out := []*locuspb.NodeInfo{self}
	for _, known := range n.cmap.Nodes() {
		if known.StoreId == self.StoreId {
			continue
		}
		info := proto.CloneOf(known)
		info.ClockOff = info.ClockOff && !info.Draining // a draining node sets both (rule L1)
		// Gossip takes seconds to notice that a node is gone, but the search for a driver has just called all nodes.
		address, alive := n.gossipAddressOf(ids.StoreID(info.StoreId))
		if alive && !n.pool.Unreachable(address, rpc.Control) && n.peers.Watchdog.Check(address) == nil {
			info.State = stateUp
		} else if info.State != stateDead {
			info.State = stateSuspect
		}
		out = append(out, info)
	}
	slices.SortFunc(out, func(a, b *locuspb.NodeInfo) int { return cmp.Compare(a.StoreId, b.StoreId) })
	return out
}

// status sums up the view, as the driver sums up its own.
func (v localView) status() *locuspb.StatusResponse {
	s := &locuspb.StatusResponse{Ranges: uint64(len(v.ranges) + v.holes), Unavailable: uint64(v.holes), FaultTolerance: &locuspb.FaultTolerance{}}
	healthy := make(map[ids.StoreID]bool)
	for _, info := range v.nodes {
		switch info.State {
		case stateUp:
			s.LiveNodes++
		case stateDead:
			s.DeadNodes++
			continue
		default:
			s.SuspectNodes++
		}
		healthy[ids.StoreID(info.StoreId)] = true
		if info.NearlyFull {
			s.NearlyFull = append(s.NearlyFull, info.StoreId)
		}
		if info.ClockOff {
			s.ClockOff = append(s.ClockOff, info.StoreId)
		}
	}
	s.WantedReplicas = min(wantedReplicas, s.LiveNodes+s.SuspectNodes)
	for _, r := range v.ranges {
		if r.Leaseholder == 0 {
			s.Unavailable++
		}
		if !r.Descriptor.Quorum(v.up) {
			s.FaultTolerance.WithoutMajority++
		}
		voters := uint64(0)
		for _, rep := range r.Descriptor.Voters() {
			if healthy[rep.Store] {
				voters++
			}
		}
		if voters < s.WantedReplicas {
			s.Underreplicated++
		}
	}
	return s
}

// knownKeyspaces returns the keyspaces of the map that were not dropped.
func (n *node) knownKeyspaces() (out []*locuspb.Keyspace) {
	for _, k := range n.cmap.Keyspaces() {
		if !k.Dropped {
			out = append(out, k)
		}
	}
	return out
}

// wantedReplicas is the number of voters of a range whose keyspace does not name another number.
const wantedReplicas = 3

// assumeKeyspaces gives a node that starts without a quorum the keyspaces that it finds on its disk, so that its replicas
// can be read with eventual consistency. The first map of a driver replaces them.
func (n *node) assumeKeyspaces(ctx context.Context) {
	for retry.Sleep(ctx, driverWait) == nil && len(n.cmap.Keyspaces()) == 0 {
		v := n.buildLocalView()
		if system, known := n.cmap.Range(ids.SystemRange); known && system.Descriptor.Quorum(v.up) {
			continue
		}
		n.cmap.AddNodes([]*locuspb.NodeInfo{n.self()}) // clients need its address
		if list, _, err := n.recovery.Keyspaces(); err == nil {
			n.cmap.AddKeyspaces(list)
		}
	}
}

// warnOfQuorum logs that a stop takes the majority from ranges which other running nodes share.
func (n *node) warnOfQuorum() {
	v, needed := localView{nodes: n.knownNodes()}, 0
	others := func(r topology.Replica) bool { return r.Store != n.ident.StoreID && v.up(r) }
	for _, r := range n.store.Ranges() {
		if d := r.Descriptor; d.Quorum(v.up) && !d.Quorum(others) && len(d.Voters()) > 1 {
			needed++
		}
	}
	if needed > 0 {
		n.log.Warn("ranges have no majority until this node runs again: keep its data directory, or the other nodes will need locus recover", "ranges", needed)
	}
}
