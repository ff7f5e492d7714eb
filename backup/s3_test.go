//go:build integration

package backup

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/backup/s3/s3test"
)

// TestBackupsInABucket makes, finds, resumes and deletes backups on a real server.
func TestBackupsInABucket(t *testing.T) {
	dir := s3test.Start(t)
	require.NoError(t, os.Mkdir(filepath.Join(dir, "backups"), 0o700))
	db := startCluster(t, 1)
	fill(t, db.Keyspace("default"), 1000)
	r, err := Open("s3://backups/my cluster", Options{})
	require.NoError(t, err)
	missing := (*NoRepositoryError)(nil)
	_, err = r.List(t.Context())
	require.ErrorAs(t, err, &missing)

	left := 3
	info, err := Create(t.Context(), db, r.with(func(string) error {
		left--
		if left < 0 {
			return errKilled
		}
		return nil
	}), CreateOptions{Init: true})
	require.ErrorIs(t, err, errKilled)
	done, err := Create(t.Context(), db, r, CreateOptions{Resume: info.ID})
	require.NoError(t, err)
	require.Equal(t, scanned(t, db.Keyspace("default"), info.Timestamp), saved(t, r, info.ID, "default"))
	all, err := r.List(t.Context())
	require.NoError(t, err)
	require.Equal(t, []Info{done}, all)
	_, err = r.Verify(t.Context(), info.ID, VerifyOptions{})
	require.NoError(t, err)

	newer, err := Create(t.Context(), db, r, CreateOptions{})
	require.NoError(t, err)
	deleted, err := r.Keep(t.Context(), newer, 1)
	require.NoError(t, err)
	require.Equal(t, []string{info.ID}, deleted)
	all, err = r.List(t.Context())
	require.NoError(t, err)
	require.Equal(t, []Info{newer}, all, "empty folders are no backups")
	_, err = r.Verify(t.Context(), info.ID, VerifyOptions{})
	deletedToo := (*NotFoundError)(nil)
	require.ErrorAs(t, err, &deletedToo)

	elsewhere, err := Open("s3://none", Options{})
	require.NoError(t, err)
	_, err = Create(t.Context(), db, elsewhere, CreateOptions{})
	require.ErrorContains(t, err, "has no bucket none: create it first")
}

// TestContinuousBackupInABucket follows a cluster to a real server, and restores a moment from there to another cluster.
func TestContinuousBackupInABucket(t *testing.T) {
	require.NoError(t, os.Mkdir(filepath.Join(s3test.Start(t), "backups"), 0o700))
	db, o := startCluster(t, 1), FollowOptions{FullEvery: time.Millisecond, Keep: 2}
	ks := db.Keyspace("default")
	fill(t, ks, 1000)
	r, err := Open("s3://backups/my cluster", Options{})
	require.NoError(t, err)
	once(t, db, r, FollowOptions{Init: true})
	pruned := stateOf(t, db)
	once(t, db, r, o)
	putText(t, ks, "k00001", "before the mistake")
	want, good := values(t, ks), stateOf(t, db, "default")
	putText(t, ks, "k00001", "the mistake")
	once(t, db, r, o)
	_, err = r.Verify(t.Context(), "", VerifyOptions{})
	require.NoError(t, err)
	good.requireIn(t, r)

	other := startCluster(t, 1)
	_, err = Restore(t.Context(), other, r, "", RestoreOptions{At: pruned.at})
	require.ErrorAs(t, err, new(*NotRestorableError))
	_, err = Restore(t.Context(), other, r, "", RestoreOptions{At: good.at})
	require.NoError(t, err)
	require.Equal(t, want, values(t, other.Keyspace("default")))
}
