package pipeline

import (
	"fmt"
	"math/rand/v2"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/version"
)

// oddRecords returns records in both keyspaces whose field k has duplicates, nulls and values of every type.
func oddRecords() (records []record) {
	long := strings.Repeat("x", 200) // longer than the keys that outputs keep as samples
	odd := []string{
		"null", "true", "1.5", "2.0", `"2"`, `""`, `"a\u0000b"`, "[1]", `{"a":1}`, "1e999",
		"18446744073709551616", "18446744073709551617", `"` + long + `a"`, `"` + long + `b"`,
	}
	rng := rand.New(rand.NewPCG(1, 2))
	for _, l := range []keys.Layout{ordersLayout, customersLayout} {
		for i := range 150 {
			k := fmt.Sprint(rng.IntN(80))
			if i%3 == 0 {
				k = odd[i/3%len(odd)]
			}
			value := fmt.Sprintf(`{"k":%s,"n":%d,"at":{"zip":"z%d"}}`, k, rng.IntN(100), rng.IntN(60))
			if i%50 == 7 {
				value = []string{"{}", "no JSON", ""}[i/50]
			}
			records = append(records, record{l.Encode(fmt.Appendf(nil, "%03d", i)), []byte(value)})
		}
	}
	return records
}

// exampleOfNote matches the part of a note that depends on the order in which records are visited.
var exampleOfNote = regexp.MustCompile(`,"reason":"(\\.|[^"\\])*"`)

// TestEveryPlanGivesTheSameResult compares each mix of broadcast and shuffled joins with the joins of whole records that a
// cluster below version.Queries does. The rows, their order and the counts of the summary must be equal.
func TestEveryPlanGivesTheSameResult(t *testing.T) {
	joins := func(left bool) []*locuspb.Join {
		return []*locuspb.Join{
			{Source: source(customersLayout, ""), As: "a", On: "k == a.k", Left: left},
			{Source: source(customersLayout, "n > 10"), As: "b", On: "a.at.zip == b.at.zip and b.n < n", Left: true},
			{Source: source(ordersLayout, ""), As: "c", On: "c.n == (b.n ?? n) and c.key[0] == c.key", Left: left},
		}
	}
	records := oddRecords()
	for name, def := range map[string]*locuspb.Pipeline{
		"stream":        {Joins: joins(true), Select: []string{"key, k, a.k, a.at, b.n, c.value, c.none"}},
		"top of stream": {Joins: joins(false), Select: []string{"key, c.key"}, Top: 40},
		"order":         {Joins: joins(false), Select: []string{"a.key, b.key, n + c.k as x"}, By: "x asc, c.n"},
		"groups":        {Joins: joins(true), GroupBy: []string{"b.at.zip"}, Aggregates: []string{"count(), sum(c.n), max(a.key)"}},
		"offset":        {Joins: joins(false), Select: []string{"key, c.key"}, Offset: 7, Top: 20},
		"having":        {Joins: joins(true), GroupBy: []string{"b.at.zip"}, Aggregates: []string{"sum(c.n) / count() as x"}, Having: "max(a.n) > 50", By: "min(b.n)"},
		"count":         {Joins: joins(false)},
		"empty side":    {Joins: []*locuspb.Join{{Source: source(customersLayout, "n < 0"), As: "a", On: "k == a.k", Left: true}}, Select: []string{"key, a.n"}},
		"wrong type":    {Joins: []*locuspb.Join{{Source: source(customersLayout, ""), As: "a", On: "n == a.key"}}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			def.Source = source(ordersLayout, "(n ?? 0) != 5")
			run := func(v version.Number, shuffled uint32) (rows []string, summary string) {
				f := newFake(t, 1, records)
				f.version = v
				r := f.newRun(def)
				if v >= version.Queries {
					r.shuffleJoins(shuffled)
				}
				to := &lines{columns: r.compiled.Columns()}
				require.NoError(t, r.Each(t.Context(), true, to))
				require.Equal(t, shuffled != 0, f.stages[locuspb.Stage_STAGE_MERGE] > 0)
				if v < version.Queries {
					require.Zero(t, f.stages[locuspb.Stage_STAGE_SIDE]+f.stages[locuspb.Stage_STAGE_PROBE], "old nodes do not know these stages")
				}
				encoded, err := r.Summary()
				require.NoError(t, err)
				f.requireEmpty()
				return to.rows, exampleOfNote.ReplaceAllString(string(encoded), "")
			}
			want, wantSummary := run(version.Queries-1, 0)
			require.NotEmpty(t, want)
			for shuffled := range uint32(1) << len(def.Joins) {
				got, summary := run(version.Queries, shuffled)
				require.Equal(t, want, got, "shuffled: %03b", shuffled)
				if def.Top == 0 { // otherwise a stream does not read all records
					require.Equal(t, wantSummary, summary, "shuffled: %03b", shuffled)
				}
			}
		})
	}
}

// TestTheUsedFieldsDecideThePlan: the customers fit into a table unless the query uses their large field.
func TestTheUsedFieldsDecideThePlan(t *testing.T) {
	records := newShop(5, 10).records[:10]
	for i := range 100 {
		records = append(records, record{customersLayout.Encode(fmt.Appendf(nil, "c%03d", i)), fmt.Appendf(nil, `{"id":%d,"pad":"%0100d"}`, i, i)})
	}
	for aggregates, want := range map[string]uint32{
		"count()": 0, "max(a.key), max(b.key)": 0, "max(a.pad)": 0, "max(b.value)": 0,
		"max(a.pad), max(b.pad)": 2, "max(a.value), max(a.pad), max(b.pad)": 1, "max(a.value), max(a.pad), max(b.value), max(b.pad)": 3,
	} {
		f := newFake(t, 2, records)
		f.broadcastBytes = 16 << 10
		r := f.newRun(&locuspb.Pipeline{Source: source(ordersLayout, ""), Aggregates: []string{aggregates}, Joins: []*locuspb.Join{
			{Source: source(customersLayout, "len(a.pad) > 0 and len(value) > 0"), As: "a", On: "customer == a.id"},
			{Source: source(customersLayout, ""), As: "b", On: "customer == b.id"},
		}})
		require.NoError(t, r.planJoins(t.Context(), nil))
		require.Equal(t, want, r.scan.shuffled, aggregates)
	}
}

// TestH4TheRowsOfOneKeyNeedNotFit: two keys each have more partners than a worker has memory for tables or for one key, and
// they are in more outputs than one reader takes.
func TestH4TheRowsOfOneKeyNeedNotFit(t *testing.T) {
	var records []record
	for i, k := range []int{0, 1, 1, 2, 3, 3, 3, 4, 5} {
		records = append(records, record{ordersLayout.Encode(fmt.Append(nil, i)), fmt.Appendf(nil, `{"k":%d}`, k)})
	}
	const partners, padding = 600, 2000
	for i := range 2*partners + 2 {
		k := 1 + 2*(i%2)
		if i >= 2*partners {
			k++
		}
		records = append(records, record{customersLayout.Encode(fmt.Appendf(nil, "%04d", i)), fmt.Appendf(nil, `{"k":%d,"pad":"%0*d"}`, k, padding, i)})
	}
	f := newFake(t, 1, records)
	f.broadcastBytes = 1 << 20
	got, err := f.query(&locuspb.Pipeline{
		Source: source(ordersLayout, ""), Joins: []*locuspb.Join{{Source: source(customersLayout, ""), As: "c", On: "k == c.k", Left: true}},
		GroupBy: []string{"k"}, Aggregates: []string{"count(), count(c.pad)"},
	})
	require.NoError(t, err)
	require.Equal(t, []string{"0 1 0", "1 1200 1200", "2 1 1", "3 1800 1800", "4 1 1", "5 1 0"}, got)
	f.requireEmpty()
}
