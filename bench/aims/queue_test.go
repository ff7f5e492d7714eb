//go:build integration

package aims

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
)

// BenchmarkQueue reads the first record of a queue at once after 200,000 records before it were deleted.
//
// Followers on the same processors are still applying the writes then, which delays any read. So it also reads at once
// after the records were put, and it runs with one node too.
func BenchmarkQueue(b *testing.B) {
	for _, nodes := range []int{1, 3} {
		b.Run(fmt.Sprint("nodes=", nodes), func(b *testing.B) { queue(b, nodes) })
	}
}

func queue(b *testing.B, nodes int) {
	const taken, left = 200_000, 100
	db, _ := start(b, nodes)
	f, turn := figures{}, 0
	for b.Loop() {
		turn++
		ks := newKeyspace(b, db, fmt.Sprint("queue-", turn))
		fill(b, ks, taken+left, func() []byte { return make([]byte, 100) })
		f.addTime("after-puts", head(b, ks, key(0)))
		before := usually(b, ks, key(0))
		w := ks.BulkWriter(b.Context(), client.BulkOptions{})
		for i := range taken {
			if err := w.Delete(key(i)); err != nil {
				b.Fatal(err)
			}
		}
		require.NoError(b, w.Close())
		first := head(b, ks, key(taken))
		f.addTime("before", before)
		f.addTime("first", first)
		f.addTime("later", usually(b, ks, key(taken)))
		f.add("first/before", float64(first)/float64(before))
	}
	f.report(b)
}

// head returns how long it takes to read the first record, which must have the given key.
func head(b *testing.B, ks *client.Keyspace, want []byte) time.Duration {
	var got []byte
	took := timed(func() {
		for item, err := range ks.Scan(b.Context(), ks.All(), client.Limit(1)) {
			require.NoError(b, err)
			got = item.Key
		}
	})
	require.Equal(b, want, got)
	return took
}

// usually returns the median of many calls of head.
func usually(b *testing.B, ks *client.Keyspace, want []byte) time.Duration {
	times := make([]time.Duration, 200)
	for i := range times {
		times[i] = head(b, ks, want)
	}
	return quantile(times, 0.5)
}
