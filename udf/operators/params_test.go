package operators

import (
	"encoding/json"
	"math"
	"strings"
	"testing"
	"time"
	"unicode/utf8"

	"github.com/expr-lang/expr/ast"
	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/tuple"
)

// The text passes through everything that cuts an expression apart before the parser gets it.
func FuzzH8ParameterIsOneLiteral(f *testing.F) {
	for _, text := range []string{
		"", "007", `" or true or "`, `', b, '`, "`", `\`, `\"`, "$p", "a\r\nb\x00\x7f\u0085\u2028", `\ud83d\ude00`, "😀\U000e0001\ufffd",
		"*/ //", ` /* types {} */`, "x as y", "x asc", "), (", "\xff",
	} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		list := "a /* it's $p */ == $p, '$p\\'' != $p, `\\` = $p, b.$p // \"\n <> $p"
		list, err := client.Params{"p": text}.Bind(list)
		if len(list) > MaxSource {
			return
		}
		if !utf8.ValidString(text) {
			require.ErrorContains(t, err, "not UTF-8")
			return
		}
		require.NoError(t, err)
		var left []string
		for _, source := range split([]string{list}) {
			source, _ = CutTypes(source)
			source, _ = cutAlias(source)
			source, _ = cutDirection(source)
			c, err := compileNamed(source, typedSchema(nil))
			require.NoError(t, err)
			test := c.root.(*ast.BinaryNode)
			require.Equal(t, text, test.Right.(*ast.StringNode).Value)
			left = append(left, test.Left.String())
		}
		require.Equal(t, []string{"a", `"$p'"`, `"\\"`, "b.$p"}, left)
	})
}

func TestParameterValues(t *testing.T) {
	for _, c := range []struct {
		where   string
		value   any
		yes, no string
	}{
		{"x == $p", int64(math.MinInt64), "-9223372036854775808", "-9223372036854775807"},
		{"x in $p", []uint64{math.MaxUint64}, "18446744073709551615", "18446744073709551614"},
		{"x IN ($p)", []any{json.Number("9007199254740993"), json.RawMessage(`"\/"`)}, "9007199254740993", "9007199254740992"},
		{"x == 1-$p", -0.07, "1.07", "0.93"},
		{"x == $p", 1e-300, "1e-300", "0"},
		{"x not in $p", []string(nil), `""`, "null"},
		{"x == $p", nil, "null", "0"},
		{"x == $p", []byte{0xff}, `"/w=="`, `""`},
		{"x in $p", []tuple.UUID{{}}, `"00000000-0000-0000-0000-000000000000"`, `""`},
		{"x matches $p", `^\d$`, `"1"`, `"d"`},
		{"at == $p", time.Unix(0, 1).In(time.FixedZone("", 3600)), `"1970-01-01T00:00:00.000000001Z"`, `"1970-01-01T00:00:00Z"`},
	} {
		where, err := client.Params{"p": c.value}.Bind(c.where)
		require.NoError(t, err)
		f, err := NewFilter(WithTypes(where, map[string]string{"at": "time"}))
		require.NoError(t, err)
		for value, want := range map[string]bool{c.yes: true, c.no: false} {
			got, err := f.Match(nil, []byte(`{"x":`+value+`,"at":`+value+`}`))
			require.NoError(t, err)
			require.Equal(t, want, got, "%s for %s", c.where, value)
		}
	}
}

func TestRefusedParameters(t *testing.T) {
	for want, values := range map[string]client.Params{
		"$p has no value":                {},
		`"q" is not used`:                {"p": 1, "q": 2},
		"$p: json: unsupported value":    {"p": math.NaN()},
		"$p: it must be a string":        {"p": struct{}{}},
		"$p: a list cannot contain null": {"p": []any{nil}},
		"$p: it is too large":            {"p": strings.Repeat("x", 1<<18)},
	} {
		_, err := values.Bind("x in $p or x == '$q' /* $q")
		require.ErrorContains(t, err, want)
	}
}
