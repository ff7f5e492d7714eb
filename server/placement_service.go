package server

import (
	"context"

	"google.golang.org/grpc"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/placement"
)

// The RPCs with which people change nodes and the rules of keyspaces, and ask why replicas are where they are. The placement
// driver answers them.

// driverRPC is currentDriverCall for a request that drivers of earlier releases don't know. lacks says what those can't do.
func driverRPC[Req, Resp any](ctx context.Context, n *Node, req Req, lacks string,
	remote func(locuspb.LocusClient, context.Context, Req, ...grpc.CallOption) (Resp, error),
	local func(context.Context, *placement.Driver) (Resp, error),
) (Resp, error) {
	return currentDriverCall(ctx, n, local, func(ctx context.Context, conn grpc.ClientConnInterface) (Resp, error) {
		resp, err := remote(locuspb.NewLocusClient(conn), ctx, req)
		return resp, explainOlderDriver(ctx, conn, err, lacks)
	})
}

func (s *locusService) DecommissionNode(ctx context.Context, req *locuspb.DecommissionNodeRequest) (*locuspb.DecommissionNodeResponse, error) {
	return driverRPC(ctx, s.n, req, "can't decommission nodes", locuspb.LocusClient.DecommissionNode,
		func(ctx context.Context, d *placement.Driver) (*locuspb.DecommissionNodeResponse, error) {
			return placement.Await(ctx, func(done func(*locuspb.DecommissionNodeResponse, error)) {
				d.Decommission(req, func(err error) { done(&locuspb.DecommissionNodeResponse{}, err) })
			})
		})
}

func (s *locusService) NodeStatus(ctx context.Context, req *locuspb.NodeStatusRequest) (*locuspb.NodeStatusResponse, error) {
	return driverRPC(ctx, s.n, req, "can't tell the status of a node", locuspb.LocusClient.NodeStatus,
		func(_ context.Context, d *placement.Driver) (*locuspb.NodeStatusResponse, error) {
			return d.NodeStatus(ids.StoreID(req.StoreId))
		})
}

func (s *locusService) AlterKeyspace(ctx context.Context, req *locuspb.AlterKeyspaceRequest) (*locuspb.AlterKeyspaceResponse, error) {
	defer s.n.reporter.refresh()
	return driverRPC(ctx, s.n, req, "can't alter keyspaces", locuspb.LocusClient.AlterKeyspace,
		func(ctx context.Context, d *placement.Driver) (*locuspb.AlterKeyspaceResponse, error) {
			k, err := placement.Await(ctx, func(done func(*locuspb.Keyspace, error)) { d.AlterKeyspace(req, done) })
			return &locuspb.AlterKeyspaceResponse{Keyspace: k}, err
		})
}

func (s *locusService) ExplainRange(ctx context.Context, req *locuspb.ExplainRangeRequest) (*locuspb.ExplainRangeResponse, error) {
	resp, err := driverRPC(ctx, s.n, req, "can't explain its plans", locuspb.LocusClient.ExplainRange,
		func(_ context.Context, d *placement.Driver) (*locuspb.ExplainRangeResponse, error) {
			return d.ExplainRange(ids.RangeID(req.RangeId))
		})
	if err == nil && !forwarded(ctx) {
		resp.Locks = s.n.locksOf(ctx, resp.Route, resp.Nodes)
	}
	return resp, err
}

func (s *locusService) RepairRange(ctx context.Context, req *locuspb.RepairRangeRequest) (*locuspb.RepairRangeResponse, error) {
	return driverRPC(ctx, s.n, req, "can't repair damaged replicas", locuspb.LocusClient.RepairRange,
		func(_ context.Context, d *placement.Driver) (*locuspb.RepairRangeResponse, error) {
			stores, err := d.RepairRange(ids.RangeID(req.RangeId))
			return &locuspb.RepairRangeResponse{Stores: stores}, err
		})
}
