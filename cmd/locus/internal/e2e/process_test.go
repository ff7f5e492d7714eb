package e2e

import (
	"bytes"
	"errors"
	"io"
	"os"
	"os/exec"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/bench/cluster/clustertest"
	"github.com/locuskv/locus/cmd/locus/internal/commands/startcmd/readiness"
)

// process is this test binary, running as locus.
type process struct {
	*exec.Cmd
	out io.Reader
	err bytes.Buffer
}

// serves waits until a node prints that it serves.
func (p *process) serves(t *testing.T) readiness.Block {
	t.Helper()
	b, err := readiness.Read(p.out)
	if err != nil {
		_ = p.Wait() // its error output is complete after this
		t.Fatalf("the node did not start: %s", p.err.String())
	}
	return b
}

// ends waits for a process and returns its exit status as a shell reports it.
func (p *process) ends(t *testing.T) int {
	t.Helper()
	_, err := io.Copy(io.Discard, p.out)
	require.NoError(t, err)
	err = p.Wait()
	var exit *exec.ExitError
	if err != nil && !errors.As(err, &exit) {
		t.Fatal(err)
	}
	return shellStatus(p.ProcessState)
}

// spawn runs locus as a process, which is killed when the test ends.
func spawn(t *testing.T, env []string, args ...string) *process {
	t.Helper()
	return spawnIn(t, nil, "", env, args...)
}

// spawnIn is spawn with an optional network namespace and an optional other binary.
func spawnIn(t *testing.T, network *clustertest.Network, bin string, env []string, args ...string) *process {
	t.Helper()
	if len(args) > 0 && args[0] == "start" { // so that the free space of the machine does not matter
		start := []string{"start", "--min-free-bytes", "1"}
		if bin == "" { // released binaries lack the flag
			start = append(start, "--small-files")
		}
		args = append(start, args[1:]...)
	}
	var err error
	if bin == "" {
		bin, err = os.Executable()
		require.NoError(t, err)
	}
	p := &process{Cmd: exec.Command(bin, args...)}
	p.Env = append(append(os.Environ(), asLocus+"=1"), env...)
	p.Stderr = &p.err
	p.out, err = p.StdoutPipe()
	require.NoError(t, err)
	start := p.Start
	if network != nil {
		start = func() error { return network.Start(p.Cmd) }
	}
	require.NoError(t, start())
	t.Cleanup(func() {
		if p.ProcessState == nil {
			_ = p.Process.Kill()
			_ = p.Wait()
		}
	})
	return p
}

// shellStatus returns the exit status of a process as a shell reports it: 128 plus the signal's number if a signal
// ended it.
func shellStatus(p *os.ProcessState) int {
	if w, ok := p.Sys().(syscall.WaitStatus); ok && w.Signaled() {
		return 128 + int(w.Signal())
	}
	return p.ExitCode()
}
