//go:build integration

package backup

import (
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
)

// TestResumeAfterEachWrite: a backup whose process was killed before any write goes on from there, with the data of its
// first timestamp.
func TestResumeAfterEachWrite(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		db, r := startCluster(t, 1), openDir(t)
		ks := db.Keyspace("two")
		require.NoError(t, db.CreateKeyspace(t.Context(), "two", client.KeyspaceOptions{SplitAt: [][]byte{[]byte("k00050")}}))
		for writes := 1; ; writes++ {
			fill(t, ks, 100)
			left := writes
			info, err := Create(t.Context(), db, r.with(func(string) error {
				left--
				if left < 0 {
					return errKilled
				}
				return nil
			}), CreateOptions{Keyspaces: []string{"two"}})
			if err == nil {
				require.Equal(t, 6, writes) // a plan, two parts of two files, a manifest
				break
			}
			failed := (*IncompleteError)(nil)
			require.ErrorAs(t, err, &failed)
			require.True(t, failed.Resumable)
			want := scanned(t, ks, info.Timestamp)
			_, err = ks.Put(t.Context(), []byte("k00000"), []byte("later"))
			require.NoError(t, err)
			stored := 0
			done, err := Create(t.Context(), db, r.with(func(string) error { stored++; return nil }), CreateOptions{Resume: info.ID})
			require.NoError(t, err)
			status, err := db.Status(t.Context())
			require.NoError(t, err)
			require.Zero(t, status.Holds, "the hold of the killed process would keep old data for an hour")
			require.Equal(t, info.Timestamp, done.Timestamp)
			require.Equal(t, want, saved(t, r, info.ID, "two"))
			if writes == 5 {
				require.Equal(t, 1, stored, "only the manifest was missing")
			}
			_, err = Create(t.Context(), db, r, CreateOptions{Resume: info.ID})
			require.ErrorContains(t, err, "is complete")
		}
	})
}

// TestPausedProcessWakesUp: another process has resumed and completed its backup, and a keyspace was dropped by mistake. The
// first manifest counts, and the files that it describes are not replaced (rule O3). Otherwise the backup would lose the
// keyspace too.
func TestPausedProcessWakesUp(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		db, r := startCluster(t, 1), openDir(t)
		r.codec = newCodec(secret) // so that no two files are equal
		require.NoError(t, db.CreateKeyspace(t.Context(), "orders", client.KeyspaceOptions{}))
		fill(t, db.Keyspace("orders"), 100)
		paused := make(chan string)
		awake := make(chan struct{})
		once := sync.Once{}
		type result struct {
			info Info
			err  error
		}
		ended := make(chan result)
		go func() {
			info, err := Create(t.Context(), db, r.with(func(name string) error {
				if strings.Contains(name, "/"+dataFolder+"/") {
					once.Do(func() {
						paused <- strings.Split(name, "/")[1]
						<-awake
					})
				}
				return nil
			}), CreateOptions{})
			ended <- result{info, err}
		}()
		id := <-paused
		info, err := Create(t.Context(), db, r, CreateOptions{Resume: id})
		require.NoError(t, err)
		require.EqualValues(t, 100, info.Records)
		require.NoError(t, db.DropKeyspace(t.Context(), "orders"))
		close(awake)
		require.Equal(t, result{info, nil}, <-ended, "the backup is complete for both")
		again, err := r.Verify(t.Context(), id, VerifyOptions{})
		require.NoError(t, err)
		require.Equal(t, info, again)
	})
}

// TestHoldIsRenewed: a backup keeps its timestamp readable for longer than its first hold lasts.
func TestHoldIsRenewed(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		db, r := startCluster(t, 1), openDir(t)
		fill(t, db.Keyspace("default"), 10)
		short := usual
		short.hold, short.renew = time.Minute, 5*time.Second // an hour of fake time would take seconds
		holds := func() int {
			s, err := db.Status(t.Context())
			require.NoError(t, err)
			return int(s.Holds)
		}
		_, err := create(t.Context(), db, r.with(func(name string) error {
			if strings.Contains(name, "/"+dataFolder+"/") {
				_, err := db.Snapshot(t.Context(), client.Hold(short.hold)) // begins later, and is not renewed
				require.NoError(t, err)
				require.Eventually(t, func() bool { return holds() < 2 }, 2*short.hold, time.Second)
				require.Equal(t, 1, holds())
			}
			return nil
		}), CreateOptions{}, short)
		require.NoError(t, err)
		require.Zero(t, holds())
	})
}
