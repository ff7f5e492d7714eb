package operators

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
)

var someReadings = batchOfLines(`
	1 {"g":"a","v":1,"w":2,"s":"x"}
	2 {"g":"a","v":4,"w":8,"s":"y"}
	3 {"g":"a","v":10,"w":20,"s":"x"}
	4 {"g":"b","v":2.5,"w":7,"s":1}
	5 {"g":"b","v":3,"w":7,"s":1.0}
	6 {"g":"c","s":true}
	7 {"v":7,"w":1}`)

// answered returns the rows of a query as runStages does.
func answered(t *testing.T, q Query, batch []byte) (string, error) {
	t.Helper()
	p, err := newPlan(&q)
	if err != nil {
		return "", err
	}
	part, all := newAccumulator(p), newAccumulator(p)
	require.NoError(t, part.Add(t.Context(), batch))
	encoded, err := part.Encode()
	require.NoError(t, err)
	require.NoError(t, all.Merge(encoded))
	if encoded, err = all.Result(); err != nil {
		return "", err
	}
	var r api.QueryResult
	require.NoError(t, json.Unmarshal(encoded, &r))
	var rows []string
	for _, row := range r.Rows {
		rows = append(rows, strings.Trim(fmt.Sprintf("%s", row), "[]"))
	}
	return strings.Join(rows, "|"), nil
}

func byGroup(aggregates, having, by string) Query {
	return Query{GroupBy: []string{"g"}, Aggregates: []string{aggregates}, Having: having, By: by}
}

func pipelineOf(q Query) *locuspb.Pipeline {
	return &locuspb.Pipeline{Source: &locuspb.Source{}, GroupBy: q.GroupBy, Aggregates: q.Aggregates, Having: q.Having, By: q.By}
}

func TestExpressionsOverAggregates(t *testing.T) {
	for want, q := range map[string]Query{
		`null 0|"a" 9|"b" 0.5|"c" null`:       byGroup("max(v)-min(v)", "", ""),
		`"a" 2|"b" 1`:                         byGroup("round(SUM(v)/7)", "COUNT(*) > 1", ""),
		`"a" 15 5.0`:                          byGroup("sum(v) as total, total / count()", "total > 7", ""),
		`"a" 3|null 1|"b" 2|"c" 1`:            byGroup("count()", "", "max(v)"),
		`null 1|"b" 2|"a" 3|"c" 1`:            byGroup("count()", "", "max(v) - min(v) asc"),
		`"c" 1`:                               byGroup("count()", "max(v) IS NULL AND g != 'a'", ""),
		`"a" "A:3"`:                           byGroup("concat(upper(g), ':', count())", "9<p99.9(v)and count(distinct s) = 2", ""),
		`null 0|"a" 2|"b" 1|"c" 1`:            byGroup("exact_distinct(s)", "", ""),
		`null 7.0 1|"a" 4.0 3|"b" 2.75 2`:     byGroup("exact_median(v), exact_distinct(v)", "count(v) > 0", ""),
		`"a" 1.0 7.0 10.0`:                    byGroup("exact_p0(v), exact_p75(v), exact_p100(v)", "g == 'a'", ""),
		`null null|"a" 1.0|"b" null|"c" null`: byGroup("round(pow(corr(v, w), 2), 9)", "", ""),
		`"a" 2`:                               byGroup("size(sessions(w, 10))", "g == 'a'", ""),
		`"B" 2`:                               {GroupBy: []string{"upper(g) as u"}, Having: "upper( g ) > 'A' and u < 'C'"},
		``:                                    {Having: "count() > 7"},
	} {
		got, err := answered(t, q, someReadings)
		require.NoError(t, err, want)
		require.Equal(t, want, got)
		rows, _, err := runStages(pipelineOf(q), someReadings)
		require.NoError(t, err, want)
		require.Equal(t, want, strings.Join(rows, "|"))
	}
}

func TestOffset(t *testing.T) {
	for offset, want := range map[int]string{1: `"b" 2|null 1`, 3: `"c" 1`, 9: ``} {
		got, err := answered(t, Query{GroupBy: []string{"g"}, Top: 2, Offset: offset}, someReadings)
		require.NoError(t, err)
		require.Equal(t, want, got)
	}
}

func TestBadExpressionsOverAggregates(t *testing.T) {
	for want, q := range map[string]Query{
		"column 11: v is neither a group nor a column": byGroup("count()", "count() > v", ""),
		"a condition must be true or false":            byGroup("count()", "count() + 1", ""),
		"it reads no aggregate, group or column":       byGroup("count()", "1 > 0", ""),
		"can't be used for a single record":            byGroup("sum(max(v))", "", ""),
		`"max(s) like 'x%'", column 8`:                 byGroup("count()", "max(s) like 'x%'", ""),
		"+ takes a number, and this is a list":         byGroup("topk(v, 1) + 1", "", ""),
		"that is a list":                               byGroup("count()", "", "topk(v, 1)"),
		"is not corr(expression, expression)":          byGroup("corr(v)", "", ""),
		`max(s) is a string, for example "y"`:          byGroup("max(s) - 1", "", ""),
		"has a value of the wrong type in a group":     byGroup("count()", "max(v)", ""),
	} {
		_, err := answered(t, q, someReadings)
		require.ErrorContains(t, err, want)
		_, _, err = runStages(pipelineOf(q), someReadings)
		require.ErrorContains(t, err, want)
	}
}

func TestExpressionsOverApproximateAggregatesHaveANote(t *testing.T) {
	q := byGroup("p95(v) - 1", "count(distinct s) > 1", "")
	q.Notes = true
	notes := strings.Join(answer(t, q, someReadings).Notes, "\n")
	require.Contains(t, notes, "p95(v) - 1 uses p95(v), which is approximate")
	require.Contains(t, notes, "exact_distinct is exact")
}

// TestGroupsOfHiddenAggregates: the result cache must not give a query the accumulators of one with other aggregates.
func TestGroupsOfHiddenAggregates(t *testing.T) {
	part := func(having, by string) string {
		b, err := json.Marshal(byGroup("sum(v) as total", having, by))
		require.NoError(t, err)
		return string(GroupsOf(b))
	}
	require.Equal(t, part("", ""), part("total > 1", "sum(v) * 2"))
	require.Equal(t, part("max(w) > 1", ""), part("max(w) > 2", ""))
	require.NotEqual(t, part("", ""), part("", "max(w)"))
	require.NotEqual(t, part("max(v) > 1", ""), part("max(w) > 1", ""))
}

func TestWindowsWithExpressionsOverAggregates(t *testing.T) {
	aggregates := []string{"max(v) - min(v) as spread, exact_median(v) as middle, sum(v <= 0.06 + 0.01 ? 1 : 0) as low"}
	w, err := NewWindowing("", []string{"g"}, aggregates, "")
	require.NoError(t, err)
	var parts [2][]byte
	for i, value := range []string{`{"v":0.07}`, `{"v":1.07}`} {
		part := w.NewPart()
		part.Add([]byte("k"), []byte(value))
		parts[i], err = part.Encode()
		require.NoError(t, err)
	}
	totals := NewWindowTotals()
	merged, err := totals.Merge(aggregates, parts[0], parts[1])
	require.NoError(t, err)
	members, err := totals.Members(aggregates, merged)
	require.NoError(t, err)
	require.Equal(t, `"spread":1.0,"middle":0.5700000000000001,"low":1,`, string(members))

	_, err = NewWindowing("", []string{"g"}, []string{"sum(v) / g"}, "")
	require.ErrorContains(t, err, "the aggregates of a window can't use its groups")
}
