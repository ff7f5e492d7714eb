package importer

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// TestBackslashes reads quotes that databases escape by a backslash. Without that the backslashes would be stored, and
// a quote before a separator would end its field.
func TestBackslashes(t *testing.T) {
	many := strings.Repeat("7,\"x\"\n", 20_000)
	for name, c := range map[string]struct{ text, want string }{
		"a word":             {`1,"say \"hi\""`, `"say \"hi\""`},
		"a separator":        {`1,"a \"b\", c"`, `"a \"b\", c"`},
		"separators":         {`1,"\"b\",\"c\""`, `"\"b\",\"c\""`},
		"JSON":               {`1,"{\"a\":1,\"b\":\"x\"}"`, `"{\"a\":1,\"b\":\"x\"}"`},
		"a backslash":        {`1,"\"x\" in C:\\"`, `"\"x\" in C:\\"`},
		"a line end":         {"1,\"\\\"x\\\"\\\ny\"", `"\"x\"\ny"`},
		"other letters":      {`1,"\"x\" \d"`, `"\"x\" \\d"`},
		"not in quotes":      {`1,say \"hi\" to C:\\new`, `"say \"hi\" to C:\\new"`},
		"both":               {"1,\\\"a\\\"\n2,\"b, \\\"c\\\"\"", `"\"a\""`},
		"a quote at the end": {"1,\"5\\\"\"\n2,\"x\"", `"5\""`},
	} {
		t.Run(name, func(t *testing.T) {
			for _, o := range []Options{{}, {Text: true}} {
				values, found, err := readTable("id,name\n"+c.text+"\n3,\"y\"\n", o)
				require.NoError(t, err)
				require.Contains(t, values[0], `"name":`+c.want+"}")
				require.Contains(t, values[len(values)-1], `"name":"y"}`)
				require.Contains(t, found, "quotes are escaped by a backslash")
			}
			values, found, err := readTable("id,name\n"+many+c.text+"\n3,\"y\"\n", Options{})
			require.NoError(t, err, "behind the sample")
			require.Equal(t, `{"id":1,"name":`+c.want+"}", values[20_000])
			require.Contains(t, found, "2 columns: id number, name text; quotes are escaped by a backslash")
		})
	}
}

// TestBackslashesAsText: a backslash is text where quotes are doubled.
func TestBackslashesAsText(t *testing.T) {
	for name, c := range map[string]struct{ text, want string }{
		"a path":      {`1,"C:\dir\"`, `"C:\\dir\\"`},
		"doubled":     {`1,"a \""b"" c"`, `"a \\\"b\" c"`},
		"an inch":     {`1,5\" and 6"`, `"5\\\" and 6\""`},
		"a dir":       {`1,C:\\new`, `"C:\\\\new"`},
		"in two ways": {"1,\"a \\\"b\\\" c\"\n2,\"C:\\\"\n4,\"the \"best\" one\"", `"a \\\"b\\\" c"`},
	} {
		t.Run(name, func(t *testing.T) {
			values, found, err := readTable("id,name\n"+c.text+"\n3,\"y\"\n", Options{})
			require.NoError(t, err)
			require.Equal(t, `{"id":1,"name":`+c.want+"}", values[0])
			require.Equal(t, name == "in two ways", strings.Contains(found, "line 2 has a quote after a backslash, and both are kept"), found)
		})
	}
}

// TestBackslashesBesideTabs: most tables with tabs never escape a quote, so one behind a backslash is text.
func TestBackslashesBesideTabs(t *testing.T) {
	values, _, err := readTable("id\tname\n1\t{\\\"a\\\":1}\n", Options{})
	require.NoError(t, err)
	require.Equal(t, []string{`{"id":1,"name":"{\\\"a\\\":1}"}`}, values)
}
