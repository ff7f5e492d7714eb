//go:build integration

package jsbuild

import (
	"encoding/json"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/admin/appclient"
	"github.com/locuskv/locus/locustest"
	"github.com/locuskv/locus/udf/local"
	"github.com/locuskv/locus/udf/wasm"
)

func TestDefinitionOfFieldsAndMigrations(t *testing.T) {
	definitionOf := func(source string) string {
		module, _, err := buildSource(t, source)
		require.NoError(t, err)
		definition, err := wasm.Definition(t.Context(), module)
		require.NoError(t, err)
		return definition
	}

	// The exports of a module are sorted by name, and migrations must not be.
	assert.JSONEq(t, `{
		"tables":[{"name":"t","fields":["id:integer","b:json?","a:time[]"],
			"key":["id"],"indexes":[{"name":"x","fields":["a"]}]}],
		"queues":[],"counters":[],"functions":[{"name":"a","internal":true},{"name":"z","internal":true}],
		"migrations":[{"name":"z","table":"t"},{"name":"a","table":"t"}]}`, definitionOf(`
		export const t = sdk.table("t", {
			fields: {id: "integer", b: sdk.json("?"), a: "time[]"}, key: ["id"], indexes: {x: ["a"]},
		});
		export const z = sdk.migration({on: t}, () => {}), a = sdk.migration({on: t}, () => {});`))

	// Earlier nodes refuse unknown members.
	assert.Equal(t, `{"tables":[{"name":"t","key":["id:integer"],"indexes":[]}],"queues":[],"counters":[],`+
		`"functions":[{"name":"f","unconfined":false}]}`,
		definitionOf(`sdk.table("t", {key: ["id:integer"]}); export const f = sdk.view(() => 1)`))

	const table = `const t = sdk.table("t", {fields: {id: "integer"}, key: ["id"]});
		export const f = sdk.view(() => 1);`
	for source, want := range map[string]string{
		table + `sdk.migration({on: t}, () => {})`:                         `must export each migration of "t"`,
		table + `export const m = sdk.migration({on: t}, () => {}), n = m`: `under one name`,
		table + `export const m = sdk.migration(() => {})`:                 `migration takes { on: TABLE } first`,
		`sdk.table("t", {fields: ["id:integer"], key: ["id"]})`:            `fields must be an object`,
	} {
		_, _, err := buildSource(t, source)
		assert.ErrorContains(t, err, want)
	}
}

// eventsApp runs the code in its argument. Its trigger reports what it gets.
const eventsApp = `
	const t = sdk.table("t", {
		fields: {
			at: "time", id: "integer", until: "time?", edits: "time[]?",
			photo: "bytes?", n: "float64?", text: "string?",
		},
		key: ["at"], indexes: {byID: {fields: ["id"], unique: true}, byEdit: ["edits"]},
	});
	const seen = sdk.queue("seen");
	export const report = sdk.trigger({on: t}, (tx, {value, previous}) =>
		seen.enqueue(tx, [value?.at instanceof Date, previous?.at instanceof Date]));
	export const run = sdk.procedure((tx, code) =>
		new Function("tx", "t", "first", code)(tx, t, () => t.get(tx, 1, {index: "byID"})));
	export const fill = sdk.migration({on: t}, () => {});`

func TestTimesAreDates(t *testing.T) {
	module, _, err := buildSource(t, eventsApp)
	require.NoError(t, err)
	app, err := local.OpenApp(t.Context(), module, cacheDir())
	require.NoError(t, err)

	const stored = `{"at":"2030-01-31T12:00:00.123456Z","id":1,"until":"2030-01-31T14:00:00+02:00",` +
		`"edits":["1969-12-31T23:59:59.999999999Z","2030-01-01T00:00:00.000Z"],` +
		`"photo":"+/8=","text":"2030-01-31T12:00:00Z"}`
	_, err = app.Step(t.Context(), ".put", "t", stored)
	require.NoError(t, err)

	for _, c := range []struct{ code, want string }{
		{`const r = first();
			return [+r.at, +r.until, r.edits.map(Number), [...r.photo], typeof r.text, Object.keys(r.at)]`,
			`[1896091200123,1896091200000,[-1,1893456000000],[251,255],"string",[]]`},

		// The microseconds stay in a row that is written back, in a key and in a bound.
		{`t.put(tx, {...first()}); return [...t.scan(tx)]`, `[` + stored + `]`},
		{`const {at, edits} = first();
			return [t.count(tx, {equal: [at]}), t.count(tx, {through: at}), t.count(tx, {after: at}),
				t.count(tx, {index: "byEdit", equal: [edits[0]]}), t.count(tx, {equal: [new Date(at)]})]`,
			`[1,1,0,1,0]`},
		{`const {at} = first();
			const rows = [t.get(tx, at), ...t.getMany(tx, [at, new Date(0)]), ...t.list(tx).records, ...t.scan(tx),
				t.update(tx, at, {n: 1}), t.replaceFields(tx, [at], {n: 2})];
			return rows.map((row) => row && row.at instanceof Date)`, `[true,true,null,true,true,true,true]`},

		// A Date that is changed is written with its new value.
		{`const {at, until} = first(); until.setUTCFullYear(2031); return t.update(tx, at, {until}).until`,
			`"2031-01-31T12:00:00.000Z"`},
		{`const r = t.replaceFields(tx, first().at, {until: null, edits: []}); return [r.until, r.edits, "photo" in r]`,
			`[null,[],true]`},

		{`t.put(tx, {...first(), until: new Date(NaN)})`, `the field "until" is an invalid Date`},
		{`const r = first(); r.at.setTime(NaN); t.put(tx, r)`, `the field "at" is an invalid Date`},
		{`t.update(tx, first().at, {until: new Date(NaN)})`, `the field "until" is an invalid Date`},
		{`t.put(tx, {...first(), edits: [new Date(NaN)]})`, `the field "edits" is an invalid Date`},
		{`t.update(tx, first().at, {n: NaN})`, `the field "n" is NaN`},
		{`t.count(tx, {from: new Date(NaN)})`, `the field "from" is an invalid Date`},
		{`try { t.put(tx, {...first(), txet: 1}) } catch (e) { return e.code }`, `"invalid"`},
	} {
		report, err := app.Call(t.Context(), local.Options{Function: "run", Argument: quote(c.code)})
		if err != nil {
			assert.ErrorContains(t, err, c.want, c.code)
		} else {
			assert.Equal(t, c.want, string(report.Result), c.code)
		}
	}

	jobs, err := app.Step(t.Context(), ".jobs", "seen")
	require.NoError(t, err)
	assert.Regexp(t, `^\[\[true,false\](,\[true,true\])+\]$`, string(jobs.Result))

	_, err = app.Call(t.Context(), local.Options{Function: "fill"})
	assert.ErrorContains(t, err, "a migration cannot be called directly")
}

// TestMigrationOnACluster renames a field and changes the type of another, in rows whose keys are not UTF-8.
func TestMigrationOnACluster(t *testing.T) {
	db := locustest.New(t).DB
	deploy := func(source string) {
		module, _, err := buildSource(t, source+`
			export const run = sdk.procedure((tx, row) => (row && t.put(tx, row), [...t.scan(tx)]));`)
		require.NoError(t, err)
		m := appclient.Module{Code: module}
		m.Definition, err = wasm.Definition(t.Context(), module)
		require.NoError(t, err)
		_, err = appclient.Deploy(t.Context(), db, "blog", m, appclient.Options{AllowUnmigrated: true})
		require.NoError(t, err)
	}
	run := func(row string) string {
		f := client.NewFunc[json.RawMessage, json.RawMessage]("run")
		rows, err := f.Call(t.Context(), db.App("blog"), []byte(row))
		require.NoError(t, err)
		return string(rows)
	}

	deploy(`const t = sdk.table("t", {fields: {at: "time", name: "string", due: "string"}, key: ["at"]});`)
	run(`{"at":"2030-01-31T12:00:00.123456Z","name":"A","due":"5 Jan 2031"}`)
	deploy(`const t = sdk.table("t", {fields: {at: "time", title: "string", due: "time"}, key: ["at"]});
		export const rename = sdk.migration({on: t}, async (tx, {name, ...rest}) => {
			await null;
			t.put(tx, {...rest, title: name + rest.at.getUTCFullYear() + typeof rest.due, due: new Date(rest.due)});
			return NaN; // the result is dropped, so it need not be JSON
		});`)
	const want = `[{"at":"2030-01-31T12:00:00.123456Z","title":"A2030string","due":"2031-01-05T00:00:00.000Z"}]`
	assert.JSONEq(t, want, run("null"))
}
