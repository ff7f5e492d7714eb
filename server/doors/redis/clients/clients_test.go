//go:build integration

package clients

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/internal/testutil/testflag"
	"github.com/locuskv/locus/server"
)

// start starts a node, and returns its address for Redis's protocol.
func start(t *testing.T) string {
	t.Helper()
	return startNode(t).RedisAddr()
}

func startNode(t *testing.T) *server.Node {
	t.Helper()
	n, err := server.Start(t.Context(), server.Options{
		Data: t.TempDir(), Listen: "127.0.0.1:0", RedisListen: "127.0.0.1:0", Insecure: true, MinFreeBytes: 1,
		TickInterval: 30 * time.Millisecond, Logger: slog.New(slog.DiscardHandler),
	})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, n.Stop(context.Background())) })
	return n
}

// TestGoRedis: the client of Redis's makers for Go, with both versions of the protocol.
func TestGoRedis(t *testing.T) {
	address := start(t)
	for _, protocol := range []int{2, 3} {
		t.Run(fmt.Sprint("RESP", protocol), func(t *testing.T) {
			ctx := t.Context()
			c := redis.NewClient(&redis.Options{Addr: address, Protocol: protocol, ClientName: "test", Username: "default", Password: "any"})
			defer c.Close()
			key := fmt.Sprint("k", protocol)
			require.Equal(t, redis.Nil, c.Get(ctx, key).Err())
			require.NoError(t, c.Set(ctx, key, "v", time.Hour).Err())
			require.Equal(t, "v", c.Get(ctx, key).Val())
			require.InDelta(t, time.Hour, c.TTL(ctx, key).Val(), float64(time.Minute))
			set, err := c.SetNX(ctx, key, "w", 0).Result()
			require.NoError(t, err)
			require.False(t, set)
			require.NoError(t, c.Set(ctx, key, 1, 0).Err())

			incr := make([]*redis.IntCmd, 100)
			_, err = c.Pipelined(ctx, func(p redis.Pipeliner) error {
				for i := range incr {
					incr[i] = p.Incr(ctx, key)
				}
				return nil
			})
			require.NoError(t, err)
			require.Equal(t, int64(101), incr[99].Val())

			// A transaction that another client disturbs once.
			attempts := 0
			double := func(tx *redis.Tx) error {
				attempts++
				n, err := tx.Get(ctx, key).Int()
				if err != nil {
					return err
				}
				if attempts == 1 {
					require.NoError(t, c.Incr(ctx, key).Err())
				}
				_, err = tx.TxPipelined(ctx, func(p redis.Pipeliner) error { return p.Set(ctx, key, 2*n, 0).Err() })
				return err
			}
			require.Equal(t, redis.TxFailedErr, c.Watch(ctx, double, key))
			require.NoError(t, c.Watch(ctx, double, key))
			require.Equal(t, "204", c.Get(ctx, key).Val())

			require.NoError(t, c.MSet(ctx, "a", 1, "b", 2).Err())
			_, err = c.TxPipelined(ctx, func(p redis.Pipeliner) error {
				p.IncrByFloat(ctx, "a", 0.5)
				return p.Rename(ctx, "b", "c").Err()
			})
			require.NoError(t, err)
			require.Equal(t, []any{"1.5", nil, "2"}, c.MGet(ctx, "a", "b", "c").Val())

			var keys []string
			for key := range c.Scan(ctx, 0, "k*", 1).Iterator().Vals(ctx) {
				keys = append(keys, key)
			}
			require.Contains(t, keys, key)
			require.Equal(t, int64(1), c.Del(ctx, key, "none").Val())
			require.ErrorContains(t, c.LPush(ctx, "list", 1).Err(), "unknown command")
			commands, err := c.Command(ctx).Result()
			require.NoError(t, err)
			require.Equal(t, int8(1), commands["get"].FirstKeyPos)
		})
	}
}

// script runs with the Python of the variable REDIS_PY, or python3.
const script = `
import sys, redis
host, port = sys.argv[1].split(":")
for protocol in 2, 3:
    c = redis.Redis(host=host, port=int(port), protocol=protocol, decode_responses=True, client_name="test")
    k = f"py{protocol}"
    assert c.get(k) is None
    assert c.set(k, "1", ex=100) and c.ttl(k) == 100
    assert c.incr(k) == 2 and c.getdel(k) == "2" and not c.exists(k)
    with c.pipeline() as p:
        assert p.set(k, 5).incr(k).ttl(k).execute() == [True, 6, -1]
        p.watch(k)
        c.incr(k)
        p.multi()
        p.set(k, 0)
        try:
            p.execute()
            assert False
        except redis.WatchError:
            pass
    with c.pipeline(transaction=False) as p:
        for i in range(1000):
            p.set(f"{k}:{i}", "v" * 1000)
            p.get(f"{k}:{i}")
        assert p.execute() == [True, "v" * 1000] * 1000
    assert len(list(c.scan_iter(match=f"{k}:*", count=100))) == 1000
    assert c.info()["redis_mode"] == "standalone" and c.config_get("save") == {"save": ""}
    try:
        c.lpush("list", 1)
        assert False
    except redis.ResponseError as e:
        assert "unknown command" in str(e)
    assert c.flushdb() and c.mset({"a": 1, "b": 2})
    assert c.pipeline().incrbyfloat("a", 0.5).rename("b", "c").execute() == [1.5, True]
    assert c.keys() == ["a", "c"] and c.dbsize() == 2
    # What docs/reference/redis.md says about locks.
    lock = c.lock(f"{k}:lock", timeout=30)
    assert lock.acquire(blocking=False)
    try:
        lock.release()
        assert False
    except redis.ResponseError as e:
        assert "unknown command" in str(e)
    token = lock.name + "-token"
    assert not c.set(lock.name, token, nx=True, px=30000) and c.delete(lock.name) == 1
    assert c.set(lock.name, token, nx=True, px=30000)
    with c.pipeline() as p:
        p.watch(lock.name)
        assert p.get(lock.name) == token
        p.multi()
        assert p.delete(lock.name).execute() == [1]
print("ok", redis.__version__)
`

// TestRedisPy: the client of Redis's makers for Python.
func TestRedisPy(t *testing.T) { runPython(t, script, start) }

// runPython runs a script with the address of a Redis port as its argument.
func runPython(t *testing.T, script string, start func(*testing.T) string) {
	python := os.Getenv("REDIS_PY")
	if python == "" {
		python = "python3"
	}
	if out, err := exec.Command(python, "-c", "import redis").CombinedOutput(); err != nil {
		testflag.Missing(t, fmt.Sprintf("redis-py (%s)", out))
	}
	out, err := exec.CommandContext(t.Context(), python, "-c", script, start(t)).CombinedOutput()
	require.NoError(t, err, "%s", out)
	t.Logf("%s", out)
}

// TestNode runs the npm packages of node/package.json.
func TestNode(t *testing.T) {
	if _, err := os.Stat("node/node_modules"); err != nil {
		testflag.Missing(t, "node/node_modules (npm ci --prefix node)")
	}
	for _, name := range []string{"keyv", "redis", "ioredis"} {
		t.Run(name, func(t *testing.T) {
			out, err := exec.CommandContext(t.Context(), testflag.Program(t, "node"), "node/clients.js", name, start(t)).CombinedOutput()
			require.NoError(t, err, "%s", out)
		})
	}
}

// TestRedisBenchmark: all tests of redis-benchmark that the door has commands for.
func TestRedisBenchmark(t *testing.T) {
	program := testflag.Program(t, "redis-benchmark")
	host, port, _ := strings.Cut(start(t), ":")
	for _, more := range [][]string{nil, {"-P", "16"}, {"-r", "1000"}} {
		args := append([]string{"-h", host, "-p", port, "-n", "2000", "-c", "10", "--csv", "-t", "ping,set,get,incr,mset"}, more...)
		out, err := exec.CommandContext(t.Context(), program, args...).CombinedOutput()
		require.NoError(t, err, "%s", out)
		require.NotContains(t, strings.ToLower(string(out)), "err")
		require.Contains(t, string(out), `"INCR"`)
	}
}
