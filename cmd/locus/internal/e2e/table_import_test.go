//go:build integration

package e2e

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// TestTableImportInFileOrder: concurrent transactions have the result of writing one row after another. Rows compete for
// keys, for unique values, and for the values that they free by replacing a stored record.
func TestTableImportInFileOrder(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		env := node(t)
		run := func(in, line string) answer { return locusWith(t, in, env, strings.Fields("table "+line)...) }
		require.Zero(t, run("", "create t --key id:integer --index a=a:integer,unique --index b=b:integer,unique,sparse").code)
		type row struct{ a, b int }
		model, random := map[int]row{}, rand.New(rand.NewPCG(1, 2))
		for _, file := range []struct {
			rows  int
			flags string
		}{{300, ""}, {2500, "--replace"}, {500, "--replace"}} {
			csv, refused := "id,a,b\n", 0
			for range file.rows {
				id, r := random.IntN(3000), row{random.IntN(4000), max(0, random.IntN(8000)-6000)}
				csv += fmt.Sprintf("%d,%d,%d\n", id, r.a, r.b)
				taken := false
				for other, o := range model {
					taken = taken || other == id && file.flags == "" && o != r || other != id && (o.a == r.a || o.b == r.b && r.b != 0)
				}
				if taken {
					refused++
				} else {
					model[id] = r
				}
			}
			report, want := run(csv, "import t - -o json "+file.flags).out, ""
			for _, id := range slices.Sorted(maps.Keys(model)) {
				want += fmt.Sprintf("{\"id\":%d,\"a\":%d,\"b\":%d}\n", id, model[id].a, model[id].b)
			}
			run("", "scan t").is(t, want)
			require.Regexp(t, fmt.Sprintf(`"refused": ?%d\b`, refused), report)
		}
	})
}

func TestTableImportConverts(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		env := node(t)
		run := func(in, line string) answer { return locusWith(t, in, env, strings.Fields("table "+line)...) }
		const twoWays = "45.000 with --types qty=number, 45000 with --types qty=comma"
		const mongo = `{"id":{"$oid":"65e5a2f0c1d2e3f4a5b6c7d8"},"at":{"$date":{"$numberLong":"1500"}}}`
		const plain = `{"id":"65e5a2f0c1d2e3f4a5b6c7d8","at":"1970-01-01T00:00:01.5`
		for i, c := range []struct {
			field, file, flags string
			stored             string // empty if the import fails
			note               string
		}{
			{"qty:integer", "id;qty;price\n1;45.000;1,50\n", "", "", twoWays},
			{"Qty:float64", "id\tqty\tprice\n1\t45.000\t1,50\n", "", "", twoWays},
			{"qty:integer", "id,qty,price\n1,45.000,\"1,50\"\n", "", "", twoWays},
			{"qty:integer", "id,qty\n1,45.000\n2,12\n", "", "", twoWays},
			{"qty:integer", "id;qty;price\n1;45.000;1,50\n", "--text", "", twoWays},
			{"qty:integer", "id;qty;price\n1;45.000;1,50\n", "--types qty=comma", `"qty":45000,`, ""},
			{"qty:integer", "id;qty;price\n1;45.000;1,50\n", "--types qty=number", `"qty":45,`, ""},
			{"qty:string", "id;qty;price\n1;45.000;1,50\n", "", `"qty":"45.000",`, ""},
			{"qty:integer", "id;qty;price\n1;45.000;1.50\n", "", `"qty":45,`, ""},
			{"qty:float64", "id,qty\n1,1.125\n2,2.4\n3,2.40\n", "", `"qty":1.125}`, ""},
			{"qty:float64", "id,qty\n1,1.125\n", "--text", `"qty":1.125}`, ""},
			{"at:time", mongo, "", plain, ""},
			{"at:time", mongo, "--format mongoexport", plain, ""},
			{"mail:string", `{"id":1} {"id":2,"Mail":"a"}`, "", `"a"`, `warning: the table declares "mail"`},
			{"mail:string", `{"id":1,"email":"a"}`, "", `"a"`, `warning: no imported record has a value for the indexed field "mail"`},
			{"n:integer", "id,n\na,1\nb,2\nTotal,3\n\nend\n", "--text", `"Total"`, "seems to be a row of totals"},
		} {
			name := fmt.Sprint("t", i)
			require.Zero(t, run("", "create "+name+" --key id:string --index x="+c.field).code)
			got, stored := run(c.file, "import "+name+" - "+c.flags), run("", "scan "+name).out
			assert.Equal(t, c.stored == "", got.code != 0, "%v: %s", c, got.err)
			assert.Equal(t, c.stored == "", stored == "", c)
			assert.Contains(t, stored, c.stored, c)
			assert.Contains(t, got.err, c.note, c)
			assert.Equal(t, strings.Contains(c.note, "warning"), strings.Contains(got.err, "warning"), c)
		}
	})
}

func TestTableImport(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		env := node(t)
		run := func(line string) answer { return locus(t, env, strings.Fields("table "+line)...) }
		require.Equal(t, 0, run("create box:seats --key hall:integer,n:integer --index by-code=hall,code:string,unique").code)
		csv := "hall,n,code,price\n"
		for i := range 3000 {
			csv += fmt.Sprintf("%d,%d,c%d,%d\n", i%100, i%1500, i%1500, i)
		}
		imported := locusWith(t, csv+"7,,x,1\n", env, "table", "import", "box:seats", "-", "--replace")
		require.Equal(t, 1, imported.code)
		require.Contains(t, imported.out, "imported 3,000 records")
		require.Contains(t, imported.err, `record 3001 is left out: invalid argument: box:seats: the record lacks the key field "n"`)
		require.Contains(t, imported.err, "1,500 records replaced others with the same key, first record 1501")
		require.Equal(t, 1500, strings.Count(run("scan box:seats").out, "\n"))
		require.NotRegexp(t, `"price":(\d{1,3}|1[0-4]\d\d)}`, run("scan box:seats").out, "later records replace earlier ones")

		again := locusWith(t, "hall,n,code\n7,7,new\n7,9000,c107\n7,9001,new\n", env, "table", "import", "box:seats", "-", "--no-replace", "-o", "json")
		require.JSONEq(t, `{"records":1,"replaced":0,"refused":2,"differing":1}`, again.out)
		run("delete box:seats 7 --all --after 7").is(t, "deleted 15 records\n")
		run("delete box:seats --all").is(t, "deleted 1,486 records\n")
		require.Equal(t, 0, run("check box:seats").code)
	})
}
