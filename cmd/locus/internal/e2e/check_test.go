//go:build integration

package e2e

import (
	"encoding/json"
	"io"
	"os"
	"runtime"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/cmd/locus/internal/commands/benchcmd"
)

// TestCheck injects random faults into a cluster for a few seconds, and checks that no process and no file is left.
// It does not run in parallel: its clients use all the CPU time they can get, and each fault must be over within the
// retention window of 30 seconds.
func TestCheck(t *testing.T) {
	nemesis := "kill,pause,partition,transfer,split,merge"
	if runtime.GOOS != "linux" {
		nemesis = "kill,pause,transfer,split,merge"
	}
	tmp := t.TempDir()
	p := spawn(t, []string{"TMPDIR=" + tmp}, "check", "--time", "8s", "--clients", "4", "--nemesis", nemesis, "--output", "json", "--verbose")
	out, err := io.ReadAll(p.out)
	require.NoError(t, err)
	require.NoError(t, p.Wait(), "%s%s", out, p.err.String())
	var s benchcmd.CheckJSON
	require.NoError(t, json.Unmarshal(out, &s))
	require.True(t, s.OK)
	require.Greater(t, len(s.Faults), 1) // merges are listed even if there were none
	require.Positive(t, s.Operations.Keys)
	require.Positive(t, s.Operations.Calls)
	require.Positive(t, s.Operations.Optimistic)
	require.Positive(t, s.Verdict.Snapshots)
	require.Positive(t, s.Verdict.Again)
	require.Positive(t, s.Verdict.Registers)
	e := s.Verdict.Events
	require.Positive(t, min(e.Changes, e.Deliveries, e.Marks, e.Runs, e.Windows), "%+v", e)
	require.Positive(t, s.App.Sales)
	x := s.Transactions
	require.Positive(t, min(x.Transfers, x.Sums, x.Appends, x.ListReads, x.Procedures), "%+v", x)
	require.Positive(t, min(s.Backups.Restores, s.Backups.Records, s.Backups.Effects), "%+v", s.Backups)
	require.Equal(t, 1, strings.Count(p.err.String(), " lasted "), p.err.String())
	left, err := os.ReadDir(tmp)
	require.NoError(t, err)
	require.Empty(t, left)
}
