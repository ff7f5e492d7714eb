package main

import (
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/bench/cluster/clustertest"
)

// TestSecurityPage runs the commands of docs/operations/security.md as they are printed, in one shell. They have a network of
// their own, so the ports are those of the page.
func TestSecurityPage(t *testing.T) {
	t.Parallel()
	if testing.Short() {
		t.Skip("starts three nodes")
	}
	if _, err := exec.LookPath("curl"); err != nil {
		t.Skip("needs curl")
	}
	page, err := os.ReadFile("../../docs/operations/security.md")
	require.NoError(t, err)
	network := clustertest.NewNetwork(t)
	// The nodes of the page start while its next commands run, so all three are there only some time later.
	script := "set -e\n" + flags + shellBlocks(string(page)) + "until locus status | grep '3 live, 0 suspect, 0 dead'; do sleep 0.1; done\n"
	require.Contains(t, script, "locus cert create-ca\n")
	c := exec.Command("sh", "-c", script)
	c.Dir, c.Env = t.TempDir(), append(os.Environ(), newTour(t).env...)
	c.SysProcAttr = &syscall.SysProcAttr{Setpgid: true} // the nodes go on when the shell ends
	var out, notes strings.Builder
	c.Stdout, c.Stderr = &out, &notes
	require.NoError(t, network.Start(c))
	end := func() { _ = syscall.Kill(-c.Process.Pid, syscall.SIGKILL) }
	t.Cleanup(end)
	shell, err := c.Process.Wait()
	end()
	_ = c.Wait() // the output is complete after this
	require.NoError(t, err)
	require.True(t, shell.Success(), "%s%s", out.String(), notes.String())
	require.Equal(t, 2, strings.Count(out.String(), "\nhello"), "from the command line and by HTTP: %s", out.String())
}

// flags are added to the commands of the page: the free space of the machine does not matter, and the first node has the
// --http-listen that the page speaks of.
const flags = `locus() {
	case "$*" in
	"start --data t0 "*) command locus "$@" --min-free-bytes 1 --http-listen 0.0.0.0:27400 ;;
	start*) command locus "$@" --min-free-bytes 1 ;;
	*) command locus "$@" ;;
	esac
}
`

// shellBlocks returns what is in the blocks of a page that are marked sh.
func shellBlocks(page string) string {
	var out strings.Builder
	inside := false
	for line := range strings.Lines(page) {
		switch {
		case strings.HasPrefix(strings.TrimSpace(line), "```"):
			inside = strings.TrimSpace(line) == "```sh"
		case inside:
			out.WriteString(line)
		}
	}
	return out.String()
}
