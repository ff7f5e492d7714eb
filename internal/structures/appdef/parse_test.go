package appdef

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func withTable(members string) string {
	return `{"tables": [{"key": ["org:integer", "id:string"], ` + members + `, "name": "t"}]}`
}

func withFunction(members string) string {
	return `{"tables": [{"name": "t", "key": ["org:integer"], "partition": "org"}], "functions": [{` + members + `, "name": "f"}]}`
}

func TestParseNamesTheFault(t *testing.T) {
	for _, c := range [][2]string{
		{`{} {}`, "followed by more text"},
		{`{"tabels": []}`, `unknown field "tabels"`},
		{`{"queues": ["a:b"]}`, `queue "a:b": name: it must have`},
		{`{"counters": ["a", "a"]}`, `counter "a": name: it is declared twice`},
		{`{"functions": [{"name": "f", "partition": "org"}]}`, `function "f": partition "org": no table has a partition`},
		{withTable(`"key": [], "partition": "org"`), `table "t": primary key: no fields`},
		{withTable(`"key": "id"`), `table "t": key: a JSON string is not valid here`},
		{withTable(`"key": ["id:int"]`), `table "t": the field "id" has the unknown type "int"`},
		{withTable(`"key": ["id"]`), `table "t": the field "id" needs a type`},
		{withTable(`"key": ["id:bool", "id:bool"]`), `table "t": key: the field "id" is given twice`},
		{withTable(`"partition": "id"`), `table "t": partition: "id" must be the first field`},
		{withTable(`"indexes": [{"name": "x"}]`), `table "t": index "x": no fields`},
		{withTable(`"indexes": [{"name": "x", "uniq": true}]`), `table "t": json: unknown field "uniq"`},
		{withTable(`"required": ["a..b"]`), `"a..b"`},
		{withTable(`"required": ["price:integer"]`), `"price:integer"`},
		{withTable(`"ttl": "soon"`), `table "t": the ttl "soon"`},
		{withFunction(`"trigger": "u"`), `function "f": trigger: the app has no table "u"`},
		{withFunction(`"trigger": "t", "schedule": "@daily"`), `function "f": schedule:`},
		{withFunction(`"existing": true`), `function "f": existing:`},
		{withFunction(`"shared": ["t"]`), `function "f": shared: the function is not confined`},
		{withFunction(`"partition": "org", "shared": ["u"]`), `function "f": shared: "u"`},
		{withFunction(`"partition": "org:integer?"`), `function "f": partition: the field "org" cannot be optional`},
		{withFunction(`"partition": "org", "schedule": "@daily"`), `function "f": partition:`},
	} {
		_, err := Parse(c[0])
		assert.ErrorContains(t, err, c[1], c[0])
	}
}

func TestParseCompletesFunctions(t *testing.T) {
	a, err := Parse(withFunction(`"partition": "org"`))
	require.NoError(t, err)
	require.Equal(t, "org:integer", a.Function("f").Partition.String())
	a, err = Parse(withFunction(`"trigger": "t"`))
	require.NoError(t, err)
	require.True(t, a.Function("f").Internal)
}

func FuzzParse(f *testing.F) {
	f.Add(withFunction(`"partition": "org"`))
	f.Add(`{"tables": [null], "functions": [null]}`)
	f.Fuzz(func(_ *testing.T, text string) { _, _ = Parse(text) })
}
