package operators

import (
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/record/columns"
	"github.com/locuskv/locus/internal/record/packed"
)

// blockOf returns a batch as the scan cache would keep it: as columns without the records.
func blockOf(tb testing.TB, p *plan, batch []byte) *columns.Block {
	tb.Helper()
	b := columns.NewBuilder(p.inputs.fields)
	require.NoError(tb, b.Add(batch))
	return &columns.Block{
		Len: b.Len(), Columns: b.Finish(), Sample: columns.SampleOf(batch), Load: func() ([]byte, error) { return batch, nil },
	}
}

// cut divides a batch into batches with the given mean number of records.
func (g generator) cut(batch []byte, mean int) (batches [][]byte) {
	var part []byte
	for r := packed.NewReader(batch); r.Next(); {
		part = append(part, r.Record()...)
		if g.IntN(mean) == 0 {
			batches, part = append(batches, part), nil
		}
	}
	return append(batches, part)
}

// TestBlocksAgainstAPlainLoop compares a filtered, grouped query over blocks with a loop over Go values.
func TestBlocksAgainstAPlainLoop(t *testing.T) {
	tests := map[string]func(x, y int) bool{
		"<": func(x, y int) bool { return x < y }, "<=": func(x, y int) bool { return x <= y },
		">": func(x, y int) bool { return x > y }, ">=": func(x, y int) bool { return x >= y },
		"==": func(x, y int) bool { return x == y }, "!=": func(x, y int) bool { return x != y },
	}
	for seed := range uint64(100) {
		g := generator{rand.New(rand.NewPCG(seed, 4))}
		op, limit := g.pick("<", "<=", ">", ">=", "==", "!="), g.IntN(12)
		test, source := func(n int) bool { return tests[op](n, limit) }, fmt.Sprint("n ", op, limit)
		if seed%2 == 0 {
			test, source = func(n int) bool { return tests[op](limit, n) }, fmt.Sprint(limit, op, " n")
		}
		var batch []byte
		want, skipped := map[string][2]int{}, uint64(0)
		for i := range 1500 {
			n := i/150 + g.IntN(3)
			m := g.IntN(2000) - 1000
			city := g.pick("Rome", "rome", "Riga", "Oslo")
			written := fmt.Sprint(n)
			if g.IntN(500) == 0 {
				written = g.pick("null", `"7"`)
			}
			batch = packed.Append(batch, fmt.Append(nil, i), fmt.Appendf(nil, `{"n":%s,"m":%d,"city":%q}`, written, m, city), 1, 0)
			if city != "Oslo" && written == `"7"` {
				skipped++
			} else if city != "Oslo" && written != "null" && test(n) {
				group := fmt.Sprintf("%q %d", strings.ToUpper(city), m%3)
				want[group] = [2]int{want[group][0] + 1, want[group][1] + max(m, 0)*n}
			}
		}
		p, err := newPlan(&Query{
			Where: "city != 'Oslo' and " + source, GroupBy: []string{"upper(city), m % 3"},
			Aggregates: []string{"count(), sum(m > 0 ? m * n : 0)"},
		})
		require.NoError(t, err)
		a := newAccumulator(p)
		for _, part := range g.cut(batch, []int{50, 200, 3000}[seed%3]) {
			require.NoError(t, a.AddBlock(t.Context(), blockOf(t, p, part)))
		}
		got := map[string][2]int{}
		for _, row := range resultOf(t, a).Rows {
			var cells [2]int
			require.NoError(t, json.Unmarshal(fmt.Appendf(nil, "[%s,%s]", row[2], row[3]), &cells))
			got[fmt.Sprintf("%s %s", row[0], row[1])] = cells
		}
		require.Equal(t, want, got, "seed %d: %s", seed, source)
		require.Equal(t, skipped, a.mistyped[0], "seed %d: %s", seed, source)
	}
}

// TestBoundsDecideComparisons: a column is not read if all its records are on one side of a constant.
func TestBoundsDecideComparisons(t *testing.T) {
	batch := batchOfLines("1 {\"n\":3,\"x\":0.5,\"s\":\"b\",\"some\":1}\n2 {\"n\":5,\"x\":2,\"s\":\"d\"}")
	for where, want := range map[string]value{
		"n > 5": no, "n >= 3": yes, "2.5 < n": yes, "n == 6": no, "x < -1": no, "s != 'e'": yes, "key > '2'": no,
		"n > 3": null, "n == 4": null, "s != 'c'": null, "s > 1": null, "some > 0": null,
	} {
		p, err := newPlan(&Query{Where: where})
		require.NoError(t, err)
		require.Equal(t, want, p.where.expr.(*boundedExpr).decide(blockOf(t, p, batch).Columns[0]), where)
	}
}

// TestRecordsAreLoadedOnlyForAnExample: columns and a sample suffice, except for the key of the first mismatch.
func TestRecordsAreLoadedOnlyForAnExample(t *testing.T) {
	failure := errors.New("the records can't be read")
	for where, want := range map[string]error{"n > 1": nil, "typo > 1": nil, "key > '1'": nil, "item > 1": failure} {
		p, err := newPlan(&Query{Where: where, Notes: true})
		require.NoError(t, err)
		a, b := newAccumulator(p), blockOf(t, p, someSales)
		require.NoError(t, a.AddBlock(t.Context(), b))
		b.Load = func() ([]byte, error) { return nil, failure }
		require.NoError(t, a.AddBlock(t.Context(), b), where)
		require.Equal(t, want, newAccumulator(p).AddBlock(t.Context(), b), where)
	}
}

// TestManyFields: a query with more than maxColumns fields takes no blocks, and has the usual result and notes.
func TestManyFields(t *testing.T) {
	q := Query{Notes: true, Aggregates: []string{"sum(item)"}}
	for i := range 20 {
		q.Aggregates = append(q.Aggregates, fmt.Sprintf("sum(a%d ?? b%[1]d ?? c%[1]d ?? d%[1]d ?? n)", i))
	}
	p, err := newPlan(&q)
	require.NoError(t, err)
	_, ok := newAccumulator(p).Needs()
	require.False(t, ok)
	got := answer(t, q, someSales)
	require.EqualValues(t, "18.5", got.Rows[0][20])
	require.Len(t, got.Missing, 80)
	require.Equal(t, answer(t, Query{Notes: true, Aggregates: q.Aggregates[:1]}, someSales).Skipped, got.Skipped)
}

// TestScansEmitGroupsEarly: results are the same if a scan emits its groups within a chunk, because their sketches are
// wide, or emits each record alone, because groups rarely repeat.
func TestScansEmitGroupsEarly(t *testing.T) {
	for _, c := range []struct{ records, groups int }{{60, 15}, {3 * chunkLen, 2*chunkLen + 1}} {
		var batch []byte
		for i := range c.records {
			x := "1"
			if c.groups == 15 {
				x = []string{"1e-300", "1e300"}[i%2]
			}
			batch = packed.Append(batch, nil, fmt.Appendf(nil, `{"g":%d,"x":%s,"n":%d}`, i%c.groups, x, i), 1, 0)
		}
		q := Query{GroupBy: []string{"g"}, Aggregates: []string{"count(), max(n + 1), p50(x), count(x), sum(n)"}}
		var want []string
		for _, row := range answer(t, q, batch).Rows {
			want = append(want, strings.Trim(fmt.Sprintf("%s", row), "[]"))
		}
		def := &locuspb.Pipeline{GroupBy: q.GroupBy, Aggregates: q.Aggregates}
		got, _, err := runStages(def, batch)
		require.NoError(t, err)
		require.Equal(t, want, got)

		p, err := NewPipeline(def)
		require.NoError(t, err)
		var s *Scan
		peak := 0
		s = p.NewScan(nil, 1000, func(_, _ []byte) error { peak = max(peak, s.a.memory); return nil })
		require.NoError(t, s.AddBlock(t.Context(), blockOf(t, p.plan, batch)))
		require.Less(t, peak, 2*chunkAllowance)
		require.Equal(t, c.groups > chunkLen, len(s.alone) > 0)
	}
}

// TestFrequentValuesAcrossReductions: rows that reuse the counter of an earlier row notice that a reduction has moved it.
func TestFrequentValuesAcrossReductions(t *testing.T) {
	g := generator{rand.New(rand.NewPCG(1, 5))}
	var batch []byte
	for range 8 * frequentRoom {
		batch = packed.Append(batch, nil, fmt.Appendf(nil, `{"n":%d}`, g.IntN(1<<g.IntN(24))), 1, 0)
	}
	q := Query{Aggregates: []string{"topk(n, 100), count(n)"}}
	require.Equal(t, answer(t, q, g.cut(batch, 1)...), answer(t, q, batch))
}

// A span can end within a cached block, before the only record that has a field.
func TestNotesOfAPartOfABlock(t *testing.T) {
	p, err := newPlan(&Query{Aggregates: []string{"sum(n)"}, Notes: true})
	require.NoError(t, err)
	first := packed.Append(nil, []byte("a"), []byte(`{}`), 1<<40, 0)
	block := blockOf(t, p, packed.Append(first, []byte("b"), []byte(`{"n":1.123456789012345678}`), 1<<40, 0))
	block.Len, block.Columns[0] = 1, block.Columns[0].Slice(0, 1)
	part, whole := newAccumulator(p), newAccumulator(p)
	require.NoError(t, part.AddBlock(t.Context(), block))
	encoded, err := part.Encode()
	require.NoError(t, err)
	require.NoError(t, whole.Merge(encoded))
	result := resultOf(t, whole)
	require.Len(t, result.Missing, 1)
	require.Empty(t, result.Notes)
}
