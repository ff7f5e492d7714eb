//go:build integration

package e2e

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/cmd/locus/internal/cli"
)

// TestExitStatus: scripts rely on these numbers, which "locus --help" lists.
func TestExitStatus(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		env := node(t)
		locus(t, env, "put", "a", "1").is(t, "")
		for line, want := range map[string]int{
			"delete nothere":                         0,
			"get a -k nothere":                       1,
			"put a --file /nonexistent":              1,
			"fn call nothere":                        1,
			"bogus":                                  2,
			"get":                                    2,
			"get a --bogus":                          2,
			"get a -o yaml":                          2,
			"scan --limit -1":                        2,
			"check --nodes 2":                        2,
			"get a --addr localhost":                 2,
			"start --insecure --reads foo":           2,
			"start --insecure --log-level trace":     2,
			"start --insecure --listen 127.0.0.1":    2,
			"get nothere":                            3,
			"get a nothere":                          3,
			"put a 2 --if-absent":                    4,
			"get a --addr 127.0.0.1:1 --timeout .1s": 5,
		} {
			require.Equal(t, want, locus(t, env, strings.Fields(line)...).code, line)
		}
		// An empty key, as from an unset variable, and one wrong key among several: no node is asked.
		for _, args := range [][]string{{"put", "", "x"}, {"get", ""}, {"delete", "a", ""}, {"get", "--hex", "61", "xy"}, {"delete", "--hex", "61", "xy"}} {
			require.Equal(t, cli.StatusUsage, locus(t, env, args...).code, args)
		}
		locus(t, env, "get", "a").is(t, "1\n")
		help := locus(t, nil, "help", "exit-status").out
		for _, n := range []int{0, cli.StatusFailed, cli.StatusUsage, cli.StatusNotFound, cli.StatusCondition, cli.StatusUnavailable, cli.StatusUnknown, cli.StatusDenied, 130} {
			require.Regexp(t, fmt.Sprintf(`(?m)^  %d +\w`, n), help)
		}
	})
}

// TestInterrupted: Ctrl-C ends a command, whatever it waits for. The commands have no timeout, so nothing else can end
// them.
func TestInterrupted(t *testing.T) {
	t.Parallel()
	env := node(t)
	silent, err := net.Listen("tcp", "127.0.0.1:0") // accepts connections and never answers
	require.NoError(t, err)
	defer silent.Close()
	connected := make(chan struct{}, 16)
	go func() {
		for {
			c, err := silent.Accept()
			if err != nil {
				return
			}
			defer c.Close()
			connected <- struct{}{}
		}
	}()
	for name, c := range map[string]struct {
		addr   string
		signal syscall.Signal
		args   []string
		status int
	}{
		"a value on standard input":   {env["LOCUS_ADDR"], syscall.SIGINT, []string{"put", "k", "-"}, 130},
		"keys on standard input":      {env["LOCUS_ADDR"], syscall.SIGTERM, []string{"get", "-"}, 143},
		"a node that does not answer": {silent.Addr().String(), syscall.SIGINT, []string{"scan"}, 130},
	} {
		t.Run(name, func(t *testing.T) {
			cmd := exec.Command(os.Args[0], append(c.args, "--timeout", "0")...)
			cmd.Env = append(os.Environ(), asLocus+"=1", "LOCUS_ADDR="+c.addr)
			in, err := cmd.StdinPipe()
			require.NoError(t, err)
			var errs strings.Builder
			cmd.Stderr = &errs
			require.NoError(t, cmd.Start())
			if c.addr == silent.Addr().String() {
				<-connected
			} else {
				_, err := io.WriteString(in, strings.Repeat("\n", 200_000)) // more than a pipe holds, so the command is reading it
				require.NoError(t, err)
			}
			require.NoError(t, cmd.Process.Signal(c.signal))
			require.Error(t, cmd.Wait())
			require.Equal(t, c.status, shellStatus(cmd.ProcessState))
			require.True(t, cmd.ProcessState.Sys().(syscall.WaitStatus).Signaled(), "so that a loop of a shell ends too")
			require.Equal(t, "interrupted\n", errs.String())
			_ = in.Close()
		})
	}
}

// TestClosedPipe: a scan whose output pipe is closed ends without a message.
func TestClosedPipe(t *testing.T) {
	t.Parallel()
	env := node(t)
	for i := range 40 {
		locusWith(t, strings.Repeat("x", 100_000), env, "put", fmt.Sprint(i), "-").is(t, "")
	}
	for _, form := range []string{"text", "json", "csv"} {
		cmd := exec.Command(os.Args[0], "scan", "-o", form)
		cmd.Env = append(os.Environ(), asLocus+"=1", "LOCUS_ADDR="+env["LOCUS_ADDR"])
		r, w, err := os.Pipe()
		require.NoError(t, err)
		var errs strings.Builder
		cmd.Stdout, cmd.Stderr = w, &errs
		require.NoError(t, cmd.Start())
		require.NoError(t, w.Close())
		_, err = bufio.NewReader(r).ReadByte()
		require.NoError(t, err)
		require.NoError(t, r.Close())
		_, _ = io.Copy(io.Discard, r)
		require.Error(t, cmd.Wait())
		require.Equal(t, 128+int(syscall.SIGPIPE), shellStatus(cmd.ProcessState), "as cat and grep end")
		require.Empty(t, errs.String())
	}
}
