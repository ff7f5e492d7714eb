package e2e

import (
	"bytes"
	"io"
	"os"
	"regexp"
	"strconv"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// alive says whether a process runs. A zombie does not count: processes that the demo leaves behind become children of
// init.
func alive(pid int) bool {
	if err := syscall.Kill(pid, 0); err != nil {
		return false
	}
	b, err := os.ReadFile("/proc/" + strconv.Itoa(pid) + "/stat")
	return err != nil || !bytes.Contains(b, []byte(") Z "))
}

// nodePIDs reads the process ids of the nodes from the demo's first table.
func nodePIDs(t *testing.T, out string) []int {
	t.Helper()
	var pids []int
	for _, m := range regexp.MustCompile(`(?m)^  node \d +(\d+) `).FindAllStringSubmatch(out, -1) {
		pid, err := strconv.Atoi(m[1])
		require.NoError(t, err)
		pids = append(pids, pid)
	}
	require.Len(t, pids, 3, out)
	return pids
}

// startDemo runs the demo as a process in a temporary directory of its own.
func startDemo(t *testing.T, args ...string) (p *process, tmp string) {
	t.Helper()
	tmp = t.TempDir()
	return spawn(t, []string{"TMPDIR=" + tmp}, append([]string{"demo", "--rows", "4000"}, args...)...), tmp
}

// requireNothingLeft checks that no process and no file of the demo remains.
func requireNothingLeft(t *testing.T, tmp string, pids []int) {
	t.Helper()
	for _, pid := range pids {
		require.Eventually(t, func() bool { return !alive(pid) }, time.Minute, time.Millisecond, "process %d", pid)
	}
	left, err := os.ReadDir(tmp)
	require.NoError(t, err)
	require.Empty(t, left)
}

// TestDemo is not parallel, so that its nodes have the disk space to themselves.
func TestDemo(t *testing.T) {
	p, tmp := startDemo(t)
	out, err := io.ReadAll(p.out)
	require.NoError(t, err)
	require.NoError(t, p.Wait(), "%s%s", out, p.err.String())
	text := string(out)
	for _, want := range []string{
		"loaded 4,000 flights",
		"registered flights-delays version 1",
		"pulling every record to the client gives the same answer",
		"square(5) = 25",
		"sum exact: 3200",
		"leaves no ticket",
		"(SIGKILL)",
		"the job gives the same answer:",
		"writes to its ranges paused for",
		"none failed",
		"each sold once",
		"leads its",
		"the job gives the same answer again",
		"What to try next",
	} {
		require.Contains(t, text, want)
	}
	requireNothingLeft(t, tmp, nodePIDs(t, text))
}
