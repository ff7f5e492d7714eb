package importer

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// TestSeparatorsThatAreNotDetected: a table with a rare separator is read as one column, and the import names the flag
// that separates its fields.
func TestSeparatorsThatAreNotDetected(t *testing.T) {
	for name, c := range map[string]struct{ text, delimiter, want string }{
		"of R":              {"len cat\n1 5 x\n2 6 y\n", " ", `{"column_1":1,"len":5,"cat":"x"}{"column_1":2,"len":6,"cat":"y"}`},
		"of gnuplot":        {"# x y\n1 2\n3 4\n", " ", `{"x":1,"y":2}{"x":3,"y":4}`},
		"one record":        {"# x y\n1 2\n", " ", `{"x":1,"y":2}`},
		"more columns":      {"# x y z\n1 2 3\n4 5 6\n7 8 9\n", " ", `{"x":1,"y":2,"z":3}{"x":4,"y":5,"z":6}{"x":7,"y":8,"z":9}`},
		"a remark above it": {"# made by me\n# x y\n1 2\n3 4\n", " ", `{"x":1,"y":2}{"x":3,"y":4}`},
		"carets":            {"a^b^c\n1^2^3\n4^5^6\n", "^", `{"a":1,"b":2,"c":3}{"a":4,"b":5,"c":6}`},
		"tildes":            {"a~b\nx~y\nz~w\n", "~", `{"a":"x","b":"y"}{"a":"z","b":"w"}`},
		"colons":            {"a:b:c\n1:2:3\n4:5:6\n", ":", `{"a":1,"b":2,"c":3}{"a":4,"b":5,"c":6}`},
		"pairs of colons":   {"a::b::c\n1::2::3\n4::5::6\n", ":", `{"a":1,"b":2,"c":3}{"a":4,"b":5,"c":6}`},
	} {
		t.Run(name, func(t *testing.T) {
			_, found, err := readText(c.text, Options{})
			require.NoError(t, err)
			require.Contains(t, found, "and are read as one: --delimiter '"+c.delimiter+"' separates them")
			values, _, err := readText(c.text, Options{Delimiter: c.delimiter})
			require.NoError(t, err)
			require.Equal(t, c.want, strings.Join(values, ""))
		})
	}
}

// TestTablesOfHive: the control character that Hive writes between fields occurs in no other text.
func TestTablesOfHive(t *testing.T) {
	const want = `{"a":"x, y","b":1}{"a":"z, w","b":3}`
	for _, c := range []struct {
		text string
		o    Options
	}{
		{"a\x01b\nx, y\x011\nz, w\x013\n", Options{}},
		{"x, y\x011\nz, w\x013\n", Options{Header: []string{"a", "b"}}},
		{"a\x01b\nx, y\x011\nz, w\x013\n", Options{Delimiter: `\001`}},
	} {
		values, found, err := readText(c.text, c.o)
		require.NoError(t, err)
		require.Equal(t, want, strings.Join(values, ""))
		require.Contains(t, found, `CSV with '\x01'`)
	}
	_, _, err := readText("x\x011\x012\ny\x013\x014\n", Options{})
	require.ErrorContains(t, err, "line 1 seems to be a record, not a header")
}

// TestListsAreOneColumn: texts with such characters are no tables.
func TestListsAreOneColumn(t *testing.T) {
	for _, text := range []string{
		"time\n12:30\n13:45\n", "page\nhttp://a\nhttp://b\n", "note: all\nx: y\nz: w\n", "title\nthe old mill\na new one\n",
		"two words\nof them all\nin a row\n", "a^b\nx\ny\n", "word\nx y\nz w\n",
	} {
		_, found, err := readTable(text, Options{})
		require.NoError(t, err)
		require.NotContains(t, found, "--delimiter", text)
	}
}
