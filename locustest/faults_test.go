package locustest_test

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/locustest"
	"github.com/locuskv/locus/server"
)

func leaseholder(t *testing.T, c *locustest.Cluster, ks *client.Keyspace) *locustest.Node {
	t.Helper()
	ranges, err := ks.Ranges(t.Context())
	require.NoError(t, err)
	i := slices.IndexFunc(c.Nodes, func(n *locustest.Node) bool { return n.StoreID() == uint64(ranges[0].Leaseholder) })
	require.NotEqual(t, -1, i)
	return c.Nodes[i]
}

func put(t *testing.T, ks *client.Keyspace, value string) {
	t.Helper()
	_, err := ks.Put(t.Context(), []byte("k"), []byte(value))
	require.NoError(t, err)
}

// A put needs a round trip to the leaseholder and one from there to a follower. A get under a lease needs only the first.
func TestDelaysCountRoundTrips(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := locustest.New(t, locustest.Nodes(3))
		ks := c.Keyspace(t)
		for i, a := range c.Nodes {
			c.ClientLink(a).Delay(time.Millisecond)
			for _, b := range c.Nodes[:i] {
				c.Link(a, b).Delay(20 * time.Millisecond)
			}
		}
		quickest := func(f func()) time.Duration {
			least := time.Hour
			for range 10 {
				began := time.Now()
				f()
				least = min(least, time.Since(began))
			}
			return least
		}
		require.Equal(t, 42*time.Millisecond, quickest(func() { put(t, ks, "v") }))
		require.Equal(t, 2*time.Millisecond, quickest(func() {
			_, err := ks.Get(t.Context(), []byte("k"))
			require.NoError(t, err)
		}))
	})
}

func TestOnlyAMajorityWrites(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := locustest.New(t, locustest.Nodes(3))
		ks := c.Keyspace(t)
		put(t, ks, "before")
		c.Partition(leaseholder(t, c, ks))
		put(t, ks, "majority")

		for _, n := range c.Nodes {
			c.Partition(n)
		}
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		defer cancel()
		_, err := ks.Put(ctx, []byte("other"), []byte("nobody"))
		require.Error(t, err)

		c.Heal()
		require.NoError(t, c.WaitHealthy(t.Context()))
		item, err := ks.Get(t.Context(), []byte("k"))
		require.NoError(t, err)
		require.Equal(t, "majority", string(item.Value))
	})
}

func TestANodeWithAWrongClockLeadsNoRange(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := locustest.New(t, locustest.Nodes(3))
		ks := c.Keyspace(t)
		wrong := leaseholder(t, c, ks)
		wrong.SetClockOffset(-time.Minute)
		time.Sleep(15 * time.Second)
		require.NotEqual(t, wrong.StoreID(), leaseholder(t, c, ks).StoreID())
		put(t, ks, "v")
	})
}

func TestDaysPassWhileNodesAreDown(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const day = 24 * time.Hour
		redis := locustest.Configure(func(_ int, o *server.Options) { o.RedisListen = "127.0.0.1:0" })
		ctx, c := t.Context(), locustest.New(t, locustest.Permissions(), redis)
		address := c.Nodes[0].RedisAddr()
		ks := c.Keyspace(t)
		for key, ttl := range map[string]time.Duration{"short": day, "long": 90 * day} {
			_, err := ks.Put(ctx, []byte(key), nil, client.TTL(ttl))
			require.NoError(t, err)
		}
		c.Nodes[0].Crash()
		time.Sleep(60 * day)
		require.NoError(t, c.Nodes[0].Restart(ctx))
		require.Equal(t, address, c.Nodes[0].RedisAddr())
		_, err := ks.Get(ctx, []byte("short"))
		require.ErrorIs(t, err, client.ErrNotFound)
		_, err = ks.Get(ctx, []byte("long"))
		require.NoError(t, err)
	})
}

func TestFaultsNeedFakeTime(t *testing.T) {
	t.Parallel()
	require.PanicsWithValue(t, "locustest: faults need a cluster in fake time; start it inside synctest.Test", new(locustest.Node).Crash)
}
