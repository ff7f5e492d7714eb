//go:build integration

package cluster

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/locustest"
)

// TestAddressOfAnotherCluster: a node's address passes to a node of another cluster, whose ranges and keyspaces have
// the same ids. A client of the first cluster neither reads nor writes there.
func TestAddressOfAnotherCluster(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		empty := t.TempDir()
		c := locustest.New(t)
		db := c.DB
		ctx, cancel := context.WithTimeout(context.Background(), testTimeout)
		defer cancel()
		mine := db.Keyspace("default")
		_, err := mine.Put(ctx, []byte("k"), []byte("of the first"))
		require.NoError(t, err)

		c.Nodes[0].Options.Data = empty
		require.NoError(t, c.Nodes[0].Restart(ctx))
		second, err := client.Open(ctx, client.Options{Addrs: c.Addrs(), Dial: c.Dial, Timeout: testTimeout})
		require.NoError(t, err)
		defer func() { require.NoError(t, second.Close()) }()
		there := second.Keyspace("default")
		_, err = there.Put(ctx, []byte("k"), []byte("of the second"))
		require.NoError(t, err)

		soon := func() (context.Context, context.CancelFunc) { return context.WithTimeout(ctx, 2*time.Second) }
		short, stop := soon()
		defer stop()
		_, err = mine.Put(short, []byte("k"), []byte("astray"))
		require.Error(t, err)
		short, stop = soon()
		defer stop()
		item, err := mine.Get(short, []byte("k"))
		require.Error(t, err, "it read %q", item.Value)
		require.NotErrorIs(t, err, client.ErrNotFound)
		short, stop = soon()
		defer stop()
		_, err = db.Status(short)
		require.Error(t, err)

		item, err = there.Get(ctx, []byte("k"))
		require.NoError(t, err)
		require.Equal(t, "of the second", string(item.Value))
	})
}
