//go:build integration

package lock_test

import (
	"bytes"
	"context"
	"fmt"
	"net"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/backup"
	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/testutil/simnet"
	. "github.com/locuskv/locus/lock"
	"github.com/locuskv/locus/locustest"
	"github.com/locuskv/locus/server"
)

// A restore is often needed because ranges are lost. It is refused while their node may only be cut off (rule L50), and
// succeeds after a drop. It must not cost the holders in other keyspaces their leases.
func TestRestoreOverUnavailableLocks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, ctx := locustest.New(t, locustest.Nodes(3)), t.Context()
		require.NoError(t, c.DB.CreateKeyspace(ctx, "single", client.KeyspaceOptions{Replicas: 1}))
		require.NoError(t, c.DB.CreateKeyspace(ctx, "locks", client.KeyspaceOptions{}))
		ks := c.DB.Keyspace("single")
		must(ks.Put(ctx, []byte("a"), nil))
		repo := must(backup.Open(t.TempDir(), backup.Options{}))
		must(backup.Create(ctx, c.DB, repo, backup.CreateOptions{Init: true}))
		store := must(ks.Ranges(ctx))[0].Leaseholder
		for _, n := range c.Nodes {
			if client.StoreID(n.StoreID()) == store {
				n.Crash()
			}
		}
		time.Sleep(20 * time.Second)
		held := must(NewMutex(c.DB.Keyspace("locks"), "a", Options{}).Lock(ctx))
		defer held.Unlock(ctx)
		options := backup.RestoreOptions{Keyspaces: []string{"single", "locks"}, Replace: true}
		_, err := backup.Restore(ctx, c.DB, repo, "", options)
		require.ErrorContains(t, err, "first drop the keyspace")
		require.ErrorContains(t, c.DB.DropKeyspace(ctx, "single"), "decommission")
		must(backup.Restore(ctx, c.DB, repo, "", options))
		must(ks.Get(ctx, []byte("a")))
		require.NoError(t, context.Cause(held.Context()))
	})
}

// The restored copy has filled the disk. The rename would free half of it.
func TestRenameOnFullDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const minFree = 1 << 40
		var host *simnet.Host
		c, ctx := locustest.New(t, locustest.Configure(func(_ int, o *server.Options) {
			o.MinFreeBytes, host = minFree, simnet.Of(t).Host(o.Data)
			host.SetFreeBytes(2 * minFree)
		})), t.Context()
		require.NoError(t, c.DB.CreateKeyspace(ctx, "k", client.KeyspaceOptions{}))
		from, replace := successor(t, c.DB, "k", client.KeyspaceOptions{})
		held := must(NewMutex(c.DB.Keyspace("k"), "a", Options{}).Lock(ctx))
		defer held.Unlock(ctx)
		host.SetFreeBytes(minFree / 2)
		time.Sleep(5 * time.Second)
		require.NoError(t, c.DB.RenameKeyspace(ctx, from, "k", replace))
		require.NoError(t, fence(t, c.DB, "k", "a", held.Token()))
	})
}

// The search of a hash-partitioned keyspace takes longer than a lease, so it must not be made while the locks are paused.
// The client may have few requests in flight, which stands in for a keyspace with records in all buckets.
func TestHashedKeyspaceFromAfar(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, ctx := locustest.New(t), t.Context()
		o := client.KeyspaceOptions{Partition: client.PartitionHash}
		require.NoError(t, c.DB.CreateKeyspace(ctx, "k", o))
		w := c.DB.Keyspace("k").BulkWriter(ctx, client.BulkOptions{})
		for i := range 1000 {
			require.NoError(t, w.Put(fmt.Append(nil, "user/", i), nil))
		}
		require.NoError(t, w.Close())
		held := must(NewMutex(c.DB.Keyspace("k"), "a", Options{}).Lock(ctx))
		from, replace := successor(t, c.DB, "k", o)
		far := must(client.Open(simnet.Context(t), client.Options{Addrs: c.Addrs(), MaxInFlight: 256}))
		defer far.Close()
		c.ClientLink(c.Nodes[0]).Delay(50 * time.Millisecond)
		began := time.Now()
		require.NoError(t, far.RenameKeyspace(ctx, from, "k", replace))
		require.Greater(t, time.Since(began), DefaultTTL)
		require.NoError(t, fence(t, c.DB, "k", "a", held.Token()))
		require.NoError(t, held.Unlock(ctx))
	})
}

// A failed rename leaves its copy of the locks in the restored keyspace. A later rename to the free name deletes it.
func TestStaleCopyWithoutReplace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, ctx := locustest.New(t), t.Context()
		require.NoError(t, c.DB.CreateKeyspace(ctx, "k", client.KeyspaceOptions{}))
		from, replace := successor(t, c.DB, "k", client.KeyspaceOptions{})
		m := NewMutex(c.DB.Keyspace("k"), "a", Options{})
		old := must(m.Lock(ctx))
		_, err := c.DB.ReplaceKeyspaces(ctx, client.Rename{From: from, To: "k", Options: replace}, client.Rename{From: "restored-missing", To: "x"})
		require.Error(t, err)
		require.NoError(t, old.Unlock(ctx))
		require.NoError(t, must(m.Lock(ctx)).Unlock(ctx))
		time.Sleep(time.Minute)
		require.NoError(t, c.DB.DropKeyspace(ctx, "k"))
		require.NoError(t, c.DB.RenameKeyspace(ctx, from, "k", client.RenameOptions{}))
		require.ErrorIs(t, fence(t, c.DB, "k", "a", old.Token()), ErrNotHeld)
	})
}

type stallingConn struct {
	net.Conn
	stall func([]byte)
}

func (c stallingConn) Write(b []byte) (int, error) { c.stall(b); return c.Conn.Write(b) }

// openStalling opens a client that stalls when it is about to send a text, until wake is closed.
func openStalling(t *testing.T, c *locustest.Cluster, text string) (db *client.DB, stalled, wake chan struct{}) {
	stalled, wake = make(chan struct{}), make(chan struct{})
	reached := sync.OnceFunc(func() { close(stalled) })
	stall := func(b []byte) {
		if bytes.Contains(b, []byte(text)) {
			reached()
			<-wake
		}
	}
	db = must(client.Open(t.Context(), client.Options{Addrs: c.Addrs(), Dial: func(ctx context.Context, addr string) (net.Conn, error) {
		conn, err := c.Dial(ctx, addr)
		if err != nil {
			return nil, err
		}
		return stallingConn{conn, stall}, nil
	}}))
	t.Cleanup(func() { _ = db.Close() })
	return db, stalled, wake
}

// A rename stalls before its pause. Another one copies a lock and fails. The lock changes hands, and the first one goes on.
func TestCopyOfAnotherRenameBeforeThePause(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, ctx := locustest.New(t), t.Context()
		require.NoError(t, c.DB.CreateKeyspace(ctx, "k", client.KeyspaceOptions{}))
		from, replace := successor(t, c.DB, "k", client.KeyspaceOptions{})
		m := NewMutex(c.DB.Keyspace("k"), "a", Options{})
		old := must(m.Lock(ctx))
		slow, stalled, wake := openStalling(t, c, "pause_locks")
		ended := make(chan error)
		go func() { ended <- slow.RenameKeyspace(ctx, from, "k", replace) }()
		<-stalled
		_, err := c.DB.ReplaceKeyspaces(ctx, client.Rename{From: from, To: "k", Options: replace}, client.Rename{From: "restored-missing", To: "x"})
		assert.Error(t, err)
		assert.NoError(t, old.Unlock(ctx))
		assert.NoError(t, must(m.Lock(ctx)).Unlock(ctx))
		time.Sleep(2 * time.Second)
		close(wake)
		require.NoError(t, <-ended)
		require.ErrorIs(t, fence(t, c.DB, "k", "a", old.Token()), ErrNotHeld, "the superseded token")
	})
}

// A restore stalls while it copies the locks, the operator finishes it with a rename, and the restore wakes up.
func TestLateCopy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, ctx := locustest.New(t), t.Context()
		require.NoError(t, c.DB.CreateKeyspace(ctx, "k", client.KeyspaceOptions{}))
		from, replace := successor(t, c.DB, "k", client.KeyspaceOptions{})
		m := NewMutex(c.DB.Keyspace("k"), "a", patient)
		old := must(m.Lock(ctx))
		slow, stalled, wake := openStalling(t, c, `"op":"copy"`)
		ended := make(chan error)
		go func() { ended <- slow.RenameKeyspace(ctx, from, "k", replace) }()
		<-stalled
		assert.NoError(t, c.DB.RenameKeyspace(ctx, from, "k", replace))
		assert.NoError(t, old.Unlock(ctx))
		next := must(m.Lock(ctx))
		defer next.Unlock(ctx)
		time.Sleep(time.Second)
		close(wake)
		assert.ErrorContains(t, <-ended, "another rename")
		assert.ErrorIs(t, fence(t, c.DB, "k", "a", old.Token()), ErrNotHeld, "the superseded token")
		time.Sleep(time.Second)
		assert.NoError(t, context.Cause(next.Context()), "the present holder")
	})
}

// The node with the locks reaches the clients but not the placement driver, so it would go on serving the old keyspace.
func TestPartitionIsReported(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, ctx := locustest.New(t, locustest.Nodes(3)), t.Context()
		require.NoError(t, c.DB.CreateKeyspace(ctx, "k", client.KeyspaceOptions{Replicas: 1}))
		from, replace := successor(t, c.DB, "k", client.KeyspaceOptions{})
		held := must(NewMutex(c.DB.Keyspace("k"), "a", patient).Lock(ctx))
		defer held.Unlock(ctx)
		store := must(c.DB.Keyspace("k").Ranges(ctx))[0].Leaseholder
		c.Partition(c.Nodes[slices.IndexFunc(c.Nodes, func(n *locustest.Node) bool { return client.StoreID(n.StoreID()) == store })])
		defer c.Heal()
		time.Sleep(15 * time.Second)
		replaced, err := c.DB.ReplaceKeyspaces(ctx, client.Rename{From: from, To: "k", Options: replace})
		require.ErrorContains(t, err, "can still accept writes")
		require.ErrorContains(t, replaced[0].LocksLost, "cut off from the placement driver")
	})
}

// Whenever a rename is canceled, it must not leave the locks paused.
func TestCanceledRename(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, ctx := locustest.New(t), t.Context()
		require.NoError(t, c.DB.CreateKeyspace(ctx, "k", client.KeyspaceOptions{}))
		from, replace := successor(t, c.DB, "k", client.KeyspaceOptions{})
		m := NewMutex(c.DB.Keyspace("k"), "a", Options{})
		for after, err := simnet.DefaultDelay, context.Canceled; err != nil; after += simnet.DefaultDelay {
			renaming, cancel := context.WithCancel(ctx)
			time.AfterFunc(after, cancel)
			err = c.DB.RenameKeyspace(renaming, from, "k", replace)
			began := time.Now()
			require.NoError(t, must(m.Lock(ctx)).Unlock(ctx))
			require.Less(t, time.Since(began), time.Second, "canceled after %s", after)
		}
	})
}

// The locks of one keyspace must not stay paused while those of many others are searched.
func TestManyKeyspacesKeepShortLeases(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, ctx := locustest.New(t), t.Context()
		var renames []client.Rename
		for i := range 100 {
			name := fmt.Sprint("k", i)
			require.NoError(t, c.DB.CreateKeyspace(ctx, name, client.KeyspaceOptions{}))
			from, replace := successor(t, c.DB, name, client.KeyspaceOptions{})
			renames = append(renames, client.Rename{From: from, To: name, Options: replace})
		}
		c.ClientLink(c.Nodes[0]).Delay(100 * time.Millisecond)
		held := must(NewMutex(c.DB.Keyspace("k0"), "a", Options{TTL: 5 * time.Second}).Lock(ctx))
		must(c.DB.ReplaceKeyspaces(ctx, renames...))
		require.NoError(t, held.Unlock(ctx))
	})
}
