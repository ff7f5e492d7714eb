package lock_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/structures/lockqueue"
	"github.com/locuskv/locus/internal/testutil/simnet"
	. "github.com/locuskv/locus/lock"
	"github.com/locuskv/locus/locustest"
)

// patient has a TTL so long that no timer can stand in for a watch.
var patient = Options{TTL: time.Hour}

// The client gives up on each request after its timeout, but Lock has only its context.
func TestLockOutlastsAnOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := locustest.New(t)
		db := must(client.Open(simnet.Context(t), client.Options{Addrs: c.Addrs()}))
		defer db.Close()
		require.NoError(t, c.Nodes[0].Stop(t.Context()))
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
		defer cancel()
		_, err := NewMutex(db.Keyspace("default"), "a", patient).Lock(detached{ctx})
		require.Error(t, ctx.Err(), "Lock has returned early: %v", err)
		require.NotErrorIs(t, err, ErrLocked)
	})
}

// detached hides the deadline of a context, so that requests have the client's timeout.
type detached struct{ context.Context }

func (detached) Deadline() (time.Time, bool) { return time.Time{}, false }

func TestTokensRise(t *testing.T) {
	var q lockqueue.Queue
	join, leave := lockqueue.Request{Op: lockqueue.Join, TTL: MinTTL}, lockqueue.Request{Op: lockqueue.Leave}
	first := q.Apply(join, 100).Token
	q.Apply(leave, 100)
	second := q.Apply(join, 100).Token
	require.Greater(t, second, first, "at the same timestamp")
	require.Greater(t, new(lockqueue.Queue).Apply(join, 1<<30).Token, second, "after the queue has expired")
}

// One attempt of an Acquire gives up just after another one with the same idempotency key has returned the lock.
func TestWithdrawSparesTheHolder(t *testing.T) {
	var q lockqueue.Queue
	holder, waiter := lockqueue.Ticket{Number: 1}, lockqueue.Ticket{Number: 2}
	token := q.Apply(lockqueue.Request{Op: lockqueue.Join, Ticket: holder, TTL: MinTTL}, 100).Token
	q.Apply(lockqueue.Request{Op: lockqueue.Join, Ticket: waiter, TTL: MinTTL}, 100)
	require.Equal(t, token, q.Apply(lockqueue.Request{Op: lockqueue.Withdraw, Ticket: holder}, 100).Token)
	require.False(t, q.Apply(lockqueue.Request{Op: lockqueue.Withdraw, Ticket: waiter}, 100).Found)
	require.Len(t, q.Entries, 1)
}

// Tickets are random, and a release names that of the holder, so the command of a repetition differs from the first.
func TestGrantsWithIdempotencyKeys(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := NewMutex(locustest.New(t).DB.Keyspace("default"), "a", patient)
		acquire, release := client.WithIdempotencyKey(t.Context(), "acquire"), client.WithIdempotencyKey(t.Context(), "release")
		first := must(m.Acquire(acquire, time.Second, nil))
		again, err := m.Acquire(acquire, 0, nil)
		require.NoError(t, err)
		require.Equal(t, first.Token, again.Token)
		for range 2 {
			require.NoError(t, m.Release(release, first.Token))
		}
		require.ErrorIs(t, m.Release(release, first.Token+1), client.ErrKeyReused)
		require.ErrorIs(t, m.Release(acquire, first.Token), client.ErrKeyReused)
	})
}
