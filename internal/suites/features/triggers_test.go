package features

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/udf"
)

// The trigger counts the changes of each key in another keyspace, by sending messages.
func TestATriggerRunsOnceForEachChange(t *testing.T) {
	count := udf.ReadWrite("count", func(_ context.Context, tx udf.Tx, c udf.Change) (any, error) {
		return nil, udf.Send(tx, "default", c.Key, "counter", 1)
	})
	inWorld(t, func(t *testing.T, w *world) {
		_, err := w.DB.CreateTrigger(w.ctx, "count", client.Trigger{On: w.ks.All(), Run: "count"})
		require.NoError(t, err)
		w.put("before")
		w.crashLeaseholder()
		w.put("after")
		time.Sleep(failover)
		require.Equal(t, []string{"a=2", "z=2"}, w.records(w.DB.Keyspace("default")))
	}, count)
}
