//go:build integration

package features

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/examples/functions"
	"github.com/locuskv/locus/internal/testutil/simnet"
	"github.com/locuskv/locus/locustest"
	"github.com/locuskv/locus/server"
	"github.com/locuskv/locus/udf"
)

// inIdleWorld runs a test on one node that is cheap to run for hours, and whose retention window is a minute.
func inIdleWorld(t *testing.T, test func(*world), more ...udf.Function) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := locustest.New(t, locustest.Functions(functions.All()...), locustest.Functions(more...),
			locustest.Configure(func(_ int, o *server.Options) { o.Retention = time.Minute }))
		w := &world{Cluster: c, t: t, ctx: simnet.Context(t), ks: c.DB.Keyspace("data")}
		require.NoError(t, c.DB.CreateKeyspace(w.ctx, "data", client.KeyspaceOptions{}))
		test(w)
	})
}

// overwriteSlowly writes six values in two hours, and restarts the node halfway.
func (w *world) overwriteSlowly() {
	for i := range 6 {
		w.put(fmt.Sprint(i))
		time.Sleep(20 * time.Minute)
		if i == 2 {
			require.NoError(w.t, w.Nodes[0].Restart(w.ctx))
		}
	}
}

// erasureWaitsFor begins an erasure, and checks that it names a reader as its obstacle.
func (w *world) erasureWaitsFor(reader string) {
	_, err := w.DB.Erase(w.ctx)
	require.NoError(w.t, err)
	time.Sleep(3 * time.Minute)
	status, err := w.DB.Status(w.ctx)
	require.NoError(w.t, err)
	require.Contains(w.t, strings.Join(status.Erasure.Obstacles, "\n"), reader)
}

// Rule Y4: no time limits how long a trigger can be paused.
func TestY4APausedTriggerLosesNothing(t *testing.T) {
	count := udf.ReadWrite("count", func(_ context.Context, tx udf.Tx, c udf.Change) (any, error) {
		return nil, udf.Send(tx, "default", c.Key, "counter", 1)
	})
	inIdleWorld(t, func(w *world) {
		job, err := w.DB.CreateTrigger(w.ctx, "tally", client.Trigger{On: w.ks.All(), Run: "count"})
		require.NoError(w.t, err)
		require.NoError(w.t, job.Pause(w.ctx))
		w.overwriteSlowly()
		w.erasureWaitsFor(`"tally"`)
		require.NoError(w.t, job.Resume(w.ctx))
		time.Sleep(failover)
		require.Equal(w.t, []string{"a=6", "z=6"}, w.records(w.DB.Keyspace("default")))
	}, count)
}

// Rule Y4: the position of a sink is held while no process runs it, and until its job ends.
func TestY4AStoppedSinkLosesNothing(t *testing.T) {
	inIdleWorld(t, func(w *world) {
		s, err := w.ks.OpenSink(w.ctx, "crm", w.ks.All(), client.SinkOptions{})
		require.NoError(w.t, err)
		_, _, err = s.Claim(w.ctx)
		require.NoError(w.t, err)
		watcher, err := w.ks.Watch(w.ctx, w.ks.All())
		require.NoError(w.t, err)
		_, err = s.Report(w.ctx, client.SinkReport{Position: watcher.Position()})
		require.NoError(w.t, err)
		watcher.Close()
		w.put("first")
		saved := client.Timestamp(w.DB.Token())
		w.overwriteSlowly()
		require.Equal(w.t, []string{"a=first", "z=first"}, w.records(w.ks, client.AtTimestamp(saved)))
		w.erasureWaitsFor(`"crm/`)

		require.NoError(w.t, w.DB.Job("crm").Cancel(w.ctx))
		time.Sleep(2 * time.Minute)
		status, err := w.DB.Status(w.ctx)
		require.NoError(w.t, err)
		require.Zero(w.t, status.Holds)
	})
}

// Rule Y4: a sink from before permissions has no owner, so several users can run it in turn. It keeps only the hold of
// the last one. Otherwise the other holds would keep all history until the job ends, although the sink is up to date.
func TestY4ASinkThatChangesHandsKeepsOneHold(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		ctx := simnet.Context(t)
		c := locustest.New(t, locustest.Permissions())

		// claim takes the sink over as another process would, and returns the function that saves the present position.
		claim := func(db *client.DB) (save func()) {
			ks := db.Keyspace("default")
			s, err := ks.OpenSink(ctx, "crm", ks.All(), client.SinkOptions{Lease: time.Second})
			require.NoError(t, err)
			_, status, err := s.Claim(ctx)
			require.NoError(t, err)
			require.True(t, status.Owner)
			return func() {
				watcher, err := ks.Watch(ctx, ks.All())
				require.NoError(t, err)
				defer watcher.Close()
				_, err = s.Report(ctx, client.SinkReport{Position: watcher.Position()})
				require.NoError(t, err)
			}
		}
		holders := func() (users []string) {
			time.Sleep(time.Minute)
			report, err := c.DB.Activities(ctx, client.ActivityFilter{Kind: client.ActivityHold})
			require.NoError(t, err)
			for _, hold := range report.Activities {
				users = append(users, hold.Owner)
			}
			return users
		}

		_, err := c.DB.Auth().Disable(ctx)
		require.NoError(t, err)
		claim(c.DB)()
		require.Len(t, holders(), 1)
		_, err = c.DB.Auth().Enable(ctx, locustest.Admin)
		require.NoError(t, err)

		ann := c.User(t, "ann", client.Grant{Permission: client.PermissionRead, Keyspace: "default"})
		claim(ann)()
		require.Equal(t, []string{"ann"}, holders())
		save := claim(c.DB)
		require.Equal(t, []string{"ann"}, holders(), "until the administrator's process has a hold")
		save()
		require.Equal(t, []string{locustest.Admin}, holders())
		claim(ann)()
		require.Equal(t, []string{"ann"}, holders())
	})
}

// Rule Y4: the position of a continuous backup has a deadline only if its user sets one.
func TestY4AStoppedBackupLosesNothing(t *testing.T) {
	inIdleWorld(t, func(w *world) {
		w.put("first")
		position := client.BackupPosition{Name: "offsite", From: client.Timestamp(w.DB.Token())}
		require.NoError(w.t, w.DB.AdvanceBackup(w.ctx, position, 0))
		w.overwriteSlowly()
		require.Equal(w.t, []string{"a=first", "z=first"}, w.records(w.ks, client.AtTimestamp(position.From)))
		w.erasureWaitsFor(`"offsite"`)

		require.NoError(w.t, w.DB.AdvanceBackup(w.ctx, position, time.Minute))
		time.Sleep(2 * time.Minute)
		status, err := w.DB.Status(w.ctx)
		require.NoError(w.t, err)
		require.True(w.t, status.Backups[0].Lapsed)
	})
}
