//go:build integration || long

package operators

import (
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/examples/flights"
	"github.com/locuskv/locus/internal/testutil/testflag"
)

// TestBlocksAnswerAsSingleRecords: kernels, bounds, selections and shared results, none of which a single record uses,
// change neither the rows of random queries and projections nor their mismatches.
func TestBlocksAnswerAsSingleRecords(t *testing.T) {
	for seed := range testflag.Size[uint64](100, 400) {
		g := generator{rand.New(rand.NewPCG(seed, 3))}
		n := []int{40, 100, 200, 300, 2*chunkLen + 50}[seed%5]
		batch := g.records(n)
		q, p := g.query()
		selects, err := newProjection(&Query{Where: q.Where, Select: q.GroupBy})
		require.NoError(t, err)
		run := func(mean int) (api.QueryResult, []string) {
			var rows []string
			emit := func(row []byte) error { rows = append(rows, string(row)); return nil }
			a, m := newAccumulator(p), &projection{plan: selects}
			for _, part := range g.cut(batch, mean) {
				if mean == 1 || g.IntN(4) == 0 {
					err = errors.Join(err, a.Add(t.Context(), part), m.Map(t.Context(), part, emit))
				} else {
					err = errors.Join(err, a.AddBlock(t.Context(), blockOf(t, p, part)), m.MapBlock(t.Context(), blockOf(t, selects, part), emit))
				}
			}
			require.NoError(t, err)
			result := resultOf(t, a)
			for i := range result.Missing {
				result.Missing[i].Nearest = "" // it is found in a sample of each block
			}
			return result, rows
		}
		want, wantRows := run(1)
		got, gotRows := run(n / (1 + g.IntN(4)))
		require.Equal(t, want, got, "seed %d: %+v", seed, q)
		require.Equal(t, wantRows, gotRows, "seed %d: %+v", seed, q)
	}
}

// TestFlights compares queries with the accumulator of the demonstration, which is exact, for values as JSON and in a
// fixed layout.
func TestFlights(t *testing.T) {
	var exact flights.Accumulator
	for _, f := range sortedFlights(t) {
		require.NoError(t, exact.Add(f.key, flights.Value(f.record)))
	}
	airports := exact.Airports()
	for _, form := range []struct {
		layout string
		value  func(flights.Record) []byte
	}{{"", flights.Value}, {fixedLayout, fixedValue}} {
		batches, _ := batchesOf(t, form.value)
		got := answer(t, Query{
			Key: "origin/date:10/seq", Layout: form.layout, GroupBy: []string{"origin"},
			Aggregates: []string{"count(), mean(delay), p95(delay)"},
		}, batches...)
		require.Len(t, got.Rows, len(airports))
		require.EqualValues(t, 100_000, got.Records)
		require.Empty(t, got.Skipped)
		for i, row := range got.Rows {
			want := airports[i]
			var origin string
			var count int64
			var mean, p95 float64
			for j, to := range []any{&origin, &count, &mean, &p95} {
				require.NoError(t, json.Unmarshal(row[j], to))
			}
			require.Equal(t, want.Origin, origin)
			require.Equal(t, want.Flights, count)
			require.Equal(t, want.MeanDelay, mean)
			require.InEpsilon(t, float64(want.P95)+1e-9, p95+1e-9, QuantileError, origin)
		}
		late := answer(t, Query{
			Key: "origin/date:10/seq", Layout: form.layout, Where: "delay > 15", GroupBy: []string{"key[0]"},
		}, batches...)
		for _, row := range late.Rows {
			var origin string
			var count int64
			require.NoError(t, json.Unmarshal(row[0], &origin))
			require.NoError(t, json.Unmarshal(row[1], &count))
			i := slices.IndexFunc(airports, func(a flights.Airport) bool { return a.Origin == origin })
			require.Equal(t, airports[i].DelayedShare, float64(count)/float64(airports[i].Flights))
		}
	}
}

// TestFrequentAgainstCounts: for any values, in any order, split and merged in any way, no count is too high, and
// none is too low by more than the reported error, which is within FrequentError of the number of values. So no value
// outside of the list is more frequent than the last count in it plus that error. Up to frequentRoom different values
// all counts are exact.
func TestFrequentAgainstCounts(t *testing.T) {
	for name, stream := range streams {
		for seed := range testflag.Size[uint64](2, 4) {
			r := rand.New(rand.NewPCG(seed, 7))
			list := stream(r, 1+r.IntN(30_000))
			truth := map[int]uint64{}
			for _, v := range list {
				truth[v]++
			}
			var parts []*frequent
			for rest := list; len(rest) > 0; {
				n := min(1+r.IntN(1+len(list)/(1+r.IntN(20))), len(rest))
				parts = append(parts, summaryOf(t, rest[:n]))
				rest = rest[n:]
			}
			q := joined(t, r, parts)
			where := fmt.Sprintf("%s, seed %d", name, seed)
			checkCounts(t, q, truth, uint64(len(list)), where)
			if len(truth) <= frequentRoom {
				require.Zero(t, q.lost, where)
			}
		}
	}
}

func checkCounts(t *testing.T, q *frequent, truth map[int]uint64, n uint64, where string) {
	t.Helper()
	require.LessOrEqual(t, float64(q.lost), FrequentError*float64(n), where)
	top := q.top(10)
	listed := map[int]bool{}
	least := uint64(0)
	for i, f := range top.list {
		v := int(f.value.int())
		require.NotContains(t, listed, v, where)
		listed[v] = true
		require.LessOrEqual(t, f.n, truth[v], where)
		require.LessOrEqual(t, truth[v], f.n+top.lost, where)
		if i > 0 {
			require.GreaterOrEqual(t, top.list[i-1].n, f.n, where)
		}
		if i == 9 {
			least = f.n
		}
	}
	for v, n := range truth {
		if !listed[v] && n > least+top.lost {
			t.Fatalf("%s: %d is there %d times, and not listed with %d+%d the least", where, v, n, least, top.lost)
		}
	}
}

// TestTopKMemory: the memory of summaries is counted, and exceeding the limit is an error. The summary of a single
// group stays within its bound.
func TestTopKMemory(t *testing.T) {
	p, err := newPlan(&Query{Aggregates: []string{"topk(key, 5)"}})
	require.NoError(t, err)
	acc := newAccumulator(p)
	empty := acc.memory
	require.NoError(t, acc.Add(t.Context(), wide(0, 50_000)))
	require.Equal(t, empty+accounted(acc.groups[0].cells[0].frequent), acc.memory)
	var top api.QueryTopValues
	require.NoError(t, json.Unmarshal(resultOf(t, acc).Rows[0][0], &top))
	require.LessOrEqual(t, top.Error, uint64(50))
	require.NotZero(t, top.Error)

	p, err = newPlan(&Query{GroupBy: []string{"int(key) % 1000"}, Aggregates: []string{"topk(key, 5)"}})
	require.NoError(t, err)
	acc = newAccumulator(p)
	err = nil
	for i := 0; err == nil && i < 100; i++ {
		err = acc.Add(t.Context(), wide(i*50_000, 50_000))
	}
	var limit *api.LimitError
	require.ErrorAs(t, err, &limit)
	require.Contains(t, limit.What, "memory of the ")
	require.EqualValues(t, MaxMemory, limit.Limit)
}
