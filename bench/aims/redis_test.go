//go:build integration

package aims

import (
	"encoding/csv"
	"net"
	"os/exec"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/bench/load"
	"github.com/locuskv/locus/bench/load/locusload"
	"github.com/locuskv/locus/internal/base/child"
	"github.com/locuskv/locus/internal/testutil/testflag"
)

// BenchmarkRedis runs redis-benchmark against one node and against a Redis that also syncs each write before it
// answers, and the same load through the Go client: 64 clients, 100,000 keys, values of 128 bytes.
func BenchmarkRedis(b *testing.B) {
	redis := startRedis(b)
	db, c := start(b, 1, "--redis-listen", "127.0.0.1:0")
	ks := db.Keyspace("default")
	o := load.Defaults()
	f := figures{}
	o.Warmup, o.Duration = 0, 2*time.Second
	require.NoError(b, locusload.Fill(b.Context(), ks, o, nil))
	for b.Loop() {
		for _, op := range []struct{ command, workload string }{{"set", "put"}, {"get", "get"}} {
			o.Workload = op.workload
			byDoor := redisRate(b, c.Nodes()[0].Block().Redis, op.command, o)
			byRedis := redisRate(b, redis, op.command, o)
			f.add("locus-"+op.command+"/s", byDoor)
			f.add("redis-"+op.command+"/s", byRedis)
			f.add("client-"+op.command+"/s", underLoad(b, ks, o).Rate)
		}
	}
	f.report(b)
}

// startRedis starts a Redis and returns its address. It skips the benchmark if Redis is not installed.
func startRedis(b *testing.B) string {
	for _, tool := range []string{"redis-server", "redis-benchmark"} {
		testflag.Program(b, tool) // bench/redis.sh installs it
	}
	addrs, err := child.FreeAddresses(1)
	require.NoError(b, err)
	host, port, err := net.SplitHostPort(addrs[0])
	require.NoError(b, err)
	server := exec.CommandContext(b.Context(), "redis-server", "--bind", host, "--port", port, "--dir", b.TempDir(),
		"--save", "", "--appendonly", "yes", "--appendfsync", "always")
	require.NoError(b, server.Start())
	b.Cleanup(func() { _ = server.Wait() }) // the end of the context has killed it
	require.Eventually(b, func() bool {
		conn, err := net.Dial("tcp", addrs[0])
		return err == nil && conn.Close() == nil
	}, 20*time.Second, 10*time.Millisecond, "Redis does not listen")
	return addrs[0]
}

// redisRate returns the requests per second that redis-benchmark reaches with a command.
func redisRate(b *testing.B, addr, command string, o load.Options) float64 {
	host, port, err := net.SplitHostPort(addr)
	require.NoError(b, err)
	out, err := exec.CommandContext(b.Context(), "redis-benchmark", "-h", host, "-p", port, "-t", command, "--csv",
		"-c", strconv.Itoa(o.Clients), "-r", strconv.Itoa(o.Keys), "-d", strconv.Itoa(o.ValueSize), "-n", "100000").Output()
	require.NoError(b, err, "%s", out)
	rows, err := csv.NewReader(strings.NewReader(string(out))).ReadAll()
	require.NoError(b, err, "%s", out)
	rate, err := strconv.ParseFloat(rows[len(rows)-1][1], 64)
	require.NoError(b, err, "%s", out)
	return rate
}
