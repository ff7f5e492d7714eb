//go:build integration

package restoredjobs

import (
	"context"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/backup"
	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/locustest"
	"github.com/locuskv/locus/server"
)

var shortRetention = locustest.Configure(func(_ int, o *server.Options) { o.Retention = 20 * time.Second })

// staleBackup interrupts a backup while it reads the records of a trigger that lags. It returns the backup's id when the
// trigger has caught up, and the cluster has dropped the changes that the trigger had not handled at the backup's timestamp.
func staleBackup(w *world, random *rand.Rand) string {
	ks := w.trigger("orders", client.Trigger{Run: "total", Previous: true})
	w.pause("orders")
	w.write(random, 20, "orders")
	unhandled, err := ks.Put(w.Context(), []byte("g1/0"), []byte(`{"n":7}`))
	require.NoError(w, err)
	time.Sleep(10 * time.Second)
	w.write(random, 20, "orders")

	ctx, interrupt := context.WithCancel(w.Context())
	defer interrupt()
	info, err := backup.Create(ctx, w.db, w.repo, backup.CreateOptions{Init: true, Progress: func(done, _ int64) {
		if done > 0 {
			interrupt()
		}
	}})
	require.ErrorAs(w, err, new(*backup.IncompleteError))

	w.resume("orders")
	for range 3 {
		time.Sleep(time.Minute)
		w.write(random, 5, "orders") // an idle store discards no history
	}
	_, err = ks.Get(w.Context(), []byte("g1/0"), client.AtTimestamp(unhandled))
	require.ErrorAs(w, err, new(*client.TimestampUnavailableError))
	return info.ID
}

func TestAResumedBackupKeepsTheBacklog(t *testing.T) {
	inFakeTime(t, func(w *world, random *rand.Rand) {
		id := staleBackup(w, random)
		w.ok(backup.Create(w.Context(), w.db, w.repo, backup.CreateOptions{Resume: id}))
		w.restore(w, id, backup.RestoreOptions{})
		w.resume("orders")
		amounts, total := w.sums("orders")
		require.NotZero(w, total)
		require.Equal(w, amounts, total)
	}, shortRetention)
}

func TestABackupThatIsTooLateForTheBacklogFails(t *testing.T) {
	inFakeTime(t, func(w *world, random *rand.Rand) {
		id := staleBackup(w, random)
		records, err := filepath.Glob(filepath.Join(w.dir, "*", id, "parts", "pending-*"))
		require.NoError(w, err)
		require.Len(w, records, 1)
		require.NoError(w, os.Remove(records[0])) // as if the process had died before it saved the pending work

		_, err = backup.Create(w.Context(), w.db, w.repo, backup.CreateOptions{Resume: id})
		require.ErrorContains(w, err, "make a new one")
		var failed *backup.IncompleteError
		require.ErrorAs(w, err, &failed)
		require.False(w, failed.Resumable)
		w.restore(w, w.backup(), backup.RestoreOptions{})
	}, shortRetention)
}
