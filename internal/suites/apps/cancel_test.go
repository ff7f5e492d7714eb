//go:build integration

package apps

import (
	"encoding/json"
	"fmt"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/backup"
	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/admin/appclient"
	"github.com/locuskv/locus/internal/structures/appfmt"
	"github.com/locuskv/locus/locustest"
	"github.com/locuskv/locus/tuple"
)

// cancelPlan lets a function make a later call of "own" that inserts a note, and returns the operation that cancels it.
func cancelPlan(t *testing.T, db *client.DB, function, delay string, note int) string {
	result := runtimeCall(t, db, function, runtimeLater(":own", delay, runtimeInsert(":notes", "acme", note)))
	var planned []struct{ ID string }
	require.NoError(t, json.Unmarshal([]byte(result), &planned))
	return fmt.Sprintf(`{"op":"call.cancel","id":%q}`, planned[0].ID)
}

const cancelNotes = `{"op":"table.count","table":":notes","equal":["acme"]}`

// requireNothingLeft checks that an app has neither tasks nor marks of cancellations.
func requireNothingLeft(t *testing.T, db *client.DB, app string) {
	t.Helper()
	ks := db.Keyspace(app)
	for task, err := range ks.Tasks(t.Context(), false) {
		require.NoError(t, err)
		require.Fail(t, "a task is left", "%+v", task)
	}
	for r, err := range ks.Scan(t.Context(), ks.All()) {
		require.NoError(t, err)
		require.NotContains(t, string(r.Key), string(appfmt.CancelMark(tuple.MustPack("acme"), nil)), "a mark is left")
	}
}

func TestCancelOfLaterCalls(t *testing.T) {
	inCluster(t, func(t *testing.T, c *locustest.Cluster) {
		deploy(t, c.DB, "shop", runtimeApp)
		runtimeSplit(t, c.DB)
		callers := []string{"shop:do", "shop:own"}
		for _, planner := range callers {
			for _, canceler := range callers {
				require.Equal(t, "[null]", runtimeCall(t, c.DB, canceler, cancelPlan(t, c.DB, planner, "1m", 1)))
			}
		}
		time.Sleep(5 * time.Second)
		requireNothingLeft(t, c.DB, "shop")

		// A transaction that fails cancels nothing, and a cancellation after the run does nothing.
		ran := cancelPlan(t, c.DB, "shop:do", "1m", 1)
		_, err := call(t, c.DB, "shop:do", runtimeOps(ran, `{"op":"table.count","table":":absent"}`))
		require.Error(t, err)
		time.Sleep(2 * time.Minute)
		runtimeCall(t, c.DB, "shop:own", ran)
		require.Equal(t, "[1]", runtimeCall(t, c.DB, "shop:own", cancelNotes))

		// This call fails, because its note exists.
		retrying := cancelPlan(t, c.DB, "shop:own", "0s", 1)
		time.Sleep(5 * time.Second)
		_, err = call(t, c.DB, "shop:own", strings.Replace(runtimeOps(retrying), "acme", "rival", 1))
		require.ErrorContains(t, err, "only the later calls of its own partition")
		runtimeCall(t, c.DB, "shop:own", retrying)
		time.Sleep(5 * time.Second)
		requireNothingLeft(t, c.DB, "shop")

		for _, id := range []string{"", "7", "!", strings.Repeat("A", 32), strings.Repeat("A", 40)} {
			_, err = call(t, c.DB, "shop:do", runtimeOps(fmt.Sprintf(`{"op":"call.cancel","id":%q}`, id)))
			require.ErrorContains(t, err, "is not the ID of a later call")
		}
	})
}

// Each call is canceled at about the time at which it runs. If its note is missing once the cancellation has
// returned, it must stay missing. A cancellation from another range returns while the mark is still locked.
func TestQ12CancelRacesWithTheRun(t *testing.T) {
	inCluster(t, func(t *testing.T, c *locustest.Cluster) {
		deploy(t, c.DB, "shop", runtimeApp)
		runtimeSplit(t, c.DB)
		for _, n := range c.Nodes {
			n.SetSyncDelay(2 * time.Millisecond)
		}
		callers := []string{"shop:do", "shop:own"}
		get := func(note int) string {
			return fmt.Sprintf(`{"op":"table.get","table":":notes","key":["acme",%d]}`, note)
		}

		found := make([]string, 96)
		var wg sync.WaitGroup
		for note := range found {
			wg.Go(func() {
				time.Sleep(time.Duration(note) * 300 * time.Millisecond)
				cancel := cancelPlan(t, c.DB, callers[note%2], "20ms", note)
				time.Sleep(time.Duration(note/4) * 10 * time.Millisecond)
				runtimeCall(t, c.DB, callers[note/2%2], cancel)
				found[note] = runtimeCall(t, c.DB, "shop:own", get(note))
			})
		}
		wg.Wait()
		time.Sleep(5 * time.Second)

		canceled := 0
		for note, then := range found {
			now := runtimeCall(t, c.DB, "shop:own", get(note))
			assert.Equal(t, then, now, "call %d ran after its cancellation", note)
			if now == "[null]" {
				canceled++
			}
		}
		t.Log(canceled, "calls were canceled in time")
		require.NotZero(t, canceled)
		require.Less(t, canceled, len(found))
		requireNothingLeft(t, c.DB, "shop")
	}, locustest.Nodes(3))
}

// The backup has a waiting call, and one whose cancellation has committed but may not have been delivered.
func TestCancelAfterARestore(t *testing.T) {
	inCluster(t, func(t *testing.T, c *locustest.Cluster) {
		ctx := t.Context()
		deploy(t, c.DB, "shop", runtimeApp)
		runtimeSplit(t, c.DB)
		waiting := cancelPlan(t, c.DB, "shop:do", "1h", 1)
		runtimeCall(t, c.DB, "shop:own", cancelPlan(t, c.DB, "shop:do", "1h", 2), runtimeInsert(":notes", "acme", 3))
		note, err := c.DB.Keyspace("shop").Get(ctx, tuple.MustPack("acme", "notes", 3))
		require.NoError(t, err)

		repo, err := backup.Open(filepath.Join(t.TempDir(), "backups"), backup.Options{})
		require.NoError(t, err)
		only := []string{"shop"}
		full, err := backup.Create(ctx, c.DB, repo, backup.CreateOptions{Init: true, Keyspaces: only, At: note.Timestamp})
		require.NoError(t, err)
		as := map[string]string{"shop": "copy"}
		_, err = backup.Restore(ctx, c.DB, repo, full.ID, backup.RestoreOptions{Keyspaces: only, As: as})
		require.NoError(t, err)
		_, err = appclient.Resume(ctx, c.DB, "copy")
		require.NoError(t, err)

		runtimeCall(t, c.DB, "copy:own", waiting)
		time.Sleep(10 * time.Second)
		requireNothingLeft(t, c.DB, "copy")
	})
}
