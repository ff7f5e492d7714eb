//go:build integration

package goclient

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/udf"
)

var countRecords = udf.Range("count", udf.Aggregate[any, int, int]{
	Init: func(any) (int, error) { return 0, nil },
	Add: func(_ context.Context, n int, b udf.Batch) (int, error) {
		for range b.All() {
			n++
		}
		return n, nil
	},
	Merge:  func(a, b int) (int, error) { return a + b, nil },
	Result: func(n int) (int, error) { return n, nil },
})

// TestRangeSpansOfANode: on a real node, scans of the ranges' spans and functions over them see every record once,
// while the ranges are split.
func TestRangeSpansOfANode(t *testing.T) {
	t.Parallel()
	const records = 500
	count := client.NewRangeFunc[any, int]("count")
	for name, partition := range map[string]client.Partition{"spans-range": client.PartitionRange, "spans-hash": client.PartitionHash} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				db := startTxNode(t, countRecords)
				require.NoError(t, db.CreateKeyspace(ctx, name, client.KeyspaceOptions{Partition: partition}))
				ks := db.Keyspace(name)
				for i := range records {
					_, err := ks.Put(ctx, fmt.Appendf(nil, "%03d", i), []byte("v"))
					require.NoError(t, err)
				}
				for n := 1; n <= 8; n++ {
					ranges, err := ks.Ranges(ctx)
					require.NoError(t, err)
					require.Len(t, ranges, n)
					_, err = db.SplitRange(ctx, ranges[n/2].ID)
					require.NoError(t, err)
					seen, counted := make(map[string]int), 0
					for _, r := range ranges {
						for item, err := range ks.Scan(ctx, ks.RangeSpan(r)) {
							require.NoError(t, err)
							seen[string(item.Key)]++
						}
						part, err := count.Run(ctx, ks.RangeSpan(r), nil)
						require.NoError(t, err)
						counted += part
					}
					require.Len(t, seen, records)
					for key, times := range seen {
						require.Equal(t, 1, times, "%s", key)
					}
					require.Equal(t, records, counted)
				}
			})
		})
	}
}
