//go:build integration

package server

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/testutil/simnet"
	"github.com/locuskv/locus/server/internal/member/heartbeat"
	"github.com/locuskv/locus/server/internal/peers/kvclient"
	"github.com/locuskv/locus/server/rpc"
)

// TestClientBelievesTheLargerCluster: one of the addresses that a client was given now belongs to a stray cluster.
// Whichever node answers first, the client uses the cluster with more nodes. Between two clusters of the same size it
// returns an error.
func TestClientBelievesTheLargerCluster(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, 2)
		stray := startNode(t, testOptions(t, filepath.Join(t.TempDir(), "stray")))
		nodes, s := c.nodes(), stray
		a, b := nodes[0], nodes[1]
		eventually(t, "both know both", func() bool { return len(a.cmap.Nodes()) == 2 && len(b.cmap.Nodes()) == 2 })
		ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
		defer cancel()
		open := func(o client.Options) (string, error) {
			db, err := client.Open(simnet.Context(t), o)
			if err != nil {
				return "", err
			}
			defer func() { require.NoError(t, db.Close()) }()
			status, err := db.Status(ctx)
			return status.ClusterID, err
		}
		for _, addrs := range [][]string{{s.Addr(), a.Addr(), b.Addr()}, {a.Addr(), s.Addr(), b.Addr()}, {b.Addr(), s.Addr()}, {s.Addr(), b.Addr()}} {
			got, err := open(client.Options{Addrs: addrs})
			require.NoError(t, err)
			require.Equal(t, a.ClusterID(), got)
		}
		got, err := open(client.Options{Addrs: []string{s.Addr()}})
		require.NoError(t, err)
		require.Equal(t, s.ClusterID(), got, "a client with one address uses the cluster there")
		got, err = open(client.Options{Addrs: []string{s.Addr(), a.Addr()}, ClusterID: strings.ToUpper(s.ClusterID())})
		require.NoError(t, err)
		require.Equal(t, s.ClusterID(), got)
		_, err = open(client.Options{Addrs: []string{s.Addr()}, ClusterID: a.ClusterID()})
		require.ErrorContains(t, err, "belongs to cluster "+s.ClusterID()+", but the client options specify "+a.ClusterID())

		second := startNode(t, testOptions(t, filepath.Join(t.TempDir(), "second")))
		_, err = open(client.Options{Addrs: []string{s.Addr(), second.Addr()}})
		var invalid *client.InvalidArgumentError
		require.ErrorAs(t, err, &invalid)
		require.ErrorContains(t, err, s.ClusterID())
		require.ErrorContains(t, err, second.ClusterID())
	})
}

// TestDriverBehindAStray: the most likely address of the driver now belongs to another cluster. The next candidate is
// asked.
func TestDriverBehindAStray(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := startNode(t, testOptions(t, filepath.Join(t.TempDir(), "n")))
		stray := startNode(t, testOptions(t, filepath.Join(t.TempDir(), "stray")))
		eventually(t, "a driver that is known", func() bool {
			_, err := n.driverHost.Driver()
			return err == nil && len(n.cmap.Nodes()) == 1
		})
		f := &heartbeat.Finder{
			Self: n.ident.StoreID + 1, Store: &fakeStore{}, Map: n.cmap, Pool: n.pool,
			Peers:  &kvclient.Peers{Self: n.ident.StoreID + 1, Map: n.cmap, Pool: n.pool, Watchdog: n.peers.Watchdog},
			Gossip: func() (string, bool) { return stray.Addr(), true },
		}
		require.Equal(t, []string{stray.Addr(), n.Addr()}, f.Candidates()[:2])
		got, err := heartbeat.AskDriver(t.Context(), f, rpc.Control,
			func(context.Context) (*locuspb.ListNodesResponse, error) { return nil, &api.NotDriverError{} },
			func(ctx context.Context, conn grpc.ClientConnInterface) (*locuspb.ListNodesResponse, error) {
				return locuspb.NewLocusClient(conn).ListNodes(ctx, &locuspb.ListNodesRequest{})
			})
		require.NoError(t, err)
		require.Equal(t, n.NodeID(), got.Nodes[0].NodeId)
	})
}

// TestJoinNamesAStray: the address that a healthy node is to join now belongs to a stray cluster. The node starts if
// another node of its own cluster answers. Otherwise it is refused, and the error says what to do.
func TestJoinNamesAStray(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, 2)
		stray := startNode(t, testOptions(t, filepath.Join(t.TempDir(), "stray")))
		nodes := c.nodes()
		a, b := nodes[0], nodes[1]
		remembers := func(n *node) bool {
			others, formerAddress := n.dir.ReadPeers()
			return len(others) == 1 && formerAddress == n.Addr()
		}
		eventually(t, "both remember both", func() bool { return remembers(a) && remembers(b) })
		stopNode(t, b)
		b = startNode(t, testOptions(t, b.o.Data, stray.Addr()))
		require.Equal(t, a.ClusterID(), b.ClusterID())
		stopNode(t, b)
		stopNode(t, a)
		var other *OtherClusterError
		require.ErrorAs(t, tryStart(t, testOptions(t, b.o.Data, stray.Addr())), &other)
		require.Equal(t, []string{a.ClusterID(), stray.ClusterID(), stray.Addr()}, []string{other.Have, other.Contacts, other.Address})
		require.ErrorContains(t, other, "export what was written there")
	})
}

// TestCopyOfALoneNode: no other node knows where the original runs, so it is looked for at the address at which it
// ran when it was copied.
func TestCopyOfALoneNode(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		base := t.TempDir()
		o := testOptions(t, filepath.Join(base, "n"))
		reserveAddress(t, &o)
		n := startNode(t, o)
		eventually(t, "the directory knows the address", func() bool {
			_, formerAddress := n.dir.ReadPeers()
			return formerAddress == n.Addr()
		})
		stopNode(t, n)
		require.NoError(t, os.CopyFS(filepath.Join(base, "copy"), os.DirFS(o.Data)))
		n = startNode(t, o)
		var copied *CopyError
		require.ErrorAs(t, tryStart(t, testOptions(t, filepath.Join(base, "copy"))), &copied)
		require.Equal(t, CopyError{Path: filepath.Join(base, "copy"), Node: n.NodeID(), Address: n.Addr()}, *copied)
		stopNode(t, n)
		require.NoError(t, tryStart(t, testOptions(t, o.Data)), "a node that has moved is no copy")
	})
}
