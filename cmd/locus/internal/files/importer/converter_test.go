package importer

import (
	"testing"

	"github.com/stretchr/testify/require"
)

// TestOptionsApplyToJSON: without the converter, these options are ignored without a word.
func TestOptionsApplyToJSON(t *testing.T) {
	as := func(kind Type) Options { return Options{Types: map[string]Type{"A": kind}} }
	for _, c := range []struct {
		record  string
		options Options
		want    string
	}{
		{`{"a":"n/a","b":-1,"c":"-","d":1}`, Options{Null: []string{"n/a", "-1"}}, `{"c":"-","d":1}`},
		{`{"a":"n/a"}`, Options{Null: []string{"n/a"}}, `{}`},
		{`{"a":1.50,"b":true,"c":null,"d":[1]}`, Options{Text: true}, `{"a":"1.50","b":"true","c":null,"d":[1]}`},
		{`{"a":"$1,200.50","b":"1"}`, as(Number), `{"a":1200.50,"b":"1"}`},
		{`{"a":"","b":""}`, as(Number), `{"b":""}`},
		{`{"a":null}`, as(Number), `{"a":null}`},
		{`{"a":"1.234"}`, as(Comma), `{"a":1234}`},
		{`{"a":1.234}`, as(Comma), `{"a":1.234}`},
		{`{"a":10115}`, as(Text), `{"a":"10115"}`},
		{`{"a":"False"}`, as(Bool), `{"a":false}`},
		{"42", Options{Format: Lines, Types: map[string]Type{"line": Number}}, `{"line":42}`},
	} {
		values, _, err := readText(c.record, c.options)
		require.NoError(t, err)
		require.Equal(t, []string{c.want}, values)
	}

	_, _, err := readText(`{"a":"unrated"}`, as(Number))
	require.ErrorContains(t, err, `"unrated" is not a number`)
	_, _, err = readText(`{"a":1}`, as("date"))
	require.ErrorContains(t, err, `"date" is neither`)
}
