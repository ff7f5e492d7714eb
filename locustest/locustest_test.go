package locustest_test

import (
	"net"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/locustest"
	"github.com/locuskv/locus/server"
)

func TestKeyspacesAreSeparateAndSurviveARestart(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		ctx, c := t.Context(), locustest.New(t)
		a, b := c.Keyspace(t, "m"), c.Keyspace(t)
		ranges, err := a.Ranges(ctx)
		require.NoError(t, err)
		require.Len(t, ranges, 2)
		_, err = a.Put(ctx, []byte("k"), []byte("v"))
		require.NoError(t, err)

		require.NoError(t, c.Nodes[0].Restart(ctx))
		_, err = a.Get(ctx, []byte("k"))
		require.NoError(t, err)
		_, err = b.Get(ctx, []byte("k"))
		require.ErrorIs(t, err, client.ErrNotFound)
	})
}

func TestClusterSurvivesTheLossOfAnyNode(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		ctx, c := t.Context(), locustest.New(t, locustest.Nodes(3))
		ks, addrs := c.Keyspace(t), c.Addrs()
		for _, n := range c.Nodes {
			require.NoError(t, n.Stop(ctx))
			_, err := ks.Put(ctx, []byte("k"), []byte("v"))
			require.NoError(t, err)
			require.NoError(t, n.Restart(ctx))
			require.NoError(t, c.WaitHealthy(ctx))
		}
		require.Equal(t, addrs, c.Addrs())
	})
}

func TestFailedStartLeavesNothingBehind(t *testing.T) {
	t.Parallel()
	_, err := locustest.Start(t.Context(), locustest.Nodes(0))
	require.ErrorContains(t, err, "at least one node")

	var first server.Options
	_, err = locustest.Start(t.Context(), locustest.Nodes(2), locustest.Configure(func(node int, o *server.Options) {
		if node == 0 {
			first = *o
		} else {
			o.Reads = "invalid"
		}
	}))
	require.ErrorAs(t, err, new(*server.OptionError))
	require.NoDirExists(t, first.Data)
	_, err = net.Dial("tcp", first.Listen)
	require.Error(t, err)
}

func TestTwoNodesAreHealthy(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		nodes, err := locustest.New(t, locustest.Nodes(2)).DB.Nodes(t.Context())
		require.NoError(t, err)
		require.Len(t, nodes, 2)
	})
}
