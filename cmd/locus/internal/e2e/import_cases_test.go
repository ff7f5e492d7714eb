//go:build integration

package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"unicode/utf16"

	"github.com/stretchr/testify/require"
)

// importCase is a file as users have it, with the result that they expect.
type importCase struct {
	name  string
	files []string // contents of the files
	flags string   // flags of import
	code  int
	// out is expected in standard output, err in standard error, which also has the line about the file's format.
	out, err string
	// then lists commands to run on the keyspace, and their answers. Differences in white space are ignored.
	then []then
}

// utf16le encodes a text as spreadsheets save it under "Unicode text".
func utf16le(text string) string {
	out := []byte{0xff, 0xfe}
	for _, u := range utf16.Encode([]rune(text)) {
		out = append(out, byte(u), byte(u>>8))
	}
	return string(out)
}

func importCases(t *testing.T) []importCase {
	many := "q\n" + strings.Repeat("x\n", 10_050)
	abc := []then{{"scan", "1\t{\"id\":1,\"b\":2}\n2\t{\"id\":2,\"b\":3}\n"}}
	table := func(name, text string) importCase {
		return importCase{name: name, files: []string{text}, flags: "--key id", then: abc}
	}
	return []importCase{
		{name: "equal keys in a file", files: []string{"day,temp\n2026-01-01,4\n2026-01-01,7\n"}, flags: "--key day --replace",
			err:  "2 records under 1 key: 1 replaced others of this file, first 2026-01-01\n",
			then: []then{{"get 2026-01-01", "{\"day\":\"2026-01-01\",\"temp\":7}\n"}}},
		{name: "equal keys, refused", files: []string{"day,temp\n2026-01-01,4\n2026-01-01,7\n2026-01-02,8\n"}, flags: "--key day", code: 1,
			err:  "1 record left out whose key a different record of this file has, first record 2, key 2026-01-01; ",
			then: []then{{"scan", "2026-01-01\t{\"day\":\"2026-01-01\",\"temp\":4}\n2026-01-02\t{\"day\":\"2026-01-02\",\"temp\":8}\n"}}},
		{name: "dir and name that run into each other", files: []string{"dir,name\n/a/,b\n/a,/b\n"}, flags: "--key dir/name", code: 1,
			err:  `first record 2: dir "/a" with name "/b" and dir "/a/" with name "b" both make the key /a//b`,
			then: []then{{"scan", "/a//b\t{\"dir\":\"/a/\",\"name\":\"b\"}\n"}}},
		{name: "dir and name, the other way round", files: []string{"dir,name\n/a,/b\n/a/,b\n/c/,d\n"}, flags: "--key dir/name", code: 1,
			err:  `dir "/a/" with name "b" and dir "/a" with name "/b" both make the key /a//b`,
			then: []then{{"scan", "/a//b\t{\"dir\":\"/a\",\"name\":\"/b\"}\n/c//d\t{\"dir\":\"/c/\",\"name\":\"d\"}\n"}}},
		{name: "dir and name again", files: []string{"dir,name,n\n/a/,b,1\n/a/,b,2\n"}, flags: "--key dir/name --replace",
			err:  "2 records under 1 key: 1 replaced others of this file, first /a//b\n",
			then: []then{{"get /a//b", "{\"dir\":\"/a/\",\"name\":\"b\",\"n\":2}\n"}}},
		{name: "numbers that are names", files: []string{"build,n\n3e10,1\n30000000000,2\n7d12,3\n"}, flags: "--key n",
			then: []then{{"query --group build", "build count() 30000000000 1 3e10 1 7d12 1"}}},
		{name: "versions", files: []string{"ver,n\n2.40,1\n2.4,2\n"}, flags: "--key n", then: []then{{"query --group ver", "ver count() 2.4 1 2.40 1"}}},
		{name: "leading zeros", files: []string{"plz,ort\n01067,Dresden\n80331,Muenchen\n"}, flags: "--key plz",
			then: []then{{`query --where plz=="80331" --select ort`, "Muenchen"}}},
		{name: "long numbers", files: []string{"tag,n\n98765432109876543210,1\n98765432109876543211,2\n"}, flags: "--key n",
			then: []then{{"query --group tag", "tag count() 98765432109876543210 1 98765432109876543211 1"}}},
		{name: "empty cells", files: []string{"shop,paid\nx,3\ny,\nz,5\n"}, flags: "--key shop",
			then: []then{{"query --agg count(paid),max(paid)", "count(paid) max(paid) 2 5"}}},
		{name: "JSON that is not UTF-8", files: []string{"{\"w\":\"caf\xe9\"}\n{\"w\":\"caf\xe8\"}\n"}, flags: "--key w", code: 1, err: "UTF-8"},
		{name: "JSON in a code page", files: []string{"{\"w\":\"caf\xe9\"}\n{\"w\":\"caf\xe8\"}\n"}, flags: "--key w --encoding windows-1252",
			then: []then{{"scan", "cafè\t{\"w\":\"cafè\"}\ncafé\t{\"w\":\"café\"}\n"}}},
		{name: "a field seq", files: []string{"seq,a\n17,x\n"}, flags: "--key seq", err: "the key is the field seq",
			then: []then{{"scan", "17\t{\"seq\":17,\"a\":\"x\"}\n"}}},
		{name: "spaces after commas", files: []string{"a, b\n1, 2\n"}, flags: "--key a", then: []then{{"query --agg sum(b)", "sum(b) 2"}}},
		{name: "old line ends", files: []string{"id,b\r1,2\r2,3\r"}, flags: "--key id", then: abc},
		{name: "joined files", files: []string{zip(t, "id,b\n1,2\n") + zip(t, "id,b\n2,3\n")}, flags: "--key id", then: abc},
		{name: "more records than digits", files: []string{many}, flags: "--key q/seq",
			err: `record 10001 is number 10000 under "x/", which has more than the 4 digits of seq`},
		{name: "enough digits", files: []string{many}, flags: "--key q/seq:5", then: []then{{"scan --reverse --limit 1", "x/10049\t{\"q\":\"x\"}\n"}}},

		table("semicolons", "id;b\n1;2\n2;3\n"),
		table("tabs", "id\tb\n1\t2\n2\t3\n"),
		table("UTF-16", utf16le("id\tb\r\n1\t2\r\n2\t3\r\n")),
		table("sep=", "sep=;\nid;b\n1;2\n2;3\n"),
		table("a title", "Sales of January\n\nid,b\n1,2\n2,3\n"),
		table("details as wide as the table", "Shop:,Main\nFrom:,January\n\nid,b\n1,2\n2,3\n"),
		table("a count of rows", "id,b\n1,2\n2,3\n\n(2 rows affected)\n"),
		table("a line of commas", "id,b\n1,2\n,\n2,3\n"),
		table("commas at the end", "id,b,,\n1,2,,\n2,3,,\n"),
		table("a JSON document", "{\n  \"id\": 1,\n  \"b\": 2\n}\n{\n  \"id\": 2,\n  \"b\": 3\n}\n"),
		table("a JSON array", "[\n {\"id\": 1, \"b\": 2},\n {\"id\": 2, \"b\": 3}\n]\n"),
		{name: "decimal commas", files: []string{"id;b\n1;2,5\n2;3,25\n"}, flags: "--key id", then: []then{{"query --agg sum(b)", "sum(b) 5.75"}}},
		{name: "names with spaces and capitals", files: []string{"Order Date,Unit Price\n2026-01-01,3\n"}, flags: "--key|order date:4",
			then: []then{{"scan", "2026\t{\"Order Date\":\"2026-01-01\",\"Unit Price\":3}\n"}}},
		{name: "names with slashes and colons", files: []string{"km/h,at:\n50,x\n"}, flags: `--key "km/h"/"at:"`,
			then: []then{{"scan", "50/x\t{\"km/h\":50,\"at:\":\"x\"}\n"}}},
		{name: "a name that looks like two parts", files: []string{"km/h,n\n50,x\n"}, flags: "--key km/h", code: 1,
			err: `the field km/h is written "km/h", with the quotes`},
		{name: "a character cut in two", files: []string{"city\nZüüg\n"}, flags: "--key city:4", err: `city:4 would cut a character of "Züüg" in two`,
			then: []then{{"get Zü", "{\"city\":\"Züüg\"}\n"}}},

		{name: "flags", files: []string{"x\ny\na|b|c\n007|NA|1\n"}, flags: "--key a --skip 2 --delimiter | --null NA --types a=text,c=text",
			then: []then{{"scan", "007\t{\"a\":\"007\",\"c\":\"1\"}\n"}}},
		{name: "text", files: []string{"a,b\n7,2\n"}, flags: "--key a --text", then: []then{{"scan", "7\t{\"a\":\"7\",\"b\":\"2\"}\n"}}},
		{name: "the second of two tables and a note", files: []string{"a,b\n7,2\n\nTwo\nc,d\n8,3\n9,4\nprovisional\n"}, flags: "--key c --skip 4 --rows 2",
			out: "imported 2 records", then: []then{{"scan", "8\t{\"c\":8,\"d\":3}\n9\t{\"c\":9,\"d\":4}\n"}}},
		{name: "escapes of a database", files: []string{"id\tt\nx\ta\\tb\ny\t\\N\n"}, flags: "--key id --escapes", then: []then{{"get x", `{"id":"x","t":"a\tb"}`}, {"get y", `{"id":"y"}`}}},
		{name: "several files", files: []string{"a,b\n1,1\n2,2\n", "a,b\n3,3\n2,4\n"}, flags: "--key a --replace", out: "imported 4 records",
			err: "4 records under 3 keys: 1 replaced others of these files, first 2\n", then: []then{{"get 2", "{\"a\":2,\"b\":4}\n"}}},
		{name: "several files, refused", files: []string{"a,b\n1,1\n2,2\n", "a,b\n3,3\n2,4\n"}, flags: "--key a --no-replace", code: 1, out: "imported 3 records",
			err: "first record 2 of ", then: []then{{"get 2", "{\"a\":2,\"b\":2}\n"}}},
		{name: "a value that is none in one of several files", files: []string{"day,sold\n1,5\n2,7\n", "day,sold\n3,n/a\n4,9\n"}, flags: "--key day",
			err:  `are numbers: --null n/a)`,
			then: []then{{"get 1", "{\"day\":1,\"sold\":\"5\"}\n"}, {"get 4", "{\"day\":4,\"sold\":\"9\"}\n"}}},
		{name: "a value that is none in one of several files, named", files: []string{"day,sold\n1,5\n2,7\n", "day,sold\n3,n/a\n4,9\n"}, flags: "--key day --null n/a",
			then: []then{{"query --agg sum(sold)", "sum(sold) 21"}}},
		{name: "several files, one of them torn", files: []string{"a,b\n1,1\n", "a,b\n3,3,3\n"}, flags: "--key a", code: 1, err: "line 2 has 3 fields", then: []then{{"scan", ""}}},
		{name: "an empty key field", files: []string{"id,v\n1,a\n,b\n"}, flags: "--key id", code: 1, err: `record 2 (line 3): field "id" is empty`, then: []then{{"scan", ""}}},
		{name: "an empty key field in one of several files", files: []string{"id,v\n1,a\n", "id,v\n2,a\n,b\n"}, flags: "--key id", code: 1,
			err: `record 2 (line 3): field "id" is empty`, then: []then{{"scan", ""}}},
		{name: "no header", files: []string{"anna,7\nbob,8\n"}, flags: "--key name", code: 1, err: "--header column_1,column_2 names the columns", then: []then{{"scan", ""}}},
		{name: "names for columns", files: []string{"anna,7\nbob,8\n"}, flags: "--key name --header name,n",
			then: []then{{"scan", "anna\t{\"name\":\"anna\",\"n\":7}\nbob\t{\"name\":\"bob\",\"n\":8}\n"}}},
		{name: "a header of numbers", files: []string{"anna,7\nbob,8\n"}, flags: "--key anna --skip 0", then: []then{{"scan", "bob\t{\"anna\":\"bob\",\"7\":8}\n"}}},
		{name: "an answer of a service", files: []string{`{"total":1,"data":[{"id":1}]}`}, flags: "--key id", code: 1,
			err: `record 1: no field "id"; the file is one record, whose field "data" has objects; to import these: jq -c '.["data"][]'`},
		{name: "two arrays of objects", files: []string{`{"nodes":[{"id":1}],"links":[{"from":1}]}`}, flags: "--key id", code: 1,
			err: `the file is one record, whose fields "nodes" and "links" have objects; to import those of the first: jq -c '.["nodes"][]'`},
		{name: "objects by name", files: []string{`{"DE":{"n":1},"FR":{"n":2}}`}, flags: "--key seq", err: "to import each of them: jq -c 'to_entries[] | {key} + .value'",
			then: []then{{"scan", "0000\t{\"DE\":{\"n\":1},\"FR\":{\"n\":2}}\n"}}},
		{name: "names for JSON", files: []string{"{}"}, flags: "--key a --header a", code: 1, err: "the header is for tables, and the file is read as json"},
		{name: "nothing", files: []string{""}, flags: "--key a", err: "no records: the file is empty\n", out: "imported 0 records"},
		{name: "a header alone", files: []string{"a,b\n"}, flags: "--key a", err: "no records: there is nothing below the header\n", out: "imported 0 records"},
	}
}

// TestImportCases imports files as users have them. Each case stands for a kind of file that is easily misread.
func TestImportCases(t *testing.T) {
	t.Parallel()
	env := node(t)
	for i, c := range importCases(t) {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			ks := fmt.Sprint("case", i)
			require.Zero(t, locus(t, env, "keyspace", "create", ks).code)
			args := []string{"import", "-k", ks}
			for n, text := range c.files {
				file := filepath.Join(t.TempDir(), fmt.Sprint(n))
				require.NoError(t, os.WriteFile(file, []byte(text), 0o600))
				args = append(args, file)
			}
			flags := strings.Fields(c.flags)
			if one, rest, ok := strings.Cut(c.flags, "|"); ok && one == "--key" {
				flags = []string{one, rest}
			}
			a := locus(t, env, append(args, flags...)...)
			require.Equal(t, c.code, a.code, a.err)
			require.Contains(t, a.out, c.out)
			require.Contains(t, a.err, c.err)
			for _, next := range c.then {
				got := locus(t, env, append([]string{"-k", ks}, strings.Fields(next.command)...)...)
				require.Equal(t, strings.Fields(next.want), strings.Fields(got.out), "%s: %s", next.command, got.err)
			}
		})
	}
}
