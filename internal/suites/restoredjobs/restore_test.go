//go:build integration

package restoredjobs

import (
	"bytes"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/backup"
	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/admin/feedread"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/record/keyrecord"
	"github.com/locuskv/locus/internal/testutil/simnet"
	"github.com/locuskv/locus/locustest"
	"github.com/locuskv/locus/server"
)

func inFakeTime(t *testing.T, f func(w *world, random *rand.Rand), options ...locustest.Option) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) { f(newWorld(t, options...), rand.New(rand.NewPCG(1, 2))) })
}

// pausedLogs creates a paused trigger of each kind, with a keyspace of its name. The last has got halfway through the
// existing records.
func pausedLogs(w *world, random *rand.Rand) (names []string) {
	triggers := map[string]client.Trigger{
		"plain":      {Run: "log"},
		"previous":   {Run: "log", Previous: true, Optimistic: true},
		"where":      {Run: "log", Where: "n > 50"},
		"where-prev": {Run: "log", Where: "n > 50", Previous: true},
	}
	names = slices.Sorted(maps.Keys(triggers))
	for _, name := range names {
		w.trigger(name, triggers[name])
	}
	existing := w.keyspace("existing")
	w.write(random, 60, append(names, "existing")...)
	w.pause(names...)
	w.failing.Store(true)
	w.ok(w.db.CreateTrigger(w.Context(), "existing", client.Trigger{On: existing.All(), Run: "log-values", Previous: true, Existing: true}))
	w.pause("existing")
	w.failing.Store(false)
	require.NotZero(w, w.status("existing").Lag)
	return append(names, "existing")
}

// TestY8ARestoredTriggerSeesWhatTheOriginalSees compares the digests of all calls. The second restore is from a backup of
// the first, whose backlog is untouched.
func TestY8ARestoredTriggerSeesWhatTheOriginalSees(t *testing.T) {
	inFakeTime(t, func(w *world, random *rand.Rand) {
		names := pausedLogs(w, random)
		w.write(random, 60, names...)
		for _, fill := range []string{"x", "y"} { // together they are too large for a key record
			w.ok(w.db.Keyspace("previous").Put(w.Context(), []byte("g1/large"), bytes.Repeat([]byte(fill), client.MaxValueLen)))
		}
		copied := newWorld(w.T)
		first := copied.restore(w, w.backup(), backup.RestoreOptions{ResumeJobs: true})
		second := copied.restore(copied, copied.backup(), backup.RestoreOptions{})
		for i, j := range first.Jobs {
			require.False(w, j.Resumed, "it was paused in the backup")
			require.NotZero(w, j.Backlog)
			require.Equal(w, j.Backlog, second.Jobs[i].Backlog)
		}
		w.resume(names...)
		copied.resume(names...)
		for _, name := range names {
			require.True(w, maps.Equal(w.content(name), copied.content(name)), name)
			require.Zero(w, backlogRecords(copied, name))
		}
	})
}

// keyRecords returns the versions of a keyspace's key records of one kind after a timestamp, or with 0 the current ones.
func keyRecords(w *world, keyspace string, kind keyrecord.Kind, after client.Timestamp) (found []*locuspb.Change) {
	ks := w.db.Keyspace(keyspace)
	info, err := ks.Info(w.Context())
	require.NoError(w, err)
	now, err := ks.Fresh(w.Context(), ks.All())
	require.NoError(w, err)
	r := feedread.Request{Span: keys.KeyspaceSpan(ids.KeyspaceID(info.ID)), From: hlc.Timestamp(after), To: hlc.Timestamp(now)}
	require.NoError(w, feedread.Records(w.Context(), w.db, r, func(c *locuspb.Change) error {
		if keyrecord.Kind(c.Key[0]) == kind {
			found = append(found, c)
		}
		return nil
	}))
	return found
}

func backlogRecords(w *world, keyspace string) int {
	return len(keyRecords(w, keyspace, keyrecord.Backlog, 0))
}

// totalJobs are the jobs of loadTotals.
var totalJobs = []string{"total", "send", "procedure", "window"}

// loadTotals creates jobs that keep totals in every way, and writes to their keyspaces and splits them until stop is called.
func loadTotals(w *world) (stop func()) {
	w.keyspace("totals")
	for _, name := range totalJobs[:3] {
		w.trigger(name, client.Trigger{Run: name, Previous: true})
		require.NoError(w, w.db.Job(name).SetRate(w.Context(), 60)) // it lags
	}
	events := w.keyspace("window")
	w.ok(w.db.CreateWindow(w.Context(), "window", client.Window{
		On: events.All(), Size: time.Second, Into: w.keyspace("results"), Query: client.Query{Aggregates: []string{"sum(n) as n"}},
	}))
	var stopped atomic.Bool
	var load sync.WaitGroup
	load.Go(func() {
		for i, random := 0, rand.New(rand.NewPCG(3, 4)); !stopped.Load(); i++ {
			w.write(random, 3, totalJobs[:3]...)
			w.ok(events.Put(w.Context(), fmt.Appendf(nil, "g%d/%d", i%10, i), fmt.Appendf(nil, `{"n":%d}`, i)))
			if i%40 == 20 && i < 160 {
				for _, name := range totalJobs {
					w.ok(w.db.Keyspace(name).Split(w.Context(), fmt.Appendf(nil, "g%d/", 2+i/40*2)))
				}
			}
			time.Sleep(30 * time.Millisecond)
		}
	})
	return func() { stopped.Store(true); load.Wait() }
}

// checkTotals writes some more, and compares the totals of loadTotals with their sources.
func checkTotals(w *world, random *rand.Rand) {
	w.Helper()
	w.write(random, 5, totalJobs[:3]...)
	w.ok(w.db.Keyspace("window").Put(w.Context(), []byte("g0/last"), []byte(`{"n":1}`)))
	w.settle(totalJobs...)
	time.Sleep(3 * time.Second) // for the last window
	amounts, total := w.sums("total")
	require.Equal(w, amounts, total)
	for _, name := range []string{"send", "procedure"} {
		amounts, _ = w.sums(name)
		require.Equal(w, strconv.FormatInt(amounts, 10), w.content("totals")[name], name)
	}
	amounts, _ = w.sums("window")
	total, _ = w.sums("results")
	require.Equal(w, amounts, total, "windows")
}

func TestY8TotalsEqualTheirSources(t *testing.T) {
	inFakeTime(t, func(w *world, random *rand.Rand) {
		stop := loadTotals(w)
		var backups []string
		for range 2 {
			time.Sleep(1300 * time.Millisecond)
			backups = append(backups, w.backup())
		}
		stop()
		for _, id := range backups {
			for _, j := range w.restore(w, id, backup.RestoreOptions{ResumeJobs: true}).Jobs {
				require.True(w, j.Resumed)
			}
			w.ok(w.db.Keyspace("total").Split(w.Context(), []byte("g1/"))) // while it has a backlog
			checkTotals(w, random)
		}
	}, locustest.Nodes(3))
}

// TestY8ABacklogHoldsTheWatermarkBack restores an open window, and a backlog for it that takes many steps.
func TestY8ABacklogHoldsTheWatermarkBack(t *testing.T) {
	inFakeTime(t, func(w *world, _ *rand.Rand) {
		ks := w.keyspace("events")
		w.ok(w.db.CreateWindow(w.Context(), "window", client.Window{
			On: ks.All(), Size: time.Minute, Into: w.keyspace("results"), Query: client.Query{Aggregates: []string{"sum(n) as n"}},
		}))
		fill(w, ks, "g1/a", 10)
		w.settle("window")
		w.pause("window")
		fill(w, ks, "g1/b", 3500)
		id := w.backup()
		time.Sleep(time.Minute)
		w.restore(w, id, backup.RestoreOptions{})
		require.NoError(w, w.db.Job("window").SetRate(w.Context(), 1))
		w.resume("window")
		time.Sleep(5 * time.Second)
		total, _ := w.sums("results")
		require.EqualValues(w, 3510, total)
		require.Zero(w, backlogRecords(w, "events"))
	})
}

func fill(w *world, ks *client.Keyspace, prefix string, n int, options ...client.WriteOption) {
	bulk := ks.BulkWriter(w.Context(), client.BulkOptions{})
	for i := range n {
		require.NoError(w, bulk.Put(fmt.Appendf(nil, "%s%d", prefix, i), []byte(`{"n":1}`), options...))
	}
	require.NoError(w, bulk.Close())
}

// sessions creates a trigger that counts the live records, of which one expires every 20 ms for some time.
func sessions(w *world, n int) {
	ks := w.trigger("sessions", client.Trigger{Run: "total", Previous: true, Expiries: true})
	for i := range n {
		w.ok(ks.Put(w.Context(), fmt.Appendf(nil, "g%d/%d", i%10, i), []byte(`{"n":1}`), client.TTL(time.Duration(i+1)*20*time.Millisecond)))
	}
	fill(w, ks, "g1/lasting", 3, client.TTL(time.Hour))
}

func checkSessions(w *world) {
	w.Helper()
	time.Sleep(15 * time.Second)
	live, counted := w.sums("sessions")
	require.Equal(w, []int64{3, 3}, []int64{live, counted})
}

// TestY8RecordsExpireOnce: records expire before, during and after both the backup and the restore.
func TestY8RecordsExpireOnce(t *testing.T) {
	inFakeTime(t, func(w *world, _ *rand.Rand) {
		sessions(w, 500)
		time.Sleep(1500 * time.Millisecond)
		id := w.backup()
		time.Sleep(time.Second)
		slowly := func(int64, int64) { time.Sleep(700 * time.Millisecond) }
		w.restore(w, id, backup.RestoreOptions{ResumeJobs: true, Checked: slowly})
		checkSessions(w)
	})
}

// TestY8ABacklogIsDiscarded also has the records of several jobs on one key.
func TestY8ABacklogIsDiscarded(t *testing.T) {
	inFakeTime(t, func(w *world, _ *rand.Rand) {
		ks, names := w.keyspace("orders"), []string{"canceled", "from-now", "existing", "continued"}
		for _, name := range names {
			w.ok(w.db.CreateTrigger(w.Context(), name, client.Trigger{On: ks.All(), Run: "send"}))
		}
		w.keyspace("totals")
		w.pause(names...)
		fill(w, ks, "g1/", 500)
		for range 1100 {
			w.ok(ks.Put(w.Context(), []byte("g1/hot"), nil))
		}
		w.restore(w, w.backup(), backup.RestoreOptions{})
		require.Equal(w, 4*1600, backlogRecords(w, "orders"))
		require.NoError(w, w.db.Job("canceled").Cancel(w.Context()))
		require.NoError(w, w.db.Job("from-now").Resume(w.Context(), client.FromNow()))
		require.NoError(w, w.db.Job("existing").Resume(w.Context(), client.FromExisting()))
		fill(w, w.db.Keyspace("orders"), "g7/", 1)
		w.resume(names[1:]...)
		for name, calls := range map[string]int{"from-now": 1, "existing": 502, "continued": 1601} {
			require.EqualValues(w, calls, w.status(name).Visited, name)
		}
		require.Eventually(w, func() bool { return backlogRecords(w, "orders") == 0 }, time.Minute, time.Second)
	})
}

// TestADeadChangeKeepsItsTrigger: otherwise the restored trigger would be called for what the retried call writes.
func TestADeadChangeKeepsItsTrigger(t *testing.T) {
	inFakeTime(t, func(w *world, _ *rand.Rand) {
		w.failing.Store(true)
		fill(w, w.trigger("orders", client.Trigger{Run: "log"}), "g3/", 1)
		time.Sleep(5 * time.Second)
		w.failing.Store(false)
		for range 2 {
			w.restore(w, w.backup(), backup.RestoreOptions{ResumeJobs: true})
		}
		for task, err := range w.db.Keyspace("orders").Tasks(w.Context(), true) {
			require.NoError(w, err)
			w.ok(w.db.RetryTask(w.Context(), task.ID))
		}
		time.Sleep(5 * time.Second)
		require.Equal(w, []string{"g3/0", "g3/0.log"}, slices.Sorted(maps.Keys(w.content("orders"))))
	})
}

func TestAScheduleMakesUpForMissedTimes(t *testing.T) {
	inFakeTime(t, func(w *world, _ *rand.Rand) {
		ks := w.keyspace("runs")
		fill(w, ks, "g1/", 1)
		w.ok(w.db.CreateSchedule(w.Context(), "tick", client.Schedule{Cron: "@every 20s", Run: "add", Key: ks.Key([]byte("n")), Argument: 1}))
		runsAfter := func(id string) string {
			w.restore(w, id, backup.RestoreOptions{ResumeJobs: true})
			time.Sleep(time.Second)
			return w.content("runs")["n"]
		}
		never := w.backup()
		time.Sleep(time.Until(time.Now().Truncate(20 * time.Second).Add(21 * time.Second)))
		require.Equal(w, "1", runsAfter(w.backup()), "its run is not repeated")
		require.Equal(w, "1", runsAfter(never), "it makes up for the run")
	})
}

func TestJobsThatCannotContinue(t *testing.T) {
	inFakeTime(t, func(w *world, _ *rand.Rand) {
		ks := w.trigger("orders", client.Trigger{Run: "log"})
		fill(w, ks, "g1/", 1)
		w.ok(w.db.CreateWindow(w.Context(), "window", client.Window{On: ks.All(), Size: time.Second, Into: w.keyspace("results")}))
		notes := func(o backup.RestoreOptions) string {
			o.Replace = true
			o.PauseJobs = true
			done, err := backup.Restore(w.Context(), w.db, w.repo, w.backup(), o)
			require.NoError(w, err)
			return fmt.Sprint(done.Jobs, done.Omitted)
		}
		require.Regexp(w, "keyspace orders is not restored.*trigger orders of keyspace orders: its keyspace is not", notes(backup.RestoreOptions{Keyspaces: []string{"results"}}))
		require.Regexp(w, "backlog twice.*keyspace results is not restored", notes(backup.RestoreOptions{Keyspaces: []string{"orders"}}))
		require.Regexp(w, "window .*it had not begun", notes(backup.RestoreOptions{}))
		require.ErrorContains(w, w.db.Job("window").Resume(w.Context()), "--from-now")
		_, err := w.db.CreateWindow(w.Context(), "window", client.Window{On: w.db.Keyspace("orders").All(), Size: time.Second, Into: w.db.Keyspace("results")})
		require.ErrorContains(w, err, "restored from a backup")
	})
}

func TestAJobThatHasLostChangesDoesNotContinue(t *testing.T) {
	var data string
	smallDisk := locustest.Configure(func(_ int, o *server.Options) {
		data = o.Data
		o.Retention, o.MinFreeBytes = time.Minute, 1<<20
	})
	inFakeTime(t, func(w *world, _ *rand.Rand) {
		ks := w.trigger("orders", client.Trigger{Run: "log"})
		w.pause("orders")
		fill(w, ks, "g2/", 1)
		simnet.Of(w.T).Host(data).SetFreeBytes(100 << 20)
		time.Sleep(10 * time.Second)
		for range 140 { // more than the smallest budget for unread changes, which is 64 MiB
			_, err := w.db.Keyspace("default").Put(w.Context(), []byte("k"), make([]byte, 512<<10))
			require.NoError(w, err)
			time.Sleep(100 * time.Millisecond)
		}
		time.Sleep(5 * time.Minute)
		fill(w, ks, "g2/", 1) // an idle store discards no history
		time.Sleep(5 * time.Minute)
		info, err := backup.Create(w.Context(), w.db, w.repo, backup.CreateOptions{Init: true})
		require.NoError(w, err)
		require.Regexp(w, "backlog orders of keyspace orders: .*cannot continue", info.Omitted)
		done, err := backup.Restore(w.Context(), w.db, w.repo, info.ID, backup.RestoreOptions{Replace: true, PauseJobs: true})
		require.NoError(w, err)
		require.Regexp(w, "the backup lacks changes", done.Jobs)
		require.ErrorContains(w, w.db.Job("orders").Resume(w.Context()), "--from-now")
	}, smallDisk)
}

// TestY8AnInterruptedRestoreLeavesTheChoice damages the full backup when only the backlog still needs it.
func TestY8AnInterruptedRestoreLeavesTheChoice(t *testing.T) {
	inFakeTime(t, func(w *world, _ *rand.Rand) {
		ks := w.trigger("orders", client.Trigger{Run: "log", Expiries: true})
		w.pause("orders")
		fill(w, ks, "g2/", 10)
		id := w.backup()
		files, err := filepath.Glob(filepath.Join(w.dir, "*", id, "data", "[^p]*"))
		require.NoError(w, err)
		require.Len(w, files, 1)
		done, err := backup.Restore(w.Context(), w.db, w.repo, id, backup.RestoreOptions{Replace: true, PauseJobs: true, Checked: func(done, total int64) {
			if done == total {
				_ = os.Remove(files[0]) // the report may be repeated
			}
		}})
		require.ErrorContains(w, err, "the records are restored")
		require.False(w, done.Jobs[0].Continues)
		require.ErrorContains(w, w.db.Job("orders").Resume(w.Context()), "--from-now")
		require.NoError(w, w.db.Job("orders").Resume(w.Context(), client.FromNow()))
		fill(w, w.db.Keyspace("orders"), "g7/", 1)
		w.settle("orders")
		require.EqualValues(w, 1, w.status("orders").Visited)
	})
}
