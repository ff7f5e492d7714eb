package columns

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

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/internal/record/packed"
)

func text(k Kind, s string) Value { return Value{Kind: k, Text: []byte(s)} }
func integer(i int64) Value       { return Value{Kind: Int, Word: i} }
func float(f float64) Value       { return Value{Kind: Float, Word: int64(math.Float64bits(f))} }

func requireValue(t *testing.T, want, got Value, source any) {
	if want.Kind != got.Kind || want.Word != got.Word || !bytes.Equal(want.Text, got.Text) {
		t.Helper()
		t.Fatalf("%q: got %+v, want %+v", source, got, want)
	}
}

func TestKinds(t *testing.T) {
	e := NewExtractor([]Field{Path("a")})
	for source, want := range map[string]Value{
		`{}`: {}, `{"A":1,"b":{"a":1}}`: {}, `{"a":"cut`: {}, `{"a":null}`: {Kind: Null}, `{"a":true}`: {Kind: Bool, Word: 1},
		`{"a":1,"a":2}`: integer(1), ` { "\u0061" : -0 } `: integer(0), `{"a":-9223372036854775808}`: integer(math.MinInt64),
		`{"a":1.0}`: float(1), `{"a":-0.1}`: float(-0.1), `{"a":1e2}`: float(100), `{"a":1e999}`: text(BadNumber, "1e999"),
		`{"a":9223372036854775808}`: text(BigInt, "9223372036854775808"), `{"a":["]"],"b":1}`: text(JSON, `["]"]`),
		`{"a":"\ud83d\ude00\n\\"}`: text(String, "😀\n\\"), `[1]`: text(NotObject, "[1]"), ``: text(NotObject, ""),
	} {
		requireValue(t, want, e.Extract(nil, []byte(source))[0], source)
	}
	require.NotEqual(t, Path("a", "b"), Path("a.b"))
}

// decode finds a field of a valid document with encoding/json.
func decode(raw json.RawMessage, path []string) Value {
	d := json.NewDecoder(bytes.NewReader(raw))
	d.UseNumber()
	first, _ := d.Token()
	if len(path) > 0 {
		for i := 0; d.More(); i++ {
			var name json.Token = strconv.Itoa(i)
			if first == json.Delim('{') {
				name, _ = d.Token()
			}
			var inner json.RawMessage
			_ = d.Decode(&inner)
			if name == path[0] {
				return decode(inner, path[1:])
			}
		}
		return Value{}
	}
	switch v := first.(type) {
	case nil:
		return Value{Kind: Null}
	case bool:
		return Value{Kind: Bool, Word: map[bool]int64{true: 1}[v]}
	case string:
		return text(String, v)
	case json.Number:
		if i, err := v.Int64(); err == nil {
			return integer(i)
		} else if f, err := v.Float64(); err != nil {
			return text(BadNumber, string(v))
		} else if strings.ContainsAny(string(v), ".eE") {
			return float(f)
		}
		return text(BigInt, string(v))
	}
	return text(JSON, string(raw))
}

const longName = "a name of more than 16 bytes"

var someFields = []Field{
	Path("a"), Path("b"), Path("a"), Path("a", "b"), Path("c", "1"), Path("c", "0", "a"), Path("longer name"), Path(longName),
}

// checkExtraction verifies that each of someFields is what a new extractor of that field alone finds, and for a valid
// object what encoding/json finds.
func checkExtraction(t *testing.T, e *Extractor, value []byte) {
	valid := json.Valid(value) && value[0] == '{' && utf8.Valid(value)
	for i, got := range e.Extract(nil, value) {
		requireValue(t, NewExtractor(someFields[i:i+1]).Extract(nil, value)[0], got, value)
		if valid {
			requireValue(t, decode(value, someFields[i].names()), got, value)
		}
	}
}

func randomJSON(r *rand.Rand, form, depth int) string {
	pick := func(list ...string) string { return list[r.IntN(len(list))] }
	var parts []string
	switch {
	case form < 2 && depth > 0:
		for range r.IntN(6) {
			label := `"` + pick("a", "b", "c", `\u0062`, "longer name", "longer none", longName, longName+"!") + pick(`":`, `":`, `" : `)
			parts = append(parts, []string{label, ""}[form]+randomJSON(r, r.IntN(6), depth-1))
		}
		return fmt.Sprintf([]string{"{%s}", "[%s]"}[form], strings.Join(parts, pick(",", ",", "\n,\t")))
	case form == 2:
		for range r.IntN(12) {
			parts = append(parts, pick("x", "some words", "ü", "#]}", "{[,", pick(`\"`, `\\`, `\u00e9`, `\/`, `\ud83d`, `\ude00`)))
		}
		return `"` + strings.Join(parts, "") + `"`
	case form == 3:
		return pick("null", "true", "false")
	}
	return fmt.Sprint(pick("", "-"), r.Uint64()>>r.IntN(65), pick("", "", "e2", fmt.Sprint(".", r.Uint64()>>r.IntN(65))))
}

func TestRandomDocuments(t *testing.T) {
	r, e := rand.New(rand.NewPCG(1, 1)), NewExtractor(someFields)
	for range 3000 {
		value := []byte(randomJSON(r, 0, 3))
		checkExtraction(t, e, value)
		checkExtraction(t, e, value[:r.IntN(len(value))])
		value[r.IntN(len(value))] = `"\{}[],: x`[r.IntN(10)]
		checkExtraction(t, e, value)
	}
}

func FuzzExtractor(f *testing.F) {
	f.Add([]byte(`{"a":{"b":-1.5},"c":[{"a":"\u00e9"},2]}`), []byte(`{"a":"x\"","b":null,"longer name":1e3}`))
	f.Fuzz(func(t *testing.T, first, second []byte) {
		e := NewExtractor(someFields)
		checkExtraction(t, e, first)
		checkExtraction(t, e, second)
	})
}

// TestColumnsKeepTheirValues covers each width of words, mixed kinds, and more texts than a dictionary remembers. A
// finished column does not change when its batch or its builder is used again.
func TestColumnsKeepTheirValues(t *testing.T) {
	fields := []Field{Path("n"), Path("s"), Path("any"), WholeKey(), KeyPart(1, '/'), WholeValue()}
	r := rand.New(rand.NewPCG(1, 2))
	b := NewBuilder(fields)
	e := NewExtractor(fields)
	for _, span := range []int64{1, 256, 257, 1 << 16, 1<<16 + 1, 1 << 32, 1<<32 + 1, math.MaxInt64} {
		var batch []byte
		for i := range 3000 {
			n := []int64{0, span - 1, r.Int64N(span)}[i%3] - 100
			value := fmt.Appendf(nil, `{"n":%d,"s":"%d","any":%s}`, n, r.Int64N(span), randomJSON(r, r.IntN(6), 1))
			batch = packed.Append(batch, fmt.Append(nil, i, []string{"", "/", "/x/y"}[i%3]), value, 1, 0)
		}
		reused := bytes.Clone(batch)
		require.NoError(t, b.Add(reused))
		list := b.Finish()
		clear(reused)
		b.AddRecord([]byte("other/key"), []byte(`{"n":"other","s":"other"}`))
		b.Reset()
		for i, records := 0, packed.NewReader(batch); records.Next(); i++ {
			for j, want := range e.Extract(records.Key(), records.Value()) {
				one := list[j].Slice(max(i-3, 0), i+1).Slice(min(i, 3), min(i, 3)+1)
				requireValue(t, want, list[j].At(i), records.Value())
				requireValue(t, want, one.At(0), records.Value())
			}
		}
		least, greatest, _ := list[0].Bounds()
		require.Equal(t, []Value{integer(-100), integer(span - 101)}, []Value{least, greatest})
		if span == 256 {
			require.InDelta(t, 3300, list[0].Size(), 300, "a byte for each record")
			require.Equal(t, 256, list[1].Texts())
		}
	}
}

func TestBounds(t *testing.T) {
	for values, want := range map[string][]Value{
		`3 null 5`: {integer(3), integer(5)}, `2 0.5 null`: {float(0.5), float(2)},
		`"b" "c" "a"`: {text(String, "a"), text(String, "c")}, `1 "a"`: nil, `null`: nil, `0.5 9007199254740993`: nil, ``: nil,
	} {
		b := NewBuilder([]Field{Path("a")})
		for v := range strings.FieldsSeq(values) {
			b.AddRecord(nil, []byte(`{"a":`+v+`}`))
		}
		least, greatest, ok := b.Finish()[0].Bounds()
		require.Equal(t, want != nil, ok, values)
		if ok {
			require.Equal(t, want, []Value{least, greatest}, values)
		}
	}
}
