package importer

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// TestQuotesAsText: most exports with tabs never quote. A quote at the beginning of one title and another one at the end
// of a later title would join the rows between them.
func TestQuotesAsText(t *testing.T) {
	many := strings.Repeat("7\tx\n", 20_000)
	for name, c := range map[string]struct {
		rows string
		want []string
	}{
		"two quotes":        {"1\t\"Heat\n2\tMiddle\n3\tEnd\"\n", []string{`{"id":1,"title":"\"Heat"}`, `{"id":2,"title":"Middle"}`, `{"id":3,"title":"End\""}`}},
		"one quote":         {"1\t\"Heat\n2\tMiddle\n", []string{`{"id":1,"title":"\"Heat"}`, `{"id":2,"title":"Middle"}`}},
		"in the last row":   {"1\tHeat\n2\t\"Middle\n", []string{`{"id":1,"title":"Heat"}`, `{"id":2,"title":"\"Middle"}`}},
		"also around":       {"1\t\"Heat\"\n2\t\"Middle\n", []string{`{"id":1,"title":"\"Heat\""}`, `{"id":2,"title":"\"Middle"}`}},
		"and a size of 5\"": {"1\t\"Heat\n2\t5\"\n", []string{`{"id":1,"title":"\"Heat"}`, `{"id":2,"title":"5\""}`}},
	} {
		t.Run(name, func(t *testing.T) {
			for _, above := range []string{"", many} {
				values, found, err := readTable("id\ttitle\n"+above+c.rows, Options{})
				require.NoError(t, err)
				require.Equal(t, c.want, values[strings.Count(above, "\n"):])
				require.Contains(t, found, "quotes are text")
			}
			values, _, err := readTable("id\ttitle\n"+c.rows, Options{Text: true})
			if err != nil { // a stream could go on within the field
				require.ErrorContains(t, err, "never ends; --quotes no")
				return
			}
			require.Len(t, values, len(c.want))
		})
	}
	values, _, err := readTable("1\t\"Heat\n2\tMiddle\n", Options{Header: []string{"id", "title"}})
	require.NoError(t, err, "a quote in the first row")
	require.Equal(t, []string{`{"id":1,"title":"\"Heat"}`, `{"id":2,"title":"Middle"}`}, values)
	values, _, err = readTable("id\ttitle\n1\t\"Heat\n"+strings.Repeat(many, 20), Options{})
	require.NoError(t, err, "no other quote within the longest row")
	require.Len(t, values, 400_001)
	_, _, err = readTable("id\ttitle\n"+many+"1\t\"Heat\n2\tEnd\"\n", Options{Text: true})
	require.ErrorContains(t, err, "line 20002: a quoted field has lines that look like rows: --quotes no reads them as rows, --quotes yes as one field")
}

// TestQuotesAroundFields: line ends within quotes are part of a field if the file proves that it quotes, and the import
// says so if they look like rows.
func TestQuotesAroundFields(t *testing.T) {
	for name, c := range map[string]struct {
		text, quotes string
		want, found  string
	}{
		"lines of text":      {"id\tt\n1\t\"a\nb\"\n", "", `{"id":1,"t":"a\nb"}`, "t text"},
		"a quoted header":    {"\"id\"\t\"t\"\n1\t\"a\n2\tb\"\n", "", `{"id":1,"t":"a\n2\tb"}`, "the quoted field in line 2 has lines that look like rows: --quotes no"},
		"doubled quotes":     {"id\tt\n0\t\"a \"\"b\"\"\"\n1\t\"a\n2\tb\"\n", "", `{"id":0,"t":"a \"b\""}{"id":1,"t":"a\n2\tb"}`, "line 3 has lines that look like rows"},
		"commas":             {"id,t\n1,\"a\n2,b\"\n", "", `{"id":1,"t":"a\n2,b"}`, "line 2 has lines that look like rows"},
		"a letter in commas": {"id,t\n1,\"Hello\nDear A, hi\"\n", "", `{"id":1,"t":"Hello\nDear A, hi"}`, "t text"},
		"yes":                {"id\tt\n1\t\"a\n2\tb\"\n", "yes", `{"id":1,"t":"a\n2\tb"}`, "t text"},
		"no":                 {"id,t\n1,\"a\n2,b\"\n", "no", `{"id":1,"t":"\"a"}{"id":2,"t":"b\""}`, "quotes are text"},
	} {
		t.Run(name, func(t *testing.T) {
			values, found, err := readTable(c.text, Options{Quotes: c.quotes})
			require.NoError(t, err)
			require.Equal(t, c.want, strings.Join(values, ""))
			require.Contains(t, found, c.found)
			require.Equal(t, strings.Contains(c.found, "look like rows"), strings.Contains(found, "look like rows"), found)
		})
	}
	_, _, err := readTable("a\n", Options{Quotes: "maybe"})
	require.ErrorContains(t, err, `quotes: "maybe" is neither "yes"`)
	_, _, err = readTable("id\tt\n1\t\"a\"\n2\t\"b\"\n3\t\"c\n", Options{})
	require.ErrorContains(t, err, "line 4: a quote begins there and never ends; --quotes no", "most fields have quotes")
	_, _, err = readTable("id\tt\n1\t\"a\n", Options{Quotes: "yes"})
	require.ErrorContains(t, err, "a quote begins there and never ends")
}

// TestQuotesWithinTexts: a text with quotes of its own, from a program that does not quote, keeps them and all columns.
func TestQuotesWithinTexts(t *testing.T) {
	for name, c := range map[string]struct{ row, want string }{
		"a nickname and a size": {`"Big" Joe,5",1`, `{"name":"\"Big\" Joe","size":"5\"","n":1}`},
		"a size and a comma":    {`"5" pipe, steel",a,1`, `{"name":"5\" pipe, steel","size":"a","n":1}`},
		"two quotations":        {`"Heroes" and "Villains",a,1`, `{"name":"\"Heroes\" and \"Villains\"","size":"a","n":1}`},
		"one in a quoted field": {`"the "best" one",a,1`, `{"name":"the \"best\" one","size":"a","n":1}`},
	} {
		t.Run(name, func(t *testing.T) {
			for _, separator := range []string{",", "\t"} {
				text := strings.ReplaceAll("name,size,n\nx,y,2\n"+c.row+"\n", ",", separator)
				values, _, err := readTable(text, Options{})
				require.NoError(t, err)
				require.Equal(t, strings.ReplaceAll(c.want, "pipe, steel", "pipe"+separatorText(separator)+" steel"), values[1])
			}
		})
	}
	_, _, err := readTable("name,size,n\nx,y,2\n\"5\" pipe, \"steel, 6\" long\",a\n", Options{})
	require.ErrorContains(t, err, "can be read in two ways; --quotes no")
}

// separatorText is the separator as it stands in a JSON string.
func separatorText(s string) string { return strings.ReplaceAll(s, "\t", `\t`) }
