package server

import (
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api"
)

// TestDiskFullCluster: the disk of one of three nodes becomes nearly full, and then has room again. Meanwhile no
// leaseholder accepts puts, and all accept reads, deletes and splits.
func TestDiskFullCluster(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		free := map[string]*atomic.Uint64{} // by data directory
		c := startCluster(t, 3, func(o *Options) {
			f := &atomic.Uint64{}
			f.Store(5000)
			free[o.Data] = f
			o.MinFreeBytes = 1000
			o.fileSystem = func() (uint64, uint64, error) { return 10_000, f.Load(), nil }
		})
		client := newTestClient(t, c.nodes)
		eventually(t, "three replicas of everything", func() bool {
			s := c.status(client)
			return s.LiveNodes == 3 && s.Underreplicated == 0 && s.Unavailable == 0 && s.WantedReplicas == 3 && s.Ranges >= 3
		})
		require.NoError(t, client.put(defaultLayout, "kept", "1"))
		require.NoError(t, client.put(defaultLayout, "deleted", "1"))

		// The store does not lead the range, so the leaseholder has to learn of the full disk.
		var victim *node
		eventually(t, "a follower", func() bool {
			for _, n := range c.nodes() {
				if leader := c.leader(2); leader != nil && n != leader {
					victim = n
				}
			}
			return victim != nil
		})
		free[victim.o.Data].Store(999)
		var full *api.DiskFullError
		eventually(t, "puts are refused", func() bool { return errors.As(client.put(defaultLayout, "deleted", "2"), &full) })
		require.Equal(t, &api.DiskFullError{Store: victim.StoreID(), Free: 999, Limit: 1000}, full)
		_, err := client.call(defaultLayout, "count", "counter", 1)
		require.ErrorAs(t, err, &full)
		eventually(t, "the status says so", func() bool {
			s := c.status(client)
			return len(s.NearlyFull) == 1 && s.NearlyFull[0] == victim.StoreID()
		})

		v, found, err := client.get(defaultLayout, "kept")
		require.NoError(t, err)
		require.True(t, found)
		require.Equal(t, "1", v)
		require.NoError(t, client.delete(defaultLayout, "deleted"))
		_, found, err = client.get(defaultLayout, "deleted")
		require.NoError(t, err)
		require.False(t, found)
		require.NoError(t, client.split(victim, defaultLayout, "m"))
		require.ErrorAs(t, client.put(defaultLayout, "n", "1"), &full)
		result, _, err := client.run(victim, defaultLayout, "rows", 0)
		require.NoError(t, err)
		require.Equal(t, "1", result)

		free[victim.o.Data].Store(1100)
		eventually(t, "puts work again", func() bool { return client.put(defaultLayout, "again", "1") == nil })
		_, err = client.call(defaultLayout, "count", "counter", 1)
		require.NoError(t, err)
		eventually(t, "the status says so", func() bool { return len(c.status(client).NearlyFull) == 0 })
	})
}
