//go:build integration

package jsbuild

import (
	"encoding/json"
	"fmt"
	"math"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/tuple"
	"github.com/locuskv/locus/udf/local"
)

var noon = time.Date(2030, 1, 2, 12, 0, 0, 0, time.UTC)

// expect compares an outcome. After "error: ", want has only a part of the message.
func expect(t *testing.T, want, got, body string) {
	t.Helper()
	if part, ok := strings.CutPrefix(want, "error: "); !ok || !strings.HasPrefix(got, "error: ") || !strings.Contains(got, part) {
		assert.Equal(t, want, got, body)
	}
}

// A call on a group and a procedure have the same methods for keys.
func TestKeys(t *testing.T) {
	data := records("g/a", "1", "g/b", `{"x":2}`, "g/c", "text", "g/\xff\xed\xb2\x80", "\x00\xfe", "h", "5")
	for _, c := range [][2]string{
		{`return [ks.get("g/a"), typeof ks.get("g/z"), ks.text.get("g/c"), ks.bytes.get("g/a")[0]]`, `[1,"undefined","text",49]`},
		{`return ks.getMany(["g/b", "g/z", new Uint8Array([103, 47, 97])])`, `[{"x":2},null,1]`},
		{`ks.put("g/a", [1], {ttl: 1500}); ks.delete("g/b"); return ks.get("g/a")`, `[1] g/a=[1] for 1.5s g/b=(none)`},
		{`ks.put("g/a", 1, {ttl: 60000}); ks.put("g/a", 2, {ttl: "keep"})`, `null g/a=2 for 1m0s`},
		{`ks.bytes.put("g/e", new Uint8Array(0)); return [ks.text.get("g/e"), ks.getMany([])]`, `["",[]] g/e=(none)`},
		{`return [...ks.scan({prefix: "g/", limit: 2})]`, `[{"key":"g/a","value":1},{"key":"g/b","value":{"x":2}}]`},
		{`return [...ks.text.scan({prefix: "g/", start: "g/b", end: "g/c"}), ...ks.scan({prefix: "g/", start: "z"})].length`, `1`},
		{`for (const e of [...ks.text.scan({prefix: "g/\udcff"})]) ks.text.put(e.key, e.value + "é")`, "null g/\xff\xed\xb2\x80=\x00\xfeé"},
		{`for (let i = 0; i < 20; i++) for (const e of ks.scan({prefix: "g/"})) break`, `null`},
		{`const b = new Uint8Array(3e5); ks.bytes.put("g/a", b); const n = ks.bytes.getMany(["g/a", "g/a"]); ks.delete("g/a"); return n[1].length`, `300000 g/a=(none)`},
		{`tx.send("default", "to", "f", {n: 1n})`, `null f({"n":1}) to default:to`},
		{`return [tx.key, tx.id.length, Number(tx.timestamp >> 16n) === Date.now(), new Date().getHours()]`, `["g/",48,true,12]`},
		{`return [...ks.scan({prefix: "g/"})]`, `error: key "g/c": the value is not JSON`},
		// A null bound or limit must not stand for all keys.
		{`return [...ks.text.scan({prefix: "g/", start: null})]`, `error: start cannot be null`},
		{`return [...ks.text.scan({prefix: "g/", end: null})]`, `error: end cannot be null`},
		{`return [...ks.text.scan({prefix: "g/", limit: null})]`, `error: limit cannot be null`},
		{`return [...ks.text.scan({prefix: "g/", limit: NaN})]`, `error: limit must be 0 or more, not NaN`},
		{`return [...ks.text.scan({prefix: "g/", limit: -1})]`, `error: limit must be 0 or more, not -1`},
		{`return [...ks.text.scan({prefix: null})]`, `error: prefix cannot be null`},
		{`ks.put("g/a", 1, {tll: 5})`, `error: the option "tll" is none of ttl`},
		{`ks.put("g/a", 1, {ttl: "1m"})`, `error: ttl must be a positive number of milliseconds`},
		{`ks.put("g/a")`, `error: the value is undefined`},
		{`ks.get(undefined)`, `error: must be a string`},
		{`ks.text.put("g/a", {})`, `error: not a string`},
	} {
		o := local.Options{Group: []byte("g/"), Records: data, Now: noon, Argument: quote(`const ks = tx; ` + c[0])}
		expect(t, c[1], outcome(run(t, "onKey", o)), c[0])
		o = local.Options{Home: o.Group, Keyspaces: map[string][]local.Record{"default": data}, Now: noon}
		o.Argument = quote(`const ks = tx.keyspace("default"); ` + c[0])
		expect(t, c[1], outcome(run(t, "inProcedure", o)), "in a procedure: "+c[0])
	}
	o := local.Options{Keys: [][]byte{[]byte("h"), []byte("g/a")}, Records: data, Argument: quote(`return tx.getMany(tx.keys)`)}
	assert.Equal(t, `[5,1]`, outcome(run(t, "onKey", o)))
	assert.Equal(t, `["g/a"]`, outcome(run(t, "list", local.Options{Group: []byte("g/"), Records: data, Argument: []byte(`{"prefix":"g/","limit":1}`)})))
	assert.Contains(t, outcome(run(t, "list", local.Options{Group: []byte("h"), Argument: []byte(`{}`)})), "may not")
	assert.Equal(t, `1 k={"n":1}`, outcome(run(t, "bump", local.Options{Key: []byte("k")})), "a default argument")
}

func TestProcedures(t *testing.T) {
	people := local.Table{Definition: []byte(`{"key":["id:integer"],"ttl":"per-record","indexes":[{"name":"email","fields":["email:string"],"unique":true}]}`)}
	for i := range 250 {
		people.Records = append(people.Records, fmt.Appendf(nil, `{"id":%d,"email":"p%d","rate":1.50,"big":9007199254740993}`, i, i))
	}
	for _, c := range [][2]string{
		{`people.put(tx, {...people.get(tx, 7), email: "new"}); return people.get(tx, "new", {index: "email"})`, `{"id":7,"email":"new","rate":1.50,"big":9007199254740993}`},
		{`return [people.update(tx, [7], {rate: null}).rate, people.delete(tx, 7), people.delete(tx, 7), typeof people.get(tx, 7)]`, `[null,true,false,"undefined"]`},
		{`try { people.insert(tx, {id: 999, email: "p1"}) } catch (e) { return [e instanceof Refusal, e.code, e.index] }`, `[true,"duplicate","email"]`},
		{`return [[...people.scan(tx)].length, [...people.scan(tx, {limit: 101})].length, people.list(tx, {after: 248}).records.length]`, `[250,101,1]`},
		{`people.insert(tx, {id: 999, email: "x"}, {ttl: 2000})`, `{"id":999,"email":"x"} for 2s`},
		{`people.update(tx, 7, {roles: {a: 1}}); return [people.replaceFields(tx, 7, {roles: {c: 1}}).roles]`, `[{"c":1}]`},
		{`people.replaceFields(tx, 7, {rate: undefined})`, `TypeError: the field "rate" is undefined; update with null removes it`},
		{`return [people.update(tx, 7, {email: undefined}).email]`, `["p7"]`},
		{`people.update(tx, 999, {})`, `failed (0): main.ts:26: Refusal: `},
		{`people.get(tx, [undefined])`, `field 1 of the key is undefined`},
		{`tx.queue("mail").enqueue({to: tx.caller}, {delay: 1000})`, `{"to":"ann"}`},
		{`tx.queue("mail").enqueue(new Uint8Array([255, 254, 253]))`, "\xff\xfe\xfd"},
		{`tx.queue("mail").ack("nonsense")`, `"nonsense" is not`},
		{`try { tx.requireLock("leader", 7n) } catch (e) { return e.code }`, `"lock_not_held"`},
		{`const ks = tx.keyspace("default"); ks.add("a", 2); ks.add("b", 2n ** 62n); return [ks.getForUpdate("a"), ...ks.scan({reverse: true, limit: 1})]`, `[2,{"key":"b","value":4611686018427387904}]`},
		{`tx.keyspace("default").add("a", 0.5)`, `add takes an integer`},
		{`try { tx.keyspace("fixed").put("a", 1) } catch {}`, `may not`},
	} {
		assert.Contains(t, outcome(run(t, "inProcedure", local.Options{
			Home: []byte("k"), Tables: map[string]local.Table{"people": people}, Queues: []local.Queue{{Keyspace: "queues", Name: "mail"}},
			Caller: "ann", Now: noon, Argument: quote(`const people = table("people"); ` + c[0]),
		})), c[1], c[0])
	}
}

// The module has no procedure, and still needs the imports of transactions.
func TestViews(t *testing.T) {
	module, _, err := buildSource(t, `export const look = sdk.view({tables: ["people"], keyspaces: ["default"]},
		(tx, body) => new Function("tx", "people", body)(tx, sdk.table("people")))`)
	require.NoError(t, err)
	people := local.Table{Definition: []byte(`{"key":["id:integer"],"indexes":[{"name":"email","fields":["email:string"],"unique":true}]}`)}
	for i := range 250 {
		people.Records = append(people.Records, fmt.Appendf(nil, `{"id":%d,"email":"p%d"}`, i, i))
	}
	for _, c := range [][2]string{
		{`return people.getMany(tx, [7, 999, [7]]).map((p) => p?.email ?? typeof p)`, `["p7","undefined","p7"]`},
		{`return [people.getMany(tx, []), people.getMany(tx, ["p3"], {index: "email"})[0].id]`, `[[],3]`},
		{`return [people.count(tx), people.count(tx, {after: 239}), people.count(tx, {limit: 5}), people.count(tx, {limit: 0})]`, `[250,10,5,0]`},
		{`const all = [...people.scan(tx, {offset: 30})]; return [all.length, all[0].id]`, `[220,30]`},
		// Null must not stand for all records, nor a limit of 0 for the default.
		{`return people.count(tx, {before: null})`, `error: before cannot be null`},
		{`return people.count(tx, {equal: null})`, `error: equal cannot be null`},
		{`return people.list(tx, {from: null}).next`, `error: from cannot be null`},
		{`return [...people.scan(tx, {limit: null})].length`, `error: limit cannot be null`},
		{`return [people.count(tx, {before: undefined}), people.list(tx, {cursor: null}).records.length]`, `[250,100]`},
		{`return people.list(tx, {limit: 0})`, `{"records":[]}`},
		// An invalid limit must not stand for no records.
		{`return [...people.scan(tx, {limit: NaN})]`, `error: NaN`},
		{`return [...people.scan(tx, {limit: -1})]`, `error: the limit is negative`},
		{`return [...people.scan(tx, {limit: 0})]`, `[]`},
		{`people.delete(tx, 7)`, `error: may not`},
		{`try { tx.keyspace("default").put("a", 1) } catch {}`, `error: may not`},
	} {
		expect(t, c[1], outcome(local.Run(t.Context(), module, local.Options{
			Function: "look", CompiledDir: cacheDir(), Tables: map[string]local.Table{"people": people}, Argument: quote(c[0]),
		})), c[0])
	}
}

// A page of large records ends early, and reads little beyond its end. A whole page would exceed the limit on the bytes
// of one operation, or the view's fuel. The test runs in fake time, because on a busy machine the view can take longer
// than its time limit.
func TestScansOfLargeRecords(t *testing.T) {
	module, _, err := buildSource(t, `export const ids = sdk.view({tables: ["posts"]},
		(tx, {take, ...options}) => sdk.table("posts").scan(tx, options).take(take).map((p) => p.id).toArray())`)
	require.NoError(t, err)
	synctest.Test(t, func(t *testing.T) { scanLargeRecords(t, module) })
}

func scanLargeRecords(t *testing.T, module []byte) {
	for _, c := range []struct {
		index            string
		rows, size, take int
	}{{"", 180, 45_000, 180}, {"n", 180, 45_000, 180}, {"", 101, 500_000, 18}, {"n", 101, 500_000, 1}} {
		posts := local.Table{Definition: []byte(`{"key":["id:integer"],"indexes":[{"name":"n","fields":["n:integer"]}]}`)}
		var ids []int
		for i := range c.rows {
			posts.Records = append(posts.Records, fmt.Appendf(nil, `{"id":%d,"n":%[1]d,"body":"%*s"}`, i, c.size, ""))
			ids = append(ids, i)
		}
		want, _ := json.Marshal(ids[:c.take])

		assert.Equal(t, string(want), outcome(local.Run(t.Context(), module, local.Options{
			Function: "ids", CompiledDir: cacheDir(), Tables: map[string]local.Table{"posts": posts},
			Argument: fmt.Appendf(nil, `{"take":%d,"index":%q}`, c.take, c.index),
		})), "%+v", c)
	}
}

func TestTriggers(t *testing.T) {
	change := []byte(`{"key":"YQ==","value":null,"deleted":true,"previous":"eyJuIjoxLjB9","timestamp":111677748019200001,"expires":65536000}`)
	assert.Equal(t, `null a={"previous":{"n":1.0},"key":"a","deleted":true,"timestamp":111677748019200001,`+
		`"expires":"1970-01-01T00:00:01.000Z","retried":false,"truncated":false}`,
		outcome(run(t, "onChange", local.Options{Key: []byte("a"), Argument: change})))
	assert.Equal(t, `null seen={"value":"","previous":"a"}`,
		outcome(run(t, "onChangeText", local.Options{Home: []byte("a"), Argument: []byte(`{"key":"YQ==","value":"","previous":"YQ=="}`)})))
	for _, notEncoded := range []string{`{"key":"YQ==","value":{"n":1}}`, `{"key":"YQ==","previous":7}`} {
		assert.Contains(t, outcome(run(t, "onChange", local.Options{Key: []byte("a"), Argument: []byte(notEncoded)})), "a change in base64")
	}
}

func TestRangeFunctions(t *testing.T) {
	// 50,000 groups also show that an accumulator is encoded and merged within the fuel.
	var data []local.Record
	want := map[string]float64{}
	for i := range 60_000 {
		city := fmt.Sprint("city ", i%50_000)
		if i%1000 < 2 {
			city = []string{"constructor", "__proto__"}[i%2]
		}
		want[city] += float64(i) / 4
		data = append(data, records(fmt.Sprintf("%06d", i), fmt.Sprintf(`{"city":%q,"amount":%.2f}`, city, float64(i)/4))...)
	}
	for _, function := range []string{"byValues", "byColumns"} {
		report, err := run(t, function, local.Options{Records: data})
		require.NoError(t, err)
		var got map[string]float64
		require.NoError(t, json.Unmarshal(report.Result, &got))
		assert.True(t, assert.ObjectsAreEqual(want, got), function)
	}
	data = records("a", "9007199254740993", "b", "0.12345678901234567890123", "c", "90071992547409.93", "d", "0.30000000000000004", "e", "19.989999999999998")
	assert.Contains(t, outcome(run(t, "withClass", local.Options{Records: data})), "cannot hold an instance of the class Sum")
	assert.Equal(t, `{"all":[0.12345678901234567890123,0.30000000000000004,19.99,90071992547409.93,9007199254740993],"decimals":2}`,
		outcome(run(t, "collect", local.Options{Records: data})))
}

func TestMapFunctions(t *testing.T) {
	const first = `{"a":{"b":9007199254740993},"f":0.5,"s":"é","ok":true,"j":[1.50]}`
	o := local.Options{Records: records("a", first, "b", `{"f":"x","s":null}`), Expires: map[string]time.Time{"a": noon.Add(time.Hour)}, Now: noon}
	assert.Equal(t, `{"id":"a","a.b":9007199254740993,"f":0.5,"s":"é","ok":true,"j":[1.50]};{"id":"b"};`, outcome(run(t, "rows", o)))
	assert.Equal(t, 2, strings.Count(outcome(run(t, "repeat", o)), ";"), "a default argument")
	o.Argument = []byte("2")
	assert.Equal(t, strings.Repeat(`["a",`+first+`];`, 2)+strings.Repeat(`["b",{"f":"x","s":null}];`, 2), outcome(run(t, "repeat", o)))
}

func TestTuples(t *testing.T) {
	packed := tuple.MustPack("é\x00", []byte{0, 255}, nil, true, false, 0, 255, 256, -1, -256, int64(math.MinInt64), uint64(math.MaxUint64),
		1.5, -0.25, time.UnixMilli(-1), noon, [16]byte{0: 0xab, 15: 1})
	const body = `const t = ["é\0", new Uint8Array([0, 255]), null, true, false, 0, 255, 256, -1, -256, -(2n ** 63n), 2n ** 64n - 1n,
		1.5, -0.25, new Date(-1), new Date("2030-01-02T12:00Z"), {uuid: "ab000000-0000-0000-0000-000000000001"}];
		return [pack(t).toHex(), JSON.stringify(unpack(tx.key)) === JSON.stringify(t), tx.get(t)]`
	got := outcome(run(t, "onKey", local.Options{Key: packed, Records: records(string(packed), "7"), Argument: quote(body)}))
	assert.Equal(t, fmt.Sprintf(`["%x",true,7]`, packed), got)
	assert.Contains(t, outcome(onKey(t, "", `unpack("Ann")`)), "is not a tuple")
}

func TestGlobals(t *testing.T) {
	report, err := onKey(t, "", `const o = {}; o.o = o; console.log("a", 1n, {b: new Map([[1, 2]])}, null, {n: NaN}); console.error(o);
		return [new TextDecoder().decode(new TextEncoder().encode("é😀").subarray(1)), crypto.randomUUID()]`)
	assert.Regexp(t, `^\["\x{fffd}😀","[0-9a-f]{8}-[0-9a-f]{4}-4[0-9a-f]{3}-[89ab][0-9a-f]{3}-[0-9a-f]{12}"\]$`, outcome(report, err))
	assert.Equal(t, []string{
		`a 1 {"b":{"1":2}} null {"n":null} (the field "n" is NaN, which JSON cannot hold)`,
		`[the value contains itself, or has more than 500 levels]`,
	}, report.Logs)
}

func TestErrors(t *testing.T) {
	for _, c := range [][2]string{
		{`throw new FunctionError(7, "taken")`, `error: failed (7): taken`},
		{`firstName([{}])`, `error: (-1): names.ts:10: TypeError: cannot read property 'first' of undefined`},
		{`return Promise.resolve([{}]).then(firstName)`, `error: names.ts:10: TypeError`},
		{`throw {a: 1}`, `error: it threw {"a":1}`},
		{`new Date().toLocaleDateString(undefined, {timeZone: "Asia/Tokyo"})`, `error: functions have no Intl`},
		{`return "a".localeCompare("b")`, `-1`},
		{`fetch("x")`, `error: functions have no network`},
		{`return new Promise(() => {})`, `error: a promise that nothing resolves`},
		{`[1].forEach(async () => { tx.put("k", 1); throw new Error("half") })`, `error: Error: half`},
		{`return (async () => { try { await Promise.reject(1) } catch { tx.put("k", 2) } return 3 })()`, `3 k=2`},
	} {
		expect(t, c[1], outcome(onKey(t, "", c[0])), c[0])
	}
}
