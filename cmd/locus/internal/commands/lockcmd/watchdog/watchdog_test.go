package watchdog

import (
	"bufio"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// startScript runs a script until it has printed a line. The rest of its output ends when all its processes have exited.
func startScript(t *testing.T, script string, stdin io.Reader) (*Process, *bufio.Reader) {
	r, w, err := os.Pipe()
	require.NoError(t, err)
	t.Cleanup(func() { r.Close() })
	command := exec.Command("sh", "-c", script)
	command.Stdin, command.Stdout = stdin, w
	p, err := Start(command, time.Hour, 0)
	require.NoError(t, err)
	require.NoError(t, w.Close())
	require.NoError(t, r.SetReadDeadline(time.Now().Add(time.Minute)))
	out := bufio.NewReader(r)
	_, err = out.ReadString('\n')
	require.NoError(t, err)
	return p, out
}

func requireEnd(t *testing.T, p *Process, out io.Reader, wantStatus int, wantOutput string) {
	rest, err := io.ReadAll(out)
	require.NoError(t, err)
	require.Equal(t, wantOutput, string(rest))
	status, err := p.Wait()
	require.NoError(t, err)
	require.Equal(t, wantStatus, status)
}

func TestStubbornProcessesAreKilled(t *testing.T) {
	for name, end := range map[string]func(*Process){
		"the caller stops extending": func(p *Process) { p.Extend(time.Millisecond) },
		"the caller dies":            func(p *Process) { p.pipe.Close() },
	} {
		t.Run(name, func(t *testing.T) {
			p, out := startScript(t, `trap "" TERM; sleep 100 & echo ready; while :; do wait; done`, nil)
			end(p)
			requireEnd(t, p, out, 128+int(syscall.SIGKILL), "")
		})
	}
}

func TestAnInterruptedCommandLeavesNoOrphans(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("orphans are adopted only on Linux")
	}
	p, out := startScript(t, `trap "exit 3" TERM; (trap "" TERM; sleep 100 &); echo ready; while :; do sleep 0.01; done`, nil)
	p.Signal(syscall.SIGTERM)
	requireEnd(t, p, out, 3, "")
}

// Such a process may still be writing the command's log.
func TestAFinishedCommandKeepsItsBackgroundProcesses(t *testing.T) {
	r, w, err := os.Pipe()
	require.NoError(t, err)
	defer r.Close()
	p, out := startScript(t, `exec 4<&0; cat <&4 & echo ready`, r)
	status, err := p.Wait()
	require.NoError(t, err)
	require.Zero(t, status)
	_, err = w.WriteString("late")
	require.NoError(t, err)
	require.NoError(t, w.Close())
	rest, err := io.ReadAll(out)
	require.NoError(t, err)
	require.Equal(t, "late", string(rest))
}

func TestAScriptNeedsNoInterpreterLine(t *testing.T) {
	script := filepath.Join(t.TempDir(), "script")
	require.NoError(t, os.WriteFile(script, []byte("exit $1\n"), 0o700))
	p, err := Start(exec.Command(script, "42"), time.Hour, 0)
	require.NoError(t, err)
	status, err := p.Wait()
	require.NoError(t, err)
	require.Equal(t, 42, status)
}
