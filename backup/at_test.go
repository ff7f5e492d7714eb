//go:build integration

package backup

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
)

// TestBackupAtAnEarlierTime: a keyspace that was created later is empty, and one that was replaced later is refused.
func TestBackupAtAnEarlierTime(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		ctx := t.Context()
		db := startCluster(t, 1)
		r := openDir(t)
		require.NoError(t, db.CreateKeyspace(ctx, "orders", client.KeyspaceOptions{}))
		fill(t, db.Keyspace("orders"), 10)
		then, err := db.Snapshot(ctx)
		require.NoError(t, err)
		time.Sleep(time.Second)
		fill(t, db.Keyspace("orders"), 30)
		require.NoError(t, db.CreateKeyspace(ctx, "later", client.KeyspaceOptions{}))
		fill(t, db.Keyspace("later"), 5)

		info, err := Create(ctx, db, r, CreateOptions{At: then.Timestamp()})
		require.NoError(t, err)
		require.Equal(t, then.Timestamp(), info.Timestamp)
		require.EqualValues(t, 10, info.Records)

		_, err = Restore(ctx, db, r, info.ID, RestoreOptions{Keyspaces: []string{"orders"}, Replace: true})
		require.NoError(t, err)
		_, err = Create(ctx, db, r, CreateOptions{At: then.Timestamp()})
		require.ErrorContains(t, err, `keyspace "orders" has been replaced or restored since then`)
		_, err = Create(ctx, db, r, CreateOptions{At: then.Timestamp().Add(time.Hour)})
		require.ErrorAs(t, err, new(*client.ClockOffsetError))

		places, err := r.places(ctx)
		require.NoError(t, err)
		require.Len(t, places, 1, "a refused backup leaves nothing")
		status, err := db.Status(ctx)
		require.NoError(t, err)
		require.Zero(t, status.Holds)
	})
}
