//go:build integration

package permissions

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/locustest"
	"github.com/locuskv/locus/server"
)

func backupsOf(t *testing.T, db *client.DB) []client.BackupStatus {
	t.Helper()
	s, err := db.Status(t.Context())
	require.NoError(t, err)
	require.Nil(t, s.LocalView)
	return s.Backups
}

func TestC17APositionKeepsHistoryAndOutlivesItsDeadline(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		ctx := t.Context()
		c := locustest.New(t, locustest.Configure(func(_ int, o *server.Options) { o.Retention = 4 * time.Second }))
		ks := c.DB.Keyspace("default")
		// write overwrites a key for some time, and returns a timestamp from the end of that time.
		write := func(d time.Duration) client.Timestamp {
			for end := time.Now().Add(d); time.Now().Before(end); time.Sleep(time.Second) {
				_, err := ks.Put(ctx, []byte("k"), []byte(time.Now().String()))
				require.NoError(t, err)
			}
			s, err := c.DB.Snapshot(ctx)
			require.NoError(t, err)
			return s.Timestamp()
		}
		read := func(at client.Timestamp) error {
			_, err := ks.Get(ctx, []byte("k"), client.AtTimestamp(at))
			return err
		}
		advance := func(from, restorable client.Timestamp) {
			require.NoError(t, c.DB.AdvanceBackup(ctx, client.BackupPosition{Name: "b", From: from, Restorable: restorable}, 2*time.Minute))
		}
		gone := new(*client.TimestampUnavailableError)

		first := write(time.Second)
		advance(first, 0)
		second := write(time.Minute)
		require.NoError(t, read(first))
		require.Zero(t, backupsOf(t, c.DB)[0].Restorable)

		advance(second, second)
		advance(first, first) // a slower process
		write(time.Minute)
		require.ErrorAs(t, read(first), gone)
		require.NoError(t, read(second))

		third := write(2 * time.Minute)
		require.ErrorAs(t, read(second), gone)
		s, err := c.DB.Status(ctx)
		require.NoError(t, err)
		require.Zero(t, s.Holds)
		require.Len(t, s.Backups, 1)
		require.Equal(t, client.BackupPosition{Name: "b", From: second, Restorable: second}, s.Backups[0].BackupPosition)
		require.InDelta(t, 180, s.Backups[0].Age.Seconds(), 10)
		require.True(t, s.Backups[0].Lapsed)

		advance(third, 0) // after a gap
		write(time.Minute)
		require.NoError(t, read(third))
		require.Equal(t, second, backupsOf(t, c.DB)[0].Restorable)
	})
}

func TestC17APositionBelongsToItsUser(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		ctx := t.Context()
		c := locustest.New(t, locustest.Permissions())
		ann, bob := c.User(t, "ann", grant("read", "default", "")), c.User(t, "bob", grant("read", "default", ""))
		s, err := ann.Snapshot(ctx)
		require.NoError(t, err)
		p := client.BackupPosition{Name: secret, From: s.Timestamp()}
		require.NoError(t, ann.AdvanceBackup(ctx, p, 24*time.Hour))
		require.ErrorAs(t, ann.AdvanceBackup(ctx, p, 25*time.Hour), new(*client.LimitError))
		require.ErrorAs(t, ann.AdvanceBackup(ctx, client.BackupPosition{Name: strings.Repeat("n", 257), From: 1}, time.Hour), new(*client.LimitError))
		require.ErrorContains(t, ann.AdvanceBackup(ctx, client.BackupPosition{Name: "n"}, time.Hour), "a timestamp")

		seen := backupsOf(t, bob)[0]
		require.Empty(t, seen.Name)
		ended, err := bob.EndActivities(ctx, seen.ID)
		require.NoError(t, err)
		require.Empty(t, ended.Ended)
		time.Sleep(time.Second)
		require.NoError(t, bob.AdvanceBackup(ctx, client.BackupPosition{Name: secret, From: p.From + 1}, time.Hour))
		_, err = ann.Snapshot(ctx, client.Hold(time.Minute).Named(secret)) // replaces no position
		require.NoError(t, err)

		c.Nodes[0].Crash()
		require.NoError(t, c.Nodes[0].Restart(ctx))
		require.Eventually(t, func() bool { s, err := ann.Status(ctx); return err == nil && s.LocalView == nil }, time.Minute, time.Second)
		require.Len(t, backupsOf(t, c.DB), 2)
		require.Equal(t, p, backupsOf(t, ann)[0].BackupPosition)
		ended, err = ann.EndActivities(ctx, seen.ID)
		require.NoError(t, err)
		require.Len(t, ended.Ended, 1)
		require.Len(t, backupsOf(t, c.DB), 1)
	})
}
