//go:build integration

package e2e

import (
	"bufio"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/creack/pty"
	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
)

// printSignals is the argument that makes the test binary print the signals that it receives.
const printSignals = "print-signals"

// A worker ends on its first signal. A server ends on its second SIGUSR2, and one that is "detached" has a process
// group of its own.
func init() {
	if len(os.Args) != 3 || os.Args[1] != printSignals {
		return
	}
	role, signals := os.Args[2], make(chan os.Signal, 16)
	if role == "detached" {
		_ = syscall.Setpgid(0, 0)
		role = "server"
	}
	signal.Notify(signals, syscall.SIGHUP, syscall.SIGINT, syscall.SIGTERM, syscall.SIGUSR1, syscall.SIGUSR2)
	fmt.Println(role, "ready")
	for marked := false; ; {
		s := (<-signals).(syscall.Signal)
		if marked && s == syscall.SIGUSR2 {
			os.Exit(3)
		}
		marked = marked || s == syscall.SIGUSR2
		fmt.Println(role, unix.SignalName(s))
		if role == "worker" {
			os.Exit(0)
		}
	}
}

// lockedServer is "locus lock" in the foreground of a terminal. Its command is a server that has a worker.
type lockedServer struct {
	*exec.Cmd
	t       *testing.T
	keys    *os.File
	lines   *bufio.Scanner
	printed map[string][]string // by role
}

func startLockedServer(t *testing.T, address, role string) *lockedServer {
	self, err := os.Executable()
	require.NoError(t, err)
	keys, tty, err := pty.Open()
	require.NoError(t, err)
	defer tty.Close()
	r, w, err := os.Pipe()
	require.NoError(t, err)
	defer w.Close()
	require.NoError(t, r.SetReadDeadline(time.Now().Add(patience)))
	s := &lockedServer{t: t, keys: keys, lines: bufio.NewScanner(r), printed: map[string][]string{}}
	s.Cmd = exec.Command(self, "lock", t.Name(), "--addr", address, "--ttl", "1h", "--kill-after", "1m", "--",
		"sh", "-c", `"$0" "$1" worker & exec "$0" "$1" "$2"`, self, printSignals, role)
	s.Env, s.SysProcAttr = append(os.Environ(), asLocus+"=1"), &syscall.SysProcAttr{Setsid: true, Setctty: true}
	s.Stdin = tty
	s.Stdout = w
	s.Stderr = os.Stderr
	require.NoError(t, s.Start())
	t.Cleanup(func() {
		if s.ProcessState == nil {
			s.signalGroup(syscall.SIGKILL)
			_ = s.Wait()
		}
		keys.Close()
		r.Close()
	})
	s.await("server", 1)
	s.await("worker", 1)
	return s
}

func (s *lockedServer) signal(sig syscall.Signal) { require.NoError(s.t, s.Process.Signal(sig)) }

func (s *lockedServer) signalGroup(sig syscall.Signal) {
	require.NoError(s.t, syscall.Kill(-s.Process.Pid, sig))
}

// await reads the output until a role has printed n lines.
func (s *lockedServer) await(role string, n int) {
	for len(s.printed[role]) < n {
		require.True(s.t, s.readLine(), "line %d of the %s is missing: %v", n, role, s.printed)
	}
}

func (s *lockedServer) readLine() bool {
	if !s.lines.Scan() {
		return false
	}
	role, text, _ := strings.Cut(s.lines.Text(), " ")
	s.printed[role] = append(s.printed[role], text)
	return true
}

// TestLockDeliversEachSignalOnce: many programs take a second signal for an order to abort, and a server that reloads on
// SIGHUP needs its workers. Signals are forwarded in order, so a repeated one would arrive before SIGUSR2.
func TestLockDeliversEachSignalOnce(t *testing.T) {
	t.Parallel()
	hangups := make(chan os.Signal, 1)
	signal.Notify(hangups, syscall.SIGHUP) // under nohup, locus would otherwise be started to ignore it
	t.Cleanup(func() { signal.Stop(hangups) })
	address := node(t)["LOCUS_ADDR"]
	toGroup := func(s *lockedServer) { s.signalGroup(syscall.SIGTERM) }
	for name, c := range map[string]struct {
		role           string
		send           func(*lockedServer)
		server, worker string
	}{
		"to the group":            {"server", toGroup, "SIGTERM", "SIGTERM"},
		"to a group that it left": {"detached", toGroup, "SIGTERM", "SIGTERM"},
		"SIGHUP to locus":         {"server", func(s *lockedServer) { s.signal(syscall.SIGHUP) }, "SIGHUP", "SIGTERM"},
		"SIGINT to locus":         {"server", func(s *lockedServer) { s.signal(syscall.SIGINT) }, "SIGINT", "SIGTERM"},
		"Ctrl-C":                  {"server", func(s *lockedServer) { _, _ = s.keys.WriteString(ctrlC) }, "SIGINT", "SIGINT"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := startLockedServer(t, address, c.role)
			s.signal(syscall.SIGUSR1) // once this has arrived, the watchdog is past its start
			s.await("server", 2)
			c.send(s)
			s.await("server", 3)
			s.signal(syscall.SIGUSR2)
			s.await("server", 4)
			s.signal(syscall.SIGUSR2)
			for s.readLine() {
			}
			require.NoError(t, s.lines.Err())
			want := map[string][]string{"server": {"ready", "SIGUSR1", c.server, "SIGUSR2"}, "worker": {"ready", c.worker}}
			require.Equal(t, want, s.printed)
			require.EqualError(t, s.Wait(), "exit status 3")
		})
	}
}
