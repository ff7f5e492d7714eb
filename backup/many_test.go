//go:build integration

package backup

import (
	"context"
	"fmt"
	"net"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/base/machine"
	"github.com/locuskv/locus/internal/base/parallel"
	"github.com/locuskv/locus/internal/testutil/simnet"
	"github.com/locuskv/locus/locustest"
)

// countingHost counts the bytes that its connections receive.
type countingHost struct {
	*simnet.Host
	received atomic.Int64
}

type countingConn struct {
	net.Conn
	received *atomic.Int64
}

func (h *countingHost) Dial(ctx context.Context, from net.IP, address string) (net.Conn, error) {
	conn, err := h.Host.Dial(ctx, from, address)
	return countingConn{conn, &h.received}, err
}

func (c countingConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	c.received.Add(int64(n))
	return n, err
}

// distant is a storage in which each file takes a round trip.
type distant struct {
	storage
	puts atomic.Int64
}

const farAway = 100 * time.Millisecond

func (d *distant) Put(ctx context.Context, name string, data []byte) error {
	d.puts.Add(1)
	time.Sleep(farAway)
	return d.storage.Put(ctx, name, data)
}

func (d *distant) Get(ctx context.Context, name string, limit int64) ([]byte, error) {
	time.Sleep(farAway)
	return d.storage.Get(ctx, name, limit)
}

// work is what an operation takes.
type work struct{ received, files, roundTrips int64 }

// workWithKeyspaces backs up, verifies and restores keyspaces of one record, far from the cluster and the repository.
func workWithKeyspaces(t *testing.T, n int) map[string]work {
	out := map[string]work{}
	synctest.Test(t, func(t *testing.T) {
		c, ctx := locustest.New(t), t.Context()
		require.NoError(t, parallel.Each(ctx, n, func(ctx context.Context, i int) error {
			name := fmt.Sprint("team-", i)
			err := c.DB.CreateKeyspace(ctx, name, client.KeyspaceOptions{})
			if err == nil {
				_, err = c.DB.Keyspace(name).Put(ctx, []byte("k"), []byte(name))
			}
			return err
		}))
		network := simnet.Of(t)
		host := &countingHost{Host: network.Host("operator")}
		network.Delay(host.Host, network.Host(c.Nodes[0].Options.Data), farAway/2)
		db, err := client.Open(machine.With(ctx, host), client.Options{Addrs: c.Addrs()})
		require.NoError(t, err)
		defer db.Close()
		r := openDir(t)
		files := &distant{storage: r.files}
		r.files = files
		count := func(name string, f func() error) {
			began := time.Now()
			require.NoError(t, f())
			out[name] = work{host.received.Swap(0), files.puts.Swap(0), int64(time.Since(began) / farAway)}
		}
		count("create", func() error { _, err := Create(ctx, db, r, CreateOptions{}); return err })
		count("verify", func() error { _, err := r.Verify(ctx, "", VerifyOptions{}); return err })
		count("restore", func() error { _, err := Restore(ctx, db, r, "", RestoreOptions{Replace: true}); return err })
		for i := range n {
			name := fmt.Sprint("team-", i)
			item, err := c.DB.Keyspace(name).Get(ctx, []byte("k"))
			require.NoError(t, err)
			require.Equal(t, name, string(item.Value))
		}
	})
	return out
}

// TestO19ManyKeyspaces counts the work for ten times as many keyspaces.
func TestO19ManyKeyspaces(t *testing.T) {
	t.Parallel()
	const n = 7
	few, many := workWithKeyspaces(t, n), workWithKeyspaces(t, 10*n)
	t.Logf("%+v\n%+v", few, many)
	for name := range few {
		require.LessOrEqual(t, many[name].received, 12*few[name].received, "%s: bytes from the cluster", name)
		require.LessOrEqual(t, many[name].roundTrips, 3*few[name].roundTrips, "%s: round trips in a row", name)
	}
	require.LessOrEqual(t, many["create"].files, int64(10*n+10))
}

// TestQuotasAreRestored restores keyspaces that are over their quota.
func TestQuotasAreRestored(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		db := startCluster(t, 1)
		r := openDir(t)
		ctx := t.Context()
		setQuota := func(name string, quota uint64) {
			require.NoError(t, db.AlterKeyspace(ctx, name, client.KeyspaceChange{Quota: &quota}))
		}
		require.NoError(t, db.CreateKeyspace(ctx, "shop", client.KeyspaceOptions{SplitAt: [][]byte{[]byte("k00100")}}))
		fill(t, db.Keyspace("shop"), 200)
		setQuota("shop", 100)
		_, err := Create(ctx, db, r, CreateOptions{Keyspaces: []string{"shop"}})
		require.NoError(t, err)

		setQuota("shop", 200)
		r.files = &slowGets{storage: r.files}
		for name, quota := range map[string]uint64{"copy": 100, "shop": 200} {
			done, err := Restore(ctx, db, r, "", RestoreOptions{Keyspaces: []string{"shop"}, As: map[string]string{"shop": name}, Replace: true})
			require.NoError(t, err)
			require.EqualValues(t, 200, done.Keyspaces[0].Records)
			time.Sleep(5 * time.Second)
			_, err = db.Keyspace(name).Put(ctx, []byte("more"), nil)
			require.Equal(t, &client.DiskFullError{Keyspace: name, Limit: int64(quota)}, err)
		}
	})
}

// slowGets is a storage from which every other file takes so long that a quota would take effect meanwhile.
type slowGets struct {
	storage
	gets atomic.Int64
}

func (s *slowGets) Get(ctx context.Context, name string, limit int64) ([]byte, error) {
	time.Sleep(time.Duration(s.gets.Add(1)%2) * 5 * time.Second)
	return s.storage.Get(ctx, name, limit)
}
