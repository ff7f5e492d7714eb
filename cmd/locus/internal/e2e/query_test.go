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

// TestQueryLayout queries binary values, and values that are too short for the layout.
func TestQueryLayout(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		env := node(t)
		for key, value := range map[string]string{"a/1": "\x01\x00AB", "a/2": "\xff\xffCD", "b/1": "\x00\x80\xff\xff", "b/2": "x"} {
			require.Zero(t, locus(t, env, "put", key, value).code)
		}
		a := locus(t, env, "query", "--layout", "n:i16@0,s:s2@2", "--group", "s", "--agg", "sum(n)", "-o", "json")
		require.Zero(t, a.code, a.err)
		var got querycmd.QueryJSON
		require.NoError(t, json.Unmarshal([]byte(a.out), &got))
		require.Equal(t, [][]any{{nil, nil}, {"AB", 1.0}, {"CD", -1.0}, {map[string]any{"value_base64": "//8="}, -32768.0}}, got.Rows)
		const short = "the value has too few bytes for it (key b/2)"
		require.Equal(t, []querycmd.SkippedJSON{
			{Expression: "s", Records: 1, Reason: short}, {Expression: "n", Records: 1, Reason: short},
		}, got.Skipped)
		require.Contains(t, locus(t, env, "query", "--layout", "n:i16@0,s:s2@2", "--group", "s").out, `\xff\xff        1`)
	})
}

// TestQueryOfSpreadsheets: field names and values as in real spreadsheets, and the notes about fields that don't exist.
func TestQueryOfSpreadsheets(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		env := node(t)
		for key, value := range map[string]string{
			"a": `{"shop":"x, y","paid":3,"unit-price":3,"value":3,"plz":"80331","mixed":1,"unit price":2,"raw":0.1234567890123}`,
			"b": `{"shop":"y","unit-price":4,"value":5,"plz":"01067","mixed":"12"}`,
			"c": `{"shop":"z\n","paid":5,"unit-price":5,"value":7,"plz":"1067","mixed":"n/a"}`,
		} {
			require.Zero(t, locus(t, env, "put", key, value).code)
		}
		for _, c := range []struct {
			name      string
			args      []string
			out, note string // note is the text after the summary
		}{
			{"a mistyped field", []string{"--where", "shpo == 'x'", "--agg", "count()"}, "count()\n      0\n", "no record has a field shpo; did you mean shop?\n"},
			{"a name with a dash", []string{"--agg", "sum(unit-price)"}, "sum(unit-price)\n           null\n", "no record has a field unit or price; did you mean value[\"unit-price\"]?\n"},
			{"as it is told", []string{"--agg", `sum(value["unit-price"]) as s`}, " s\n12\n", ""},
			{"a name with a space", []string{"--agg", "sum(unit price) as s"}, "s\n2\n", ""},
			{"a column called value", []string{"--agg", "sum(value) as s", "--where", "value > 3"}, " s\n12\n", ""},
			{"leading zeros", []string{"--where", `plz == "01067"`, "--agg", "count(), max(plz) as p"}, "count()      p\n      1  01067\n", ""},
			{"missing values", []string{"--agg", "count(paid) as n, max(paid) as m"}, "n  m\n2  5\n", ""},
			{"mixed types", []string{"--agg", "sum(mixed) as s"}, "s\n1\n", "mixed: in 2 records of the wrong type, treated as missing: mixed is a string, for example \"12\" (key b); float(mixed) reads it\n"},
			{"SQL", []string{"--where", "paid IS NOT NULL AND shop <> 'y'", "--agg", "COUNT(*) AS n, SUM(paid) AS s"}, "n  s\n2  8\n", ""},
			{"a name in quotes", []string{"--group", `"unit-price"`}, "\"unit-price\"  count()\nunit-price          3\n", "\"unit-price\" is a string, the same for all records; a field of that name is written value[\"unit-price\"]\n"},
			{"CSV", []string{"--group", "shop", "--agg", "max(raw)", "-o", "csv"}, "shop,max(raw)\n\"x, y\",0.1234567890123\ny,\n\"z\n\",\n", ""},
		} {
			a := locus(t, env, append([]string{"query"}, c.args...)...)
			require.Zero(t, a.code, a.err)
			require.Equal(t, c.out, a.out, c.name)
			summary, note, _ := strings.Cut(a.err, "\n")
			require.Contains(t, summary, "3 records", c.name)
			require.Equal(t, c.note, note, c.name)
		}

		// A projection has only its rows on standard output, and a note on standard error if there are none.
		a := locus(t, env, "query", "--select", "shop as s, paid, key", "--key-order", "-o", "csv")
		require.Equal(t, answer{out: "s,paid,key\n\"x, y\",3,a\ny,,b\n\"z\n\",5,c\n"}, a)
		a = locus(t, env, "query", "--select", "shop, amount", "--where", "pad > 1")
		require.Equal(t, answer{err: "no record has a field pad; did you mean paid?\nno record has a field amount\n"}, a)
		a = locus(t, env, "query", "--select", "shop", "--where", "paid > 100")
		require.Equal(t, answer{}, a, "all fields are there")
		a = locus(t, env, "query", "--select", "shop", "--where", "mixed > 0")
		require.Equal(t, "x, y\n", a.out)
		require.Contains(t, a.err, "in 2 records of the wrong type, treated as missing: mixed is a string")
		a = locus(t, env, "query", "--select", `"unit price", key`, "--limit", "1", "--key-order")
		require.Equal(t, answer{out: "unit price\ta\n", err: "\"unit price\" is a string, the same for all records; a field of that name is written value[\"unit price\"]\n"}, a)

		// With JSON output, standard error has only what may be wrong.
		a = locus(t, env, "query", "--where", "pad > 3", "-o", "json")
		require.Equal(t, "no record has a field pad; did you mean paid?\n", a.err)
		var got querycmd.QueryJSON
		require.NoError(t, json.Unmarshal([]byte(a.out), &got))
		require.Equal(t, []querycmd.MissingJSON{{Field: "pad", Nearest: "paid"}}, got.Missing)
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

// TestQueryWithRepeatedFlags: a flag that is given again adds to the earlier ones, as --group and --agg do.
func TestQueryWithRepeatedFlags(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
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
	})
}

func TestQueryAtATimestamp(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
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
	})
}

// TestTimesInQueries: times are compared by instant in a table, and with a warning elsewhere.
func TestTimesInQueries(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		env := node(t)
		require.Zero(t, locus(t, env, "table", "create", "events", "--key", "at:time").code)
		require.Zero(t, locus(t, env, "keyspace", "create", "log", "--split-at", "b").code)
		for key, at := range map[string]string{"a": "12:00:00+00:00", "b": "13:30:00+02:00"} {
			record := `{"at":"2026-01-02T` + at + `","due":"2026-01-02T` + at[:8] + `Z"}`
			require.Zero(t, locus(t, env, "table", "put", "events", record).code)
			require.Zero(t, locus(t, env, "put", "-k", "log", key, record).code)
		}
		got := locus(t, env, "query", "--table", "events", "--where", "at >= '2026-01-02T12:00:00Z'", "--select", "at")
		require.Equal(t, "2026-01-02T12:00:00+00:00\n", got.out)
		require.Empty(t, got.err)

		for flags, warns := range map[string]bool{
			"--agg max(at)": true, "--group at": true, "--select key --by at": true, "--select key --where at<due": true,
			"--agg max(due)": false, "--agg max(seconds(at))": false, "--select at --by key": false,
		} {
			got := locus(t, env, strings.Fields("query -k log "+flags)...)
			require.Zero(t, got.code, got.err)
			require.Equal(t, warns, strings.Contains(got.err, "has times in different forms"), "%s: %s", flags, got.err)
		}
	})
}

func TestJobsWarnOfMisspelledFields(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		env := node(t)
		locus(t, env, "put", "a", `{"user":"ann"}`).is(t, "")
		for _, command := range []string{"delete", "delete --dry-run", "expire --ttl 1h", "fn apply counter 1"} {
			got := locus(t, env, strings.Fields(command+" --where usr!=null")...)
			require.Zero(t, got.code, got.err)
			require.Contains(t, got.err, "warning: no record has a field usr; did you mean user?", command)
			require.NotContains(t, locus(t, env, strings.Fields(command+" --where user==null")...).err, "warning")
		}
	})
}

func TestQueriesWarnOfRoundedNumbers(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		env := node(t)
		locus(t, env, "put", "a", `{"long":1.123456789012345678,"float":-0.00030000000000000004,"padded":1.50000000000000000000}`).is(t, "")
		for flags, warns := range map[string]bool{
			"--select long": true, "--select long --by key": true, "--agg sum(long)": true, "--select float,padded": false,
		} {
			got := locus(t, env, strings.Fields("query "+flags)...)
			require.Equal(t, warns, strings.Contains(got.err, "rounds to 17 digits"), "%s: %s", flags, got.err)
		}
	})
}
