package features

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/backup"
	"github.com/locuskv/locus/locustest"
)

func TestABackupIsRestoredToAnotherCluster(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		repo, err := backup.Open(t.TempDir(), backup.Options{})
		require.NoError(t, err)
		w.put("saved")
		info, err := backup.Create(w.ctx, w.DB, repo, backup.CreateOptions{Init: true})
		require.NoError(t, err)
		require.NoError(t, w.Close())
		_, err = repo.Verify(w.ctx, info.ID, backup.VerifyOptions{})
		require.NoError(t, err)

		other := locustest.New(t).DB
		_, err = backup.Restore(w.ctx, other, repo, info.ID, backup.RestoreOptions{})
		require.NoError(t, err)
		require.Equal(t, []string{"a=saved", "z=saved"}, w.records(other.Keyspace("data")))
	})
}
