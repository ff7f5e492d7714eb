package server

import (
	"context"
	"runtime/debug"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/base/machine"
	"github.com/locuskv/locus/internal/testutil/simnet"
	"github.com/locuskv/locus/txn"
	"github.com/locuskv/locus/udf"
)

// What stack traces show of a turn, and of the handler that begins one.
const (
	turnFrame    = "turn.Turn.Finish"
	handlerFrame = "frames.Receive"
)

// watchedMachine lets a test see, and hold up, the goroutines of a node that read the clock.
type watchedMachine struct {
	machine.Machine
	mu    sync.Mutex
	watch func(stack string)
}

func (m *watchedMachine) setWatch(watch func(stack string)) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.watch = watch
}

func (m *watchedMachine) Monotonic() time.Duration {
	m.mu.Lock()
	watch := m.watch
	m.mu.Unlock()
	if watch != nil {
		watch(string(debug.Stack()))
	}
	return m.Machine.Monotonic()
}

// seesTurnsIn reports whether turns of the node run all of some functions while f runs.
func (m *watchedMachine) seesTurnsIn(f func(), functions ...string) bool {
	var seen sync.Map
	m.setWatch(func(stack string) {
		for _, name := range functions {
			if strings.Contains(stack, name) && strings.Contains(stack, turnFrame) {
				seen.Store(name, true)
			}
		}
	})
	defer m.setWatch(nil)
	f()
	for _, name := range functions {
		if _, ok := seen.Load(name); !ok {
			return false
		}
	}
	return true
}

// startWatched starts a node in fake time, and returns a client whose stream has moved to frames.
func startWatched(t *testing.T, o Options) (*watchedMachine, *client.DB) {
	ctx := onHost(t.Context(), t, o)
	m := &watchedMachine{Machine: machine.From(ctx)}
	n, err := start(machine.With(ctx, m), o)
	require.NoError(t, err)
	t.Cleanup(func() { stopNode(t, n) })

	db := openClient(t, []*node{n})
	ks := db.Keyspace("default")
	eventually(t, "a lone write is evaluated and applied in turns", func() bool {
		return m.seesTurnsIn(func() {
			_, err := ks.Put(t.Context(), []byte("k"), []byte("v"))
			require.NoError(t, err)
			_, err = ks.Delete(t.Context(), []byte("k")) // the applier reads the clock only for deletions
			require.NoError(t, err)
		}, "(*sequencer).evaluate", "(*applier).step")
	})
	return m, db
}

// WebAssembly functions and the operators of queries are called from the same places as these native ones.
func TestNoFunctionRunsInATurn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var mu sync.Mutex
		runs := map[string]int{}
		note := func(kind string) (any, error) {
			stack := string(debug.Stack())
			assert.NotContains(t, stack, turnFrame, kind)
			assert.NotContains(t, stack, handlerFrame, kind)
			mu.Lock()
			defer mu.Unlock()
			runs[kind]++
			return nil, nil
		}
		procedure := func(_ context.Context, _ txn.Tx, kind string) (any, error) { return note(kind) }
		all := udf.Keyspaces("default")

		o := testOptions(t, t.TempDir())
		reserveAddress(t, &o)
		var err error
		o.Functions, err = udf.NewRegistry(
			udf.Pure("pure", func(_ context.Context, kind string) (any, error) { return note(kind) }),
			udf.ReadOnly("read", func(_ context.Context, _ udf.Reader, kind string) (any, error) { return note(kind) }),
			udf.ReadWrite("write", func(_ context.Context, _ udf.Tx, kind string) (any, error) { return note(kind) }),
			udf.ReadWrite("changed", func(context.Context, udf.Tx, udf.Change) (any, error) { return note("trigger") }),
			udf.View("view", func(_ context.Context, _ txn.Reader, kind string) (any, error) { return note(kind) }, all),
			udf.Procedure("procedure", procedure, all),
			udf.Inline(udf.Procedure("inline", procedure, all)),
			udf.Map("map", func(_ context.Context, kind string, _ udf.Batch, _ func(any) error) error {
				_, err := note(kind)
				return err
			}),
		)
		require.NoError(t, err)
		_, db := startWatched(t, o)
		ctx := simnet.Context(t)
		ks, k := db.Keyspace("default"), []byte("k")
		_, err = ks.Put(ctx, k, []byte("v"))
		require.NoError(t, err)

		f := func(name string) client.Func[string, any] { return client.NewFunc[string, any](name) }
		call := func(name string, target client.Target, options ...client.CallOption) func(string) error {
			return func(kind string) error {
				_, err := f(name).Call(ctx, target, kind, options...)
				return err
			}
		}
		later := func(name string, target client.Target) func(string) error {
			return func(kind string) error {
				_, err := f(name).Later(ctx, target, kind)
				return err
			}
		}
		for _, c := range []struct {
			kind  string
			begin func(kind string) error
		}{
			{"pure", call("pure", db)},
			{"read-only", call("read", ks.Key(k))},
			{"read-write", call("write", ks.Key(k))},
			{"optimistic", call("write", ks.Key(k), client.Optimistic())},
			{"on several keys", call("write", ks.Keys(k, []byte("other")))},
			{"view", call("view", ks.Home(k))},
			{"procedure", call("procedure", ks.Home(k))},
			{"inline procedure", call("inline", ks.Home(k))},
			{"task", later("write", ks.Key(k))},
			{"task of a procedure", later("inline", ks.Home(k))},
			{"message", func(kind string) error {
				_, err := db.Transact(ctx, func(tx *client.Tx) error {
					f("write").Send(tx, ks.Key(k), kind)
					return nil
				})
				return err
			}},
			{"range function", func(kind string) error {
				for _, err := range client.NewRangeFunc[string, any]("map").Stream(ctx, ks.All(), kind) {
					return err // the function has no outputs
				}
				return nil
			}},
			{"job", func(kind string) error {
				_, err := f("write").Apply(ctx, ks.All(), kind)
				return err
			}},
			{"trigger", func(string) error {
				_, err := db.CreateTrigger(ctx, "changed", client.Trigger{On: ks.All(), Run: "changed"})
				require.NoError(t, err)
				_, err = ks.Put(ctx, k, []byte("changed"))
				return err
			}},
		} {
			time.Sleep(time.Second) // so that the call is alone
			require.NoError(t, c.begin(c.kind), c.kind)
			eventually(t, c.kind+" has run", func() bool {
				mu.Lock()
				defer mu.Unlock()
				return runs[c.kind] > 0
			})
		}
	})
}
