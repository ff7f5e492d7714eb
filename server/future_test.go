//go:build integration

package server

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
)

// TestFutureTimestamps: a read at a timestamp that is further ahead than clocks may differ is refused at once,
// instead of at the caller's deadline. If the timestamp is only a little ahead, the read waits for it.
func TestFutureTimestamps(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(context.Background(), testTimeout)
		defer cancel()
		db := streamNode(t, keysOf)
		ks, want := loadRecords(t, db, client.KeyspaceOptions{}, 3)
		keys := client.NewRangeFunc[any, []string]("keys")
		reads := map[string]func(client.Timestamp) error{
			"get": func(at client.Timestamp) error {
				_, err := ks.Get(ctx, []byte(want[0]), client.AtTimestamp(at))
				return err
			},
			"scan": func(at client.Timestamp) error {
				for _, err := range ks.Scan(ctx, ks.All(), client.AtTimestamp(at)) {
					if err != nil {
						return err
					}
				}
				return nil
			},
			"run": func(at client.Timestamp) error {
				_, err := keys.Run(ctx, ks.All(), nil, client.AtTimestamp(at))
				return err
			},
			"hold": func(at client.Timestamp) error {
				snap, err := db.Snapshot(ctx, client.AtTimestamp(at), client.Hold(time.Minute))
				if err == nil {
					err = snap.Close()
				}
				return err
			},
		}
		now, err := ks.Put(ctx, []byte("now"), nil)
		require.NoError(t, err)
		for name, read := range reads {
			err := read(now.Add(time.Hour))
			var ahead *client.ClockOffsetError
			require.ErrorAs(t, err, &ahead, name)
			require.NotErrorIs(t, err, context.DeadlineExceeded, name)
			require.ErrorContains(t, err, "ahead of the node's clock, more than the 500ms by which clocks may differ", name)
		}
		now, err = ks.Put(ctx, []byte("now"), nil)
		require.NoError(t, err)
		for name, read := range reads {
			require.NoError(t, read(now.Add(300*time.Millisecond)), name)
		}
	})
}
