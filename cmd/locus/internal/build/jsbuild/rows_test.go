//go:build integration

package jsbuild

import (
	"encoding/json"
	"math/rand/v2"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/udf"
)

// rowsModule parses rows and changes them. It returns their properties and their JSON, each by the adapter and by the
// engine: a reviver and a replacer make JSON.parse and JSON.stringify use the engine's own functions.
const rowsModule = `
	const describe = (rows) => Array.from(rows, (row) => [
		Object.getPrototypeOf(row) === Object.prototype, Object.isExtensible(row),
		Object.entries(Object.getOwnPropertyDescriptors(row)).map(([name, d]) => [name, Object.values(d).map(String)]),
	]);
	export const compare = sdk.pure(({text, change}) => {
		const [ours, theirs] = [JSON.parse(text), JSON.parse(text, (name, value) => value)];
		[ours, theirs].forEach(new Function("rows", change));
		const [a, b] = [ours, theirs].map((rows) => JSON.stringify(describe(rows)));
		return [a, b, JSON.stringify(ours), JSON.stringify(ours, (name, value) => value)];
	});`

// adapter/rows.c has the layouts of the engine's objects, arrays, shapes, strings and atoms. Each case depends on a
// part of them, and must give what the engine's own parser and writer do.
func TestRowLayout(t *testing.T) {
	module, _, err := buildSource(t, rowsModule)
	require.NoError(t, err)
	f := compile(t, module, "compare")
	compare := func(text, change string) {
		argument := `{"text":` + string(quote(text)) + `,"change":` + string(quote(change)) + `}`
		out, err := f.CallPure(t.Context(), udf.CodecJSON, []byte(argument))
		require.NoError(t, err, argument)
		var got [4]string
		require.NoError(t, json.Unmarshal(out.Result, &got))
		require.Equal(t, got[1], got[0], "read %s", argument)
		require.Equal(t, got[3], got[2], "written %s", argument)
	}

	const row = `{"id":1,"name":"ann","free":true,"note":null}`
	page := "[" + strings.Repeat(row+",", 11) + row + "]"
	for _, change := range []string{
		// Rows share a shape, and a change of one must not reach the others.
		``, `rows[1].more = 1`, `delete rows[1].name`, `rows.splice(0, 11); rows[0].more = 1`,
		`for (const row of rows) for (let i = 0; i < 40; i++) row["f" + i] = i`,
		`for (let i = 0; i < 100; i++) rows.push({i}); rows.length = 50`,
		`Object.freeze(rows[1])`, `Object.setPrototypeOf(rows[1], {toJSON: () => 1})`,
		`Object.defineProperty(rows[1], "hidden", {value: 1})`,
		`Object.defineProperty(rows[1], "got", {get: () => 1, enumerable: true})`,
		`Array.prototype.toJSON = null; Object.prototype.toJSON = () => 1`,
		// These names and values are left out, moved or escaped.
		`rows[1][Symbol("s")] = 1`, `rows[1][Symbol.for("s")] = 1`, `rows[1][7] = 1`, `rows[1][4e9] = 1`,
		`rows[1]["é"] = rows[2]["名"] = rows[3]['a"'] = rows[4][""] = 1`,
		`rows[1].id = undefined; rows[2].id = Symbol()`,
		`rows[1].id = NaN; rows[2].id = -1.5; rows[3].id = 2n ** 70n`,
		`const s = "abc".repeat(2000); rows[1].name = s.slice(1, -1); rows[2].name = s + s; rows[3].name = "āb"`,
		`for (let c = 0; c < 256; c++) rows.push({s: "x".repeat(c % 17) + String.fromCharCode(c) + "y".repeat(c % 3)})`,
		`for (const c of '\0"\\\x80') for (let n = 0; n < 17; n++) rows.push({s: "x".repeat(n) + c})`,
	} {
		compare(page, change)
	}

	// The second row is almost like the first.
	for _, second := range []string{
		`{}`, `{"a":1}`, `{"a":1,"b":2,"c":3}`, `{"b":1,"a":2}`, `{"a":1,"a":2}`, `{"a":1,"bc":2}`, `{"a":1,"":2}`,
		`{"a":1,"b":[2]}`, `{"a":1,"b": {"a":2}}`, ` {"a":1 ,"b":2 }`, `{"\u0061":1,"b":2}`, `[1,2]`,
	} {
		compare(`[{"a":1,"b":2},`+second+`,{"a":3,"b":4}]`, "")
	}
	compare(`[{"a\\n":1},{"a\n":2},{"Ã©":3},{"é":4}]`, "")

	r := rand.New(rand.NewPCG(7, 8))
	for range 300 {
		compare("["+strings.Join(randomRecords(r, r.IntN(12)), ",")+"]", "")
	}
}

// With a wrong layout, the adapter may find no rows, and still be right. A row then needs twice the fuel.
func TestRowsAreRecognized(t *testing.T) {
	f := compile(t, testModule(t), "echo")
	fuel := func(rows int) uint64 {
		page := "[" + strings.Repeat(`{"id":12345,"price":40,"buyer":"ann"},`, rows) + "0]"
		out, err := f.CallPure(t.Context(), udf.CodecJSON, []byte(page))
		require.NoError(t, err)
		return out.Fuel
	}
	fuel(101) // the memory grows
	require.Less(t, (fuel(101)-fuel(1))/100, uint64(6000))
}

// A page comes back as it was. After damage, the adapter accepts it only if it is JSON.
func TestRandomRows(t *testing.T) {
	r, echo := rand.New(rand.NewPCG(9, 10)), oneInstance(t, "echo")
	for range 3000 {
		page := []byte("[" + strings.Join(randomRecords(r, r.IntN(8)), ",") + "]")
		got, err := echo(page)
		require.NoError(t, err, "%s", page)
		require.Equal(t, string(page), got)

		page[r.IntN(len(page))] = pick(r, []byte("\"\\{}[],:0 \x00")...)
		_, err = echo(page)
		require.Equal(t, json.Valid(page) && utf8.Valid(page), err == nil, "%q: %v", page, err)
	}
}
