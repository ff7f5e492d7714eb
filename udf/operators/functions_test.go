package operators

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestStringAndNumberFunctions(t *testing.T) {
	for source, want := range map[string]string{
		"string(delay)": `"33"`, "string(ratio * 2)": `"5.0"`, "string(late)": `"true"`, "string(none)": "null", "string(origin)": `"LAS"`,
		"string(0.00001)": `"1e-05"`, "string(huge)": `"1e+30"`, "string(deep.list[1])": `"{\"x\":\"y\"}"`, "string(99999999999999999999)": `"99999999999999999999"`,
		"concat(origin, '-', none, delay)": `"LAS-33"`, "concat(none)": `""`, "concat(lower(origin), concat(1, 2), string(3))": `"las123"`,
		"regexp_extract(wide, 'ü.')": `"ür"`, "regexp_extract(origin, '(L)(.)', 2)": `"A"`, "regexp_extract(origin, 'x')": `""`,
		"regexp_extract(origin, '(x)?A', 1)": `""`, "regexp_extract(none, 'x')": "null", "regexp_extract(key, `\\d+`)": `"7"`,
		"round(ratio / 3, 2)": "0.83", "round(-ratio, 0)": "-3.0", "round(delay, 2)": "33", "round(1250, -2)": "1300", "round(-1249, -2)": "-1200",
		"round(huge, 300)": "1e+30", "round(ratio, -999)": "0", "round(ratio, none)": "null", "round(big, -1)": "9223372036854776000.0",
		"ROUND(ratio, 1)": "2.5", "Lower(origin)": `"las"`,
		"pow(2, 10)": "1024.0", "pow(-1, 0.5)": "null", "pow(none, 0)": "null", "sqrt(2.25)": "1.5", "sqrt(-1)": "null",
	} {
		got, wrong := evaluate(t, source, Query{}, "k7", someValue)
		require.Equal(t, want, got, source)
		require.False(t, wrong, source)
	}
	for _, source := range []string{"pow(origin, 2)", "round(ratio, ratio)", "regexp_extract(delay, '3')"} {
		got, wrong := evaluate(t, source, Query{}, "k", someValue)
		require.Equal(t, []any{"null", true}, []any{got, wrong}, source)
	}
	for source, want := range map[string]string{
		"regexp_extract(a, b)":        "regexp_extract() takes a constant pattern",
		"regexp_extract(a, '(x)', 2)": "the group must be a constant from 0 to 1",
		"regexp_extract(a, '.{300}')": "instructions, more than 256",
		"coalesce(a, 0)":              "a ?? b is b if a is null",
		"pow(2)":                      "pow() takes a base and an exponent",
		"concat(a, concat(" + strings.Repeat("a, ", 30) + "a))": "concatenates more than 32 values",
	} {
		_, err := compile(source, &schema{})
		require.ErrorContains(t, err, want)
	}
}
