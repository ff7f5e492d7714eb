//go:build integration

package e2e

import (
	"io"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/cmd/locus/internal/cli"
	"github.com/locuskv/locus/cmd/locus/internal/commands/startcmd/readiness"
)

// spawnNode runs a node as a process, and returns when it serves.
func spawnNode(t *testing.T, args ...string) (*process, readiness.Block) {
	t.Helper()
	p := spawn(t, nil, append([]string{"start", "--insecure", "--output", "json", "--listen", "127.0.0.1:0"}, args...)...)
	return p, p.serves(t)
}

// TestNodeEndsOnSignals: a node stops in order on SIGTERM and SIGINT, with status 0. The next start on the same
// directory has all data, also after SIGKILL.
func TestNodeEndsOnSignals(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "data")
	cluster := ""
	for i, sig := range []os.Signal{syscall.SIGTERM, os.Interrupt, os.Kill, syscall.SIGTERM} {
		p, b := spawnNode(t, "--data", dir)
		require.Equal(t, dir, b.Data)
		require.Equal(t, p.Process.Pid, b.PID)
		if cluster == "" {
			cluster = b.ClusterID
		}
		require.Equal(t, cluster, b.ClusterID)
		env := map[string]string{"LOCUS_ADDR": b.Address}
		require.NoError(t, p.Process.Signal(syscall.SIGHUP), "as logrotate does; it has no effect")
		if i > 0 {
			locus(t, env, "get", "key").is(t, strings.Repeat("x", i)+"\n")
		}
		locus(t, env, "put", "key", strings.Repeat("x", i+1)).is(t, "")
		require.NoError(t, p.Process.Signal(sig))
		code := p.ends(t)
		if sig == os.Kill {
			require.Equal(t, 137, code)
			continue
		}
		require.Zero(t, code, p.err.String())
		require.Empty(t, p.err.String())
	}
}

func TestNodePrintsItsAddresses(t *testing.T) {
	t.Parallel()
	p := spawn(t, nil, "start", "--insecure", "--listen", "127.0.0.1:0", "--data", t.TempDir())
	text := make([]byte, 4096)
	n, err := io.ReadAtLeast(p.out, text, 200)
	require.NoError(t, err)
	for _, want := range []string{" is ready: store 1 of cluster ", "\n  clients   127.0.0.1:", "\n  gossip    127.0.0.1:", "\n  http      http://127.0.0.1:"} {
		require.Contains(t, string(text[:n]), want)
	}
	require.NoError(t, p.Process.Signal(syscall.SIGTERM))
	require.Zero(t, p.ends(t))
}

// TestJoinWaitsForItsCluster: a node with --join does not begin a cluster, and a signal ends its wait.
func TestJoinWaitsForItsCluster(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "data")
	p := spawn(t, nil, "start", "--insecure", "--listen", "127.0.0.1:0", "--data", dir, "--join", "127.0.0.1:1", "--log-level", "info")
	require.Eventually(t, func() bool { _, err := os.Stat(dir); return err == nil }, time.Minute, time.Millisecond)
	require.NoError(t, p.Process.Signal(os.Interrupt))
	require.Equal(t, 130, p.ends(t))
	require.True(t, strings.HasSuffix(p.err.String(), "interrupted\n"), p.err.String())
	require.NotContains(t, p.err.String(), "creating a new cluster")
}

// TestCompiledDir: compiled functions are kept in the directory of the flag, or else of the environment variable.
func TestCompiledDir(t *testing.T) {
	t.Parallel()
	square := guestModules + "c/square.wasm"
	kept := func(dir string) (n int) {
		_ = filepath.WalkDir(dir, func(_ string, d os.DirEntry, err error) error {
			if err == nil && !d.IsDir() {
				n++
			}
			return nil
		})
		return n
	}
	data := t.TempDir()
	shared := t.TempDir()
	own := t.TempDir()
	_, b := spawnNode(t, "--data", data, "--compiled-dir", shared)
	env := map[string]string{"LOCUS_ADDR": b.Address}
	require.Zero(t, locus(t, env, "fn", "register", "square2", square).code)
	locus(t, env, "fn", "call", "square2", "5").is(t, "25\n")
	require.Positive(t, kept(shared))
	require.Zero(t, kept(filepath.Join(data, "compiled")))

	require.Zero(t, locus(t, map[string]string{cli.CompiledDirVariable: own}, "fn", "test", square, "5").code)
	require.Positive(t, kept(own))
}
