//go:build integration

package jsbuild

import (
	"bytes"
	"encoding/json"
	"fmt"
	"math"
	"math/rand/v2"
	"strconv"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/txn"
	"github.com/locuskv/locus/udf"
	"github.com/locuskv/locus/udf/local"
)

// The engine's own JSON.parse and JSON.stringify change most of these.
const numbers = `"id":9007199254740993,"u":18446744073709551615,"huge":-123456789012345678901234567890,"price":1.10,"same":1.1,` +
	`"whole":2.0,"two":2,"zero":-0,"z":0.00,"e":1E+2,"ms":1798110186123,"fine":0.12345678901234567890123,"over":1e400,"under":1e-400,` +
	`"a":0.1,"b":0.10000000000000001,"money":90071992547409.93,"cent":90071992547409.94,"list":[1.50,3.0,3,{"x":9007199254740992}]`

func TestUntouchedNumbersStay(t *testing.T) {
	for _, changed := range []string{
		`(r.n++, r)`, `{...r, n: r.n + 1}`, `{...r, n: 2, list: r.list.map(x => x)}`, `{...structuredClone(r), n: 2}`,
		`{...JSON.parse(JSON.stringify(r)), n: 2}`, `{...JSON.parse(tx.text.get("k")), n: 2}`, `{...r, n: 0.5 * 4}`,
		`{...(function copy(v) { return Array.isArray(v) ? v.map(copy) : typeof v != "object" ? v :
			Object.fromEntries(Object.entries(v).map(([k, x]) => [k, copy(x)])) })(r), n: 2}`,
	} {
		got := outcome(onKey(t, `{"n":1,`+numbers+`}`, `const r = tx.get("k"); tx.put("k", `+changed+`)`))
		assert.Equal(t, `null k={"n":2,`+numbers+`}`, got, changed)
	}
}

func TestValuesAsJSON(t *testing.T) {
	for body, want := range map[string]string{
		`return [r.id, r.ms, r.price, r.fine, r.money].map(x => typeof x)`:                                                                  `["bigint","number","number","object","number"]`,
		`return [r.id + 1n, r.price * 2, r.fine * 0, r.whole === 2, r.e + 1]`:                                                               `[9007199254740994,2.2,0,true,101]`,
		`return {moved: [r.money, r.id, r.fine, r.cent]}`:                                                                                   `{"moved":[90071992547409.93,9007199254740993,0.12345678901234567890123,90071992547409.94]}`,
		`return [new Set([2]).has(r.whole), "abc"[r.whole], String(r.whole)]`:                                                               `[true,"c","2"]`,
		`return [1e20, 1e21, Decimal.from("19.90")]`:                                                                                        `[100000000000000000000.0,1e+21,19.90]`,
		`return JSON.stringify([r.id, r.money, r.over, NaN], (k, v) => v)`:                                                                  `"[9007199254740993,90071992547409.93,1e400,null]"`,
		`return JSON.parse(tx.text.get("k"), (k, v) => v).id`:                                                                               `9007199254740993`,
		`return [JSON.stringify([NaN, new Map([[1, 2]]), () => 1]), typeof JSON.stringify()]`:                                               `["[null,{},null]","undefined"]`,
		`return {u: undefined, f() {}, m: new Map([["a", new Set([1n])]]), d: new Date(0), b: new Uint8Array([97]), p: new Proxy([1], {})}`: `{"m":{"a":[1]},"d":"1970-01-01T00:00:00.000Z","b":"YQ==","p":[1]}`,
		`return {total: r.missing + 1}`:                                                                                                     `the field "total" is NaN`,
		`return {user: (async () => 1)()}`:                                                                                                  `the field "user" is a promise`,
		`return [r.a === r.b, settings.id]`:                                                                                                 `[true,1234567890123456789]`,
		`return [{toJSON: () => new Set([1])}, new Proxy({s: new Set([2])}, {}), JSON.rawJSON("3")]`:                                        `[[1],{"s":[2]},3]`,
		`return new Map([[1, 1], ["1", 2]])`:                                                                                                `a Map with keys that are equal as strings`,
		`return r.id + 1`:                                                                                                                   `an integer beyond 2^53 is read as a bigint`,
		`r.self = r; return r`:                                                                                                              `the value contains itself`,
		`return Decimal.from("1,\"x\":2")`:                                                                                                  `is not a JSON number`,
		`return JSON.parse("[".repeat(1e5))`:                                                                                                `more than 500 levels`,
	} {
		assert.Contains(t, outcome(onKey(t, `{`+numbers+`}`, `const r = tx.get("k"); `+body)), want, body)
	}
}

func randomNumber(r *rand.Rand) string {
	switch r.IntN(5) {
	case 0:
		return strconv.FormatInt(int64(r.Uint64())>>r.IntN(64), 10)
	case 1:
		return strconv.FormatFloat(float64(r.IntN(8))/4, 'f', r.IntN(4), 64) // several spellings of few values
	case 2:
		return strconv.FormatFloat(math.Float64frombits(r.Uint64()&^(1<<52)), 'e', r.IntN(22)-1, 64)
	}
	return strconv.FormatFloat(r.NormFloat64()*math.Pow10(r.IntN(20)), 'f', r.IntN(10)-1, 64)
}

func randomJSON(r *rand.Rand, depth int) string {
	words := []string{`"x"`, `"é"`, `"__proto__"`, `"toJSON"`, `"$decimal"`, `"$notJSON"`, `"a\"\\\n\u0000😀힣"`, `"\ud800"`, `"{"`, `""`, `true`, `false`, `null`}
	var parts []string
	switch kind := r.IntN(3 + depth); {
	case kind == 0:
		return words[r.IntN(len(words))]
	case kind < 3:
		return randomNumber(r)
	case kind%2 == 0:
		for range r.IntN(6) {
			parts = append(parts, randomJSON(r, depth-1))
		}
		return "[" + strings.Join(parts, ",") + "]"
	}
	for _, i := range r.Perm(10)[:r.IntN(8)] {
		parts = append(parts, words[i]+":"+randomJSON(r, depth-1))
	}
	return "{" + strings.Join(parts, ",") + "}"
}

// The adapter's parser is compared with Go's: a document comes back unchanged, and a damaged one is refused by both or neither.
func TestRandomDocuments(t *testing.T) {
	r, call := rand.New(rand.NewPCG(1, 2)), oneInstance(t, "echo")
	for range 3000 {
		text := []byte(randomJSON(r, 5))
		got, err := call(text)
		require.NoError(t, err, "%s", text)
		require.Equal(t, string(text), got)
		const damage = "\"\\{}[],:0-.e \x00\xff"
		text[r.IntN(len(text))] = damage[r.IntN(len(damage))]
		_, err = call(text)
		if json.Valid(text) && utf8.Valid(text) {
			require.NoError(t, err, "%q", text)
		} else {
			require.ErrorAs(t, err, new(*api.InvalidArgumentError), "%q", text)
		}
	}
}

// A remembered spelling would hide a wrong double, so this test looks at the doubles themselves.
func TestDoubles(t *testing.T) {
	r, texts := rand.New(rand.NewPCG(3, 4)), make([]string, 3000)
	for i := range texts {
		texts[i] = randomNumber(r)
	}
	report, err := run(t, "inProcedure", local.Options{Home: []byte("k"), Argument: quote(
		`return new BigUint64Array(Float64Array.from(JSON.parse("[` + strings.Join(texts, ",") + `]"), Number).buffer)`)})
	require.NoError(t, err)
	var bits []uint64
	require.NoError(t, json.Unmarshal(report.Result, &bits))
	for i, text := range texts {
		want, _ := strconv.ParseFloat(text, 64) // an overflow gives an infinity
		require.Equal(t, math.Float64bits(want), bits[i], text)
	}
}

// oneValueTx has the same value under all keys.
type oneValueTx struct {
	txn.Tx
	txn.Writer
	value []byte
}

func (tx *oneValueTx) Get(string, []byte) ([]byte, bool, error) { return tx.value, true, nil }

func (tx *oneValueTx) Write(w txn.Write) error {
	tx.value = bytes.Clone(w.Value)
	return nil
}

// The procedure has a node's fuel and memory, but not its time limit, which depends on the machine's load.
func TestLargestValue(t *testing.T) {
	f := compile(t, testModule(t), "bumpLarge")
	r := rand.New(rand.NewPCG(5, 6))
	for name, item := range map[string]func(i int) string{
		"records": func(i int) string {
			return fmt.Sprintf(`{"id":%d,"name":"item %d","price":%d.%02d,"tags":["a","é"]}`, i, i, i, i%100)
		},
		"small records": func(i int) string { return fmt.Sprintf(`{"a":%d}`, i%10) },
		"digits":        func(i int) string { return strconv.Itoa(i % 10) },
		"letters":       func(int) string { return `"a"` },
		"escapes":       func(int) string { return `"a line\nand a \"quoted\" one"` },
		"prices":        func(i int) string { return fmt.Sprintf("%d.%d", i/10, i%10) },
		"doubles":       func(int) string { return fmt.Sprint(r.NormFloat64()) },
		"points":        func(int) string { return fmt.Sprintf("[%.2f,%.2f]", 90*r.Float64(), 90*r.Float64()) },
		"IDs":           func(int) string { return fmt.Sprint(r.Uint64()) },
		"decimals":      func(int) string { return fmt.Sprintf("%.20f", r.Float64()) },
		"fields":        func(i int) string { return fmt.Sprintf(`"u%d":1.5`, i) },
	} {
		t.Run(name, func(t *testing.T) {
			items := []byte(item(0))
			for i := 1; len(items) < keys.MaxValueLen-100; i++ {
				items = append(append(items, ','), item(i)...)
			}
			rest := fmt.Sprintf(`"items":[%s]`, items)
			if name == "fields" {
				rest = fmt.Sprintf(`"items":{%s}`, items)
			}
			rest += `,"":"` + strings.Repeat("x", keys.MaxValueLen-len(rest)-len(`{"n":1,,"":""}`)) + `"}`
			data := records("k", `{"n":1,`+rest)
			tx := &oneValueTx{value: data[0].Value}
			out, err := f.CallProcedure(t.Context(), tx, udf.Info{Key: []byte("k")}, udf.CodecJSON, []byte("null"))
			require.NoError(t, err)
			t.Log("fuel:", out.Fuel)
			require.Len(t, tx.value, keys.MaxValueLen)
			require.True(t, `{"n":2,`+rest == string(tx.value), "the value has changed")
			_, err = run(t, "bump", local.Options{Key: []byte("k"), Records: data})
			require.ErrorIs(t, err, api.ErrFuelExhausted)
			require.ErrorContains(t, err, "make it a procedure")
		})
	}
}
