package features

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/backup"
)

func TestAContinuousBackupRestoresAMoment(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		repo, err := backup.Open(t.TempDir(), backup.Options{})
		require.NoError(t, err)
		w.put("early")
		require.NoError(t, backup.Follow(w.ctx, w.DB, repo, backup.FollowOptions{Init: true, Once: true}))
		w.put("wanted")
		moment, err := w.DB.Now(w.ctx)
		require.NoError(t, err)
		time.Sleep(time.Second)
		w.put("late")
		require.NoError(t, backup.Follow(w.ctx, w.DB, repo, backup.FollowOptions{Once: true}))

		_, err = backup.Restore(w.ctx, w.DB, repo, "", backup.RestoreOptions{At: moment, Keyspaces: []string{"data"}, Replace: true})
		require.NoError(t, err)
		require.Equal(t, []string{"a=wanted", "z=wanted"}, w.records(w.ks))
	})
}
