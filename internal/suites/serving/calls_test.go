//go:build integration

package serving

import (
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
	"github.com/locuskv/locus/udf/guestcache"
)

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
