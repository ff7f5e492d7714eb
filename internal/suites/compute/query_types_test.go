//go:build integration

package compute

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/admin/tableclient"
	"github.com/locuskv/locus/internal/structures/tables"
	"github.com/locuskv/locus/locustest"
	"github.com/locuskv/locus/tuple"
)

const (
	typedIndexes = `"indexes":[{"name":"at","fields":["at:time"]}, {"name":"u","fields":["u:uuid"]}, {"name":"b","fields":["b:bytes"]},
		{"name":"g","fields":["g:float32"]}, {"name":"f","fields":["f:float64"]}, {"name":"i","fields":["i:integer"]},
		{"name":"email","fields":["to.email:string"]}, {"name":"ok","fields":["ok:bool"]}]`
	lowerUUID = "a0000000-0000-0000-0000-00000000000b"
	upperUUID = "A0000000-0000-0000-0000-00000000000B"
)

// The first two records spell the same values in different ways.
var typedRecords = []string{
	`{"id":1,"at":"2026-01-02T12:00:00.000Z","u":"` + lowerUUID + `","b":"/w==","g":0.1,"f":9007199254740992,"i":7,"to":{"email":"a"},"ok":true}`,
	`{"id":2,"AT":"2026-01-02T12:00:00+00:00","u":"` + upperUUID + `","b":[255],"g":0.10000000001,"f":9007199254740993,"i":7,"To":{"Email":"a"}}`,
	`{"id":3,"at":"2026-01-02T13:30:00+02:00","u":[176,0,0,0,0,0,0,0,0,0,0,0,0,0,0,0],"b":"AA==","i":18446744073709551615,"seen":["2026-01-02T11:30:00Z"]}`,
	`{"id":4,"at":"2026-01-02T12:00:00.5Z","b":"","i":18446744073709551614}`,
	`{"id":5,"at":null}`,
}

func pipelineRows(t *testing.T, db *client.DB, span client.Span, q client.Query) string {
	var rows [][]any
	for row, err := range db.QueryRows(t.Context(), span, q) {
		require.NoError(t, err)
		rows = append(rows, row)
	}
	return fmt.Sprint(rows)
}

func TestDeclaredTypes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := locustest.New(t, locustest.Permissions())
		for _, name := range []string{"plain", "box:seats", "open"} {
			table := create(t, c.DB, name, fmt.Sprintf(`{"key":["id:integer"],"protected":%t,%s}`, name != "open", typedIndexes))
			put(t, c.DB, table, typedRecords...)
			checkConditions(t, c.DB, table)
			checkResults(t, c.DB, table)
		}
		plain, err := tables.Open("plain")
		require.NoError(t, err)
		// This user may not read the keyspace with the definition.
		checkResults(t, c.User(t, "ann", client.Grant{Permission: client.PermissionRead, Keyspace: "plain"}), plain)

		ctx, out := t.Context(), c.DB.Keyspace("default")
		for range 2 { // the second request finds the job, although the types have changed
			job, err := c.DB.QueryInto(ctx, c.DB.Keyspace("plain").All(), client.Query{Aggregates: []string{"min(at)"}}, out, "first", client.JobID("j"))
			require.NoError(t, err)
			require.NoError(t, job.Wait(ctx))
			spec, err := tables.ParseSpec([]byte(`{"key":["id:integer"],"indexes":[{"name":"x","fields":["x:time"]}]}`))
			require.NoError(t, err)
			_, err = tableclient.Define(ctx, c.DB, tableclient.Runner(c.DB), plain, spec)
			require.NoError(t, err)
		}
		first, err := out.Get(ctx, []byte("first"))
		require.NoError(t, err)
		require.JSONEq(t, `{"min(at)":"2026-01-02T11:30:00Z"}`, string(first.Value))
	})
}

// TestContinuationOutlivesANewIndex: a continuation is tied to the query's argument, which must not have unused types.
func TestContinuationOutlivesANewIndex(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, db := t.Context(), locustest.New(t).DB
		table := create(t, db, "events", `{"key":["id:integer"]}`)
		put(t, db, table, typedRecords...)
		_, err := db.Keyspace("events").Split(ctx, tuple.MustPack(3))
		require.NoError(t, err)
		run := func(o client.RunOption) {
			for _, err := range db.Select(ctx, db.Keyspace("events").All(), client.Query{Select: []string{"id"}}, o) {
				require.NoError(t, err)
			}
		}
		var seen []client.Continuation
		run(client.OnContinuation(func(c client.Continuation) { seen = append(seen, c) }))
		require.NotEmpty(t, seen)
		spec, err := tables.ParseSpec([]byte(`{"key":["id:integer"],"indexes":[{"name":"at","fields":["at:time"]}]}`))
		require.NoError(t, err)
		_, err = tableclient.Define(ctx, db, tableclient.Runner(db), table, spec)
		require.NoError(t, err)
		run(client.Continue(seen[0]))
	})
}

// checkConditions compares the records and the warnings of conditions, with and without an index.
func checkConditions(t *testing.T, db *client.DB, table *tables.Table) {
	span, scope := db.Keyspace(table.Keyspaces()[0]).All(), tableclient.Scope{Where: table.Condition()}
	for _, c := range []struct{ where, ids, warning string }{
		{where: "at >= '2026-01-02T12:00:00Z'", ids: "124"},
		{where: "'2026-01-02 12:00' == at", ids: "12"},
		{where: "at < '2026-01-02T07:00:00-05:00'", ids: "3"},
		{where: "at > '2026-01-02' and at < '9999-12-31T23:59:59-05:00'", ids: "1234"},
		{where: "at in ['2026-01-02T11:30:00Z', '2026-01-02T12:00:00.50Z']", ids: "34"},
		{where: "at in seen", ids: "3"},
		{where: "(at ?? '2030-01-01') > '2026-01-02T12:00:00Z'", ids: "45"},
		{where: "at == null", ids: "5"},
		{where: "at startsWith '2026-01-02T13'", ids: "3"},
		{where: "u == '" + upperUUID + "'", ids: "12"},
		{where: "u > '" + lowerUUID + "'", ids: "3"},
		{where: "b > 'AA=='", ids: "12"},
		{where: "b <= ''", ids: "4"},
		{where: "g == 0.1 and g in [0.1] and g < 1e300", ids: "12"},
		{where: "f == 9007199254740993", ids: "12"},
		{where: "i > 18446744073709551614", ids: "3"},
		{where: "to.email == 'a'", ids: "12"},
		{where: "at > '2026'", ids: "1234", warning: "not of the declared type time"},
		{where: `i == "8"`, warning: "without quotes"},
		{where: `i == "7" and id == 9`, warning: "without quotes"},
		{where: `ok == "false"`, warning: "ok is true or false"},
	} {
		for _, where := range []string{c.where, "not (not (" + c.where + "))"} {
			r, err := db.Query(t.Context(), span, client.Query{Where: scope.And(where), GroupBy: []string{"id"}})
			require.NoError(t, err, where)
			ids, warnings := "", r.Notes
			for _, row := range r.Rows {
				ids += fmt.Sprint(row[0])
			}
			for _, s := range r.Skipped {
				warnings = append(warnings, s.Reason)
			}
			assert.Equal(t, c.ids, ids, where)
			assert.Equal(t, c.warning != "", len(warnings) > 0, "%s: %s", where, warnings)
			assert.Contains(t, strings.Join(warnings, "\n"), c.warning, where)
		}
	}
}

// checkResults checks groups, aggregates, orders and joins.
func checkResults(t *testing.T, db *client.DB, table *tables.Table) {
	span, list := db.Keyspace(table.Keyspaces()[0]).All(), func(s string) []string { return []string{s} }
	join := func(on string) []client.Join {
		return []client.Join{{Span: span, As: "o", On: on, Where: table.Condition()}}
	}
	for _, c := range []struct {
		q    client.Query
		want string
	}{
		{client.Query{Aggregates: list("min(at), max(at), count(at)")}, "[[11:30:00Z 12:00:00.5Z 4]]"},
		{client.Query{Aggregates: list("distinct(at), exact_distinct(u), distinct(b), distinct(g), distinct(f)")}, "[[3 2 3 1 1]]"},
		{client.Query{Aggregates: list("min(u), max(b), max(g), min(i), max(i)")}, "[[" + lowerUUID + " /w== 0.1 7 18446744073709551615]]"},
		{client.Query{Aggregates: list("topk(at, 1), max(at)[11:13], max(id > 2 ? null : at)")}, "[[{[{12:00:00Z 2}] 0} 12 12:00:00Z]]"},
		{client.Query{Aggregates: list("min(at ?? 'never') == 'never', max(at ?? '9999-12-31T23:00:00-05:00') > min(at)")}, "[[false true]]"},
		{client.Query{GroupBy: list("at")}, "[[<nil> 1] [11:30:00Z 1] [12:00:00Z 2] [12:00:00.5Z 1]]"},
		{client.Query{GroupBy: list("at"), By: "at", Having: "at >= '2026-01-02T13:00:00+01:00'"}, "[[12:00:00.5Z 1] [12:00:00Z 2]]"},
		{client.Query{GroupBy: list("id"), By: "max(at)", Top: 2}, "[[4 1] [1 1]]"},
		{client.Query{GroupBy: list("i"), By: "i", Having: "i > 7"}, "[[18446744073709551615 1] [18446744073709551614 1]]"},
		{client.Query{Select: list("at"), By: "at asc"}, "[[13:30:00+02:00] [12:00:00.000Z] [12:00:00+00:00] [12:00:00.5Z] [<nil>]]"},
		{client.Query{Select: list("id"), By: "b asc"}, "[[4] [3] [1] [2] [5]]"},
		{client.Query{Select: list("id, o.at"), Joins: join("at == o.at and u == o.u and g == o.g and id < o.id")}, "[[1 12:00:00+00:00]]"},
		{client.Query{Select: list("o.id"), Joins: join("seen[0] == o.at")}, "[[3]]"},
	} {
		c.q.Where = table.Condition()
		rows := pipelineRows(t, db, span, c.q)
		assert.Equal(t, c.want, strings.ReplaceAll(rows, "2026-01-02T", ""), "%+v", c.q)
		if c.q.Select == nil {
			r, err := db.Query(t.Context(), span, c.q)
			require.NoError(t, err)
			assert.Equal(t, rows, fmt.Sprint(r.Rows))
		}
	}
}
