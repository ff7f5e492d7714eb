package server

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/testutil/simnet"
	"github.com/locuskv/locus/raftstore"
	"github.com/locuskv/locus/server/clustermap"
	"github.com/locuskv/locus/server/internal/member/heartbeat"
	"github.com/locuskv/locus/server/internal/peers/kvclient"
	"github.com/locuskv/locus/server/rpc"
)

// busyNode keeps range functions running until the test ends, and answers all other calls.
type busyNode struct {
	locuspb.UnimplementedNodeServer
	running atomic.Int64
}

func (b *busyNode) RunRange(ctx context.Context, _ *locuspb.RunRangeRequest) (*locuspb.RunRangeResponse, error) {
	b.running.Add(1)
	<-ctx.Done()
	return nil, ctx.Err()
}

func (b *busyNode) Heartbeat(context.Context, *locuspb.HeartbeatRequest) (*locuspb.HeartbeatResponse, error) {
	return &locuspb.HeartbeatResponse{}, nil
}

func (b *busyNode) AllocateIDs(context.Context, *locuspb.AllocateIDsRequest) (*locuspb.AllocateIDsResponse, error) {
	return &locuspb.AllocateIDsResponse{}, nil
}

// TestHeartbeatsPassRangeFunctions: a connection takes 8,192 calls at a time, and a further one waits until one of
// them ends. If heartbeats shared a connection with range functions, a node with that many functions under way on the
// driver's node would fall silent, and count as dead.
//
// It runs in fake time, because on a busy machine the watchdog would take the peer for unresponsive and cancel the calls.
func TestHeartbeatsPassRangeFunctions(t *testing.T) {
	synctest.Test(t, testHeartbeatsPassRangeFunctions)
}

func testHeartbeatsPassRangeFunctions(t *testing.T) {
	listener, err := simnet.Machine(t).Listen("127.0.0.1:0")
	require.NoError(t, err)
	node := &busyNode{}
	s := grpc.NewServer(rpc.ServerOptions(insecure.NewCredentials())...)
	locuspb.RegisterNodeServer(s, node)
	go func() { _ = s.Serve(listener) }()
	t.Cleanup(s.Stop)

	pool := rpc.NewPool(dialOptions(t, insecure.NewCredentials())...)
	t.Cleanup(pool.Close)
	cmap := &clustermap.Map{}
	cmap.AddNodes([]*locuspb.NodeInfo{{StoreId: 2, Address: listener.Addr().String()}})
	p := &kvclient.Peers{Self: 1, Clock: hlc.NewClock(time.Now, 0), Pool: pool, Map: cmap, Watchdog: pool.Watchdog()}
	f := &heartbeat.Finder{Self: 1, Store: &fakeStore{}, Map: cmap, Peers: p, Pool: pool, Gossip: func() (string, bool) { return "", false }}

	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	const calls = 8192
	for range calls + 100 {
		go func() { _, _ = p.RunRange(ctx, ids.StoreID(2), &locuspb.RunRangeRequest{}) }()
	}
	require.Eventually(t, func() bool { return node.running.Load() == calls }, time.Minute, time.Millisecond)

	limited, end := context.WithTimeout(ctx, 10*time.Second)
	defer end()
	nobody := func(context.Context) (struct{}, error) { return struct{}{}, &api.NotDriverError{} }
	_, err = heartbeat.AskDriver(limited, f, rpc.Heartbeats, nobody, func(ctx context.Context, conn grpc.ClientConnInterface) (struct{}, error) {
		_, err := locuspb.NewNodeClient(conn).Heartbeat(ctx, &locuspb.HeartbeatRequest{})
		return struct{}{}, err
	})
	require.NoError(t, err, "a heartbeat")
	_, err = heartbeat.AskDriver(limited, f, rpc.Control, nobody, func(ctx context.Context, conn grpc.ClientConnInterface) (struct{}, error) {
		_, err := locuspb.NewNodeClient(conn).AllocateIDs(ctx, &locuspb.AllocateIDsRequest{})
		return struct{}{}, err
	})
	require.NoError(t, err, "a call of the driver")
	require.Equal(t, int64(calls), node.running.Load())
}

// fakeStore is a store without replicas.
type fakeStore struct{}

func (*fakeStore) Range(ids.RangeID) (raftstore.RangeInfo, bool) { return raftstore.RangeInfo{}, false }
