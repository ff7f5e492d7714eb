package e2e

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/admin/tableclient"
	"github.com/locuskv/locus/internal/structures/appfmt"
	"github.com/locuskv/locus/internal/structures/tables"
	"github.com/locuskv/locus/internal/testutil/simnet"
	"github.com/locuskv/locus/table"
	"github.com/locuskv/locus/table/tabledb"
	"github.com/locuskv/locus/txn"
)

// tableRunner returns a function that runs a command of "locus table" with a text as its input.
func tableRunner(t *testing.T, env map[string]string) func(in, line string) answer {
	return func(in, line string) answer { return locusWith(t, in, env, strings.Fields("table "+line)...) }
}

// TestTableImportStoresWhatTheFileSays has inputs whose values can change on their way into a table without an error.
func TestTableImportStoresWhatTheFileSays(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		run := tableRunner(t, node(t))
		require.Zero(t, run("", "create t --key id:integer --index code=code:string? --index at=at:time?").code)

		for _, c := range []struct{ file, flags, stored, note string }{
			{"id,admin\n1,false\n", "--types admin=bool", `{"id":1,"admin":false}`, "admin bool"},
			{"id,admin\n1,FALSE\n", "", `{"id":1,"admin":"FALSE"}`, "--types admin=bool"},
			{"id;code\n1;21,75\n", "", `{"id":1,"code":"21,75"}`, "code text"},
			{"id,at\n1,20260102\n", "", `{"id":1,"at":"2026-01-02T00:00:00Z"}`, ""},
			{"ID,Code\n1,a\n", "", `{"ID":1,"Code":"a"}`, `declares "code", but the records have "Code"`},
			{`{"id":1,"rating":"unrated"}`, "--null unrated", `{"id":1}`, ""},
			{`{"id":1,"rating":"4.5"}`, "--types rating=number", `{"id":1,"rating":4.5}`, ""},
			{`{"id":1}`, "--types rating=number", `{"id":1}`, `no record has the top-level field "rating"`},
			{`{"id":1,"n":2}`, "--delimiter ;", `{"id":1,"n":2}`, "do not apply to json"},
		} {
			got := run(c.file, "import t - --replace "+c.flags)
			assert.Zero(t, got.code, got.err)
			assert.Contains(t, got.err, c.note, c.file)
			assert.Equal(t, c.stored+"\n", run("", "scan t").out, c.file)
		}
	})
}

// TestTableImportReadsAnExportFromAPipe: an export that is not recognized is stored with its key and its timestamp as
// fields, and with its value as a string. The test runs in real time, like all those with Parquet files.
func TestTableImportReadsAnExportFromAPipe(t *testing.T) {
	t.Parallel()
	env := node(t)
	run := tableRunner(t, env)
	const record = `{"key":"a","n":1}` + "\n"
	require.Zero(t, run("", "create from --key key:string").code)
	require.Zero(t, run(record, "insert from -").code)

	for _, format := range []string{"json", "parquet"} {
		export := locus(t, env, "export", "-", "--table", "from", "--format", format).out
		require.Zero(t, run("", "create "+format+" --key key:string").code)
		got := run(export, "import "+format+" -")
		assert.Zero(t, got.code, got.err)
		assert.Equal(t, record, run("", "scan "+format).out, format)

		assert.Contains(t, run(export, "import "+format+" - --types n=text").err, "restored unchanged")
	}

	// Another program's Parquet file is no export, and has columns that --types can name.
	file := filepath.Join("..", "files", "parquetfile", "testdata", "pandas-index.parquet")
	other, err := os.ReadFile(file)
	require.NoError(t, err)
	require.Zero(t, run("", "create other --key city:string").code)
	got := run(string(other), "import other - --types order_id=text --rows 1")
	assert.Zero(t, got.code, got.err)
	run("", "scan other").is(t, `{"city":"Ulm","order_id":"100"}`+"\n")
}

// Otherwise the records of the other tables replace those with the same primary keys.
func TestTableImportRefusesAnExportOfSeveralTables(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		env := node(t)
		run := tableRunner(t, env)
		for _, name := range []string{"a", "b"} {
			require.Zero(t, run("", "create box:"+name+" --key t:string,id:integer").code)
			require.Zero(t, run(`{"t":"x","id":1,"of":"`+name+`"}`, "insert box:"+name+" -").code)
		}

		for _, part := range [][]string{nil, {"--partition", "x"}} {
			export := locus(t, env, append([]string{"export", "-", "-k", "box"}, part...)...).out
			assert.Contains(t, run(export, "import box:a -").err, "locus export --table")
			assert.Contains(t, run("", "scan box:a").out, `"of":"a"`)
		}
	})
}

// TestImportAppliesFlagsToAnExport: the flags must not be ignored because the records have keys of their own.
func TestImportAppliesFlagsToAnExport(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		env := node(t)
		const export = `{"key":"a","value":"1","timestamp":"1.00000"}` + "\n" +
			`{"key":"b","value":"2","timestamp":"1.00000"}`
		assert.Contains(t, locusWith(t, export, env, "import", "-", "--null", "1").err, "restored unchanged")
		assert.Zero(t, locusWith(t, export, env, "import", "-", "--skip", "1").code)
		locus(t, env, "scan").is(t, "b\t2\n")
	})
}

// TestOneSpellingOfTimes: an import, a lookup and a query must agree on what a text means.
func TestOneSpellingOfTimes(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		env := node(t)
		run := tableRunner(t, env)
		require.Zero(t, run("", "create t --key id:integer --index at=at:time").code)

		spellings := []string{"2 Jan 2026", "20260102", "1767312000000", "Jan 2, 2026 12:00 AM", "2026-01-02T01+01"}
		for _, text := range spellings {
			got := run(`{"id":1,"at":"`+text+`","text":"`+text+`"}`, "import t - --replace")
			assert.Zero(t, got.code, got.err)
			assert.Equal(t, "1\n", locus(t, env, "table", "count", "t", "--index", "at", text).out, text)

			const both = "seconds(at) == 1767312000 and seconds(text) == 1767312000"
			assert.Contains(t, locus(t, env, "query", "--table", "t", "--where", both, "--select", "text").out, text)
		}

		assert.NotZero(t, run(`{"id":2,"at":2026010215}`, "import t -").code, "it would be a Unix time of 2034")
		unset := locus(t, env, "table", "delete", "t", "--where", "at >= $since", "--param", "since=")
		assert.Contains(t, unset.err, "the empty string is no time")
		assert.Equal(t, "1\n", run("", "count t").out)
	})
}

// TestTablesOfAnAppGetTheDeclaredNames: the key and the indexes take "Buyer" for "buyer", but JavaScript does not, so
// the app sells a seat again if the record keeps that spelling.
func TestTablesOfAnAppGetTheDeclaredNames(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		ctx, env := simnet.Context(t), node(t)
		run := tableRunner(t, env)
		db, err := client.Open(ctx, client.Options{Addrs: []string{env["LOCUS_ADDR"]}})
		require.NoError(t, err)
		defer db.Close()

		const spec = `{"key":["id:integer"],"indexes":[{"name":"by","fields":["buyer:string?"]}],"required":["price"]}`
		for _, name := range []string{"shop:colocated", "shop:partitioned", "box:standalone"} {
			s, err := tables.ParseSpec([]byte(spec))
			require.NoError(t, err)
			s.Colocated = name == "shop:colocated"
			seats, err := tables.Open(name)
			require.NoError(t, err)
			require.NoError(t, tableclient.Create(ctx, db, seats, s))
		}
		require.NoError(t, tableclient.Runner(db).Transact(ctx, func(tx txn.Tx) error {
			deployed := txn.Write{Keyspace: "shop", Key: []byte(appfmt.Mark), Value: []byte{}, ByTable: true}
			return tx.(txn.Writer).Write(deployed)
		}))

		const file = "ID,Price,Buyer,Note\n7,40,ann,aisle\n"
		for _, name := range []string{"shop:colocated", "shop:partitioned"} {
			imported := run(file, "import "+name+" -")
			assert.Contains(t, imported.err, `"Price" is stored as "price"`)
			assert.Contains(t, imported.err, "other fields keep their spelling")
			assert.Equal(t, `{"id":7,"price":40,"buyer":"ann","Note":"aisle"}`+"\n", run("", "get "+name+" 7").out)
			resumed := run(file, "import "+name+" - --resume -o json")
			assert.JSONEq(t, `{"records":1,"replaced":0,"refused":0,"unchanged":1}`, resumed.out)

			assert.Zero(t, run(`{"ID":8,"Price":40,"Buyer":"bob"}`, "insert "+name+" -").code)
			assert.Equal(t, `{"id":8,"price":40,"buyer":"bob"}`+"\n", run("", "get "+name+" 8").out)

			assert.Zero(t, run(`{"id":8,"PRICE":40}`, "put "+name+" -").code)
			updated := run("", "update "+name+` 8 --set {"Buyer":"eve","Price":50}`)
			assert.JSONEq(t, `{"id":8,"price":50,"buyer":"eve"}`, updated.out)

			type untagged struct {
				ID    int `json:"id"`
				Price int
				Buyer string
			}
			seats := table.MustDefine[untagged](name, []string{"id"})
			_, err := db.Transact(ctx, func(tx *client.Tx) error {
				return seats.Put(tx.Portable(), untagged{7, 60, "joe"})
			})
			require.NoError(t, err)
			assert.JSONEq(t, `{"id":7,"price":60,"buyer":"joe","Note":"aisle"}`, run("", "get "+name+" 7").out)
			require.NoError(t, tabledb.Insert(ctx, db, seats, untagged{9, 70, "kim"}))
			assert.JSONEq(t, `{"id":9,"price":70,"buyer":"kim"}`, run("", "get "+name+" 9").out)
			assert.Zero(t, run("", "check "+name).code)
		}

		// The programs of a table without an app may rely on the spelling that they have written.
		assert.Contains(t, run(file, "import box:standalone -").err, `declares "buyer", but the records have "Buyer"`)
		assert.Zero(t, run(`{"ID":8,"Price":1}`, "insert box:standalone -").code)
		run("", "get box:standalone 7").is(t, `{"ID":7,"Price":40,"Buyer":"ann","Note":"aisle"}`+"\n")
		run("", "get box:standalone 8").is(t, `{"ID":8,"Price":1}`+"\n")
	})
}
