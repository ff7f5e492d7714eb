//go:build integration

package server

import (
	"bufio"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"math"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/testutil/simnet"
	"github.com/locuskv/locus/server/internal/peers/kvclient"
)

// redisSays sends commands to a node by Redis's protocol, and returns what comes until the node closes the connection.
func redisSays(t testing.TB, c net.Conn, commands ...string) string {
	t.Helper()
	defer c.Close()
	require.NoError(t, c.SetDeadline(time.Now().Add(testTimeout)))
	_, err := io.WriteString(c, strings.Join(append(commands, "QUIT"), "\r\n")+"\r\n")
	require.NoError(t, err)
	answers, err := io.ReadAll(bufio.NewReader(c))
	require.NoError(t, err)
	return strings.TrimSuffix(string(answers), "+OK\r\n")
}

func dialRedis(t testing.TB, n *node) net.Conn {
	t.Helper()
	c, err := simnet.Dial(t)(t.Context(), n.RedisAddr())
	require.NoError(t, err)
	return c
}

// TestRedisIsAClient: a node takes the commands that reach it by Redis's protocol for those of a client, so redis-cli can
// neither write the system keyspace nor read its secrets (U2). No keyspace has the system's id; here one is given it, as an
// error in the lookup of names would do.
func TestRedisIsAClient(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		o := testOptions(t, t.TempDir())
		o.RedisListen, o.RedisKeyspace = "127.0.0.1:0", "system"
		n := startNode(t, o)
		eventually(t, "the node knows its cluster", func() bool { return n.unready() == "" && len(n.cmap.Nodes()) == 1 })
		n.cmap.Apply(&locuspb.HeartbeatResponse{
			MapVersion: math.MaxUint64, Keyspaces: append(n.cmap.Keyspaces(), &locuspb.Keyspace{Name: "system", Id: uint32(kvclient.SystemKeyspace)}),
		})
		require.Equal(t, "$-1\r\n", redisSays(t, dialRedis(t, n), "GET conf/x"))
		for _, command := range []string{"SET conf/x 1", "INCR conf/x", "GET secret/x", "SCAN 0 MATCH secret/*"} {
			require.Contains(t, redisSays(t, dialRedis(t, n), command), "-NOPERM ", command)
		}
	})
}

// TestRedisWithTLS: with TLS, a client needs a certificate of the cluster's authority.
func TestRedisWithTLS(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		files := t.TempDir()
		ca := newAuthority(t, files, "ca")
		o := withoutPermissions(t, secureOptions(t, t.TempDir(), ca.issue(t, files, "node")))
		o.RedisListen = "127.0.0.1:0"
		n := startNode(t, o)
		config := &tls.Config{RootCAs: x509.NewCertPool()}
		config.RootCAs.AddCert(ca.cert)
		dial := func() (net.Conn, error) { return dialTLS(t, n.RedisAddr(), config) }

		stranger, err := dial()
		if err == nil { // TLS 1.3 tells a client of its refusal with the first answer
			_, err = stranger.Read(make([]byte, 1))
		}
		require.ErrorContains(t, err, "certificate required")
		_, err = io.WriteString(dialRedis(t, n), "SET a 1\r\n")
		require.NoError(t, err)

		alice := ca.issue(t, files, "alice", clientOnly, nameless)
		pair, err := tls.LoadX509KeyPair(alice.Cert, alice.Key)
		require.NoError(t, err)
		config.Certificates = []tls.Certificate{pair}
		c, err := dial()
		require.NoError(t, err)
		require.Equal(t, "$-1\r\n+OK\r\n:2\r\n", redisSays(t, c, "GET a", "SET a 1", "INCR a"))
	})
}

// TestRedisOfACluster: every node serves all keys, also those that others lead. A node that stops answers the commands that
// it has begun.
func TestRedisOfACluster(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, 3, func(o *Options) { o.RedisListen = "127.0.0.1:0" })
		for i, n := range c.nodes() {
			require.Equal(t, fmt.Sprintf(":%d\r\n", i+1), redisSays(t, dialRedis(t, n), "INCR n"))
		}
		for _, n := range c.nodes() {
			require.Equal(t, "$1\r\n3\r\n", redisSays(t, dialRedis(t, n), "GET n"))
		}
	})
}

// TestRedisWithAFullDisk: a client can make room.
func TestRedisWithAFullDisk(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var available atomic.Uint64
		available.Store(1 << 30)
		o := testOptions(t, t.TempDir())
		o.RedisListen, o.MinFreeBytes = "127.0.0.1:0", 1<<20
		o.fileSystem = func() (uint64, uint64, error) { return 1 << 30, available.Load(), nil }
		n := startNode(t, o)
		require.Equal(t, "+OK\r\n", redisSays(t, dialRedis(t, n), "MSET a 1 c 1 d 1 e 1"))
		available.Store(1)
		eventually(t, "puts are refused", func() bool { return strings.HasPrefix(redisSays(t, dialRedis(t, n), "SET a 1"), "-OOM ") })
		require.Equal(t, "$1\r\n1\r\n:1\r\n:0\r\n", redisSays(t, dialRedis(t, n), "GET a", "DEL a b", "DEL a"))
		require.Equal(t, "$1\r\n1\r\n:1\r\n:1\r\n:1\r\n", redisSays(t, dialRedis(t, n), "GETDEL d", "EXPIRE c 1000", "EXPIRE c 2000", "EXPIRE e 0"))
		require.Contains(t, redisSays(t, dialRedis(t, n), "SET new 1 EX 10"), "-OOM ")
		require.Equal(t, ":1\r\n:1\r\n+OK\r\n:0\r\n", redisSays(t, dialRedis(t, n), "EXISTS a c", "DBSIZE", "FLUSHDB", "DBSIZE"))
	})
}
