package features

import (
	"context"
	"fmt"
	"io"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/server/doors/doorstest"
	"github.com/locuskv/locus/txn"
	"github.com/locuskv/locus/udf"
)

// requireCounting reads the next changes of a counter, which must have each number above from and up to last, with
// its predecessor and at a timestamp of its own. It returns the timestamps.
func requireCounting(t *testing.T, w *client.Watcher, from, last int) (at []client.Timestamp) {
	t.Helper()
	for change, err := range w.Changes() {
		require.NoError(t, err)
		require.Equal(t, strconv.Itoa(from+1), string(change.Value))
		if from > 0 {
			require.Equal(t, strconv.Itoa(from), string(change.Previous))
		}
		if len(at) > 0 {
			require.Greater(t, change.Timestamp, at[len(at)-1])
		}
		at = append(at, change.Timestamp)
		from++
		if from == last {
			break
		}
	}
	return at
}

// Concurrent calls on one key share log entries. Each is a change all the same, and its timestamp names its version.
func TestEveryCallOnAHotKeyIsAChange(t *testing.T) {
	const callers, calls = 16, 80
	// The trigger counts the changes in another keyspace, by messages that share entries too.
	relay := udf.ReadWrite("relay", func(_ context.Context, tx udf.Tx, c udf.Change) (any, error) {
		return nil, udf.Send(tx, "default", c.Key, "counter", 1)
	})
	inWorld(t, func(t *testing.T, w *world) {
		key := []byte("a")
		relayed, windows := w.DB.Keyspace("default"), w.Keyspace(t)
		watch := func(ks *client.Keyspace, options ...client.WatchOption) *client.Watcher {
			watcher, err := ks.Watch(w.ctx, ks.All(), append(options, client.Previous())...)
			require.NoError(t, err)
			t.Cleanup(func() { watcher.Close() })
			return watcher
		}
		_, err := w.DB.CreateTrigger(w.ctx, "relay", client.Trigger{On: w.ks.All(), Run: "relay"})
		require.NoError(t, err)
		_, err = w.DB.CreateWindow(w.ctx, "count", client.Window{
			On: w.ks.All(), Into: windows, Size: 10 * time.Second, Query: client.Query{Aggregates: []string{"count() as n"}},
		})
		require.NoError(t, err)
		direct, indirect := watch(w.ks), watch(relayed)

		returned := make([]client.Timestamp, calls)
		var wg sync.WaitGroup
		for range callers {
			wg.Go(func() {
				for range calls / callers {
					result, err := client.NewFunc[int, int]("counter").Do(w.ctx, w.ks.Key(key), 1)
					if assert.NoError(t, err) {
						returned[result.Value-1] = result.Timestamp
					}
				}
			})
		}
		wg.Wait()

		// A watch may stop and resume between two changes of one entry.
		at := requireCounting(t, direct, 0, 7)
		at = append(at, requireCounting(t, watch(w.ks, client.Resume(direct.Position())), 7, calls)...)
		require.Equal(t, returned, at)
		requireCounting(t, indirect, 0, calls)

		for i, ts := range returned[:calls-1] {
			require.Equal(t, []string{fmt.Sprint("a=", i+1)}, w.records(w.ks, client.AtTimestamp(ts)))
			_, err := w.ks.Put(w.ctx, key, []byte("0"), client.IfTimestamp(ts))
			require.ErrorAs(t, err, new(*client.ConditionError))
		}

		time.Sleep(10*time.Second + failover)
		counted := w.records(windows)
		require.Len(t, counted, 1)
		require.Contains(t, counted[0], fmt.Sprintf(`"n":%d}`, calls))
	}, relay)
}

// The calls of a job or a trigger share a transaction only as long as they write different keys.
func TestEveryBackgroundProcedureIsAChange(t *testing.T) {
	const records = 40
	add := udf.Procedure("add", func(_ context.Context, tx txn.Tx, _ any) (any, error) {
		return nil, tx.Add("default", []byte("total"), 1)
	}, udf.Keyspaces("data", "default"))
	inWorld(t, func(t *testing.T, w *world) {
		for i := range records {
			w.ok(w.ks.Put(w.ctx, fmt.Append(nil, "a", i), []byte("1")))
		}
		totals := w.DB.Keyspace("default")
		watcher, err := totals.Watch(w.ctx, totals.All(), client.Previous())
		require.NoError(t, err)
		defer watcher.Close()

		w.ok(client.NewFunc[any, any]("add").Apply(w.ctx, w.ks.All(), nil))
		requireCounting(t, watcher, 0, records)
		w.ok(w.DB.CreateTrigger(w.ctx, "add", client.Trigger{On: w.ks.All(), Run: "add", Existing: true}))
		requireCounting(t, watcher, records, 2*records)
	}, add)
}

// The pipelined commands on one key share a call, and those of a transaction share a change.
func TestEveryPipelinedRedisCommandIsAChange(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const commands = 9
		c := doorstest.Start(t)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		ks := c.DB.Keyspace("default")
		watcher, err := ks.Watch(ctx, ks.Prefix([]byte("n")), client.Previous())
		require.NoError(t, err)
		defer watcher.Close()
		conn, err := c.Dial(ctx, c.Nodes[0].RedisAddr())
		require.NoError(t, err)
		defer conn.Close()

		pipeline := strings.Repeat("INCR n\r\n", commands) + strings.Repeat("INCR other\r\nINCR n\r\n", commands) +
			"MULTI\r\nINCRBY n 5\r\nDECRBY n 4\r\nEXEC\r\n"
		_, err = io.WriteString(conn, pipeline)
		require.NoError(t, err)
		requireCounting(t, watcher, 0, 2*commands+1)
	})
}
