package features

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
)

func TestAnOpenWindowOutlivesItsNode(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		const size = 30 * time.Second
		results := w.Keyspace(t)
		_, err := w.DB.CreateWindow(w.ctx, "sum", client.Window{
			On: w.ks.All(), Into: results, Size: size, Query: client.Query{Aggregates: []string{"sum(n) as total"}},
		})
		require.NoError(t, err)
		end := time.Now().Truncate(size).Add(size)
		w.put(`{"n":1}`)
		w.crashLeaseholder()
		w.put(`{"n":10}`)
		time.Sleep(time.Until(end.Add(failover)))
		windows := w.records(results)
		require.Len(t, windows, 1)
		require.Contains(t, windows[0], `"total":22}`)
	})
}
