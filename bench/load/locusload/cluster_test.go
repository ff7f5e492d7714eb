//go:build integration

package locusload

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/bench/cluster"
	"github.com/locuskv/locus/bench/load"
	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/examples/functions"
	"github.com/locuskv/locus/internal/testutil/simnet"
	"github.com/locuskv/locus/internal/testutil/testflag"
	"github.com/locuskv/locus/locustest"
)

// open runs a node in this process until the test ends, and returns a client.
func open(t *testing.T) *client.DB {
	t.Helper()
	return locustest.New(t, locustest.Functions(functions.All()...)).DB
}

func TestWorkloads(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		db := open(t)
		o := load.Defaults()
		o.Keys = 1000
		o.Clients = 8
		o.Duration = 100 * time.Millisecond
		o.Warmup = 0
		require.NoError(t, Prepare(t.Context(), db, "bench", 4, nil))
		require.NoError(t, Prepare(t.Context(), db, "bench", 4, nil), "a second time")
		ks := db.Keyspace("bench")
		require.NoError(t, Fill(t.Context(), ks, o, nil))
		leases, err := Leases(t.Context(), db, "bench")
		require.NoError(t, err)
		require.Equal(t, map[client.StoreID]int{1: 4}, leases)

		for _, name := range load.Workloads() {
			simnet.Step(t, name, func(t *testing.T) {
				o.Workload = name
				target, err := TargetFor(t.Context(), db, ks, name)
				require.NoError(t, err)
				report, err := load.Run(t.Context(), target, o, nil)
				require.NoError(t, err)
				require.Empty(t, report.Errors)
				if name == "counter" {
					require.True(t, report.Counter.Exact, "%+v", report.Counter)
				}
			})
		}
		for _, name := range []string{"bench-local", "bench-global"} {
			ranges, err := db.Keyspace(name).Ranges(t.Context())
			require.NoError(t, err)
			require.Len(t, ranges, 4)
			var last client.Item // in a partition, the records come last
			for last, err = range db.Keyspace(name).Scan(t.Context(), db.Keyspace(name).All()) {
				require.NoError(t, err)
			}
			require.Len(t, last.Value, o.ValueSize, name)
		}
	})
}

// TestMetricsOfANode: the hit rate is read if a node has it, and nothing is reported that was not measured.
func TestMetricsOfANode(t *testing.T) {
	t.Parallel()
	db := open(t)
	nodes, err := db.Nodes(t.Context())
	require.NoError(t, err)
	m, err := cluster.ReadMetrics(t.Context(), nodes[0].HTTPAddress)
	require.NoError(t, err)
	require.Contains(t, m, "locus_ready")
	_, has := m[hitsMetric]
	_, ok := ReadCache(t.Context(), db)
	require.Equal(t, has, ok)
}

// TestPrepareSpreads: while the driver of a real cluster is active, Prepare ends with evenly spread leaseholders, also
// for a keyspace that is small in comparison with another one.
func TestPrepareSpreads(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		db := locustest.New(t, locustest.Nodes(3)).DB
		for _, tc := range []struct{ ranges, apart int }{{testflag.Size(24, 60), 1}, {testflag.Size(6, 12), 1}} {
			name := fmt.Sprint("bench", tc.ranges)
			placed := 0
			require.NoError(t, Prepare(t.Context(), db, name, tc.ranges, func(n int) { placed = n }))
			l, err := fetchLeases(t.Context(), db, name)
			require.NoError(t, err)
			require.Equal(t, tc.ranges, l.led())
			require.GreaterOrEqual(t, placed, tc.ranges-2)
			for _, a := range l.stores {
				for _, b := range l.stores {
					require.LessOrEqual(t, l.own[a]-l.own[b], tc.apart+1, "%s", l) // one transfer may be under way
				}
			}
		}
	})
}
