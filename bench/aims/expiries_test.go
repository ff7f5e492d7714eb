//go:build integration

package aims

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
)

// BenchmarkExpiryEvents measures the time from the expiry of each of 100,000 records until a watcher has its event.
func BenchmarkExpiryEvents(b *testing.B) {
	const records, ttl = 100_000, 5 * time.Second
	db, _ := start(b, 3)
	f, turn := figures{}, 0
	for b.Loop() {
		turn++
		ks := newKeyspace(b, db, fmt.Sprint("sessions-", turn))
		watcher, err := ks.Watch(b.Context(), ks.All(), client.Expiries())
		require.NoError(b, err)
		w := ks.BulkWriter(b.Context(), client.BulkOptions{})
		for i := range records {
			require.NoError(b, w.Put(key(i), make([]byte, 100), client.TTL(ttl)))
		}
		require.NoError(b, w.Close())
		var delays []time.Duration
		for c, err := range watcher.Changes() {
			require.NoError(b, err)
			if c.Expired() {
				delays = append(delays, time.Since(c.Expires.Time()))
			}
			if len(delays) == records {
				break
			}
		}
		watcher.Close()
		f.addTime("p50", quantile(delays, 0.5))
		f.addTime("p99.9", quantile(delays, 0.999))
	}
	f.report(b)
}
