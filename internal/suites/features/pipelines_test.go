package features

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/udf"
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

func TestAPipelineGroupsTheOutputsOfAMapFunction(t *testing.T) {
	words := udf.Map("words", func(_ context.Context, separator string, lines udf.Batch, emit func(string) error) error {
		for _, line := range lines.All() {
			for word := range strings.SplitSeq(string(line), separator) {
				if err := emit(word); err != nil {
					return err
				}
			}
		}
		return nil
	}, udf.Deterministic())
	inWorld(t, func(t *testing.T, w *world) {
		w.put("to-be-or-not-to-be")
		var rows [][]any
		q := client.Query{Map: "words", MapArgument: "-", GroupBy: []string{"value"}, By: "value asc"}
		for row, err := range w.DB.QueryRows(w.ctx, w.ks.All(), q) {
			require.NoError(t, err)
			rows = append(rows, row)
		}
		require.Equal(t, "[[be 4] [not 2] [or 2] [to 4]]", fmt.Sprint(rows))
	}, words)
}
