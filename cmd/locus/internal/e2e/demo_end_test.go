//go:build integration

package e2e

import (
	"bufio"
	"fmt"
	"io"
	"os"
	"regexp"
	"runtime"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/internal/testutil/testflag"
)

// readUntil reads the demo's output up to a line that contains text.
func readUntil(t *testing.T, r *bufio.Reader, text string) string {
	t.Helper()
	var all strings.Builder
	for {
		line, err := r.ReadString('\n')
		all.WriteString(line)
		require.NoError(t, err, "%s", all.String())
		if strings.Contains(line, text) {
			return all.String()
		}
	}
}

// TestDemoInterrupted sends the demo a signal in several phases. It must end with status 130 and leave nothing behind.
func TestDemoInterrupted(t *testing.T) {
	t.Parallel()
	for _, at := range testflag.Size([]string{"started in"}, []string{"started in", "4. Functions", "killed node"}) {
		t.Run(at, func(t *testing.T) {
			t.Parallel()
			p, tmp := startDemo(t)
			r := bufio.NewReader(p.out)
			pids := nodePIDs(t, readUntil(t, r, at))
			require.NoError(t, p.Process.Signal(os.Interrupt))
			require.NoError(t, p.Process.Signal(os.Interrupt), "an impatient user")
			_, err := io.Copy(io.Discard, r)
			require.NoError(t, err)
			require.Equal(t, 130, p.ends(t))
			require.True(t, strings.HasSuffix(p.err.String(), "interrupted\n"), p.err.String())
			requireNothingLeft(t, tmp, pids)
		})
	}
}

// TestDemoKilled: the nodes end even if the demo is killed and can't clean up.
func TestDemoKilled(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("needs the parent-death signal")
	}
	t.Parallel()
	p, _ := startDemo(t)
	pids := nodePIDs(t, readUntil(t, bufio.NewReader(p.out), "started in"))
	require.NoError(t, p.Process.Kill())
	for _, pid := range pids {
		require.Eventually(t, func() bool { return !alive(pid) }, time.Minute, time.Millisecond, "process %d", pid)
	}
	_ = p.Wait() // it was killed
}

// TestDemoPiped: the demo ends when the reader of its output closes the pipe, and leaves nothing behind.
func TestDemoPiped(t *testing.T) {
	t.Parallel()
	p, tmp := startDemo(t)
	pids := nodePIDs(t, readUntil(t, bufio.NewReader(p.out), "started in"))
	require.NoError(t, p.out.(io.Closer).Close())
	require.Error(t, p.Wait())
	require.Contains(t, p.err.String(), "broken pipe")
	requireNothingLeft(t, tmp, pids)
}

// TestDemoKept: with --keep the cluster outlives the demo, answers at the printed address, and ends by the printed
// command.
func TestDemoKept(t *testing.T) {
	t.Parallel()
	p, tmp := startDemo(t, "--keep")
	out, err := io.ReadAll(p.out)
	require.NoError(t, err)
	require.NoError(t, p.Wait(), "%s%s", out, p.err.String())
	text := string(out)
	m := regexp.MustCompile(`To end it: kill ([0-9 ]+); rm -r (\S+)`).FindStringSubmatch(text)
	require.NotNil(t, m, text)
	var pids []int
	for _, f := range strings.Fields(m[1]) {
		pid, err := strconv.Atoi(f)
		require.NoError(t, err)
		pids = append(pids, pid)
		t.Cleanup(func() { _ = syscall.Kill(pid, syscall.SIGKILL) })
	}
	require.Len(t, pids, 3)

	addr := regexp.MustCompile(`export LOCUS_ADDR=(\S+)`).FindStringSubmatch(text)
	require.NotNil(t, addr, text)
	env := map[string]string{"LOCUS_ADDR": addr[1]}
	locus(t, env, "get", "visits").is(t, "3200\n")
	sold := strings.Count(locus(t, env, "table", "scan", "tickets:seats").out, `"buyer"`)
	require.Positive(t, sold)
	require.Contains(t, text, fmt.Sprintf("; %d seats, each sold once; %[1]d mails in the queue", sold))
	require.Contains(t, locus(t, env, "status", "--wait").out, "3 live")

	for _, pid := range pids {
		require.True(t, alive(pid))
		require.NoError(t, syscall.Kill(pid, syscall.SIGTERM))
	}
	for _, pid := range pids {
		require.Eventually(t, func() bool { return !alive(pid) }, time.Minute, 5*time.Millisecond, "process %d", pid)
	}
	require.NoError(t, os.RemoveAll(m[2]))
	requireNothingLeft(t, tmp, nil)
}
