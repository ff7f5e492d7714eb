package importer

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

const aligned = "aligned"

// TestAlignedTables reads what programs print for people: the columns are aligned with spaces.
func TestAlignedTables(t *testing.T) {
	for name, c := range map[string]struct {
		text string
		o    Options
		want string
	}{
		"df": {
			"Filesystem     1K-blocks     Used Available Use% Mounted on\n/dev/vda       264212084 40884780  54616484  43% /\ntmpfs                  4        0         4   0% /run\n", Options{},
			`{"Filesystem":"/dev/vda","1K-blocks":264212084,"Used":40884780,"Available":54616484,"Use%":"43%","Mounted on":"/"}` +
				`{"Filesystem":"tmpfs","1K-blocks":4,"Used":0,"Available":4,"Use%":"0%","Mounted on":"/run"}`,
		},
		"ps": {
			"    PID TTY          TIME CMD\n      1 ?        00:00:18 init --all x\n  14821 pts/0    00:00:00 bash\n", Options{},
			`{"PID":1,"TTY":"?","TIME":"00:00:18","CMD":"init --all x"}{"PID":14821,"TTY":"pts/0","TIME":"00:00:00","CMD":"bash"}`,
		},
		"a data frame":        {"    name    n\n0    Ann  1.5\n1  Bob B  NaN\n\n[2 rows x 2 columns]\n", Options{Null: []string{"NaN"}}, `{"column_1":0,"name":"Ann","n":1.5}{"column_1":1,"name":"Bob B"}`},
		"one column of it":    {"   n\n0  5\n1  7\n", Options{}, `{"column_1":0,"n":5}{"column_1":1,"n":7}`},
		"a field without one": {"ID       PORTS   NAME\nabc      80/tcp  web\ndef              db\n", Options{}, `{"ID":"abc","PORTS":"80/tcp","NAME":"web"}{"ID":"def","NAME":"db"}`},
		"times":               {"ID           CREATED\nabc          2 hours ago\ndef          3 hours ago\n", Options{}, `{"ID":"abc","CREATED":"2 hours ago"}{"ID":"def","CREATED":"3 hours ago"}`},
		"letters":             {"stadt   n\nKöln    5\nMünchen 7\n", Options{}, `{"stadt":"Köln","n":5}{"stadt":"München","n":7}`},
		"quotes":              {"a      n\n\"x, y\" 5\n", Options{}, `{"a":"\"x, y\"","n":5}`},
		"below a title":       {"total 80\na    n\nx    5\n", Options{HeaderLine: 2}, `{"a":"x","n":5}`},
		"below a named index": {"        sum  mean\nregion           \nN         5   2.5\nS         6   3.0\n", Options{HeaderLine: 3, Header: []string{"region", "sum", "mean"}}, `{"region":"N","sum":5,"mean":2.5}{"region":"S","sum":6,"mean":3.0}`},
		"no header":           {"abc   5 x y\nde   17 z w\n", Options{Header: []string{"a", "n", "note"}}, `{"a":"abc","n":5,"note":"x y"}{"a":"de","n":17,"note":"z w"}`},
		"wider ones below":    {"a        n\n" + strings.Repeat("x        5\n", headSize/10) + "xyz 123456\n", Options{Rows: 1}, `{"a":"x","n":5}`},
	} {
		t.Run(name, func(t *testing.T) {
			if !strings.Contains("letters quotes no header below a named index", name) {
				_, found, err := readText(c.text, Options{HeaderLine: c.o.HeaderLine})
				require.NoError(t, err)
				require.Contains(t, found, "the fields seem to be aligned with spaces, and are read as one: --delimiter aligned separates them")
			}
			c.o.Delimiter = aligned
			values, found, err := readText(c.text, c.o)
			require.NoError(t, err)
			require.Equal(t, c.want, strings.Join(values, ""))
			require.Contains(t, found, "CSV with aligned columns")
			require.NotContains(t, found, "quotes")
		})
	}
}

// TestColumnsThatAreNotAligned: a value that reaches into the next column would be cut in two.
func TestColumnsThatAreNotAligned(t *testing.T) {
	many := strings.Repeat("x    5\n", headSize/7+1)
	for name, c := range map[string]struct{ text, want string }{
		"later":              {"a    n\n" + many + "xyzabc 5\n", "line 9365 is not aligned with the columns above it"},
		"columns that touch": {"PID  STAT START\n7    Ss   Dec23\n8    S<Ll3 Dec23\n", `"STAT START" can be one column or several`},
		"an index of two":    {"             n  m\ncity year      \nA    2020    1  2\n     2021    3  4\nB    2020    5  6\n", `"A    2020" can be one column or several`},
		"a named index":      {"        sum  mean\nregion           \nN         5   2.5\nS         6   3.0\n", "line 2 only names the index: --skip 2 --header region,sum,mean names the columns"},
		"rows left out":      {"     n\n0    5\n..  ..\n99   7\n", "line 3 stands for rows that were left out"},
		"several blocks":     {"   a  \\\n0  5   \n\n   b  \n0  7  \n", "the header ends with a backslash: the table is printed in several parts"},
		"one column":         {"abc\ndef\n", "there are no columns that are aligned with spaces"},
	} {
		t.Run(name, func(t *testing.T) {
			_, _, err := readText(c.text, Options{Delimiter: aligned})
			require.ErrorContains(t, err, c.want)
		})
	}
}
