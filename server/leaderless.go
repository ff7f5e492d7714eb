package server

import (
	"context"
	"time"

	"google.golang.org/grpc"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/topology"
	"github.com/locuskv/locus/server/internal/heartbeat"
)

// Ranges that have lost their majority have no leader that could report them to a new placement driver. So the driver's
// node gives it the descriptors that it has itself. Some may be missing or out of date, if the node has restarted or a
// range has changed a moment before. So it also asks the other nodes, each of which knows its own replicas.

const (
	askRangesWait = 2 * time.Second
)

// knownRanges returns the descriptors that this node has, from maps and from its own replicas.
func (n *Node) knownRanges() []*topology.Descriptor {
	n.cmap.Learn(heartbeat.RoutesOf(n.store.Ranges()))
	routes := n.cmap.Routes(keys.Span{}, 0)
	out := make([]*topology.Descriptor, 0, len(routes))
	for _, r := range routes {
		out = append(out, r.Descriptor)
	}
	return out
}

// askForRanges adds the ranges that the other nodes know to this node's map.
func (n *Node) askForRanges(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, askRangesWait)
	defer cancel()
	n.eachOtherNode(func(conn grpc.ClientConnInterface) {
		if m, err := locuspb.NewLocusClient(conn).Routes(ctx, &locuspb.RoutesRequest{Span: &locuspb.Span{}}); err == nil {
			n.cmap.Learn(api.RoutesFromProto(m.Routes))
		}
	})
}
