package inspect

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
	"github.com/locuskv/locus/server/internal/member/recoverer"
	"github.com/locuskv/locus/server/rpc"
)

// Without a majority of the system range there is no placement driver, and that is when users ask for the state of
// the cluster. Any living node then answers with what it knows: the map from the last driver, what its own replicas
// have learned since, and which nodes are alive according to gossip. Such an answer is marked, has its age, and never
// says that the cluster is healthy.

// driverWait is how long a request for the state of the cluster waits for a driver; a change of driver takes less. A
// client waits three seconds for one node.
const driverWait = 2 * time.Second

// OrLocal asks the driver, and if none answers in time, returns what this node knows.
func OrLocal[T any](ctx context.Context, s *Service, driver func(context.Context) (T, error), known func(*locuspb.LocalView) T) (T, error) {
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
	return known(s.localViewInfo()), nil
}

// localViewInfo says which node answers instead of the driver, and how old its information is.
func (s *Service) localViewInfo() *locuspb.LocalView {
	h := &locuspb.LocalView{StoreId: uint64(s.Ident.StoreID)}
	if since, ever := s.Reporter.SinceAnswer(); ever {
		h.AgeMs = max(1, since.Milliseconds())
	}
	return h
}

// Local is the cluster according to this node.
type Local struct {
	Nodes []*locuspb.NodeInfo
	// ranges have a leaseholder only if a majority of their voters is on nodes that are up.
	ranges []api.Route
	holes  int // parts of the key space that no known range covers
}

// Local collects what this node knows of the cluster. A node that is not alive according to gossip, or that accepts no
// connection, is at least suspect.
func (s *Service) Local() Local {
	v := Local{Nodes: s.knownNodes()}
	by := make(map[ids.StoreID]*locuspb.NodeInfo)
	for _, info := range v.Nodes {
		by[ids.StoreID(info.StoreId)] = info
		info.Replicas = 0
		info.Leases = 0
		info.SinceHeartbeatMs = 0
		info.Unheard = true
	}
	s.Map.Learn(heartbeat.RoutesOf(s.Store.Ranges()))
	for _, p := range s.Map.Tile(keys.Span{}) {
		if p.Hole() {
			v.holes++
		}
	}
	for _, r := range s.Map.Routes(keys.Span{}, 0) {
		leader := by[r.Leaseholder]
		if r.Descriptor.ID == ids.SystemRange || leader.GetState() != heartbeat.StateUp || !r.Descriptor.Quorum(v.up) {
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
func (v Local) up(r topology.Replica) bool {
	return slices.ContainsFunc(v.Nodes, func(n *locuspb.NodeInfo) bool { return n.StoreId == uint64(r.Store) && n.State == heartbeat.StateUp })
}

// knownNodes returns the nodes of the map that have not left, and this one, ordered by store id.
func (s *Service) knownNodes() []*locuspb.NodeInfo {
	self := s.Self()
	self.State, self.ClockOff = heartbeat.StateUp, s.Store.ClockState().Wrong
	out := []*locuspb.NodeInfo{self}
	for _, known := range s.Map.Nodes() {
		if known.StoreId == self.StoreId {
			continue
		}
		info := proto.CloneOf(known)
		info.ClockOff = info.ClockOff && !info.Draining // a draining node sets both (rule L1)
		// Gossip takes seconds to notice that a node is gone, but the search for a driver has just called all nodes.
		address, alive := s.Peers.Hint(ids.StoreID(info.StoreId))
		if alive && !s.Peers.Pool.Unreachable(address, rpc.Control) && s.Peers.Watchdog.Check(address) == nil {
			info.State = heartbeat.StateUp
		} else if info.State != heartbeat.StateDead {
			info.State = heartbeat.StateSuspect
		}
		out = append(out, info)
	}
	slices.SortFunc(out, func(a, b *locuspb.NodeInfo) int { return cmp.Compare(a.StoreId, b.StoreId) })
	return out
}

// Status summarizes what this node knows of the cluster, in the same way as the driver does.
func (v Local) Status() *locuspb.StatusResponse {
	s := &locuspb.StatusResponse{Ranges: uint64(len(v.ranges) + v.holes), Unavailable: uint64(v.holes), FaultTolerance: &locuspb.FaultTolerance{}}
	healthy := make(map[ids.StoreID]bool)
	for _, info := range v.Nodes {
		switch info.State {
		case heartbeat.StateUp:
			s.LiveNodes++
		case heartbeat.StateDead:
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

// KnownKeyspaces returns the keyspaces of the map that were not dropped.
func (s *Service) KnownKeyspaces() (out []*locuspb.Keyspace) {
	for _, k := range s.Map.Keyspaces() {
		if !k.Dropped {
			out = append(out, k)
		}
	}
	return out
}

// wantedReplicas is the number of voters of a range whose keyspace does not name another number.
const wantedReplicas = 3

// AssumeKeyspaces gives a node that starts without a quorum the keyspaces that it finds on its disk, so that its replicas
// can be read with eventual consistency. The first map of a driver replaces them.
func (s *Service) AssumeKeyspaces(ctx context.Context, disk *recoverer.Local) {
	for retry.Sleep(ctx, driverWait) == nil && len(s.Map.Keyspaces()) == 0 {
		v := s.Local()
		if system, known := s.Map.Range(ids.SystemRange); known && system.Descriptor.Quorum(v.up) {
			continue
		}
		s.Map.AddNodes([]*locuspb.NodeInfo{s.Self()}) // clients need its address
		if list, _, err := disk.Keyspaces(); err == nil {
			s.Map.AddKeyspaces(list)
		}
	}
}

// WarnOfQuorum logs that a stop takes the majority from ranges which other running nodes share.
func (s *Service) WarnOfQuorum() {
	v, needed := Local{Nodes: s.knownNodes()}, 0
	others := func(r topology.Replica) bool { return r.Store != s.Ident.StoreID && v.up(r) }
	for _, r := range s.Store.Ranges() {
		if d := r.Descriptor; d.Quorum(v.up) && !d.Quorum(others) && len(d.Voters()) > 1 {
			needed++
		}
	}
	if needed > 0 {
		s.Log.Warn("ranges have no majority until this node runs again: keep its data directory, or the other nodes will need locus recover", "ranges", needed)
	}
}
