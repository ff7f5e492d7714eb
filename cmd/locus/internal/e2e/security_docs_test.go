//go:build integration

package e2e

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/bench/cluster/clustertest"
	"github.com/locuskv/locus/internal/testutil/testflag"
	"github.com/locuskv/locus/locustest"
	"github.com/locuskv/locus/server"
)

// TestSecurityPage runs the commands of docs/operations/security.md as they are printed, in one shell. They have a network of
// their own, so the ports are those of the page.
func TestSecurityPage(t *testing.T) {
	t.Parallel()
	testflag.Program(t, "curl")
	first, _, _ := strings.Cut(readPage(t, "docs/operations/security.md"), "\n## ")
	require.LessOrEqual(t, strings.Count(shellBlocks(first), "\n"), 5, "commands that start a secure node")

	out := runPage(t, "security.md", "locus status --wait\ncat node.audit\n")
	require.Equal(t, 2, strings.Count(out, "\npaid"), "from the command line and by HTTP: %s", out)
	require.Contains(t, out, "\npaid\nrefused with status 7\n")
	require.Regexp(t, `user +rescue\n(.*\n)+grant +admin on the cluster\n`, out)
	require.Contains(t, out, `"object":"create user \"web\"","outcome":"succeeded"`)
}

// runPage runs the shell blocks of a page in docs/operations and then some more commands, and returns their output.
func runPage(t *testing.T, name, more string) string {
	page, err := os.ReadFile("../../../../docs/operations/" + name)
	require.NoError(t, err)
	return runScript(t, "sh", t.TempDir(), shellBlocks(string(page))+more)
}

// runScript runs commands that start nodes in a network of their own, and returns their output.
func runScript(t *testing.T, shellName, dir, script string) string {
	network := clustertest.NewNetwork(t)
	require.Contains(t, script, "locus start ")
	c := exec.Command(shellName, "-c", "set -e\n"+flags+script)
	c.Dir, c.Env = dir, append(os.Environ(), newTour(t).env...)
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
	return out.String()
}

// flags are added to the commands of the page: the free space of the machine does not matter, and the secure node has the
// --http-listen and --audit-log that the page speaks of.
const flags = `locus() {
	case "$*" in
	"start --tls-ca "*) command locus "$@" --min-free-bytes 1 --http-listen 0.0.0.0:27400 --audit-log node.audit ;;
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

func TestAuditCommands(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		file := filepath.Join(t.TempDir(), "audit")
		c := locustest.New(t, locustest.Configure(func(_ int, o *server.Options) { o.AuditLog = file }))
		env := map[string]string{"LOCUS_ADDR": c.Nodes[0].Addr()}
		prints(t, env, `audited +all access`, "keyspace", "create", "orders", "--audit")
		prints(t, env, `orders \(audited\)`, "keyspace", "list")
		succeeds(t, env, "export -k orders -")
		prints(t, env, `group .*\nmerge`, "keyspace", "alter", "orders", "--audit=false")
		log, err := os.ReadFile(file)
		require.NoError(t, err)
		require.Contains(t, string(log), `"action":"export","keyspace":"orders","object":"-","outcome":"succeeded","reported":true`)
	})
}
