//go:build integration

package e2e

import (
	"encoding/json"
	"io"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	watchbench "github.com/locuskv/locus/bench/watch"
	"github.com/locuskv/locus/cmd/locus/internal/cli"
	"github.com/locuskv/locus/cmd/locus/internal/commands/benchcmd"
)

// TestBenchWatch measures every row briefly. The tests of bench/peers run the workloads on etcd.
func TestBenchWatch(t *testing.T) {
	t.Parallel()
	tmp := t.TempDir()
	p := spawn(t, []string{"TMPDIR=" + tmp}, "bench", "watch", "--no-etcd", "--rounds", "1", "--duration", "100ms", "--ranges", "2",
		"--clients", "8", "--watchers", "50", "--rate", "500", "--output", "json")
	out, err := io.ReadAll(p.out)
	require.NoError(t, err)
	require.NoError(t, p.Wait(), "%s%s", out, p.err.String())
	requireCleanedUp(t, tmp)
	var r watchbench.Report
	require.NoError(t, json.Unmarshal(out, &r))
	require.Len(t, r.Rows, len(watchbench.Defaults().Rows))
	rates := make(map[string]float64)
	for _, row := range r.Rows {
		rates[row.Name] = row.Locus.Rate
		require.Positive(t, row.Locus.Rate, row.Name)
		require.Equal(t, row.Name == "delay", row.Locus.FromCall.P50 > 0, row.Name)
		if row.Of != "" {
			require.InEpsilon(t, row.Locus.Rate/rates[row.Of], row.Locus.Share, 1e-9, row.Name)
		}
	}
	var text strings.Builder
	require.NoError(t, benchcmd.PrintWatchReport(&cli.Env{Streams: cli.Streams{Out: &text}}, &r))
	require.Contains(t, text.String(), "acknowledgement to delivery")
}
