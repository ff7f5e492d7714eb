package locusload

import (
	"context"
	"errors"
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
		o.Keys, o.Clients, o.Duration, o.Warmup = 1000, 8, 100*time.Millisecond, 0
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

func TestPrepareRefuses(t *testing.T) {
	for _, n := range []int{-1, 0, MaxRanges + 1} {
		require.ErrorContains(t, Prepare(t.Context(), nil, "bench", n, nil), "--ranges")
	}
}

// TestKinds: errors that users must be able to distinguish are counted separately.
func TestKinds(t *testing.T) {
	for want, err := range map[string]error{
		"ambiguous":        &client.AmbiguousError{Cause: context.DeadlineExceeded},
		load.KindTimeout:   fmt.Errorf("put: %w", context.DeadlineExceeded),
		"overloaded":       &client.OverloadedError{},
		"unavailable":      &client.UnavailableError{},
		"no such keyspace": &client.KeyspaceNotFoundError{},
		"no such function": &client.FunctionNotFoundError{},
		"function failed":  &client.FunctionError{},
		"limit":            &client.LimitError{},
		load.KindOther:     errors.New("something"),
	} {
		require.Equal(t, want, kind(err))
	}
	require.NoError(t, Classify(nil))
}

func TestCacheRate(t *testing.T) {
	rate, ok := Cache{Hits: 19, Misses: 11}.Since(Cache{Hits: 10, Misses: 10})
	require.True(t, ok)
	require.InEpsilon(t, 0.9, rate, 1e-9)
	_, ok = Cache{Hits: 1}.Since(Cache{Hits: 1})
	require.False(t, ok)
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
