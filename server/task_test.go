//go:build integration

package server

import (
	"context"
	"errors"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/protocol/version"
	"github.com/locuskv/locus/internal/testutil/simnet"
	"github.com/locuskv/locus/server/internal/dispatch"
	"github.com/locuskv/locus/udf"
)

// taskFunctions are a counter, and a function that fails while broken is set.
func taskFunctions(t *testing.T, broken *atomic.Bool) *udf.Registry {
	t.Helper()
	add := func(_ context.Context, tx udf.Tx, by int) (int, error) {
		value, _, err := tx.Get(tx.Call().Key)
		if err != nil {
			return 0, err
		}
		n, _ := strconv.Atoi(string(value))
		return n + by, tx.Put(tx.Call().Key, []byte(strconv.Itoa(n+by)))
	}
	r, err := udf.NewRegistry(udf.ReadWrite("add", add), udf.ReadWrite("fragile", func(ctx context.Context, tx udf.Tx, by int) (int, error) {
		if broken.Load() {
			return 0, errors.New("broken")
		}
		return add(ctx, tx, by)
	}))
	require.NoError(t, err)
	return r
}

// TestTasks: a call runs later, once, and its result can be fetched by another client.
func TestTasks(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var broken atomic.Bool
		o := testOptions(t, t.TempDir())
		o.supports, o.Functions = version.Records, taskFunctions(t, &broken)
		n := startNode(t, o)
		ctx, cancel := context.WithTimeout(context.Background(), testTimeout)
		defer cancel()
		db := openClient(t, []*node{n})
		for name, k := range map[string]client.KeyspaceOptions{"ordered": {}, "hashed": {Partition: client.PartitionHash}} {
			require.NoError(t, db.CreateKeyspace(ctx, name, k))
			ks, add := db.Keyspace(name), client.NewFunc[int, int]("add")
			began := time.Now()
			ticket, err := add.Later(ctx, ks.Key([]byte("a")), 3, client.Delay(300*time.Millisecond))
			require.NoError(t, err)
			got, err := add.Ticket(openClient(t, []*node{n}), ticket.ID()).Wait(ctx)
			require.NoError(t, err)
			require.Equal(t, 3, got)
			require.GreaterOrEqual(t, time.Since(began), 300*time.Millisecond)
			canceled, err := ticket.Cancel(ctx)
			require.NoError(t, err)
			require.False(t, canceled, "a task that has run can't be canceled")

			late, err := add.Later(ctx, ks.Key([]byte("a")), 4, client.Delay(time.Hour))
			require.NoError(t, err)
			canceled, err = late.Cancel(ctx)
			require.NoError(t, err)
			require.True(t, canceled)
			_, err = late.Wait(ctx)
			require.ErrorIs(t, err, client.ErrNoTask)

			optimistic, err := add.Later(ctx, ks.Key([]byte("b")), 5, client.Optimistic())
			require.NoError(t, err)
			got, err = optimistic.Wait(ctx)
			require.NoError(t, err)
			require.Equal(t, 5, got)
			got, err = add.Call(ctx, ks.Key([]byte("a")), 0)
			require.NoError(t, err)
			require.Equal(t, 3, got)
		}
		for name, f := range map[string]client.Func[int, int]{
			"no such function": client.NewFunc[int, int]("missing"), "another codec": client.NewFunc[int, int]("add", client.Raw),
		} {
			_, err := f.Later(ctx, db.Keyspace("ordered").Key([]byte("a")), 1)
			require.Error(t, err, name)
		}
		_, err := client.NewFunc[int, int]("add").Later(ctx, db, 1)
		require.ErrorContains(t, err, "target")
		_, err = client.NewFunc[int, int]("add").Ticket(db, "nonsense").Wait(ctx)
		require.ErrorContains(t, err, "not the id of a task")
	})
}

// TestFailedTask: a task whose function fails is tried again. It shows in the list, and in the function's log.
func TestFailedTask(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var broken atomic.Bool
		broken.Store(true)
		o := testOptions(t, t.TempDir())
		o.supports, o.Functions = version.Records, taskFunctions(t, &broken)
		n := startNode(t, o)
		ctx, cancel := context.WithTimeout(context.Background(), testTimeout)
		defer cancel()
		db := openClient(t, []*node{n})
		require.NoError(t, db.CreateKeyspace(ctx, "k", client.KeyspaceOptions{}))
		ks := db.Keyspace("k")
		ticket, err := client.NewFunc[int, int]("fragile").Later(ctx, ks.Key([]byte("a")), 2)
		require.NoError(t, err)
		list := func() (found []client.TaskInfo) {
			for info, err := range ks.Tasks(ctx, false) {
				require.NoError(t, err)
				found = append(found, info)
			}
			return found
		}
		eventually(t, "the task has failed", func() bool { return len(list()) == 1 && list()[0].Attempts > 0 })
		info := list()[0]
		require.Equal(t, ticket.ID(), info.ID)
		require.Equal(t, "a", string(info.Key))
		require.ErrorContains(t, info.Err, "broken")
		log, err := db.FunctionLog(ctx, "fragile", nil)
		require.NoError(t, err)
		require.Equal(t, "a", string(log.Calls[0].Key))
		eventually(t, "a wait has ended with the error of an attempt", func() bool {
			short, cancel := context.WithTimeout(ctx, 2*time.Second)
			defer cancel()
			_, err := ticket.Wait(short)
			require.ErrorIs(t, err, context.DeadlineExceeded)
			return strings.Contains(err.Error(), "broken")
		})
		broken.Store(false)
		got, err := ticket.Wait(ctx)
		require.NoError(t, err)
		require.Equal(t, 2, got)
	})
}

// TestTasksNeedTheClusterVersion: older members would not understand the records.
func TestTasksNeedTheClusterVersion(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var broken atomic.Bool
		o := testOptions(t, t.TempDir())
		o.Functions, o.supports = taskFunctions(t, &broken), version.First
		n := startNode(t, o)
		ctx, cancel := context.WithTimeout(context.Background(), testTimeout)
		defer cancel()
		db := openClient(t, []*node{n})
		require.NoError(t, db.CreateKeyspace(ctx, "k", client.KeyspaceOptions{}))
		_, err := client.NewFunc[int, int]("add").Later(ctx, db.Keyspace("k").Key([]byte("a")), 2)
		require.ErrorAs(t, err, new(*client.InvalidArgumentError), "a client would repeat the request")
		require.ErrorContains(t, err, "locus upgrade finish")
	})
}

// Those who wait for a task are parked at the leaseholder. They hold up no other request of their client, however many they
// are, and they follow the task into another range.
func TestWaitersAreParked(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var broken atomic.Bool
		o := testOptions(t, t.TempDir())
		o.supports, o.Functions = version.Records, taskFunctions(t, &broken)
		n := startNode(t, o)
		ctx, cancel := context.WithTimeout(context.Background(), testTimeout)
		defer cancel()
		db := openClient(t, []*node{n})
		ks, add := db.Keyspace("default"), client.NewFunc[int, int]("add")
		ticket, err := add.Later(ctx, ks.Key([]byte("p")), 1, client.Delay(time.Hour))
		require.NoError(t, err)
		const waiters = 3 * dispatch.StreamRequests
		ended := make(chan error, waiters)
		for range waiters {
			go func() {
				_, err := ticket.Wait(ctx)
				ended <- err
			}()
		}
		parked := func() bool { return n.store.TaskWaiters() == waiters }
		eventually(t, "all are parked", parked)
		require.NoError(t, newTestClient(t, one(n)).split(n, defaultLayout, "m"))
		soon, err := add.Later(ctx, ks.Key([]byte("q")), 2, client.Delay(100*time.Millisecond))
		require.NoError(t, err)
		got, err := soon.Wait(ctx)
		require.NoError(t, err)
		require.Equal(t, 2, got)
		eventually(t, "all are parked again", parked)
		eventually(t, "a node that stops has nothing to wait for", func() bool { return n.dispatcher.UnderWay() == 0 })
		_, err = ticket.Cancel(ctx)
		require.NoError(t, err)
		for range waiters {
			require.ErrorIs(t, <-ended, client.ErrNoTask)
		}
	})
}

// A chain of messages that has no end leaves a dead task, which is in the metrics until it is discarded.
func TestDeadTasksAreInTheMetrics(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		functions, err := udf.NewRegistry(udf.ReadWrite("echo", func(_ context.Context, tx udf.Tx, _ int) (int, error) {
			return 0, udf.Send(tx, "default", tx.Call().Key, "echo", 0)
		}))
		require.NoError(t, err)
		o := testOptions(t, t.TempDir())
		o.supports, o.Functions = version.Records, functions
		n := startNode(t, o)
		db := openClient(t, []*node{n})
		ks := db.Keyspace("default")
		_, err = client.NewFunc[int, int]("echo").Call(t.Context(), ks.Key([]byte("a")), 0)
		require.NoError(t, err)
		eventually(t, "a dead task is counted", func() bool { return takeSample(n).deadTasks == 1 })
		for task, err := range ks.Tasks(t.Context(), true) {
			require.NoError(t, err)
			_, err = db.DiscardTask(t.Context(), task.ID)
			require.NoError(t, err)
		}
		eventually(t, "no dead task is counted", func() bool { return takeSample(n).deadTasks == 0 })
	})
}

// Those who wait for tasks leave room for other operations of their client. When each kept its place among
// Options.MaxInFlight for as long as it was parked, so many waiters made every other operation fail.
func TestWaitersLeaveRoomInTheirClient(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var broken atomic.Bool
		o := testOptions(t, t.TempDir())
		o.supports, o.Functions = version.Records, taskFunctions(t, &broken)
		n := startNode(t, o)
		ctx, cancel := context.WithTimeout(context.Background(), testTimeout)
		defer cancel()
		const waiters = 16
		db, err := client.Open(simnet.Context(t), client.Options{Addrs: []string{n.Addr()}, MaxInFlight: waiters})
		require.NoError(t, err)
		defer db.Close()
		ticket, err := client.NewFunc[int, int]("add").Later(ctx, db.Keyspace("default").Key([]byte("p")), 1, client.Delay(time.Hour))
		require.NoError(t, err)
		ended := make(chan error, waiters)
		for range waiters {
			sent := db.Stats().Requests
			go func() {
				_, err := ticket.Wait(ctx)
				ended <- err
			}()
			eventually(t, "a waiter has asked", func() bool { return db.Stats().Requests > sent })
		}
		soon := time.Now().Add(5 * time.Second) // well before a parked request is answered
		eventually(t, "the task is canceled", func() bool {
			_, err = ticket.Cancel(ctx)
			return err == nil || time.Now().After(soon)
		})
		require.NoError(t, err)
		for range waiters {
			require.Error(t, <-ended) // ErrNoTask, unless a waiter has asked at a moment when all places were taken
		}
	})
}

// Waiters that come all at once, and are more than their client has places, were refused as overloaded.
func TestABurstOfWaiters(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		o := testOptions(t, t.TempDir())
		o.Functions = taskFunctions(t, new(atomic.Bool))
		ctx, cancel := context.WithTimeout(context.Background(), testTimeout)
		defer cancel()
		db, err := client.Open(simnet.Context(t), client.Options{Addrs: []string{startNode(t, o).Addr()}, MaxInFlight: 64})
		require.NoError(t, err)
		defer db.Close()
		ticket, err := client.NewFunc[int, int]("add").Later(ctx, db.Keyspace("default").Key([]byte("p")), 1, client.Delay(200*time.Millisecond))
		require.NoError(t, err)
		var all errgroup.Group
		for range 200 {
			all.Go(func() error {
				_, err := ticket.Wait(ctx)
				return err
			})
		}
		require.NoError(t, all.Wait())
	})
}

func TestATaskWithTheRequestIDOfAPut(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		o := testOptions(t, t.TempDir())
		o.Functions = taskFunctions(t, new(atomic.Bool))
		db, ctx := openClient(t, []*node{startNode(t, o)}), t.Context()
		made, err := db.NewRequestID(ctx)
		require.NoError(t, err)
		ks, id := db.Keyspace("default"), client.WithRequestID(made)
		_, err = ks.Put(ctx, []byte("a"), nil, id)
		require.NoError(t, err)
		_, err = client.NewFunc[int, int]("fragile").Later(ctx, ks.Key([]byte("b")), 2, id)
		require.ErrorContains(t, err, "used for another command")
	})
}
