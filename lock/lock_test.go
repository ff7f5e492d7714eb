//go:build integration

package lock_test

import (
	"context"
	"iter"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/structures/lockqueue"
	"github.com/locuskv/locus/internal/testutil/simnet"
	. "github.com/locuskv/locus/lock"
	"github.com/locuskv/locus/locustest"
)

func awaitEntries(t *testing.T, m *Mutex, n int) {
	require.Eventually(t, func() bool {
		item, err := m.KS().Get(t.Context(), lockqueue.QueueKey(m.Name()))
		return err == nil && len(must(lockqueue.Decode(item.Value)).Entries) == n
	}, time.Minute, time.Millisecond)
}

func testOrder(t *testing.T, ks *client.Keyspace) {
	ctx, m := t.Context(), NewMutex(ks, "a", patient)
	held := must(m.Lock(ctx))
	_, err := m.TryLock(ctx)
	require.ErrorIs(t, err, ErrLocked)
	for _, name := range []string{"a/", "a/queue", "ab", "", "\xff é"} {
		require.NoError(t, must(NewMutex(ks, name, patient).TryLock(ctx)).Unlock(ctx))
	}
	impatient, cancel := context.WithCancel(ctx)
	canceled := make(chan error)
	go func() { _, err := m.Lock(impatient); canceled <- err }()
	awaitEntries(t, m, 2)
	var turns [3]chan *Lease
	for i := range turns {
		turns[i] = make(chan *Lease)
		go func() { turns[i] <- must(m.Lock(ctx)) }()
		awaitEntries(t, m, i+3)
	}
	cancel()
	require.ErrorIs(t, <-canceled, context.Canceled)
	for _, turn := range turns {
		require.NoError(t, held.Unlock(ctx))
		next := <-turn
		require.Greater(t, next.Token(), held.Token())
		held = next
	}
	require.NoError(t, held.Unlock(held.Context()))
	require.NoError(t, must(m.TryLock(ctx)).Unlock(ctx))
}

func TestLocks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, ctx := locustest.New(t, locustest.Permissions()), t.Context()
		ks := c.DB.Keyspace("default")
		for name, o := range map[string]client.KeyspaceOptions{
			"hashed":  {Partition: client.PartitionHash, SplitInto: 4},
			"grouped": {Partition: client.PartitionHash, SplitInto: 2, Group: client.GroupRule{Delimiter: '/', Depth: 2}},
			"split":   {SplitAt: [][]byte{lockqueue.QueueKey("a")}},
		} {
			require.NoError(t, c.DB.CreateKeyspace(ctx, name, o))
		}
		user := c.User(t, "ann",
			client.Grant{Permission: client.PermissionRead, Keyspace: "default", Prefix: []byte("lock/")},
			client.Grant{Permission: client.PermissionWrite, Keyspace: "default", Prefix: []byte("lock/")})
		for _, in := range []*client.Keyspace{user.Keyspace("default"), c.DB.Keyspace("hashed"), c.DB.Keyspace("grouped"), c.DB.Keyspace("split")} {
			simnet.Step(t, "order in "+in.Name(), func(t *testing.T) { testOrder(t, in) })
		}

		simnet.Step(t, "only a handover conflicts with a fenced transaction", func(t *testing.T) {
			l := must(NewMutex(ks, "fence", patient).Lock(ctx))
			fenced := func(meanwhile ...lockqueue.Request) (runs int, err error) {
				_, err = c.DB.Transact(ctx, func(tx *client.Tx) error {
					runs++
					if err := l.Require(tx.Portable()); err != nil {
						return err
					}
					for _, r := range meanwhile {
						must(l.Mutex().Call(ctx, r))
					}
					meanwhile = nil
					tx.Put(ks.Key([]byte("data")), nil)
					return nil
				})
				return runs, err
			}
			require.Equal(t, 1, must(fenced(lockqueue.Request{Op: lockqueue.Renew, Ticket: l.Ticket(), TTL: MaxTTL},
				lockqueue.Request{Op: lockqueue.Join, TTL: time.Hour})))
			_, err := fenced(lockqueue.Request{Op: lockqueue.Leave, Ticket: l.Ticket()})
			require.ErrorIs(t, err, ErrNotHeld)
			require.NoError(t, l.Unlock(ctx))
		})

		simnet.Step(t, "a suspended holder loses the lock", func(t *testing.T) {
			var clock atomic.Int64
			m := NewMutex(ks, "suspended", Options{TTL: MinTTL})
			m.SetClock(func() time.Duration { return time.Duration(clock.Load()) })
			old := must(m.Lock(ctx))
			next := must(NewMutex(ks, m.Name(), patient).Lock(ctx))
			require.Greater(t, next.Token(), old.Token())
			clock.Store(int64(m.Validity()))
			require.Error(t, old.Context().Err())
			require.ErrorIs(t, old.Unlock(ctx), ErrLost)
			require.NoError(t, next.Unlock(ctx))
		})

		simnet.Step(t, "a lease is renewed", func(t *testing.T) {
			var clock atomic.Int64
			m := NewMutex(ks, "renewed", patient)
			m.SetClock(func() time.Duration { return time.Duration(clock.Load()) })
			l := must(m.Lock(ctx))
			for range 4 {
				clock.Add(int64(m.RenewalInterval()))
				require.Eventually(t, func() bool { return l.Age() == 0 }, time.Minute, time.Millisecond)
			}
			require.NoError(t, l.Unlock(ctx))
		})

		simnet.Step(t, "a full queue refuses a waiter", func(t *testing.T) {
			m := NewMutex(ks, "full", patient)
			var q lockqueue.Queue
			expires := hlc.Timestamp(must(ks.Put(ctx, []byte("now"), nil))).Add(time.Hour)
			for i := range uint64(lockqueue.MaxEntries) {
				q.Entries = append(q.Entries, lockqueue.Entry{Ticket: lockqueue.Ticket{Number: i}, Expires: expires})
			}
			must(ks.Put(ctx, lockqueue.QueueKey(m.Name()), q.Encode()))
			_, err := m.Lock(ctx)
			require.ErrorAs(t, err, new(*client.LimitError))
		})

		simnet.Step(t, "an observer sees a leader expire", func(t *testing.T) {
			e := NewElection(ks, "observed", patient)
			next, stop := iter.Pull2(e.Observe(ctx))
			defer stop()
			value := func() string {
				l, err, _ := next()
				return string(must(l, err).Value)
			}
			require.Empty(t, value())
			must(e.Mutex().Call(ctx, lockqueue.Request{Op: lockqueue.Join, TTL: MinTTL, Value: []byte("ann")}))
			require.Equal(t, "ann", value())
			require.Empty(t, value())
		})
	})
}
