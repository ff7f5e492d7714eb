//go:build integration

package restoredjobs

import (
	"context"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/backup"
	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/record/keyrecord"
)

// follow makes a full backup, and then a continuous one until stop is called.
func (w *world) follow() (stop func()) {
	o := backup.FollowOptions{Init: true, Interval: time.Second, Once: true}
	require.NoError(w, backup.Follow(w.Context(), w.db, w.repo, o))
	ctx, cancel := context.WithCancel(w.Context())
	var following sync.WaitGroup
	o.Once = false
	following.Go(func() { assert.ErrorIs(w, backup.Follow(ctx, w.db, w.repo, o), context.Canceled) })
	return func() { time.Sleep(3 * time.Second); cancel(); following.Wait() }
}

func (w *world) now() client.Timestamp {
	s, err := w.db.Snapshot(w.Context())
	require.NoError(w, err)
	return s.Timestamp()
}

// TestY8ABacklogComesFromTheBackupAndTheLog: the log has no previous values, and some keys change only there.
func TestY8ABacklogComesFromTheBackupAndTheLog(t *testing.T) {
	inFakeTime(t, func(w *world, random *rand.Rand) {
		names := pausedLogs(w, random)
		w.write(random, 20, names...)
		stop := w.follow()
		w.write(random, 40, names...)
		at := w.now()
		w.resume(names...)
		stop()
		copied := newWorld(w.T)
		copied.restore(w, "", backup.RestoreOptions{At: at})
		copied.resume(names...)
		for _, name := range names {
			require.True(w, maps.Equal(w.content(name), copied.content(name)), name)
		}
	})
}

// TestY8TotalsAtRandomMoments: the keyspaces and their jobs are younger than the full backup, or older.
func TestY8TotalsAtRandomMoments(t *testing.T) {
	for name, younger := range map[string]bool{"younger": true, "older": false} {
		t.Run(name, func(t *testing.T) {
			inFakeTime(t, func(w *world, random *rand.Rand) {
				var stopFollowing func()
				if younger {
					stopFollowing = w.follow()
				}
				stop := loadTotals(w)
				time.Sleep(time.Second)
				if !younger {
					stopFollowing = w.follow()
				}
				var moments []client.Timestamp
				for range 3 {
					time.Sleep(time.Duration(random.IntN(2000)) * time.Millisecond)
					moments = append(moments, w.now())
				}
				stop()
				stopFollowing()
				for _, at := range moments {
					w.restore(w, "", backup.RestoreOptions{At: at, ResumeJobs: true})
					checkTotals(w, random)
				}
			})
		})
	}
}

// TestY8PartsAreMergedOnce restores each moment of the delivery of a message whose parts belong to two ranges.
func TestY8PartsAreMergedOnce(t *testing.T) {
	inFakeTime(t, func(w *world, _ *rand.Rand) {
		ks := w.keyspace("events")
		w.ok(w.db.CreateWindow(w.Context(), "window", client.Window{
			On: ks.All(), Size: 2 * time.Second, Into: w.keyspace("results"),
			Query: client.Query{GroupBy: []string{"shop"}, Aggregates: []string{"sum(n) as n"}},
		}))
		stop, began := w.follow(), w.now()
		w.ok(ks.Put(w.Context(), []byte("g1/a"), []byte(`{"shop":"a","n":1}`)))
		w.ok(ks.Put(w.Context(), []byte("g1/z"), []byte(`{"shop":"z","n":10}`)))
		stop()
		steps := slices.Concat(keyRecords(w, "events", keyrecord.Outbox, began), keyRecords(w, "results", keyrecord.Window, began))
		require.Len(w, steps, 8, "two messages and two windows come and go")
		for _, step := range steps {
			w.restore(w, "", backup.RestoreOptions{At: client.Timestamp(step.Timestamp), ResumeJobs: true})
			time.Sleep(3 * time.Second)
			total, _ := w.sums("results")
			require.EqualValues(w, 11, total)
		}
	})
}

func TestY8RecordsExpireOnceAtAnyMoment(t *testing.T) {
	inFakeTime(t, func(w *world, _ *rand.Rand) {
		sessions(w, 500)
		time.Sleep(1500 * time.Millisecond)
		stop := w.follow()
		var moments []client.Timestamp
		for range 3 {
			moments = append(moments, w.now())
			time.Sleep(700 * time.Millisecond)
		}
		stop()
		for _, at := range moments {
			w.restore(w, "", backup.RestoreOptions{At: at, ResumeJobs: true})
			checkSessions(w)
		}
	})
}

// TestAJobThatIsRestoredWhileTheLogRuns: the log has a restored keyspace only from its rename on, which is after the job's
// beginning.
func TestAJobThatIsRestoredWhileTheLogRuns(t *testing.T) {
	inFakeTime(t, func(w *world, random *rand.Rand) {
		w.trigger("total", client.Trigger{Run: "total", Previous: true})
		w.write(random, 10, "total")
		stop := w.follow()
		w.restore(w, "", backup.RestoreOptions{})
		time.Sleep(3 * time.Second) // the moments around a replacement can't be restored
		paused := w.now()
		w.resume("total")
		w.pause("total")
		w.write(random, 10, "total")
		resumed := w.now()
		stop()
		done, err := backup.Restore(w.Context(), w.db, w.repo, "", backup.RestoreOptions{At: paused, Replace: true, PauseJobs: true})
		require.NoError(w, err)
		require.Regexp(w, "the backup lacks changes", done.Jobs)
		w.restore(w, "", backup.RestoreOptions{At: resumed})
		w.resume("total")
		amounts, total := w.sums("total")
		require.Equal(w, amounts, total)
	})
}
