//go:build integration

package e2e

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/cmd/locus/internal/commands/querycmd"
)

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
