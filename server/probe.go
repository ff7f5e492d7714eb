package server

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"time"

	"google.golang.org/grpc"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/ids"
)

const (
	// probeInterval is the time between two probes of a silent store. It has to be shorter than bootstrapListenTime,
	// during which a node that is about to begin a cluster listens.
	probeInterval = time.Second
	// probeTimeout bounds one probe, so that at most two of a store are under way.
	probeTimeout = 2 * time.Second
	// maxProbes bounds how many stores are probed in a second. If more are silent, they take turns.
	maxProbes = 64
	// noDriverAfter is how long the driver must not have answered before this node probes the silent stores itself.
	noDriverAfter = 5 * time.Second
)

// storeProber calls the stores that are silent. One of them may have lost its data and be about to begin a new cluster
// at an address that clients know (begin.go); the call tells it that its old cluster exists. The call is a Raft stream
// without messages. A Join would also reach a node that has replaced the silent one at its address, and would change
// the map each time.
//
// Rule L8: Unresponsive members are probed.
// The placement driver's node probes them every second. So does any node that cannot find a placement driver. Each
// probe uses a new connection. A pooled one would back off: while a machine is off, an attempt takes up to 2 s to fail,
// and the pauses between attempts grow to a second.
//
// Without it: a node has been down for so long that it has no replicas. Raft calls a store only while a range has a
// replica there, so no member contacts the node, and rule L7 detects nothing.
//
// Tests: TestSilentStoresAreCalled.
type storeProber struct {
	options []grpc.DialOption
	// stores returns the silent stores, with their addresses.
	stores func() []*locuspb.NodeInfo
	spawn  func(func())
	ctx    context.Context
	log    *slog.Logger

	// last and next are used by tick only; next is the position in the list at which the next round starts.
	last time.Time
	next int

	mu struct {
		sync.Mutex
		otherClusters map[ids.StoreID]string // clusters that answered at the address of a store, and were logged
	}
}

// tick starts the probes that are due. It is called by one goroutine, more often than every probeInterval.
func (s *storeProber) tick() {
	if time.Since(s.last) < probeInterval {
		return
	}
	s.last = time.Now()
	list := s.stores()
	for i := range min(len(list), maxProbes) {
		n := list[(s.next+i)%len(list)]
		s.spawn(func() { s.probe(n) })
	}
	s.next += maxProbes
}

func (s *storeProber) probe(n *locuspb.NodeInfo) {
	ctx, cancel := context.WithTimeout(s.ctx, probeTimeout)
	defer cancel()
	conn, err := grpc.NewClient("passthrough:///"+n.Address, s.options...)
	if err != nil {
		return
	}
	defer conn.Close()
	stream, err := locuspb.NewNodeClient(conn).Raft(ctx)
	if err == nil {
		_, err = stream.CloseAndRecv()
	}
	if other, ok := errors.AsType[*api.ClusterMismatchError](api.FromStatus(err)); ok {
		s.logOtherCluster(n, other.Want)
	}
}

// logOtherCluster logs, once, that another cluster answers at the address of a store.
func (s *storeProber) logOtherCluster(n *locuspb.NodeInfo, cluster string) {
	store := ids.StoreID(n.StoreId)
	s.mu.Lock()
	known := s.mu.otherClusters[store] == cluster
	if s.mu.otherClusters == nil {
		s.mu.otherClusters = make(map[ids.StoreID]string)
	}
	s.mu.otherClusters[store] = cluster
	s.mu.Unlock()
	if !known {
		s.log.Warn("a node of another cluster is at the address of an unresponsive store; if that store lost its data, "+lostDataAdvice,
			"store", store, "address", n.Address, "cluster", cluster)
	}
}

// silentStores returns the stores that this node has to probe. The driver's node probes those that send it no
// heartbeats. A node that finds no driver probes those that gossip does not show as alive.
func (n *node) silentStores() []*locuspb.NodeInfo {
	_, err := n.driverHost.Driver()
	drives := err == nil
	if since, ok := n.reporter.SinceAnswer(); !drives && ok && since < noDriverAfter {
		return nil
	}
	var out []*locuspb.NodeInfo
	for _, m := range n.cmap.Nodes() {
		silent := m.State != "up" && m.State != "left"
		if !drives {
			_, gossips := n.gossipAddressOf(ids.StoreID(m.StoreId))
			silent = m.State != "left" && !gossips
		}
		// A node on loopback does not listen before it begins a cluster, and another process may use its port.
		if silent && ids.StoreID(m.StoreId) != n.ident.StoreID && m.Address != "" && m.Address != n.address && !onLoopback(m.Address) {
			out = append(out, m)
		}
	}
	return out
}
