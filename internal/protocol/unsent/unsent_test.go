package unsent

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// client is an account that notes its disconnection.
type client struct {
	*Account
	gone atomic.Bool
}

func owing(b *Budget, n int64) *client {
	c := new(client)
	c.Account = b.Open(func() { c.gone.Store(true) })
	c.Add(n)
	synctest.Wait()
	return c
}

func sleep(d time.Duration) {
	time.Sleep(d)
	synctest.Wait()
}

func TestU36OnlyStalledClientsMakeRoom(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := New("bytes", 800, time.Second)
		slow, stalled := owing(b, 200), owing(b, 100)
		sleep(time.Hour)
		require.False(t, slow.gone.Load() || stalled.gone.Load(), "nobody needs their room")

		slow.Add(0)
		owing(b, 50)
		require.True(t, stalled.gone.Load())
		require.EqualValues(t, 250, b.Usage()[0].Used)

		late := owing(b, 200)
		sleep(time.Second - 1)
		require.False(t, slow.gone.Load())
		sleep(1)
		require.True(t, slow.gone.Load())
		require.False(t, late.gone.Load(), "there is room again")

		stalled.Add(1000)
		stalled.Close()
		require.EqualValues(t, 250, b.Usage()[0].Used, "a closed account counts nothing")
	})
}

func TestU36TheBudgetIsNeverExceeded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := New("bytes", 800, time.Second)
		var all []*client
		for range 20 {
			all = append(all, owing(b, 100))
			require.LessOrEqual(t, b.Usage()[0].Used, int64(800))
		}
		for i, c := range all {
			require.Equal(t, i < 12, c.gone.Load(), i)
		}
	})
}

func TestWorkWaitsForRoomOrTheEnd(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := New("bytes", 800, time.Hour)
		behind, other := owing(b, 80), owing(b, 0)
		require.True(t, behind.Full())
		require.False(t, other.Full())

		var ran atomic.Int64
		for range 3 {
			behind.Later(func() {
				behind.Add(10)
				ran.Add(1)
			})
		}
		synctest.Wait()
		require.Zero(t, ran.Load())
		behind.Add(-10)
		synctest.Wait()
		require.EqualValues(t, 1, ran.Load())

		behind.Add(320)
		require.True(t, other.Full())
		behind.Close()
		synctest.Wait()
		require.EqualValues(t, 3, ran.Load())
		require.False(t, other.Full())
	})
}
