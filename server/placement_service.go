package server

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/placement"
	"github.com/locuskv/locus/server/internal/member/heartbeat"
)

// The RPCs with which people change nodes and the rules of keyspaces, and ask why replicas are where they are. The placement
// driver answers them.

// driverRPC is heartbeat.CallCurrentDriver for a request that drivers of earlier releases don't know. lacks says what those can't do.
func driverRPC[Req, Resp any](ctx context.Context, n *node, req Req, lacks string,
	remote func(locuspb.LocusClient, context.Context, Req, ...grpc.CallOption) (Resp, error),
	local func(context.Context, *placement.Driver) (Resp, error),
) (Resp, error) {
	return heartbeat.CallCurrentDriver(ctx, n.driverHost, local, func(ctx context.Context, conn grpc.ClientConnInterface) (Resp, error) {
		resp, err := remote(locuspb.NewLocusClient(conn), ctx, req)
		return resp, explainOlderDriver(ctx, conn, err, lacks)
	})
}

// forwarding returns a function that sends a request to another node.
func forwarding[Req, Resp any](method func(locuspb.LocusClient, context.Context, Req, ...grpc.CallOption) (Resp, error), req Req,
) func(context.Context, grpc.ClientConnInterface) (Resp, error) {
	return func(ctx context.Context, conn grpc.ClientConnInterface) (Resp, error) {
		return method(locuspb.NewLocusClient(conn), ctx, req)
	}
}

func (s *locusService) DecommissionNode(ctx context.Context, req *locuspb.DecommissionNodeRequest) (*locuspb.DecommissionNodeResponse, error) {
	resp, err := driverRPC(ctx, s.n, req, "can't decommission nodes", locuspb.LocusClient.DecommissionNode,
		func(ctx context.Context, d *placement.Driver) (*locuspb.DecommissionNodeResponse, error) {
			return &locuspb.DecommissionNodeResponse{}, heartbeat.Await(ctx, func(done func(error)) { d.Decommission(req, done) })
		})
	if err == nil {
		s.n.reporter.Propagate(ctx)
	}
	return resp, err
}

// splitRange splits a range, and waits until the driver's map has both parts.
func splitRange(ctx context.Context, d *placement.Driver, req *locuspb.SplitRangeRequest) (*locuspb.SplitRangeResponse, error) {
	resp, err := placement.Await(ctx, func(done func(*locuspb.SplitRangeResponse, error)) { d.SplitRange(req, done) })
	if err != nil {
		return nil, err
	}
	ctx, cancel := heartbeat.PropagationContext(ctx)
	defer cancel()
	d.AwaitRange(ids.RangeID(resp.Right), func(error) { cancel() }) // the split has been made in any case
	<-ctx.Done()
	return resp, nil
}

func (s *locusService) MergeRange(ctx context.Context, req *locuspb.MergeRangeRequest) (*locuspb.MergeRangeResponse, error) {
	resp, err := driverRPC(ctx, s.n, req, "can't merge ranges", locuspb.LocusClient.MergeRange,
		func(_ context.Context, d *placement.Driver) (*locuspb.MergeRangeResponse, error) {
			return d.MergeRange(req)
		})
	if resp.GetMerged() {
		s.n.reporter.Propagate(ctx)
	}
	return resp, err
}

func (s *locusService) NodeStatus(ctx context.Context, req *locuspb.NodeStatusRequest) (*locuspb.NodeStatusResponse, error) {
	return driverRPC(ctx, s.n, req, "can't report the status of a node", locuspb.LocusClient.NodeStatus,
		func(_ context.Context, d *placement.Driver) (*locuspb.NodeStatusResponse, error) {
			return d.NodeStatus(ids.StoreID(req.StoreId))
		})
}

func (s *locusService) AlterKeyspace(ctx context.Context, req *locuspb.AlterKeyspaceRequest) (*locuspb.AlterKeyspaceResponse, error) {
	defer s.n.reporter.Refresh()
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
	if err == nil && !heartbeat.Forwarded(ctx) {
		resp.Locks = s.n.inspect.LocksOf(ctx, resp.Route, resp.Nodes)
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

// operatorLogWait is how long the log of the cluster waits for a node that does not answer.
const operatorLogWait = time.Second

// PlacementLog collects the operators that all nodes remember, and orders them by the nodes' wall clocks. Nodes of
// releases without such a log count as silent.
func (s *locusService) PlacementLog(ctx context.Context, req *locuspb.PlacementLogRequest) (*locuspb.PlacementLogResponse, error) {
	resp := &locuspb.PlacementLogResponse{Operators: s.n.reporter.OperatorLog.List(req)}
	if heartbeat.Forwarded(ctx) {
		return resp, nil
	}
	ctx, cancel := context.WithTimeout(ctx, operatorLogWait)
	defer cancel()
	others := slices.DeleteFunc(s.n.cmap.Nodes(), func(i *locuspb.NodeInfo) bool { return ids.StoreID(i.StoreId) == s.n.ident.StoreID })
	answers := make([]*locuspb.PlacementLogResponse, len(others))
	var wg sync.WaitGroup
	for i, other := range others {
		wg.Go(func() {
			answers[i], _ = heartbeat.AskStore(ctx, s.n.finder, ids.StoreID(other.StoreId), forwarding(locuspb.LocusClient.PlacementLog, req))
		})
	}
	wg.Wait()
	for i, answer := range answers {
		store := others[i].StoreId
		// A node that was replaced at its address is silent, although its successor answers there.
		if answer == nil || slices.ContainsFunc(answer.Operators, func(e *locuspb.LoggedOperator) bool { return e.StoreId != store }) {
			resp.Silent = append(resp.Silent, store)
			continue
		}
		resp.Operators = append(resp.Operators, answer.Operators...)
	}
	slices.SortStableFunc(resp.Operators, func(a, b *locuspb.LoggedOperator) int { return cmp.Compare(a.Time, b.Time) })
	resp.Operators = heartbeat.NewestOperators(resp.Operators, req.Limit)
	return resp, nil
}
