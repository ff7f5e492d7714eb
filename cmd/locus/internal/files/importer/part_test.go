package importer

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// TestRows reads a part of a file. What is below it would otherwise be refused, be imported, or change types.
func TestRows(t *testing.T) {
	for name, c := range map[string]struct {
		text string
		o    Options
		want string
	}{
		"notes between tables":    {"id,n\n1,5\n2,6\n\nOthers\nid,n\n3,x\n", Options{Rows: 2}, `{"id":1,"n":5}{"id":2,"n":6}`},
		"a wider table below":     {"id,n\n1,5\n2,6\n\na,b,c,d\nx,y,z,u\nx,y,z,u\nx,y,z,u\nx,y,z,u\n", Options{HeaderLine: 1, Rows: 2}, `{"id":1,"n":5}{"id":2,"n":6}`},
		"another separator":       {"id;n\n1;5\n\na,b,c\nx,y,z\nx,y,z\nx,y,z\n", Options{HeaderLine: 1, Rows: 1}, `{"id":1,"n":5}`},
		"the second of three":     {"id,n\n1,5\n\na,b,c\nx,y,1\nx,y,2\n\nid,n\n1,5\n", Options{HeaderLine: 4, Rows: 2}, `{"a":"x","b":"y","c":1}{"a":"x","b":"y","c":2}`},
		"a title above":           {"Sales\n\nid,n\n1,5\n2,6\nall,11\n", Options{Rows: 2}, `{"id":1,"n":5}{"id":2,"n":6}`},
		"units are no record":     {"day,temp\n,°C\nmon,5\ntue,6\nmean,n/a\n", Options{Rows: 2}, `{"day":"mon","temp":5}{"day":"tue","temp":6}`},
		"no header":               {"x,5\ny,6\nNote\n", Options{Header: []string{"a", "b"}, Rows: 2}, `{"a":"x","b":5}{"a":"y","b":6}`},
		"types that are named":    {"id,n\n1,5\nNote\n", Options{Text: true, Rows: 1}, `{"id":"1","n":"5"}`},
		"a note that is wanted":   {"id,a,b\n1,2,3\n\nNotes: x,,\n", Options{Rows: 2}, `{"id":"1","a":2,"b":3}{"id":"Notes: x"}`},
		"a quote that never ends": {"id,n\n1,5\n\"x\n", Options{Rows: 1}, `{"id":1,"n":5}`},
		"more than there are":     {"id,n\n1,5\n\n(1 row affected)\n", Options{Rows: 9}, `{"id":1,"n":5}`},
	} {
		t.Run(name, func(t *testing.T) {
			values, _, err := readTable(c.text, c.o)
			require.NoError(t, err)
			require.Equal(t, c.want, strings.Join(values, ""))
		})
	}
	for text, format := range map[string]Format{"{\"line\":\"a\"}\n{\"line\":\"b\"}\nx\n": JSON, "a\nb\nc\n": Lines} {
		values, _, err := readText(text, Options{Format: format, Rows: 2})
		require.NoError(t, err)
		require.Equal(t, `{"line":"a"}{"line":"b"}`, strings.Join(values, ""))
	}
}

// TestRowsInMessages: what names notes or another table below a table also names the flags that read the parts.
func TestRowsInMessages(t *testing.T) {
	for name, c := range map[string]struct {
		text, message string
		above, below  Options // as the message says
		want, other   string
	}{
		"a title between": {
			"id,n\n1,5\n2,6\n\nOthers\nid,m\n3,7\n", "if another table begins below line 5, --rows 2 reads the first and --skip 5 the other",
			Options{Rows: 2}, Options{HeaderLine: 6}, `{"id":1,"n":5}{"id":2,"n":6}`, `{"id":3,"m":7}`,
		},
		"the same header": {
			"id,n\n1,5\n\nOthers\nid,n\n3,7\n", "if another table begins below line 4, --rows 1 reads the first and --skip 4 the other",
			Options{Rows: 1}, Options{HeaderLine: 5}, `{"id":1,"n":5}`, `{"id":3,"n":7}`,
		},
		"a wider table": {
			"id,n\n1,5\n2,6\n3,7\n\nx,y,z\na,b,c\n", "--skip 0 --rows 3 reads the first and --skip 5 the other",
			Options{HeaderLine: 1, Rows: 3}, Options{HeaderLine: 6}, `{"id":1,"n":5}{"id":2,"n":6}{"id":3,"n":7}`, `{"x":"a","y":"b","z":"c"}`,
		},
		"a wider table of words": {
			"id,n\nx,u\ny,v\nz,w\n\nx,y,z\na,b,c\n", "--skip 0 or --skip 5 says how many lines are before it; if each begins a table, --skip 0 --rows 3 reads the first",
			Options{HeaderLine: 1, Rows: 3}, Options{HeaderLine: 6}, `{"id":"x","n":"u"}{"id":"y","n":"v"}{"id":"z","n":"w"}`, `{"x":"a","y":"b","z":"c"}`,
		},
		"the same width": {
			"id,n\n1,5\n2,6\n\nx,y\na,b\n", "if another table begins there, --rows 2 reads the first and --skip 4 the other",
			Options{Rows: 2}, Options{HeaderLine: 5}, `{"id":1,"n":5}{"id":2,"n":6}`, `{"x":"a","y":"b"}`,
		},
		"two tables with numbers": {
			"id,n\n1,5\n2,6\n3,8\n\nx,y,z\na,4,5\nb,5,6\n", "--skip 0 --rows 3 reads the first and --skip 5 the other",
			Options{HeaderLine: 1, Rows: 3}, Options{HeaderLine: 6}, `{"id":1,"n":5}{"id":2,"n":6}{"id":3,"n":8}`, `{"x":"a","y":4,"z":5}{"x":"b","y":5,"z":6}`,
		},
		"columns in another order": {
			"id,n\n1,5\nn,id\n7,2\n", "--rows 1 reads the first and --skip 2 the other",
			Options{Rows: 1}, Options{HeaderLine: 3}, `{"id":1,"n":5}`, `{"n":7,"id":2}`,
		},
		"a note without a blank line": {"id,n\n1,5\n2,6\nprovisional\n", "if it is a note below the table, --rows 2 leaves it out", Options{Rows: 2}, Options{}, `{"id":1,"n":5}{"id":2,"n":6}`, ""},
		"a note that may be a record": {"shop,n\nA,5\nB,6\nC,7\n\nData from Office, 2024\n", "imported too (--rows 3 leaves it out)", Options{Rows: 3}, Options{}, `{"shop":"A","n":5}{"shop":"B","n":6}{"shop":"C","n":7}`, ""},
		"a total":                     {"shop,n\nA,5\nB,6\nTotal,11\n", "imported too (--rows 2 leaves it out)", Options{Rows: 2}, Options{}, `{"shop":"A","n":5}{"shop":"B","n":6}`, ""},
	} {
		t.Run(name, func(t *testing.T) {
			_, found, err := readTable(c.text, Options{})
			if err != nil {
				found = err.Error()
			}
			require.Contains(t, found, c.message)
			values, _, err := readTable(c.text, c.above)
			require.NoError(t, err)
			require.Equal(t, c.want, strings.Join(values, ""))
			if c.other != "" {
				values, _, err = readTable(c.text, c.below)
				require.NoError(t, err)
				require.Equal(t, c.other, strings.Join(values, ""))
			}
		})
	}
}
