package importer

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// TestSkippedLines: Options.HeaderLine skips lines in files of all formats.
func TestSkippedLines(t *testing.T) {
	for name, c := range map[string]struct {
		text string
		o    Options
		want string
	}{
		"lines":               {"a\nb\nc\n", Options{Format: Lines, HeaderLine: 3}, `{"line":"c"}`},
		"old lines":           {"a\rb\rc\r", Options{Format: Lines, HeaderLine: 2}, `{"line":"b"}{"line":"c"}`},
		"no line":             {"a\nb\n", Options{Format: Lines, HeaderLine: 1}, `{"line":"a"}{"line":"b"}`},
		"objects":             {"{\"a\":1}\n{\"a\":2}\r\n{\"a\":3}\n", Options{HeaderLine: 3}, `{"a":3}`},
		"a title above JSON":  {"Sales, 2024\n[\n{\"a\":1}]\n", Options{HeaderLine: 2}, `{"a":1}`},
		"titles above JSON":   {"Sales\n\n{\"a\":1}\n", Options{HeaderLine: 3}, `{"a":1}`},
		"an envelope":         {"Sales\n{\"data\":[{\"a\":1}]}\n", Options{Format: JSON, HeaderLine: 2}, `{"a":1}`},
		"all of a table":      {"a,b\n", Options{HeaderLine: 2, Header: []string{"a", "b"}}, ``},
		"nothing":             {"", Options{HeaderLine: 3}, ``},
		"a table, not JSON":   {"Sales\n{a},b\n1,2\n", Options{HeaderLine: 2}, `{"{a}":1,"b":2}`},
		"a long line is none": {strings.Repeat("x", 3*maxLine) + "\n{\"a\":1}\n", Options{Format: JSON, HeaderLine: 2}, `{"a":1}`},
	} {
		t.Run(name, func(t *testing.T) {
			values, _, err := readText(c.text, c.o)
			require.NoError(t, err)
			require.Equal(t, c.want, strings.Join(values, ""))
		})
	}
	_, _, err := readText("a\nb\nc", Options{Format: Lines, HeaderLine: 2, Rows: 1})
	require.NoError(t, err)
	_, _, err = readText("{\"a\":1}\n{\"a\":1,}\n", Options{HeaderLine: 2})
	require.ErrorContains(t, err, "line 2", "skipped lines count")
}

// TestSkippingBeyondTheEnd: a table without a row was read with no columns, and its first line was refused.
func TestSkippingBeyondTheEnd(t *testing.T) {
	long := strings.Repeat("a,b\n", headSize)
	for name, c := range map[string]struct {
		text string
		o    Options
		want string
	}{
		"a table":          {"a,b\n1,2\n", Options{HeaderLine: 6}, "--skip 5: the file has 2 lines"},
		"all of it":        {"a,b\n1,2", Options{HeaderLine: 3}, "--skip 2: the file has 2 lines"},
		"blank lines":      {"a,b\n\n\n", Options{HeaderLine: 2}, "--skip 1: there is nothing below line 1"},
		"with names":       {"a,b\n1,2\n", Options{HeaderLine: 6, Header: []string{"a", "b"}}, "--skip 5: the file has 2 lines"},
		"types":            {"a,b\n1,2\n", Options{HeaderLine: 6, Text: true}, "--skip 5: the file has 2 lines"},
		"a long table":     {long, Options{HeaderLine: headSize + 3, Delimiter: ","}, "--skip 65538: the file has 65536 lines"},
		"long, with names": {long, Options{HeaderLine: headSize + 3, Delimiter: ",", Header: []string{"a", "b"}}, "--skip 65538: the file has 65536 lines"},
		"lines":            {"a\nb\n", Options{Format: Lines, HeaderLine: 4}, "--skip 3: the file has 2 lines"},
		"JSON":             {"{}", Options{HeaderLine: 3}, "--skip 2: the file has 1 line"},
	} {
		t.Run(name, func(t *testing.T) {
			_, _, err := readText(c.text, c.o)
			require.ErrorContains(t, err, c.want)
		})
	}
}
