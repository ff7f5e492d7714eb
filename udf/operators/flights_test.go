package operators

import (
	"bytes"
	"context"
	"encoding/json"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/examples/flights"
)

type flight struct {
	key    []byte
	record flights.Record
}

// sortedFlights returns the sample in key order.
func sortedFlights(tb testing.TB) (list []flight) {
	tb.Helper()
	var n flights.Numberer
	r := flights.Sample()
	defer r.Close()
	require.NoError(tb, flights.Read(r, func(f flights.Record) error {
		list = append(list, flight{n.Key(f), f})
		return nil
	}))
	slices.SortFunc(list, func(a, b flight) int { return bytes.Compare(a.key, b.key) })
	return list
}

// answer runs a query over batches with a single accumulator.
func answer(t *testing.T, q Query, batches ...[]byte) api.QueryResult {
	t.Helper()
	p, err := newPlan(&q)
	require.NoError(t, err)
	acc := newAccumulator(p)
	for _, b := range batches {
		require.NoError(t, acc.Add(context.Background(), b))
	}
	return resultOf(t, acc)
}

func resultOf(t *testing.T, acc *accumulator) (out api.QueryResult) {
	t.Helper()
	b, err := acc.Result()
	require.NoError(t, err)
	require.NoError(t, json.Unmarshal(b, &out))
	return out
}
