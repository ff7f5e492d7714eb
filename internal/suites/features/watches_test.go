package features

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
)

func TestAWatchDeliversEachChangeOnceAcrossACrash(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		watcher, err := w.ks.Watch(w.ctx, w.ks.All())
		require.NoError(t, err)
		defer watcher.Close()
		w.put("1")
		w.crashLeaseholder()
		w.put("2")

		got := map[string]string{}
		for change, err := range watcher.Changes() {
			require.NoError(t, err)
			got[string(change.Key)] += string(change.Value)
			if len(got["a"]) >= 2 && len(got["z"]) >= 2 {
				break
			}
		}
		require.Equal(t, map[string]string{"a": "12", "z": "12"}, got)
	})
}

// A copy that a watch maintains must lose its expired records. A position keeps the setting of its watch, so those of
// earlier releases, which have the format of a watch without expiries, keep their meaning.
func TestAWatchDeliversExpiriesByDefault(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		watch := func(options ...client.WatchOption) *client.Watcher {
			watcher, err := w.ks.Watch(w.ctx, w.ks.Prefix([]byte("a")), options...)
			require.NoError(t, err)
			t.Cleanup(func() { watcher.Close() })
			return watcher
		}
		fresh, without := watch(), watch(client.NoExpiries())
		added := watch(client.Resume(without.Position()), client.Expiries())
		cases := []struct {
			name     string
			watcher  *client.Watcher
			expiries int
		}{
			{"new", fresh, 1},
			{"resumed", watch(client.Resume(fresh.Position())), 1},
			{"new without expiries", without, 0},
			{"resumed without expiries", watch(client.Resume(without.Position())), 0},
			{"resumed with the option", added, 1},
			{"resumed after that", watch(client.Resume(added.Position())), 1},
		}
		w.put("brief", client.TTL(time.Second))
		time.Sleep(failover)
		w.put("last")

		for _, c := range cases {
			expiries := 0
			for change, err := range c.watcher.Changes() {
				require.NoError(t, err)
				if change.Expired() {
					expiries++
				}
				if string(change.Value) == "last" {
					break
				}
			}
			require.Equal(t, c.expiries, expiries, c.name)
		}
	})
}
