package inbound

import (
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

const mib = 1 << 20

// client is a connection with one call, which ends when it is disconnected.
type client struct {
	*Call
	gone atomic.Bool
}

func connect(t *testing.T, b *Budget) *client {
	c := new(client)
	_, c.Call = b.Open(func() { c.gone.Store(true) }).Begin(t.Context())
	return c
}

// read reads a message at 64 MiB/s, and reports whether it is complete.
func (c *client) read(size int) bool {
	for range size / (64 << 10) {
		if !c.Await() {
			return false
		}
		c.Add(64 << 10)
		time.Sleep(time.Millisecond)
	}
	return true
}

func TestU36LongMessagesTakeTurns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := New("bytes", 16*mib)
		var reading sync.WaitGroup
		for range 20 {
			reading.Go(func() {
				c := connect(t, b)
				defer c.End()
				assert.True(t, c.read(4*mib))
				assert.Less(t, b.Usage()[0].Used, int64(22*mib))
			})
		}
		reading.Wait()
		require.Zero(t, b.Usage()[0].Used)
	})
}

func TestU36TheLargestHolderMakesRoom(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := New("bytes", 16*mib)
		stalled, other := connect(t, b), connect(t, b)
		require.True(t, stalled.read(20*mib))
		require.True(t, other.Await(), "it holds little")
		require.False(t, stalled.gone.Load())

		require.True(t, other.read(mib))
		require.True(t, stalled.gone.Load())
		require.False(t, other.read(oneMessage+mib))
		require.Zero(t, b.Usage()[0].Used)
	})
}
