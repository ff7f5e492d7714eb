package features

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
)

func TestADelayedTaskOutlivesItsNode(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		ticket, err := client.NewFunc[int64, int64]("counter").Later(w.ctx, w.ks.Key([]byte("a")), 3, client.Delay(2*failover))
		require.NoError(t, err)
		w.crashLeaseholder()
		require.Empty(t, w.records(w.ks), "the task is not due yet")
		result, err := ticket.Wait(w.ctx)
		require.NoError(t, err)
		require.EqualValues(t, 3, result)
		require.Equal(t, []string{"a=3"}, w.records(w.ks))
	})
}
