//go:build integration

package apps

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/backup"
	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/admin/appclient"
	"github.com/locuskv/locus/internal/admin/health"
	"github.com/locuskv/locus/internal/admin/tableclient"
	"github.com/locuskv/locus/internal/structures/tables"
	"github.com/locuskv/locus/internal/structures/txops"
	"github.com/locuskv/locus/locustest"
	"github.com/locuskv/locus/txn"
)

var replaceShop = backup.RestoreOptions{Keyspaces: []string{"shop"}, Replace: true, PauseJobs: true}

// deployWriter deploys an app whose procedure "mark" adds a row with the name of the code.
func deployWriter(t *testing.T, db *client.DB, code string) {
	const definition = `{"tables": [{"name": "marks", "key": ["code:string"]}],
		"functions": [{"name": "do"}, {"name": "mark"}]}`
	deploy(t, db, "shop", definition, `mark=[{"op":"table.put","table":":marks","record":{"code":"`+code+`"}}]`)
}

// A restore renames the keyspaces first and activates their code then. Without a fence, calls in between run the code
// of the replaced app on the restored rows.
func TestARestoreOverALiveAppRunsOnlyTheRestoredCode(t *testing.T) {
	inCluster(t, func(t *testing.T, c *locustest.Cluster) {
		ctx, db := t.Context(), c.DB
		deployWriter(t, db, "restored")
		repo, err := backup.Open(filepath.Join(t.TempDir(), "backups"), backup.Options{})
		require.NoError(t, err)
		full, err := backup.Create(ctx, db, repo, backup.CreateOptions{Init: true})
		require.NoError(t, err)
		deploy(t, db, "shop", `{"functions": [{"name": "extra"}]}`)
		deployWriter(t, db, "replaced")

		c.ClientLink(c.Nodes[0]).Delay(20 * time.Millisecond)
		calling, stop := context.WithCancel(ctx)
		var callers sync.WaitGroup
		for range 3 {
			callers.Go(func() {
				for calling.Err() == nil {
					_, _ = call(t, db, "shop:mark", "{}") // a call can fail while the keyspace is replaced
				}
			})
		}
		_, err = backup.Restore(ctx, db, repo, full.ID, replaceShop)
		time.Sleep(time.Second)
		stop()
		callers.Wait()
		require.NoError(t, err)

		marks, err := call(t, db, "shop:do", `{"ops": [{"op": "table.list", "table": ":marks"}]}`)
		require.NoError(t, err)
		require.Contains(t, marks, "restored")
		require.NotContains(t, marks, "replaced")
		record, err := appclient.Read(ctx, db, "shop")
		require.NoError(t, err)
		require.False(t, record.Restoring)
		_, err = call(t, db, "shop:extra", "{}")
		require.ErrorAs(t, err, new(*client.FunctionNotFoundError), "only the replaced app had this function")
	})
}

// Without the warnings, rows vanish although the code has no ttl, or stay although it has one.
func TestDeploySaysThatRowsKeepTheirExpiries(t *testing.T) {
	inCluster(t, func(t *testing.T, c *locustest.Cluster) {
		d := deployer{t, c.DB}
		withTTL := func(ttl string) string {
			return fmt.Sprint(d.must(`"required"`, `"ttl": "`+ttl+`", "required"`).Warnings)
		}
		d.must()
		require.Contains(t, withTTL("1m"), "seats do not expire until they are written again")
		require.NoError(t, d.insert(1))
		require.NoError(t, d.insert(2))
		require.Contains(t, withTTL("1h"), "seats keep their expiry times until they are written again")
		require.Contains(t, fmt.Sprint(d.must().Warnings), "seats keep their expiry times, also in an update")
		require.Empty(t, d.must().Warnings)

		put := txops.Op{Op: "table.put", Table: "shop:seats"}
		require.NoError(t, tableclient.WriteRecords(t.Context(), c.DB, put, []byte(`{"id": 1, "code": 1}`)))
		time.Sleep(2 * time.Minute)
		const byCode = `{"ops": [{"op": "table.list", "table": ":seats", "index": "code"}]}`
		rows, err := call(t, c.DB, "shop:do", byCode)
		require.NoError(t, err)
		require.Contains(t, rows, `"id":1`, "the advised put has removed the expiry")
		require.NotContains(t, rows, `"id":2`)
	})
}

// killAt deploys as a user, and disconnects before a step without giving up the lease. It calls last just before that.
func killAt(t *testing.T, c *locustest.Cluster, user, step string, last func(), edits ...string) {
	d := deployer{t, c.User(t, user, client.AppGrant(client.PermissionAdmin, "shop"))}
	_, err := d.try(appclient.Options{OnStep: func(next string) {
		if next == step {
			last()
			require.NoError(t, d.db.Close())
		}
	}}, edits...)
	require.ErrorContains(t, err, fmt.Sprintf("stopped at %q", step))
}

// beginMove commits only the first transaction of the partitioning of a table.
func beginMove(t *testing.T, db *client.DB, name string) {
	table, _ := tables.Open(name)
	run, interrupted := tableclient.Runner(db), errors.New("interrupted")
	once := run
	once.Transact = func(ctx context.Context, f func(txn.Tx) error) error {
		return errors.Join(run.Transact(ctx, f), interrupted)
	}
	require.ErrorIs(t, table.Partition(t.Context(), once), interrupted)
}

// A write waits for a move that is under way. Without a look at the deploy's heartbeat, it also waits out its timeout
// for a move that nobody continues, and the status calls the cluster healthy.
func TestAKilledMoveFailsWritesAndTheStatus(t *testing.T) {
	inCluster(t, func(t *testing.T, c *locustest.Cluster) {
		d := deployer{t, c.DB}
		partitioned := []string{`["code"]`, `["code"], "partition": "id"`}
		d.must()
		waited := make(chan error, 1)
		killAt(t, c, "ann", "partition table seats", func() {
			beginMove(t, c.DB, "shop:seats")
			go func() { waited <- d.insert(1) }()
			time.Sleep(10 * time.Second)
			require.Empty(t, waited, "the deploy is alive")
			requireAppHealth(t, c.DB, "", "")
		}, partitioned...)
		require.ErrorContains(t, <-waited, "run locus deploy again")

		began := time.Now()
		err := d.insert(2)
		require.Less(t, time.Since(began), time.Second)
		require.ErrorAs(t, err, new(*client.InvalidArgumentError))
		require.ErrorContains(t, err, "run locus deploy again")
		requireAppHealth(t, c.DB, "shop is unfinished",
			"table seats is read-only, schedule tick does not run")

		d.must(partitioned...)
		require.NoError(t, d.insert(2))
		requireAppHealth(t, c.DB, "", "")
	}, locustest.Permissions())
}

// Without the warning, a procedure that calls itself twice fills its range unnoticed. Canceling the tasks of one list
// does not end it, because those that run meanwhile create more.
func TestAProcedureThatMultipliesIsReportedAndEnded(t *testing.T) {
	inCluster(t, func(t *testing.T, c *locustest.Cluster) {
		const again = `{"op": "call.later", "function": ":split", "argument": {}}`
		ctx, db := t.Context(), c.DB
		deploy(t, db, "shop", `{"functions": [{"name": "do"}, {"name": "split"}]}`, "split=["+again+","+again+"]")
		const other = `{"op": "call.later", "function": ":do", "argument": {}, "delay": "1h"}`
		_, err := call(t, db, "shop:do", `{"ops": [`+other+`]}`)
		require.NoError(t, err)
		warnings := func() string {
			nodes, err := db.Nodes(ctx)
			require.NoError(t, err)
			return fmt.Sprint(health.Warnings(client.Status{}, nil, nodes))
		}

		c.Nodes[0].SetSyncDelay(50 * time.Millisecond) // otherwise the tasks take no time, and the clock stands still
		_, err = call(t, db, "shop:split", "{}")
		require.NoError(t, err)
		for began := time.Now(); warnings() == "[]" && time.Since(began) < 25*time.Second; {
			time.Sleep(time.Second)
		}
		require.Contains(t, warnings(), "locus task cancel --function shop:split")

		ks := db.Keyspace("shop")
		reader := c.User(t, "reader", client.AppGrant(client.PermissionRead, "shop")).Keyspace("shop")
		_, err = reader.CancelTasks(ctx, reader.All(), "shop:split")
		require.ErrorAs(t, err, new(*client.DeniedError))
		team := c.User(t, "team", client.AppGrant(client.PermissionAdmin, "shop")).Keyspace("shop")
		canceled, err := team.CancelTasks(ctx, team.All(), "shop:split")
		require.NoError(t, err)
		require.GreaterOrEqual(t, canceled, 1000)

		time.Sleep(20 * time.Second)
		var left []string
		for task, err := range ks.Tasks(ctx, false) {
			require.NoError(t, err)
			left = append(left, task.Function)
		}
		require.Equal(t, []string{"shop:do"}, left)
		require.Equal(t, "[]", warnings())
	}, locustest.Permissions())
}

// requireAppHealth checks a part of the warnings about apps and of the reason why they are not healthy. Empty means
// none.
func requireAppHealth(t *testing.T, db *client.DB, warning, missing string) {
	t.Helper()
	gotMissing, warnings := health.Apps(t.Context(), db)
	require.Contains(t, fmt.Sprint(warnings), warning)
	require.Equal(t, warning == "", len(warnings) == 0, warnings)
	require.Contains(t, gotMissing, missing)
	require.Equal(t, missing == "", gotMissing == "", gotMissing)
}

// Without the check, a schedule that a killed deploy has paused or canceled never runs again, in a healthy cluster.
func TestTheStatusSaysWhatAKilledDeployHasLeft(t *testing.T) {
	inCluster(t, func(t *testing.T, c *locustest.Cluster) {
		d := deployer{t, c.DB}
		d.must()
		for i, kill := range []struct {
			step, missing string
			edits         []string
		}{
			{"activate the functions", "", []string{"notes", "more"}},
			{`create schedule tick at "@hourly"`, "(schedule tick does not run)", []string{"@daily", "@hourly"}},
			{"activate the functions", "(schedule tick does not run)",
				[]string{`["code"]`, `["code"], "partition": "id"`}},
		} {
			killAt(t, c, fmt.Sprint("user", i), kill.step, func() {}, kill.edits...)
			time.Sleep(6 * time.Second)
			requireAppHealth(t, c.DB, "shop is unfinished", kill.missing)
			d.must()
			requireAppHealth(t, c.DB, "", "")
		}
	}, locustest.Permissions())
}

// A restore that is killed between the rename and the activation must not leave the replaced code running, or waiting
// for good.
func TestADeployEndsAKilledRestore(t *testing.T) {
	inCluster(t, func(t *testing.T, c *locustest.Cluster) {
		ctx, db := t.Context(), c.DB
		deployWriter(t, db, "restored")
		repo, err := backup.Open(filepath.Join(t.TempDir(), "backups"), backup.Options{})
		require.NoError(t, err)
		full, err := backup.Create(ctx, db, repo, backup.CreateOptions{Init: true})
		require.NoError(t, err)
		deployWriter(t, db, "replaced")
		before, err := db.Keyspace("shop").Info(ctx)
		require.NoError(t, err)

		c.ClientLink(c.Nodes[0]).Delay(20 * time.Millisecond)
		var killer sync.WaitGroup
		restoring, kill := context.WithCancel(ctx)
		killer.Go(func() {
			for restoring.Err() == nil {
				if k, _ := db.Keyspace("shop").Info(ctx); k.ID > before.ID {
					kill()
				}
			}
		})
		_, err = backup.Restore(restoring, db, repo, full.ID, replaceShop)
		kill()
		killer.Wait()
		require.Error(t, err)
		time.Sleep(10 * time.Second)

		requireAppHealth(t, db, "shop is unfinished", "calls wait for the restored code")

		// The record names the only module that may run. A deploy must not change that before its activation.
		restored, err := appclient.Read(ctx, db, "shop")
		require.NoError(t, err)
		const next = `{"tables": [{"name": "a", "key": ["n:string"]}, {"name": "b", "key": ["n:string"]}],
			"functions": [{"name": "do"}]}`
		deploying, stop := context.WithCancel(ctx)
		defer stop()
		_, err = appclient.Deploy(deploying, db, "shop", module(next), appclient.Options{OnStep: func(step string) {
			if step == "create table b" {
				stop()
			}
		}})
		require.ErrorContains(t, err, "create table b")
		record, err := appclient.Read(ctx, db, "shop")
		require.NoError(t, err)
		require.Equal(t, restored.Hash, record.Hash)

		_, err = call(t, db, "shop:mark", "{}")
		require.ErrorContains(t, err, "restore or deploy it again")
		deployWriter(t, db, "next")
		_, err = call(t, db, "shop:mark", "{}")
		require.NoError(t, err)
		requireAppHealth(t, db, "", "")
	})
}

// Without the omissions of its segments, a continuous backup that lacks an app's code is listed and verified as whole.
func TestAContinuousBackupNamesTheCodeThatItLacks(t *testing.T) {
	inCluster(t, func(t *testing.T, c *locustest.Cluster) {
		ctx := t.Context()
		reader := c.User(t, "reader", client.Grant{Permission: client.PermissionRead, Keyspace: "*"})
		repo, err := backup.Open(filepath.Join(t.TempDir(), "backups"), backup.Options{})
		require.NoError(t, err)
		once := backup.FollowOptions{Init: true, Once: true, Interval: time.Second}
		require.NoError(t, backup.Follow(ctx, reader, repo, once))
		deployWriter(t, c.DB, "first")
		require.NoError(t, backup.Follow(ctx, reader, repo, once))

		const omitted = "function of keyspace shop"
		verified, err := repo.Verify(ctx, "", backup.VerifyOptions{})
		require.NoError(t, err)
		require.Contains(t, fmt.Sprint(verified.Omitted), omitted)
		intervals, err := repo.Intervals(ctx)
		require.NoError(t, err)
		require.Contains(t, fmt.Sprint(intervals[0].Omitted), omitted)
	}, locustest.Permissions())
}

// The release dd860307 knows no apps, and saves their modules under the names of their functions. A restore that looks
// only for the present names leaves out the code and the triggers.
//
// The repository is from its "backup follow --once -k shop". The app has a row, the procedure "do" and the trigger
// "tally".
func TestAnAppIsRestoredFromAnEarlierFollower(t *testing.T) {
	inCluster(t, func(t *testing.T, c *locustest.Cluster) {
		repo, err := backup.Open("testdata/backup-dd860307", backup.Options{})
		require.NoError(t, err)
		done, err := backup.Restore(t.Context(), c.DB, repo, "", backup.RestoreOptions{Keyspaces: []string{"shop"}, PauseJobs: true})
		require.NoError(t, err)
		require.Empty(t, done.Omitted)
		require.Equal(t, []string{"shop:do", "shop:tally"}, done.Functions)
		require.Len(t, done.Jobs, 1)
		rows, err := call(t, c.DB, "shop:do", `{"ops": [{"op": "table.list", "table": ":seats"}]}`)
		require.NoError(t, err)
		require.Contains(t, rows, `"id":1`)
	})
}
