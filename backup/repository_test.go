//go:build integration

package backup

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/internal/base/vfs"
)

// TestUnmountedDisk: a repository is made only on request, and nothing is written where it was if its disk is not mounted.
// Otherwise the backups would fill the disk below, and be missing when the right one is back.
func TestUnmountedDisk(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		db, mount := startCluster(t, 1), filepath.Join(t.TempDir(), "my backups ü")
		r, err := Open(filepath.Join(mount, "locus"), Options{})
		require.NoError(t, err)
		_, err = Create(t.Context(), db, r, CreateOptions{Init: true})
		require.ErrorContains(t, err, "there is no directory "+mount+": mount its disk, or create it")
		unmounted := (*NoRepositoryError)(nil)
		for _, name := range []string{mount, r.name} { // the mount point exists when nothing is mounted
			require.NoError(t, os.MkdirAll(mount, 0o700))
			r.name, r.files = name, &directory{vfs.OS(), name}
			_, err = Create(t.Context(), db, r, CreateOptions{})
			require.ErrorAs(t, err, &unmounted)
			_, err = r.List(t.Context())
			require.ErrorAs(t, err, &unmounted)
			_, err = Create(t.Context(), db, r, CreateOptions{Init: true})
			require.NoError(t, err)
			_, err = Create(t.Context(), db, r, CreateOptions{Init: true})
			require.ErrorContains(t, err, "exists already")

			_, err = Create(t.Context(), db, r.with(func(file string) error {
				if strings.Contains(file, "/"+partFolder+"/") { // the disk is gone
					require.NoError(t, os.RemoveAll(mount))
					require.NoError(t, os.Mkdir(mount, 0o700))
				}
				return nil
			}), CreateOptions{})
			require.ErrorAs(t, err, &unmounted)
			_, err = r.files.List(t.Context(), thisCluster)
			require.ErrorAs(t, err, &unmounted)
			left, err := os.ReadDir(mount)
			require.NoError(t, err)
			require.Empty(t, left)
		}
	})
}

// An expiry rule removes the marker first, and leaves whole backups.
func TestLostMarker(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		db := startCluster(t, 1)
		r := openDir(t)
		ctx := t.Context()
		once(t, db, r, FollowOptions{})
		putText(t, db.Keyspace("default"), "k", "v")
		once(t, db, r, FollowOptions{})
		require.NoError(t, r.files.Remove(ctx, []string{markerName}))
		_, err := r.Verify(ctx, "", VerifyOptions{})
		require.NoError(t, err)
		_, err = Restore(ctx, db, r, "", RestoreOptions{As: map[string]string{"default": "copy"}})
		require.NoError(t, err)
		require.Equal(t, []string{"k=v"}, values(t, db.Keyspace("copy")))
		_, err = Create(ctx, db, r, CreateOptions{})
		require.ErrorContains(t, err, "has lost its file locus-backups")
		once(t, db, r, FollowOptions{Init: true})
	})
}

// TestDeletedWhileItIsMade: the backup does not count, and its process says so.
func TestDeletedWhileItIsMade(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		db, r := startCluster(t, 1), openDir(t)
		fill(t, db.Keyspace("default"), 10)
		kept, err := Create(t.Context(), db, r, CreateOptions{})
		require.NoError(t, err)
		id := ""
		_, err = Create(t.Context(), db, r.with(func(name string) error {
			if strings.HasSuffix(name, "/"+manifestName) {
				all, err := r.List(t.Context())
				require.NoError(t, err)
				id = all[slices.IndexFunc(all, func(i Info) bool { return !i.Complete })].ID
				return r.Delete(t.Context(), id)
			}
			return nil
		}), CreateOptions{})
		require.EqualError(t, err, fmt.Sprintf("backup %s is incomplete: it was deleted while it was being created", id))
		all, err := r.List(t.Context())
		require.NoError(t, err)
		require.Len(t, all, 2)
		_, err = r.Verify(t.Context(), id, VerifyOptions{})
		require.ErrorIs(t, err, errIncomplete)
		require.NoError(t, r.Delete(t.Context(), id))
		_, err = r.Verify(t.Context(), id, VerifyOptions{})
		missing := (*NotFoundError)(nil)
		require.ErrorAs(t, err, &missing)
		_, err = r.Verify(t.Context(), kept.ID, VerifyOptions{})
		require.NoError(t, err)
	})
}
