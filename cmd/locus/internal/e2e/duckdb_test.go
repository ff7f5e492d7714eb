//go:build integration

package e2e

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

	"github.com/locuskv/locus/internal/testutil/testflag"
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
	testflag.Program(t, "duckdb")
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

func TestParquetOfDuckDB(t *testing.T) {
	t.Parallel()
	testflag.Program(t, "duckdb")
	env, dir := node(t), t.TempDir()
	duckdb := func(sql string) string {
		c := exec.CommandContext(t.Context(), "duckdb", "-init", os.DevNull, "-list", "-noheader", "-c", sql)
		c.Dir = dir
		out, err := c.CombinedOutput()
		require.NoError(t, err, string(out))
		return string(out)
	}
	const rows = `(select i id, (i / 4)::decimal(9,2) price, i / 7 ratio, [{'n': x} for x in range(i % 3)] items, {'city': 'c' || nullif(i % 4, 0)} address,
		2020 + nullif(i % 3, 0) as year, 'a/b ' || i % 2 shop from range(1000) r(i))`
	duckdb(`copy ` + rows + ` to 'hive' (format parquet, partition_by (year, shop))`)
	locus(t, env, "import", filepath.Join(dir, "hive")).fails(t, "try --key 'id'")
	for _, args := range [][]string{{"import", filepath.Join(dir, "hive"), "--key", "id"}, {"export", filepath.Join(dir, "out.parquet")}} {
		got := locus(t, env, args...)
		require.Zero(t, got.code, got.err)
	}
	require.Equal(t, "1000|0|0\n", duckdb(`select count(*), count(_value), (select count(*) from (select id::text, * from `+rows+
		` except select * exclude (_value) from 'out.parquet')) from 'out.parquet'`))
}
