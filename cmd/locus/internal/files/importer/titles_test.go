package importer

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// TestManyTitles: a short table may have more lines of text above it than rows.
func TestManyTitles(t *testing.T) {
	const below = "a,b\n1,2\n3,4\n"
	for name, text := range map[string]string{
		"three": "A\nB\nC\n" + below, "four": "A\nB\nC\nD\n" + below, "ten": strings.Repeat("A\n", 10) + below,
		"one record":        "A\nB\nC\nD\na,b\n1,2\n",
		"with a blank line": "A\nB\n\nC\nD\nE\n" + below,
	} {
		values, found, err := readTable(text, Options{})
		require.NoError(t, err, name)
		require.Contains(t, values[0], `{"a":1,"b":2`, name)
		require.Contains(t, found, "header in line ", name)
	}
	_, _, err := readTable("A\nB\nC\nD\na,b\nx,y\nz,w\n", Options{})
	require.ErrorContains(t, err, "if a table begins there, --skip 4 reads it", "a table of words may be a text")
	_, _, err = readTable("A\nB, C\nD\nE\nF\nG\na,b,c\n1,2,3\n3,4,5\n", Options{})
	require.ErrorContains(t, err, "or --skip 6")
	_, _, err = readTable(strings.Repeat("A\n", 20)+below, Options{})
	require.ErrorContains(t, err, "--skip 20 reads it")
	_, _, err = readTable("note\nHello\nWell\nYes\nNow, then\nBut, if\n", Options{})
	require.ErrorContains(t, err, "line 5 has 2 fields")
}
