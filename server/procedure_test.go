//go:build integration

package server

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/protocol/version"
	"github.com/locuskv/locus/internal/testutil/simnet"
	"github.com/locuskv/locus/server/internal/dispatch"
	"github.com/locuskv/locus/server/internal/member/memory"
	"github.com/locuskv/locus/txn"
	"github.com/locuskv/locus/udf"
)

// procedureCluster has the keyspaces home and away, and a procedure whose body a test chooses for each call.
type procedureCluster struct {
	*testCluster
	db         *client.DB
	home, away *client.Keyspace
	body       atomic.Pointer[procedureBody]
}

type procedureBody func(txn.Tx) (string, error)

func startProcedureCluster(t *testing.T, size int) *procedureCluster {
	c := &procedureCluster{}
	registry, err := udf.NewRegistry(udf.Procedure("p", func(_ context.Context, tx txn.Tx, _ any) (string, error) {
		return (*c.body.Load())(tx)
	}, udf.Keyspaces("home", "away")))
	require.NoError(t, err)
	c.testCluster = startCluster(t, size, func(o *Options) { o.Functions, o.Memory = registry, memory.Least })
	c.db = openClient(t, c.nodes())
	c.home, c.away = c.db.Keyspace("home"), c.db.Keyspace("away")
	for _, name := range []string{"home", "away"} {
		require.NoError(t, c.db.CreateKeyspace(t.Context(), name, client.KeyspaceOptions{}))
	}
	return c
}

func (c *procedureCluster) call(ctx context.Context, body procedureBody, opts ...client.CallOption) (string, error) {
	c.body.Store(&body)
	return client.NewFunc[any, string]("p").Call(ctx, c.home.Home([]byte("orders")), nil, opts...)
}

func (c *procedureCluster) newID() client.CallOption {
	id, err := c.db.NewRequestID(c.t.Context())
	require.NoError(c.t, err)
	return client.WithRequestID(id)
}

// placeOrder writes a key that depends on how many calls have committed.
func placeOrder(tx txn.Tx) (string, error) {
	err := tx.Add("home", []byte("orders"), 1)
	number, _, readErr := tx.Get("home", []byte("orders"))
	return string(number), cmp.Or(err, readErr, tx.Put("away", number, nil), tx.Add("away", []byte("total"), 10))
}

// Rule T24: calls take effect once, although their home range splits or moves during the run and they are sent again.
func TestProceduresCommitOnce(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startProcedureCluster(t, 3)
		ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
		defer cancel()
		split := func() {
			_, err := c.home.Split(ctx, []byte("m"))
			require.NoError(t, err)
		}
		move := func() {
			eventually(t, "the lease moves", func() bool {
				ranges, err := c.home.Ranges(ctx)
				require.NoError(t, err)
				r := ranges[len(ranges)-1]
				return c.db.TransferRange(ctx, r.ID, r.Leaseholder%3+1) == nil
			})
		}
		var (
			calls errgroup.Group
			used  []client.CallOption
		)
		for _, event := range []func(){move, split, move} {
			id := c.newID()
			running := make(chan struct{})
			resume := make(chan struct{})
			var runs atomic.Int32
			calls.Go(func() error {
				_, err := c.call(ctx, func(tx txn.Tx) (string, error) {
					number, err := placeOrder(tx)
					if runs.Add(1) == 1 {
						close(running)
						select {
						case <-resume:
						case <-ctx.Done():
						}
					}
					return number, err
				}, id)
				return err
			})
			<-running
			event()
			close(resume)
			require.NoError(t, calls.Wait())
			used = append(used, id)
			for i, id := range used {
				number, err := c.call(ctx, placeOrder, id)
				require.NoError(t, err)
				require.Equal(t, fmt.Sprint(i+1), number)
			}
		}
		for range 10 {
			id := c.newID()
			for range 2 {
				calls.Go(func() error {
					_, err := c.call(ctx, placeOrder, id)
					return err
				})
			}
		}
		require.NoError(t, calls.Wait())
		orders := valuesOf(t, c.away)
		require.Len(t, orders, 13+1)
		require.Equal(t, "130", orders["total"])
	})
}

func TestProcedureOutcomes(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, ctx := startProcedureCluster(t, 1), t.Context()
		put := func(key, value string) error {
			_, err := c.home.Put(ctx, []byte(key), []byte(value))
			return err
		}
		// The puts inside the procedure also show that it does not occupy the sequencer of its home range.
		simnet.Step(t, "torn reads do not count", func(t *testing.T) {
			for name, torn := range map[string]procedureBody{
				"result":     func(txn.Tx) (string, error) { return "torn", nil },
				"error":      func(txn.Tx) (string, error) { return "", udf.Error(1, "torn") },
				"panic":      func(txn.Tx) (string, error) { panic("torn") },
				"permission": func(tx txn.Tx) (string, error) { return "", tx.Put("default", []byte("k"), nil) },
				"write":      placeOrder,
			} {
				before := c.db.Stats().Conflicts
				got, err := c.call(ctx, func(tx txn.Tx) (string, error) {
					_, a, err := tx.Get("home", []byte(name+"a"))
					if !a {
						err = cmp.Or(err, put(name+"a", "x"), put(name+"b", "x"))
					}
					if _, b, _ := tx.Get("home", []byte(name+"b")); a != b {
						return torn(tx)
					}
					return "consistent", err
				}, c.newID())
				require.NoError(t, err, name)
				require.Equal(t, "consistent", got, name)
				require.Equal(t, before+1, c.db.Stats().Conflicts, name)
			}
		})
		simnet.Step(t, "errors are final", func(t *testing.T) {
			require.NoError(t, put("text", "x"))
			for i := range 30 {
				require.NoError(t, put(fmt.Sprint("large", i), string(make([]byte, 500<<10))))
			}
			for want, fail := range map[string]func(txn.Tx) error{
				"sold out":                 func(txn.Tx) error { return udf.Error(1, "sold out") },
				"permission denied":        func(tx txn.Tx) error { return tx.Delete("default", []byte("k")) },
				`cannot add to key "text"`: func(tx txn.Tx) error { return tx.Add("home", []byte("text"), 1) },
				"memory for the reads": func(tx txn.Tx) error {
					for range tx.Scan("home", txn.Span{}) {
					}
					return nil
				},
			} {
				id := c.newID()
				_, err := c.call(ctx, func(tx txn.Tx) (string, error) { return "", cmp.Or(tx.Put("away", []byte("k"), nil), fail(tx)) }, id)
				require.ErrorContains(t, err, want)
				require.NotErrorAs(t, err, new(*client.AmbiguousError))
				_, err = c.call(ctx, placeOrder, id)
				require.ErrorContains(t, err, want)
			}
			require.Empty(t, valuesOf(t, c.away))
		})
		simnet.Step(t, "errors of accesses say where", func(t *testing.T) {
			for name, access := range map[string]func(txn.Tx){
				"empty key":  func(tx txn.Tx) { _, _, _ = tx.Get("home", nil) },
				"long key":   func(tx txn.Tx) { _, _ = tx.GetMany(txn.Key{Keyspace: "home", Key: make([]byte, 1<<17)}) },
				"long value": func(tx txn.Tx) { _ = tx.Put("home", []byte("k"), make([]byte, 8<<20)) },
				"no integer": func(tx txn.Tx) { _ = tx.Add("home", []byte("text"), 1) },
			} {
				require.NoError(t, put("text", "x"))
				_, err := c.call(ctx, func(tx txn.Tx) (string, error) { access(tx); return "", nil })
				require.ErrorContains(t, err, `(procedure "p", keyspace "home")`, name)
			}
		})
		simnet.Step(t, "many reads keep their order", func(t *testing.T) {
			wanted := make([]txn.Key, 1000)
			for i := range wanted {
				wanted[i] = txn.Key{Keyspace: "home", Key: fmt.Append(nil, "many", i)}
			}
			require.NoError(t, cmp.Or(put("many0", "a"), put("many300", "b"), put("many999", "c")))
			got, err := c.call(ctx, func(tx txn.Tx) (string, error) {
				values, err := tx.GetMany(wanted...)
				return fmt.Sprintf("%d %s%s%s", len(values), values[0], values[300], values[999]), err
			})
			require.NoError(t, err)
			require.Equal(t, "1000 abc", got)
		})
		simnet.Step(t, "contention is a conflict", func(t *testing.T) {
			short, cancel := context.WithTimeout(ctx, 4*time.Second)
			defer cancel()
			_, err := c.db.Transact(ctx, func(holder *client.Tx) error {
				_, err := holder.GetForUpdate(c.away.Key([]byte("busy")))
				require.ErrorIs(t, err, client.ErrNotFound)
				_, err = c.call(short, func(tx txn.Tx) (string, error) {
					_, _, err := tx.GetForUpdate("away", []byte("busy"))
					return "", err
				})
				return err
			})
			var conflict *client.ConflictError
			require.ErrorAs(t, err, &conflict)
			require.Equal(t, "away/busy", conflict.Keyspace+"/"+string(conflict.Key))
		})
		simnet.Step(t, "a keyspace is replaced", func(t *testing.T) {
			require.NoError(t, c.db.DropKeyspace(ctx, "away"))
			_, err := c.call(ctx, placeOrder)
			require.Equal(t, &client.KeyspaceNotFoundError{Name: "away"}, err)
			require.NoError(t, c.db.CreateKeyspace(ctx, "away", client.KeyspaceOptions{}))
			_, err = c.call(ctx, placeOrder)
			require.NoError(t, err)
			require.Equal(t, map[string]string{"1": "", "total": "10"}, valuesOf(t, c.away))
		})
		simnet.Step(t, "requests are checked", func(t *testing.T) {
			system := []byte("\x00\x00\x00\x00k")
			for request, want := range map[*locuspb.TransactRequest]api.Code{
				{Outcome: &locuspb.Outcome{}}:         api.CodeInvalidArgument,
				{Anchor: system}:                      api.CodePermission,
				{Adds: []*locuspb.Add{{Key: system}}}: api.CodePermission,
			} {
				done := make(chan *locuspb.Response, 1)
				req := &locuspb.Request{Session: &locuspb.Session{}, Op: &locuspb.Request_TransactAdds{TransactAdds: request}}
				c.nodes()[0].dispatcher.Do(ctx, req, dispatch.FromClient, func(r *locuspb.Response) { done <- r })
				require.Equal(t, want, api.Code((<-done).Error.GetCode()))
			}
		})
	})
}

func TestMessagesAndAsCallerNeedAClusterVersion(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		send := func(_ context.Context, tx txn.Tx, _ any) (any, error) {
			return nil, txn.Send(tx, txn.Message{Keyspace: "default", Key: []byte("k"), Function: "f"})
		}
		nothing := func(context.Context, txn.Tx, any) (any, error) { return nil, nil }
		registry, err := udf.NewRegistry(
			udf.Inline(udf.Procedure("send", send, udf.Keyspaces("default"))),
			udf.Procedure("restricted", nothing, udf.Keyspaces("default"), udf.AsCaller()))
		require.NoError(t, err)
		old := openClient(t, startCluster(t, 1, func(o *Options) { o.Functions, o.supports = registry, version.Applications-1 }).nodes())
		for _, name := range []string{"send", "restricted"} {
			_, err = client.NewFunc[any, any](name).Call(t.Context(), old.Keyspace("default").Home([]byte("k")), nil)
			require.ErrorContains(t, err, "locus upgrade finish", name)
		}
		_, err = old.Transact(t.Context(), func(tx *client.Tx) error {
			_, err := send(t.Context(), tx.Portable(), nil)
			return err
		})
		require.ErrorContains(t, err, "locus upgrade finish")
	})
}

func TestProceduresNeedAClusterVersion(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		module, err := os.ReadFile("../examples/guests/c/checkout.wasm")
		require.NoError(t, err)
		old := openClient(t, startCluster(t, 1, func(o *Options) { o.supports = version.Procedures - 1 }).nodes())
		_, err = old.RegisterFunction(t.Context(), "checkout", module)
		require.ErrorContains(t, err, "locus upgrade finish")
		ks := old.Keyspace("default")
		_, err = client.NewFunc[any, any]("checkout").Call(t.Context(), ks.Home([]byte("k")), nil)
		require.ErrorContains(t, err, "locus upgrade finish")
		runs := 0
		_, err = old.Transact(t.Context(), func(tx *client.Tx) error {
			runs++
			tx.Add(ks.Key([]byte("k")), 2)
			return nil
		})
		require.NoError(t, err)
		require.Equal(t, 2, runs, "the node refuses the add, and the client computes the sum")
		require.Equal(t, "2", valuesOf(t, ks)["k"])
	})
}

func TestModulesWithTablesNeedAClusterVersion(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		old := openClient(t, startCluster(t, 1, func(o *Options) { o.supports = version.Applications - 1 }).nodes())
		register := func(name, file string) error {
			module, err := os.ReadFile(file)
			require.NoError(t, err)
			_, err = old.RegisterFunction(t.Context(), name, module)
			return err
		}
		require.NoError(t, register("checkout", "../examples/guests/c/checkout.wasm"))
		require.ErrorContains(t, register("mirror", "../udf/wasm/testdata/tickets_c.wasm"), "locus upgrade finish")
	})
}

func TestBackgroundProceduresNeedAClusterVersion(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		nothing := udf.Procedure("nothing", func(context.Context, txn.Tx, any) (bool, error) { return true, nil }, udf.Keyspaces("default"))
		send := udf.ReadWrite("send", func(_ context.Context, tx udf.Tx, _ any) (bool, error) {
			return true, udf.Send(tx, "default", []byte("k"), "nothing", 0)
		})
		functions, err := udf.NewRegistry(nothing, send)
		require.NoError(t, err)
		db := openClient(t, startCluster(t, 1, func(o *Options) { o.supports, o.Functions = version.Applications-1, functions }).nodes())
		ctx := t.Context()
		ks := db.Keyspace("default")
		f := client.NewFunc[any, bool]("nothing")
		_, task := f.Later(ctx, ks.Home([]byte("k")), nil)
		_, job := f.Apply(ctx, ks.All(), nil)
		_, trigger := db.CreateTrigger(ctx, "t", client.Trigger{On: ks.All(), Run: "nothing"})
		_, schedule := db.CreateSchedule(ctx, "s", client.Schedule{Cron: "@hourly", Key: ks.Key([]byte("k")), Run: "nothing"})
		_, err = client.NewFunc[any, bool]("send").Call(ctx, ks.Key([]byte("k")), nil)
		require.NoError(t, err)
		time.Sleep(3 * time.Second)
		var message error
		for task, err := range ks.Tasks(ctx, false) {
			require.NoError(t, err)
			message = task.Err
		}
		for _, err := range []error{task, job, trigger, schedule, message} {
			require.ErrorContains(t, err, "locus upgrade finish")
		}
	})
}
