package server

import (
	"context"
	"maps"
	"time"

	"google.golang.org/grpc"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/server/internal/member/heartbeat"
)

// livingPeers returns the addresses of the other nodes that are alive according to the map or to gossip. Gossip asks
// third nodes, so it also lists a node whose link to the placement driver is cut.
func (n *node) livingPeers() map[ids.StoreID]string {
	peers := make(map[ids.StoreID]string)
	for _, node := range n.cmap.Nodes() {
		if node.State == heartbeat.StateUp {
			peers[ids.StoreID(node.StoreId)] = node.Address
		}
	}
	if gossiped := n.gossiped.Load(); gossiped != nil {
		maps.Copy(peers, *gossiped)
	}
	maps.DeleteFunc(peers, func(store ids.StoreID, address string) bool { return store == n.ident.StoreID || address == "" })
	return peers
}

// askHeartbeatsWait bounds how long a node that does not answer delays the next round of askForHeartbeats.
const askHeartbeatsWait = 250 * time.Millisecond

// askForHeartbeats makes all nodes send their next heartbeats at once whenever the driver signals that a caller waits for
// them, until ctx ends. Otherwise each hold, each change of a function and each drop would take up to a heartbeat interval.
func (n *node) askForHeartbeats(ctx context.Context, awaited <-chan struct{}) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-awaited:
		}
		n.reporter.Refresh()
		round, cancel := context.WithTimeout(ctx, askHeartbeatsWait)
		n.peers.EachOther(func(conn grpc.ClientConnInterface) {
			// A node that misses this, or whose release does not know it, sends its heartbeat at the usual time.
			_, _ = locuspb.NewNodeClient(conn).AskForHeartbeat(round, &locuspb.AskForHeartbeatRequest{})
		})
		cancel()
	}
}
