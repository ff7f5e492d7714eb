//go:build integration

package e2e

import (
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/cmd/locus/internal/cli"
	"github.com/locuskv/locus/cmd/locus/internal/commands/startcmd/readiness"
)

// awaitAddress waits until one node knows the address of another, which takes about a heartbeat. Before that it can't
// tell a copy where its original runs.
func awaitAddress(t *testing.T, asked, address string) {
	conn, err := grpc.NewClient(asked, grpc.WithTransportCredentials(insecure.NewCredentials()))
	require.NoError(t, err)
	defer func() { require.NoError(t, conn.Close()) }()
	require.Eventually(t, func() bool {
		routes, err := locuspb.NewLocusClient(conn).Routes(t.Context(), &locuspb.RoutesRequest{Span: &locuspb.Span{}, Limit: 1})
		return err == nil && slices.ContainsFunc(routes.Nodes, func(n *locuspb.NodeInfo) bool { return n.Address == address })
	}, time.Minute, 10*time.Millisecond)
}

// TestCopiedDirectory: a node refuses to start on a copy of a running node's directory, and says what to do instead. A
// directory that was moved is accepted.
func TestCopiedDirectory(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	_, first := spawnNode(t, "--data", filepath.Join(dir, "n1"))
	join := []string{"--join", first.Address}
	p, _ := spawnNode(t, append(join, "--data", filepath.Join(dir, "n2"))...)
	// A running node deletes files, which can make a copy fail, so the node is stopped first.
	require.NoError(t, p.Process.Kill())
	p.ends(t)
	require.NoError(t, os.CopyFS(filepath.Join(dir, "n3"), os.DirFS(filepath.Join(dir, "n2"))))
	p, second := spawnNode(t, append(join, "--data", filepath.Join(dir, "n2"))...)
	awaitAddress(t, first.Address, second.Address)
	for _, join := range [][]string{join, nil} {
		q := spawn(t, nil, append([]string{"start", "--insecure", "--output", "json", "--listen", "127.0.0.1:0", "--data", filepath.Join(dir, "n3")}, join...)...)
		_, err := readiness.Read(q.out)
		require.Error(t, err, "%v: it serves", join)
		require.Equal(t, 1, q.ends(t))
		require.Contains(t, q.err.String(), "is a copy: its node "+second.NodeID+" runs at "+second.Address)
		require.Equal(t, 1, strings.Count(q.err.String(), "\n"))
	}
	// A moved directory is not a copy.
	require.NoError(t, p.Process.Kill())
	p.ends(t)
	_, moved := spawnNode(t, append(join, "--data", filepath.Join(dir, "n2"))...)
	require.NotEqual(t, second.Address, moved.Address)
	require.Equal(t, second.NodeID, moved.NodeID)
}

// TestNodeThatCannotStart: the error is one line that names the cause, the status is 1, or 2 for a wrong flag, and the directory is unchanged.
func TestNodeThatCannotStart(t *testing.T) {
	t.Parallel()
	taken, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	defer taken.Close()
	parent := t.TempDir()
	file := filepath.Join(parent, "file")
	require.NoError(t, os.WriteFile(file, []byte("mine"), 0o600))
	foreign := filepath.Join(parent, "foreign")
	require.NoError(t, os.Mkdir(foreign, 0o700))
	require.NoError(t, os.WriteFile(filepath.Join(foreign, "thesis.txt"), []byte("mine"), 0o600))

	used := filepath.Join(parent, "used")
	p, here := spawnNode(t, "--data", used)
	other := filepath.Join(parent, "other")
	q, _ := spawnNode(t, "--data", other)
	require.NoError(t, q.Process.Signal(syscall.SIGTERM))
	require.Zero(t, q.ends(t))
	newer := filepath.Join(parent, "newer")
	require.NoError(t, os.CopyFS(newer, os.DirFS(other)))
	format := findFormat(t, newer)

	for name, c := range map[string]struct {
		args []string
		want string
	}{
		"a port in use":        {[]string{"--data", filepath.Join(parent, "a"), "--listen", taken.Addr().String()}, "address already in use"},
		"an HTTP port in use":  {[]string{"--data", filepath.Join(parent, "b"), "--http-listen", taken.Addr().String()}, "address already in use"},
		"a file as directory":  {[]string{"--data", file}, file},
		"someone's directory":  {[]string{"--data", foreign}, foreign},
		"a directory in use":   {[]string{"--data", used}, "in use by another process"},
		"another cluster":      {[]string{"--data", other, "--join", here.Address}, here.ClusterID},
		"a newer data format":  {[]string{"--data", newer}, "use a newer release"},
		"no TLS and no excuse": {[]string{"--insecure=false"}, "--tls-ca"},
	} {
		t.Run(name, func(t *testing.T) {
			args := append([]string{"start", "--insecure", "--listen", "127.0.0.1:0"}, c.args...)
			p := spawn(t, nil, args...)
			status := cli.StatusFailed
			if strings.HasPrefix(c.want, "--") {
				status = cli.StatusUsage // the command line is wrong
			}
			require.Equal(t, status, p.ends(t))
			require.Equal(t, 1, strings.Count(p.err.String(), "\n"), "one line: %q", p.err.String())
			require.Contains(t, p.err.String(), c.want)
		})
	}
	for path, want := range map[string]string{file: "mine", filepath.Join(foreign, "thesis.txt"): "mine", format.path: format.text} {
		got, err := os.ReadFile(path)
		require.NoError(t, err)
		require.Equal(t, want, string(got), "%s was touched", path)
	}
	require.NoError(t, p.Process.Signal(syscall.SIGTERM))
	require.Zero(t, p.ends(t))
}

// formatFile is the file in which a data directory names its format.
type formatFile struct{ path, text string }

// findFormat marks a data directory as having a format that no release knows.
func findFormat(t *testing.T, dir string) formatFile {
	t.Helper()
	f := formatFile{path: filepath.Join(dir, "LOCUS"), text: "locus data format 999\n"}
	require.FileExists(t, f.path)
	require.NoError(t, os.WriteFile(f.path, []byte(f.text), 0o600))
	return f
}
