//go:build integration

package lock_test

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/backup"
	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/structures/lockqueue"
	"github.com/locuskv/locus/internal/testutil/simnet"
	. "github.com/locuskv/locus/lock"
	"github.com/locuskv/locus/locustest"
)

func fence(t *testing.T, db *client.DB, keyspace, name string, token Token) error {
	_, err := db.Transact(t.Context(), func(tx *client.Tx) error { return Require(tx.Portable(), keyspace, name, token) })
	return err
}

func backUp(t *testing.T, db *client.DB, keyspace string) *backup.Repository {
	repo := must(backup.Open(t.TempDir(), backup.Options{}))
	must(backup.Create(t.Context(), db, repo, backup.CreateOptions{Init: true, Keyspaces: []string{keyspace}}))
	return repo
}

// successor creates a keyspace that can replace another one, and returns its name and the options for that.
func successor(t *testing.T, db *client.DB, name string, o client.KeyspaceOptions) (string, client.RenameOptions) {
	require.NoError(t, db.CreateKeyspace(t.Context(), backup.Unnamed+name, o))
	return backup.Unnamed + name, client.RenameOptions{Replace: must(db.Keyspace(name).Info(t.Context())).ID}
}

func TestLocksSurviveARestore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, ctx := locustest.New(t), t.Context()
		for name, o := range map[string]client.KeyspaceOptions{
			"ordered": {SplitAt: [][]byte{lockqueue.QueueKey("held 3")}},
			"hashed":  {Partition: client.PartitionHash, SplitInto: 3},
		} {
			simnet.Step(t, name, func(t *testing.T) {
				require.NoError(t, c.DB.CreateKeyspace(ctx, name, o))
				ks := c.DB.Keyspace(name)
				w := ks.BulkWriter(ctx, client.BulkOptions{})
				for i := range 1000 { // in the buckets around the locks, and before and after them in theirs
					require.NoError(t, w.Put(fmt.Appendf(nil, "%c%d", "az"[i%2], i), nil))
				}
				require.NoError(t, w.Put([]byte("lock/mine/holder"), []byte("not a lock")))
				require.NoError(t, w.Close())
				superseded := must(NewMutex(ks, "old", patient).Lock(ctx))
				repo := backUp(t, c.DB, name)
				require.NoError(t, superseded.Unlock(ctx))
				var held []*Lease
				for i := range 40 {
					held = append(held, must(NewMutex(ks, fmt.Sprint("held ", i), patient).Lock(ctx)))
				}

				done := must(backup.Restore(ctx, c.DB, repo, "", backup.RestoreOptions{Keyspaces: []string{name}, Replace: true}))
				require.Empty(t, done.Omitted)
				require.EqualValues(t, 1001, done.Keyspaces[0].Records)
				require.Equal(t, "not a lock", string(must(ks.Get(ctx, []byte("lock/mine/holder"))).Value))
				require.ErrorIs(t, fence(t, c.DB, name, "old", superseded.Token()), ErrNotHeld)
				require.NoError(t, must(superseded.Mutex().TryLock(ctx)).Unlock(ctx))
				time.Sleep(time.Second) // the holders have heard of the restore
				for _, l := range held {
					_, err := l.Mutex().TryLock(ctx)
					require.ErrorIs(t, err, ErrLocked, l.Mutex().Name())
					require.NoError(t, fence(t, c.DB, name, l.Mutex().Name(), l.Token()))
					require.NoError(t, l.Unlock(ctx))
				}

				must(backup.Restore(ctx, c.DB, repo, "", backup.RestoreOptions{Keyspaces: []string{name}, As: map[string]string{name: name + "2"}}))
				require.ErrorIs(t, fence(t, c.DB, name+"2", "old", superseded.Token()), ErrNotHeld)
			})
		}
	})
}

// Locks are acquired at every moment of a rename. Each must still be held afterwards.
func TestOneHolderWhileKeyspacesAreReplaced(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, ctx := locustest.New(t, locustest.Nodes(3)), t.Context()
		for _, o := range []client.KeyspaceOptions{{}, {Partition: client.PartitionHash, SplitInto: 3}} {
			name := fmt.Sprint("locks", o.Partition)
			require.NoError(t, c.DB.CreateKeyspace(ctx, name, o))
			from, replace := successor(t, c.DB, name, o)
			db := must(client.Open(simnet.Context(t), client.Options{Addrs: c.Addrs()}))
			defer db.Close()
			var renamed atomic.Bool
			var lockers sync.WaitGroup
			var held [4][]*Lease
			for i := range held {
				lockers.Go(func() {
					for !renamed.Load() {
						l, err := NewMutex(db.Keyspace(name), fmt.Sprint(i, "-", len(held[i])), patient).TryLock(ctx)
						if !assert.NoError(t, err) {
							return
						}
						held[i] = append(held[i], l)
					}
				})
			}
			time.Sleep(20 * time.Millisecond)
			assert.NoError(t, c.DB.RenameKeyspace(ctx, from, name, replace))
			renamed.Store(true)
			lockers.Wait()
			for _, leases := range held {
				require.NotEmpty(t, leases)
				for _, l := range leases {
					assert.NoError(t, fence(t, c.DB, name, l.Mutex().Name(), l.Token()), l.Mutex().Name())
					assert.NoError(t, l.Unlock(ctx))
				}
			}
		}
	})
}

// The TTL is an hour, so only the watch can tell the holder.
func TestHolderHearsThatItsRecordsAreGone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, ctx := locustest.New(t), t.Context()
		ks := c.Keyspace(t)
		l := must(NewMutex(ks, "a", patient).Lock(ctx))
		time.Sleep(time.Second)
		must(ks.Delete(ctx, lockqueue.QueueKey("a")))
		must(ks.Delete(ctx, lockqueue.HolderKey("a")))
		time.Sleep(50 * time.Millisecond)
		require.ErrorIs(t, context.Cause(l.Context()), ErrTaken)
		require.ErrorIs(t, l.Unlock(ctx), ErrLost)

		l = must(l.Mutex().Lock(ctx))
		time.Sleep(time.Second)
		require.NoError(t, c.DB.DropKeyspace(ctx, ks.Name()))
		require.NoError(t, c.DB.CreateKeyspace(ctx, ks.Name(), client.KeyspaceOptions{}))
		next := must(l.Mutex().TryLock(ctx))
		require.ErrorAs(t, context.Cause(l.Context()), new(*client.KeyspaceNotFoundError))
		require.ErrorIs(t, l.Unlock(ctx), ErrLost)
		require.NoError(t, next.Unlock(ctx))
	})
}

// The lease of the holder runs out during the outage, so the waiter gets the lock while the recovery is still under way.
func TestWaiterKeepsItsLockAfterARecovery(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, ctx := locustest.New(t, locustest.Nodes(3)), t.Context()
		m := NewMutex(c.DB.Keyspace("default"), "a", Options{})
		first := must(m.Lock(ctx))
		operator, serves, wake := openStalling(t, c, lockqueue.KeyPrefix) // when it begins to look for locks
		c.Nodes[1].Crash()
		c.Nodes[2].Crash()
		time.Sleep(DefaultTTL + time.Second)
		require.ErrorContains(t, first.Unlock(ctx), "may have been lost, because it could not be renewed")
		plan := must(operator.PlanRecovery(ctx, client.StoreID(c.Nodes[1].StoreID()), client.StoreID(c.Nodes[2].StoreID())))
		recovered := make(chan error)
		go func() { recovered <- operator.ApplyRecovery(ctx, plan, nil) }()
		<-serves
		second := must(m.Lock(ctx))
		close(wake)
		require.NoError(t, <-recovered)
		time.Sleep(time.Second)
		require.NoError(t, second.Unlock(ctx))
	})
}
