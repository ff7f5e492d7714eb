package shape

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestColumnsInManifests(t *testing.T) {
	const head = "locus 1\nfunction f map json\n"
	const text = head + "column key\ncolumn u16 a%2Eb.c%20%25\n"
	entries, err := ParseManifest(text)
	require.NoError(t, err)
	require.Equal(t, []Column{{Type: TypeKey}, {TypeU16, []string{"a.b", "c %"}}}, entries[0].Columns)
	require.Equal(t, text, string(AppendManifest(nil, entries)))
	for _, c := range [][2]string{
		{"column\n", "neither"}, {"column i64\n", "neither"}, {"column key a\n", "neither"},
		{"column int a\n", `type "int" is not one of i8`},
		{"column i64 a..b\n", "the path"}, {"column i64 %\n", "the path"},
		{"column i64 " + strings.Repeat("a.", MaxColumnDepth) + "a\n", "the path"},
		{strings.Repeat("column key\n", MaxColumns+1), "more than 64 columns"},
		{"function g pure json\ncolumn key\n", "only range and map functions"},
	} {
		_, err := ParseManifest(head + c[0])
		require.ErrorContains(t, err, c[1], c[0])
	}
}
