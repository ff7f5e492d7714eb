package importer

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// TestRemarksBetweenRows: a line that begins with '#' is a remark unless it has all fields of the table. Without
// remarks above the header, a space must follow the '#'.
func TestRemarksBetweenRows(t *testing.T) {
	for name, c := range map[string]struct {
		text  string
		o     Options
		want  string
		found string
	}{
		"records that look like remarks": {
			"# menu\ndish,price\n# 1 special,5\n# 2 special,6\nsoup,3\n", Options{},
			`{"dish":"# 1 special","price":5}{"dish":"# 2 special","price":6}{"dish":"soup","price":3}`,
			`"# 1 special" in line 3 has all fields and is imported, though it begins like a comment`,
		},
		"an empty last field": {"# menu\ndish,price\n# 1 special,\nsoup,3\n", Options{}, `{"dish":"# 1 special"}{"dish":"soup","price":3}`, ""},
		"colours":             {"# css\ncode,name\n#fff,white\n#000,black\n", Options{}, `{"code":"#fff","name":"white"}{"code":"#000","name":"black"}`, ""},
		"remarks without a space": {
			"# zones\n#code\tplace\tzone\nAD\t+42\tAndorra\n#@AQ\tAntarctica/\n#@IS,SH\tAtlantic/\n#old\nAE\t+25\tDubai\n#@SJ\tArctic/\n", Options{},
			`{"#code":"AD","place":"+42","zone":"Andorra"}{"#code":"AE","place":"+25","zone":"Dubai"}`,
			"4 remarks between the rows skipped (lines 4, 5, 6, ...)",
		},
		"remarks with many commas": {
			"# menu\ndish,price\nsoup,3\n# soup, rice, and more\nrice,4\n", Options{}, `{"dish":"soup","price":3}{"dish":"rice","price":4}`,
			"1 remark between the rows skipped (line 4)",
		},
		"remarks of a spreadsheet": {
			"# menu,,\ndish,price,day\nsoup,3,Mo\n# new,,\nrice,4,Di\n", Options{}, `{"dish":"soup","price":3,"day":"Mo"}{"dish":"rice","price":4,"day":"Di"}`,
			"1 remark between the rows skipped (line 4)",
		},
		"remarks above a header that the user names": {
			"# menu\ndish,price\nsoup,3\n# new\nrice,4\n# old\n", Options{HeaderLine: 2}, `{"dish":"soup","price":3}{"dish":"rice","price":4}`,
			"2 remarks between the rows skipped (lines 4 and 6)",
		},
		"remarks below the header": {
			"a,b\n# note\n1,2\n## more, of, it\n3,4\n", Options{}, `{"a":1,"b":2}{"a":3,"b":4}`, "2 remarks between the rows skipped (lines 2 and 4)",
		},
		"remarks with as few commas": {
			"a,b,c\n1,2,3\n# one, two\n4,5,6\n", Options{}, `{"a":1,"b":2,"c":3}{"a":4,"b":5,"c":6}`, "1 remark between the rows skipped (line 3)",
		},
		"a remark with all separators": {
			"a,b\n# note,\n1,2\n", Options{}, `{"a":"# note"}{"a":"1","b":2}`, `"# note" in line 2 has all fields and is imported, though it begins like a comment`,
		},
		"a record below the header": {"a,b\n# note,5\n1,2\n", Options{}, `{"a":"# note","b":5}{"a":"1","b":2}`, ""},
		"columns that the user names": {
			"# menu\n# 1 special,5\nsoup,3\n# new\n", Options{Header: []string{"dish", "price"}}, `{"dish":"# 1 special","price":5}{"dish":"soup","price":3}`,
			"2 remarks between the rows skipped (lines 1 and 4)",
		},
	} {
		t.Run(name, func(t *testing.T) {
			values, found, err := readTable(c.text, c.o)
			require.NoError(t, err)
			require.Equal(t, c.want, strings.Join(values, ""))
			require.Contains(t, found, c.found)
		})
	}
	_, _, err := readTable("dish,price\n#1\nsoup,3\n", Options{})
	require.ErrorContains(t, err, "line 2 has 1 field", "no remark above the header")
}

// TestRemarksAboveOneColumn: a remark is no header because the table has only one column.
func TestRemarksAboveOneColumn(t *testing.T) {
	for name, c := range map[string]struct{ text, want, found string }{
		"a remark":          {"# exported 2024\nname\nAnn\nBob\n", `{"name":"Ann"}{"name":"Bob"}`, "line 2 is used as the header, and line 1 as a comment; --skip 0 takes line 1"},
		"above numbers":     {"# exported 2024\nn\n5\n", `{"n":5}`, "header in line 2"},
		"several":           {"#\n# by me, and you\n#\nname\nAnn\n# new\nBob\n", `{"name":"Ann"}{"name":"Bob"}`, "header in line 4"},
		"a code block":      {"```\nname\nAnn\n```\n", `{"name":"Ann"}`, "header in line 2"},
		"a header":          {"# name\nAnn\nBob\n", `{"# name":"Ann"}{"# name":"Bob"}`, "line 1 is used as the header; with --skip 1 it is a comment"},
		"a header of words": {"# unit price\n5\n6\n", `{"# unit price":5}{"# unit price":6}`, "price"},
		"colours":           {"#red\n#blue\n", `{"#red":"#blue"}`, "line 1 is used as the header; with --header"},
	} {
		t.Run(name, func(t *testing.T) {
			values, found, err := readTable(c.text, Options{})
			require.NoError(t, err)
			require.Equal(t, c.want, strings.Join(values, ""))
			require.Contains(t, found, c.found)
		})
	}
}

// TestRecordsThatBeginWithHashes: only lines that are certainly remarks are left out of what is examined.
func TestRecordsThatBeginWithHashes(t *testing.T) {
	for _, header := range []string{"#tag,n\n", "tag,n\n", "# by me\n#tag,n\n"} {
		values, found, err := readTable(header+strings.Repeat("#go,5\n", 30_000), Options{})
		require.NoError(t, err)
		require.Len(t, values, 30_000, found)
	}
}
