//go:build integration

package server

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/udf"
)

// eventsTest is a cluster with functions for triggers and schedules, and the keyspaces "on" and "out". The groups of "on" end with
// the first slash.
type eventsTest struct {
	*testing.T
	ctx     context.Context
	cluster *testCluster
	db      *client.DB
	on, out *client.Keyspace
	broken  atomic.Bool
	// The function "copy" receives from these after its read.
	hasRead, goOn chan struct{}
}

func newEventsTest(t *testing.T, nodes int, change ...func(*Options)) *eventsTest {
	e := &eventsTest{T: t, hasRead: make(chan struct{}), goOn: make(chan struct{})}
	var cancel context.CancelFunc
	e.ctx, cancel = context.WithTimeout(context.Background(), 2*testTimeout)
	t.Cleanup(cancel)
	e.cluster = startCluster(t, nodes, append(change, func(o *Options) { o.Functions = e.functions() })...)
	e.db = openClient(t, e.cluster.nodes())
	require.NoError(t, e.db.CreateKeyspace(e.ctx, "on", client.KeyspaceOptions{Group: client.GroupRule{Delimiter: '/', Depth: 1}}))
	require.NoError(t, e.db.CreateKeyspace(e.ctx, "out", client.KeyspaceOptions{}))
	e.on, e.out = e.db.Keyspace("on"), e.db.Keyspace("out")
	return e
}

func (e *eventsTest) functions() *udf.Registry {
	appendTo := func(tx udf.Tx, key []byte, text string) error {
		old, _, err := tx.Get(key)
		if err != nil {
			return err
		}
		return tx.Put(key, append(old, text...))
	}
	r, err := udf.NewRegistry(
		udf.ReadWrite("append", func(_ context.Context, tx udf.Tx, text string) (bool, error) {
			return true, appendTo(tx, tx.Call().Key, text)
		}),
		// "note" appends each value to the log of the key's group, and to the key in "out".
		udf.ReadWrite("note", func(_ context.Context, tx udf.Tx, c udf.Change) (bool, error) {
			if e.broken.Load() && strings.HasPrefix(string(c.Value), "bad") {
				return false, errors.New("broken")
			}
			text := string(c.Value)
			if c.Deleted {
				text = "-"
			}
			if c.Retried {
				text += "!"
			}
			group, _, _ := strings.Cut(string(c.Key), "/")
			return true, errors.Join(appendTo(tx, []byte(group+"/log"), text+" "), udf.Send(tx, "out", c.Key, "append", text+" "))
		}),
		udf.ReadWrite("copy", func(_ context.Context, tx udf.Tx, _ udf.Change) (bool, error) {
			value, _, err := tx.Get([]byte("a/read"))
			<-e.hasRead
			<-e.goOn
			return true, errors.Join(err, tx.Put([]byte("a/copy"), value))
		}),
		udf.ReadWrite("sizes", func(_ context.Context, tx udf.Tx, c udf.Change) (bool, error) {
			if !c.Retried {
				return false, errors.New("not yet")
			}
			return true, tx.Put(fmt.Appendf(nil, "a/%d", len(c.Value)), fmt.Appendf(nil, "%d %v", len(c.Previous), c.Truncated))
		}),
		udf.ReadWrite("stamp", func(_ context.Context, tx udf.Tx, c udf.Change) (bool, error) { return true, appendTo(tx, c.Key, "+") }),
		udf.ReadWrite("echo", func(_ context.Context, tx udf.Tx, c udf.Change) (bool, error) {
			return true, udf.Send(tx, "on", c.Key, "append", "+")
		}),
	)
	require.NoError(e, err)
	return r
}

func (e *eventsTest) put(key, value string) {
	e.Helper()
	_, err := e.on.Put(e.ctx, []byte(key), []byte(value))
	require.NoError(e, err)
}

func (e *eventsTest) split(key string) {
	e.Helper()
	_, err := e.on.Split(e.ctx, []byte(key))
	require.NoError(e, err)
}

func (e *eventsTest) value(ks *client.Keyspace, key string) string {
	item, err := ks.Get(e.ctx, []byte(key))
	if !errors.Is(err, client.ErrNotFound) {
		require.NoError(e, err)
	}
	return string(item.Value)
}

// becomes waits until a key has a value.
func (e *eventsTest) becomes(ks *client.Keyspace, key, want string) {
	e.Helper()
	var got string
	defer func() { require.Equal(e, want, got, key) }()
	eventually(e, key+" is "+want, func() bool { got = e.value(ks, key); return got == want })
}

// status waits until a job's status fits.
func (e *eventsTest) status(job *client.Job, what string, fits func(client.JobStatus) bool) (s client.JobStatus) {
	e.Helper()
	eventually(e, what, func() bool {
		var err error
		s, err = job.Status(e.ctx)
		require.NoError(e, err)
		return fits(s)
	})
	return s
}

func (e *eventsTest) caughtUp(job *client.Job) client.JobStatus {
	e.Helper()
	now := client.Timestamp(e.db.Token())
	return e.status(job, "the job has handled all changes", func(s client.JobStatus) bool { return s.Frontier >= now && s.Lag == 0 })
}

func (e *eventsTest) trigger(name string, t client.Trigger) *client.Job {
	e.Helper()
	job, err := e.db.CreateTrigger(e.ctx, name, t)
	require.NoError(e, err)
	return job
}

func (e *eventsTest) deadTasks() (tasks []client.TaskInfo) {
	for task, err := range e.on.Tasks(e.ctx, true) {
		require.NoError(e, err)
		tasks = append(tasks, task)
	}
	return tasks
}

// TestTriggerHandlesEachChangeOnceInOrder, while the range is split and its lease moves.
func TestTriggerHandlesEachChangeOnceInOrder(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		e := newEventsTest(t, 3)
		e.put("a/k", "before")
		job := e.trigger("notes", client.Trigger{On: e.on.All(), Run: "note"})
		want := ""
		for i := range 60 {
			for _, group := range []string{"a", "m", "z"} {
				e.put(group+"/k", strconv.Itoa(i))
			}
			want += strconv.Itoa(i) + " "
			switch i {
			case 15:
				e.split("m/")
			case 30:
				e.split("z/")
			case 45:
				ranges, err := e.on.Ranges(e.ctx)
				require.NoError(t, err)
				require.NoError(t, e.db.TransferRange(e.ctx, ranges[0].ID, ranges[0].Leaseholder%3+1))
			}
		}
		_, err := e.on.Delete(e.ctx, []byte("a/k"))
		require.NoError(t, err)
		s := e.caughtUp(job)
		require.Equal(t, client.JobTrigger, s.Kind)
		require.EqualValues(t, 181, s.Visited, "its own writes are no changes for it (Y6)")
		for key, want := range map[string]string{"a": want + "- ", "m": want, "z": want} {
			require.Equal(t, want, e.value(e.on, key+"/log"))
			e.becomes(e.out, key+"/k", want)
		}
	})
}

// TestTriggerFailures: a change that fails holds up the later ones, then becomes a dead task that can be retried (Y3).
func TestTriggerFailures(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		e := newEventsTest(t, 1)
		e.broken.Store(true)
		job := e.trigger("notes", client.Trigger{On: e.on.All(), Run: "note"})
		began := time.Now()
		for _, value := range []string{"1", "bad1", "bad2", "2"} {
			e.put("a/k", value)
		}
		s := e.status(job, "the trigger says what it waits for", func(s client.JobStatus) bool { return len(s.WaitsFor) > 0 })
		require.Contains(t, s.WaitsFor[0], "broken")
		require.Positive(t, s.Lag)
		require.Equal(t, "1 ", e.value(e.on, "a/log"))
		s = e.caughtUp(job)
		require.GreaterOrEqual(t, time.Since(began), 2*time.Second, "three attempts, a second apart")
		require.Equal(t, []uint64{4, 2, 2}, []uint64{s.Visited, s.Changed, s.Skipped})
		require.Equal(t, "1 2 ", e.value(e.on, "a/log"))

		dead := e.deadTasks()
		require.Len(t, dead, 2)
		e.broken.Store(false)
		retried, err := e.db.RetryTask(e.ctx, dead[0].ID)
		require.NoError(t, err)
		require.True(t, retried)
		eventually(t, "the task has run", func() bool { return strings.HasSuffix(e.value(e.on, "a/log"), "! ") })
		require.EqualValues(t, 4, e.caughtUp(job).Visited, "what the task writes is the trigger's own")
	})
}

// TestTriggerLoopsEnd: a trigger that feeds itself stops after 16 calls, whether it writes or sends (Y6).
func TestTriggerLoopsEnd(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		e := newEventsTest(t, 1)
		e.trigger("once", client.Trigger{On: e.on.Prefix([]byte("a/")), Run: "stamp"})
		e.trigger("again", client.Trigger{On: e.on.Prefix([]byte("b/")), Run: "stamp", Recursive: true})
		e.trigger("echo", client.Trigger{On: e.on.Prefix([]byte("c/")), Run: "echo"})
		for _, key := range []string{"a/k", "b/k", "c/k"} {
			e.put(key, "")
		}
		eventually(t, "both chains have ended", func() bool { return len(e.deadTasks()) == 2 })
		require.Equal(t, "+", e.value(e.on, "a/k"))
		require.Equal(t, strings.Repeat("+", 16), e.value(e.on, "b/k"))
		require.Equal(t, strings.Repeat("+", 8), e.value(e.on, "c/k"))
	})
}

// TestTriggerLife: existing records, a condition, a pause, and a name that is used again.
func TestTriggerLife(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		e := newEventsTest(t, 1)
		e.put("a/1", `{"n":1}`)
		e.put("a/2", `{"n":2}`)
		definition := client.Trigger{On: e.on.All(), Run: "note", Existing: true, Where: "n > 1"}
		job := e.trigger("notes", definition)
		e.becomes(e.on, "a/log", `{"n":2} `)
		e.trigger("notes", definition) // it is the same job
		_, err := e.db.CreateTrigger(e.ctx, "notes", client.Trigger{On: e.on.All(), Run: "note"})
		require.ErrorAs(t, err, new(*client.JobExistsError))

		require.NoError(t, job.Pause(e.ctx))
		e.put("a/2", `{"n":0}`)
		s, err := job.Status(e.ctx)
		require.NoError(t, err)
		require.Positive(t, s.Lag)
		require.EqualValues(t, 1, s.Visited)
		require.NoError(t, job.Resume(e.ctx))
		e.becomes(e.on, "a/log", `{"n":2} - `)

		require.NoError(t, job.Cancel(e.ctx))
		e.put("a/3", `{"n":3}`)
		job = e.trigger("notes", client.Trigger{On: e.on.All(), Run: "note"})
		e.put("a/4", "new")
		require.EqualValues(t, 1, e.caughtUp(job).Visited, "the new trigger does not go on where the old one stopped (R13)")
		all, err := e.db.Jobs(e.ctx)
		require.NoError(t, err)
		require.Len(t, all, 1)

		require.NoError(t, e.db.DropKeyspace(e.ctx, "on"))
		require.ErrorAs(t, job.Wait(e.ctx), new(*client.KeyspaceNotFoundError))
	})
}

// TestSchedule: each due time has one run, and a pause is made up for by one.
func TestSchedule(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		e := newEventsTest(t, 1)
		job, err := e.db.CreateSchedule(e.ctx, "tick", client.Schedule{Cron: "* * * * * *", Run: "append", Key: e.out.Key([]byte("k")), Argument: "x"})
		require.NoError(t, err)
		s := e.status(job, "two runs", func(s client.JobStatus) bool { return s.Visited >= 2 })
		require.Equal(t, s.Frontier.Time().Truncate(time.Second).Add(time.Second), s.Next)
		require.NoError(t, job.Pause(e.ctx))
		paused, err := job.Status(e.ctx)
		require.NoError(t, err)
		require.LessOrEqual(t, int64(paused.Visited), paused.Frontier.Time().Unix()-paused.Created.Unix())
		eventually(t, "three times are missed", func() bool { return time.Since(paused.Frontier.Time()) > 3*time.Second })
		resumed := time.Now()
		require.NoError(t, job.Resume(e.ctx))
		s = e.status(job, "another run", func(s client.JobStatus) bool { return s.Visited > paused.Visited })
		require.LessOrEqual(t, int64(s.Visited-paused.Visited), 1+s.Frontier.Time().Unix()-resumed.Unix())
		require.NoError(t, job.Cancel(e.ctx))
		s, err = job.Status(e.ctx)
		require.NoError(t, err)
		e.becomes(e.out, "k", strings.Repeat("x", int(s.Visited)))
	})
}

// results reads the results of windows by key.
func (e *eventsTest) results() map[string]map[string]any {
	out := make(map[string]map[string]any)
	for item, err := range e.out.Scan(e.ctx, e.out.All()) {
		require.NoError(e, err)
		var result map[string]any
		require.NoError(e, json.Unmarshal(item.Value, &result), "%s", item.Value)
		out[string(item.Key)] = result
	}
	return out
}

// TestWindowsByCommitTime: each result is put once, after its window, and has the puts of all ranges.
func TestWindowsByCommitTime(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		e := newEventsTest(t, 3)
		e.split("m/")
		e.split("y/") // an idle range must not hold up the results
		_, err := e.db.CreateWindow(e.ctx, "sales", client.Window{
			On: e.on.All(), Into: e.out, Size: 2 * time.Second, Slide: time.Second, Query: client.Query{GroupBy: []string{"shop"}, Aggregates: []string{"sum(n) as n"}},
		})
		require.NoError(t, err)
		w, err := e.out.Watch(e.ctx, e.out.All())
		require.NoError(t, err)
		defer w.Close()
		want := make(map[string]int)
		for i, began := 0, time.Now(); time.Since(began) < 2*time.Second; i++ {
			at, err := e.on.Put(e.ctx, fmt.Appendf(nil, "%c/k", "amp"[i%3]), fmt.Appendf(nil, `{"shop":"s%d","n":%d}`, i%2, i))
			require.NoError(t, err)
			for _, back := range []time.Duration{0, time.Second} {
				want[fmt.Sprintf("s%d/%s", i%2, at.Time().Add(-back).UTC().Format(time.RFC3339))] += i
			}
		}
		for c, err := range w.Changes() {
			require.NoError(t, err)
			var result struct {
				N   int
				End time.Time `json:"window_end"`
			}
			require.NoError(t, json.Unmarshal(c.Value, &result))
			require.Contains(t, want, string(c.Key))
			require.Equal(t, want[string(c.Key)], result.N, "%s", c.Key)
			require.False(t, c.Timestamp.Time().Before(result.End))
			delete(want, string(c.Key))
			if len(want) == 0 {
				break
			}
		}
	})
}

// TestWindowsByField: late puts correct a result until the lateness has passed, and are only counted afterwards (V4).
func TestWindowsByField(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		e := newEventsTest(t, 1)
		start := time.Now().UTC().Truncate(time.Hour).Add(-2 * time.Hour)
		record := func(at time.Time) string { return fmt.Sprintf(`{"at":%d,"n":1}`, at.UnixMilli()) }
		e.put("a/0", record(start))
		job, err := e.db.CreateWindow(e.ctx, "counts", client.Window{
			On: e.on.All(), Into: e.out, Size: time.Hour, Time: "at", Lateness: 24 * time.Hour, Existing: true, Query: client.Query{Where: "n > 0"},
		})
		require.NoError(t, err)
		key := start.Format(time.RFC3339)
		result := func(n int) string {
			return fmt.Sprintf(`{"window_start":%q,"window_end":%q,"count()":%d}`, key, start.Add(time.Hour).Format(time.RFC3339), n)
		}
		e.becomes(e.out, key, result(1))
		e.put("a/1", fmt.Sprintf(`{"at":%q,"n":1}`, start.Add(time.Minute).In(time.FixedZone("", 3600)).Format(time.RFC3339)))
		e.put("a/2", record(start.Add(-48*time.Hour)))
		e.put("a/3", record(start.Add(24*time.Hour)))
		e.put("a/4", `{"at":"yesterday","n":1}`)
		e.put("a/5", `{"n":0}`)
		e.put("a/6", record(start.AddDate(2, 0, 0))) // as 2026010215 is, if it is taken for seconds
		e.becomes(e.out, key, result(2))
		s := e.caughtUp(job)
		require.Equal(t, []uint64{6, 3, 2, 1}, []uint64{s.Visited, s.Changed, s.Skipped, s.Late})
		require.Len(t, e.results(), 1, "the window of tomorrow has no result yet")
	})
}

func TestWindowsReportWrongTypes(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		e := newEventsTest(t, 1)
		q := client.Query{Where: "n > 0", GroupBy: []string{"shop"}, Aggregates: []string{"sum(total)"}}
		job, err := e.db.CreateWindow(e.ctx, "sums", client.Window{On: e.on.All(), Into: e.out, Size: time.Hour, Query: q})
		require.NoError(t, err)
		e.put("a/0", `{"n":"1"}`)
		require.EqualValues(t, 1, e.caughtUp(job).Skipped)
		e.put("a/1", `{"n":1,"shop":[]}`)
		e.put("a/2", `{"n":1,"total":"5"}`)
		e.put("a/3", `{"n":1,"total":5}`)
		s := e.caughtUp(job)
		require.Equal(t, []uint64{3, 3, 3}, []uint64{s.Visited, s.Changed, s.Skipped})
		require.Len(t, s.SkippedKeys, 3)
		for i, reason := range []string{"float(n) reads it", "shop is an object or a list", "float(total) reads it"} {
			require.Contains(t, s.SkippedKeys[i].Reason, reason)
		}
	})
}

// TestAnOptimisticTriggerHoldsUpNobody: puts go on while its function runs, and one that changes what it has read makes it run
// again.
func TestAnOptimisticTriggerHoldsUpNobody(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		e := newEventsTest(t, 1)
		e.put("a/read", "old")
		job := e.trigger("copy", client.Trigger{On: e.on.Prefix([]byte("a/k")), Run: "copy", Optimistic: true})
		e.put("a/k", "")
		e.hasRead <- struct{}{}
		e.put("a/read", "new")
		e.goOn <- struct{}{}
		e.hasRead <- struct{}{}
		e.goOn <- struct{}{}
		require.EqualValues(t, 1, e.caughtUp(job).Visited)
		require.Equal(t, "new", e.value(e.on, "a/copy"))
	})
}

// TestADeadChangeKeepsItsValue: as JSON a large value did not fit into the task, so the retry got none, and succeeded.
func TestADeadChangeKeepsItsValue(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		e := newEventsTest(t, 1)
		e.put("a/k", "small")
		job := e.trigger("sizes", client.Trigger{On: e.on.Prefix([]byte("a/k")), Run: "sizes", Previous: true})
		for _, size := range []int{400 << 10, 512 << 10, 3} {
			e.put("a/k", strings.Repeat("v", size))
		}
		s := e.caughtUp(job)
		require.Contains(t, s.SkippedKeys[0].Reason, "not yet")
		for _, task := range e.deadTasks() {
			_, err := e.db.RetryTask(e.ctx, task.ID)
			require.NoError(t, err)
		}
		e.becomes(e.on, "a/409600", "5 false")
		e.becomes(e.on, "a/524288", "0 true")
		e.becomes(e.on, "a/3", "0 true")
	})
}

// A trigger is called for the expired records that its condition selects. One that exists without them stays as it is.
func TestATriggerForExpiries(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		e := newEventsTest(t, 1)
		asking := e.trigger("asking", client.Trigger{On: e.on.Prefix([]byte("a/k")), Run: "note", Where: `value != "x"`})
		e.trigger("other", client.Trigger{On: e.on.Prefix([]byte("b/k")), Run: "note", NoExpiries: true})
		other := e.trigger("other", client.Trigger{On: e.on.Prefix([]byte("b/k")), Run: "note"})
		for _, r := range [][2]string{{"b/k", "1"}, {"a/k1", "x"}, {"a/k2", "2"}} {
			_, err := e.on.Put(e.ctx, []byte(r[0]), []byte(r[1]), client.TTL(200*time.Millisecond))
			require.NoError(t, err)
		}
		e.becomes(e.on, "a/log", "2 - ")
		require.Contains(t, e.caughtUp(asking).Options, "expiries")
		e.caughtUp(other)
		require.Equal(t, "2 - ", e.value(e.on, "a/log"))
		require.Equal(t, "1 ", e.value(e.on, "b/log"))
	})
}
