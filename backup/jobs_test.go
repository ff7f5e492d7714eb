//go:build integration

package backup

import (
	"bytes"
	"context"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/locustest"
	"github.com/locuskv/locus/txn"
	"github.com/locuskv/locus/udf"
)

// jobCluster has the function "mark" for triggers, which appends "!" to a value, and "tick" for schedules.
func jobCluster(t *testing.T) *client.DB {
	return locustest.New(t, locustest.Functions(
		udf.ReadWrite("mark", func(_ context.Context, tx udf.Tx, c udf.Change) (any, error) {
			return nil, tx.Put(c.Key, []byte(string(c.Value)+"!"))
		}),
		udf.ReadWrite("tick", func(_ context.Context, tx udf.Tx, text string) (any, error) {
			return nil, tx.Put([]byte("clock"), []byte(text))
		}),
	)).DB
}

func putText(t *testing.T, ks *client.Keyspace, key, value string) {
	t.Helper()
	_, err := ks.Put(t.Context(), []byte(key), []byte(value))
	require.NoError(t, err)
}

func awaitText(t *testing.T, ks *client.Keyspace, key, want string) {
	t.Helper()
	require.Eventually(t, func() bool {
		item, err := ks.Get(t.Context(), []byte(key))
		return err == nil && string(item.Value) == want
	}, time.Minute, 10*time.Millisecond, "%s = %s", key, want)
}

func statusOf(t *testing.T, db *client.DB, id string) client.JobStatus {
	t.Helper()
	s, err := db.Job(id).Status(t.Context())
	require.NoError(t, err)
	return s
}

// backupWithJobs backs up a cluster whose keyspace "orders" has a task and a continuous job of each kind.
func backupWithJobs(t *testing.T) (*client.DB, *Repository) {
	db := jobCluster(t)
	r := openDir(t)
	ctx := t.Context()
	require.NoError(t, db.CreateKeyspace(ctx, "orders", client.KeyspaceOptions{SplitAt: [][]byte{[]byte("o/m")}}))
	require.NoError(t, db.CreateKeyspace(ctx, "sums", client.KeyspaceOptions{Partition: client.PartitionHash, SplitInto: 1}))
	ks, sums := db.Keyspace("orders"), db.Keyspace("sums")
	ok := func(_ any, err error) { t.Helper(); require.NoError(t, err) }
	putText(t, ks, "o/a", "old")
	ok(db.CreateTrigger(ctx, "trigger", client.Trigger{On: ks.Prefix([]byte("o/")), Run: "mark", Existing: true}))
	awaitText(t, ks, "o/a", "old!")
	ok(db.CreateSchedule(ctx, "schedule", client.Schedule{Cron: "@every 1s", Run: "tick", Key: sums.Key([]byte("clock")), Argument: "ran"}))
	ok(db.CreateWindow(ctx, "window", client.Window{On: ks.All(), Size: time.Second, Into: sums}))
	ok(ks.OpenSink(ctx, "crm", ks.All(), client.SinkOptions{}))
	ok(client.NewFunc[string, any]("tick").Later(ctx, ks.Key([]byte("clock")), "", client.Delay(time.Hour)))
	info, err := Create(ctx, db, r, CreateOptions{})
	require.NoError(t, err)
	require.Equal(t, []string{"schedule", "trigger", "window"}, info.Jobs)
	require.Regexp(t, "sink crm of keyspace orders", info.Omitted)
	return db, r
}

// restorePaused restores a backup, and checks that exactly the given jobs are back and have not run.
func restorePaused(t *testing.T, db *client.DB, r *Repository, o RestoreOptions, ids ...string) Restored {
	t.Helper()
	o.PauseJobs = !o.NoJobs
	done, err := Restore(t.Context(), db, r, "", o)
	require.NoError(t, err)
	require.Len(t, done.Jobs, len(ids), "%v", done.Omitted)
	for i, id := range ids {
		require.Equal(t, id, done.Jobs[i].ID)
		s := statusOf(t, db, id)
		require.Equal(t, client.JobPaused, s.State)
		require.Equal(t, done.Jobs[i].Keyspace, s.Keyspace)
		require.Zero(t, s.Visited)
		require.True(t, s.AwaitsResume)
	}
	return done
}

func TestO16JobsAreRestoredPaused(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		_, r := backupWithJobs(t)
		db, ctx := jobCluster(t), t.Context()
		require.NoError(t, db.CreateKeyspace(ctx, "shifts-the-ids", client.KeyspaceOptions{}))
		_, err := Restore(ctx, db, r, "", RestoreOptions{Progress: func(_, _ int64) { t.Error("records were written") }})
		require.ErrorIs(t, err, ErrJobsNeedChoice)
		done := restorePaused(t, db, r, RestoreOptions{}, "schedule", "trigger", "window")
		require.Regexp(t, "sink crm of keyspace orders", done.Omitted)
		ks, sums := db.Keyspace("orders"), db.Keyspace("sums")
		create := func() error {
			_, err := db.CreateTrigger(ctx, "trigger", client.Trigger{On: ks.Prefix([]byte("o/")), Run: "mark", Existing: true})
			return err
		}
		require.NoError(t, create())
		require.Equal(t, client.JobPaused, statusOf(t, db, "trigger").State)
		require.ErrorContains(t, db.Job("window").Resume(ctx, client.FromExisting()), "--from-now")
		for _, id := range []string{"window", "trigger"} {
			require.NoError(t, db.Job(id).Resume(ctx, client.FromNow()))
		}
		putText(t, ks, "o/b", "new")
		awaitText(t, ks, "o/b", "new!")
		require.EqualValues(t, 1, statusOf(t, db, "trigger").Visited, "the restored record is not marked again")
		require.NoError(t, db.Job("trigger").Pause(ctx))
		require.NoError(t, db.Job("trigger").Resume(ctx), "only the first resume needs a choice")
		putText(t, ks, "json", "{}")
		require.Eventually(t, func() bool { return statusOf(t, db, "window").Changed > 0 }, time.Minute, 50*time.Millisecond)
		require.Equal(t, "sums", statusOf(t, db, "window").Into)
		putText(t, sums, "clock", "")
		require.NoError(t, db.Job("schedule").Resume(ctx))
		awaitText(t, sums, "clock", "ran")
		for _, id := range []string{"schedule", "trigger"} {
			require.NoError(t, db.Job(id).Pause(ctx))
			require.False(t, statusOf(t, db, id).AwaitsResume, "a later pause is the user's own")
		}

		done = restorePaused(t, startCluster(t, 1), r, RestoreOptions{}, "window")
		require.Regexp(t, `trigger trigger of keyspace orders: the cluster has no function "mark"`, done.Omitted)
	})
}

func TestJobsOfReplacedAndRenamedKeyspaces(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		db, r := backupWithJobs(t)
		ctx := t.Context()
		for range 2 {
			done := restorePaused(t, db, r, RestoreOptions{Keyspaces: []string{"orders"}, As: map[string]string{"orders": "trial"}, Replace: true}, "trigger.trial")
			require.Regexp(t, "window window .* without sums", done.Omitted)
		}
		require.Equal(t, client.JobRunning, statusOf(t, db, "trigger").State)
		restorePaused(t, db, r, RestoreOptions{As: map[string]string{"orders": "a", "sums": "b"}}, "schedule.b", "trigger.a", "window.a")
		require.Equal(t, "b", statusOf(t, db, "window.a").Into)

		restorePaused(t, db, r, RestoreOptions{Keyspaces: []string{"sums"}, Replace: true}, "schedule", "window")
		restorePaused(t, db, r, RestoreOptions{Replace: true}, "schedule", "trigger", "window")
		putText(t, db.Keyspace("orders"), "o/z", "meanwhile")
		require.NoError(t, db.Job("trigger").Resume(ctx, client.FromExisting()))
		awaitText(t, db.Keyspace("orders"), "o/z", "meanwhile!")

		restorePaused(t, db, r, RestoreOptions{Replace: true, NoJobs: true})
		require.Equal(t, "clock", string(statusOf(t, db, "schedule").Start), "a definition outlasts its keyspace")
		require.Equal(t, "o/", string(statusOf(t, db, "trigger").Start))
		require.Equal(t, "sums", statusOf(t, db, "window").Into)
	})
}

// TestATrialGetsNoJobsWithProcedures: resumed on the copy, the trigger would count each record in the live keyspace again.
func TestATrialGetsNoJobsWithProcedures(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		db := locustest.New(t, locustest.Functions(udf.Procedure("count", func(_ context.Context, tx txn.Tx, _ udf.Change) (any, error) {
			return nil, tx.Add("orders", []byte("n"), 1)
		}, udf.Keyspaces("orders")))).DB
		r := openDir(t)
		ctx := t.Context()
		require.NoError(t, db.CreateKeyspace(ctx, "orders", client.KeyspaceOptions{}))
		_, err := db.CreateTrigger(ctx, "count", client.Trigger{On: db.Keyspace("orders").All(), Run: "count"})
		require.NoError(t, err)
		_, err = Create(ctx, db, r, CreateOptions{})
		require.NoError(t, err)
		done := restorePaused(t, db, r, RestoreOptions{Keyspaces: []string{"orders"}, As: map[string]string{"orders": "trial"}})
		require.Regexp(t, "would write to orders instead of trial", done.Omitted)
		restorePaused(t, db, r, RestoreOptions{Keyspaces: []string{"orders"}, Replace: true}, "count")
	})
}

func TestARefusedBackupLeavesNoHold(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := locustest.New(t, locustest.Permissions())
		_, err := Create(t.Context(), c.User(t, "nobody"), openDir(t), CreateOptions{Keyspaces: []string{"default"}})
		require.ErrorAs(t, err, new(*client.DeniedError))
		holds, err := c.DB.Activities(t.Context(), client.ActivityFilter{Kind: client.ActivityHold})
		require.NoError(t, err)
		require.Empty(t, holds.Activities)
	})
}

// TestStoredScheduleOfAWS: an expression that new schedules can't have is restored, and runs. Its keyspace is an empty
// "default", which a restore leaves alone.
func TestStoredScheduleOfAWS(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		db := jobCluster(t)
		r := openDir(t)
		ctx := t.Context()
		create := func(cron string) error {
			_, err := db.CreateSchedule(ctx, "s", client.Schedule{Cron: cron, Run: "tick", Key: db.Keyspace("default").Key([]byte("clock")), Argument: "ran"})
			return err
		}
		const aws, yearly = "* * * * ? *", "0 0 0 1 1 *"
		require.ErrorContains(t, create(aws), `write "* * * * *"`)
		require.NoError(t, create(yearly))
		all, err := db.JobDefinitions(ctx)
		require.NoError(t, err)
		require.NoError(t, db.Job("s").Cancel(ctx))
		all[0].Work = bytes.Replace(all[0].Work, []byte(yearly), []byte(aws), 1)
		_, err = db.RestoreJob(ctx, all[0])
		require.NoError(t, err)
		_, err = Create(ctx, db, r, CreateOptions{})
		require.NoError(t, err)

		db = jobCluster(t)
		require.Regexp(t, "already paused", restorePaused(t, db, r, RestoreOptions{}, "s").Jobs[0].Notes)
		require.NoError(t, db.Job("s").Resume(ctx))
		awaitText(t, db.Keyspace("default"), "clock", "ran")
		require.NoError(t, create(aws), "a program may create it at each start")
	})
}

// TestFunctionVersionsOfRestoredJobs: the same module has different numbers in two clusters.
func TestFunctionVersionsOfRestoredJobs(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		db := startCluster(t, 1)
		r := openDir(t)
		ctx := t.Context()
		module, err := os.ReadFile("../examples/guests/c/transfer.wasm")
		require.NoError(t, err)
		require.NoError(t, db.CreateKeyspace(ctx, "k", client.KeyspaceOptions{}))
		for _, id := range []string{"first", "second"} {
			module = append(module, 0, 3, 1, 'x', 0) // a custom section changes the hash
			f, err := db.RegisterFunction(ctx, "f", module)
			require.NoError(t, err)
			codec := map[string]client.Codec{"raw": client.Raw, "json": client.JSON}[f.Codec]
			_, err = db.CreateSchedule(ctx, id, client.Schedule{Cron: "@yearly", Run: "f", Version: f.Version, Key: db.Keyspace("k").Key([]byte("a")), Argument: "", Codec: codec})
			require.NoError(t, err)
		}
		_, err = Create(ctx, db, r, CreateOptions{})
		require.NoError(t, err)
		restorePaused(t, db, r, RestoreOptions{Replace: true}, "first", "second")
		require.EqualValues(t, 1, statusOf(t, db, "first").Version)

		db = startCluster(t, 1)
		done := restorePaused(t, db, r, RestoreOptions{}, "first", "second")
		require.Regexp(t, "uses the active version", done.Jobs[0].Notes)
		require.Empty(t, done.Jobs[1].Notes)
		require.EqualValues(t, 1, statusOf(t, db, "second").Version)
	})
}

func TestRestoredJobsKeepTheirOwners(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		idle := udf.ReadWrite("idle", func(context.Context, udf.Tx, any) (any, error) { return nil, nil })
		c := locustest.New(t, locustest.Permissions(), locustest.Functions(idle))
		r := openDir(t)
		ctx := t.Context()
		users := make(map[string]*client.DB)
		for _, name := range []string{"ann", "bob"} {
			require.NoError(t, c.DB.CreateKeyspace(ctx, name, client.KeyspaceOptions{}))
			db := c.User(t, name, client.Grant{Permission: client.PermissionExecute, Function: "idle", Keyspace: name})
			_, err := db.CreateSchedule(ctx, "nightly", client.Schedule{Cron: "@daily", Run: "idle", Key: db.Keyspace(name).Key([]byte("n"))})
			require.NoError(t, err)
			users[name] = db
		}
		_, err := Create(ctx, c.DB, r, CreateOptions{})
		require.NoError(t, err)
		done, err := Restore(ctx, c.DB, r, "", RestoreOptions{Replace: true, PauseJobs: true})
		require.NoError(t, err)
		require.Len(t, done.Jobs, 2, "%v", done.Omitted)
		for _, j := range done.Jobs {
			s := statusOf(t, c.DB, j.ID)
			require.Equal(t, []string{j.Keyspace, j.Keyspace, "paused"}, []string{j.Owner, s.Owner, string(s.State)})
			require.NoError(t, users[j.Owner].Job("nightly").Resume(ctx))
		}
	})
}
