//go:build integration

package jsbuild

import (
	"bytes"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/internal/testutil/testflag"
)

// methodsApp runs the code in its argument in one of three ways. "general" uses none of the adapter's methods of
// tables, and a mock transaction, which those of queues and counters pass on. "strict" fails if the code reaches the
// SDK's general functions. The mock has bound functions, because they add nothing to a stack trace.
const methodsApp = `
	const t = sdk.table("t", {key: ["id:integer"]}), q = sdk.queue("q"), c = sdk.counter("c");
	function evaluate(tx, code) {
		return new Function("tx", "t", "q", "c", "sdk", code)(tx, t, q, c, sdk);
	}
	export const run = sdk.procedure((tx, {way, code}) => {
		if (way === "general") {
			const methods = t.constructor.prototype;
			for (const name in $host.methods) methods[name] &&= methods[name].general;
			tx = {run: tx.run.bind(), queue: tx.queue.bind(), keyspace: tx.keyspace.bind()};
		} else if (way === "strict") {
			for (const method of Object.values($host.methods)) method.general = () => { throw "an unusual call" };
		}
		return evaluate(tx, code);
	});`

// hostCall is an input of testdata/host.mjs.
type hostCall struct {
	Argument struct {
		Way  string `json:"way"`
		Code string `json:"code"`
	} `json:"argument"`
	Records []string `json:"records"`
	Refuse  int      `json:"refuse"` // the number of the operation that is refused, from 1
}

func newHostCall(way, code string, records ...string) hostCall {
	c := hostCall{Records: append([]string{}, records...)}
	c.Argument.Way = way
	c.Argument.Code = code
	return c
}

// hostOutcome is an output of testdata/host.mjs. The members of its operations are sorted, and keep their text.
type hostOutcome struct {
	Sent, Logs    []string
	Result, Error string
}

// onRecordingHost runs calls of methodsApp in Node.js, because a node does not show the operations that it gets.
func onRecordingHost(t *testing.T, calls []hostCall) []hostOutcome {
	testflag.Program(t, "node")
	module, _, err := buildSource(t, methodsApp)
	require.NoError(t, err)
	input, err := json.Marshal(calls)
	require.NoError(t, err)

	node := exec.Command("node", "testdata/host.mjs")
	for _, content := range [][]byte{module, input} {
		file := filepath.Join(t.TempDir(), "input")
		require.NoError(t, os.WriteFile(file, content, 0o644))
		node.Args = append(node.Args, file)
	}
	node.Stderr = t.Output()
	out, err := node.Output()
	require.NoError(t, err)

	decoder := json.NewDecoder(bytes.NewReader(out))
	outcomes := make([]hostOutcome, len(calls))
	for i := range outcomes {
		require.NoError(t, decoder.Decode(&outcomes[i]))
		for j, text := range outcomes[i].Sent {
			var members map[string]json.RawMessage
			require.NoError(t, json.Unmarshal([]byte(text), &members))
			if string(members["equal"]) == "[]" { // that is the default
				delete(members, "equal")
			}
			outcomes[i].Sent[j] = fmt.Sprintf("%s", members)
		}
	}
	return outcomes
}

// callForms is a grammar of calls. <x> stands for a form of x, which may be one of those under "x?" if the call need
// not be usual.
var callForms = map[string][]string{
	"call": {
		`t.get(tx, <key>)`, `t.get(tx, <key>, <index>)`, `t.getMany(tx, <keys>)`, `t.getMany(tx, <keys>, <index>)`,
		`t.insert(tx, <record>, <ttl>)`, `t.put(tx, <record>)`, `t.put(tx, <record>, <ttl>)`, `t.delete(tx, <key>)`,
		`t.update(tx, <key>, <record>, <ttl>)`, `t.replaceFields(tx, <key>, <row>, <ttl>)`,
		`t.count(tx, <selection>)`, `t.list(tx, <selection>)`, `[...t.scan(tx, <selection>)]`, `[...t.scan(tx)]`,
		`(s => [<step>, <step>, <step>, <step>])(t.scan(tx, <selection>))`,
		`q.enqueue(tx, <payload>)`, `q.enqueue(tx, <payload>, <delay>)`, `q.ack(tx, <text>)`,
		`(0, q.enqueue)(tx, <payload>)`, `c.add(tx, <amount>)`, `c.add(tx, <amount>, <element>, <element>)`,
		`c.get(tx)`, `(0, c.get)(tx, <element>)`,
	},
	"call?": {`t.get()`, `t.get(null, 1)`, `(0, t.get)(tx, 1)`, `(0, t.scan)(tx).next()`, `t.scan(5).next()`, `c.get()`,
		`t.scan(tx).next.call({})`, `t.get.call({name: <field>}, tx, 1)`, `q.ack({}, "r")`, `c.add(tx)`},
	"step": {`s.next()`, `s.next(1)`, `s.return(2)`, `attempt(() => s.throw(3))`, `attempt(() => s.next())`,
		`s.drop(99).next()`, `s.take(2).toArray()`, `(([a]) => a)(s)`, `s[Symbol.iterator]() === s`, `String(s)`},

	"text": {`"a"`, `""`, `"é😀"`, `"a\"b\\c\n"`, `"x".repeat(700)`,
		`"a".repeat(600) + "c".repeat(600)`, `"\udc80"`},
	"text?":  {`undefined`, `null`, `5`, `"\ud800"`, `"a\0b"`},
	"field":  {`<text>`, `0`, `-7`, `2 ** 40`, `2.5`, `2n ** 60n`, `true`, `new Date(5)`, `JSON.parse("1.50")`},
	"field?": {`undefined`, `null`, `NaN`, `Symbol()`, `() => 1`, `new Date(NaN)`, `[[1]]`, `{a: 1}`},
	"key":    {`<field>`, `[<field>]`, `[<field>, <field>]`, `[]`, `[null]`},
	"key?":   {`[1, , 2]`, `new Proxy([1, 2], {})`, `new Set([1])`, `new Uint8Array(2)`},
	"keys":   {`[]`, `[<key>]`, `[<key>, <key>, <key>]`},
	"keys?":  {`<field>`, `[, 1]`, `new Proxy([1], {})`},

	"value":    {`<field>`, `null`, `[<field>, {a: <field>}]`, `new Map([[1, <field>]])`, `new Uint8Array(3)`},
	"record":   {`{}`, `{id: <field>, b: <value>}`, `{...t.get(tx, 1), c: <value>}`, `{a: undefined, toJSON: (k) => k}`},
	"record?":  {`<field>`, `(o => o.o = o)({})`, `{get a() { throw new Error("getter") }}`, `Promise.resolve()`},
	"row":      {`{a: 1}`, `{a: "é", b: 2.5, c: null, d: true}`},
	"row?":     {`<record>`, `{a: 1, b: undefined}`, `{get a() {}}`},
	"payload":  {`<text>`, `<record>`, `<value>`, `new Uint8Array([255, 0])`},
	"element":  {`<text>`, `0`, `-0`, `255`, `256`, `-1`, `-255`, `-256`, `2 ** 32`, `-(2 ** 53) + 1`, `2 ** 53 - 1`},
	"element?": {`<field>`, `2 ** 53`, `NaN`, `{uuid: "x"}`},
	"amount":   {`1`, `0`, `-5`, `2 ** 53 - 1`},
	"amount?":  {`<field>`, `2 ** 53`, `Infinity`},

	"duration":  {`1`, `1500`, `2 ** 43 - 1`, `undefined`},
	"duration?": {`0`, `-1`, `0.5`, `2 ** 43`, `"1s"`, `null`, `5n`, `NaN`},
	"ttl":       {`undefined`, `{}`, `{ttl: <duration>}`},
	"ttl?":      {`<options?>`},
	"delay":     {`undefined`, `{}`, `{delay: <duration>}`},
	"delay?":    {`<options?>`},
	"index":     {`undefined`, `{}`, `{index: <text>}`, `{index: undefined}`},
	"index?":    {`<options?>`},
	"options?": {`null`, `5`, `"ab"`, `[]`, `{other: 1}`, `{other: undefined}`, `{ttl: 5, delay: 5, index: "i"}`,
		`Object.create({ttl: 5})`, `Object.create({index: "i", limit: 2})`, `new Proxy({index: "i"}, {})`,
		`Object.defineProperty({}, "index", {value: "i"})`, `{get index() { throw new Error("getter") }}`},
	"selection": {`undefined`, `{}`, `{<option>}`, `{<option>, <option>}`, `{<option>, <option>, <option>}`,
		`Object.freeze({<option>})`},
	"selection?": {`<options?>`, `(o => (delete o.index, o))({index: "i", <option>})`},
	"option": {`index: <text>`, `equal: <key>`, `equal: undefined`, `from: <field>`, `after: <field>`,
		`through: <field>`, `before: <field>`, `before: undefined`, `reverse: true`, `reverse: false`, `offset: 3`,
		`cursor: "2"`, `cursor: ""`, `cursor: undefined`, `limit: <limit>`, `limit: <limit>`},
	"option?": {`[Symbol()]: 1`, `cursor: null`, `cursor: 2`, `cursor: () => 1`, `offset: null`, `op: "x"`,
		`table: "x"`, `0: 1`, `from: null`, `before: null`, `equal: null`, `index: null`},
	"limit":  {`1`, `2`, `100`, `101`, `200`, `2 ** 40`, `undefined`},
	"limit?": {`0`, `-0`, `-1`, `1.5`, `"2"`, `2n`, `null`, `Infinity`, `NaN`},
}

var placeholder = regexp.MustCompile(`<\w+\??>`)

func pick[T any](r *rand.Rand, from ...T) T { return from[r.IntN(len(from))] }

// expandForms replaces the placeholders in a form. oddness is the probability of an unusual form for each of them.
func expandForms(r *rand.Rand, form string, oddness float64) string {
	return placeholder.ReplaceAllStringFunc(form, func(name string) string {
		name = strings.Trim(name, "<>")
		if callForms[name+"?"] != nil && r.Float64() < oddness {
			name += "?"
		}
		return expandForms(r, pick(r, callForms[name]...), oddness)
	})
}

// randomRecords returns compact records in the spelling that the adapter writes. Most have the fields of the
// one before.
func randomRecords(r *rand.Rand, count int) (all []string) {
	var names []string
	for range count {
		if names == nil || r.IntN(5) == 0 {
			names = []string{"id", "i", "idx", "price", "", "é", "名", `a\"b`, `a\\`, "__proto__", "toJSON", "1st"}
			r.Shuffle(len(names), func(i, j int) { names[i], names[j] = names[j], names[i] })
			names = names[:r.IntN(6)]
		}
		if r.IntN(20) == 0 {
			names = names[:r.IntN(len(names)+1)]
		}
		var fields []string
		for _, name := range names {
			value := pick(r, "0", "7", "-7", "2147483647", "2147483648", "9007199254740993", "1.50", "1e3", "null",
				"true", `""`, `"ann"`, `"more than eight bytes"`, `"é"`,
				`"😀"`, `"a\"b\\\n"`, "[]", `{"id":1}`, `[{"a":1},{"a":2}]`)
			fields = append(fields, `"`+name+`":`+value)
		}
		all = append(all, "{"+strings.Join(fields, ",")+"}")
	}
	return all
}

// The adapter's methods must send the operations of the SDK's general functions, and have their results, errors and
// stack traces. Half of the calls have only usual forms, and must not reach those functions.
func TestNativeMethodsEqualTheGeneralOnes(t *testing.T) {
	const frame = `const attempt = (f) => { try { return f() } catch (e) { return String(e) } };
		const result = %s; return [typeof result, Array.isArray(result) && result.map((x) => typeof x), result]`
	r := rand.New(rand.NewPCG(1, 2))
	var calls []hostCall
	for i := range testflag.Size(3000, 30_000) {
		way, oddness := "strict", 0.0
		if i%2 == 1 {
			way, oddness = "native", 0.25
		}
		code := fmt.Sprintf(frame, expandForms(r, "<call>", oddness))
		c := newHostCall(way, code, randomRecords(r, pick(r, 0, 1, 1, 3, 3, 3, 100, 101, 230))...)
		c.Refuse = pick(r, 0, 0, 0, 0, 0, 0, 1, 2)
		calls = append(calls, c)
		c.Argument.Way = "general"
		calls = append(calls, c)
	}

	outcomes := onRecordingHost(t, calls)
	failures := 0
	for i := 0; i < len(calls); i += 2 {
		require.Equal(t, outcomes[i+1], outcomes[i], "%+v", calls[i].Argument)
		if outcomes[i].Error != "" {
			failures++
		}
	}
	assert.InDelta(t, 0.3, float64(2*failures)/float64(len(calls)), 0.15, "the share of calls that fail")
}

func TestNativeMethods(t *testing.T) {
	cases := []struct {
		code, want string
		sent       int
	}{
		// A scan reads a page only when it needs a record of it, and frees it even if the loop does not end.
		{`t.scan(tx, null); return 1`, `1`, 0},
		{`const s = t.scan(tx); return [s.drop(99).next().value, s.return(5), s.next()]`,
			`[{"id":99},{"value":5,"done":true},{"done":true}]`, 1},
		{`return t.scan(tx).drop(100).next().value`, `{"id":100}`, 2},
		{`for (let i = 0; i < 3000; i++) t.scan(tx).next(); return new Uint8Array(6e7).length`, `60000000`, 3000},
		{`const s = t.scan(tx, {get limit() { s.next() }}); s.next()`, `cannot invoke a running generator`, 0},
		{`console.log(t.scan(tx)); return t.scan(tx) instanceof Iterator`, `true [generator]`, 0},

		// All invalid IDs would share one counter.
		{`c.add(tx, 1, "a", NaN)`, `TypeError: the key of a counter cannot contain NaN`, 0},
		{`return c.get(tx, NaN)`, `TypeError: the key of a counter cannot contain NaN`, 0},

		// Subclasses and mocks get their calls.
		{`class Mine extends t.constructor { get(tx, id) { return [super.get(tx, id), this.name] } }
			return new Mine(":u").get(tx, 1)`, `[{"id":0},":u"]`, 1},
		{`t.list = () => ({records: [7]}); return [...t.scan(tx)]`, `[7]`, 0},
		{`tx.run = (op) => op.op; return [t.get(tx, 1), t.count(tx)]`, `["table.get","table.count"]`, 0},
		{`return q.enqueue({run: (op) => ({id: op})}, 1)`,
			`{"op":"queue.enqueue","keyspace":"","queue":"q","payload":1}`, 0},
		{`return c.get({keyspace: () => ({get: () => 5})})`, `5`, 0},
		{`tx.queue = (name) => ({ack: (receipt) => name + receipt}); return q.ack(tx, "r")`, `"qr"`, 0},

		// The adapter calls the body directly, and still waits for its promises.
		{`Promise.resolve().then(() => t.get(tx, 1)); return {}`, `{}`, 1},
		{`Promise.reject(new Error("unhandled")); return []`, `Error: unhandled`, 0},
		{`return Promise.resolve(3)`, `3`, 0},
		{`t.get(tx, [undefined])`, `main.js:4: TypeError: field 1 of the key is undefined at evaluate (main.js:4)`, 0},
	}
	var rows []string
	for i := range 250 {
		rows = append(rows, fmt.Sprintf(`{"id":%d}`, i))
	}
	var calls []hostCall
	for _, c := range cases {
		calls = append(calls, newHostCall("native", c.code, rows...))
	}
	for i, got := range onRecordingHost(t, calls) {
		assert.Contains(t, got.Result+got.Error+" "+strings.Join(got.Logs, " "), cases[i].want, cases[i].code)
		assert.Len(t, got.Sent, cases[i].sent, cases[i].code)
	}
}
