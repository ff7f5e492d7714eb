//go:build integration

package serving

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/locustest"
)

// TestAnHourBack reads deleted and expired records after an hour, a split and a restart, until the window is narrowed.
func TestAnHourBack(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := locustest.New(t, locustest.Nodes(1))
		ctx := t.Context()
		db := c.DB
		ks := c.Keyspace(t)
		write := func(key string, opts ...client.WriteOption) client.Timestamp {
			at, err := ks.Put(ctx, []byte(key), []byte("v"), opts...)
			require.NoError(t, err)
			return at
		}
		pass := func(minutes int) {
			for range minutes {
				time.Sleep(time.Minute)
				write("busy")
			}
		}
		keysAt := func(at client.Timestamp) (keys []string, _ error) {
			for item, err := range ks.Scan(ctx, ks.All(), client.AtTimestamp(at)) {
				if err != nil {
					return nil, err
				}
				keys = append(keys, string(item.Key))
			}
			return keys, nil
		}

		early := write("a")
		pass(12)
		_, err := keysAt(early)
		require.ErrorContains(t, err, `history expires after 10m ("locus retention DURATION" keeps more`)

		for _, wrong := range []time.Duration{0, -time.Hour, 9 * time.Minute, 25 * time.Hour} {
			require.ErrorContains(t, db.SetRetention(ctx, wrong), "between 10 minutes and 24 hours")
		}
		require.NoError(t, db.SetRetention(ctx, 2*time.Hour))
		_, err = keysAt(early)
		var gone *client.TimestampUnavailableError
		require.ErrorAs(t, err, &gone)
		_, err = keysAt(gone.Oldest)
		require.NoError(t, err, "the error names a time that can be read")

		write("short", client.TTL(time.Minute))
		then := write("z")
		_, err = ks.Delete(ctx, []byte("z"))
		require.NoError(t, err)
		pass(20)
		_, err = ks.Split(ctx, []byte("m"))
		require.NoError(t, err)
		require.NoError(t, c.Nodes[0].Restart(ctx))
		pass(40)
		status, err := db.Status(ctx)
		require.NoError(t, err)
		require.Equal(t, 2*time.Hour, status.Retention)
		keys, err := keysAt(then)
		require.NoError(t, err)
		require.Equal(t, []string{"a", "busy", "short", "z"}, keys)

		held, err := db.Snapshot(ctx, client.AtTimestamp(then), client.Hold(time.Hour))
		require.NoError(t, err)
		require.NoError(t, db.SetRetention(ctx, 10*time.Minute))
		pass(2)
		_, err = keysAt(then)
		require.NoError(t, err, "a hold outlasts the window")
		require.NoError(t, held.Close())
		pass(2)
		_, err = keysAt(then)
		require.ErrorAs(t, err, &gone)
	})
}
