//go:build integration

package check

import (
	"cmp"
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/bench/cluster/clustertest"
	"github.com/locuskv/locus/bench/history"
	"github.com/locuskv/locus/bench/internal/evidence"
)

var keptEvidence = flag.String("check.evidence", "", "TestPlantedFault: keep the history and the page in this directory")

// TestPlantedFault builds nodes that serve stale reads: every fourth get of a list outside a transaction is answered as if
// nothing had been appended yet. "locus check" must fail and draw a cycle, and the unchanged code of this test must find the
// same cycle in the saved history. To keep the history and the page:
//
//	go test -tags integration ./bench/check -run TestPlantedFault -v -check.evidence /tmp/planted
//
// The fault needs no race to show. It affects only the keys of lists, so that no other workload ends the run first. An
// empty list is a state that each list has had, so no read is wrong by itself, and every anomaly is a cycle.
func TestPlantedFault(t *testing.T) {
	const planted = `
var getsOfLists planted.Int64

func servesStale(op *locuspb.GetRequest) bool {
	n := len(op.Key) - len("l/0/000000")
	return op.Reserve == nil && n >= 0 && string(op.Key[n:n+2]) == "l/" && getsOfLists.Add(1)%4 == 0
}
`
	binary := clustertest.Binary(t, "-overlay", clustertest.Overlay(t, "raftstore/read.go", planted,
		clustertest.Break{Right: "import (", Wrong: `import (planted "sync/atomic"`},
		clustertest.Break{Right: "changed := rec.Timestamp", Wrong: "if servesStale(op) { rec, found = engine.Value{}, false }; changed := rec.Timestamp"}))

	dir := cmp.Or(*keptEvidence, t.TempDir())
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	defer cancel()
	cmd := exec.CommandContext(ctx, binary, "check", "--time", "5s", "--nemesis", "none", "--no-events", "--no-backups",
		"--history", dir, "--output", "json")
	cmd.Env = append(os.Environ(), "TMPDIR="+t.TempDir())
	cmd.Stderr = t.Output()
	out, _ := cmd.Output()
	require.Equal(t, 1, cmd.ProcessState.ExitCode(), "%s", out)
	var reported struct {
		Violation bool
		Error     string
	}
	require.NoError(t, json.Unmarshal(out, &reported), "%s", out)
	require.True(t, reported.Violation, reported.Error)

	path, again := filepath.Join(dir, evidence.PageFile), filepath.Join(t.TempDir(), "again.html")
	summary, err := Recheck(dir, again)
	require.ErrorAs(t, err, new(*Violation))
	var found *history.AppendError
	require.ErrorAs(t, err, &found)
	require.NotEmpty(t, found.Cycle, "%s", found)
	require.Contains(t, summary.RunError, found.Error())

	page, err := os.ReadFile(path)
	require.NoError(t, err)
	for i, id := range found.Transactions {
		require.Contains(t, string(page), fmt.Sprintf(">T%d</tspan>", id))
		require.Contains(t, string(page), fmt.Sprintf(">%s</tspan> %s<", found.Cycle[i].Kind, found.Cycle[i].Key))
	}
	redrawn, err := os.ReadFile(again)
	require.NoError(t, err)
	require.True(t, string(page) == string(redrawn), "the saved history gives another page")
	t.Logf("found %s among %d transactions; -check.evidence keeps the page, %s", found.Anomaly, summary.Transactions, path)
}
