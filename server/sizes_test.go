package server

import (
	"fmt"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/testutil/simnet"
)

// TestRangeSizes: after records were replaced and after they were deleted, every node lists what is there, and so does
// the plan of a query. The nodes that do not lead the range have rough counts of their own.
func TestRangeSizes(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, 3)
		tc := newTestClient(t, c.nodes)
		eventually(t, "three replicas of everything", func() bool {
			s := c.status(tc)
			return s.LiveNodes == 3 && s.Underreplicated == 0 && s.Unavailable == 0 && s.WantedReplicas == 3
		})
		ctx := t.Context()
		var dbs []*client.DB
		for _, n := range c.nodes() {
			db, err := client.Open(simnet.Context(t), client.Options{Addrs: []string{n.Addr()}})
			require.NoError(t, err)
			t.Cleanup(func() { require.NoError(t, db.Close()) })
			dbs = append(dbs, db)
		}
		ks := dbs[0].Keyspace("default")
		const records = 3000
		// A leaseholder measures again when one in twenty records may be miscounted. So if it measures while the last records
		// are written, the rest stay as they were counted.
		right := func(got, want uint64) bool { return max(got, want)-min(got, want) <= records/20 }
		write := func(f func(w *client.BulkWriter, key []byte)) {
			w := ks.BulkWriter(ctx, client.BulkOptions{})
			for i := range records {
				f(w, fmt.Appendf(nil, "key-%05d", i))
			}
			require.NoError(t, w.Close())
		}
		everywhere := func(want uint64) {
			t.Helper()
			eventually(t, fmt.Sprintf("%d records in every list", want), func() bool {
				for _, db := range dbs {
					ks := db.Keyspace("default")
					ranges, err := ks.Ranges(ctx)
					if err != nil || len(ranges) != 1 || !right(ranges[0].Records, want) {
						return false
					}
					var plan client.Plan
					_, err = client.NewRangeFunc[int, int]("rows").Run(ctx, ks.All(), 0, client.Explain(func(p client.Plan) { plan = p }, nil))
					if err != nil || !right(plan.Records(), want) {
						return false
					}
				}
				return true
			})
		}
		for range 2 {
			write(func(w *client.BulkWriter, key []byte) { require.NoError(t, w.Put(key, []byte("value"))) })
		}
		everywhere(records)
		write(func(w *client.BulkWriter, key []byte) { require.NoError(t, w.Delete(key)) })
		everywhere(0)
	})
}
