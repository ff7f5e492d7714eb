//go:build integration

package server

import (
	"context"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/protocol/version"
)

func zeroCounters(n int) map[string]string {
	out := make(map[string]string)
	for i := range n {
		out[counterKey(i)] = "0"
	}
	return out
}

func awaitStatus(t *testing.T, job *client.Job, what string, ok func(client.JobStatus) bool) (s client.JobStatus) {
	t.Helper()
	eventually(t, what, func() bool {
		var err error
		s, err = job.Status(t.Context())
		return err == nil && ok(s)
	})
	return s
}

// On a full disk a job that writes waits, and says why. One that deletes goes on, also if it is the cluster's first job, for
// which the keyspace of jobs has to be created.
func TestJobsOnAFullDisk(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var free atomic.Uint64
		free.Store(5000)
		o := testOptions(t, t.TempDir())
		o.supports, o.MinFreeBytes = version.Records, 1000
		o.fileSystem = func() (uint64, uint64, error) { return 10_000, free.Load(), nil }
		n := startNode(t, o)
		db, ctx := openClient(t, []*node{n}), t.Context()
		kept := jobKeyspaceOf(t, db, "kept", client.KeyspaceOptions{}, zeroCounters(20))
		deleted := jobKeyspaceOf(t, db, "deleted", client.KeyspaceOptions{}, zeroCounters(20))
		free.Store(999)
		eventually(t, "the driver knows of the full disk", func() bool { return len(n.cmap.NearlyFull()) == 1 })
		_, err := kept.Put(ctx, []byte("more"), nil)
		require.ErrorAs(t, err, new(*client.DiskFullError))

		succeeded(t)(db.DeleteSpan(ctx, deleted.All(), client.Where(`key != "n/000"`)))
		succeeded(t)(db.DeleteSpan(ctx, deleted.All()))
		require.Empty(t, valuesOf(t, deleted))

		add, err := countFunc.Apply(ctx, kept.All(), 1, client.MaxErrors(5), client.JobRate(10))
		require.NoError(t, err)
		expire, err := db.ExpireSpan(ctx, kept.All(), time.Hour)
		require.NoError(t, err)
		for _, job := range []*client.Job{add, expire} {
			s := awaitStatus(t, job, "the job says that it waits", func(s client.JobStatus) bool {
				return strings.Contains(strings.Join(s.WaitsFor, "\n"), "disk")
			})
			require.Equal(t, client.JobRunning, s.State)
			require.Zero(t, s.Visited)
		}
		require.NoError(t, expire.Cancel(ctx), "the record of a job can be changed")

		free.Store(5000)
		require.Empty(t, awaitStatus(t, add, "the job goes on", func(s client.JobStatus) bool { return s.Visited > 0 }).WaitsFor)
		status := succeeded(t)(add, nil)
		require.Equal(t, []uint64{20, 0}, []uint64{status.Changed, status.Skipped})
	})
}

// A job whose keyspace is dropped fails, whatever it does, and even if another keyspace gets the name.
func TestTheKeyspaceOfAJobIsDropped(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		db := openClient(t, []*node{newJobTest(t, 0).n})
		ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
		defer cancel()
		ks := jobKeyspaceOf(t, db, "gone", client.KeyspaceOptions{}, zeroCounters(200))
		slow := client.JobRate(1)
		adding, err := countFunc.Apply(ctx, ks.All(), 1, slow, client.MaxErrors(1000))
		require.NoError(t, err)
		deleting, err := db.DeleteSpan(ctx, ks.All(), slow)
		require.NoError(t, err)
		paused, err := countFunc.Apply(ctx, ks.All(), 1, slow)
		require.NoError(t, err)
		require.NoError(t, paused.Pause(ctx))
		require.NoError(t, db.DropKeyspace(ctx, "gone"))
		_, err = countFunc.Apply(ctx, ks.All(), 1)
		require.ErrorAs(t, err, new(*client.KeyspaceNotFoundError))
		other := jobKeyspaceOf(t, db, "gone", client.KeyspaceOptions{}, zeroCounters(3))
		require.NoError(t, paused.Resume(ctx))
		for _, job := range []*client.Job{adding, deleting, paused} {
			var failed *client.JobError
			require.ErrorAs(t, job.Wait(ctx), &failed)
			require.Equal(t, client.JobFailed, failed.State)
			var missing *client.KeyspaceNotFoundError
			require.ErrorAs(t, failed, &missing)
			require.Equal(t, "gone", missing.Name)
			status, err := job.Status(ctx)
			require.NoError(t, err)
			require.Contains(t, strings.Join(status.WaitsFor, "\n"), "the counts are unknown")
		}
		require.Equal(t, zeroCounters(3), valuesOf(t, other))
	})
}

// Rule J3: the counts of a job are deleted with its keyspace, and the job says so.
//
// *Breaks:* a paused job is canceled after the drop, finds no progress, and says for ever that it has changed nothing.
func TestJ3AJobThatIsCanceledAfterADrop(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		db, ctx := openClient(t, []*node{newJobTest(t, 0).n}), t.Context()
		ks := jobKeyspaceOf(t, db, "gone", client.KeyspaceOptions{}, map[string]string{"a": "0", "b": "broken"})
		job, err := countFunc.Apply(ctx, ks.All(), 1)
		require.NoError(t, err)
		require.ErrorAs(t, job.Wait(ctx), new(*client.JobError))
		require.NoError(t, db.DropKeyspace(ctx, "gone"))
		status := func() client.JobStatus {
			s, err := job.Status(ctx)
			require.NoError(t, err)
			return s
		}
		eventually(t, "the progress is not counted any more", func() bool { return status().Changed == 0 })
		require.NotEmpty(t, status().WaitsFor)
		require.NoError(t, job.Cancel(ctx))
		require.Equal(t, client.JobCanceled, status().State)
		require.Contains(t, strings.Join(status().WaitsFor, "\n"), "the counts are unknown")
	})
}

// While a member does not support version 2, a node that does begins no job and no task.
func TestNoJobBesideAnOldNode(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		o := testOptions(t, t.TempDir())
		o.supports = version.First
		o = testOptions(t, t.TempDir(), startNode(t, o).Addr())
		o.supports = version.Records
		db, ctx := openClient(t, []*node{startNode(t, o)}), t.Context()
		ks := db.Keyspace("default")
		_, apply := countFunc.Apply(ctx, ks.All(), 1)
		_, deleteSpan := db.DeleteSpan(ctx, ks.All(), client.Where("age > 1"))
		_, expireSpan := db.ExpireSpan(ctx, ks.All(), time.Hour)
		_, later := countFunc.Later(ctx, ks.Key([]byte("a")), 1)
		for _, err := range []error{apply, deleteSpan, expireSpan, later} {
			require.ErrorAs(t, err, new(*client.InvalidArgumentError))
			require.ErrorContains(t, err, "locus upgrade finish")
		}
	})
}

// Rule J3: while the ranges of a job are split on three nodes, its counts never fall, and never have a key twice.
func TestJ3CountsDuringSplits(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, 3, func(o *Options) { o.supports = version.Records })
		db := openClient(t, c.nodes())
		ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
		defer cancel()
		const counters = 300
		records := zeroCounters(counters)
		for i := 0; i < counters; i += 10 {
			records[counterKey(i)] = "broken"
		}
		ks := jobKeyspaceOf(t, db, "counters", client.KeyspaceOptions{}, records)
		job, err := countFunc.Apply(ctx, ks.All(), 1, client.JobRate(100), client.MaxErrors(counters/10))
		require.NoError(t, err)
		var splits errgroup.Group
		splits.Go(func() error {
			for i := range 15 {
				if _, err := ks.Split(ctx, []byte(counterKey((i*7%15)*20+5))); err != nil {
					return err
				}
			}
			return nil
		})
		var last client.JobStatus
		awaitStatus(t, job, "the job has succeeded", func(s client.JobStatus) bool {
			if len(s.WaitsFor) == 0 {
				require.GreaterOrEqual(t, s.Visited, last.Visited)
				require.LessOrEqual(t, s.Visited, uint64(counters))
				require.Equal(t, s.Visited, s.Changed+s.Skipped)
				require.Len(t, s.SkippedKeys, int(s.Skipped))
				last = s
			}
			return s.State == client.JobSucceeded
		})
		require.NoError(t, splits.Wait())
		require.Equal(t, []uint64{counters, counters / 10}, []uint64{last.Visited, last.Skipped})
	})
}
