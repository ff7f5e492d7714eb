package server

import (
	"context"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/testutil/simnet"
	"github.com/locuskv/locus/server/internal/member/datadir"
	"github.com/locuskv/locus/server/internal/member/heartbeat"
	"github.com/locuskv/locus/server/rpc"
)

// bootstrappingNode is a node without data that listens as if it were outside loopback. beginning returns the result
// of listenForOldCluster.
func bootstrappingNode(t *testing.T, o Options) (n *node, beginning <-chan error) {
	t.Helper()
	l, err := simnet.Machine(t).Listen("127.0.0.1:0")
	require.NoError(t, err)
	t.Cleanup(func() { _ = l.Close() })
	o.Listen = "10.0.0.1:7400"
	creds, err := o.credentials()
	require.NoError(t, err)
	n = &node{o: o, creds: creds, log: slog.New(slog.DiscardHandler), listener: l, Node: Node{address: l.Addr().String()}, dir: &datadir.Dir{Fresh: true}}
	done := make(chan error, 1)
	go func() { done <- n.listenForOldCluster(t.Context()) }()
	return n, done
}

// TestListenForOldCluster: a node that is about to begin a cluster fails if a node of an old cluster calls, and only
// then. Otherwise its port then serves the new cluster.
func TestListenForOldCluster(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	open := Options{Insecure: true}
	var closed Options
	var other, alice, bob TLSFiles
	synctest.Test(t, func(t *testing.T) { // so that the certificates are valid in the bubbles below
		ca := newAuthority(t, dir, "ca")
		closed.TLS, other = ca.issue(t, dir, "node"), ca.issue(t, dir, "other")
		alice, bob = ca.issue(t, dir, "alice", clientOnly), ca.issue(t, dir, "bob", clientOnly)
	})
	for _, c := range []struct {
		name  string
		o     Options
		files TLSFiles // of the caller
		call  func(ctx context.Context, conn grpc.ClientConnInterface) error
		mark  []grpc.DialOption
		fails bool // because the call is one of an old cluster's node
	}{
		{"a node", open, TLSFiles{}, allocate, rpc.Identify("old"), true},
		{"a member that starts again", open, TLSFiles{}, joinOld("old"), nil, true},
		{"a new node", open, TLSFiles{}, joinOld(""), nil, false},
		{"a client", open, TLSFiles{}, routes, nil, false},
		{"a node with a certificate", closed, other, allocate, rpc.Identify("old"), true},
		{"a client that says it is a node", closed, alice, allocate, rpc.Identify("old"), false},
		{"a client that says it is a member", closed, bob, joinOld("old"), nil, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				n, beginning := bootstrappingNode(t, c.o)
				creds := insecure.NewCredentials()
				if !c.o.Insecure {
					o, err := Options{TLS: c.files}.credentials()
					require.NoError(t, err)
					creds = o.client
				}
				conn, err := grpc.NewClient("passthrough:///"+n.address, append(dialOptions(t, creds), c.mark...)...)
				require.NoError(t, err)
				defer conn.Close()
				require.Equal(t, codes.Unavailable, status.Code(c.call(t.Context(), conn)))
				err = <-beginning
				if c.fails {
					var old *OldClusterError
					require.ErrorAs(t, err, &old)
					require.Equal(t, OldClusterError{Address: n.address, Caller: "127.0.0.1", Cluster: "old"}, *old)
					return
				}
				require.NoError(t, err)
				n.guard = &rpc.Guard{Cluster: "new"}
				s := grpc.NewServer(append(rpc.ServerOptions(insecure.NewCredentials()), n.guard.Options()...)...)
				locuspb.RegisterNodeServer(s, &nodeService{n: n})
				defer s.Stop()
				go func() { _ = s.Serve(n.listener) }()
				next, err := grpc.NewClient("passthrough:///"+n.address, dialOptions(t, insecure.NewCredentials())...)
				require.NoError(t, err)
				defer next.Close()
				var other *api.ClusterMismatchError
				require.ErrorAs(t, api.FromStatus(allocate(t.Context(), next)), &other, "the next server answers")
			})
		})
	}
}

func allocate(ctx context.Context, conn grpc.ClientConnInterface) error {
	_, err := locuspb.NewNodeClient(conn).AllocateIDs(ctx, &locuspb.AllocateIDsRequest{})
	return err
}

func routes(ctx context.Context, conn grpc.ClientConnInterface) error {
	_, err := locuspb.NewLocusClient(conn).Routes(ctx, &locuspb.RoutesRequest{})
	return err
}

func joinOld(cluster string) func(context.Context, grpc.ClientConnInterface) error {
	return func(ctx context.Context, conn grpc.ClientConnInterface) error {
		_, err := locuspb.NewNodeClient(conn).Join(ctx, &locuspb.JoinRequest{ClusterId: cluster})
		return err
	}
}

// TestSilentStoresAreCalled: a store that was away so long that no range has a replica there is called all the same,
// so that it learns of its old cluster when it is about to begin a new one.
func TestSilentStoresAreCalled(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		n, beginning := bootstrappingNode(t, Options{Insecure: true})
		s := &storeProber{
			options: append(dialOptions(t, insecure.NewCredentials()), rpc.Identify("old")...), ctx: ctx, log: n.log,
			stores: func() []*locuspb.NodeInfo { return []*locuspb.NodeInfo{{StoreId: 1, Address: n.address}} },
			spawn:  func(f func()) { go f() },
		}
		ticker := time.NewTicker(heartbeat.DriverPeriod)
		defer ticker.Stop()
		for {
			select {
			case err := <-beginning:
				var old *OldClusterError
				require.ErrorAs(t, err, &old)
				require.Equal(t, "old", old.Cluster)
				return
			case <-ticker.C:
				s.tick()
			}
		}
	})
}
