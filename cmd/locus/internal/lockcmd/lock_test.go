//go:build unix

package lockcmd

import (
	"bufio"
	"context"
	"io"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/cmd/locus/internal/cli"
	"github.com/locuskv/locus/lock"
	"github.com/locuskv/locus/locustest"
)

func TestCommand(t *testing.T) {
	c := locustest.New(t)
	run := func(args ...string) (int, string) {
		var out strings.Builder
		env := &cli.Env{Streams: cli.Streams{In: strings.NewReader("input "), Out: &out, Err: io.Discard, Getenv: func(string) string { return "" }}}
		root := &cobra.Command{Use: "locus"}
		root.AddCommand(Command(env))
		return env.Execute(t.Context(), env.Bind(root), append([]string{"lock", "--addr", c.Addrs()[0], "job"}, args...)), out.String()
	}
	status, out := run("--", "sh", "-c", "cat; echo $LOCUS_LOCK_TOKEN; exit 42")
	require.Equal(t, 42, status)
	require.Regexp(t, `^input \d+\n$`, out)

	lease, err := lock.NewMutex(c.DB.Keyspace("default"), "job", lock.Options{}).TryLock(t.Context())
	require.NoError(t, err)
	for _, wait := range []string{"0", "50ms"} {
		status, _ = run("--wait", wait, "--", "true")
		require.Equal(t, cli.StatusCondition, status)
	}
	require.NoError(t, lease.Unlock(t.Context()))
}

// stubborn returns a command that ignores SIGTERM, as does its child. Its output ends when both have exited.
func stubborn(t *testing.T) (command *exec.Cmd, out *bufio.Reader, in *os.File) {
	r, w, err := os.Pipe()
	require.NoError(t, err)
	t.Cleanup(func() { r.Close() })
	command = exec.Command("sh", "-c", `trap "" TERM; sleep 3600 & echo ready; wait`)
	command.Stdout = w
	return command, bufio.NewReader(r), w
}

func TestLossKillsTheCommand(t *testing.T) {
	command, out, in := stubborn(t)
	held, lose := context.WithCancel(t.Context())
	go func() {
		_, _ = out.ReadString('\n')
		lose()
	}()
	require.ErrorContains(t, new(options).supervise(held, command), "killed")
	require.NoError(t, in.Close())
	_, err := out.ReadByte()
	require.ErrorIs(t, err, io.EOF)
}

func TestWatchdogKillsTheCommand(t *testing.T) {
	command, out, in := stubborn(t)
	p, err := start(command)
	require.NoError(t, err)
	require.NoError(t, in.Close())
	_, err = out.ReadString('\n')
	require.NoError(t, err)
	require.NoError(t, p.lifeline.Close()) // as the kernel does when locus is killed
	_, err = out.ReadByte()
	require.ErrorIs(t, err, io.EOF)
	require.ErrorContains(t, command.Wait(), "killed")
	require.NoError(t, p.watchdog.Wait())
}
