//go:build integration

package e2e

import (
	"bufio"
	"syscall"
	"testing"

	"github.com/creack/pty"
	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
)

// TestShellTakesCtrlCWhileItWritesThePrompt suspends the terminal's output, so that Ctrl-C arrives before the editor
// has finished its prompt. If the terminal turns that key into a signal, the editor goes on reading, and the shell
// shows no new prompt.
func TestShellTakesCtrlCWhileItWritesThePrompt(t *testing.T) {
	t.Parallel()
	keys, tty, err := pty.Open()
	require.NoError(t, err)
	require.NoError(t, pty.Setsize(keys, &pty.Winsize{Rows: 40, Cols: 80}))
	flow := func(action int) { require.NoError(t, unix.IoctlSetInt(int(tty.Fd()), unix.TCXONC, action)) }
	flow(unix.TCOOFF)

	cmd := shellCommand(t, nil, "--addr", "127.0.0.1:1")
	cmd.Stdin = tty
	cmd.Stdout = tty
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true, Setctty: true}
	messages, err := cmd.StderrPipe()
	require.NoError(t, err)
	require.NoError(t, cmd.Start())
	p := attach(t, cmd, keys)
	defer tty.Close()
	_, err = bufio.NewReader(messages).ReadString('\n') // the greeting, which follows the setup of the editor
	require.NoError(t, err)

	p.types(ctrlC)
	flow(unix.TCOON)
	p.shows("default> ^C\ndefault>")
}
