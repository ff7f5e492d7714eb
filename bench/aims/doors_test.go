//go:build integration

package aims

import (
	"encoding/csv"
	"fmt"
	"io"
	"net"
	"net/http"
	"os/exec"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/bench/load"
	"github.com/locuskv/locus/bench/load/locusload"
	"github.com/locuskv/locus/internal/child"
	"github.com/locuskv/locus/internal/testflag"
)

// BenchmarkHTTPGet reads a record by the Go client and by HTTP, one request at a time: from the node with the range's
// lease, and from another node, which has to ask that one.
func BenchmarkHTTPGet(b *testing.B) {
	db, c := start(b, 3)
	ks, f := db.Keyspace("default"), figures{}
	_, err := ks.Put(b.Context(), key(0), make([]byte, 100))
	require.NoError(b, err)
	for b.Loop() {
		ranges, err := ks.Ranges(b.Context())
		require.NoError(b, err)
		for _, n := range c.Nodes() {
			url := fmt.Sprintf("http://%s/v1/kv/default?key=%s", n.Block().HTTP, key(0))
			var byClient, byHTTP []time.Duration
			for range 2000 {
				byClient = append(byClient, timed(func() { _, err = ks.Get(b.Context(), key(0)) }))
				require.NoError(b, err)
				byHTTP = append(byHTTP, timed(func() { get(b, url) }))
			}
			node := "other"
			if n.Block().Store == uint64(ranges[0].Leaseholder) {
				node = "leaseholder"
			}
			f.addTime("client", quantile(byClient, 0.5))
			f.addTime(node, quantile(byHTTP, 0.5))
			f.add(node+"/client", float64(quantile(byHTTP, 0.5))/float64(quantile(byClient, 0.5)))
		}
	}
	f.report(b)
}

// BenchmarkPage asks one node with 10,000 ranges for the data of its web page: first when it has no recent answer, and
// then ten times a second, so that some requests meet a refresh.
func BenchmarkPage(b *testing.B) {
	const keyspaces, each = 4, 2500 // one keyspace can't be created with all of the ranges
	db, c := start(b, 1)
	splits := make([][]byte, each-1)
	for i := range splits {
		splits[i] = key(i + 1)
	}
	for i := range keyspaces {
		newKeyspace(b, db, fmt.Sprint("many-", i), splits...)
	}
	url, f := "http://"+c.Nodes()[0].Block().HTTP+"/cluster.json", figures{}
	for b.Loop() {
		time.Sleep(11 * time.Second) // the page serves no answer that is older than 10 s
		f.addTime("first", timed(func() { get(b, url) }))
		times := make([]time.Duration, 60)
		for i := range times {
			time.Sleep(100 * time.Millisecond)
			times[i] = timed(func() { get(b, url) })
		}
		f.addTime("median", quantile(times, 0.5))
		f.addTime("slowest", quantile(times, 0.99))
		f.addTime("list-ranges", timed(func() {
			ranges, err := db.Ranges(b.Context())
			require.NoError(b, err)
			require.GreaterOrEqual(b, len(ranges), keyspaces*each)
		}))
	}
	f.report(b)
}

func get(b *testing.B, url string) {
	resp, err := http.Get(url)
	require.NoError(b, err)
	defer resp.Body.Close()
	_, err = io.Copy(io.Discard, resp.Body)
	require.NoError(b, err)
	require.Equal(b, http.StatusOK, resp.StatusCode)
}

// BenchmarkRedis runs redis-benchmark against one node and against a Redis that also syncs each write before it
// answers, and the same load through the Go client: 64 clients, 100,000 keys, values of 128 bytes.
func BenchmarkRedis(b *testing.B) {
	redis := startRedis(b)
	db, c := start(b, 1, "--redis-listen", "127.0.0.1:0")
	ks, o, f := db.Keyspace("default"), load.Defaults(), figures{}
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
