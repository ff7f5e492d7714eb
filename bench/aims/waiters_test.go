//go:build integration

package aims

import (
	"context"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/lock"
)

// BenchmarkWaiters lets 1,000 goroutines wait for one lock on three nodes. It measures what their renewals write while
// the lock stays held, and then how fast the lock passes through all of them.
func BenchmarkWaiters(b *testing.B) {
	const waiters, window = 1000, 14 * time.Second // three renewal intervals
	db, _ := start(b, 3)
	ctx, ks, f := b.Context(), db.Keyspace("default"), figures{}
	for b.Loop() {
		m := lock.NewMutex(ks, "busy", lock.Options{})
		held, err := m.Lock(ctx)
		require.NoError(b, err)
		var wg sync.WaitGroup
		for range waiters {
			time.Sleep(5 * time.Millisecond) // the arrivals cover a renewal interval
			wg.Go(func() {
				lease, err := m.Lock(ctx)
				if err == nil {
					err = lease.Unlock(ctx)
				}
				if err != nil {
					b.Error(err)
				}
			})
		}
		f.add("waiting-kB/s", float64(bytesWritten(b, ks, ks.Prefix([]byte(lock.Prefix("busy"))), window))/1000/window.Seconds())
		require.NoError(b, held.Unlock(ctx))
		f.add("handovers/s", waiters/timed(wg.Wait).Seconds())
	}
	f.report(b)
}

// bytesWritten returns the size of the values that are written to a span during d.
func bytesWritten(b *testing.B, ks *client.Keyspace, span client.Span, d time.Duration) (n int) {
	ctx, cancel := context.WithTimeout(b.Context(), d)
	defer cancel()
	w, err := ks.Watch(ctx, span)
	require.NoError(b, err)
	defer w.Close()
	for c, err := range w.Changes() {
		if ctx.Err() != nil {
			break
		}
		require.NoError(b, err)
		n += len(c.Value)
	}
	return n
}
