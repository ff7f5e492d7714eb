package operators

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/internal/record/packed"
)

func recordsOf(n int, value func(i int) string) (batch []byte) {
	for i := range n {
		batch = packed.Append(batch, []byte(strconv.Itoa(i)), []byte(value(i)), 1, 0)
	}
	return batch
}

// TestExactAggregates compares them with a sorted list, in a pipeline whose scan emits its groups many times.
func TestExactAggregates(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	var all []float64
	batch := recordsOf(4002, func(int) string {
		all = append(all, float64(rng.IntN(6000)-3000)/4)
		return fmt.Sprintf(`{"v":%v}`, all[len(all)-1])
	})
	slices.Sort(all)
	want := fmt.Sprintf("%s %s %d", appendNumber(nil, (all[2000]+all[2001])/2), appendNumber(nil, all[1000]*0.75+all[1001]*0.25), len(slices.Compact(slices.Clone(all))))
	q := Query{Aggregates: []string{"exact_median(v), exact_p25(v), exact_distinct(v)"}}
	got, err := answered(t, q, batch)
	require.NoError(t, err)
	require.Equal(t, want, got)
	rows, _, err := runStages(pipelineOf(q), batch)
	require.NoError(t, err)
	require.Equal(t, []string{want}, rows)
}

// TestExactValuesInPipelines: the values of a group may exceed the size of a row, up to the limit on memory.
func TestExactValuesInPipelines(t *testing.T) {
	long := strings.Repeat("x", 10_000)
	run := func(batches int) (cells string, err error) {
		p, err := NewPipeline(pipelineOf(Query{Aggregates: []string{"exact_distinct(value), count()"}}))
		require.NoError(t, err)
		groups := p.NewGroups(func(_, value []byte) error {
			d := newDecoder(value)
			cells = fmt.Sprintf("%s %s", d.Bytes(), d.Bytes())
			return nil
		})
		scan := p.NewScan(nil, 8<<20, func(key, value []byte) error {
			require.Less(t, len(value), 1<<20)
			return groups.Add(key, value)
		})
		for b := range batches {
			if err := scan.Add(t.Context(), recordsOf(100, func(i int) string { return fmt.Sprint(b, " ", i, long) })); err != nil {
				return "", err
			}
		}
		if _, err := scan.Finish(); err != nil {
			return "", err
		}
		err = groups.Finish()
		return cells, err
	}
	cells, err := run(12)
	require.NoError(t, err)
	require.Equal(t, "1200 1200", cells)
	_, err = run(80)
	require.ErrorAs(t, err, new(*api.LimitError))
	require.ErrorContains(t, err, "memory of the distinct values that the exact aggregates")
}

func TestExactValuesCountAgainstTheLimits(t *testing.T) {
	p, err := newPlan(&Query{Aggregates: []string{"exact_distinct(value)"}})
	require.NoError(t, err)
	a, long := newAccumulator(p), strings.Repeat("x", 100_000)
	for b := 0; err == nil && b < 70; b++ {
		err = a.Add(t.Context(), recordsOf(10, func(i int) string { return fmt.Sprint(b, " ", i, long) }))
		if b == 10 {
			_, tooLarge := a.Encode()
			require.ErrorContains(t, tooLarge, "encoded size of the distinct values")
		}
	}
	require.ErrorContains(t, err, "memory of the distinct values")
}

// TestCorrelationIsStable: sums of squares would lose all digits to the offset.
func TestCorrelationIsStable(t *testing.T) {
	var results []float64
	for _, offset := range []int{0, 1e12} {
		batch := recordsOf(5000, func(i int) string { return fmt.Sprintf(`{"x":%d,"y":%d,"c":0.1}`, offset+i%100, offset-i%100+i%37) })
		p, err := newPlan(&Query{Aggregates: []string{"corr(x, y), corr(x, c)"}})
		require.NoError(t, err)
		all := newAccumulator(p)
		for _, batch := range (generator{rand.New(rand.NewPCG(1, 2))}).cut(batch, 70) {
			part := newAccumulator(p)
			require.NoError(t, part.Add(t.Context(), batch))
			encoded, err := part.Encode()
			require.NoError(t, err)
			require.NoError(t, all.Merge(encoded))
		}
		row := resultOf(t, all).Rows[0]
		r, err := strconv.ParseFloat(string(row[0]), 64)
		require.NoError(t, err)
		require.Equal(t, "null", string(row[1]))
		results = append(results, r)
	}
	require.InDelta(t, -0.938, results[0], 0.002)
	require.InDelta(t, results[0], results[1], 1e-5)
}
