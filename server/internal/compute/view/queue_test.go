package view

import (
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/server/internal/compute/procedure"
)

// callOf returns a call of a user, which takes some time in these tests.
func callOf(user string, takes time.Duration) *call {
	return &call{q: &locuspb.CallRequest{Caller: user}, took: takes}
}

func pushCalls(t *testing.T, q *queue, n int, user string, takes time.Duration) {
	for range n {
		require.NoError(t, q.push(callOf(user, takes)))
	}
}

// runRound runs the next round in fake time, and returns the number of its calls and their user.
func runRound(t *testing.T, q *queue) (calls int, user string) {
	round, open := q.beginRound()
	require.True(t, open)
	for c := round.next(); c != nil; c = round.next() {
		time.Sleep(c.took)
		calls++
		user = c.q.Caller
	}
	return calls, user
}

// Without turns, the fast calls would wait for all the slow ones. Without the bound on a round's time, they would wait for
// sixteen at a time.
func TestSlowViewsStarveNoOtherUser(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const slow = 3 * time.Millisecond
		q := newQueue()
		pushCalls(t, q, 1000, "slow", slow)
		pushCalls(t, q, 2*roundCalls, "fast", 0)

		began := time.Now()
		for left := 2 * roundCalls; left > 0; {
			if calls, user := runRound(t, q); user == "fast" {
				require.Equal(t, roundCalls, calls)
				left -= calls
			}
		}
		require.Equal(t, 2*slow, time.Since(began))
	})
}

// The state of a round may have been pinned before a write that the later call must see.
func TestC19ARoundTakesNoLaterCall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q := newQueue()
		pushCalls(t, q, 2, "ann", 0)
		round, _ := q.beginRound()
		require.NotNil(t, round.next())

		late := callOf("ann", 0)
		require.NoError(t, q.push(late))
		require.NotNil(t, round.next())
		require.Nil(t, round.next())

		round, _ = q.beginRound()
		require.Same(t, late, round.next())
	})
}

func TestU24AUserCannotFillTheQueue(t *testing.T) {
	q := newQueue()
	var err error
	for i := int64(0); err == nil && i <= waitingCalls.Max; i++ {
		err = q.push(callOf("greedy", 0))
	}
	require.ErrorAs(t, err, new(*api.OverloadedError))
	pushCalls(t, q, 1000, "other", 0)
}

func TestCloseReturnsTheWaitingCalls(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q := newQueue()
		pushCalls(t, q, 3, "ann", 0)
		pushCalls(t, q, 2, "bob", 0)
		round, _ := q.beginRound()
		require.NotNil(t, round.next())

		require.Len(t, q.close(), 4)
		require.Nil(t, round.next())
		require.Empty(t, q.close())
		require.Equal(t, procedure.ErrStopping, q.push(callOf("ann", 0)))
	})
}

func TestCloseEndsIdleWorkers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q := newQueue()
		var workers sync.WaitGroup
		for range 2 {
			workers.Go(func() { new(worker).work(q) })
		}
		synctest.Wait()
		q.close()
		workers.Wait() // fake time reports a deadlock if they go on waiting
	})
}

// idleWorker starts a worker that waits for a call. The channel gets the user of each call that it runs, and is closed
// when the worker ends.
func idleWorker(q *queue) <-chan string {
	ran := make(chan string, 8)
	go func() {
		defer close(ran)
		for round, open := q.beginRound(); open; round, open = q.beginRound() {
			for c := round.next(); c != nil; c = round.next() {
				time.Sleep(c.took)
				ran <- c.q.Caller
			}
		}
	}()
	synctest.Wait()
	return ran
}

func TestCallersRunNoMoreViewsThanThereAreWorkers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q := newQueue()
		ran := idleWorker(q)
		require.True(t, q.borrow())
		require.False(t, q.borrow())

		pushCalls(t, q, 1, "ann", time.Millisecond)
		time.Sleep(time.Second)
		require.Empty(t, ran, "the worker's place is lent")

		q.giveBack()
		require.False(t, q.borrow(), "a caller neither overtakes a waiting call, nor runs beside it")
		require.Equal(t, "ann", <-ran)
		synctest.Wait()
		require.True(t, q.borrow())
		q.giveBack()
		q.close()
	})
}

// The node closes its engine once the workers have ended.
func TestAWorkerEndsOnlyAfterTheCallerInItsPlace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q := newQueue()
		lent, other := idleWorker(q), idleWorker(q)
		require.True(t, q.borrow())
		q.close()
		synctest.Wait()
		require.False(t, q.borrow())

		select {
		case <-lent:
			lent = other
		case <-other:
		}
		select {
		case <-lent:
			t.Fatal("all workers have ended while a view runs")
		default:
		}
		q.giveBack()
		<-lent
	})
}
