//go:build integration

package e2e

import (
	"cmp"
	"fmt"
	"io"
	"log/slog"
	"net"
	"os"
	"os/exec"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/creack/pty"
	"github.com/hinshun/vt10x"
	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/internal/testutil/testflag"
	"github.com/locuskv/locus/server"
)

// terminal is an emulated terminal of 80 columns with a process in it.
type terminal struct {
	*exec.Cmd
	t      *testing.T
	keys   *os.File
	screen vt10x.Terminal
	drawn  chan struct{} // signalled when the screen has changed since it was last read
	ended  chan struct{}
	seen   struct {
		sync.Mutex
		raw []byte
	}
}

// shellCommand returns the command "locus shell". Its home directory is temporary unless env names one.
func shellCommand(t *testing.T, env []string, args ...string) *exec.Cmd {
	t.Helper()
	bin, err := os.Executable()
	require.NoError(t, err)
	cmd := exec.Command(bin, append([]string{"shell"}, args...)...)
	cmd.Env = append(append(os.Environ(), asLocus+"=1", "TERM=xterm", "XDG_STATE_HOME="+t.TempDir()), env...)
	return cmd
}

// spawnShell runs shellCommand in a terminal.
func spawnShell(t *testing.T, env []string, args ...string) *terminal {
	t.Helper()
	cmd := shellCommand(t, env, args...)
	keys, err := pty.StartWithSize(cmd, &pty.Winsize{Rows: 40, Cols: 80})
	require.NoError(t, err)
	return attach(t, cmd, keys)
}

// attach emulates the screen of a process that runs on a pseudoterminal, and ends the process with the test.
func attach(t *testing.T, cmd *exec.Cmd, keys *os.File) *terminal {
	p := &terminal{Cmd: cmd, t: t, keys: keys, drawn: make(chan struct{}, 1), ended: make(chan struct{})}
	p.screen = vt10x.New(vt10x.WithSize(80, 40), vt10x.WithWriter(io.Discard))
	go func() {
		defer close(p.ended)
		b := make([]byte, 4096)
		for {
			n, err := p.keys.Read(b)
			p.seen.Lock()
			p.seen.raw = append(p.seen.raw, b[:n]...)
			p.seen.Unlock()
			_, _ = p.screen.Write(b[:n])
			select {
			case p.drawn <- struct{}{}:
			default:
			}
			if err != nil { // the process has ended
				return
			}
		}
	}()
	t.Cleanup(func() {
		if p.ProcessState == nil {
			_ = p.Process.Kill()
			_ = p.Wait()
		}
		<-p.ended
		_ = p.keys.Close()
	})
	return p
}

// text returns the contents of the screen, without trailing spaces.
func (p *terminal) text() string {
	var b strings.Builder
	for line := range strings.Lines(p.screen.String()) {
		b.WriteString(strings.TrimRight(line, " \n") + "\n")
	}
	return strings.TrimRight(b.String(), "\n")
}

// patience is how long a change of the screen may take on a busy machine.
const patience = 30 * time.Second

// shows waits until the screen ends with these lines.
func (p *terminal) shows(want string) {
	p.t.Helper()
	p.until("the last lines to be:\n"+want, func(text string) bool { return strings.HasSuffix("\n"+text, "\n"+want) })
}

// until waits until ok accepts the contents of the screen.
func (p *terminal) until(want string, ok func(text string) bool) {
	p.t.Helper()
	late := time.After(patience)
	for !ok(p.text()) {
		select {
		case <-p.drawn:
		case <-late:
			require.Failf(p.t, "the screen does not show it", "want %s\n\nscreen:\n%s", want, p.text())
		}
	}
}

// raw returns all bytes that the terminal has received.
func (p *terminal) raw() string {
	p.seen.Lock()
	defer p.seen.Unlock()
	return string(p.seen.raw)
}

func (p *terminal) types(keys string) {
	p.t.Helper()
	_, err := p.keys.WriteString(keys)
	require.NoError(p.t, err)
}

// ends waits for the end of the process and returns its status.
func (p *terminal) ends() int {
	p.t.Helper()
	select {
	case <-p.ended:
	case <-time.After(patience):
		require.Failf(p.t, "the shell has not ended", "screen:\n%s", p.text())
	}
	_ = p.Wait()
	return p.ProcessState.ExitCode()
}

const (
	ctrlC = "\x03"
	ctrlD = "\x04"
	ctrlE = "\x05"
	ctrlR = "\x12"
	up    = "\x1b[A"
	home  = "\x1b[H"
	enter = "\r"
	tab   = "\t"
)

// TestShellAtATerminal types commands, corrects and completes them, and searches the history.
func TestShellAtATerminal(t *testing.T) {
	t.Parallel()
	env := node(t)
	p := spawnShell(t, []string{"LOCUS_ADDR=" + env["LOCUS_ADDR"]})
	p.shows("default>")
	p.types("put greeting 'hello" + enter)
	p.shows("...>")
	p.types("world'" + enter)
	p.shows("...> world'\ndefault>")
	p.types("get greeting" + enter)
	p.shows("default> get greeting\nhello\nworld\ndefault>")
	p.types("get nothing" + enter)
	p.shows("key not found\ndefault>")
	p.types("get gree")
	p.shows("default> get gree")
	p.types(ctrlC)
	p.shows("default> get gree^C\ndefault>")
	p.types(up + up + enter)
	p.shows("default> get greeting\nhello\nworld\ndefault>")
	p.types("ke" + tab)
	p.shows("default> keyspace")
	p.types("cr" + tab + "flights > x")
	p.shows("default> keyspace create flights > x")
	p.types(ctrlC)
	p.shows("default> keyspace create flights > x^C\ndefault>")
	p.types(ctrlR + "greeting 'h" + ctrlE)
	p.shows("default> put greeting 'hello")
	p.types(ctrlC)
	p.shows("default> put greeting 'hello^C\ndefault>")
	p.types("get greeting | tr a-z A-Z" + enter)
	p.shows("default> get greeting | tr a-z A-Z\nHELLO\nWORLD\ndefault>")
	p.types("?" + enter)
	p.shows("Output can be piped to a program: scan | less" + "\ndefault>")
	p.types(ctrlD)
	require.Zero(t, p.ends())
}

// TestShellWritesTextOnly: control characters in keys and values do not reach the terminal.
func TestShellWritesTextOnly(t *testing.T) {
	t.Parallel()
	env := node(t)
	const evil = "\x1b]0;owned\a\x1b[2J"
	locus(t, env, "put", "k", evil).is(t, "")
	locus(t, env, "put", evil, "v").is(t, "")
	p := spawnShell(t, nil, "--addr", env["LOCUS_ADDR"])
	p.shows("default>")
	p.types("get k" + enter)
	p.shows(`\x1b]0;owned\x07\x1b[2J` + "\ndefault>")
	p.types("scan --limit 1" + enter)
	p.until("the key with escapes", func(text string) bool {
		return strings.Count(text, `\x1b]0;owned`) == 2 && strings.HasSuffix(text, "\ndefault>")
	})
	p.types("get " + tab + tab) // offers k, and no key that can't be typed
	p.types(enter)
	p.types("exit" + enter)
	require.Zero(t, p.ends())
	require.NotContains(t, p.raw(), "owned\a")
	require.NotContains(t, p.raw(), "\x1b[2J")
}

// TestShellEndsCommandsAtOnce: Ctrl-C ends a command whose node does not answer, and the shell goes on. A history that
// can't be stored is not an error.
func TestShellEndsCommandsAtOnce(t *testing.T) {
	t.Parallel()
	silent, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	asked := make(chan struct{}, 100)
	go func() {
		for {
			conn, err := silent.Accept()
			if err != nil {
				return // closed by the test
			}
			defer conn.Close()
			go func() {
				if n, _ := conn.Read(make([]byte, 1)); n > 0 {
					asked <- struct{}{}
				}
			}()
		}
	}()
	defer silent.Close()
	p := spawnShell(t, []string{"XDG_STATE_HOME=/dev/null"}, "--timeout", "0", "--addr", silent.Addr().String())
	for range 2 {
		p.shows("default>")
		p.types("get a" + enter)
		<-asked
		p.types(ctrlC)
		p.shows("default> get a\n^C\ninterrupted\ndefault>")
	}
	require.NoError(t, p.Process.Signal(syscall.SIGTERM))
	require.NotZero(t, p.ends())
}

// TestShellAbandonsSlowCommands: a second Ctrl-C returns to the prompt although the command has not finished its
// cleanup.
func TestShellAbandonsSlowCommands(t *testing.T) {
	t.Parallel()
	p := spawnShell(t, nil, "--addr", "127.0.0.1:1")
	p.shows("default>")
	p.types("sim --seeds 1000000" + enter)
	p.until("a simulation", func(text string) bool { return strings.Contains(text, "seeds   [") })
	require.Eventually(t, func() bool {
		if strings.Contains(p.text(), "\ninterrupted\ndefault>") {
			return true
		}
		p.types(ctrlC) // one at a time, because the system merges signals that a process has not taken yet
		return false
	}, patience, 200*time.Millisecond)
	require.Contains(t, p.text(), "finishing the seeds in progress")
}

// TestShellOutlivesItsNode: the shell reports that its node is away, at the start and for each command. As soon as the
// node is back, commands work.
func TestShellOutlivesItsNode(t *testing.T) {
	t.Parallel()
	start := func(o server.Options) *server.Node {
		o.Insecure = true
		o.Logger = slog.New(slog.DiscardHandler)
		o.Data = cmp.Or(o.Data, t.TempDir())
		o.GossipListen = testflag.AnyPort
		o.HTTPListen = testflag.AnyPort
		o.MinFreeBytes = 1
		n, err := server.Start(t.Context(), o)
		require.NoError(t, err)
		return n
	}
	data := t.TempDir()
	n := start(server.Options{Data: data, Listen: testflag.ReservePort(t)})
	addr := n.Addr()
	require.NoError(t, n.Stop(t.Context()))

	p := spawnShell(t, nil, "--addr", addr)
	p.shows("no node runs at " + addr + ": connection refused; each command tries again\ndefault>")
	for range 2 {
		n = start(server.Options{Data: data, Listen: addr})
		p.types("put a 1" + enter + "get a" + enter)
		p.shows("default> get a\n1\ndefault>")
		require.NoError(t, n.Stop(t.Context()))
		p.types("get a" + enter)
		p.shows("default> get a\nno node runs at " + addr + ": connection refused\ndefault>")
	}
}

// TestShellAtADumbTerminal: on a terminal without line editing, the prompt, Ctrl-C and Ctrl-D still work.
func TestShellAtADumbTerminal(t *testing.T) {
	t.Parallel()
	p := spawnShell(t, []string{"TERM=dumb"}, "--addr", "127.0.0.1:1")
	p.shows("default>")
	p.types("set timeout")
	p.shows("default> set timeout")
	p.types(ctrlC)
	p.shows("default> set timeout^C\ndefault>")
	p.types("set timing on" + enter)
	p.until("the time of the command", func(text string) bool { return strings.HasSuffix(text, "s)\ndefault>") })
	p.types(ctrlD)
	require.Zero(t, p.ends())
	require.NotContains(t, p.raw(), "\x1b")
}

// TestShellWrapsLongLines: a line longer than the screen is wide is shown completely, and the answer begins below it.
func TestShellWrapsLongLines(t *testing.T) {
	t.Parallel()
	p := spawnShell(t, nil, "--addr", "127.0.0.1:1")
	p.shows("default>")
	long := "set timing " + strings.Repeat("x", 80)
	shown := "default> " + long[:71] + "\n" + long[71:]
	p.types(long)
	p.shows(shown)
	p.types(home + enter)
	p.shows(shown + "\ntiming must be on or off, not \"" + long[11:60] + "\n" + long[60:] + "\"\ndefault>")
}

// TestShellsShareTheirHistory: the history has the lines of all shells that run at the same time, without those that
// begin with a space.
func TestShellsShareTheirHistory(t *testing.T) {
	t.Parallel()
	state := []string{"XDG_STATE_HOME=" + t.TempDir()}
	a, b := spawnShell(t, state, "--addr", "127.0.0.1:1"), spawnShell(t, state, "--addr", "127.0.0.1:1")
	for i, p := range []*terminal{a, b} {
		p.shows("default>")
		p.types(fmt.Sprintf("set timeout %ds", i+1) + enter + " set timeout 7s" + enter)
		p.shows("default>  set timeout 7s\ndefault>")
	}
	for _, p := range []*terminal{a, b} {
		p.types(ctrlD)
		require.Zero(t, p.ends())
	}
	c := spawnShell(t, state, "--addr", "127.0.0.1:1")
	c.shows("default>")
	c.types(up)
	c.shows("default> set timeout 2s")
	c.types(up)
	c.shows("default> set timeout 1s")
}
