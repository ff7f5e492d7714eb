package client

import (
	"context"
	"net"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"

	"github.com/locuskv/locus/api/locuspb"
)

// askedNode counts the requests for routes that it gets.
type askedNode struct {
	nullNode
	asked atomic.Int64
}

func (n *askedNode) Routes(context.Context, *locuspb.RoutesRequest) (*locuspb.RoutesResponse, error) {
	n.asked.Add(1)
	return n.routes, nil
}

func startAsked(t testing.TB) (*askedNode, Options) {
	lis, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	n := &askedNode{}
	n.routes = &locuspb.RoutesResponse{
		Clock: 1, ClusterId: "5f0c2a1e-0000-4000-8000-000000000000",
		Nodes: []*locuspb.NodeInfo{{StoreId: 1, Address: lis.Addr().String(), State: "up"}},
	}
	srv := grpc.NewServer()
	locuspb.RegisterLocusServer(srv, n)
	go func() { _ = srv.Serve(lis) }()
	t.Cleanup(srv.Stop)
	return n, Options{Addrs: []string{lis.Addr().String()}}
}

// TestOpenAsksOnce: Open needs a single response. A client that is opened for one command should not wait for more.
func TestOpenAsksOnce(t *testing.T) {
	n, o := startAsked(t)
	for i, id := range []string{"", n.routes.ClusterId} {
		o.ClusterID = id
		db, err := Open(ctx, o)
		require.NoError(t, err)
		require.Equal(t, n.routes.ClusterId, db.conns.ClusterID())
		require.NoError(t, db.Close())
		require.EqualValues(t, i+1, n.asked.Load())
	}
}

// BenchmarkOpen opens and closes clients one after another.
func BenchmarkOpen(b *testing.B) {
	_, o := startAsked(b)
	for b.Loop() {
		db, err := Open(ctx, o)
		require.NoError(b, err)
		require.NoError(b, db.Close())
	}
}
