package features

import (
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/backup"
	"github.com/locuskv/locus/client"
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

func TestARestoreKeepsDataClosed(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		ctx, c := t.Context(), locustest.New(t, locustest.Permissions())
		c.Token(t, "bob", client.Grant{Permission: client.PermissionRead, Keyspace: "default", Prefix: []byte("public/")})
		_, err := c.DB.Keyspace("default").Put(ctx, []byte("public/a"), []byte("news"))
		require.NoError(t, err)
		repo, err := backup.Open(t.TempDir(), backup.Options{})
		require.NoError(t, err)
		_, err = backup.Create(ctx, c.DB, repo, backup.CreateOptions{Init: true})
		require.NoError(t, err)

		_, err = backup.Restore(ctx, locustest.New(t).DB, repo, "", backup.RestoreOptions{})
		require.ErrorIs(t, err, backup.ErrWidensAccess)

		other := locustest.New(t, locustest.Permissions())
		_, err = backup.Restore(ctx, other.DB, repo, "", backup.RestoreOptions{})
		require.NoError(t, err)
		bob := other.User(t, "bob").Keyspace("default")
		_, err = bob.Get(ctx, []byte("public/a"))
		require.NoError(t, err)
		_, err = bob.Get(ctx, []byte("salary/ann"))
		require.ErrorIs(t, err, client.ErrPermission)
	})
}
