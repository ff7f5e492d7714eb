package features

import (
	"testing"

	"github.com/stretchr/testify/require"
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
