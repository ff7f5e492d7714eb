//go:build integration

package seams

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/lock"
	"github.com/locuskv/locus/locustest"
	"github.com/locuskv/locus/queue"
	"github.com/locuskv/locus/server"
	"github.com/locuskv/locus/txn"
	"github.com/locuskv/locus/udf"
)

const bypass = `keyspace "orders" belongs to the protected table orders`

var (
	// overwrite writes its own key, and forward has it called on "a/1" of the keyspace in its argument.
	overwrite = client.NewFunc[any, bool]("overwrite")
	forward   = client.NewFunc[string, bool]("forward")
	peek      = client.NewFunc[any, string]("peek")
	// store is a procedure that writes "a/1" of orders, as a table if its argument says so.
	store = client.NewFunc[bool, bool]("store")

	bypassingFunctions = []udf.Function{
		udf.ReadWrite("overwrite", func(_ context.Context, tx udf.Tx, _ any) (bool, error) {
			return true, tx.Put(tx.Call().Key, []byte("overwritten"))
		}),
		udf.ReadWrite("forward", func(_ context.Context, tx udf.Tx, to any) (bool, error) {
			keyspace, ok := to.(string)
			if !ok { // the argument is the change of a trigger
				keyspace = "plain"
			}
			return true, udf.Send(tx, keyspace, []byte("a/1"), "overwrite", 0)
		}),
		udf.ReadWrite("peek", func(_ context.Context, tx udf.Tx, _ any) (string, error) {
			value, _, err := tx.Get(tx.Call().Key)
			return string(value), err
		}),
		udf.Inline(udf.Procedure("store", func(_ context.Context, tx txn.Tx, byTable bool) (bool, error) {
			return true, tx.(txn.Writer).Write(txn.Write{Keyspace: "orders", Key: []byte("a/1"), Value: []byte("stored"), ByTable: byTable})
		}, udf.Keyspaces("orders"))),
	}
)

// guarded is a cluster with the keyspaces orders and plain. Each has the records "a/1" and "z/1", in two ranges.
type guarded struct {
	*testing.T
	*locustest.Cluster
	ctx           context.Context
	orders, plain *client.Keyspace
}

func newGuarded(t *testing.T) guarded {
	c := locustest.New(t, locustest.Nodes(3), locustest.Functions(bypassingFunctions...), locustest.Configure(func(_ int, o *server.Options) {
		o.RedisListen = "127.0.0.1:0"
		o.RedisKeyspace = "orders"
		o.HTTPListen = "127.0.0.1:0"
	}))
	g := guarded{t, c, t.Context(), c.DB.Keyspace("orders"), c.DB.Keyspace("plain")}
	for _, ks := range []*client.Keyspace{g.orders, g.plain} {
		o := client.KeyspaceOptions{Group: client.GroupRule{Delimiter: '/', Depth: 1}, SplitAt: [][]byte{[]byte("m/")}}
		require.NoError(t, c.DB.CreateKeyspace(g.ctx, ks.Name(), o))
		for _, key := range []string{"a/1", "z/1"} {
			require.NoError(t, failure(ks.Put(g.ctx, []byte(key), []byte("1"))))
		}
	}
	return g
}

func failure[T any](_ T, err error) error { return err }

func (g guarded) protect(on bool) {
	require.NoError(g, g.DB.AlterKeyspace(g.ctx, "orders", client.KeyspaceChange{Protected: &on}))
}

func (g guarded) records(ks *client.Keyspace) (all []string) {
	for item, err := range ks.Scan(g.ctx, ks.All()) {
		require.NoError(g, err)
		all = append(all, fmt.Sprintf("%s=%s until %d", item.Key, item.Value, item.Expires))
	}
	return all
}

func (g guarded) transact(f func(tx *client.Tx)) error {
	return failure(g.DB.Transact(g.ctx, func(tx *client.Tx) error { f(tx); return nil }))
}

// byTable writes keys of orders as a table does.
func (g guarded) byTable(ttl time.Duration, keys ...string) error {
	return g.transact(func(tx *client.Tx) {
		for _, key := range keys {
			require.NoError(g, tx.Portable().(txn.Writer).Write(txn.Write{Keyspace: "orders", Key: []byte(key), Value: []byte("2"), TTL: ttl, ByTable: true}))
		}
	})
}

// taskError returns the error of the first task on orders that fails, and removes all tasks.
func (g guarded) taskError(err error) error {
	for began := time.Now(); err == nil && time.Since(began) < 2*time.Minute; time.Sleep(time.Second) {
		for task, failed := range g.orders.Tasks(g.ctx, false) {
			require.NoError(g, failed)
			if task.Err != nil {
				err = task.Err
				_, _ = g.DB.DiscardTask(g.ctx, task.ID)
				_, _ = overwrite.Ticket(g.DB, task.ID).Cancel(g.ctx)
			}
		}
	}
	return err
}

// jobError returns what has stopped a job, and cancels it.
func (g guarded) jobError(j *client.Job, err error) error {
	if err != nil {
		return err
	}
	defer func() { _ = j.Cancel(g.ctx) }() // a pipeline has ended by itself
	ctx, cancel := context.WithTimeout(g.ctx, 30*time.Second)
	defer cancel()
	return j.Wait(ctx)
}

// callError is taskError for the calls of a continuous job, which it cancels.
func (g guarded) callError(j *client.Job, err error) error {
	require.NoError(g, err)
	defer func() { require.NoError(g, j.Cancel(g.ctx)) }()
	return g.taskError(nil)
}

func (g guarded) redis(command string) error {
	conn, err := g.Dial(g.ctx, g.Nodes[1].RedisAddr())
	require.NoError(g, err)
	defer conn.Close()
	return failure(redisConn{Conn: conn, in: bufio.NewReader(conn)}.do(command))
}

func (g guarded) httpPut(path string) error {
	web := &http.Client{Transport: &http.Transport{DisableKeepAlives: true, DialContext: func(ctx context.Context, _, address string) (net.Conn, error) {
		return g.Dial(ctx, address)
	}}}
	r, err := http.NewRequestWithContext(g.ctx, http.MethodPut, "http://"+g.Nodes[2].HTTPAddr()+path, strings.NewReader("3"))
	require.NoError(g, err)
	resp, err := web.Do(r)
	require.NoError(g, err)
	defer resp.Body.Close()
	require.Equal(g, http.StatusBadRequest, resp.StatusCode)
	body, err := io.ReadAll(resp.Body)
	require.NoError(g, err)
	return errors.New(strings.ReplaceAll(string(body), `\"`, `"`))
}

func TestA12NothingBypassesAProtectedTable(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGuarded(t)
		ctx := g.ctx
		db := g.DB
		orders := g.orders
		plain := g.plain
		a := []byte("a/1")
		z := []byte("z/1")
		value := []byte("3")
		g.protect(true)
		before, plainBefore := g.records(orders), g.records(plain)
		for _, way := range []struct {
			name string
			try  func() error
		}{
			{"put", func() error { return failure(orders.Put(ctx, a, value)) }},
			{"delete", func() error { return failure(orders.Delete(ctx, z)) }},
			{"batch", func() error {
				var b client.Batch
				b.Put(a, value)
				return failure(orders.Apply(ctx, orders.Group(a), &b))
			}},
			{"bulk write", func() error {
				w := orders.BulkWriter(ctx, client.BulkOptions{})
				return errors.Join(w.Put(a, value), w.Put([]byte("b/1"), value), w.Close())
			}},
			{"transaction", func() error { return g.transact(func(tx *client.Tx) { tx.Put(orders.Key(a), value) }) }},
			{"transaction with an anchor elsewhere", func() error {
				return g.transact(func(tx *client.Tx) {
					tx.Put(plain.Key(a), value)
					tx.Put(plain.Key([]byte("a/2")), value)
					tx.Delete(orders.Key(z))
				})
			}},
			{"put beside a table's", func() error {
				return g.transact(func(tx *client.Tx) {
					_ = tx.Portable().(txn.Writer).Write(txn.Write{Keyspace: "orders", Key: a, Value: value, ByTable: true})
					tx.Put(orders.Key(z), value)
				})
			}},
			{"add", func() error {
				return g.transact(func(tx *client.Tx) { tx.Add(plain.Key(a), 1); tx.Add(orders.Key(a), 1) })
			}},
			{"function", func() error { return failure(overwrite.Call(ctx, orders.Key(a), nil)) }},
			{"dry run", func() error { return failure(overwrite.Call(ctx, orders.Key(a), nil, client.DryRun())) }},
			{"optimistic function", func() error { return failure(overwrite.Call(ctx, orders.Key(a), nil, client.Optimistic())) }},
			{"function on several keys", func() error { return failure(overwrite.Call(ctx, orders.Keys(a, z), nil)) }},
			{"procedure at home", func() error { return failure(store.Call(ctx, orders.Home(a), false)) }},
			{"procedure from another range", func() error { return failure(store.Call(ctx, orders.Home(z), false)) }},
			{"HTTP", func() error { return g.httpPut("/v1/kv/orders?key=a/1") }},
			{"Redis SET", func() error { return g.redis("SET a/1 3") }},
			{"Redis INCR", func() error { return g.redis("INCR a/1") }},
			{"Redis MSET", func() error { return g.redis("MSET a/1 3 z/1 3") }},
			{"Redis EXPIRE", func() error { return g.redis("EXPIRE a/1 100") }},
			{"Redis FLUSHDB", func() error { return g.redis("FLUSHDB") }},
			{"lock", func() error { return failure(lock.NewMutex(orders, "m", lock.Options{}).Lock(ctx)) }},
			{"queue", func() error {
				q, err := queue.Open(ctx, db, "orders", "q", queue.Options{})
				if err != nil {
					return err
				}
				defer q.Close()
				return failure(q.Enqueue(ctx, value))
			}},
			{"deleting job", func() error { return failure(db.DeleteSpan(ctx, orders.All())) }},
			{"expiring job", func() error { return failure(db.ExpireSpan(ctx, orders.All(), time.Hour)) }},
			{"job with a function", func() error { return g.jobError(overwrite.Apply(ctx, orders.All(), nil)) }},
			{"pipeline", func() error {
				return failure(db.QueryInto(ctx, plain.All(), client.Query{Select: []string{"key as k"}}, orders, "{k}"))
			}},
			{"window", func() error { return failure(db.CreateWindow(ctx, "w", g.window(plain, orders))) }},
			{"task", func() error { return g.taskError(failure(overwrite.Later(ctx, orders.Key(a), nil))) }},
			{"message", func() error { return g.taskError(failure(forward.Call(ctx, plain.Key(z), "orders"))) }},
			{"schedule", func() error {
				return g.callError(db.CreateSchedule(ctx, "s", client.Schedule{Cron: "* * * * *", Key: orders.Key(a), Run: "overwrite"}))
			}},
			{"trigger", func() error {
				return g.callError(db.CreateTrigger(ctx, "t", client.Trigger{On: orders.Prefix(a), Run: "overwrite", Existing: true}))
			}},
		} {
			if err := way.try(); err == nil || !strings.Contains(err.Error(), bypass) {
				t.Errorf("%s: %v", way.name, err)
			}
			require.Equal(t, before, g.records(orders), way.name)
			require.Equal(t, plainBefore, g.records(plain), way.name)
		}
		require.ErrorAs(t, failure(orders.Put(ctx, a, value)), new(*client.InvalidArgumentError))
		require.ErrorContains(t, db.DropKeyspace(ctx, "orders"), "locus table drop")
		g.protect(false)
		require.NoError(t, failure(orders.Put(ctx, a, value)))
		require.NoError(t, db.DropKeyspace(ctx, "orders"))
	})
}

func (g guarded) window(on, into *client.Keyspace) client.Window {
	return client.Window{On: on.All(), Query: client.Query{Aggregates: []string{"count"}}, Size: 10 * time.Second, Into: into}
}

func TestA12WhatProtectionAllows(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGuarded(t)
		ctx := g.ctx
		db := g.DB
		orders := g.orders
		a := []byte("a/1")
		id, err := db.NewRequestID(ctx)
		require.NoError(t, err)
		first, err := orders.Put(ctx, a, []byte("once"), client.WithRequestID(id))
		require.NoError(t, err)
		g.protect(true)

		again, err := orders.Put(ctx, a, []byte("once"), client.WithRequestID(id))
		require.NoError(t, err, "a retry gets the result of its command")
		require.Equal(t, first, again)
		value, err := peek.Call(ctx, orders.Key(a), nil)
		require.NoError(t, err)
		require.Equal(t, "once", value)
		require.NoError(t, g.redis("GET a/1"))
		require.NoError(t, failure(store.Call(ctx, orders.Home(a), true)))
		require.NoError(t, failure(store.Call(ctx, orders.Home([]byte("z/1")), true)))

		require.NoError(t, failure(db.CreateTrigger(ctx, "t", client.Trigger{On: orders.All(), Run: "forward"})))
		require.NoError(t, failure(db.CreateWindow(ctx, "w", g.window(orders, db.Keyspace("default")))))
		require.NoError(t, g.byTable(5*time.Second, "a/1", "z/1"))
		require.Len(t, g.records(orders), 2)
		time.Sleep(20 * time.Second)
		require.Empty(t, g.records(orders), "the records have expired")
		require.Contains(t, g.records(g.plain), "a/1=overwritten until 0", "the trigger has sent its message")
		require.NotEmpty(t, g.records(db.Keyspace("default")), "the window has a result")
	})
}

// Jobs that are older than the protection stop with its error.
func TestA12RunningJobsStop(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGuarded(t)
		ctx, db := g.ctx, g.DB
		for i := range 30 {
			require.NoError(t, failure(g.orders.Put(ctx, fmt.Appendf(nil, "b/%02d", i), nil)))
		}
		window, err := db.CreateWindow(ctx, "w", g.window(g.plain, g.orders))
		require.NoError(t, err)
		for i := range 30 {
			require.NoError(t, failure(g.plain.Put(ctx, fmt.Appendf(nil, "c/%02d", i), []byte("{}"))))
		}
		deleting, err := db.DeleteSpan(ctx, g.orders.Prefix([]byte("b/")), client.JobRate(1))
		require.NoError(t, err)
		storing, err := db.QueryInto(ctx, g.plain.All(), client.Query{Select: []string{"key as k"}}, g.orders, "{k}", client.JobRate(1))
		require.NoError(t, err)
		time.Sleep(2 * time.Second)
		g.protect(true)
		before := g.records(g.orders)
		time.Sleep(20 * time.Second) // the window ends
		require.NoError(t, failure(g.plain.Put(ctx, []byte("c/later"), []byte("{}"))))
		for _, j := range []*client.Job{deleting, storing, window} {
			require.ErrorContains(t, g.jobError(j, nil), bypass, j.ID())
		}
		require.Equal(t, before, g.records(g.orders))
	})
}
