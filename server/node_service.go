package server

import (
	"context"
	"crypto/hmac"

	"google.golang.org/grpc"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/protocol/message"
	"github.com/locuskv/locus/placement"
	"github.com/locuskv/locus/server/internal/compute/fnservice"
	"github.com/locuskv/locus/server/internal/member/heartbeat"
)

// nodeService implements the RPCs for other nodes.
type nodeService struct {
	unimplementedNode
	*fnservice.Service
	n *node
}

// unimplementedNode embeds the default methods one level deeper, so that those of fnservice take precedence.
type unimplementedNode struct {
	locuspb.UnimplementedNodeServer
}

var _ locuspb.NodeServer = (*nodeService)(nil)

func (s *nodeService) Raft(stream grpc.ClientStreamingServer[locuspb.RaftFrame, locuspb.RaftAck]) error {
	return s.n.receiver.Raft(stream)
}

func (s *nodeService) Snapshot(stream grpc.ClientStreamingServer[locuspb.SnapshotChunk, locuspb.SnapshotAck]) error {
	return s.n.receiver.Snapshot(stream)
}

// Join forwards the request of a joining node to the driver. A node that was a member before is admitted without the
// driver if necessary: when a whole cluster restarts at other addresses, it has no driver before its nodes have found
// each other.
func (s *nodeService) Join(ctx context.Context, req *locuspb.JoinRequest) (*locuspb.JoinResponse, error) {
	if c := req.ClusterId; c != "" && c != s.n.ident.ClusterID {
		return nil, &api.ClusterMismatchError{Want: s.n.ident.ClusterID, Got: c}
	}
	if err := s.n.refuseExcluded(req.Node); err != nil {
		return nil, err
	}
	if err := s.n.admitGossip(req); err != nil {
		return nil, err
	}
	member := s.n.isMember(req) && !heartbeat.Forwarded(ctx)
	if member {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, joinTimeout/4)
		defer cancel()
	}
	resp, err := heartbeat.CallDriver(ctx, s.n.driverHost,
		func(ctx context.Context, d *placement.Driver) (*locuspb.JoinResponse, error) {
			if _, err := s.n.admitJoin(ctx, d, req); err != nil {
				return nil, err
			}
			resp, err := placement.Await(ctx, func(done func(*locuspb.JoinResponse, error)) { d.Join(req, done) })
			if err == nil { // a change that comes after this read waits for the new member
				resp.AuthPolicy, err = s.n.admitJoin(ctx, d, req)
			}
			return resp, err
		},
		func(ctx context.Context, conn grpc.ClientConnInterface) (*locuspb.JoinResponse, error) {
			return locuspb.NewNodeClient(conn).Join(ctx, req)
		})
	if err != nil && member && (message.Retryable(err) || ctx.Err() != nil) {
		return s.n.joinWithoutDriver(req), nil
	}
	if err != nil {
		return nil, err
	}
	return &locuspb.JoinResponse{
		ClusterId: resp.ClusterId, StoreId: resp.StoreId, Nodes: resp.Nodes, Clock: uint64(s.n.clock.Hint()),
		ClusterVersion: resp.ClusterVersion, AuthPolicy: resp.AuthPolicy,
	}, nil
}

// admitGossip refuses a new node that has another gossip key, because it would serve requests and never be seen by
// the others. A former member is admitted with another key. Otherwise keys could not be changed one node after
// another.
func (n *node) admitGossip(req *locuspb.JoinRequest) error {
	if req.ClusterId != "" {
		return nil
	}
	want, err := n.o.gossipMAC(req.GetNode().GetNodeId())
	if err != nil {
		return err
	}
	if !hmac.Equal(want, req.GossipMac) {
		return &api.InvalidArgumentError{Reason: "the --gossip-key is not the one that " + n.address + " has: all nodes must have the same key, or none"}
	}
	return nil
}

// isMember reports whether a joining node is in this node's cluster map.
func (n *node) isMember(req *locuspb.JoinRequest) bool {
	known, ok := n.cmap.Node(ids.StoreID(req.GetNode().GetStoreId()))
	return ok && req.ClusterId == n.ident.ClusterID && known.NodeId == req.Node.NodeId
}

// joinWithoutDriver answers a former member instead of the driver, with the nodes that this one knows and its own
// current addresses.
func (n *node) joinWithoutDriver(req *locuspb.JoinRequest) *locuspb.JoinResponse {
	n.cmap.UpdateNodes([]*locuspb.NodeInfo{n.self(), req.Node})
	return &locuspb.JoinResponse{
		ClusterId: n.ident.ClusterID, StoreId: req.Node.StoreId, Nodes: n.cmap.Nodes(), Clock: uint64(n.clock.Hint()),
	}
}

func (s *nodeService) Heartbeat(ctx context.Context, req *locuspb.HeartbeatRequest) (*locuspb.HeartbeatResponse, error) {
	if s.n.refuseExcluded(req.Node) != nil {
		return &locuspb.HeartbeatResponse{Left: true}, nil
	}
	if err := s.n.clock.Update(hlc.Timestamp(req.Clock)); err != nil {
		return nil, err
	}
	resp, err := s.n.driverHost.Heartbeat(ctx, req)
	if err != nil {
		return nil, err
	}
	resp.Clock = uint64(s.n.clock.Hint())
	return resp, nil
}

func (s *nodeService) AskForHeartbeat(context.Context, *locuspb.AskForHeartbeatRequest) (*locuspb.AskForHeartbeatResponse, error) {
	s.n.reporter.Refresh()
	return &locuspb.AskForHeartbeatResponse{}, nil
}

func (s *nodeService) RunRange(ctx context.Context, req *locuspb.RunRangeRequest) (*locuspb.RunRangeResponse, error) {
	return s.n.runRange(ctx, req), nil
}

func (s *nodeService) AllocateIDs(ctx context.Context, req *locuspb.AllocateIDsRequest) (*locuspb.AllocateIDsResponse, error) {
	return heartbeat.CallDriver(ctx, s.n.driverHost,
		func(ctx context.Context, d *placement.Driver) (*locuspb.AllocateIDsResponse, error) {
			first, err := placement.Await(ctx, func(done func(ids.RangeID, error)) { d.AllocateIDs(req.Count, done) })
			return &locuspb.AllocateIDsResponse{First: uint64(first)}, err
		},
		func(ctx context.Context, conn grpc.ClientConnInterface) (*locuspb.AllocateIDsResponse, error) {
			return locuspb.NewNodeClient(conn).AllocateIDs(ctx, req)
		})
}

// AwaitMap is answered by the node that runs the driver.
func (s *nodeService) AwaitMap(ctx context.Context, _ *locuspb.AwaitMapRequest) (*locuspb.AwaitMapResponse, error) {
	return s.n.reporter.AwaitMap(ctx)
}

func (s *nodeService) RangeLocks(ctx context.Context, req *locuspb.RangeLocksRequest) (*locuspb.RangeLocksResponse, error) {
	return s.n.inspect.RangeLocks(ctx, req)
}

func (s *nodeService) DigestRange(ctx context.Context, req *locuspb.DigestRangeRequest) (*locuspb.DigestRangeResponse, error) {
	return s.n.checks.DigestRange(ctx, req)
}
