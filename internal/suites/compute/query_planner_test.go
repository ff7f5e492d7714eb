//go:build integration

package compute

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/admin/tableclient"
	"github.com/locuskv/locus/internal/structures/tables"
	"github.com/locuskv/locus/locustest"
	"github.com/locuskv/locus/tuple"
	"github.com/locuskv/locus/txn"
)

func create(t *testing.T, db *client.DB, name, definition string) *tables.Table {
	table, err := tables.Open(name)
	require.NoError(t, err)
	spec, err := tables.ParseSpec([]byte(definition))
	require.NoError(t, err)
	require.NoError(t, tableclient.Create(t.Context(), db, table, spec))
	return table
}

func put(t *testing.T, db *client.DB, table *tables.Table, records ...string) {
	require.NoError(t, tableclient.Runner(db).Transact(t.Context(), func(tx txn.Tx) error {
		for _, record := range records {
			row, err := table.NewRow([]byte(record))
			if err == nil {
				err = table.Put(tx, row)
			}
			if err != nil {
				return err
			}
		}
		return nil
	}))
}

// ask returns the rows of a query as an aggregation, a projection and a pipeline, and the access of the first.
func ask(t *testing.T, db *client.DB, span client.Span, where string, opts ...client.RunOption) (rows [3][][]any, access string) {
	explain := client.Explain(func(p client.Plan) { access = strings.Join(p.Access, "\n") }, nil)
	r, err := db.Query(t.Context(), span, client.Query{Where: where, GroupBy: []string{"key"}}, append(opts, explain)...)
	require.NoError(t, err, where)
	rows[0] = r.Rows
	q := client.Query{Where: where, Select: []string{"key", "value"}}
	for row, err := range db.Select(t.Context(), span, q, append(opts, client.KeyOrder())...) {
		require.NoError(t, err, where)
		rows[1] = append(rows[1], row)
	}
	for row, err := range db.QueryRows(t.Context(), span, q, append(opts, client.KeyOrder())...) {
		require.NoError(t, err, where)
		rows[2] = append(rows[2], row)
	}
	return rows, access
}

func pick[T any](r *rand.Rand, from ...T) T { return from[r.IntN(len(from))] }

// values are the JSON of the fields of records, and also constants. others are only constants.
var (
	values = map[string][]string{
		"p":   {`"a"`, `"ab"`, `"b"`},
		"id":  {"0", "1", "2", "3", "4", "5", "6", "7", "8", "9", "10", "11", "12", "13", "14", "15", "16", "17", "18", "19"},
		"n":   {"-1", "0", "2", "3", "9007199254740993", "18446744073709551615"},
		"s":   {`""`, `"x"`, `"xy"`, `"é"`},
		"opt": {"0", "1", "2"},
		"f":   {"0", "0.1", "2", "9007199254740992", "9007199254740993"},
		"g":   {"0", "1e-60", "0.1", "0.10000000001", "0.09999999999", "16777217"},
		"ok":  {"true", "false"},
		"at":  {`"2026-01-02T00:30:00+14:00"`, `"2026-01-01T23:30:00-12:00"`, `"2026-01-02T12:00:00Z"`, `"2026-01-02T12:00:00.5Z"`, `"2026-03-01T00:00:00Z"`},
		"u":   {`"123e4567-e89b-12d3-a456-426614174000"`, `"123E4567-E89B-12D3-A456-426614174000"`, `"a23e4567-e89b-12d3-a456-426614174000"`},
	}
	others = map[string][]string{"n": {"2.0", "2.5", "-0.5", "1e30", `"2"`}, "id": {"3.5", "1 + 2"}, "s": {"7"}, "at": {`"2026-01-02"`, `"2026"`}}
	fields = []string{"p", "id", "n", "s", "opt", "f", "g", "ok", "at", "u"}
)

const indexes = `"indexes":[
	{"name":"n","fields":["n:integer"]}, {"name":"s-n","fields":["s:string","n:integer"],"sparse":true},
	{"name":"opt","fields":["opt:integer?"],"sparse":true}, {"name":"f","fields":["f:float64"]},
	{"name":"g","fields":["g:float32"],"sparse":true}, {"name":"at","fields":["at:time"]}, {"name":"u","fields":["u:uuid"]},
	{"name":"p-ok","fields":["p:string","ok:bool"]}, {"name":"p-s","fields":["p:string","s:string"]},
	{"name":"tags","fields":["tags[]:string","at:time"]}, {"name":"ok-marks","fields":["ok:bool","marks[]:float64"]},
	{"name":"p-opt-f","fields":["p:string","opt:integer?","f:float64"]}]`

func randomRecord(r *rand.Rand) string {
	record := map[string]json.RawMessage{}
	for i, f := range fields {
		if absent := r.IntN(8); i < 2 || absent > 1 {
			record[f] = json.RawMessage(pick(r, values[f]...))
		} else if absent == 1 {
			record[f] = json.RawMessage("null")
		}
	}
	record["tags"], record["marks"] = json.RawMessage(randomList(r, values["s"])), json.RawMessage(randomList(r, values["f"]))
	text, _ := json.Marshal(record)
	return string(text)
}

func randomList(r *rand.Rand, from []string) string {
	items := make([]string, r.IntN(4))
	for i := range items {
		items[i] = pick(r, from...)
	}
	return "[" + strings.Join(items, ",") + "]"
}

func randomComparison(r *rand.Rand) string {
	f := pick(r, fields...)
	switch r.IntN(8) {
	case 0, 1:
		return f + pick(r, " in ", " in ", " not in ") + strings.ReplaceAll(randomList(r, append(others[f], values[f]...)), "1 + 2", "3")
	case 2:
		return pick(r, pick(r, values["s"]...)+" in tags", "'x' in tags and 'xy' in tags", "ok == true and "+pick(r, values["f"]...)+" in marks", "tags == 'x'")
	}
	constant, operator := pick(r, append(others[f], values[f]...)...), pick(r, "==", "==", "==", "<", "<=", ">", ">=", "!=")
	if f == "at" && r.IntN(2) == 0 {
		f, constant = "seconds(at)", "seconds("+constant+")"
	}
	if r.IntN(4) == 0 {
		f, constant = constant, f
	}
	return f + " " + operator + " " + constant
}

// tryEachComparison compares each indexed field with each constant in each way.
func tryEachComparison(t *testing.T, db *client.DB, ks *client.Keyspace) {
	count := func(where string) *client.QueryResult {
		r, err := db.Query(t.Context(), ks.All(), client.Query{Where: where})
		require.NoError(t, err)
		return r
	}
	for _, f := range []string{"p", "n", "opt", "f", "g", "at", "u"} {
		narrowed := false
		for _, constant := range append(others[f], values[f]...) {
			for _, operator := range []string{" == ", " < ", " <= ", " > ", " >= "} {
				got, want := count(f+operator+constant), count("not (not ("+f+operator+constant+"))")
				require.Equal(t, want.Matched, got.Matched, f+operator+constant)
				narrowed = narrowed || got.Matched > 0 && got.Records < want.Records
			}
		}
		require.True(t, narrowed, f)
	}
}

func TestH7IndexesGiveTheResultsOfScans(t *testing.T) {
	for _, name := range []string{"plain", "box:seats"} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				db, r := locustest.New(t).DB, rand.New(rand.NewPCG(1, 2))
				table := create(t, db, name, `{"key":["p:string","id:integer"],`+indexes+`}`)
				ks, scope := db.Keyspace(table.Keyspaces()[0]), tableclient.Scope{Where: table.Condition()}
				if table.Partitioned() {
					put(t, db, create(t, db, "box:other", `{"key":["p:string","id:integer"]}`), randomRecord(r), randomRecord(r))
				}
				for _, at := range []string{"ab", "b"} {
					_, err := ks.Split(t.Context(), tuple.MustPack(at))
					require.NoError(t, err)
				}
				for range 80 {
					put(t, db, table, randomRecord(r))
				}
				// The index must be read at the query's timestamp, and not at the present.
				then, err := ks.Fresh(t.Context(), ks.All())
				require.NoError(t, err)
				for range 40 {
					put(t, db, table, randomRecord(r))
				}
				byIndex := 0
				if !table.Partitioned() {
					tryEachComparison(t, db, ks)
				}
				for range 80 {
					where := randomComparison(r)
					for range r.IntN(3) {
						where += pick(r, " and ", " and ", " and ", " or ") + randomComparison(r)
					}
					span := pick(r, ks.All(), ks.Prefix(tuple.MustPack("a")), ks.Span(tuple.MustPack("a", 9), tuple.MustPack("b", 5)))
					at := client.AtTimestamp(then)
					got, access := ask(t, db, span, scope.And(where), at)
					want, scanned := ask(t, db, span, scope.And("not (not ("+where+"))"), at)
					require.Contains(t, scanned, "a scan; no index is used")
					require.Equal(t, want, got, "%s\n%s", where, access)
					if len(got[0]) > 0 && strings.HasSuffix(access, " records") {
						byIndex++
					}
				}
				require.Greater(t, byIndex, 10)
			})
		})
	}
}

// page returns the rows of a pipeline, its access, and the number of records that it has read.
func page(t *testing.T, db *client.DB, span client.Span, q client.Query) (rows [][]any, access string, read int) {
	explain := client.Explain(func(p client.Plan) { access = strings.Join(p.Access, "\n") }, nil)
	q.NoTotal = true
	summary := client.OnSummary(nil, func(r *client.QueryResult) { read = int(r.Records) })
	for row, err := range db.QueryRows(t.Context(), span, q, explain, summary, client.KeyOrder()) {
		require.NoError(t, err, "%+v", q)
		rows = append(rows, row)
	}
	return rows, access, read
}

func TestH7OrdersGiveTheResultsOfSorts(t *testing.T) {
	for _, name := range []string{"plain", "box:seats"} {
		synctest.Test(t, func(t *testing.T) {
			db, r := locustest.New(t).DB, rand.New(rand.NewPCG(3, 4))
			table := create(t, db, name, `{"key":["p:string","id:integer"],`+indexes+`}`)
			ks, scope := db.Keyspace(table.Keyspaces()[0]), tableclient.Scope{Where: table.Condition()}
			_, err := ks.Split(t.Context(), tuple.MustPack("ab"))
			require.NoError(t, err)
			for range 100 {
				put(t, db, table, randomRecord(r))
			}
			early := 0
			for i := range 500 {
				if i%10 == 0 {
					put(t, db, table, randomRecord(r))
				}
				where := pick(r, "true", "true", "p == 'a'", "p in ['b', 'a']", "'x' in tags", "s > ''", "ok == true")
				for range r.IntN(2) {
					where += " and " + randomComparison(r)
				}
				order := pick(r, pick(r, fields...), pick(r, fields...), "", "key", "p id", "opt f", "p opt f", "s n", "ok key", "n p id", "at -id", "tags", "other")
				by := strings.Fields(order + pick(r, "", "", " "+pick(r, fields...)))
				direction := pick(r, " asc", " desc")
				for i := range by {
					by[i] += pick(r, direction, direction, " asc", " desc")
				}
				span := pick(r, ks.All(), ks.All(), ks.Prefix(tuple.MustPack("a")), ks.Span(tuple.MustPack("a", 9), tuple.MustPack("b", 5)))
				q := client.Query{Where: scope.And("not (not (" + where + "))"), Select: []string{"key", pick(r, "n as other", "n as f")}, By: strings.Join(by, ",")}
				all, _, _ := page(t, db, span, q)
				q.Where = scope.And(where)
				q.Top = pick(r, 1, 2, 5, 15, 50)
				q.Offset = pick(r, 0, 0, 3)
				got, access, _ := page(t, db, span, q)
				want := all[min(len(all), q.Offset):min(len(all), q.Offset+q.Top)]
				require.Equal(t, fmt.Sprintf("%q", want), fmt.Sprintf("%q", got), "%+v\n%s", q, access)
				if strings.Contains(access, "stops after") && len(all) > q.Offset+q.Top {
					early++
				}
			}
			require.Greater(t, early, 60)
		})
	}
}

func TestPagesReadFewRecords(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db := locustest.New(t).DB
		table := create(t, db, "box:posts", `{"key":["p:string","id:integer"],"indexes":[{"name":"at","fields":["at:integer"]},
			{"name":"tags","fields":["p:string","tags[]:integer","at:integer"]}]}`)
		var records []string
		for id := range 13_000 {
			if records = append(records, fmt.Sprintf(`{"p":"a","id":%d,"at":%d,"tags":[%d]}`, id, -id, id%100)); len(records) == 500 {
				put(t, db, table, records...)
				records = nil
			}
		}
		span := db.Keyspace("box").Prefix(tuple.MustPack("a"))
		for _, c := range []struct {
			where, by           string
			offset, first, read int
			access              string
		}{
			{"true", "id", 0, 12_999, 20, "the primary key gives the order"},
			{"true", "", 0, 0, 20, "the primary key gives the order"},
			{"id % 10 == 9", "id asc", 10, 109, 300, "the primary key gives the order"},
			{"true", "at asc", 0, 12_999, 20, `the index "at" gives the order`},
			{"7 in tags", "at", 0, 7, 20, `the index "tags" gives the order`},
			{"7 in tags", "id", 0, 12_907, 130, `the index "tags" selects`},
			{"id in [5, 12000, 5]", "at", 0, 5, 2, "the primary key selects"},
			{"at in [-5, -12000]", "at", 0, 5, 2, `the index "at"`},
			{"id + 0 == 5", "id", 0, 5, 13_000, "do not decide the result"},
		} {
			rows, access, read := page(t, db, span, client.Query{Where: "in_table('posts') and " + c.where, Select: []string{"id"}, By: c.by, Top: 20, Offset: c.offset})
			require.Contains(t, access, c.access, c)
			require.EqualValues(t, c.first, rows[0][0], c)
			require.Equal(t, c.read, read, c)
		}
	})
}

func TestAccess(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := locustest.New(t, locustest.Permissions())
		seats := create(t, c.DB, "box:seats", `{"key":["p:string","id:integer"],"indexes":[{"name":"state","fields":["p:string","state:string"]},
			{"name":"code","fields":["code:string"],"sparse":true}, {"name":"city","fields":["a.city:string"]}]}`)
		put(t, c.DB, seats, `{"p":"acme","id":1,"state":"free","code":"x","a":{"city":"Rome"}}`, `{"p":"acme","id":2,"state":"sold"}`, `{"p":"b","id":1,"state":"free"}`)
		ann := c.User(t, "ann", client.Grant{Permission: client.PermissionRead, Keyspace: "box", Prefix: tuple.MustPack("acme")})
		check := func(db *client.DB, prefix []byte, where string, count int, want string) {
			t.Helper()
			rows, access := ask(t, db, db.Keyspace("box").Prefix(prefix), "in_table('seats') and "+where)
			require.Contains(t, access, want)
			require.Len(t, rows[2], count)
		}
		acme := tuple.MustPack("acme")
		check(ann, acme, "state == 'free'", 1, `box:seats: the index "state" selects 1 records`)
		check(ann, acme, "state == 'none'", 0, `the index "state" selects 0 records`)
		check(ann, acme, "code == 'x'", 1, `no index is used: the index "code": permission denied`)
		check(c.DB, acme, "code == 'x'", 1, `the index "code" selects 1 records`)
		check(c.DB, nil, "state == 'free'", 2, "is local")
		check(c.DB, nil, "code < 'y'", 1, "is sparse")
		check(c.DB, nil, "p == 'acme' and id == 2", 1, "the whole primary key")

		box := c.DB.Keyspace("box")
		r, err := c.DB.Query(t.Context(), box.All(), client.Query{Where: "in_table('seats') and p == 'acme' and state == 'free'"})
		require.NoError(t, err)
		require.EqualValues(t, 1, r.Records, "only the selected record is read")

		// a.city is the field of the partner, and not the one with the index.
		join := client.Join{Span: box.All(), As: "a", On: "id == a.id", Where: "in_table('cities')"}
		put(t, c.DB, create(t, c.DB, "box:cities", `{"key":["p:string","id:integer"]}`), `{"p":"acme","id":2,"city":"Rome"}`)
		var rows [][]any
		for row, err := range c.DB.QueryRows(t.Context(), box.All(), client.Query{Where: "in_table('seats') and a.city == 'Rome'", Select: []string{"id"}, Joins: []client.Join{join}}) {
			require.NoError(t, err)
			rows = append(rows, row)
		}
		require.Equal(t, [][]any{{int64(2)}}, rows)

		// Long keys reach the limit with few records, and fill several batches below it.
		long := create(t, c.DB, "long", `{"key":["k:string"],"indexes":[{"name":"n","fields":["n:integer"]}]}`)
		for i := range 300 {
			put(t, c.DB, long, fmt.Sprintf(`{"k":"%04000d","n":%d}`, i, i))
		}
		for where, want := range map[string]string{"n >= 0": "it selects more than", "n >= 100": "selects 200 records"} {
			got, access := ask(t, c.DB, c.DB.Keyspace("long").All(), where)
			scanned, _ := ask(t, c.DB, c.DB.Keyspace("long").All(), "not (not ("+where+"))")
			require.Contains(t, access, want)
			require.Equal(t, scanned, got)
		}

		create(t, c.DB, "open", `{"key":["id:integer"],"protected":false}`)
		_, access := ask(t, c.DB, c.DB.Keyspace("open").All(), "id == 1")
		require.Contains(t, access, "not protected")
		_, access = ask(t, c.DB, c.DB.Keyspace("default").All(), "id == 1")
		require.Empty(t, access)
	})
}
