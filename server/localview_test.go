package server

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/server/internal/member/heartbeat"
)

// clientTimeout is how long a client waits for an answer of one node.
const clientTimeout = 3 * time.Second

// TestAnswersWithoutADriver: two of three nodes are gone, so there is no placement driver. The last node answers with
// what it knows, within the time that a client waits. The answer is marked as a LocalView and has its age,
// also after the node was restarted alone.
func TestAnswersWithoutADriver(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, 3)
		client := newTestClient(t, c.nodes)
		eventually(t, "three replicas of everything", func() bool {
			s := c.status(client)
			return s.LiveNodes == 3 && s.Underreplicated == 0 && s.Unavailable == 0 && s.WantedReplicas == 3
		})
		ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
		defer cancel()
		_, err := client.locus(c.nodes()[0]).CreateKeyspace(ctx, &locuspb.CreateKeyspaceRequest{Name: "flights"})
		require.NoError(t, err)

		require.NoError(t, c.nodes()[0].jobs.EnsureJobKeyspace(ctx)) // a keyspace that users don't see

		var last *node
		var dir string
		driver := c.leader(ids.SystemRange)
		for d, n := range c.by {
			if n != driver {
				last, dir = n, d
			}
		}
		eventually(t, "the last node to know the keyspaces", func() bool { return len(last.inspect.KnownKeyspaces()) == 3 })
		for d, n := range c.by {
			if n != last {
				c.set(d, nil)
				crash(t, n)
			}
		}

		status := client.checkLocalAnswers(last, 1)
		require.Positive(t, status.LocalView.AgeMs)
		require.EqualValues(t, 2, status.Keyspaces, "flights and the default keyspace")

		// Another node may reach a driver, so this one returns an error before the caller's deadline.
		_, err = client.locus(last).CreateKeyspace(ctx, &locuspb.CreateKeyspaceRequest{Name: "more"})
		require.Equal(t, api.CodeUnavailable, api.CodeOf(api.FromStatus(err)), "%v", err)

		join := driver.Addr()
		crash(t, last)
		last = startNode(t, testOptions(t, dir, join))
		c.set(dir, last)
		status = client.checkLocalAnswers(last, 1)
		require.Zero(t, status.LocalView.AgeMs, "no driver has answered since the start")
	})
}

// checkLocalAnswers checks the answers of a node without a driver, in a cluster of three of which live are alive.
func (c *testClient) checkLocalAnswers(n *node, live int) *locuspb.StatusResponse {
	t, store := c.t, uint64(n.ident.StoreID)
	var status *locuspb.StatusResponse
	ask := func(f func(context.Context) error) {
		ctx, cancel := context.WithTimeout(context.Background(), clientTimeout)
		defer cancel()
		require.NoError(t, f(ctx))
	}
	ask(func(ctx context.Context) (err error) {
		status, err = c.locus(n).Status(ctx, &locuspb.StatusRequest{})
		return err
	})
	require.NotNil(t, status.LocalView)
	require.EqualValues(t, live, status.LiveNodes, "gossip may still list the dead nodes, but they accept no connection")
	require.Equal(t, store, status.LocalView.StoreId)
	require.EqualValues(t, 3, status.LiveNodes+status.SuspectNodes+status.DeadNodes)
	require.GreaterOrEqual(t, status.Ranges, uint64(3))
	require.Equal(t, status.Ranges, status.Unavailable, "one of three voters can't lead")
	require.Empty(t, status.ClockOff, "no other store has compared its clock")

	ask(func(ctx context.Context) error {
		nodes, err := c.locus(n).ListNodes(ctx, &locuspb.ListNodesRequest{})
		require.NoError(t, err)
		require.Equal(t, store, nodes.LocalView.GetStoreId())
		require.Len(t, nodes.Nodes, 3)
		for _, info := range nodes.Nodes {
			require.Equal(t, info.StoreId == store, info.State == heartbeat.StateUp, "store %d is %s", info.StoreId, info.State)
			require.NotEmpty(t, info.Address)
			require.Zero(t, info.Leases)
		}
		return nil
	})
	ask(func(ctx context.Context) error {
		spaces, err := c.locus(n).ListKeyspaces(ctx, &locuspb.ListKeyspacesRequest{LocalViewWillDo: true})
		require.NoError(t, err)
		require.Equal(t, store, spaces.LocalView.GetStoreId())
		routes, err := c.locus(n).Routes(ctx, &locuspb.RoutesRequest{Span: &locuspb.Span{}})
		require.NoError(t, err)
		require.GreaterOrEqual(t, len(routes.Routes), 3)
		return nil
	})
	return status
}

// TestDriverWithoutAMajority: the driver's own node lives, and the two others are gone. Without a confirmation the driver would
// answer for the cluster until it writes something, some half a minute later. With it, it does so until its lease has ended.
func TestDriverWithoutAMajority(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, 3)
		client := newTestClient(t, c.nodes)
		eventually(t, "three replicas of everything", func() bool {
			s := c.status(client)
			return s.LiveNodes == 3 && s.Underreplicated == 0 && s.Unavailable == 0 && s.WantedReplicas == 3
		})
		driver := c.leader(ids.SystemRange)
		eventually(t, "the driver's ranges to quiesce", func() bool {
			ranges := uint64(len(driver.store.Ranges()))
			return driver.store.Collect().Quiesced >= ranges
		})
		for d, n := range c.by {
			if n != driver {
				c.set(d, nil)
				crash(t, n)
			}
		}
		require.Eventually(t, func() bool {
			status, err := client.locus(driver).Status(t.Context(), &locuspb.StatusRequest{})
			return err == nil && status.LocalView != nil
		}, 12*time.Second, 100*time.Millisecond)
		client.checkLocalAnswers(driver, 1)
	})
}
