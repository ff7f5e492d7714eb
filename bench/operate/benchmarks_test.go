//go:build integration

package operate

import (
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/bench/cluster/clustertest"
	"github.com/locuskv/locus/bench/cost"
	"github.com/locuskv/locus/bench/functions"
	"github.com/locuskv/locus/bench/idle"
	"github.com/locuskv/locus/internal/testutil/testflag"
	"github.com/locuskv/locus/udf/guestcache"
)

// These tests run each benchmark command at a small size. Like TestOperations they mostly wait for the placement driver,
// so they run in parallel with it.

// TestCost counts a few operations on three real processes. Three replicas apply and write each put.
func TestCost(t *testing.T) {
	t.Parallel()
	if testing.Short() || runtime.GOOS != "linux" {
		t.Skip("starts processes, and reads /proc")
	}
	o := cost.Defaults()
	o.Binary = clustertest.Binary(t)
	o.Parent = t.TempDir()
	o.Operations = 5000
	o.Keys = 10_000 // puts to one key in one entry are one write
	r, err := cost.Run(t.Context(), o)
	require.NoError(t, err)
	require.Len(t, r.Columns, 10)
	for _, c := range r.Columns {
		for _, row := range cost.Counters {
			require.Contains(t, c.PerOperation, row.Name)
			// The kernel reports CPU time in ticks, and the client, or so short a bulk load, may take less than one.
			if brief := strings.HasPrefix(c.Name, "bulk") || strings.Contains(row.Name, "client"); !brief || !strings.HasPrefix(row.Name, "CPU") {
				require.Positive(t, c.PerOperation[row.Name], "%s, %s", c.Name, row.Name)
			}
		}
	}
	require.GreaterOrEqual(t, r.Column("bulk, 64 ranges").PerOperation["keys written to the engine"], 2.9)
	one := r.Column("put, 1 range, 1 client").PerOperation
	require.GreaterOrEqual(t, one["entries applied"], 2.97, "each of three replicas applies each put")
	require.Less(t, one["entries applied"], 6.0, "entries are counted twice") // the nodes write a few themselves
	require.GreaterOrEqual(t, one["frames of the Raft log"], 2.0, "a majority has written each put")
	require.GreaterOrEqual(t, r.Column("put, 1 range, 256 clients").PerOperation["keys written to the engine"], 2.9)
	left, err := os.ReadDir(o.Parent)
	require.NoError(t, err)
	require.Empty(t, left)

	file := filepath.Join(t.TempDir(), "report.json")
	text, err := json.Marshal(r)
	require.NoError(t, err)
	require.NoError(t, os.WriteFile(file, text, 0o600))
	again, err := cost.Load(file)
	require.NoError(t, err)
	require.Equal(t, r, again)
}

// TestIdle measures three real processes with a few ranges, and checks that no process and no file is left.
func TestIdle(t *testing.T) {
	t.Parallel()
	if testing.Short() || runtime.GOOS != "linux" {
		t.Skip("starts processes, and reads /proc")
	}
	o := idle.Defaults()
	o.Binary = clustertest.Binary(t)
	o.Parent = t.TempDir()
	o.Profile = t.TempDir()
	o.Ranges = 5
	o.Duration = 2 * time.Second
	o.SampleTime = time.Second
	var lines []string
	o.Log = func(text string) { lines = append(lines, text) }
	r, err := idle.Run(t.Context(), o)
	require.NoError(t, err)
	require.Len(t, lines, 4)
	require.GreaterOrEqual(t, r.Ranges, 5)
	require.Len(t, r.Nodes, 3)
	leases, all := uint64(0), 0.0
	for _, n := range r.Nodes {
		require.EqualValues(t, r.Ranges, n.Replicas)
		require.Positive(t, n.RSSAnon)
		leases += n.Leases
		all += n.CPUPercent
		require.FileExists(t, filepath.Join(o.Profile, n.Name+".pprof"))
	}
	require.LessOrEqual(t, leases, uint64(r.Ranges), "one that is moving has no holder yet")
	require.Positive(t, leases)
	require.InDelta(t, all, r.CPUPercent, 1e-6)
	require.Positive(t, r.CPUPercent)
	require.Equal(t, "measuring for 2s", lines[2]) // TestMeasurementCoversThePeriod checks that it lasts so long
	require.Positive(t, r.Seconds)
	left, err := os.ReadDir(o.Parent)
	require.NoError(t, err)
	require.Empty(t, left)
}

// TestFunctions measures four rows, or in a soak run all, with little data on real processes. It checks that no process and no
// file is left.
func TestFunctions(t *testing.T) {
	t.Parallel()
	if testing.Short() || runtime.GOOS != "linux" {
		t.Skip("starts processes")
	}
	o := functions.Quickly()
	o.Binary = clustertest.Binary(t)
	o.Parent = t.TempDir()
	o.CompiledDir = guestcache.Dir()
	o.Rows = testflag.Size([]string{"json", "filter", "sum", "write-call"}, nil)
	r, err := functions.Run(t.Context(), o)
	require.NoError(t, err)
	require.NotEmpty(t, r.Version)
	require.NotEmpty(t, r.Redis)
	var names []string
	for _, row := range r.Rows {
		names = append(names, row.Name)
		require.Empty(t, row.Failed)
		require.NotEmpty(t, row.Contenders)
		for _, c := range row.Contenders {
			require.Len(t, c.Samples, o.Rounds, c.Name)
			require.Positive(t, c.Median, c.Name)
		}
		if row.Name == "json" {
			requireCases(t, row)
		}
		for _, a := range row.Aims {
			require.Positive(t, a.Got, a.What)
			require.Equal(t, a.AtMost && a.Got <= a.Want || !a.AtMost && a.Got >= a.Want, a.Met, a.What)
		}
	}
	require.Equal(t, testflag.Size(o.Rows, functions.Names()), names)
	text, err := json.Marshal(r)
	require.NoError(t, err)
	var again functions.Report
	require.NoError(t, json.Unmarshal(text, &again))
	require.Equal(t, r.Rows, again.Rows)
	left, err := os.ReadDir(o.Parent)
	require.NoError(t, err)
	require.Empty(t, left)
}

// requireCases checks that every method was measured in all three cases, and that only repeated questions were answered
// from cached results.
func requireCases(t *testing.T, row *functions.Row) {
	t.Helper()
	want := []string{"built-in operators", "native function", "guest in C", "guest in Go"}
	if _, err := exec.LookPath("duckdb"); err == nil {
		want = append(want, "DuckDB")
	}
	var names []string
	for _, s := range row.Summary {
		names = append(names, s.Name)
		require.Positive(t, min(s.Cold, s.NewQuestion, s.Repeated), s.Name)
	}
	require.Contains(t, names[0], "pulling")
	require.Equal(t, want, names[1:])
	require.Len(t, row.Notes, 2)
	require.Regexp(t, `^repeated: the scan caches served \d+ blocks and [1-9]\d* results`, row.Notes[0])
	require.Regexp(t, `^new question: the scan caches served [1-9]\d* blocks and 0 results`, row.Notes[1])
}
