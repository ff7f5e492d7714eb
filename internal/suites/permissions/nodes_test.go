//go:build integration

package permissions

import (
	"context"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/base/machine"
	"github.com/locuskv/locus/internal/testutil/simnet"
	"github.com/locuskv/locus/locustest"
	"github.com/locuskv/locus/server"
)

// connect opens a client through one node, which checks the token by itself.
func connect(ctx context.Context, c *locustest.Cluster, addr, token string) error {
	db, err := client.Open(ctx, client.Options{Addrs: []string{addr}, TLSFiles: client.TLSFiles{CA: c.CA()}, Token: client.StaticToken(token), Timeout: patience})
	if err != nil {
		return err
	}
	return db.Close()
}

func TestU8NodesDecideWithoutTheDriver(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		ctx, c := simnet.Context(t), locustest.New(t, locustest.Nodes(3), locustest.Permissions())
		alice := c.Token(t, "alice")
		bob := c.Token(t, "bob")
		carol := c.Token(t, "carol")
		done, err := c.DB.Auth().RemoveUser(ctx, "alice")
		require.NoError(t, err)
		require.Empty(t, done.Pending)
		for _, n := range c.Nodes {
			require.ErrorAs(t, connect(ctx, c, n.Addr(), alice), new(*client.AuthenticationError))
		}

		late, dave := c.Nodes[2], c.Token(t, "dave")
		require.NoError(t, late.Stop(ctx))
		_, err = c.DB.Auth().RemoveUser(ctx, "dave")
		require.NoError(t, err)
		require.NoError(t, late.Restart(ctx))
		require.ErrorAs(t, connect(ctx, c, late.Addr(), dave), new(*client.AuthenticationError), "a node that starts first asks the driver")

		require.NoError(t, late.Stop(ctx))
		done, err = c.DB.Auth().RemoveUser(ctx, "bob")
		require.NoError(t, err)
		require.Equal(t, []client.StoreID{client.StoreID(late.StoreID())}, done.Pending)
		require.NoError(t, c.Nodes[0].Stop(ctx))
		require.NoError(t, c.Nodes[1].Stop(ctx))

		require.NoError(t, late.Restart(ctx)) // alone, so there is no driver
		require.NoError(t, connect(ctx, c, late.Addr(), carol))
		require.NoError(t, connect(ctx, c, late.Addr(), bob), "as the response has said")
		require.ErrorAs(t, connect(ctx, c, late.Addr(), alice), new(*client.AuthenticationError))

		require.NoError(t, os.Remove(filepath.Join(c.Nodes[0].Options.Data, "AUTH")))
		require.NoError(t, c.Nodes[0].Restart(ctx))
		require.ErrorAs(t, connect(ctx, c, c.Nodes[0].Addr(), bob), new(*client.AuthenticationError))
		require.NoError(t, connect(ctx, c, c.Nodes[0].Addr(), carol))
		require.EventuallyWithT(t, func(e *assert.CollectT) {
			require.ErrorAs(e, connect(ctx, c, late.Addr(), bob), new(*client.AuthenticationError))
		}, patience, poll)
	})
}

func TestU6EveryNodeNeedsTheNodeName(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		ctx, c := simnet.Context(t), locustest.New(t, locustest.Permissions())
		first, elsewhere := c.Nodes[0], machine.With(ctx, simnet.Of(t).Host("second"))
		joiner := func(name string) server.Options {
			o := first.Options
			o.Data = t.TempDir()
			o.Listen = "127.0.0.1:0"
			o.GossipListen = "127.0.0.1:0"
			o.HTTPListen = "127.0.0.1:0"
			o.Join, o.TLSNodeName = []string{first.Addr()}, name
			return o
		}
		_, err := server.Start(elsewhere, joiner("localhost"))
		require.ErrorContains(t, err, "--tls-node-name")

		o := joiner(first.Options.TLSNodeName)
		second, err := server.Start(elsewhere, o)
		require.NoError(t, err)
		require.ErrorIs(t, connect(ctx, c, second.Addr(), "locus_0"), client.ErrPermission)
		require.NoError(t, second.Stop(ctx))
		o.TLSNodeName = "localhost"
		_, err = server.Start(elsewhere, o)
		require.ErrorContains(t, err, "--tls-node-name")

		o.TLSNodeName = first.Options.TLSNodeName
		second, err = server.Start(elsewhere, o)
		require.NoError(t, err)
		require.EventuallyWithT(t, func(e *assert.CollectT) {
			done, err := c.DB.Auth().Disable(ctx)
			require.NoError(e, err)
			require.Empty(e, done.Pending)
		}, patience, poll)
		require.NoError(t, second.Stop(ctx))
		o.TLSNodeName = "localhost"
		second, err = server.Start(elsewhere, o)
		require.NoError(t, err)
		defer func() { require.NoError(t, second.Stop(context.Background())) }()
		_, err = c.DB.Auth().Enable(ctx, locustest.Admin)
		require.ErrorContains(t, err, "check s2")
	})
}
