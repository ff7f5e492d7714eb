//go:build integration

package backup

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/admin/tableclient"
	"github.com/locuskv/locus/internal/protocol/rawclient"
	"github.com/locuskv/locus/locustest"
)

// requireNoneKept checks that the cluster soon forgets all dropped keyspaces.
func requireNoneKept(t *testing.T, db *client.DB) {
	t.Helper()
	time.Sleep(10 * time.Second)
	require.NoError(t, rawclient.Of(db).EachDropped(t.Context(), func(info client.KeyspaceInfo, _, _ uint64) { t.Errorf("%v is still kept", info) }))
}

// endHolds ends the holds of continuous backups, so that the last changes of dropped keyspaces are lost.
func endHolds(t *testing.T, db *client.DB) {
	t.Helper()
	status, err := db.Status(t.Context())
	require.NoError(t, err)
	for _, b := range status.Backups {
		_, err := db.EndActivities(t.Context(), b.ID)
		require.NoError(t, err)
	}
	requireNoneKept(t, db)
}

// The follower is stopped for longer than the retention window, while a name changes hands and a table is dropped.
func TestO22DroppedKeyspacesAreSaved(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, ctx := newTableCluster(t), t.Context()
		db, r := c.db, c.repo
		newKeyspaces(t, db, "orders")
		fill(t, db.Keyspace("orders"), 20)
		once(t, db, r, FollowOptions{})
		var states []state
		write := func(key string) {
			putText(t, db.Keyspace("orders"), key, "v")
			states = append(states, stateOf(t, db, "orders"))
		}
		c.write("last")
		write("original")
		require.NoError(t, tableclient.DropNamed(ctx, db, "box:*"))
		_, err := Restore(ctx, db, r, "", RestoreOptions{Keyspaces: []string{"orders"}, Replace: true})
		require.NoError(t, err)
		write("restored")
		require.NoError(t, db.DropKeyspace(ctx, "orders"))
		absent := stateOf(t, db).at
		time.Sleep(2 * time.Second)
		newKeyspaces(t, db, "orders", "brief")
		write("created again")
		putText(t, db.Keyspace("brief"), "k", "v")
		states = append(states, stateOf(t, db, "brief"))
		require.NoError(t, db.DropKeyspace(ctx, "brief"))
		time.Sleep(15 * time.Minute)

		once(t, db, r, FollowOptions{})
		for _, s := range states {
			s.requireIn(t, r)
		}
		_, err = r.OpenMoment(ctx, MomentOptions{At: absent, Keyspaces: []string{"orders"}})
		require.ErrorContains(t, err, `there was no keyspace "orders"`)
		intervals, err := r.Intervals(ctx)
		require.NoError(t, err)
		require.Len(t, intervals, 1)
		_, err = r.Verify(ctx, "", VerifyOptions{})
		require.NoError(t, err)
		requireNoneKept(t, db)
		_, err = Restore(ctx, db, r, "", RestoreOptions{At: states[0].at, Keyspaces: []string{"box"}})
		require.NoError(t, err)
		c.requireTable("box", "last")
	})
}

func TestO22ARunningFollowerSavesTheLastWrite(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		db, r := startCluster(t, 3), openDir(t)
		newKeyspaces(t, db, "orders")
		stop := following(t, db, r, FollowOptions{})
		time.Sleep(7 * time.Second)
		putText(t, db.Keyspace("orders"), "k", "v")
		last := stateOf(t, db, "orders")
		require.NoError(t, db.DropKeyspace(t.Context(), "orders"))
		requireNoneKept(t, db)
		stop()
		last.requireIn(t, r)
	})
}

func TestO22AnUnsavedDropIsNotCalledRestorable(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		db := startCluster(t, 1)
		r := openDir(t)
		ctx := t.Context()
		o := FollowOptions{Hold: time.Minute}
		newKeyspaces(t, db, "orders")
		before := once(t, db, r, o)
		lost := stateOf(t, db).at
		require.NoError(t, db.DropKeyspace(ctx, "orders"))
		time.Sleep(o.Hold)
		requireNoneKept(t, db)
		notes := ""
		o.Note = func(text string) { notes += text }
		after := once(t, db, r, o)
		require.Contains(t, notes, `the dropped keyspace "orders" can't be saved`)
		end := once(t, db, r, o)
		_, err := r.OpenMoment(ctx, MomentOptions{At: lost})
		require.ErrorContains(t, err, "restore it as of "+before.String())
		intervals, err := r.Intervals(ctx)
		require.NoError(t, err)
		require.Len(t, intervals, 2)
		require.Equal(t, []client.Timestamp{before, after, end}, []client.Timestamp{intervals[1].To, intervals[0].From, intervals[0].To})
	})
}

// Grants refer to names, so they must not open the history of an earlier keyspace with the name.
func TestO22OnlyAdministratorsReadDroppedKeyspaces(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, r := locustest.New(t, locustest.Permissions()), openDir(t)
		newKeyspaces(t, c.DB, "orders")
		stop := following(t, c.User(t, "reader", client.Grant{Permission: client.PermissionRead, Keyspace: "*"}), r, FollowOptions{})
		time.Sleep(7 * time.Second)
		require.NoError(t, c.DB.DropKeyspace(t.Context(), "orders"))
		requireNoneKept(t, c.DB)
		require.Contains(t, stop(), `the dropped keyspace "orders" can't be saved`)
		intervals, err := r.Intervals(t.Context())
		require.NoError(t, err)
		require.Len(t, intervals, 2)
	})
}

func TestO22ALostKeyspaceDoesNotStopTheBackupAfterItsDrop(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := locustest.New(t, locustest.Nodes(3))
		r := openDir(t)
		ctx := t.Context()
		require.NoError(t, c.DB.CreateKeyspace(ctx, "lost", client.KeyspaceOptions{Replicas: 1, Partition: client.PartitionHash, SplitInto: 6}))
		newKeyspaces(t, c.DB, "other")
		time.Sleep(time.Minute) // the replicas spread
		once(t, c.DB, r, FollowOptions{})
		c.Nodes[2].Crash()
		require.ErrorContains(t, c.DB.DropKeyspace(ctx, "lost"), "can still accept writes")
		putText(t, c.DB.Keyspace("other"), "k", "v")
		var notes string
		end := once(t, c.DB, r, FollowOptions{Note: func(text string) { notes += text }})
		require.Contains(t, notes, `the dropped keyspace "lost" can't be saved`)
		state{end, map[string]string{"other": scanned(t, c.DB.Keyspace("other"), end)}}.requireIn(t, r)
	})
}
