package importer

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// TestEscapes reads what databases write without quotes. Without --escapes it stays as it is, and the import says so.
func TestEscapes(t *testing.T) {
	for name, c := range map[string]struct {
		text string
		o    Options
		want string
	}{
		"of mysql -B":            {"id\tnote\n1\ta\\tb\\nc\n2\tC:\\\\new\n", Options{}, `{"id":1,"note":"a\tb\nc"}{"id":2,"note":"C:\\new"}`},
		"no value":               {"id\tnote\n1\t\\N\n\\N\t\\\\N\n", Options{}, `{"id":1}{"note":"\\N"}`},
		"numbers and no values":  {"id\tn\na\t\\N\nb\t7\n", Options{}, `{"id":"a"}{"id":"b","n":7}`},
		"line ends that remain":  {"id\tnote\tn\n1\ta\\\nb\t5\n2\tc\\\r\nd\\\te\t6\n", Options{}, `{"id":1,"note":"a\nb","n":5}{"id":2,"note":"c\r\nd\te","n":6}`},
		"another separator":      {"id|note\n1|a\\|b\n2|c\n", Options{Delimiter: "|"}, `{"id":1,"note":"a|b"}{"id":2,"note":"c"}`},
		"quotes are text":        {"id\tnote\n1\t\"a\n2\t\"b\"\n", Options{}, `{"id":1,"note":"\"a"}{"id":2,"note":"\"b\""}`},
		"the end of a COPY":      {"id\tnote\n1\ta\n\\.\n", Options{}, `{"id":1,"note":"a"}`},
		"rare ones":              {"id\tnote\n1\t\\b\\f\\v\\r\\0\\Z\\x\n", Options{}, `{"id":1,"note":"\u0008\u000c\u000b\r\u0000\u001ax"}`},
		"no header":              {"1\ta\\nb\n2\tc\n", Options{Header: []string{"id", "note"}}, `{"id":1,"note":"a\nb"}{"id":2,"note":"c"}`},
		"types that are named":   {"id\tnote\n1\ta\\nb\n", Options{Text: true}, `{"id":"1","note":"a\nb"}`},
		"a backslash at the end": {"id\tnote\n1\ta\\", Options{}, `{"id":1,"note":"a\\"}`},
	} {
		t.Run(name, func(t *testing.T) {
			c.o.Escapes = true
			values, found, err := readTable(c.text, c.o)
			require.NoError(t, err)
			require.Equal(t, c.want, strings.Join(values, ""))
			require.NotContains(t, found, "escapes")
		})
	}
}

// TestEscapesInQuotedFields: MySQL's ENCLOSED BY writes quotes around fields too. Without them a separator in a field
// would cut it in two, and the last values of the row would be lost.
func TestEscapesInQuotedFields(t *testing.T) {
	const remark = "quotes surround fields"
	for name, c := range map[string]struct {
		text         string
		o            Options
		want, remark string
	}{
		"some fields":         {"id,note,v\n1,\"a, b\",\\N\n2,\"c\",5\n", Options{}, `{"id":1,"note":"a, b"}{"id":2,"note":"c","v":5}`, remark},
		"all fields":          {"\"1\"\t\"a\\\"b\"\t\\N\n\"2\"\t\"c\\\n\td\"\t\"5\"\n", Options{Header: []string{"id", "note", "v"}}, `{"id":1,"note":"a\"b"}{"id":2,"note":"c\n\td","v":5}`, remark},
		"semicolons":          {"id;note\n1;\"a\\\\\"\n2;\"b; \"\"c\"\"\"\n3;\"\"\n", Options{}, `{"id":1,"note":"a\\"}{"id":2,"note":"b; \"c\""}{"id":3}`, remark},
		"a quote that begins": {"id,note\n1,\"a\" b\n2,\"c\"\n", Options{}, `{"id":1,"note":"\"a\" b"}{"id":2,"note":"c"}`, remark},
		"text after all":      {"id,note\n1,\"a\"\n", Options{Quotes: "no"}, `{"id":1,"note":"\"a\""}`, ""},
		"named":               {"id\tnote\n1\t\"a\\tb\"\n2\tc\n3\td\n", Options{Quotes: "yes"}, `{"id":1,"note":"a\tb"}{"id":2,"note":"c"}{"id":3,"note":"d"}`, remark},
	} {
		t.Run(name, func(t *testing.T) {
			c.o.Escapes = true
			values, found, err := readTable(c.text, c.o)
			require.NoError(t, err)
			require.Equal(t, c.want, strings.Join(values, ""))
			require.Contains(t, found, c.remark)
		})
	}
	late := "id,note\n" + strings.Repeat("1,x\n", 20_000) + "2,\"a, b\"\n"
	_, _, err := readTable(late, Options{Escapes: true})
	require.ErrorContains(t, err, "line 20002 has a field that begins with a quote: --quotes yes if quotes surround fields, --quotes no if they are text")
	_, _, err = readTable("a,b\n1,\"x\n", Options{Escapes: true, Quotes: "yes"})
	require.ErrorContains(t, err, "line 2: a quote begins there and never ends")
}

// TestKeptEscapes: the import names the flag where a file may have escapes, and only there.
func TestKeptEscapes(t *testing.T) {
	many := strings.Repeat("7\tx\n", 20_000)
	for name, c := range map[string]struct{ text, want string }{
		"a line end":           {"id\tnote\n1\ta\n2\tb\\nc\n", `\n in line 3 is kept as two characters`},
		"behind the beginning": {"id\tnote\n" + many + "2\tb\\\\c\n", `\\ in line 20002 is kept as two characters`},
		"below many remarks":   {strings.Repeat("##x\n", 20_000) + "id\tnote\n2\tb\\nc\n", `\n in line 20002 is kept as two characters`},
		"a path":               {"id\tpath\n1\tC:\\new\n2\tC:\\dir\n", ""},
		"commas":               {"id,path\n1,C:\\new\n", ""},
		"no value alone":       {"id\tnote\n1\t\\N\n2\tb\n", ""},
		"none":                 {"id\tnote\n1\ta\n", ""},
	} {
		t.Run(name, func(t *testing.T) {
			for _, o := range []Options{{}, {Text: true}} {
				if o.Text && name == "behind the beginning" {
					continue
				}
				_, found, err := readTable(c.text, o)
				require.NoError(t, err)
				require.Contains(t, found, c.want)
				require.Equal(t, c.want != "", strings.Contains(found, "--escapes"), found)
			}
		})
	}
	_, _, err := readTable("id\tnote\n1\ta\\\nb\n2\tc\n", Options{})
	require.ErrorContains(t, err, "line 2 ends with a backslash: --escapes reads the line break as a part of the field")
}
