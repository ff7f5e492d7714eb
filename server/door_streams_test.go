//go:build integration

package server

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/testutil/simnet"
)

// startView starts a call of the view endless, and returns the channel for its error.
func (d *localDoor) startView(ctx context.Context, t *testing.T) <-chan error {
	ended := make(chan error, 1)
	go func() {
		_, err := client.NewFunc[int, int]("endless").Call(ctx, d.ks.Home([]byte("k")), 0)
		ended <- err
	}()
	eventually(t, "the view runs", func() bool { return d.views.Load() == 1 })
	return ended
}

// Each revocation ends the stream while a call waits for the disk, so the client sends that call again.
func TestU10ADoorRepeatsAWriteOnItsNextStream(t *testing.T) {
	t.Parallel()
	withLocalDoor(t, func(t *testing.T, d *localDoor) {
		simnet.Of(t).Host(d.o.Data).SetSyncDelay(10 * time.Millisecond)
		spare := annsGrant(client.PermissionExecute, "endless")
		count, calls := client.NewFunc[int, int]("count"), 0

		for _, keyed := range []bool{false, true} {
			retries := d.ann.Stats().Retries
			changed := make(chan error, 1)
			go func() {
				_, revoked := d.root.Auth().Revoke(t.Context(), "ann", spare)
				_, granted := d.root.Auth().Grant(t.Context(), "ann", spare)
				changed <- errors.Join(revoked, granted)
			}()
			for len(changed) == 0 {
				calls++
				ctx := t.Context()
				if keyed {
					ctx = client.WithIdempotencyKey(ctx, fmt.Sprint(calls))
				}
				n, err := count.Call(ctx, d.ks.Key([]byte("k")), 0)
				require.NoError(t, err)
				require.Equal(t, calls, n)
			}
			require.NoError(t, <-changed)
			require.Greater(t, d.ann.Stats().Retries, retries)
		}
	})
}

// These contexts do not end with the user's permissions, as those of the doors' requests do, so only the stream
// protects.
func TestU10RevocationEndsTheStreamsOfADoor(t *testing.T) {
	t.Parallel()
	withLocalDoor(t, func(t *testing.T, d *localDoor) {
		ctx := t.Context()
		w, err := d.ks.Watch(ctx, d.ks.All())
		require.NoError(t, err)
		defer w.Close()
		go func() {
			time.Sleep(100 * time.Millisecond) // the request for changes waits on the node
			_, revoked := d.root.Auth().Revoke(ctx, "ann", annsGrant(client.PermissionRead, ""))
			_, put := d.root.Keyspace("default").Put(ctx, []byte("after"), nil)
			if revoked != nil || put != nil {
				t.Error(revoked, put)
			}
		}()
		for change, err := range w.Changes() {
			require.ErrorIs(t, err, client.ErrPermission, "%s", change.Key)
			break
		}
		time.Sleep(time.Second)
		_, err = d.ks.Get(ctx, []byte("after"))
		require.ErrorIs(t, err, client.ErrPermission)

		view := d.startView(ctx, t)
		_, err = d.root.Auth().RemoveUser(ctx, "ann")
		require.NoError(t, err)
		require.ErrorIs(t, <-view, client.ErrPermission)
		synctest.Wait()
		require.Zero(t, d.views.Load())

		_, _, err = doorAuthority{d.node}.openStream(ctx, "", nil)
		require.ErrorIs(t, err, client.ErrPermission, "without a delegation the stream would be an administrator's")
	})
}

func TestAViewThroughADoorCanBeStopped(t *testing.T) {
	t.Parallel()
	withLocalDoor(t, func(t *testing.T, d *localDoor) {
		// The first call waits for its stream to open, and the second is dispatched by its caller.
		for range 2 {
			ctx, cancel := context.WithCancel(t.Context())
			view := d.startView(ctx, t)
			cancel()
			require.ErrorIs(t, <-view, context.Canceled)
			synctest.Wait()
			require.Zero(t, d.views.Load())
		}

		view := d.startView(t.Context(), t)
		calls, err := d.root.Activities(t.Context(), client.ActivityFilter{Owner: "ann"})
		require.NoError(t, err)
		require.Len(t, calls.Activities, 1, "the call is listed, but not the door's stream")
		_, err = d.root.EndActivities(t.Context(), calls.Activities[0].ID)
		require.NoError(t, err)
		require.ErrorAs(t, <-view, new(*client.EndedError))

		view = d.startView(t.Context(), t)
		stopNode(t, d.node)
		require.ErrorIs(t, <-view, client.ErrClosed)
		require.Zero(t, d.views.Load())
		_, err = d.ks.Get(t.Context(), []byte("k"))
		require.ErrorIs(t, err, client.ErrClosed)
	})
}

// With a lease, the caller runs a WebAssembly view itself. Without one it waits for a quorum, and then for a worker.
func TestTheCallerOfADoorRunsItsView(t *testing.T) {
	t.Parallel()
	module, err := os.ReadFile("../udf/wasm/testdata/tickets_c.wasm")
	require.NoError(t, err)
	for _, reads := range []string{"lease", "index"} {
		synctest.Test(t, func(t *testing.T) {
			o := testOptions(t, t.TempDir())
			o.Reads = reads
			n := startNode(t, o)
			eventually(t, "it is ready", func() bool { return n.unready() == "" })
			db := doorClientOf(t, n, "")
			_, err := db.RegisterFunction(t.Context(), "read", module)
			require.NoError(t, err)
			const definition = `{"key":["tenant:string","seat:string"]}`
			code, body := request(t, n, http.MethodPut, "/v1/tables/box:seats", definition)
			require.Less(t, code, 300, body)

			ctx, waits := countWaits(t)
			for i := range 3 {
				row := fmt.Sprintf(`{"tenant":"a","seat":"1","n":%d}`, i)
				code, body := request(t, n, http.MethodPut, "/v1/tables/box:seats/records", row)
				require.Less(t, code, 300, body)
				synctest.Wait()
				waits.Store(0)
				read := client.NewFunc[string, string]("read", client.Raw)
				home := db.Keyspace("box").Home([]byte("a"))
				got, err := read.Call(ctx, home, `{"op":"table.get","table":"box:seats","key":["a","1"]}`)
				require.NoError(t, err)
				require.JSONEq(t, row, got)
			}
			if reads == "lease" {
				require.Zero(t, waits.Load())
			}
		})
	}
}
