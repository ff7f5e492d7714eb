package importer

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// TestTablesWithoutHeader: a table without a header is refused until the user names the columns or confirms the header.
// Otherwise the first record would be lost.
func TestTablesWithoutHeader(t *testing.T) {
	for name, text := range map[string]string{
		"a number":           "anna,7\nbob,8\n",
		"one column":         "7\n8\n9\n",
		"one record":         "anna,7\n",
		"dates":              "2026-01-01,x\n2026-01-02,y\n",
		"money":              "anna,$7.50\nbob,$8\n",
		"addresses":          "anna,anna@example.org\nbob,bob@example.org\n",
		"truth":              "anna,true\nbob,FALSE\n",
		"a value again":      "Bonn,rain\nUlm,sun\nBonn,snow\nBonn,fog\n",
		"years":              "anna,1984,2001\nbob,1979,1999\n",
		"numbers in turn":    "anna,1,2,3\nbob,2,3,4\n",
		"no first value":     ",7\nbob,8\n",
		"no value":           "n/a,7\n5,8\n",
		"remarks above":      "# made by me\n# missing: 0000; none\n0000;Common\n0041;Latin\n",
		"Unicode":            "0000;<control>;Cc;0;BN;;;;;N;NULL;;;;\n0041;LATIN CAPITAL LETTER A;Lu;0;L;;;;;N;;;;0061;\n",
		"codes":              "0903;Right\nA8B4;Left\n0A3E;Top\n0ABE;Left\n",
		"names with numbers": "p1,Ana\np2,Jo\np17,Pat\n",
		"prose above":        "# A line has two fields; the first is a code.\n# More of it\n0903;Right\n0904;Left\n",
		"a word by a date":   "2024-01-01,closed,17\n2024-01-02,5,18\n2024-01-03,6,19\n",
		"a word by a number": "Berlin,Total,3669491\nBonn,5,331885\nUlm,6,128928\n",
		"a word by money":    "a@b.c,open,17.5\nd@e.f,5,18.5\ng@h.i,6,19\n",
		"a word by a month":  "Jan 1 2000,closed\nFeb 1 2000,5\nMar 1 2000,6\n",
		"a word by a year":   "1880,closed\n1881,5\n1882,6\n1883,6\n",
		"a word by a day":    "1/2/2024,closed\n1/3/2024,5\n1/4/2024,6\n",
		"fixed and a title":  "Weather of Bonn;;\n\n2026-01-01;3;x\n2026-01-02;4;y\n",
	} {
		t.Run(name, func(t *testing.T) {
			_, _, err := readTable(text, Options{})
			require.ErrorContains(t, err, "seems to be a record, not a header")
			require.ErrorContains(t, err, "--header ")
			_, _, err = readTable(text, Options{HeaderLine: 1})
			if err != nil {
				require.NotContains(t, err.Error(), "not a header", "--skip says that it is one")
			}
		})
	}
	_, _, err := readTable("\nanna,7\nbob,8\n", Options{})
	require.EqualError(t, err, `line 2 seems to be a record, not a header ("7" is a value): --header column_1,column_2 names the columns; --skip 1 says that it is the header`)
}

// TestHeadersWithFigures: column names may be numbers or dates, or begin with digits.
func TestHeadersWithFigures(t *testing.T) {
	for name, text := range map[string]string{
		"years":             "country,2019,2020,2021\nMalta,5,6,7\nSpain,1.5,2,3\n",
		"dates":             "shop,2026-01-01,2026-01-02\nBonn,3,4\n",
		"ages":              "town,0-17,18-64,65+\nBonn,3,4,5\n",
		"places":            "voter,1st choice,2nd choice\nanna,red,blue\nbob,blue,red\n",
		"numbers":           "name,1,2,3,4\nanna,5,5,2,1\nbob,1,3,2,5\n",
		"of a data frame":   ",0,1\n0,anna,7\n1,bob,8\n",
		"a word in a list":  "word,meaning\nverb,a word for an act\nword,a part of a sentence\n",
		"words above words": "name,city\nanna,Bonn\nbob,Ulm\n",
		"ages and an id":    "id,0-17,18-64\n7,3,4\n8,5,6\n",
		"years and an id":   "id,2019,2021\n7,3,4\n8,5,6\n",
		"numbers and an id": "id,0,1\n7,3,4\n8,5,6\n",
		"a frame's index":   "index,0\n7,3\n8,5\n",
		"equal steps":       "id,400,402,404\n7,0.3,0.4,0.6\n8,0.5,0.6,0.1\n",
		"months and an id":  "id,2024-01,2024-02\n7,3,4\n8,5,6\n",
		"a series":          ",0\na,1.5\nb,2.5\nc,3.0\n",
		"a numbered series": ",0\n0,1\n1,2\n",
		"a series of words": ",0\nx,red\ny,blue\n",
		"a column of times": "id,5xx,4xx\n1,0,3\n2,0,4\n",
	} {
		t.Run(name, func(t *testing.T) {
			values, _, err := readTable(text, Options{})
			require.NoError(t, err)
			require.Len(t, values, strings.Count(text, "\n")-1)
		})
	}
}

func TestHeaderOfOptions(t *testing.T) {
	for name, c := range map[string]struct {
		text string
		o    Options
		want string
	}{
		"no header":          {"anna,7\nbob,8\n", Options{}, `{"name":"anna","n":7}{"name":"bob","n":8}`},
		"semicolons":         {"anna;7,5\nbob;8\n", Options{}, `{"name":"anna","n":7.5}{"name":"bob","n":8}`},
		"sep=":               {"sep=|\nanna|7\n", Options{}, `{"name":"anna","n":7}`},
		"a header in use":    {"who,many\nanna,7\n", Options{HeaderLine: 2}, `{"name":"anna","n":7}`},
		"the same header":    {"name,n\nanna,7\n", Options{}, `{"name":"anna","n":7}`},
		"remarks":            {"# by me: 2\nanna,7\n# x\nbob,8\n", Options{}, `{"name":"anna","n":7}{"name":"bob","n":8}`},
		"types":              {"anna,7\n", Options{Types: map[string]Type{"n": Text}}, `{"name":"anna","n":"7"}`},
		"nothing":            {"", Options{}, ``},
		"a unit is a record": {"anna,kg\nbob,8\n", Options{}, `{"name":"anna","n":"kg"}{"name":"bob","n":"8"}`},
	} {
		t.Run(name, func(t *testing.T) {
			c.o.Header = []string{"name", "n"}
			values, _, err := readTable(c.text, c.o)
			require.NoError(t, err)
			require.Equal(t, c.want, strings.Join(values, ""))
		})
	}
	_, _, err := readTable("anna,7,x\n", Options{Header: []string{"name", "n"}})
	require.ErrorContains(t, err, "line 1 has 3 fields, but --header names 2: ")
	s := &textSource{text: "anna,7\n"}
	_, err = Open(s, Options{Format: CSV, Header: []string{"name", "n"}, Types: map[string]Type{"name": Text, "n": Number}})
	require.NoError(t, err)
	require.Zero(t, s.previews, "a stream can be read as it comes")
}

// TestUnitsBelowTheHeader: a row of units is not a record, and does not turn its columns into text.
func TestUnitsBelowTheHeader(t *testing.T) {
	for name, c := range map[string]struct{ text, want string }{
		"units":              {"day,temp,rain\n,°C,mm\nMo,4,0\n", `{"day":"Mo","temp":4,"rain":0}`},
		"in brackets":        {"t,v\n[s],(m/s)\n1,4\n2,5\n", `{"t":1,"v":4}{"t":2,"v":5}`},
		"a dash for none":    {"id,price\n-,$\n1,4\n", `{"id":1,"price":4}`},
		"no units":           {"day,rain,wind\n,-,-\nMo,4,5\n", `{"day":"Mo","rain":4,"wind":5}`},
		"types":              {"name,n\nvarchar,bigint\nanna,4\n", `{"name":"anna","n":4}`},
		"widths":             {"agency\tsite\n5s\t15s\nUSGS\t0123\n", `{"agency":"USGS","site":"0123"}`},
		"money":              {"a,b\n$12.50,(3.5)\n$3,(7)\n", `{"a":"$12.50","b":"(3.5)"}{"a":"$3","b":"(7)"}`},
		"a record with text": {"day,rain\nMo,mm\nDi,4\n", `{"day":"Mo","rain":"mm"}{"day":"Di","rain":"4"}`},
		"no value":           {"a,b\nn/a,n/a\n1,4\n", `{"a":"n/a","b":"n/a"}{"a":"1","b":"4"}`},
		"letters":            {"a,b\nx,y\n1,2\n", `{"a":"x","b":"y"}{"a":"1","b":"2"}`},
	} {
		t.Run(name, func(t *testing.T) {
			for _, o := range []Options{{}, {HeaderLine: 1}} {
				values, _, err := readTable(c.text, o)
				require.NoError(t, err)
				require.Equal(t, c.want, strings.Join(values, ""))
			}
		})
	}
}

// TestHeadersOfJoinedFiles: files that were joined have the header again, perhaps in another case or another order.
func TestHeadersOfJoinedFiles(t *testing.T) {
	values, found, err := readTable("name,n\nann,1\nNAME,N\nbob,2\n", Options{})
	require.NoError(t, err)
	require.Equal(t, []string{`{"name":"ann","n":1}`, `{"name":"bob","n":2}`}, values)
	require.Contains(t, found, "1 repeated header skipped")
	_, _, err = readTable("name,n\nann,1\nn,name\n2,bob\n", Options{})
	require.ErrorContains(t, err, "line 3 has the names of the columns in another order")
	values, _, err = readTable("name,n\nn,1\nname,2\n", Options{})
	require.NoError(t, err)
	require.Equal(t, []string{`{"name":"n","n":1}`, `{"name":"name","n":2}`}, values, "values that are names of columns")
}

// TestHeaderWithoutTheFirstName: R and programs for genomes write no name above the names of the rows.
func TestHeaderWithoutTheFirstName(t *testing.T) {
	values, _, err := readTable("s1\ts2\ng1\t3\t4\ng2\t5\t6\n", Options{})
	require.NoError(t, err)
	require.Equal(t, []string{`{"column_1":"g1","s1":3,"s2":4}`, `{"column_1":"g2","s1":5,"s2":6}`}, values)
	values, _, err = readTable("\"name\" \"n\"\n\"1\" \"ann lee\" 3\n\"2\" \"bob\" 4\n", Options{Delimiter: " "})
	require.NoError(t, err)
	require.Equal(t, `{"column_1":1,"name":"ann lee","n":3}`, values[0])
	values, _, err = readTable("\"a\",\"b\"\n\"1\",2,3\n\"2\",4,5\n", Options{})
	require.NoError(t, err)
	require.Equal(t, []string{`{"column_1":1,"a":2,"b":3}`, `{"column_1":2,"a":4,"b":5}`}, values)
	_, _, err = readTable("a,b\nx,2,3\ny,4,5\n", Options{})
	require.ErrorContains(t, err, "if the first column has no name, --skip 1 --header column_1,column_2,column_3 names all")
}

// TestNotesAboutTheHeader: what the file does not tell, the import names.
func TestNotesAboutTheHeader(t *testing.T) {
	for text, want := range map[string]string{
		"Report,Sales\nname,n\nann,1\nbob,2\n":              "line 1 is used as the header; --skip 1 takes line 2",
		"Sales, all shops\nname,city\nann,rome\nbob,oslo\n": "line 1 is used as the header; --skip 1 takes line 2",
		"a b c\n1 2 x\n4 5 y\n":                             "the fields may be separated by spaces, and are read as one: --delimiter ' ' separates them",
	} {
		_, found, err := readTable(text, Options{})
		require.NoError(t, err)
		require.Contains(t, found, want)
	}
}

// TestRuledHeader: dashes below a line prove that it is the header, so there is no hint to take another line.
func TestRuledHeader(t *testing.T) {
	for name, c := range map[string]struct {
		text string
		o    Options
	}{
		"Markdown":          {"| name | city |\n|---|---|\n| ann | Bonn |\n| bob | Ulm |\n", Options{}},
		"Markdown, aligned": {"| name | city |\n|:-----|-----:|\n| ann | Bonn |\n| bob | Ulm |\n", Options{}},
		"SQLite":            {"name  city\n----  ----\nann   Bonn\nbob   Ulm\n", Options{Delimiter: "aligned"}},
		"single dashes":     {"| a | b |\n|-|:-:|\n| x | y |\n| z | w |\n", Options{}},
		"short columns":     {"x  y\n-  -\nk  l\nm  n\n", Options{Delimiter: "aligned"}},
		"one column":        {"name\n----\nann\nbob\n", Options{}},
	} {
		t.Run(name, func(t *testing.T) {
			values, found, err := readTable(c.text, c.o)
			require.NoError(t, err)
			require.Len(t, values, 2)
			require.NotContains(t, found, "used as the header")
		})
	}
}

// TestFilesWithoutHeaders: the first rows of two files of words have nothing in common, so they are no headers.
func TestFilesWithoutHeaders(t *testing.T) {
	shared := &Columns{}
	open := func(name, text string) error {
		_, err := Examine(&textSource{text: text}, Options{Name: name, Columns: shared, Format: CSV})
		return err
	}
	require.NoError(t, open("p.csv", "ann,Rome\nbob,Oslo\n"))
	require.NoError(t, open("r.csv", "ann,Rome\neve,Bonn\n"))
	require.ErrorContains(t, open("q.csv", "cat,Bern\ndan,Wien\n"), "p.csv has other names: --header column_1,column_2 names the columns of both")
}
