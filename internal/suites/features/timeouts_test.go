package features

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"io"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/examples/functions"
	"github.com/locuskv/locus/internal/testutil/appguest"
	"github.com/locuskv/locus/internal/testutil/httprecord"
	"github.com/locuskv/locus/internal/testutil/simnet"
	"github.com/locuskv/locus/locustest"
	"github.com/locuskv/locus/server"
	"github.com/locuskv/locus/txn"
	"github.com/locuskv/locus/udf"
)

var (
	peek  = udf.ReadOnly("peek", func(context.Context, udf.Reader, int) (int, error) { return 0, nil })
	gauge = udf.View("gauge", func(context.Context, txn.Reader, int) (int, error) { return 0, nil }, udf.Keyspaces("default"))
)

// TestCallsWithoutEffectAreNotAmbiguous loses the requests of clients and of a node's frontends. An unknown outcome would
// tell the caller of a view to find out what has happened, where it can simply call again.
func TestCallsWithoutEffectAreNotAmbiguous(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := locustest.New(t, locustest.Nodes(3), locustest.Functions(append(functions.All(), peek, gauge)...),
			locustest.Configure(func(_ int, o *server.Options) { o.RedisListen = "127.0.0.1:0" }))
		ctx, ks := simnet.Context(t), c.DB.Keyspace("default")
		module := appguest.Module(`{"functions": [{"name": "view"}, {"name": "write"}]}`, "view=[]", "write=[]")
		require.NoError(t, locustest.Deploy(ctx, c.DB, "shop", module))
		require.NoError(t, c.WaitHealthy(ctx))
		door := withoutLeases(t, c, "default", "shop")

		// Each of these makes a call, and returns whether it has succeeded, and whether its outcome is unknown.
		type attempt func() (ok, unknown bool)
		inGo := func(function string, target client.Target, options ...client.CallOption) attempt {
			return func() (bool, bool) {
				ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
				defer cancel()
				_, err := client.NewFunc[int, any](function).Call(ctx, target, 1, options...)
				return err == nil, errors.As(err, new(*client.AmbiguousError))
			}
		}
		web := httpAPI{t, "http://" + door.HTTPAddr() + "/v1", httprecord.Transport(t, simnet.HTTPClient(t).Transport)}
		byHTTP := func(path string) attempt {
			return func() (bool, bool) {
				resp := web.send("POST "+path, "1")
				defer resp.Body.Close()
				_, _ = io.Copy(io.Discard, resp.Body)
				return resp.StatusCode == 200, resp.StatusCode == 520
			}
		}
		byRedis := func(commands string, lines int) attempt {
			conn, err := c.Dial(ctx, door.RedisAddr())
			require.NoError(t, err)
			t.Cleanup(func() { conn.Close() })
			replies := bufio.NewScanner(conn)
			return func() (bool, bool) {
				_, _ = io.WriteString(conn, commands+"\r\n")
				for range lines {
					if !replies.Scan() || strings.HasPrefix(replies.Text(), "-") {
						return false, strings.Contains(replies.Text(), "it is not known whether")
					}
				}
				return true, false
			}
		}

		key := []byte("k")
		reads := map[string]attempt{
			"view of an app":   inGo("view", c.DB.App("shop")),
			"view with a home": inGo("gauge", ks.Home(key)),
			"read-only":        inGo("peek", ks.Key(key)),
			"dry run":          inGo("counter", ks.Key(key), client.DryRun()),
			"HTTP, view":       byHTTP("/call/shop:view"),
			"HTTP, read-only":  byHTTP("/call/peek?keyspace=default&key=k"),
			"Redis, view":      byRedis("FCALL shop:view 0 1", 2),
			"Redis, FCALL_RO":  byRedis("FCALL_RO peek 1 k 1", 1),
			"Redis, MULTI":     byRedis("MULTI\r\nEXISTS k\r\nEXEC", 4),
		}
		writes := map[string]attempt{
			"procedure":  inGo("write", c.DB.App("shop")),
			"read-write": inGo("counter", ks.Key(key)),
			"HTTP":       byHTTP("/call/shop:write"),
			"Redis":      byRedis("MULTI\r\nINCR k\r\nEXEC", 4),
		}
		all := func(wantOK bool) {
			var wg sync.WaitGroup
			for i, group := range []map[string]attempt{reads, writes} {
				for name, call := range group {
					wg.Go(func() {
						ok, unknown := call()
						assert.Equal(t, wantOK, ok, name)
						assert.Equal(t, !wantOK && i == 1, unknown, name)
					})
				}
			}
			wg.Wait()
		}
		all(true)

		c.Partition(door)
		for _, n := range c.Nodes {
			if n != door {
				c.ClientLink(n).Cut()
			}
		}
		all(false)
		c.Heal()
	})
}

// TestReadOnlyCalls: a client takes the kind of a function from earlier calls. If the node did not check it, a call that
// has written could end with an error that denies any effect.
func TestReadOnlyCalls(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := locustest.New(t, locustest.Functions(append(functions.All(), peek)...))
		ctx, key := simnet.Context(t), c.DB.Keyspace("default").Key([]byte("k"))
		_, err := client.NewFunc[int, int]("counter").Call(ctx, key, 1, client.ReadOnly())
		require.ErrorContains(t, err, "the function may write")

		// Only the second call is sent as read-only, which must not make it another request.
		for range 2 {
			_, err = client.NewFunc[int, int]("peek").Call(client.WithIdempotencyKey(ctx, "same"), key, 1)
			require.NoError(t, err)
		}

		// The view becomes a procedure.
		view := appguest.Module(`{"functions": [{"name": "view"}]}`, "view=[]")
		procedure := appguest.Module(`{"functions": [{"name": "verb"}]}`, "verb=[]")
		procedure = bytes.ReplaceAll(procedure, []byte("verb"), []byte("view"))
		web := httpAPI{t, "http://" + c.Nodes[0].HTTPAddr() + "/v1", httprecord.Transport(t, simnet.HTTPClient(t).Transport)}
		for i, module := range [][]byte{view, procedure} {
			require.NoError(t, locustest.Deploy(ctx, c.DB, "shop", module))
			r, err := client.NewFunc[int, any]("view").Do(ctx, c.DB.App("shop"), 1)
			require.NoError(t, err)
			require.Equal(t, i == 0, r.ReadOnly)

			web.ask([]int{200, 400}[i], "POST /call/shop:view?read_only=true", "1")
			resp := web.send("POST /call/shop:view", "1")
			require.NoError(t, resp.Body.Close())
			require.Equal(t, 200, resp.StatusCode)
			require.Equal(t, i == 0, resp.Header.Get("Locus-Read-Only") == "true")
		}
	})
}

// withoutLeases returns a node that is not the leaseholder of the first range of any of some keyspaces.
func withoutLeases(t *testing.T, c *locustest.Cluster, keyspaces ...string) *locustest.Node {
	idle := slices.Clone(c.Nodes)
	for _, name := range keyspaces {
		ranges, err := c.DB.Keyspace(name).Ranges(t.Context())
		require.NoError(t, err)
		leaseholder := uint64(ranges[0].Leaseholder)
		idle = slices.DeleteFunc(idle, func(n *locustest.Node) bool { return n.StoreID() == leaseholder })
	}
	return idle[0]
}
