package features

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
)

func TestAPipelineStoresAJoin(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		airports, reports := w.Keyspace(t), w.Keyspace(t)
		_, err := airports.Put(w.ctx, []byte("OSL"), []byte(`{"city":"Oslo"}`))
		require.NoError(t, err)
		w.put(`{"to":"OSL","delay":21}`)
		job, err := w.DB.QueryInto(w.ctx, w.ks.All(), client.Query{
			Joins:   []client.Join{{Span: airports.All(), As: "a", On: "to == a.key"}},
			GroupBy: []string{"a.city as city"}, Aggregates: []string{"sum(delay) as delay"},
		}, reports, "{city}")
		require.NoError(t, err)
		require.NoError(t, job.Wait(w.ctx))
		require.Equal(t, []string{`Oslo={"city":"Oslo","delay":42}`}, w.records(reports))
	})
}
