package operators

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/internal/record/packed"
)

// answerOf runs a query over values, with keys numbered from 0. The run is split into parts that are merged as a
// gateway does.
func answerOf(t *testing.T, q Query, parts int, values ...string) api.QueryResult {
	t.Helper()
	p, err := newPlan(&q)
	require.NoError(t, err)
	whole := newAccumulator(p)
	for part := range parts {
		acc := newAccumulator(p)
		for i := part * len(values) / parts; i < (part+1)*len(values)/parts; i++ {
			require.NoError(t, acc.Add(t.Context(), packed.Append(nil, fmt.Appendf(nil, "k/%d", i), []byte(values[i]), 1<<40, 0)))
		}
		encoded, err := acc.Encode()
		require.NoError(t, err)
		require.NoError(t, whole.Merge(encoded))
	}
	b, err := whole.Result()
	require.NoError(t, err)
	var r api.QueryResult
	require.NoError(t, json.Unmarshal(b, &r))
	return r
}

// TestRemarks: an answer that may not be what was meant says so.
func TestRemarks(t *testing.T) {
	for name, c := range map[string]struct {
		q      Query
		values []string // of the keys k/0, k/1, ...
		want   []string
	}{
		"texts that look like numbers": {
			Query{Aggregates: []string{"max(price)", "min(price) as least"}}, []string{`{"price":"9.5"}`, `{"price":"10"}`},
			[]string{`price is a string in some records, for example "9.5", and strings are compared byte by byte; float(price) compares numbers`},
		},
		"numbers and such a string": {
			Query{Aggregates: []string{"min(n)"}}, []string{`{"n":7}`, `{"n":"3"}`},
			[]string{`n is a string in some records, for example "3", and strings are compared byte by byte; float(n) compares numbers`},
		},
		"numbers":       {Query{Aggregates: []string{"max(n)"}}, []string{`{"n":7}`, `{"n":12}`}, nil},
		"leading zeros": {Query{Aggregates: []string{"max(plz)"}}, []string{`{"plz":"01067"}`, `{"plz":"04109"}`}, nil},
		"parts of the key that have moved": {
			Query{Key: "day/shop", GroupBy: []string{"shop"}}, []string{`{"day":"k/0","shop":"A"}`, `{"day":"k/1","shop":"B"}`},
			[]string{"shop: shop is a part of the key, and in some records differs from their field value.shop: a part that contains the delimiter shifts the later parts"},
		},
		"parts of the key as they are":    {Query{Key: "kind/n", GroupBy: []string{"kind", "n"}}, []string{`{"kind":"k","n":0}`, `{"kind":"k","n":1}`}, nil},
		"the beginning of a field as key": {Query{Key: "kind:1/n", GroupBy: []string{"kind"}}, []string{`{"kind":"kiosk","n":0}`}, nil},
	} {
		c.q.Notes = true
		for _, parts := range []int{1, 2} {
			require.Equal(t, c.want, answerOf(t, c.q, parts, c.values...).Notes, name)
		}
	}
}

func missing(fields ...string) (list []api.QueryMissing) {
	for i := 0; i < len(fields); i += 2 {
		list = append(list, api.QueryMissing{Field: fields[i], Nearest: fields[i+1]})
	}
	return list
}

// TestMissing lists names that users type, the fields that exist, and the suggestions that users get.
func TestMissing(t *testing.T) {
	for name, c := range map[string]struct {
		q      Query
		values []string
		want   []api.QueryMissing
	}{
		"mistyped":              {Query{Where: "amuont > 3"}, []string{`{"amount":5,"about":1}`}, missing("amuont", "amount")},
		"there":                 {Query{Where: "amount > 3"}, []string{`{"amount":1}`}, nil},
		"null is there":         {Query{Aggregates: []string{"sum(a)"}}, []string{`{"a":null}`}, nil},
		"in the last record":    {Query{Aggregates: []string{"sum(a)"}}, []string{`{"b":1}`, `{"b":1}`, `{}`, `{"a":1}`}, nil},
		"where excludes all":    {Query{Where: "b > 9", Aggregates: []string{"sum(a)"}}, []string{`{"a":1,"b":1}`}, nil},
		"a name with an escape": {Query{Aggregates: []string{"sum(a)"}}, []string{`{"\u0061":1}`}, nil},
		"not the outermost":     {Query{Aggregates: []string{"sum(a)"}}, []string{`{"b":{"a":1}}`}, missing("a", "b.a")},
		"text of that name":     {Query{Aggregates: []string{"sum(abc)"}}, []string{`{"b":"abc"}`}, missing("abc", "")},
		"capitals":              {Query{GroupBy: []string{"origin"}}, []string{`{"Origin":"a"}`}, missing("origin", "Origin")},
		"spaces":                {Query{GroupBy: []string{"unit_price"}}, []string{`{"Unit Price":"a"}`}, missing("unit_price", `value["Unit Price"]`)},
		"a dash":                {Query{Aggregates: []string{"sum(unit-price)"}}, []string{`{"unit-price":3}`}, missing("unit", `value["unit-price"]`, "price", `value["unit-price"]`)},
		"a slash":               {Query{Aggregates: []string{"sum(km/h)"}}, []string{`{"km/h":3}`}, missing("km", `value["km/h"]`, "h", `value["km/h"]`)},
		"a dot":                 {Query{GroupBy: []string{"address.city"}}, []string{`{"address.city":"a"}`}, missing("address.city", `value["address.city"]`)},
		"a dash means minus":    {Query{Aggregates: []string{"sum(a-b)"}}, []string{`{"a":3,"b":1,"a-b":7}`}, nil},
		"deeper":                {Query{GroupBy: []string{"address.citty"}}, []string{`{"address":{"city":"a"}}`}, missing("address.citty", "address.city")},
		"elsewhere":             {Query{GroupBy: []string{"city"}}, []string{`{"address":{"city":"a"}}`}, missing("city", "address.city")},
		"in a list":             {Query{GroupBy: []string{"tags[1]"}}, []string{`{"tags":["a","b"]}`}, nil},
		"beyond a list":         {Query{GroupBy: []string{"tags[2]"}}, []string{`{"tags":["a","b"]}`}, missing("tags[2]", "tags")},
		"constants":             {Query{Where: "a == NULL or a == True"}, []string{`{"a":1}`}, missing("NULL", "null", "True", "true")},
		"without quotes":        {Query{Where: "origin == JFK"}, []string{`{"origin":"JFK"}`}, missing("JFK", "'JFK'")},
		"a part of the key":     {Query{Key: "origin/seq", GroupBy: []string{"origni"}}, []string{`{}`}, missing("origni", "origin")},
		"a projection":          {Query{Select: []string{"amuont, key"}}, []string{`{"amount":5}`}, missing("amuont", "amount")},
		"no records":            {Query{Where: "a > 3"}, nil, nil},
		"no JSON":               {Query{Where: "a > 3"}, []string{"text"}, missing("a", "")},
		"a layout":              {Query{Layout: "a:u8@0", Where: "a > 3"}, []string{"text"}, nil},
	} {
		c.q.Notes = true
		for _, parts := range []int{1, 2, 3} {
			require.Equal(t, c.want, answerOf(t, c.q, parts, c.values...).Missing, "%s in %d parts", name, parts)
		}
		c.q.Notes = false
		if len(c.q.Select) == 0 {
			require.Empty(t, answerOf(t, c.q, 2, c.values...).Missing, "nobody asked")
		}
	}
}

// TestMissingAgainstLoop compares the missing fields with those that a loop over the same records finds, for random
// records split in any way.
func TestMissingAgainstLoop(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	for range 300 {
		there := map[string]bool{}
		values := make([]string, random.IntN(40))
		for i := range values {
			record := map[string]any{}
			for range random.IntN(3) {
				name := string(rune('a' + random.IntN(12)))
				record[name], there[name] = []any{nil, 1, "x\\u", map[string]any{"l": 1}}[random.IntN(4)], true
			}
			b, err := json.Marshal(record)
			require.NoError(t, err)
			values[i] = string(b)
		}
		q := Query{Notes: true, Where: "a > 3 and b == 'x'", GroupBy: []string{"c, d"}, Aggregates: []string{"sum(e + f), max(g), count(h)"}}
		var want []string
		for _, name := range strings.Split("abcdefgh", "") {
			if !there[name] && len(values) > 0 {
				want = append(want, name)
			}
		}
		var got []string
		for _, m := range answerOf(t, q, 1+random.IntN(5), values...).Missing {
			got = append(got, m.Field)
		}
		require.Equal(t, want, got, values)
	}
}

// TestReasons lists the explanations for values that were treated as missing.
func TestReasons(t *testing.T) {
	for name, c := range map[string]struct {
		q      Query
		values []string
		want   string
	}{
		"numbers as texts":   {Query{Aggregates: []string{"sum(a)"}}, []string{`{"a":1}`, `{"a":"33"}`, `{"a":"n/a"}`}, `a is a string, for example "33" (key k/1); float(a) reads it`},
		"an exponent":        {Query{Aggregates: []string{"sum(int(a))"}}, []string{`{"a":"12"}`, `{"a":"1e2"}`}, `int() can't read it, for example "1e2"; float() can (key k/1)`},
		"no integer":         {Query{Aggregates: []string{"sum(int(a))"}}, []string{`{"a":"x"}`}, `it is not a number, for example "x" (key k/0)`},
		"texts":              {Query{Aggregates: []string{"sum(a)"}}, []string{`{"a":1}`, `{"a":"n/a"}`, `{"a":"33"}`}, `a is a string, for example "n/a" (key k/1)`},
		"a number in where":  {Query{Where: "b == 1 and plz == '80331'"}, []string{`{"b":1,"plz":80331}`}, `plz is a number, for example 80331 (key k/0); a number is written without quotes`},
		"a string in where":  {Query{Where: "a * 2 > 3"}, []string{`{"a":"2"}`}, `a is a string, for example "2" (key k/0); float(a) reads it`},
		"two fields":         {Query{Where: "a < b"}, []string{`{"a":1,"b":"x"}`}, `a is a number, for example 1 (key k/0)`},
		"an object":          {Query{GroupBy: []string{"a"}}, []string{`{"a":{"b":1}}`}, `a is an object or a list, for example {\"b\":1} (key k/0)`},
		"text in a list":     {Query{Where: "a contains 'b'"}, []string{`{"a":["b"]}`}, `a is an object or a list, for example [\"b\"] (key k/0); 'a' in a looks for an item of a list`},
		"no condition":       {Query{Where: "a"}, []string{`{"a":1}`}, `a is a number, for example 1 (key k/0); a condition needs a comparison, as in a == 1`},
		"no object":          {Query{Aggregates: []string{"sum(a)"}}, []string{"hello"}, `the value is not a JSON object, for example "hello" (key k/0)`},
		"a number alone":     {Query{Aggregates: []string{"sum(a)"}}, []string{"17"}, `the value is not a JSON object, for example "17"; float(value) reads it (key k/0)`},
		"long":               {Query{Aggregates: []string{"sum(a)"}}, []string{`{"a":"` + strings.Repeat("ä", 100) + `"}`}, `a is a string, for example "` + strings.Repeat("ä", 20) + `"... (key k/0)`},
		"short for a layout": {Query{Layout: "a:i32@0", Aggregates: []string{"sum(a)"}}, []string{"xy"}, `the value has too few bytes for it (key k/0)`},
	} {
		c.q.Notes = true
		for parts := 1; parts <= len(c.values); parts++ {
			r := answerOf(t, c.q, parts, c.values...)
			require.NotEmpty(t, r.Skipped, name)
			require.Equal(t, c.want, r.Skipped[0].Reason, name)
		}
	}
}

// TestValueAndKey: the names key and value mean the record's own, even if records have fields with these names.
func TestValueAndKey(t *testing.T) {
	values := []string{`{"region":"a","value":3,"key":"x"}`, `{"region":"b","value":5,"key":"y"}`}
	r := answerOf(t, Query{Notes: true, Where: "value > 1", Aggregates: []string{"sum(value), mean(value * 2), max(value.value)"}}, 2, values...)
	require.Equal(t, `[8 8.0 5]`, fmt.Sprintf("%s", r.Rows[0]))
	require.Empty(t, r.Notes)

	r = answerOf(t, Query{Notes: true, Aggregates: []string{"max(value)", "distinct(key)"}}, 2, values...)
	require.Contains(t, string(r.Rows[0][0]), "region", "as ever")
	require.Equal(t, []string{
		"value: value is the record's value as a string; its field value is value.value",
		"key: key is the record's key as a string; its field key is value.key",
	}, r.Notes)
	require.Empty(t, answerOf(t, Query{Notes: true, Aggregates: []string{"max(value), max(key)"}}, 1, `{"a":1}`, "text", `{"key":"k/2"}`).Notes)
}

// TestOldNodes: a gateway that merges parts of nodes that collect no notes reports no missing fields. A gateway that
// can't decode notes returns an error and no wrong counts.
func TestOldNodes(t *testing.T) {
	old, err := newPlan(&Query{Where: "a > 3"})
	require.NoError(t, err)
	young, err := newPlan(&Query{Where: "a > 3", Notes: true})
	require.NoError(t, err)
	batch := packed.Append(nil, []byte("k"), []byte("{}"), 1<<40, 0)
	part, gateway := newAccumulator(old), newAccumulator(young)
	require.NoError(t, part.Add(t.Context(), batch))
	require.NoError(t, gateway.Add(t.Context(), batch))
	noted, err := gateway.Encode()
	require.NoError(t, err)
	plain, err := part.Encode()
	require.NoError(t, err)
	require.NoError(t, gateway.Merge(plain))
	b, err := gateway.Result()
	require.NoError(t, err)
	require.Contains(t, string(b), `"records":2`)
	require.NotContains(t, string(b), "missing")
	require.ErrorIs(t, part.Merge(noted), errDamaged{})
}
