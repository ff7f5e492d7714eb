package operators

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/base/wire"
	"github.com/locuskv/locus/internal/record/packed"
)

// batchOfLines makes records of lines that have a key, a space and a value.
func batchOfLines(text string) (batch []byte) {
	for line := range strings.Lines(strings.TrimSpace(text)) {
		key, value, _ := strings.Cut(strings.TrimSpace(line), " ")
		batch = packed.Append(batch, []byte(key), []byte(value), 1, 0)
	}
	return batch
}

// runStages runs a pipeline in memory. It returns its rows, as cells or as records, and its summary.
func runStages(def *locuspb.Pipeline, own []byte, joined ...[]byte) (out []string, summary api.QueryResult, err error) {
	p, err := NewPipeline(def)
	if err != nil {
		return nil, summary, err
	}
	var rows [][2][]byte
	emit := func(key, value []byte) error {
		rows = append(rows, [2][]byte{bytes.Clone(key), bytes.Clone(value)})
		return nil
	}
	shuffled := func() (sorted [][2][]byte) {
		sorted, rows = rows, nil
		slices.SortFunc(sorted, func(a, b [2][]byte) int { return cmp.Or(bytes.Compare(a[0], b[0]), bytes.Compare(a[1], b[1])) })
		return sorted
	}
	scan := func(s *Scan, batch []byte) [][]byte {
		err = cmp.Or(err, s.Add(context.Background(), batch))
		encoded, failed := s.Finish()
		err = cmp.Or(err, failed)
		return [][]byte{encoded}
	}
	var tables []*Table
	var summaries [][][]byte
	for i := range def.Joins {
		summaries, tables = append(summaries, scan(p.NewSide(i, emit), joined[i])), append(tables, p.NewSideTable(i, 0, 0))
		for _, r := range shuffled() {
			tables[i].Add(r[0], r[1])
		}
	}
	scanned := scan(p.NewScan(tables, 1000, emit), own)
	if p.Grouped() {
		groups := p.NewGroups(emit)
		for _, r := range shuffled() {
			err = cmp.Or(err, groups.Add(r[0], r[1]))
		}
		err = cmp.Or(err, groups.Finish())
	}
	for i, r := range shuffled() {
		switch {
		case def.Top > 0 && i >= int(def.Top):
		case def.Into == 0:
			var cells []string
			for d := newDecoder(r[1]); d.Len() > 0; {
				cells = append(cells, string(d.Bytes()))
			}
			out = append(out, strings.Join(cells, " "))
		case def.Top > 0:
			key, value, failed := Unwrap(r[1])
			out, err = append(out, fmt.Sprintf("%s %s", key, value)), cmp.Or(err, failed)
		default:
			out = append(out, fmt.Sprintf("%s %s", r[0], r[1]))
		}
	}
	if err == nil {
		summary, err = p.Summary(scanned, summaries)
	}
	return out, summary, err
}

var (
	someSales = batchOfLines(`
		1 {"shop":"north","item":1,"n":2}
		2 {"shop":"north","item":2.0,"n":5}
		3 {"shop":"south","item":1,"n":1.5}
		4 {"shop":"west","item":"1","n":7}
		5 {"n":3}`)
	someShops = batchOfLines(`
		north/a {"city":"Oslo","odd name":1,"at":{"zip":"01"},"key":"k"}
		south/b {"city":"Rome"}
		south/c {"city":"Bari"}`)
	someItems = batchOfLines(`
		x {"id":1,"made":"Rome"}
		y {"id":2,"made":"Oslo"}
		z {"id":null}`)
)

func joinShops(on string, left bool) *locuspb.Join {
	return &locuspb.Join{As: "s", On: on, Left: left, Source: &locuspb.Source{Key: "name/branch"}}
}

func selecting(columns string, joins ...*locuspb.Join) *locuspb.Pipeline {
	return &locuspb.Pipeline{Select: []string{columns}, Joins: joins}
}

func TestJoins(t *testing.T) {
	byName := joinShops("shop == s.name", false)
	for want, def := range map[string]*locuspb.Pipeline{
		`"1" "Oslo"|"2" "Oslo"|"3" "Rome"|"3" "Bari"`:       selecting("key, s.city", byName),
		`"1" "a"|"2" "a"|"3" "b"|"3" "c"|"4" null|"5" null`: selecting("key, s.key[1]", joinShops("s.key[0] = shop", true)),
		`"1" null|"2" "Oslo"|"3" null|"4" null|"5" null`:    selecting("key, s.city", joinShops("shop == s.name AND n > 2 and s.city != 'Bari'", true)),
		`"north/a" 1 "01" "k" "OS"`:                         selecting(`s.key, s["odd name"], s.at.zip, s.value.key, upper(s.city)[0:2]`, joinShops("shop == s.name and key == '1'", false)),
		`"1" "x"|"2" "y"|"3" "x"`:                           selecting("key, s.key", &locuspb.Join{As: "s", On: "item == s.id"}),
		`"2" "y"|"3" "x"`:                                   selecting("key, i.key", byName, &locuspb.Join{As: "i", On: "i.id == item and i.made == s.city"}),
		`"3" "Bari"`:                                        selecting("key, s.city", &locuspb.Join{As: "s", On: "shop == s.key[0]", Source: &locuspb.Source{Where: "city < 'C' and s.city != ''"}}),
		`"1" "north"|"2" "north"|"3" "south"|"3" "south"`:   selecting("key, shop", joinShops("upper(shop) == upper(s.name)", false)),
	} {
		sources := [][]byte{someShops, someItems}
		if def.Joins[0].On == "item == s.id" {
			sources = sources[1:]
		}
		got, _, err := runStages(def, someSales, sources...)
		require.NoError(t, err, want)
		require.Equal(t, want, strings.Join(got, "|"))
	}
}

// TestJoinNotes: the usual mistakes with a join give no partners or nulls, so the summary has to name them.
func TestJoinNotes(t *testing.T) {
	_, s, err := runStages(selecting("city, s.citty", joinShops("shop == s.name", false)), someSales, someShops)
	require.NoError(t, err)
	require.Equal(t, []api.QueryMissing{{Field: "city", Nearest: "s.city"}, {Field: "s.citty", Nearest: "s.city"}}, s.Missing)
	require.Equal(t, []uint64{5, 4}, []uint64{s.Records, s.Matched})

	_, s, err = runStages(selecting("key", joinShops("n == s.key", false)), someSales, someShops)
	require.NoError(t, err)
	require.EqualValues(t, 5, s.Skipped[0].Records)
	require.Contains(t, s.Skipped[0].Reason, "int(s.key) reads a number")

	got, s, err := runStages(writing("{key}/{s.odd name}", selecting("*", joinShops("key == s.name", false))), packed.Append(nil, []byte("north"), nil, 1, 2), someShops)
	require.NoError(t, err)
	require.Equal(t, []string{"north/1 "}, got)
	require.Regexp(t, "(?s)not the joined records.*have a time to live", s.Notes)

	_, s, err = runStages(selecting("key", joinShops("shop == s.key", false)), someSales, nil)
	require.NoError(t, err)
	require.Equal(t, []string{"join s: it has no record that could match"}, s.Notes)
}

// TestLargeIntegersInPipelines: identifiers of 64 bits without a sign are ordered and joined by their digits, not by their floats.
func TestLargeIntegersInPipelines(t *testing.T) {
	own := batchOfLines(`
		a {"id":18446744073709551001}
		b {"id":18446744073709551003}
		c {"id":1e19}
		d {"id":-9223372036854775809}
		e {"id":-9223372036854775808}
		f {"id":-9223372036854775810}`)
	for by, want := range map[string]string{"id": "b a c e d f", "id asc": "f d e c a b"} {
		got, _, err := runStages(&locuspb.Pipeline{Select: []string{"key"}, By: by}, own)
		require.NoError(t, err)
		require.Equal(t, want, strings.ReplaceAll(strings.Join(got, " "), `"`, ""))
	}
	got, _, err := runStages(selecting("key, s.key", &locuspb.Join{As: "s", On: "id == s.id"}), own, batchOfLines(`
		w {"id":"18446744073709551001"}
		x {"id":18446744073709551003}
		y {"id":10000000000000000000}
		z {"id":-9223372036854775809}`))
	require.NoError(t, err)
	require.Equal(t, []string{`"b" "x"`, `"c" "y"`, `"d" "z"`}, got)
}

func writing(key string, def *locuspb.Pipeline) *locuspb.Pipeline {
	def.Into, def.IntoKey = 1, key
	return def
}

func TestRowsForAKeyspace(t *testing.T) {
	totals := func(top uint64) *locuspb.Pipeline {
		return &locuspb.Pipeline{GroupBy: []string{"shop as s"}, Aggregates: []string{"count() as c, sum(n)"}, Top: top}
	}
	for want, def := range map[string]*locuspb.Pipeline{
		`{002}/north {"s":"north","c":2,"sum(n)":7}`: writing("{{{c:03}}}/{shop}", totals(1)),
		`7 {"s":"north","c":2,"sum(n)":7}`:           writing("{sum( n )}", totals(1)),
		`2/2 {"item":2.0}`:                           writing("{item}/{key}", &locuspb.Pipeline{Select: []string{"item"}, Source: &locuspb.Source{Where: "n == 5"}}),
		`none {"n":3}`:                               writing("{shop ?? 'none'}", &locuspb.Pipeline{Source: &locuspb.Source{Where: "n == 3"}}),
	} {
		got, _, err := runStages(def, someSales)
		require.NoError(t, err, want)
		require.Equal(t, []string{want}, got)
	}
}

func TestWrongPipelines(t *testing.T) {
	sums := func() *locuspb.Pipeline {
		return &locuspb.Pipeline{GroupBy: []string{"shop"}, Aggregates: []string{"sum(n) as n, topk(n, 1) as most"}}
	}
	for want, def := range map[string]*locuspb.Pipeline{
		"needs an equality with only s":              selecting("key", joinShops("shop == s.name or n > 1", false)),
		"needs an equality":                          selecting("key", joinShops("s.city == s.name and s.city == 'Oslo'", false)),
		"on: expression \"\": it is empty":           selecting("key", joinShops("", false)),
		"s is a joined keyspace":                     selecting("s", joinShops("shop == s.name", false)),
		"the name s is taken":                        selecting("key", joinShops("shop == s.name", false), joinShops("shop == s.name", false)),
		"the name value is taken":                    selecting("key", &locuspb.Join{As: "value", On: "a == b"}),
		`the name "my-shops" is not a word`:          selecting("key", &locuspb.Join{As: "my-shops", On: "a == b"}),
		"joins of a query":                           selecting("key", make([]*locuspb.Join, MaxJoins+1)...),
		"can't be combined with groups":              {Select: []string{"key"}, GroupBy: []string{"shop"}},
		"the columns are count()":                    {By: "n"},
		"that is a list":                             {Aggregates: []string{"topk(n, 1)"}, Top: 1},
		"can only be used to select the top rows":    writing("{key}", &locuspb.Pipeline{By: "n"}),
		"it is empty; names in braces":               writing("", sums()),
		"bytes, more than 4096":                      writing(strings.Repeat("{{", MaxSource), sums()),
		"longer than 4096 bytes":                     writing(strings.Repeat("{value}", 500), selecting("*")),
		"use a column name, not a number":            {Select: []string{"key, n"}, By: "2 desc"},
		`is written value["a b"]`:                    writing(`{"a b"}/{key}`, selecting("n")),
		"by {n:06}, and a string is cut by {n[0:6]}": writing("{n:6}", selecting("n")),
		"nulls come last":                            {By: "count() NULLS FIRST"},
		"a { is unmatched":                           writing("{shop", sums()),
		"a } is unmatched":                           writing("shop}", sums()),
		"{item}: there is no such column":            writing("{item}", sums()),
		`two columns have the name "n"`:              writing("{key}", selecting("n, item as n")),
		`[null, 3, `:                                 writing("{shop}", sums()),
		"n is computed with floats":                  writing("{n}", sums()),
		"most is an object or a list":                writing("{most}", sums()),
		"n must be a non-negative integer":           writing("{n:02}", selecting("n")),
	} {
		_, _, err := runStages(def, someSales, someShops, someShops)
		require.ErrorContains(t, err, want)
		require.Contains(t, []api.Code{api.CodeInvalidArgument, api.CodeLimit}, api.CodeOf(err), want)
	}
}

// TestPipelinesAnswerAsQueries compares the groups of a pipeline, which are merged many times, with those of an accumulator.
func TestPipelinesAnswerAsQueries(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	values := []string{`null`, `true`, `false`, `0`, `-0.0`, `1`, `1.0`, `-2.5`, `9223372036854775807`, `9223372036854775806`, `1e30`, `""`, `"a"`, `"a\u0000"`, `"b"`, `[1]`}
	var text strings.Builder
	for i := range 3000 {
		fmt.Fprintf(&text, "%d {\"a\":%s,\"b\":%s,\"n\":%d}\n", i, values[rng.IntN(len(values))], values[rng.IntN(len(values))], rng.Int64N(1<<62)>>rng.IntN(62))
	}
	batch := batchOfLines(text.String())
	aggregates := []string{"count(), count(b), sum(n), mean(n), stddev(n), min(b), max(b), p90(n), distinct(b), topk(b, 2)"}
	for _, q := range []Query{{}, {GroupBy: []string{"a"}}, {GroupBy: []string{"a, b"}, Top: 9}, {GroupBy: []string{"a"}, By: "a"}, {GroupBy: []string{"a, b"}, By: "min(b) asc"}, {Where: "n < 0"}} {
		q.Aggregates = aggregates
		p, err := newPlan(&q)
		require.NoError(t, err)
		a := newAccumulator(p)
		require.NoError(t, a.Add(t.Context(), batch))
		encoded, err := a.Result()
		require.NoError(t, err)
		var result api.QueryResult
		require.NoError(t, json.Unmarshal(encoded, &result))
		var want []string
		for _, row := range result.Rows {
			var cells []string
			for _, cell := range row {
				cells = append(cells, string(cell))
			}
			want = append(want, strings.Join(cells, " "))
		}
		got, summary, err := runStages(&locuspb.Pipeline{Source: &locuspb.Source{Where: q.Where}, GroupBy: q.GroupBy, Aggregates: aggregates, By: q.By, Top: uint64(q.Top)}, batch)
		require.NoError(t, err)
		require.Equal(t, want, got, "%+v", q)
		require.Equal(t, []any{result.Columns, result.Matched, len(result.Skipped)}, []any{summary.Columns, summary.Matched, len(summary.Skipped)})
	}
}

// FuzzOrderedValues: encodings are ordered as their values are, none is the beginning of another, and they can be decoded.
func FuzzOrderedValues(f *testing.F) {
	f.Add(int64(math.MaxInt64), int64(math.MaxInt64-1), float64(1<<63), []byte("a"), []byte("a\x00"))
	f.Add(int64(math.MinInt64), int64(math.MinInt64+1), -float64(1<<63), []byte{}, []byte{0, 1})
	f.Add(int64(0), int64(1<<53+1), math.Copysign(0, -1), []byte{0, 0xff}, []byte{0})
	f.Add(int64(-3), int64(-2), -2.5, []byte{0xff}, []byte{1})
	f.Fuzz(func(t *testing.T, i, j int64, x float64, a, b []byte) {
		list := []value{null, yes, no, integer(i), integer(j), number(x), number(-x), number(float64(i)), textOf(a), textOf(b)}
		for _, v := range list {
			d := newDecoder(appendOrdered(nil, v.normal()))
			require.Equal(t, appendValue(nil, v.normal()), appendValue(nil, d.ordered()))
			require.True(t, d.Done())
			for _, w := range list {
				x, y := appendOrdered(nil, v), appendOrdered(nil, w)
				require.Equal(t, compareValues(v, w), bytes.Compare(x, y), "%v %v", v, w)
				require.Equal(t, bytes.Equal(x, y), bytes.HasPrefix(x, y))
			}
		}
		newDecoder(a).ordered()
	})
}

// TestAJoinCanBeCanceled: each of these records has more partners than could be visited.
func TestAJoinCanBeCanceled(t *testing.T) {
	var joins []*locuspb.Join
	for _, name := range []string{"a", "b", "c", "d"} {
		joins = append(joins, &locuspb.Join{As: name, On: "key == " + name + ".key"})
	}
	p, err := NewPipeline(&locuspb.Pipeline{Joins: joins})
	require.NoError(t, err)
	table := p.NewTable(0, 0, 0)
	for range 10_000 {
		table.Add(appendValue(nil, textOf([]byte("1"))), wire.AppendBytes(nil, "1"))
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	require.ErrorIs(t, p.NewScan([]*Table{table, table, table, table}, 1000, nil).Add(ctx, someSales), context.Canceled)
}

func FuzzPipeline(f *testing.F) {
	f.Add("key[0] == s.name and n > 1", "s.city, n", "", "", "n desc", "{s.city}/{n:03}", uint8(3), []byte(`{"n":3}`))
	f.Add("shop == s.key[0]", "", "s.at.zip, shop", "sum(n), topk(item, 2), sessions(n, 2)", "", "", uint8(0), []byte(`{"n":[3`))
	f.Add("s.name == shop && s.city in ['Rome']", "*", "", "", "", "{key}{s.value}", uint8(4), []byte(``))
	f.Fuzz(func(_ *testing.T, on, columns, groups, aggregates, by, key string, flags uint8, value []byte) {
		def := &locuspb.Pipeline{Select: []string{columns}, GroupBy: []string{groups}, Aggregates: []string{aggregates}, By: by, Top: uint64(flags & 3)}
		if key != "" {
			writing(key, def)
		}
		if on != "" {
			def.Joins = []*locuspb.Join{joinShops(on, flags&4 != 0)}
		}
		_, _, _ = runStages(def, packed.Append(bytes.Clone(someSales), nil, value, 0, 0), packed.Append(bytes.Clone(someShops), []byte("z"), value, 0, 0))
	})
}
