//go:build integration

package backup

import (
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/queue"
)

// Release fd907e0f reads the formats 1, 2 and 4. It would restore an inline job into a cluster that discards it.
func TestOnlyFilesWithInlineJobsAreRefusedByEarlierReleases(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		ctx := t.Context()
		db := startCluster(t, 1)
		r := openDir(t)
		refused := func(pattern string) (n int) {
			names, err := filepath.Glob(filepath.Join(r.name, pattern))
			require.NoError(t, err)
			require.NotEmpty(t, names)
			for _, name := range names {
				file, err := os.ReadFile(name)
				require.NoError(t, err)
				if file[versionAt] > formatWithStrictRules {
					n++
				}
			}
			return n
		}
		const data, segments = "*/*/data/[0-9]*", "*/log-*/*/*/*-after-*"

		newKeyspaces(t, db, "other")
		fill(t, db.Keyspace("other"), 10)
		require.NoError(t, queue.Create(ctx, db, "queues", "mail"))
		q, err := queue.Open(ctx, db, "queues", "mail", queue.Options{})
		require.NoError(t, err)
		defer q.Close()
		enqueue := func(size int) {
			_, err := q.Enqueue(ctx, make([]byte, size))
			require.NoError(t, err)
		}

		enqueue(1000)
		once(t, db, r, FollowOptions{})
		enqueue(1000)
		once(t, db, r, FollowOptions{})
		require.Zero(t, refused(data)+refused(segments))

		enqueue(10)
		withJob := stateOf(t, db, "queues")
		once(t, db, r, FollowOptions{})
		require.Equal(t, 1, refused(segments))
		withJob.requireIn(t, r)

		_, err = db.Keyspace("other").Put(ctx, []byte("k"), nil)
		require.NoError(t, err)
		once(t, db, r, FollowOptions{})
		require.Equal(t, 1, refused(segments))

		full, err := Create(ctx, db, r, CreateOptions{})
		require.NoError(t, err)
		require.Equal(t, 1, refused(data))
		require.Equal(t, withJob.records["queues"], saved(t, r, full.ID, "queues"))
	})
}
