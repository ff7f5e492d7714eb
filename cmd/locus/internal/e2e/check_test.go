//go:build integration

package e2e

import (
	"encoding/json"
	"io"
	"os"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/cmd/locus/internal/commands/benchcmd"
	"github.com/locuskv/locus/internal/testutil/testflag"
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
	saved := t.TempDir()
	p := spawn(t, []string{"TMPDIR=" + tmp, "LOCUS_ADDR=" + testflag.ReservePort(t)}, // where no node runs
		"check", "--time", "8s", "--clients", "4", "--nemesis", nemesis, "--history", saved, "--output", "json", "--verbose")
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
	r := x.Routes
	require.Positive(t, min(r.HTTPCallbacks, r.RepeatedKeys, r.AppProcedures+r.HTTPAppProcedures, r.AppViews+r.HTTPAppViews), "%+v", r)
	require.Positive(t, min(r.SocketAnswers, r.SocketCuts), "%+v", r)
	require.Contains(t, locus(t, nil, "check", "history", saved).out, "nothing wrong")
	require.Contains(t, p.err.String(), "To check yours, add --existing-cluster")
	require.Positive(t, min(s.Backups.Restores, s.Backups.Records, s.Backups.Effects), "%+v", s.Backups)
	require.Equal(t, 1, strings.Count(p.err.String(), " lasted "), p.err.String())
	left, err := os.ReadDir(tmp)
	require.NoError(t, err)
	require.Empty(t, left)
}

func TestCheckFlags(t *testing.T) {
	t.Parallel()
	locus(t, nil, "check", "--existing-cluster", "--nemesis", "kill").fails(t, "injects no faults")
	locus(t, nil, "check", "--http", "http://127.0.0.1:1").fails(t, "needs --existing-cluster")
	locus(t, nil, "check", "--node-flags", "--data=mine").fails(t, "must not have --data")

	p := spawn(t, []string{"TMPDIR=" + t.TempDir()}, "check", "--nemesis", "none", "--node-flags", "--reads sometimes")
	require.Equal(t, 1, p.ends(t))
	require.Contains(t, p.err.String(), `"sometimes"`, "the nodes must get the flag")
}

// TestClockOffset checks that the flag with which "locus check" starts its nodes moves their timestamps.
func TestClockOffset(t *testing.T) {
	t.Parallel()
	b := spawn(t, nil, "start", "--insecure", "--data", t.TempDir(), "--listen", "127.0.0.1:0", "--output", "json", "--clock-offset", "24h").serves(t)
	db, err := client.Open(t.Context(), client.Options{Addrs: []string{b.Address}, Timeout: time.Minute})
	require.NoError(t, err)
	defer db.Close()
	at, err := db.Keyspace("default").Put(t.Context(), []byte("k"), []byte("v"))
	require.NoError(t, err)
	require.WithinDuration(t, time.Now().Add(24*time.Hour), at.Time(), time.Hour)
}
