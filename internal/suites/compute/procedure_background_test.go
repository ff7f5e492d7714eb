//go:build integration

package compute

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/locustest"
	"github.com/locuskv/locus/tuple"
	"github.com/locuskv/locus/txn"
	"github.com/locuskv/locus/udf"
)

// world is a cluster in fake time with the keyspaces "in", which has the homes, and "out". Each has two ranges.
type world struct {
	*testing.T
	*locustest.Cluster
	in, out *client.Keyspace
}

func inWorld(t *testing.T, test func(*world), options ...locustest.Option) {
	synctest.Test(t, func(t *testing.T) {
		c := locustest.New(t, options...)
		for _, name := range []string{"in", "out"} {
			require.NoError(t, c.DB.CreateKeyspace(t.Context(), name, client.KeyspaceOptions{
				SplitAt: [][]byte{[]byte("m")}, Group: client.GroupRule{Delimiter: '/', Depth: 1},
			}))
		}
		test(&world{t, c, c.DB.Keyspace("in"), c.DB.Keyspace("out")})
	})
}

// procedure declares one that may use both keyspaces, and gets its home.
func procedure[In any](name string, f func(ctx context.Context, tx txn.Tx, home string, in In) error, options ...udf.Option) locustest.Option {
	return locustest.Functions(udf.Procedure(name, func(ctx context.Context, tx txn.Tx, in In) (string, error) {
		info := udf.CallInfo(ctx)
		return info.Caller + "@" + string(info.Key), f(ctx, tx, string(info.Key), in)
	}, append(options, udf.Keyspaces("in", "out"))...))
}

func logTo(tx txn.Tx, key string, value []byte) error {
	old, _, err := tx.Get("out", []byte(key))
	return errors.Join(err, tx.Put("out", []byte(key), fmt.Appendf(old, "%s;", value)))
}

func (w *world) put(key, value string) {
	w.Helper()
	_, err := w.in.Put(w.Context(), []byte(key), []byte(value))
	require.NoError(w, err)
}

func (w *world) get(ks *client.Keyspace, key string) string {
	w.Helper()
	item, err := ks.Get(w.Context(), []byte(key))
	if !errors.Is(err, client.ErrNotFound) {
		require.NoError(w, err)
	}
	return string(item.Value)
}

// await waits until a key of "out" has a value, for up to five minutes.
func (w *world) await(key, want string) {
	w.Helper()
	w.until(func() bool { return w.get(w.out, key) == want })
	require.Equal(w, want, w.get(w.out, key), key)
}

func (w *world) until(holds func() bool) {
	for pause, began := time.Millisecond, time.Now(); !holds() && time.Since(began) < 5*time.Minute; pause = min(2*pause, time.Second) {
		time.Sleep(pause)
	}
}

func (w *world) trigger(db *client.DB, name string, t client.Trigger) *client.Job {
	w.Helper()
	job, err := db.CreateTrigger(w.Context(), name, t)
	require.NoError(w, err)
	return job
}

func (w *world) status(job *client.Job) client.JobStatus {
	w.Helper()
	s, err := job.Status(w.Context())
	require.NoError(w, err)
	return s
}

// tasks waits until "in" has n tasks of which ok holds, and returns them.
func (w *world) tasks(n int, ok func(client.TaskInfo) bool) (found []client.TaskInfo) {
	w.Helper()
	w.until(func() bool {
		found = nil
		for task, err := range w.in.Tasks(w.Context(), false) {
			require.NoError(w, err)
			if ok(task) {
				found = append(found, task)
			}
		}
		return len(found) == n
	})
	require.Len(w, found, n)
	return found
}

func dead(t client.TaskInfo) bool   { return t.State == client.TaskDead }
func failed(t client.TaskInfo) bool { return t.Err != nil }

// disturb crashes nodes, drops their connections, and splits and moves ranges, until stop is closed.
func (w *world) disturb(stop <-chan struct{}) {
	random := rand.New(rand.NewPCG(1, 2))
	for round := 0; ; round++ {
		select {
		case <-stop:
			return
		case <-time.After(time.Duration(random.IntN(400)) * time.Millisecond):
		}
		ctx, cancel := context.WithTimeout(w.Context(), 3*time.Second)
		n, other := w.Nodes[round%3], w.Nodes[(round+1)%3]
		switch round % 4 { // these may fail in a cluster that is recovering
		case 0:
			w.Link(n, other).Drop()
		case 1:
			_, _ = w.in.Split(ctx, []byte{byte('a' + random.IntN(26))})
		case 2:
			ranges, _ := w.in.Ranges(ctx)
			for _, r := range ranges {
				_ = w.DB.TransferRange(ctx, r.ID, client.StoreID(1+random.IntN(3)))
			}
		case 3:
			n.Crash()
			time.Sleep(time.Second)
			if err := n.Restart(w.Context()); err != nil {
				w.Error(err)
			}
		}
		cancel()
	}
}

// Rule T33: each kind of background work counts its calls in another keyspace, while the cluster has faults.
func TestBackgroundProceduresRunOnce(t *testing.T) {
	count := procedure("count", func(_ context.Context, tx txn.Tx, home, counter string) error {
		time.Sleep(20 * time.Millisecond)
		return errors.Join(tx.Add("out", []byte(counter+"-"+home), 1), tx.Add("out", []byte("z-"+counter), 1))
	})
	note := procedure("note", func(_ context.Context, tx txn.Tx, home string, c udf.Change) error {
		time.Sleep(5 * time.Millisecond)
		return logTo(tx, home, c.Value)
	})
	send := locustest.Functions(udf.ReadWrite("send", func(_ context.Context, tx udf.Tx, home string) (bool, error) {
		return true, udf.Send(tx, "in", []byte(home), "count", "message")
	}))
	inWorld(t, func(w *world) {
		const homes, rounds = 26, 4
		ctx := w.Context()
		count := client.NewFunc[string, string]("count")
		logs := make(map[string]string)
		for i := range homes {
			home := string(rune('a' + i))
			w.put(home, "old")
			logs[home] = "old;"
		}
		for i, n := range w.Nodes {
			w.Link(n, w.Nodes[(i+1)%3]).Delay(2 * time.Millisecond)
		}
		trigger := w.trigger(w.DB, "note", client.Trigger{On: w.in.All(), Run: "note", Existing: true})
		schedule, err := w.DB.CreateSchedule(ctx, "tick", client.Schedule{Cron: "@every 1s", Run: "count", Key: w.in.Key([]byte("s")), Argument: "schedule"})
		require.NoError(w, err)
		job, err := count.Apply(ctx, w.in.All(), "job", client.JobRate(5))
		require.NoError(w, err)

		var faults sync.WaitGroup
		stop := make(chan struct{})
		faults.Go(func() { w.disturb(stop) })
		var last *client.Ticket[string]
		for i := range homes * rounds {
			home := string(rune('a' + i*7%homes))
			w.put(home, strconv.Itoa(i))
			logs[home] += strconv.Itoa(i) + ";"
			last, err = count.Later(ctx, w.in.Home([]byte(home)), "task")
			require.NoError(w, err)
			_, err = client.NewFunc[string, bool]("send").Call(ctx, w.out.Key([]byte("sender")), home)
			require.NoError(w, err)
		}
		require.NoError(w, job.Wait(ctx))
		close(stop)
		faults.Wait()

		result, err := last.Wait(ctx)
		require.NoError(w, err)
		require.Equal(w, "@t", result)
		require.NoError(w, schedule.Pause(ctx)) // a cancellation would drop the runs that the faults have delayed
		time.Sleep(time.Minute)                 // for any call that is repeated
		for home, log := range logs {
			w.await(home, log)
			w.await("job-"+home, "1")
			w.await("task-"+home, strconv.Itoa(rounds))
			w.await("message-"+home, strconv.Itoa(rounds))
		}
		runs := w.status(schedule).Visited
		require.NotZero(w, runs)
		for counter, n := range map[string]uint64{"job": homes, "task": homes * rounds, "message": homes * rounds, "schedule": runs} {
			w.await("z-"+counter, fmt.Sprint(n))
		}
		for j, n := range map[*client.Job]uint64{job: homes, trigger: homes * (rounds + 1)} {
			s := w.status(j)
			require.Equal(w, []uint64{n, n, 0}, []uint64{s.Visited, s.Changed, s.Skipped}, j.ID())
		}
	}, locustest.Nodes(3), count, note, send)
}

// The changes that wait share transactions, also in a protected keyspace with tuple keys. On links with a round trip of
// 2 ms, a transaction for each change would take six seconds. Each call writes a key of its own, because two writes of one
// key never share a transaction.
func TestATriggerBatchesItsChanges(t *testing.T) {
	number := locustest.Functions(udf.Procedure("number", func(_ context.Context, tx txn.Tx, c udf.Change) (bool, error) {
		key, err := tuple.Unpack(c.Key)
		if err != nil {
			return false, err
		}
		return true, tx.Put("out", fmt.Append(nil, key[1]), []byte("seen"))
	}, udf.Keyspaces("out")))
	inWorld(t, func(w *world) {
		ctx, box := w.Context(), w.DB.Keyspace("box")
		require.NoError(w, w.DB.CreateKeyspace(ctx, "box", client.KeyspaceOptions{Protected: true, Group: client.GroupRule{Elements: 1}}))
		for i, n := range w.Nodes {
			w.Link(n, w.Nodes[(i+1)%3]).Delay(time.Millisecond)
		}
		w.trigger(w.DB, "number", client.Trigger{On: box.All(), Run: "number"})
		_, err := w.DB.Transact(ctx, func(tx *client.Tx) (err error) {
			for i := 0; i < 1000 && err == nil; i++ {
				err = tx.Portable().(txn.Writer).Write(txn.Write{Keyspace: "box", Key: tuple.MustPack("\xff", i), Value: []byte("{}"), ByTable: true})
			}
			return err
		})
		require.NoError(w, err)
		began := time.Now()
		w.await("999", "seen")
		require.Less(w, time.Since(began), time.Second)
		for i := range 1000 {
			require.Equal(w, "seen", w.get(w.out, strconv.Itoa(i)))
		}
	}, locustest.Nodes(3), number)
}

// The messages of a batch are sent from the homes of their calls, so they keep the order of each key.
func TestATriggersMessagesKeepTheirOrder(t *testing.T) {
	forward := procedure("forward", func(_ context.Context, tx txn.Tx, home string, c udf.Change) error {
		if home != "a" {
			return nil
		}
		return txn.Send(tx, txn.Message{Keyspace: "out", Key: []byte("log"), Function: "log", Argument: c.Value})
	})
	log := locustest.Functions(udf.ReadWrite("log", func(_ context.Context, tx udf.Tx, n int) (bool, error) {
		old, _, err := tx.Get([]byte("log"))
		return true, errors.Join(err, tx.Put([]byte("log"), fmt.Appendf(old, "%d;", n)))
	}))
	inWorld(t, func(w *world) {
		job, want := w.trigger(w.DB, "forward", client.Trigger{On: w.in.All(), Run: "forward"}), ""
		require.NoError(w, job.Pause(w.Context()))
		for i := range 200 {
			w.put("a", strconv.Itoa(i))
			w.put(fmt.Sprint("b", 1000-i), "")
			want += strconv.Itoa(i) + ";"
		}
		require.NoError(w, job.Resume(w.Context()))
		w.await("log", want)
		require.EqualValues(w, 200, w.status(job).Changed)
	}, forward, log)
}

// Rule Y3: only the change that fails becomes a dead task, although it has shared a transaction.
func TestAFailingChangeBecomesADeadTask(t *testing.T) {
	var attempts []time.Time // of the failing change, when it was alone or first
	note := procedure("note", func(_ context.Context, tx txn.Tx, _ string, c udf.Change) error {
		if err := logTo(tx, "log", c.Value); err != nil || c.Retried || string(c.Value) != "bad" {
			return err
		}
		if n := len(attempts); n == 0 || time.Since(attempts[n-1]) >= time.Second {
			attempts = append(attempts, time.Now())
		}
		return errors.New("a bad value")
	})
	inWorld(t, func(w *world) {
		job := w.trigger(w.DB, "note", client.Trigger{On: w.in.All(), Run: "note", Where: `value != "other"`})
		require.NoError(w, job.Pause(w.Context()))
		for i, value := range []string{"1", "2", "other", "3", "bad", "4"} {
			w.put(fmt.Sprint("k", i), value)
		}
		time.Sleep(time.Second)
		require.Empty(w, w.get(w.out, "log"))
		require.NoError(w, job.Resume(w.Context()))
		w.await("log", "1;2;3;4;")
		require.Len(w, attempts, 3)
		task, s := w.tasks(1, dead)[0], w.status(job)
		require.ErrorContains(w, task.Err, "a bad value")
		require.Equal(w, []uint64{5, 4, 1}, []uint64{s.Visited, s.Changed, s.Skipped})

		_, err := w.DB.RetryTask(w.Context(), task.ID)
		require.NoError(w, err)
		w.await("log", "1;2;3;4;bad;")
	}, note)
}

// Rule Y6, with writes that reach the other range of the trigger's span.
func TestLoopsOfProceduresEnd(t *testing.T) {
	other := map[string][]byte{"a": []byte("z"), "z": []byte("a")}
	bounce := procedure("bounce", func(_ context.Context, tx txn.Tx, home string, _ udf.Change) error {
		return errors.Join(tx.Put("in", other[home], nil), tx.Add("out", []byte("calls"), 1))
	})
	echo := procedure("echo", func(_ context.Context, tx txn.Tx, home string, _ any) error {
		return errors.Join(txn.Send(tx, txn.Message{Keyspace: "in", Key: other[home], Function: "echo", Argument: []byte("0")}), tx.Add("out", []byte("calls"), 1))
	})
	for name, c := range map[string]struct {
		trigger     client.Trigger
		calls, dead int
	}{
		"own writes": {client.Trigger{Run: "bounce"}, 1, 0},
		"recursive":  {client.Trigger{Run: "bounce", Recursive: true}, 16, 1},
		"messages":   {client.Trigger{Run: "echo"}, 16, 1},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(w *world) {
				c.trigger.On = w.in.All()
				w.trigger(w.DB, "loop", c.trigger)
				w.put("a", "")
				w.await("calls", strconv.Itoa(c.calls))
				time.Sleep(time.Second)
				require.Equal(w, strconv.Itoa(c.calls), w.get(w.out, "calls"))
				for _, task := range w.tasks(c.dead, dead) {
					require.ErrorContains(w, task.Err, "length of a chain")
				}
			}, bounce, echo)
		})
	}
}

func TestOptionsOfAJobWithAProcedure(t *testing.T) {
	note := procedure("note", func(_ context.Context, tx txn.Tx, home, log string) error {
		if value, _, _ := tx.Get("in", []byte(home)); string(value) == "bad" {
			return errors.New("a bad value")
		}
		return logTo(tx, log, []byte(home))
	})
	inWorld(t, func(w *world) {
		for _, record := range strings.Fields("a/1=x a/2=other b/1=bad c/1=x e/1=bad f/1=x") {
			key, value, _ := strings.Cut(record, "=")
			w.put(key, value)
		}
		apply := func(log string, options ...client.JobOption) (client.JobStatus, error) {
			job, err := client.NewFunc[string, string]("note").Apply(w.Context(), w.in.All(), log, options...)
			require.NoError(w, err)
			err = job.Wait(w.Context())
			return w.status(job), err
		}
		s, err := apply("few", client.MaxErrors(1), client.Where(`value != "other"`))
		require.ErrorContains(w, err, "a bad value")
		require.Equal(w, []any{client.JobPaused, "e/1", uint64(1)}, []any{s.State, string(s.Key), s.Skipped})
		w.await("few", "a/1;c/1;")

		s, err = apply("all", client.MaxErrors(2))
		require.NoError(w, err)
		require.Equal(w, []uint64{6, 4, 2}, []uint64{s.Visited, s.Changed, s.Skipped})
		require.Equal(w, "b/1", string(s.SkippedKeys[0].Key))

		began := time.Now()
		_, err = apply("groups", client.ByGroup(), client.JobRate(1))
		require.NoError(w, err)
		require.GreaterOrEqual(w, time.Since(began), 4*time.Second)
		w.await("groups", "a/;b/;c/;e/;f/;")
	}, note)
}

// A job does not visit a record that an earlier call in the same transaction has deleted.
func TestAJobSeesItsOwnDeletes(t *testing.T) {
	inWorld(t, func(w *world) {
		for _, key := range []string{"a", "b", "c"} {
			w.put(key, "")
		}
		job, err := client.NewFunc[any, string]("delete").Apply(w.Context(), w.in.All(), nil)
		require.NoError(w, err)
		require.NoError(w, job.Wait(w.Context()))
		require.Equal(w, "a;c;", w.get(w.out, "log"))
	}, procedure("delete", func(_ context.Context, tx txn.Tx, home string, _ any) error {
		return errors.Join(tx.Delete("in", []byte("b")), logTo(tx, "log", []byte(home)))
	}))
}

// The calls of a guest share a transaction too.
func TestAJobRunsAGuest(t *testing.T) {
	module, err := os.ReadFile("../../../examples/guests/c/checkout.wasm")
	require.NoError(t, err)
	inWorld(t, func(w *world) {
		ctx := w.Context()
		for keyspace, records := range map[string]string{
			"carts": "ann/tea=2 bob/tea=3", "prices": "tea=10", "stock": "tea=9", "orders": "", "sales": "", "discounts": "",
		} {
			require.NoError(w, w.DB.CreateKeyspace(ctx, keyspace, client.KeyspaceOptions{}))
			for record := range strings.FieldsSeq(records) {
				key, value, _ := strings.Cut(record, "=")
				_, err := w.DB.Keyspace(keyspace).Put(ctx, []byte(key), []byte(value))
				require.NoError(w, err)
			}
		}
		w.put("ann", "")
		w.put("bob", "")
		_, err := w.DB.RegisterFunction(ctx, "checkout", module)
		require.NoError(w, err)
		job, err := client.NewFunc[[]byte, []byte]("checkout", client.Raw).Apply(ctx, w.in.All(), nil)
		require.NoError(w, err)
		require.NoError(w, job.Wait(ctx))
		require.Equal(w, []string{"4", "5"}, []string{w.get(w.DB.Keyspace("stock"), "tea"), w.get(w.DB.Keyspace("sales"), "tea")})
	})
}

// Rule R12: a call that is running when its job is canceled has no effect afterwards.
func TestACanceledJobCommitsNothing(t *testing.T) {
	var running atomic.Bool
	slow := procedure("slow", func(_ context.Context, tx txn.Tx, _ string, _ any) error {
		running.Store(true)
		time.Sleep(5 * time.Second)
		return tx.Add("out", []byte("calls"), 1)
	})
	inWorld(t, func(w *world) {
		w.put("a", "")
		job, err := client.NewFunc[any, string]("slow").Apply(w.Context(), w.in.All(), nil)
		require.NoError(w, err)
		w.until(running.Load)
		require.NoError(w, job.Cancel(w.Context()))
		time.Sleep(10 * time.Second)
		require.Empty(w, w.get(w.out, "calls"))
	}, slow)
}

func TestJ7AProcedureCreatesNoWorkForItsJob(t *testing.T) {
	copying := procedure("copy", func(_ context.Context, tx txn.Tx, home, how string) error {
		switch how {
		case "add":
			return tx.Add("in", []byte(home+"x"), 1)
		case "update":
			_, _, err := tx.Get("in", []byte("n/1"))
			return errors.Join(err, tx.Put("in", []byte("n/1"), []byte(home)))
		}
		return tx.Put("in", []byte(home+"x"), []byte("copy"))
	})
	inWorld(t, func(w *world) {
		w.put("a/1", "record")
		w.put("n/1", "record")
		for _, c := range []struct {
			how     string
			option  client.JobOption
			refused bool
		}{
			{"put", client.JobRate(0), true}, {"add", client.JobRate(0), true}, {"update", client.JobRate(0), false},
			{"put", client.Where(`value != "copy"`), false}, {"put", client.ByGroup(), false},
		} {
			ctx, cancel := context.WithTimeout(w.Context(), 5*time.Second)
			defer cancel()
			job, err := client.NewFunc[string, string]("copy").Apply(ctx, w.in.All(), c.how, c.option)
			require.NoError(w, err)
			err = job.Wait(ctx)
			if c.refused {
				require.ErrorContains(w, err, `/1x", which the job would visit`, c.how)
			} else {
				require.NoError(w, err, c.how)
			}
		}
	}, copying)
}

// Rules Q1 and Q6: a procedure that never finishes uses no attempts, says so, and holds up nothing else.
func TestASlowProcedureDelaysNoOtherTask(t *testing.T) {
	stuck := procedure("stuck", func(ctx context.Context, _ txn.Tx, _ string, _ any) error {
		<-ctx.Done()
		return errors.New("interrupted")
	})
	quick := procedure("quick", func(_ context.Context, tx txn.Tx, _ string, _ any) error { return tx.Add("out", []byte("calls"), 1) })
	inWorld(t, func(w *world) {
		later := func(function string) *client.Ticket[string] {
			ticket, err := client.NewFunc[any, string](function).Later(w.Context(), w.in.Home([]byte("a")), nil)
			require.NoError(w, err)
			return ticket
		}
		for range 100 {
			later("stuck")
		}
		began := time.Now()
		_, err := later("quick").Wait(w.Context())
		require.NoError(w, err)
		w.await("calls", "1")
		require.Less(w, time.Since(began), time.Second)

		task := w.tasks(16, failed)[0]
		require.ErrorContains(w, task.Err, `procedure "stuck" did not finish`)
		require.Zero(w, task.Attempts)
	}, stuck, quick)
}

// A keyspace that the procedure misses is its own error, and does not mean that the job's keyspace is gone.
func TestAMissingKeyspaceIsTheProceduresError(t *testing.T) {
	inWorld(t, func(w *world) {
		w.put("a", "")
		require.NoError(w, w.DB.DropKeyspace(w.Context(), "out"))
		job, err := client.NewFunc[any, string]("count").Apply(w.Context(), w.in.All(), nil)
		require.NoError(w, err)
		require.ErrorContains(w, job.Wait(w.Context()), `"out"`)
		require.Equal(w, client.JobPaused, w.status(job).State)
	}, procedure("count", func(_ context.Context, tx txn.Tx, _ string, _ any) error { return tx.Add("out", []byte("calls"), 1) }))
}

func TestPermissionsOfBackgroundProcedures(t *testing.T) {
	sign := func(ctx context.Context, tx txn.Tx, home string, _ any) error {
		return tx.Put("out", []byte(home), []byte(udf.CallInfo(ctx).Caller))
	}
	tell := procedure("tell", func(_ context.Context, tx txn.Tx, home string, _ any) error {
		return txn.Send(tx, txn.Message{Keyspace: "in", Key: []byte(home), Function: "sign", Argument: []byte("0")})
	})
	leak := procedure("leak", func(context.Context, txn.Tx, string, any) error { return errors.New("a secret") })
	send := locustest.Functions(udf.ReadWrite("send", func(_ context.Context, tx udf.Tx, home string) (bool, error) {
		return true, udf.Send(tx, "in", []byte(home), "sign", 0)
	}))
	inWorld(t, func(w *world) {
		ctx := w.Context()
		read, write := client.Grant{Permission: client.PermissionRead, Keyspace: "in"}, client.Grant{Permission: client.PermissionWrite, Keyspace: "out"}
		grants := []client.Grant{write}
		for _, function := range []string{"sign", "tell", "leak"} {
			grants = append(grants, client.Grant{Permission: client.PermissionExecute, Keyspace: "in", Function: function})
		}
		ann, bob := w.User(w.T, "ann", append(grants, read)...), w.User(w.T, "bob", grants...)
		later := func(function, home string) *client.Ticket[string] {
			ticket, err := client.NewFunc[any, string](function).Later(ctx, ann.Keyspace("in").Home([]byte(home)), nil)
			require.NoError(w, err)
			return ticket
		}
		// failure returns the error of the one task that has failed, and removes the task.
		failure := func() error {
			task := w.tasks(1, failed)[0]
			_, canceled := client.NewFunc[any, any]("").Ticket(w.DB, task.ID).Cancel(ctx)
			_, discarded := w.DB.DiscardTask(ctx, task.ID)
			require.NoError(w, errors.Join(canceled, discarded))
			return task.Err
		}

		// The caller is whoever has created the work.
		ticket := later("sign", "task")
		result, err := ticket.Wait(ctx)
		require.NoError(w, err)
		require.Equal(w, "ann@task", result)
		later("tell", "message")
		w.trigger(ann, "sign", client.Trigger{On: ann.Keyspace("in").Prefix([]byte("trigger")), Run: "sign"})
		w.put("trigger", "")
		schedule, err := ann.CreateSchedule(ctx, "tick", client.Schedule{Cron: "@every 1s", Run: "sign", Key: ann.Keyspace("in").Key([]byte("schedule"))})
		require.NoError(w, err)
		for _, home := range []string{"task", "message", "trigger", "schedule"} {
			w.await(home, "ann")
		}
		require.NoError(w, schedule.Cancel(ctx))

		// Nobody learns more than from a call.
		_, err = client.NewFunc[any, string]("sign").Ticket(bob, ticket.ID()).Wait(ctx)
		require.ErrorContains(w, err, "belongs to another user")
		_, err = bob.CreateTrigger(ctx, "copy", client.Trigger{On: bob.Keyspace("in").All(), Run: "sign"})
		require.ErrorContains(w, err, "learns of the records")
		later("leak", "a")
		w.tasks(1, failed)
		for task, err := range ann.Keyspace("in").Tasks(ctx, false) {
			require.NotContains(w, fmt.Sprint(task.Err, err), "a secret")
		}
		require.ErrorContains(w, failure(), "a secret")
		job, err := client.NewFunc[any, string]("leak").Apply(ctx, ann.Keyspace("in").All(), nil)
		require.NoError(w, err)
		require.ErrorContains(w, job.Wait(ctx), "details are hidden")

		// A message of a function has no user.
		_, err = client.NewFunc[string, bool]("send").Call(ctx, w.out.Key([]byte("sender")), "nobody")
		require.NoError(w, err)
		require.ErrorIs(w, failure(), client.ErrPermission)

		// Without write, the trigger's calls fail. Without read, the retry of such a call must not get the change either.
		_, err = w.DB.Auth().Revoke(ctx, "ann", write)
		require.NoError(w, err)
		w.put("trigger", "")
		task := w.tasks(1, dead)[0]
		require.ErrorContains(w, task.Err, "lacks the permission write")
		retry := func() error {
			_, err := w.DB.RetryTask(ctx, task.ID)
			require.NoError(w, err)
			time.Sleep(10 * time.Minute)
			return w.tasks(1, dead)[0].Err
		}
		_, err = w.DB.Auth().Revoke(ctx, "ann", read)
		require.NoError(w, err)
		require.ErrorContains(w, retry(), "lacks the permission read")
		_, err = w.DB.Auth().RemoveUser(ctx, "ann")
		require.NoError(w, err)
		require.ErrorIs(w, retry(), client.ErrPermission)
	}, locustest.Permissions(), procedure("sign", sign, udf.AsCaller()), tell, leak, send)
}

// The administrator of a task's home may manage the task, but its result can come from any keyspace.
func TestTheResultOfAProceduresTaskIsItsCallers(t *testing.T) {
	read := locustest.Functions(udf.Procedure("read", func(_ context.Context, tx txn.Tx, _ any) (string, error) {
		value, _, err := tx.Get("out", []byte("k"))
		return string(value), err
	}, udf.ReadKeyspaces("out"), udf.AsCaller()))
	inWorld(t, func(w *world) {
		ctx, f := w.Context(), client.NewFunc[any, string]("read")
		_, err := w.out.Put(ctx, []byte("k"), []byte("a secret"))
		require.NoError(w, err)
		reads, manages := client.Grant{Permission: client.PermissionRead, Keyspace: "out"}, client.Grant{Permission: client.PermissionAdmin, Keyspace: "in"}
		ann := w.User(w.T, "ann", reads, client.Grant{Permission: client.PermissionExecute, Keyspace: "in", Function: "read"})
		ticket, err := f.Later(ctx, ann.Keyspace("in").Home([]byte("a")), nil)
		require.NoError(w, err)
		for _, db := range []*client.DB{ann, w.User(w.T, "bob", manages, reads)} {
			result, err := f.Ticket(db, ticket.ID()).Wait(ctx)
			require.NoError(w, err)
			require.Equal(w, "a secret", result)
		}
		result, err := f.Ticket(w.User(w.T, "eve", manages), ticket.ID()).Wait(ctx)
		require.Empty(w, result)
		require.ErrorIs(w, err, client.ErrPermission)
	}, locustest.Permissions(), read)
}

// Outcomes count for a keyspace's quota. A request for a task that does not exist needs no grant, and stored one.
func TestB8OnlyWritersStoreOutcomes(t *testing.T) {
	inWorld(t, func(w *world) {
		ctx, f := w.Context(), client.NewFunc[any, string]("nothing")
		ticket, err := f.Later(ctx, w.in.Home([]byte("a")), nil, client.Delay(time.Hour))
		require.NoError(w, err)
		_, err = ticket.Cancel(ctx)
		require.NoError(w, err)
		for permission, want := range map[client.Permission]error{client.PermissionRead: nil, client.PermissionWrite: client.ErrKeyReused} {
			gone := f.Ticket(w.User(w.T, string(permission), client.Grant{Permission: permission, Keyspace: "in"}), ticket.ID())
			_, err = gone.Cancel(client.WithIdempotencyKey(ctx, "key", []byte("one request")))
			require.NoError(w, err)
			_, err = gone.Cancel(client.WithIdempotencyKey(ctx, "key", []byte("another")))
			require.ErrorIs(w, err, want, permission)
		}
	}, locustest.Permissions(), procedure("nothing", func(context.Context, txn.Tx, string, any) error { return nil }))
}

// Rules B8 and T33 together: copies of a call with one idempotency key write at home or leave it, and send a message to
// another procedure, while the cluster has faults.
func TestB8AProcedureThatSendsTakesEffectOnce(t *testing.T) {
	order := locustest.Functions(udf.Inline(udf.Procedure("order", func(ctx context.Context, tx txn.Tx, leaves bool) (string, error) {
		keyspace, m := map[bool]string{false: "in", true: "out"}[leaves], txn.Message{Keyspace: "in", Key: []byte("z"), Function: "count", Argument: []byte("0")}
		return "", errors.Join(tx.Add(keyspace, udf.CallInfo(ctx).Key, 1), txn.Send(tx, m))
	}, udf.Keyspaces("in", "out"))))
	count := procedure("count", func(_ context.Context, tx txn.Tx, _ string, _ any) error { return tx.Add("out", []byte("messages"), 1) })
	inWorld(t, func(w *world) {
		const homes = 26
		var faults, calls sync.WaitGroup
		stop := make(chan struct{})
		faults.Go(func() { w.disturb(stop) })
		for i := range homes * 3 {
			calls.Go(func() {
				time.Sleep(time.Duration(i%homes*150+i/homes*i%2*700) * time.Millisecond)
				once, home := client.WithIdempotencyKey(w.Context(), "key"), w.in.Home([]byte{byte('a' + i%homes)})
				if _, err := client.NewFunc[bool, string]("order").Call(once, home, i%2 == 1); err != nil {
					w.Error(err)
				}
			})
		}
		calls.Wait()
		close(stop)
		faults.Wait()
		time.Sleep(10 * time.Second)
		w.await("messages", strconv.Itoa(homes))
		for i := range homes {
			require.Equal(w, "1", w.get([]*client.Keyspace{w.in, w.out}[i%2], string(rune('a'+i))), i)
		}
	}, locustest.Nodes(3), order, count)
}

// The failed calls of a canceled job do not run once their function works again. Dead tasks and those of others remain.
func TestCancelEndsTheRetriesOfAJob(t *testing.T) {
	var repaired atomic.Bool
	inWorld(t, func(w *world) {
		schedule := func(name string) *client.Job {
			job, err := w.DB.CreateSchedule(w.Context(), name, client.Schedule{Cron: "@every 10s", Run: "bill", Key: w.in.Key([]byte("s")), Argument: name})
			require.NoError(w, err)
			return job
		}
		trigger := w.trigger(w.DB, "trigger", client.Trigger{On: w.in.All(), Run: "bill"})
		w.put("a", "")
		w.put("z", "")
		retried, err := w.DB.RetryTask(w.Context(), w.tasks(2, dead)[1].ID)
		require.NoError(w, err)
		require.True(w, retried)
		canceled, paused := schedule("canceled"), schedule("paused")
		w.tasks(4, failed)
		require.NoError(w, errors.Join(canceled.Cancel(w.Context()), trigger.Cancel(w.Context()), paused.Pause(w.Context())))

		repaired.Store(true)
		w.tasks(0, func(t client.TaskInfo) bool { return !dead(t) })
		require.Equal(w, "paused;", w.get(w.out, "billed"))
		w.tasks(1, dead)
	}, procedure("bill", func(_ context.Context, tx txn.Tx, _ string, in any) error {
		if !repaired.Load() {
			return errors.New("broken")
		}
		return logTo(tx, "billed", fmt.Append(nil, in))
	}))
}

// A canceled job looks for waiting tasks again before it is forgotten. That must not delete a dead task that a user has retried since.
func TestATaskRetriedAfterACancelStays(t *testing.T) {
	var repaired atomic.Bool
	inWorld(t, func(w *world) {
		trigger := w.trigger(w.DB, "trigger", client.Trigger{On: w.in.All(), Run: "bill"})
		w.put("a", "")
		task := w.tasks(1, dead)[0]
		require.NoError(w, trigger.Cancel(w.Context()))
		retried, err := w.DB.RetryTask(w.Context(), task.ID)
		require.NoError(w, err)
		require.True(w, retried)
		time.Sleep(40 * time.Second) // the job's grant ends

		repaired.Store(true)
		w.tasks(0, func(client.TaskInfo) bool { return true })
		require.Equal(w, "once;", w.get(w.out, "billed"))
	}, procedure("bill", func(_ context.Context, tx txn.Tx, _ string, _ any) error {
		if !repaired.Load() {
			return errors.New("broken")
		}
		return logTo(tx, "billed", []byte("once"))
	}))
}
