package server

import (
	"context"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/testutil/simnet"
	"github.com/locuskv/locus/server/internal/compute/fnservice"
	"github.com/locuskv/locus/server/internal/member/heartbeat"
	"github.com/locuskv/locus/server/internal/peers/kvclient"
	"github.com/locuskv/locus/server/rpc"
)

// losingFirstAnswers returns the service of a node that forwards requests to the driver on n. The first call of each
// method is executed, and its answer is lost.
func losingFirstAnswers(t *testing.T, n *node) *locusService {
	var called sync.Map
	lossy := grpc.NewServer(grpc.UnaryInterceptor(func(ctx context.Context, req any, info *grpc.UnaryServerInfo, handle grpc.UnaryHandler) (any, error) {
		resp, err := handle(ctx, req)
		if err != nil {
			return nil, api.ToStatus(err)
		}
		if _, again := called.LoadOrStore(info.FullMethod, true); !again {
			return nil, status.Error(codes.Unavailable, "connection lost")
		}
		return resp, nil
	}))
	locuspb.RegisterLocusServer(lossy, &locusService{Service: &n.fnService, n: n})
	locuspb.RegisterNodeServer(lossy, &nodeService{Service: &n.fnService, n: n})
	listener, err := simnet.Machine(t).Listen("127.0.0.1:0")
	require.NoError(t, err)
	go func() { _ = lossy.Serve(listener) }()
	t.Cleanup(lossy.Stop)
	pool := rpc.NewPool(n.dial...) // the node closes its own connections to addresses of non-members
	t.Cleanup(pool.Close)
	self := n.ident.StoreID + 1
	finder := &heartbeat.Finder{
		Self: self, Store: &fakeStore{}, Map: n.cmap, Pool: pool, Peers: &kvclient.Peers{Self: self, Map: n.cmap, Pool: pool, Watchdog: pool.Watchdog()},
		Gossip: func() (string, bool) { return listener.Addr().String(), true },
	}
	host := &heartbeat.DriverHost{Finder: finder}
	reporter := &heartbeat.Reporter{Config: heartbeat.Config{DriverHost: host, Log: n.log}}
	return &locusService{
		Service: &fnservice.Service{Functions: n.functions, Map: n.cmap, DriverHost: host, Reporter: reporter},
		n:       &node{cmap: n.cmap, reporter: reporter, driverHost: host},
	}
}

// A request whose answer was lost succeeds when the node retries it. A new request for the same change still fails.
func TestRetriesRecognizeTheirOwnWork(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		ctx, n := t.Context(), startNode(t, testOptions(t, t.TempDir()))
		db := openClient(t, []*node{n})
		_, err := db.RegisterFunction(ctx, "vcall", versionGuest('1'))
		require.NoError(t, err)

		simnet.Step(t, "create and drop", func(t *testing.T) {
			s := losingFirstAnswers(t, n)
			made, err := s.CreateKeyspace(ctx, &locuspb.CreateKeyspaceRequest{Name: "a"})
			require.NoError(t, err)
			_, err = s.CreateKeyspace(ctx, &locuspb.CreateKeyspaceRequest{Name: "a"})
			require.ErrorAs(t, err, new(*api.KeyspaceExistsError))
			_, err = losingFirstAnswers(t, n).DropKeyspace(ctx, &locuspb.DropKeyspaceRequest{Name: "a", Id: &made.Keyspace.Id})
			require.NoError(t, err)
		})
		simnet.Step(t, "split", func(t *testing.T) {
			s, key := losingFirstAnswers(t, n), append(keys.KeyspacePrefix(1), 'm')
			split, err := s.SplitRange(ctx, &locuspb.SplitRangeRequest{Key: key})
			require.NoError(t, err)
			require.Equal(t, key, split.Key)
			_, err = s.SplitRange(ctx, &locuspb.SplitRangeRequest{Key: key})
			require.ErrorContains(t, err, `begins at key "m" already`)
		})
		simnet.Step(t, "remove a function", func(t *testing.T) {
			s := losingFirstAnswers(t, n)
			resp, err := s.RemoveFunction(ctx, &locuspb.RemoveFunctionRequest{Name: "vcall"})
			require.NoError(t, err)
			require.Len(t, resp.Removed, 1)
			_, err = s.RemoveFunction(ctx, &locuspb.RemoveFunctionRequest{Name: "vcall"})
			require.ErrorAs(t, err, new(*api.FunctionNotFoundError))
		})
	})
}
