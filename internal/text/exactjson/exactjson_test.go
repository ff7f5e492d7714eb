package exactjson_test

import (
	"encoding/json"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/internal/text/exactjson"
)

type named string

func (n named) MarshalText() ([]byte, error) { return []byte("n" + n), nil }

type record struct {
	Name    string `json:"name,omitempty"`
	Quoted  string `json:",string"`
	Skipped string `json:"-"`
	hidden  string
}

type embedding struct{ record }

// FuzzMarshal: a text comes back as it was, or is refused. Only a text that is not UTF-8 is refused.
func FuzzMarshal(f *testing.F) {
	for _, s := range []string{"", "café", "caf\xe9", "\ufffd", `\ufffd`, `\\ufffd`, "\xff\x01", "\xfe\x01", "\xed\xa0\x80"} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, s string) {
		valid := string([]rune(s)) == s
		for _, v := range []any{s, []string{s}, map[string]any{"a": map[string]int{s: 1}}, &record{Name: s}, embedding{record{Quoted: s}}, map[named]int{named(s): 1}} {
			b, err := exactjson.Marshal(v)
			if !valid {
				var broken *exactjson.TextError
				require.ErrorAs(t, err, &broken, "%#v", v)
				continue
			}
			require.NoError(t, err)
			plain, err := json.Marshal(v)
			require.NoError(t, err)
			require.Equal(t, plain, b)
		}
		b, err := exactjson.Marshal([]any{record{Skipped: s, hidden: s}, []byte(s), json.RawMessage(`"\ufffd"`)})
		require.NoError(t, err, "no text of the JSON has it")
		require.NoError(t, exactjson.Unmarshal(b, new([]any)))
	})
}

// TestUnmarshal: JSON that is not UTF-8 is refused only if the value has a text that lost bytes.
func TestUnmarshal(t *testing.T) {
	var r struct {
		Name string
		Rest json.RawMessage
	}
	require.NoError(t, exactjson.Unmarshal([]byte("{\"Name\":\"a\ufffd\",\"Rest\":\"b\"}"), &r))
	require.NoError(t, exactjson.Unmarshal([]byte("{\"Name\":\"a\",\"Rest\":\"\xe9\",\"other\":\"\xe9\"}"), &r))
	require.Equal(t, "\"\xe9\"", string(r.Rest))
	require.EqualError(t, exactjson.Unmarshal([]byte("{\"Name\":\"a\xe9\"}"), &r), "the JSON is not UTF-8, so the text \"a\ufffd\" has lost bytes")
	var any any
	require.Error(t, exactjson.Unmarshal([]byte("[{\"a\xe9\":1}]"), &any))
	require.Error(t, exactjson.Unmarshal([]byte("["), &any))
}

// TestIntegersInAny: a float64 does not hold every integer above 2^53. Those that it changes are json.Number; a program
// that expects float64 for all others goes on working.
func TestIntegersInAny(t *testing.T) {
	type record struct {
		V    any
		N    json.Number
		Own  ownAny
		List map[string][]any
	}
	for in, want := range map[string]any{
		`9007199254740993`:                     json.Number("9007199254740993"),
		`-9223372036854775807`:                 json.Number("-9223372036854775807"),
		`18446744073709551615`:                 json.Number("18446744073709551615"),
		`9007199254740992`:                     float64(1 << 53),
		`123456789012345680000`:                1.2345678901234568e20, // as encoding/json writes the float64
		`1234567890123456768`:                  1.234567890123456768e18,
		`9007199254740993.5`:                   9007199254740993.5,
		`9007199254740993e1`:                   9007199254740993e1,
		`"9007199254740993"`:                   "9007199254740993",
		`[1,{"a":9007199254740993},null,true]`: []any{1.0, map[string]any{"a": json.Number("9007199254740993")}, nil, true},
	} {
		var got any
		require.NoError(t, exactjson.Unmarshal([]byte(in), &got), in)
		require.Equal(t, want, got, in)
		var r *record
		require.NoError(t, exactjson.Unmarshal([]byte(`{"V":`+in+`,"N":7,"Own":`+in+`,"List":{"a":[`+in+`,1]}}`), &r), in)
		require.Equal(t, &record{V: want, N: "7", Own: ownAny{r.Own.v}, List: map[string][]any{"a": {want, 1.0}}}, r, in)
	}
	var f float64
	require.NoError(t, exactjson.Unmarshal([]byte(`9007199254740993`), &f))
	require.Error(t, exactjson.Unmarshal([]byte(`9007199254740993 1`), new(any)))
}

// ownAny decodes itself, so what it holds is its own matter.
type ownAny struct{ v any }

func (o *ownAny) UnmarshalJSON(b []byte) error { return json.Unmarshal(b, &o.v) }
