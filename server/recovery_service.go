package server

import (
	"context"
	"fmt"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/placement"
	"github.com/locuskv/locus/server/internal/member/heartbeat"
	"github.com/locuskv/locus/server/internal/member/recoverer"
	"github.com/locuskv/locus/server/rpc"
)

func (s *locusService) PlanRecovery(ctx context.Context, req *locuspb.PlanRecoveryRequest) (*locuspb.PlanRecoveryResponse, error) {
	plan, err := s.n.recoveryCoordinator().Plan(ctx, req.LostStores)
	return &locuspb.PlanRecoveryResponse{Plan: plan}, err
}

func (s *locusService) ApplyRecovery(ctx context.Context, req *locuspb.ApplyRecoveryRequest) (*locuspb.ApplyRecoveryResponse, error) {
	return s.n.recoveryCoordinator().Apply(ctx, req.Plan)
}

func (s *nodeService) SurveyStore(ctx context.Context, _ *locuspb.SurveyStoreRequest) (*locuspb.SurveyStoreResponse, error) {
	resp, err := s.n.recovery.Survey(ctx)
	if err == nil {
		resp.Node, resp.ClusterVersion = s.n.self(), uint32(s.n.gate.Version())
	}
	return resp, err
}

func (s *nodeService) SurveyStoreInParts(req *locuspb.SurveyStoreRequest, stream grpc.ServerStreamingServer[locuspb.SurveyPart]) error {
	resp, err := s.SurveyStore(stream.Context(), req)
	if err != nil {
		return err
	}
	return recoverer.SendSurvey(resp, stream.Send)
}

func (s *nodeService) RecoverStore(ctx context.Context, req *locuspb.RecoverStoreRequest) (*locuspb.RecoverStoreResponse, error) {
	resp := &locuspb.RecoverStoreResponse{}
	if len(req.Decommission) > 0 {
		return heartbeat.CallDriver(ctx, s.n.driverHost,
			func(ctx context.Context, d *placement.Driver) (*locuspb.RecoverStoreResponse, error) {
				return resp, heartbeat.Await(ctx, func(done func(error)) { d.FinishRecovery(req.Decommission, done) })
			},
			func(ctx context.Context, conn grpc.ClientConnInterface) (*locuspb.RecoverStoreResponse, error) {
				return locuspb.NewNodeClient(conn).RecoverStore(ctx, req)
			})
	}
	if req.StoreId != s.n.StoreID() {
		return nil, &api.RetryError{Reason: fmt.Sprintf("store %d is not at %s any more", req.StoreId, s.n.address)}
	}
	return resp, s.n.recovery.Recover(ctx, req)
}

// refuseExcluded returns an error for a node that a recovery has declared lost (rule N1).
func (n *node) refuseExcluded(node *locuspb.NodeInfo) error {
	if id := ids.StoreID(node.GetStoreId()); n.store.Excluded(id) {
		return &api.InvalidArgumentError{Reason: fmt.Sprintf("store %s was declared lost by locus recover: start the node with an empty directory and --join", id)}
	}
	return nil
}

func (n *node) recoveryCoordinator() recoverer.Coordinator {
	return recoverer.Coordinator{Cluster: recoveryCluster{&nodeService{n: n}}, ClusterID: n.ident.ClusterID, Self: n.self()}
}

// recoveryCluster implements recoverer.Cluster.
type recoveryCluster struct{ *nodeService }

// addressOf returns an empty address for this node.
func (c recoveryCluster) addressOf(node *locuspb.NodeInfo) string {
	if node.StoreId == c.n.StoreID() {
		return ""
	}
	if address, ok := c.n.gossipAddressOf(ids.StoreID(node.StoreId)); ok {
		return address
	}
	return node.Address
}

func (c recoveryCluster) Survey(ctx context.Context, node *locuspb.NodeInfo) (*locuspb.SurveyStoreResponse, error) {
	req, older := &locuspb.SurveyStoreRequest{}, false
	resp, err := heartbeat.AskOne(ctx, c.n.finder, rpc.Control, c.addressOf(node),
		func(ctx context.Context) (*locuspb.SurveyStoreResponse, error) { return c.SurveyStore(ctx, req) },
		func(ctx context.Context, conn grpc.ClientConnInterface) (*locuspb.SurveyStoreResponse, error) {
			resp, err := recoverer.FetchSurvey(ctx, locuspb.NewNodeClient(conn))
			older = status.Code(err) == codes.Unimplemented
			return resp, err
		})
	if older {
		err = &api.InvalidArgumentError{Reason: "the node at " + node.Address + " runs an earlier release, which can't recover ranges: restart it with this one"}
	}
	return resp, err
}

func (c recoveryCluster) Recover(ctx context.Context, node *locuspb.NodeInfo, req *locuspb.RecoverStoreRequest) error {
	_, err := heartbeat.AskOne(ctx, c.n.finder, rpc.Control, c.addressOf(node),
		func(ctx context.Context) (*locuspb.RecoverStoreResponse, error) { return c.RecoverStore(ctx, req) },
		func(ctx context.Context, conn grpc.ClientConnInterface) (*locuspb.RecoverStoreResponse, error) {
			return locuspb.NewNodeClient(conn).RecoverStore(ctx, req)
		})
	return err
}

func (c recoveryCluster) NewRangeID(ctx context.Context) (uint64, error) {
	resp, err := c.AllocateIDs(ctx, &locuspb.AllocateIDsRequest{Count: 1})
	return resp.GetFirst(), err
}

func (c recoveryCluster) Finish(ctx context.Context, lost []uint64) error {
	_, err := c.RecoverStore(ctx, &locuspb.RecoverStoreRequest{Decommission: lost})
	return err
}
