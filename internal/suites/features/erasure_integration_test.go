//go:build integration

package features

import (
	"context"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/base/parallel"
	"github.com/locuskv/locus/locustest"
)

// requireObstacle waits for an obstacle that contains a text, checks that it lasts, and returns it.
func (w *world) requireObstacle(text string) string {
	w.t.Helper()
	w.awaitErasure(func(e client.Erasure) bool { return fulfilled(e) || len(e.Obstacles) > 0 })
	time.Sleep(4 * shortWindow)
	e := w.awaitErasure(func(client.Erasure) bool { return true })
	require.Len(w.t, e.Obstacles, 1)
	require.Contains(w.t, e.Obstacles[0], text)
	return e.Obstacles[0]
}

func TestAScheduledErasureOutlivesCrashesOfAllNodes(t *testing.T) {
	inErasableWorld(t, func(t *testing.T, w *world) {
		w.put(string(mark("old")))
		w.put(string(mark("live")))
		shortLived := client.WithIdempotencyKey(w.ctx, fmt.Sprintf("locus-until-%d-1", time.Now().Add(time.Second).UnixMilli()))
		ctx, cancel := context.WithTimeout(shortLived, time.Second)
		defer cancel()
		w.ok(client.NewFunc[string, string]("take").Call(ctx, w.DB.Keyspace("default").Home([]byte("taken")), "outcome"))
		w.requireMarks("old", "live", "outcome")
		w.ok(w.DB.EraseEvery(w.ctx, time.Hour))
		for _, phase := range []string{"starting", "retaining"} {
			w.awaitErasure(func(e client.Erasure) bool { return e.Phase == phase })
			for _, n := range w.Nodes {
				n.Crash()
			}
			require.NoError(t, parallel.All(len(w.Nodes), func(i int) error { return w.Nodes[i].Restart(w.ctx) }))
		}
		require.Equal(t, time.Hour, w.awaitErasure(fulfilled).Every)
		w.requireMarks("live")
	})
}

// The record of a job that deletes a prefix has that prefix, and would stay for a week.
func TestAnErasureRemovesFinishedJobs(t *testing.T) {
	inErasableWorld(t, func(t *testing.T, w *world) {
		w.ok(w.ks.Put(w.ctx, mark("customer"), nil))
		job, err := w.DB.DeleteSpan(w.ctx, w.ks.Prefix(mark("customer")))
		require.NoError(t, err)
		require.NoError(t, job.Wait(w.ctx))
		w.requireMarks("customer")
		w.ok(w.DB.Erase(w.ctx))
		w.awaitErasure(fulfilled)
		w.requireMarks()
	})
}

func TestAnErasureNamesAHold(t *testing.T) {
	inErasableWorld(t, func(t *testing.T, w *world) {
		w.put(string(mark("held")))
		w.ok(w.DB.Snapshot(w.ctx, client.Hold(time.Hour).Named("nightly")))
		time.Sleep(time.Second)
		w.put("")
		w.ok(w.DB.Erase(w.ctx))
		obstacle := w.requireObstacle(`the hold "nightly"`)
		w.requireMarks("held")
		w.ok(w.DB.EndActivities(w.ctx, regexp.MustCompile(`locus activity end ([^"]+)`).FindStringSubmatch(obstacle)[1]))
		w.awaitErasure(fulfilled)
		w.requireMarks()
	})
}

func TestC23AnErasureWaitsForAnAbsentNode(t *testing.T) {
	inErasableWorld(t, func(t *testing.T, w *world) {
		w.put(string(mark("old")))
		absent := w.Nodes[0]
		require.NoError(t, absent.Stop(w.ctx))
		w.put("")
		w.ok(w.DB.Erase(w.ctx))
		w.requireObstacle(absent.Addr() + " is absent")
		w.requireMarks("old")
		require.NoError(t, absent.Restart(w.ctx))
		w.awaitErasure(fulfilled)
		w.requireMarks()

		// A node that is replaced during an erasure does not have to return.
		w.put(string(mark("old")))
		w.put("")
		absent.Crash()
		w.ok(w.DB.Erase(w.ctx))
		w.ok(w.AddNode(w.ctx, locustest.Place{}))
		require.NoError(t, w.RemoveNode(w.ctx, absent))
		w.awaitErasure(fulfilled)
		w.requireMarks()
	})
}

func TestAnErasureRemovesFormerReplicas(t *testing.T) {
	inErasableWorld(t, func(t *testing.T, w *world) {
		w.put(string(mark("moved")))
		target, err := w.AddNode(w.ctx, locustest.Place{Zone: "new"})
		require.NoError(t, err)
		require.NoError(t, w.DB.AlterKeyspace(w.ctx, "data", client.KeyspaceChange{Replicas: 1, Zones: []string{"new"}}))
		for moved := false; !moved; time.Sleep(5 * time.Second) {
			ranges, err := w.ks.Ranges(w.ctx)
			require.NoError(t, err)
			moved = !slices.ContainsFunc(ranges, func(r client.RangeInfo) bool { return len(r.Replicas) > 1 || uint64(r.Leaseholder) != target.StoreID() })
		}
		w.ok(w.DB.Erase(w.ctx))
		w.awaitErasure(fulfilled)
		w.requireMarks("moved")
		for _, path := range w.marks()["moved"] {
			require.True(t, strings.HasPrefix(path, target.Options.Data), path)
		}
	})
}

// The manual recommends a merge for a deleted key that is the boundary of a range.
func TestAnErasureRemovesFormerBoundaries(t *testing.T) {
	inErasableWorld(t, func(t *testing.T, w *world) {
		w.ok(w.ks.Split(w.ctx, mark("boundary")))
		require.NoError(t, w.DB.CreateKeyspace(w.ctx, "dropped", client.KeyspaceOptions{SplitAt: [][]byte{mark("dropped")}}))
		w.requireMarks("boundary", "dropped")
		require.NoError(t, w.DB.DropKeyspace(w.ctx, "dropped"))
		time.Sleep(2 * shortWindow)
		ranges, err := w.ks.Ranges(w.ctx)
		require.NoError(t, err)
		require.NoError(t, w.DB.MergeRange(w.ctx, ranges[0].ID))
		time.Sleep(time.Minute) // the ranges of the dropped keyspace merge by themselves
		w.ok(w.DB.Erase(w.ctx))
		w.awaitErasure(fulfilled)
		w.requireMarks()
	})
}
