//go:build integration

package jsbuild

import (
	"bytes"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/udf"
	"github.com/locuskv/locus/udf/local"
	"github.com/locuskv/locus/udf/wasm"
)

// compile returns a function that has one instance, and whose calls only their fuel ends.
func compile(t testing.TB, module []byte, name string) *wasm.Function {
	r, err := wasm.NewRuntime(wasm.Options{CacheDir: cacheDir(), MaxInstances: 1, CallTimeout: time.Hour, WriteTimeout: time.Hour})
	require.NoError(t, err)
	t.Cleanup(func() { r.Close() })
	f, err := r.Compile(t.Context(), name, module)
	require.NoError(t, err)
	return f
}

// oneInstance returns the calls of a pure function of testdata.
func oneInstance(t testing.TB, name string) func(argument []byte) (string, error) {
	f := compile(t, testModule(t), name)
	return func(argument []byte) (string, error) {
		out, err := f.CallPure(t.Context(), udf.CodecJSON, argument)
		return string(out.Result), err
	}
}

// Whatever a call has done to its instance, the next one starts from the saved heap and has all the memory.
func TestLimitsAndFreshHeap(t *testing.T) {
	call, random := oneInstance(t, "compute"), map[string]bool{}
	for _, c := range [][2]string{
		{`for (;;) try { for (;;); } catch {}`, "used up its fuel"},
		{`/^(a+)+$/.test("a".repeat(40) + "b")`, "used up its fuel"},
		{`const f = () => f() + 1; f()`, "RangeError: Maximum call stack size exceeded"},
		{`const m = new Map(); return m.set(1, [[[m]]])`, "Maximum call stack size exceeded"},
		{`let a = []; for (let i = 0; i < 2e4; i++) a = [a]; structuredClone(a)`, "Maximum call stack size exceeded"},
		{`new Uint8Array(5e8)`, "main.ts:26: it needs more memory"},
		{`globalThis.a = [new Uint8Array(12e6)]; for (;;) a = {a}`, "it needs more memory"},
		{`const s = "x".repeat(1e5); return [globalThis.a = new ArrayBuffer(12e6), Array(100).fill(s)]`, "it needs more memory"},
		{`Array.prototype.join = null; globalThis.calls = 5; throw new Error("spoiled")`, "spoiled"},
	} {
		_, err := call(quote(c[0]))
		assert.ErrorContains(t, err, c[1], c[0])
		got, err := call(quote(`globalThis.calls = (globalThis.calls ?? 0) + 1; return [calls, new Uint8Array(13e6).length].join()`))
		require.NoError(t, err, "after %s", c[0])
		require.Equal(t, `"1,13000000"`, got, "after %s", c[0])
		got, err = call(quote(`return Math.random()`))
		require.NoError(t, err)
		require.False(t, random[got], "Math.random has repeated itself")
		random[got] = true
	}
}

func TestMemoryOfRuns(t *testing.T) {
	var data []local.Record
	for i := range 3000 { // 24 MB
		data = append(data, records(fmt.Sprint(i), fmt.Sprintf(`{"city":"a","amount":1,"p%d":[%d.%s]}`, i, i, strings.Repeat("0", 8000)))...)
	}
	assert.Contains(t, outcome(run(t, "hoard", local.Options{Records: data, Parts: 1})), "it needs more memory")
	assert.Equal(t, `{"a":3000}`, outcome(run(t, "byValues", local.Options{Records: data, Parts: 1})))
	assert.Empty(t, outcome(run(t, "repeat", local.Options{Records: data, Parts: 1, Argument: []byte("0")})))
}

func TestBuildErrors(t *testing.T) {
	const f = "export const f = sdk.pure(() => 1);\n"
	for source, want := range map[string]string{
		f + `let x = ;`:           `main.js:2:9: Unexpected ";"`,
		f + `import "node:fs"`:    `cannot use the modules of Node.js`,
		f + "\nnull.x":            `main.js:3: TypeError`,
		f + "console.log(/(?<a/)": `in a regular expression`,
		f + "console.log(" + strings.Repeat("1,", 70_000) + ")":               `main.js:2: SyntaxError`,
		f + `crypto.randomUUID()`:                                             `main.js:2: TypeError: the top level runs once`,
		f + `for (;;);`:                                                       `the top level of the script did not end`,
		f + `self.a = new ArrayBuffer(7e6)`:                                   `leaves too little memory`,
		f + `self.a = new ArrayBuffer(12e6)`:                                  `need too much memory`,
		`export function f() {}`:                                              `exports no function`,
		`export const f = sdk.procedure({keyspace: "a"}, () => 1)`:            `main.js:1: TypeError: the option "keyspace" is none of`,
		`sdk.table("t"); export const f = sdk.view(() => 1)`:                  `because f lists no tables or keyspaces, so table("t") needs a definition`,
		`sdk.queue("q"); export const f = sdk.view({tables: ["t"]}, () => 1)`: `f cannot list tables or keyspaces`,
		f + `sdk.schedule("@daily", () => 1)`:                                 `must export the function of {"schedule":"@daily"}`,
		`export const f = sdk.readOnly({writes: []}, () => 1)`:                `manifest`,
	} {
		_, _, err := buildSource(t, source)
		assert.ErrorContains(t, err, want, source)
	}
}

func TestModuleWithoutProcedures(t *testing.T) {
	const source = `console.log("top"); const r = Math.random(); export default {"a-b": sdk.pure(() => r + Date.now())}`
	first, log, err := buildSource(t, source)
	require.NoError(t, err)
	assert.Equal(t, "top\n", log)
	second, _, err := buildSource(t, source)
	require.NoError(t, err)
	assert.True(t, bytes.Equal(first, second), "the same source in another directory gives another module")
	f := compile(t, first, "a-b")
	assert.Equal(t, []string{"a-b"}, f.AllDeclared())
	assert.False(t, f.NeedsApplications() || f.HasProcedures(), "the module needs a later cluster version than its functions")
}

// zod prepares a schema on its first use. If the top level has done that, calls do not pay for it.
func TestLibrary(t *testing.T) {
	module, _, err := buildSource(t, `import {z} from "zod";
		const schema = () => z.object({seat: z.string().min(1), email: z.email()}), a = schema(), b = schema();
		b.parse({seat: "A", email: "a@example.com"});
		export const cold = sdk.pure(o => a.parse(o).seat), warm = sdk.pure(o => b.parse(o).seat)`)
	require.NoError(t, err)
	fuel := map[string]uint64{}
	for _, name := range []string{"cold", "warm"} {
		f := compile(t, module, name)
		out, err := f.CallPure(t.Context(), udf.CodecJSON, []byte(`{"seat":"B1","email":"b@example.com"}`))
		require.NoError(t, err)
		require.Equal(t, `"B1"`, string(out.Result))
		fuel[name] = out.Fuel
		_, err = f.CallPure(t.Context(), udf.CodecJSON, []byte(`{"seat":""}`))
		assert.ErrorContains(t, err, "main.js:4: ")
	}
	t.Log("bytes:", len(module), "fuel:", fuel)
	assert.Less(t, fuel["warm"], min(1_000_000, fuel["cold"]/2))
}

// Without the warm-up in the build, each call compiles the code of every object in the schema.
func TestValidatedArguments(t *testing.T) {
	module, log, err := buildSource(t, `import * as z from "zod";
		const args = z.object({
			email: z.email(), at: z.number().default(() => Date.now()), id: z.string().default(() => crypto.randomUUID()),
			lines: z.array(z.lazy(() => line)), note: z.preprocess((s) => s.trim(), z.string()),
		});
		const line = z.object({n: z.int().min(1), get parts() { return z.array(line).optional() }});
		export const order = sdk.procedure({args}, (tx, o) => [o.at, o.note]);
		export const slow = sdk.view({args: z.string().refine(async (s) => s === "a", "not a").optional()}, (tx, s) => s);
		export const large = sdk.view(() => { throw new sdk.FunctionError(7, "no", "x".repeat(17000)) });

		const echo = (args, partition) => sdk.view({args, partition}, (tx, value) => value);
		export const days = echo(z.coerce.number().default(30)), nullable = echo(z.number().nullable().default(30));
		export const onlyNull = echo(z.null().transform(() => "all")), needed = echo(z.number());
		export const limit = echo(z.number().nullable().default(30).transform((n) => n ?? "unlimited"));
		export const deferred = echo(() => z.object({p: z.string().trim()}), "p:string");
		export const day = echo(z.coerce.date()), optional = echo(z.coerce.number().nullable().default(30));
		class Tenant { constructor(name) { this.name = name.toLowerCase() } }
		export const wrapped = echo(z.object({p: z.string().transform((name) => new Tenant(name))}), "p:string");
		export const renamed = echo(z.object({p: z.string().trim()}).transform(({p}) => ({q: p})), "p:string");
		export const nested = echo(z.object({org: z.object({id: z.coerce.number()})}), "org.id:string");
		export const uuid = echo(z.object({p: z.string().toLowerCase().overwrite((s) => s.replace("b", "c"))}), "p:uuid");
		export const time = echo(z.object({p: z.coerce.date()}), "p:time"), dropped = echo(z.object({}), "p:string");
		export const big = echo(z.object({p: z.coerce.bigint()}), "p:integer");
		export const rounded = echo(z.object({p: z.coerce.number()}), "p:integer")`)
	require.NoError(t, err)
	assert.NotContains(t, log, "warning")
	app, err := local.OpenApp(t.Context(), module, cacheDir())
	require.NoError(t, err)
	call := func(name, argument string) (*local.Report, error) {
		return app.Call(t.Context(), local.Options{Function: name, Argument: []byte(argument)})
	}
	report, err := call("order", `{"email":"b@example.com","lines":[{"n":1}],"note":" a "}`)
	assert.Equal(t, `[1893456000000,"a"]`, outcome(report, err))
	assert.Less(t, report.Fuel, uint64(2_000_000))
	_, err = call("order", `{"email":"b@example.com","lines":[{"n":0}],"note":""}`)
	var failed *api.FunctionError
	require.ErrorAs(t, err, &failed)
	assert.ErrorContains(t, err, "(400): invalid argument: lines.0.n: Too small")
	assert.JSONEq(t, `{"issues":[{"path":"lines.0.n","message":"Too small: expected number to be >=1"}]}`, failed.Data)
	assert.Equal(t, "null", outcome(call("slow", "null")))
	assert.Contains(t, outcome(call("slow", `"b"`)), "invalid argument: not a")
	assert.Contains(t, outcome(call("large", "null")), "(7): no (its data is left out")

	const changed, uuid = "the validator has changed the partition", "0000000-0000-0000-0000-000000000000"
	for _, c := range [][3]string{
		// A missing argument arrives as null, which a validator would coerce to 0.
		{"days", "null", "30"}, {"days", `"7"`, "7"},
		{"nullable", "null", "null"}, {"onlyNull", "null", `"all"`}, {"needed", "null", "received undefined"},
		{"limit", "null", `"unlimited"`}, {"optional", "null", "null"}, {"day", "null", "invalid argument"},
		{"wrapped", `{"p":"acme"}`, `{"p":{"name":"acme"}}`}, {"wrapped", `{"p":"Acme"}`, changed},
		{"renamed", `{"p":"acme"}`, `{"q":"acme"}`}, {"renamed", `{"p":"acme "}`, changed},
		{"deferred", `{"p":"acme","q":1}`, `{"p":"acme"}`}, {"deferred", `{"p":"acme "}`, changed},
		// A validator may convert the partition, as long as the value names the same one.
		{"nested", `{"org":{"id":"7"}}`, `{"org":{"id":7}}`}, {"nested", `{"org":{"id":"007"}}`, changed},
		{"uuid", `{"p":"A` + uuid + `"}`, `{"p":"a`}, {"uuid", `{"p":"B` + uuid + `"}`, changed},
		{"big", `{"p":7}`, `{"p":7}`}, {"rounded", `{"p":9007199254740993}`, changed},
		{"time", `{"p":"2030-01-01T01:00:00+01:00"}`, `{"p":"2030-01-01T00:00:00.000Z"}`}, {"dropped", `{"p":"a"}`, "{}"},
	} {
		assert.Contains(t, outcome(call(c[0], c[1])), c[2], "%s %s", c[0], c[1])
	}
}

func TestLinkerChecksTypes(t *testing.T) {
	engine, err := readEngine(project(t))
	require.NoError(t, err)
	_, err = link(engine, bytes.Replace(adapterCode, []byte("JS_RunGC"), []byte("JS_Throw"), 1), anyImport, false)
	require.ErrorContains(t, err, "does not export JS_Throw with the type")
}

// These are the figures in docs/guide/typescript.md.
func TestDocumentedLimits(t *testing.T) {
	items := strings.Repeat(`{"id":1234,"name":"item 1234","price":12.34,"tags":["a","b"]},`, 70_000/62)
	f := compile(t, testModule(t), "onKey")
	for _, body := range []string{
		`tx.put("k", tx.get("k"))`,
		`let sum = 0; for (let i = 0; i < 25000; i++) sum += i`,
		`const f = n => n && f(n - 1) + 1; f(1000)`,
	} {
		_, err := f.CallWrite(t.Context(), &oneValue{value: []byte("[" + items + "0]")}, udf.Info{}, udf.CodecJSON, quote(body))
		assert.NoError(t, err, body)
	}
}
