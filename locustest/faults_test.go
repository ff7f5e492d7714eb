package locustest_test

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/testutil/goguest"
	"github.com/locuskv/locus/locustest"
	"github.com/locuskv/locus/server"
	"github.com/locuskv/locus/udf/guestcache"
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

// The calls of a WebAssembly counter take effect once, over TLS, while connections are reset and nodes crash.
func TestCallsTakeEffectOnceUnderFaults(t *testing.T) {
	t.Parallel()
	guestcache.Share()
	module := goguest.Module(t, "examples/guests/go/counter")
	synctest.Test(t, func(t *testing.T) {
		ctx, c := t.Context(), locustest.New(t, locustest.Nodes(3), locustest.Permissions())
		ks := c.Keyspace(t)
		_, err := c.DB.RegisterFunction(ctx, "counter", module)
		require.NoError(t, err)
		counter := client.NewFunc[int64, int64]("counter")
		for _, n := range c.Nodes {
			c.ClientLink(n).Delay(50 * time.Millisecond) // so that faults find responses in flight
		}
		var faults sync.WaitGroup
		var ended atomic.Bool
		defer faults.Wait()
		faults.Go(func() {
			defer ended.Store(true)
			for _, n := range c.Nodes {
				for range 10 {
					time.Sleep(130 * time.Millisecond)
					for _, n := range c.Nodes {
						c.ClientLink(n).Drop()
					}
					time.Sleep(time.Second)
				}
				n.Crash()
				assert.Error(t, n.Wait(), "a crash is a failure")
				time.Sleep(5 * time.Second)
				assert.NoError(t, n.Restart(ctx))
			}
		})
		for want := int64(1); !ended.Load(); want++ {
			got, err := counter.Call(ctx, ks.Key([]byte("n")), 1)
			require.NoError(t, err)
			require.Equal(t, want, got)
		}
		require.NotZero(t, c.DB.Stats().Retries)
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

func TestWaitHealthyEndsWhileANodeIsDown(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := locustest.New(t, locustest.Nodes(2))
		c.Nodes[1].Crash()
		require.Error(t, c.WaitHealthy(t.Context()))
	})
}

func TestFaultsNeedFakeTime(t *testing.T) {
	t.Parallel()
	require.PanicsWithValue(t, "locustest: faults need a cluster in fake time; start it inside synctest.Test", new(locustest.Node).Crash)
}
