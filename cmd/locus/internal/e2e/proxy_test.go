//go:build integration

package e2e

import (
	"context"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/bench/cluster/clustertest"
	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/testutil/testflag"
)

// socat runs a proxy in a network until the test ends. Unix sockets connect the proxies of two networks.
func socat(t *testing.T, network *clustertest.Network, listen, target string) {
	t.Helper()
	testflag.Program(t, "socat")
	cmd := exec.CommandContext(t.Context(), "socat", listen+",fork", target)
	require.NoError(t, network.Start(cmd))
	t.Cleanup(func() { _ = cmd.Wait() })
}

// locusIn runs a command line, which must succeed, as a process in a network, and returns its output.
func locusIn(t *testing.T, network *clustertest.Network, env []string, args ...string) string {
	t.Helper()
	p := spawnIn(t, network, "", env, args...)
	out, err := io.ReadAll(p.out)
	require.NoError(t, err)
	require.Zero(t, p.ends(t), "%v: %s", args, &p.err)
	return string(out)
}

// TestBehindProxy: a cluster with TLS is initialized and used from another network, through one proxied port. There,
// the advertised addresses lead to another cluster with the same CA, to a port that never answers, and to a closed one.
func TestBehindProxy(t *testing.T) {
	t.Parallel()
	inside, outside := newIsolatedCluster(t), newIsolatedCluster(t)
	dir := t.TempDir()
	file := func(name string) string { return filepath.Join(dir, name) }
	const proxy = "127.0.0.1:9000"
	socat(t, outside.network, "TCP4-LISTEN:9000,bind=127.0.0.1,nodelay", "UNIX-CONNECT:"+file("backend"))
	proxyTo := func(node int) {
		require.NoError(t, os.Symlink(fmt.Sprint(node), file("next")))
		require.NoError(t, os.Rename(file("next"), file("backend")))
	}
	cert := func(args ...string) {
		a := locus(t, nil, append(append([]string{"cert"}, args...), "--dir", dir)...)
		require.Zero(t, a.code, a.err)
	}
	cert("create-ca")
	cert("create-client", "root")
	nodeTLS := func(node int) []string {
		name := file(fmt.Sprint("node-10.0.0.", node))
		return []string{"--tls-ca", file("ca.pem"), "--tls-cert", name + ".pem", "--tls-key", name + ".key"}
	}
	start := func(node int) *process {
		return inside.start(node, append(nodeTLS(node), "--join", "10.0.0.1:7400,10.0.0.2:7400,10.0.0.3:7400")...)
	}
	var nodes []*process
	for node := 1; node <= 3; node++ {
		cert("create-node", fmt.Sprint("10.0.0.", node))
		socat(t, inside.network, "UNIX-LISTEN:"+file(fmt.Sprint(node)), "TCP4:"+inside.address(node)+",nodelay")
		nodes = append(nodes, start(node))
	}
	outside.start(1, append(nodeTLS(1), "--new-cluster")...).serves(t)
	var silent net.Listener
	var err error
	outside.network.In(func() { silent, err = net.Listen("tcp", outside.address(2)) })
	require.NoError(t, err)
	defer silent.Close()

	outside.tls = client.TLSFiles{CA: file("ca.pem"), Cert: file("client-root.pem"), Key: file("client-root.key")}
	env := []string{"LOCUS_ADDR=" + proxy, "LOCUS_TLS_CA=" + outside.tls.CA, "LOCUS_TLS_CERT=" + outside.tls.Cert, "LOCUS_TLS_KEY=" + outside.tls.Key}
	command := func(line string) string { return locusIn(t, outside.network, env, strings.Fields(line)...) }
	proxyTo(1)
	require.Contains(t, command("init --timeout 2m"), "created cluster")
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	defer cancel()
	db, err := outside.open(ctx, proxy)
	require.NoError(t, err)
	defer func() { require.NoError(t, db.Close()) }()
	outside.healthy(db, 3)

	command("put greeting hello")
	require.Contains(t, command("get greeting"), "hello")
	require.Contains(t, command("export -"), "greeting")
	command("range check")
	command("backup create --init " + file("backups"))

	// The node that forwards is killed while writes are under way. A write that ran twice would fail its condition.
	const writes = 200
	halfway, done := make(chan struct{}), make(chan error, 1)
	go func() {
		var err error
		for i := 0; i < writes && err == nil; i++ {
			if i == writes/2 {
				close(halfway)
			}
			_, err = db.Keyspace("default").Put(ctx, fmt.Append(nil, "key", i), []byte("{}"), client.IfAbsent())
		}
		done <- err
	}()
	proxyTo(2)
	select {
	case <-halfway:
	case err := <-done:
		done <- err
	}
	inside.kill(nodes[0])
	require.NoError(t, <-done)
	command("delete greeting")
	require.Contains(t, command("query --agg count()"), fmt.Sprint(writes))
	require.Empty(t, command("export - --addr "+outside.address(1)), "the other cluster")

	require.NoError(t, os.RemoveAll(inside.data(1)))
	wiped := start(1)
	proxyTo(1)
	require.Contains(t, command("init --timeout 2m"), "already initialized")
	require.Equal(t, nodes[1].serves(t).ClusterID, wiped.serves(t).ClusterID)
}

// TestExpose: the flags that deploy/README.md gives to "docker run -p" open the gRPC port and no other.
func TestExpose(t *testing.T) {
	t.Parallel()
	locus(t, nil, "start", "--expose").fails(t, "requires --insecure")
	container, host := clustertest.NewNetwork(t), clustertest.NewNetwork(t)
	socket := filepath.Join(t.TempDir(), "port")
	socat(t, container, "UNIX-LISTEN:"+socket, "TCP4:10.0.0.2:7400")
	socat(t, host, "TCP4-LISTEN:7500,bind=127.0.0.1", "UNIX-CONNECT:"+socket)
	p := spawnIn(t, container, "", nil, "start", "--data", t.TempDir(), "--insecure", "--expose", "--output", "json")
	p.serves(t)
	for _, a := range listeners(t, p.Process.Pid) {
		require.Equal(t, a.Port() != 7400, a.Addr().IsLoopback(), a)
	}
	env := []string{"LOCUS_ADDR=127.0.0.1:7500"}
	locusIn(t, host, env, "put", "greeting", "hello")
	require.Contains(t, locusIn(t, host, env, "get", "greeting"), "hello")
}
