//go:build integration

package cluster

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/testutil/simnet"
	"github.com/locuskv/locus/locustest"
	"github.com/locuskv/locus/server"
	"github.com/locuskv/locus/txn"
	"github.com/locuskv/locus/udf"
)

const (
	ended   = "slow request"
	running = "slow request is still running"
)

type entry struct {
	Msg, Op, Keyspace, Function, User, Stage, Outcome string
	Range                                             uint64
	Total                                             time.Duration
	Stages                                            map[string]time.Duration
}

// nodeLog collects the JSON log of all nodes.
type nodeLog struct {
	mu      sync.Mutex
	text    bytes.Buffer
	entries []entry
}

func (l *nodeLog) Write(line []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if e := (entry{}); json.Unmarshal(line, &e) == nil && (e.Msg == ended || e.Msg == running) {
		l.entries = append(l.entries, e)
		l.text.Write(line)
	}
	return len(line), nil
}

func (l *nodeLog) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.String()
}

// await returns the first line about an operation on a keyspace.
func (l *nodeLog) await(t *testing.T, msg, op string, ks *client.Keyspace) (found entry) {
	t.Helper()
	require.Eventually(t, func() bool {
		l.mu.Lock()
		defer l.mu.Unlock()
		i := slices.IndexFunc(l.entries, func(e entry) bool { return e.Msg == msg && e.Op == op && e.Keyspace == ks.Name() })
		if i >= 0 {
			found = l.entries[i]
		}
		return i >= 0
	}, 30*time.Second, 10*time.Millisecond, "no %q for %s in:\n%s", msg, op, l)
	return found
}

func (l *nodeLog) configure(_ int, o *server.Options) {
	o.Logger, o.SlowRequestThreshold = slog.New(slog.NewJSONHandler(l, nil)), 150*time.Millisecond
}

// gate blocks functions until the test opens it.
type gate struct{ entered, open chan struct{} }

func (g gate) pass() {
	select {
	case g.entered <- struct{}{}:
	default:
	}
	<-g.open
}

func TestBlockedFunctions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log nodeLog
		gates := make(map[string]gate)
		for _, name := range []string{"call", "procedure", "run"} {
			gates[name] = gate{make(chan struct{}, 1), make(chan struct{})}
		}
		// Replication takes fake time only if it crosses the network.
		c := locustest.New(t, locustest.Nodes(3), locustest.Permissions(), locustest.Configure(log.configure), locustest.Functions(
			udf.ReadWrite("hold", func(_ context.Context, tx udf.Tx, value string) (bool, error) {
				gates["call"].pass()
				return true, tx.Put([]byte("secret key"), []byte(value))
			}),
			udf.Procedure("hold-procedure", func(context.Context, txn.Tx, string) (bool, error) {
				gates["procedure"].pass()
				return false, assert.AnError
			}, udf.Keyspaces("default")),
			udf.Map("hold-map", func(context.Context, string, udf.Batch, func(bool) error) error {
				gates["run"].pass()
				return nil
			}),
		))
		// block starts an operation, and returns once its function is running. release waits for its end.
		block := func(t *testing.T, name string, operation func()) (release func()) {
			var wg sync.WaitGroup
			wg.Go(operation)
			release = sync.OnceFunc(func() { close(gates[name].open); wg.Wait() })
			t.Cleanup(release)
			<-gates[name].entered
			return release
		}
		key := []byte("secret key")

		simnet.Step(t, "call", func(t *testing.T) {
			ks := c.Keyspace(t)
			release := block(t, "call", func() {
				_, err := client.NewFunc[string, bool]("hold").Call(t.Context(), ks.Key(key), "secret argument")
				assert.NoError(t, err)
			})
			ctx, giveUp := context.WithCancel(t.Context())
			put := make(chan error, 1)
			go func() { _, err := ks.Put(ctx, []byte("secret other"), []byte("secret value")); put <- err }()
			require.Equal(t, "function", log.await(t, running, "call", ks).Stage)
			require.Equal(t, "queue", log.await(t, running, "put", ks).Stage)
			giveUp()
			require.Error(t, <-put)
			release()

			call, behind := log.await(t, ended, "call", ks), log.await(t, ended, "put", ks)
			require.Equal(t, []string{"hold", locustest.Admin, "ok"}, []string{call.Function, call.User, call.Outcome})
			require.NotZero(t, call.Range)
			require.GreaterOrEqual(t, call.Stages["function"], 300*time.Millisecond) // most of it passed before the first line
			require.GreaterOrEqual(t, behind.Stages["queue"], 450*time.Millisecond)
			require.Contains(t, behind.Stages, "replication")
			require.NotContains(t, behind.Stages, "function")
		})
		simnet.Step(t, "procedure", func(t *testing.T) {
			ks := c.DB.Keyspace("default")
			release := block(t, "procedure", func() {
				_, err := client.NewFunc[string, bool]("hold-procedure").Call(t.Context(), ks.Home(key), "secret argument")
				assert.Error(t, err)
			})
			require.Equal(t, "function", log.await(t, running, "procedure", ks).Stage)
			release()
			require.Equal(t, "function", log.await(t, ended, "procedure", ks).Outcome)
		})
		simnet.Step(t, "run", func(t *testing.T) {
			ks := c.Keyspace(t)
			_, err := ks.Put(t.Context(), key, []byte("secret value"))
			require.NoError(t, err)
			release := block(t, "run", func() {
				for _, err := range client.NewRangeFunc[string, bool]("hold-map").Stream(t.Context(), ks.All(), "secret argument") {
					assert.NoError(t, err)
				}
			})
			require.Equal(t, "function", log.await(t, running, "run_range", ks).Stage)
			require.Equal(t, "ranges", log.await(t, running, "run", ks).Stage)
			release()
			require.Equal(t, "hold-map", log.await(t, ended, "run", ks).Function)
		})
		require.NotContains(t, log.String(), "secret")
	})
}

// A get waits for the reservation of a transaction, while a watch waits for longer and is not slow.
func TestWaitingForAKey(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log nodeLog
		c := locustest.New(t, locustest.Configure(log.configure))
		ks := c.Keyspace(t)
		watcher, err := ks.Watch(t.Context(), ks.All())
		require.NoError(t, err)
		defer watcher.Close()
		watched := make(chan error, 1)
		go func() {
			for _, err := range watcher.Changes() {
				watched <- err
				return
			}
		}()
		transact := func(then func()) {
			_, err := c.DB.Transact(t.Context(), func(tx *client.Tx) error {
				if _, err := tx.GetForUpdate(ks.Key([]byte("k"))); err != nil && !errors.Is(err, client.ErrNotFound) {
					return err
				}
				then()
				tx.Put(ks.Key([]byte("k")), []byte("v"))
				return nil
			})
			assert.NoError(t, err)
		}
		var second sync.WaitGroup
		transact(sync.OnceFunc(func() {
			second.Go(func() { transact(func() {}) })
			assert.Equal(t, "lock_wait", log.await(t, running, "get", ks).Stage)
		}))
		second.Wait()
		require.NoError(t, <-watched)
		require.NotContains(t, log.String(), "changes")
	})
}
