//go:build integration

package e2e

import (
	"encoding/json"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/cmd/locus/internal/commands/querycmd"
	"github.com/locuskv/locus/examples/flights"
)

// TestQuery runs a user's queries on the sample of flights, which lies in three ranges.
func TestQuery(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		env := node(t)
		env["LOCUS_KEYSPACE"] = "flights"
		require.Zero(t, locus(t, env, "keyspace", "create", "flights", "--split-at", "D,M").code)
		file := filepath.Join(t.TempDir(), "flights.csv.gz")
		var exact flights.Accumulator
		var keys flights.Numberer
		require.NoError(t, flights.Read(flights.Sample(), func(r flights.Record) error { return exact.Add(keys.Key(r), flights.Value(r)) }))
		copySample(t, file)
		require.Zero(t, locus(t, env, "import", file, "--key", "origin/date:10/seq").code)

		// The query of the demonstration, with JSON output.
		a := locus(t, env, "query", "--key", "origin/date/seq", "--group", "origin", "--agg", "count(), mean(delay), p95(delay)", "-o", "json")
		require.Zero(t, a.code, a.err)
		var got querycmd.QueryJSON
		require.NoError(t, json.Unmarshal([]byte(a.out), &got))
		airports := exact.Airports()
		require.Len(t, got.Rows, len(airports))
		for i, row := range got.Rows {
			require.Equal(t, airports[i].Origin, row[0])
			require.EqualValues(t, airports[i].Flights, row[1])
			require.Equal(t, airports[i].MeanDelay, row[2])
			require.InEpsilon(t, 1e-9+float64(airports[i].P95), 1e-9+row[3].(float64), got.Columns[3].RelativeError)
		}

		a = locus(t, env, "query", "--where", "delay > 15", "--group", "origin", "--agg", "count(), mean(delay), p95(delay), distinct(destination)", "--top", "3")
		require.Zero(t, a.code, a.err)
		lines := strings.Split(a.out, "\n")
		require.Equal(t, "origin  count()  mean(delay)  p95(delay) ±1%  distinct(destination) ±0.81%", lines[0])
		require.Regexp(t, `^ORD +1362 +55\.253 +140\.009 +\d+$`, lines[1])
		require.Len(t, lines, 5, "the table alone, so that it can be sorted")
		require.Regexp(t, `^100,000 records, 19,909 of them fit; 3 of 212 groups; at \d+\.\d+
quantiles are within 1% of the value that has their rank
distinct counts have a standard error of 0.81%: 95% are within 1.6%\n$`, a.err)

		// The most frequent destinations over three ranges are exact, because there are few different ones. With too many
		// different values, the counts have an error.
		to := map[string]uint64{}
		require.NoError(t, flights.Read(flights.Sample(), func(r flights.Record) error { to[r.Destination]++; return nil }))
		a = locus(t, env, "query", "--agg", "topk(destination, 3) as busiest, count()", "-o", "json")
		require.Zero(t, a.code, a.err)
		var top struct {
			Columns []querycmd.ColumnJSON
			Rows    [][]json.RawMessage
		}
		require.NoError(t, json.Unmarshal([]byte(a.out), &top))
		require.Equal(t, []querycmd.ColumnJSON{{Name: "busiest", CountError: 0.001}, {Name: "count()"}}, top.Columns)
		var busiest querycmd.TopValuesJSON
		require.NoError(t, json.Unmarshal(top.Rows[0][0], &busiest))
		require.Len(t, busiest.Values, 3)
		require.Zero(t, busiest.Error)
		delete(to, "") // no flight has an empty destination
		for _, f := range busiest.Values {
			require.Equal(t, to[f.Value.(string)], f.Count)
			delete(to, f.Value.(string))
		}
		for destination, n := range to {
			require.LessOrEqual(t, n, busiest.Values[2].Count, destination)
		}
		a = locus(t, env, "query", "--key", "origin/date/seq", "--where", "delay > 15", "--group", "origin", "--agg", "count(), topk(destination, 2), max(delay)", "--top", "1")
		require.Zero(t, a.code, a.err)
		lines = strings.Split(a.out, "\n")
		require.Equal(t, "origin  count()  topk(destination, 2) ±0.1%  max(delay)", lines[0])
		require.Regexp(t, `^ORD +1362  [A-Z]{3} \d+, [A-Z]{3} \d+ +\d+$`, lines[1])
		require.Contains(t, a.err, "\ncounts of topk may be too small, by at most the +n after them, which is at most 0.1% of the values of the group; without it they are exact\n")
		a = locus(t, env, "query", "--agg", "topk(delay < 0 ? destination : key, 2)")
		require.Zero(t, a.code, a.err)
		require.Regexp(t, `\n[A-Z]{3} \d+\+\d+, [A-Z]{3} \d+\+\d+\n`, a.out)
		locus(t, env, "query", "--agg", "topk(delay, 101)").fails(t, `k of aggregate "topk(delay, 101)" is 101, more than the limit of 100`)
		locus(t, env, "query", "--agg", "topk(delay)").fails(t, `aggregate "topk(delay)" is not topk(expression, k), for example topk(destination, 10)`)

		a = locus(t, env, "query", "--agg", "sum(destination), min(destination), sum(delay) as all, mean(missing)", "--prefix", "LAS/2001-01-01/")
		require.Zero(t, a.code, a.err)
		require.Regexp(t, `^sum\(destination\)  min\(destination\)  all  mean\(missing\)\n +null +[A-Z]{3} +-?\d+ +null\n$`, a.out)
		require.Regexp(t, `^(\d+) records; at .*\nno record has a field missing\n`+
			`destination: in (\d+) records of the wrong type, treated as missing: destination is a string, for example "[A-Z]{3}" \(key LAS/2001-01-01/0000\)\n$`, a.err)

		// A projection (--select) in key order, and its first rows.
		q := []string{"query", "--where", "delay > 600", "--select", "key, delay * 60, destination"}
		all := locus(t, env, append(q, "--key-order")...)
		require.Zero(t, all.code, all.err)
		require.Greater(t, strings.Count(all.out, "\n"), 3)
		first := strings.SplitAfter(all.out, "\n")[0]
		require.Regexp(t, `^[A-Z]{3}/2001-\d\d-\d\d/\d{4}\t\d+\t[A-Z]{3}\n$`, first)
		locus(t, env, append(q, "--key-order", "--limit", "1")...).is(t, first)
		machine := locus(t, env, append(q, "--key-order", "--limit", "1", "-o", "json")...)
		var row []any
		require.NoError(t, json.Unmarshal([]byte(machine.out), &row))
		require.Equal(t, strings.Split(first, "\t")[0], row[0])

		explained := locus(t, env, "query", "--explain")
		require.Zero(t, explained.code)
		require.Regexp(t, `(?s)^plan: 3 ranges .*took:.* all +100,000 `, explained.err)
		require.Contains(t, explained.out, "count()\n 100000\n")

		locus(t, env, "query", "--where", "delay > 'a' + 1").fails(t, `where: expression "delay > 'a' + 1", column 9: + takes a number, and this is a string`)
		locus(t, env, "query", "--select", "foo(key)").fails(t, `column 1: there is no function foo()`)
		locus(t, env, "query", "--layout", "x").fails(t, `is not name:type@offset`)
		locus(t, env, "query", "--agg", "mean").fails(t, `is not name(expression)`)
		locus(t, env, "query", "--agg", "mean(delay)", "--by", "n").fails(t, `order by "n": there is no such column; the columns are mean(delay)`)
		locus(t, env, "query", "-k", "nowhere").fails(t, `keyspace "nowhere" does not exist`)
		module := filepath.Join(t.TempDir(), "f.wasm")
		require.NoError(t, os.WriteFile(module, flights.Module, 0o600))
		locus(t, env, "fn", "register", "locus.mine", module).fails(t, "names that begin with locus. are reserved")
	})
}

func copySample(t *testing.T, file string) {
	t.Helper()
	f, err := os.Create(file)
	require.NoError(t, err)
	_, err = io.Copy(f, flights.Sample())
	require.NoError(t, err)
	require.NoError(t, f.Close())
}
