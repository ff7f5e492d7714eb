package server

import (
	"context"
	"fmt"
	"net"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/api/locuspb/accesspb"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/server/internal/auth/authorize"
	"github.com/locuskv/locus/server/internal/peers/relay"
	"github.com/locuskv/locus/server/rpc"
)

// memoryPerTunnel is the part of Options.Memory for which a node forwards one connection. A tunnel's buffers take about
// a sixteenth of it, from the share that the memory plan leaves for connections.
const memoryPerTunnel = 2 << 20

// accessService is the Access service of a member. Package founding has that of a node that waits for a cluster.
type accessService struct {
	accesspb.UnimplementedAccessServer
	n     *node
	relay *relay.Relay
}

func newAccessService(n *node) *accessService {
	s := &accessService{n: n}
	s.relay = relay.New(s.dialMember, int(n.o.Memory/memoryPerTunnel))
	n.alerts.Watch(s.relay.Usage)
	return s
}

func (s *accessService) Identify(context.Context, *accesspb.IdentifyRequest) (*accesspb.IdentifyResponse, error) {
	return &accesspb.IdentifyResponse{ClusterId: s.n.ident.ClusterID, StoreId: uint64(s.n.ident.StoreID)}, nil
}

func (s *accessService) Init(context.Context, *accesspb.InitRequest) (*accesspb.InitResponse, error) {
	return &accesspb.InitResponse{ClusterId: s.n.ident.ClusterID}, nil
}

func (s *accessService) Tunnel(stream accesspb.Access_TunnelServer) error {
	return s.relay.Tunnel(stream, authorize.ClaimantOf(stream.Context()))
}

// dialMember implements relay.Dial. It first asks the store to identify itself, because the address of a member that
// is down may have passed to another program.
func (s *accessService) dialMember(ctx context.Context, store ids.StoreID) (net.Conn, error) {
	if store == s.n.ident.StoreID {
		return s.n.o.machine.Dial(ctx, nil, s.n.listener.Addr().String()) // the advertised address may not lead here
	}
	member, ok := s.n.cmap.Node(store)
	if !ok || member.State == "left" {
		return nil, fmt.Errorf("store %d is not a member of the cluster", store)
	}
	address, err := s.n.peers.Address(store)
	if err != nil {
		return nil, err
	}
	conn, err := s.n.pool.Get(address, rpc.Control)
	if err != nil {
		return nil, err
	}
	node, err := accesspb.NewAccessClient(conn).Identify(ctx, &accesspb.IdentifyRequest{})
	if status.Code(err) == codes.Unimplemented { // an earlier release can confirm only its cluster
		var routes *locuspb.RoutesResponse
		routes, err = locuspb.NewLocusClient(conn).Routes(ctx, &locuspb.RoutesRequest{Span: &locuspb.Span{}, Limit: 1})
		node = &accesspb.IdentifyResponse{ClusterId: routes.GetClusterId(), StoreId: uint64(store)}
	}
	switch {
	case err != nil:
		return nil, fmt.Errorf("store %d does not answer: %w", store, api.FromStatus(err))
	case node.ClusterId != s.n.ident.ClusterID || ids.StoreID(node.StoreId) != store:
		return nil, fmt.Errorf("another node is at the address of store %d", store)
	}
	return s.n.o.machine.Dial(ctx, net.ParseIP(s.n.o.DialFrom), address)
}
