package importer

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// TestLines: every line is a record, unchanged.
func TestLines(t *testing.T) {
	want := []string{`{"line":"a \"b\"\t\\c"}`, `{"line":""}`, `{"line":" <é>, 1 "}`}
	text := "a \"b\"\t\\c\n\n <é>, 1 \n"
	for name, in := range map[string]string{
		"LF": text, "CRLF": strings.ReplaceAll(text, "\n", "\r\n"), "CR": strings.ReplaceAll(text, "\n", "\r"),
		"no line end": strings.TrimSuffix(text, "\n"), "byte order mark": "\ufeff" + text,
		"end of DOS": text + "\x1a", "end of DOS in the last line": strings.TrimSuffix(text, "\n") + "\x1a",
		"joined": strings.ReplaceAll(text, "\n <", "\n\ufeff <"),
	} {
		t.Run(name, func(t *testing.T) {
			got, found, err := valuesOf(t, in, Lines)
			require.NoError(t, err)
			require.Equal(t, want, got)
			require.Equal(t, Lines, found.Format)
		})
	}
	keys, _, err := readAll(t, text, "log", "line:2/seq")
	require.ErrorContains(t, err, `field "line" is empty`)
	require.Equal(t, []string{"a /0000"}, keys)

	got, _, err := valuesOf(t, "a\n"+strings.Repeat("x", maxLine+1), Lines)
	require.ErrorContains(t, err, "record 2: line 2 is longer than 1048576 bytes")
	require.Equal(t, []string{`{"line":"a"}`}, got)
	got, _, err = valuesOf(t, "a\nb\xff\n", Lines)
	require.ErrorContains(t, err, "record 2: line 2 is not UTF-8")
	require.Equal(t, []string{`{"line":"a"}`}, got)
}
