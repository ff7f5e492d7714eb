package main

import (
	"encoding/csv"
	"encoding/json"
	"fmt"
	"math"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/cmd/locus/internal/querycmd"
)

// readingsFile writes records with nulls and missing fields. Group g7 has no v, and w is constant in group g6.
func readingsFile(t *testing.T) string {
	rng := rand.New(rand.NewPCG(1, 2))
	var lines []byte
	for i := range 3000 {
		g, v := rng.IntN(8), rng.IntN(2000)-500
		r := map[string]any{
			"id": fmt.Sprintf("%04d", i), "g": fmt.Sprint("g", g), "v": v, "w": float64(v)*rng.Float64() + 1e6 + 0.001, "d": float64(1+rng.IntN(10)) / 100,
			"url": []string{"http://www.a.org/x", "https://b.net/", "ftp://c", "https://é.fr/" + strconv.Itoa(v)}[rng.IntN(4)],
		}
		if g == 6 {
			r["w"] = 0.1
		}
		for _, name := range []string{"g", "v", "w", "d", "url"} {
			if n := rng.IntN(20); n == 0 || name == "v" && g == 7 {
				delete(r, name)
			} else if n == 1 {
				r[name] = nil
			}
		}
		line, err := json.Marshal(r)
		require.NoError(t, err)
		lines = append(append(lines, line...), '\n')
	}
	file := filepath.Join(t.TempDir(), "readings.jsonl")
	require.NoError(t, os.WriteFile(file, lines, 0o600))
	return file
}

// requireSameCSV compares two answers without their headers. Numbers may differ in their last digits, and NaN is null.
func requireSameCSV(t *testing.T, want, got, query string) {
	t.Helper()
	parse := func(text string) [][]string {
		rows, err := csv.NewReader(strings.NewReader(text)).ReadAll()
		require.NoError(t, err, text)
		require.Greater(t, len(rows), 1, query)
		return rows[1:]
	}
	wanted, rows := parse(want), parse(got)
	require.Len(t, rows, len(wanted), query)
	for i, row := range wanted {
		require.Len(t, rows[i], len(row), query)
		for j, cell := range row {
			switch x, err := strconv.ParseFloat(cell, 64); {
			case err != nil:
				require.Equal(t, cell, rows[i][j], "%s: row %d", query, i)
			case math.IsNaN(x):
				require.Empty(t, rows[i][j], "%s: row %d", query, i)
			default:
				y, err := strconv.ParseFloat(rows[i][j], 64)
				require.NoError(t, err, "%s: row %d", query, i)
				require.InDelta(t, x, y, 1e-9*math.Abs(x), "%s: row %d", query, i)
			}
		}
	}
}

// TestQueriesAgreeWithDuckDB runs each query on three ranges, as it is and as a pipeline with a join that changes nothing.
func TestQueriesAgreeWithDuckDB(t *testing.T) {
	if _, err := exec.LookPath("duckdb"); err != nil {
		t.Skip("duckdb is not on the PATH")
	}
	t.Parallel()
	env, file := node(t), readingsFile(t)
	env["LOCUS_KEYSPACE"] = "readings"
	run := func(args ...string) string {
		r := locus(t, env, args...)
		require.Zero(t, r.code, "%v: %s", args, r.err)
		return r.out
	}
	duckdb := func(sql string) string {
		out, err := exec.CommandContext(t.Context(), "duckdb", "-csv", "-nullvalue", "", "-c", "create table t as from read_json('"+file+"'); "+sql).CombinedOutput()
		require.NoError(t, err, "%s", out)
		return string(out)
	}
	run("keyspace", "create", "readings", "--split-at", "1,2")
	run("keyspace", "create", "out")
	run("import", file, "--key", "id")
	const host = `^https?://(?:www\.)?([^/]+)/.*$`
	for sql, args := range map[string][]string{
		"select g, max(v)-min(v), round(sum(v)/7), round(avg(w), 2), sqrt(count(*)) from t group by g order by g nulls first": {
			"--group", "g", "--agg", "max(v)-min(v), round(sum(v)/7), round(avg(w), 2), sqrt(count(*))"},
		"select g, corr(v, w), pow(corr(v, w), 2) from t group by g order by g nulls first": {"--group", "g", "--agg", "corr(v, w), pow(corr(v, w), 2)"},
		"select g, median(v), median(w), quantile_cont(v, 0.9), count(distinct v), count(distinct url) from t group by g order by g nulls first": {
			"--group", "g", "--agg", "exact_median(v), exact_median(w), exact_p90(v), exact_distinct(v), exact_distinct(url)"},
		"select count(distinct w), median(d), corr(v, d) from t":               {"--agg", "exact_distinct(w), exact_median(d), corr(v, d)"},
		"select count(distinct w), median(d), corr(v, d) from t where v > 1e9": {"--agg", "exact_distinct(w), exact_median(d), corr(v, d)", "--where", "v > 1e9"},
		"select g, count(*) n from t group by g having avg(v) > 480 and n > 10 order by sum(w)/count(v) desc": {
			"--group", "g", "--agg", "count() as n", "--having", "avg(v) > 480 and n > 10", "--by", "sum(w)/count(v)"},
		"select v, count(*) from t group by v having count(*) > 1 order by 2 desc, v nulls first limit 10 offset 100": {
			"--group", "v", "--having", "count() > 1", "--top", "10", "--offset", "100"},
		"select g, count(*) from t group by g order by g nulls first offset 6": {"--group", "g", "--offset", "6"},
		"select id, v from t order by v desc nulls last, id limit 5 offset 40": {"--select", "id, v", "--by", "v", "--top", "5", "--offset", "40"},
		"select id, v from t order by id limit 20 offset 1990":                 {"--select", "id, v", "--limit", "20", "--offset", "1990"},
		"select id, concat('=', v::varchar, '|', d::varchar, '|', (d/1000)::varchar, '|', (v > 0)::varchar, url), v::varchar is null from t order by id": {
			"--select", "id, concat('=', string(v), '|', string(d), '|', d/1000, '|', v > 0, url), string(v) is null", "--key-order"},
		"select regexp_extract(url, '" + host + "', 1) h, h is null, count(*), max(regexp_extract(url, '[a-z]+')) from t group by h order by h nulls first": {
			"--group", "regexp_extract(url, `" + host + "`, 1) as h", "--agg", "h is null, count(), max(regexp_extract(url, '[a-z]+'))"},
		"select count(*), sum(w*d), sum(if(d = 0.06+0.01, 1, 0)) from t where d between 0.06-0.01 and 0.06+0.01": {
			"--where", "d >= 0.06-0.01 and d <= 0.06+0.01", "--agg", "count(), sum(w*d), sum(d = 0.06+0.01 ? 1 : 0)"},
	} {
		want, args := duckdb(sql), append([]string{"query", "-o", "csv"}, args...)
		requireSameCSV(t, want, run(args...), sql)
		requireSameCSV(t, want, run(append(args, "--join", "readings same", "--on", "key == same.key")...), "pipeline: "+sql)
	}

	run("query", "--group", "g", "--agg", "max(v)-min(v) as spread", "--having", "g != null and count(v) > 0", "--by", "sum(v)", "--top", "3", "--offset", "2",
		"--into", "out", "--into-key", "{g}")
	requireSameCSV(t,
		duckdb("from (select g, max(v)-min(v) from t group by g having g is not null and count(v) > 0 order by sum(v) desc limit 3 offset 2) order by g"),
		run("query", "-k", "out", "--select", "g, spread", "--key-order", "-o", "csv"), "--into")
}

// TestQueryWithRepeatedFlags: a flag that is given again adds to the earlier ones, as --group and --agg do.
func TestQueryWithRepeatedFlags(t *testing.T) {
	t.Parallel()
	env := node(t)
	for key, value := range map[string]string{"a": `{"g":1,"n":1}`, "b": `{"g":1,"n":2}`, "c": `{"g":2,"n":3}`, "d": `{"g":0,"n":4}`} {
		require.Zero(t, locus(t, env, "put", key, value).code)
	}
	rows := func(args ...string) string {
		return locus(t, env, append([]string{"query", "-o", "csv"}, args...)...).out
	}
	require.Equal(t, "n\n2\n", rows("--select", "n", "--where", "n == 2 or n == 4", "--where", "n < 4"))
	require.Equal(t, "g,s\n2,3\n", rows("--group", "g", "--agg", "sum(n) as s", "--having", "s == 3", "--having", "count() == 1"))
	require.Equal(t, "n\n3\n1\n2\n4\n", rows("--select", "n", "--by", "g", "--by", "n asc"))
}

func TestQueryAtATimestamp(t *testing.T) {
	t.Parallel()
	env := node(t)
	require.Zero(t, locus(t, env, "put", "a", `{"n":1}`).code)
	var first querycmd.QueryJSON
	require.NoError(t, json.Unmarshal([]byte(locus(t, env, "query", "-o", "json").out), &first))
	require.Zero(t, locus(t, env, "put", "a", `{"n":2}`).code)
	for _, args := range [][]string{{"--agg", "sum(n) as n"}, {"--select", "n"}, {"--select", "n", "--by", "n"}, {"--select", "s.n as n", "--join", "default s", "--on", "key == s.key"}} {
		args = append([]string{"query", "-o", "csv"}, args...)
		require.Equal(t, "n\n2\n", locus(t, env, args...).out, args)
		require.Equal(t, "n\n1\n", locus(t, env, append(args, "--at", first.Timestamp)...).out, args)
		old := locus(t, env, append(args, "--at", "2020-01-01T00:00:00Z")...)
		require.NotZero(t, old.code, args)
		require.Contains(t, old.err, "the oldest timestamp that can be read is", args)
	}
	require.Contains(t, locus(t, env, "query", "--at", "yesterday").err, "expected a timestamp")
	require.Contains(t, locus(t, env, "query", "--at", first.Timestamp, "--into", "x", "--into-key", "{key}").err, "--at and --into cannot be used together")
}
