package importer

import (
	"cmp"
	"encoding/json"
	"errors"
	"io"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// textSource is a file in memory.
type textSource struct {
	text     string
	previews int
	// later is the text of the second pass, if the file changes before it.
	later string
}

func (s *textSource) Head() ([]byte, error) { return []byte(s.text[:min(len(s.text), 64<<10)]), nil }

func (s *textSource) Preview() (io.ReadCloser, error) {
	s.previews++
	return io.NopCloser(strings.NewReader(s.text)), nil
}

func (s *textSource) Text() (io.ReadCloser, error) {
	return io.NopCloser(strings.NewReader(cmp.Or(s.later, s.text))), nil
}

func (s *textSource) Encoding() string { return "" }

// readTable returns the values of a whole table, and the description of what was detected.
func readTable(text string, o Options) (values []string, found string, err error) {
	o.Format = CSV
	return readText(text, o)
}

// readText returns the values of a file of any format, and the description of what was detected.
func readText(text string, o Options) (values []string, found string, err error) {
	r, err := Open(&textSource{text: text}, o)
	if err != nil {
		return nil, "", err
	}
	defer r.Close()
	for {
		rec, err := r.Next()
		if errors.Is(err, io.EOF) {
			return values, r.Found().String(), nil
		}
		if err != nil {
			return values, "", err
		}
		values = append(values, string(rec.Value))
	}
}

// TestTablesAsFound reads the same table in the forms in which people and programs save it.
func TestTablesAsFound(t *testing.T) {
	want := []string{`{"day":"2026-01-01","city":"Bonn","temp":4.5}`, `{"day":"2026-01-02","city":"Ulm, \"old\"","temp":-7}`}
	for name, text := range map[string]string{
		"commas":               "day,city,temp\n2026-01-01,Bonn,4.5\n2026-01-02,\"Ulm, \"\"old\"\"\",-7\n",
		"semicolons":           "day;city;temp\n2026-01-01;Bonn;4.5\n2026-01-02;\"Ulm, \"\"old\"\"\";-7\n",
		"tabs":                 "day\tcity\ttemp\n2026-01-01\tBonn\t4.5\n2026-01-02\tUlm, \"old\"\t-7\n",
		"pipes":                "day|city|temp\n2026-01-01|Bonn|4.5\n2026-01-02|Ulm, \"old\"|-7\n",
		"all in quotes":        "\"day\",\"city\",\"temp\"\n\"2026-01-01\",\"Bonn\",\"4.5\"\n\"2026-01-02\",\"Ulm, \"\"old\"\"\",\"-7\"\n",
		"quotes not doubled":   "day,city,temp\n2026-01-01,Bonn,4.5\n2026-01-02,\"Ulm, \"old\"\",-7\n",
		"a line that tells":    "sep=;\r\nday;city;temp\r\n2026-01-01;Bonn;4.5\r\n2026-01-02;Ulm, \"old\";-7\r\n",
		"space after comma":    "day, city, temp\n2026-01-01, Bonn, 4.5\n2026-01-02, \"Ulm, \"\"old\"\"\", -7\n",
		"decimal commas":       "day;city;temp\n2026-01-01;Bonn;4,5\n2026-01-02;Ulm, \"old\";-7\n",
		"CR":                   "day;city;temp\r2026-01-01;Bonn;4.5\r2026-01-02;Ulm, \"old\";-7\r",
		"CR LF":                "day;city;temp\r\n2026-01-01;Bonn;4.5\r\n2026-01-02;Ulm, \"old\";-7\r\n",
		"mixed line ends":      "day;city;temp\r\n2026-01-01;Bonn;4.5\n2026-01-02;Ulm, \"old\";-7\r",
		"CR CR LF":             "day;city;temp\r\r\n2026-01-01;Bonn;4.5\r\r\n2026-01-02;Ulm, \"old\";-7\r\r\n",
		"no last line end":     "day;city;temp\n2026-01-01;Bonn;4.5\n2026-01-02;Ulm, \"old\";-7",
		"blank lines":          "\nday;city;temp\n\n2026-01-01;Bonn;4.5\n  \n2026-01-02;Ulm, \"old\";-7\n\n\n",
		"rows of separators":   "day;city;temp\n2026-01-01;Bonn;4.5\n;;\n2026-01-02;Ulm, \"old\";-7\n;;\n;;;;;\n",
		"trailing separators":  "day;city;temp;\n2026-01-01;Bonn;4.5;\n2026-01-02;Ulm, \"old\";-7;\n",
		"in the rows alone":    "day;city;temp\n2026-01-01;Bonn;4.5;\n2026-01-02;Ulm, \"old\";-7;\n",
		"in the header alone":  "day;city;temp;\n2026-01-01;Bonn;4.5\n2026-01-02;Ulm, \"old\";-7\n",
		"empty first columns":  ";;day;city;temp\n;;2026-01-01;Bonn;4.5\n;;2026-01-02;Ulm, \"old\";-7\n",
		"a line of dashes":     "day;city;temp\n---;----;----\n2026-01-01;Bonn;4.5\n2026-01-02;Ulm, \"old\";-7\n",
		"of a terminal":        " day | city | temp \n-----+------+------\n 2026-01-01 | Bonn | 4.5\n 2026-01-02 | Ulm, \"old\" | -7\n",
		"of a wiki":            "| day | city | temp |\n|:---|---|---:|\n| 2026-01-01 | Bonn | 4.5 |\n| 2026-01-02 | Ulm, \"old\" | -7 |\n",
		"end of DOS":           "day;city;temp\r\n2026-01-01;Bonn;4.5\r\n2026-01-02;Ulm, \"old\";-7\r\n\x1a",
		"ends of CP/M":         "day;city;temp\r\n2026-01-01;Bonn;4.5\r\n2026-01-02;Ulm, \"old\";-7\x1a\x1a\x1a",
		"of MySQL":             "+-----+------+------+\n| day | city | temp |\n+-----+------+------+\n| 2026-01-01 | Bonn | 4.5 |\n| 2026-01-02 | Ulm, \"old\" | -7 |\n+-----+------+------+\n2 rows in set (0.00 sec)\n",
		"of MySQL, typed":      "mysql> select * from t;\n+-----+------+------+\n| day | city | temp |\n+-----+------+------+\n| 2026-01-01 | Bonn | 4.5 |\n| 2026-01-02 | Ulm, \"old\" | -7 |\n+-----+------+------+\n",
		"with each row framed": "+-----+------+------+\n| day | city | temp |\n+=====+======+======+\n| 2026-01-01 | Bonn | 4.5 |\n+-----+------+------+\n| 2026-01-02 | Ulm, \"old\" | -7 |\n+-----+------+------+\n",
		"title":                "Weather\n\nday;city;temp\n2026-01-01;Bonn;4.5\n2026-01-02;Ulm, \"old\";-7\n",
		"title of a sheet":     "Weather;;\n;;\nday;city;temp\n2026-01-01;Bonn;4.5\n2026-01-02;Ulm, \"old\";-7\n",
		"remarks":              "# made: 2026-01-03\n# by: me, again\nday;city;temp\n2026-01-01;Bonn;4.5\n2026-01-02;Ulm, \"old\";-7\n",
		"details above":        "Station;\nMade;\n\nday;city;temp\n2026-01-01;Bonn;4.5\n2026-01-02;Ulm, \"old\";-7\n",
		"a comment":            "/* Weather,\n   of Bonn, Ulm */\n\nday;city;temp\n2026-01-01;Bonn;4.5\n2026-01-02;Ulm, \"old\";-7\n",
		"comments":             "// Weather, rain\r\n//\r\nday;city;temp\r\n2026-01-01;Bonn;4.5\r\n2026-01-02;Ulm, \"old\";-7\r\n",
		"names of groups":      ";;Values\nday;city;temp\n2026-01-01;Bonn;4.5\n2026-01-02;Ulm, \"old\";-7\n",
		"remarks between":      "# by me\nday;city;temp\n2026-01-01;Bonn;4.5\n# no more\n2026-01-02;Ulm, \"old\";-7\n",
		"fence of a code":      "```csv\nday;city;temp\n2026-01-01;Bonn;4.5\n2026-01-02;Ulm, \"old\";-7\n```\n",
		"joined files":         "day;city;temp\n2026-01-01;Bonn;4.5\nday;city;temp\n2026-01-02;Ulm, \"old\";-7\n",
		"joined, with marks":   "day;city;temp\n2026-01-01;Bonn;4.5\n\ufeffday;city;temp\n2026-01-02;Ulm, \"old\";-7\n\ufeff",
		"marks and quotes":     "\"day\";city;temp\n\ufeff\"2026-01-01\";Bonn;4.5\n\ufeff\"day\";city;temp\n2026-01-02;Ulm, \"old\";-7\n\ufeff\n",
		"spaces in the header": "day ; city;temp\n2026-01-01;Bonn;4.5\n2026-01-02;Ulm, \"old\";-7\n",
		"spaces by numbers":    "day;city;temp\n2026-01-01;Bonn; 4.5\n2026-01-02;Ulm, \"old\"; -7 \n",
	} {
		t.Run(name, func(t *testing.T) {
			values, _, err := readTable(text, Options{})
			require.NoError(t, err)
			require.Equal(t, want, values)
		})
	}
}

// TestTypesAreThoseOfColumns: one value that is not a plain number makes its whole column text, unchanged.
func TestTypesAreThoseOfColumns(t *testing.T) {
	for name, c := range map[string]struct{ text, want, remark string }{
		"numbers":              {"n\n0\n-3\n4.5\n", `0 -3 4.5`, ""},
		"fixed decimals":       {"n\n2.40\n12.50\n3.00\n", `2.40 12.50 3.00`, ""},
		"as Python prints":     {"n\n2.5\n15.0\n1e-05\n", `2.5 15.0 1e-05`, ""},
		"exponents":            {"n\n1e3\n2e3\n", `"1e3" "2e3"`, `"1e3" in line 2 is a number in another notation; if all are numbers: --types n=number`},
		"64 bits":              {"n\n9223372036854775807\n", `9223372036854775807`, ""},
		"of a float":           {"n\n0.30000000000000004\n1.000000000000000056e-01\n", `0.30000000000000004 1.000000000000000056e-01`, ""},
		"builds":               {"n\n3e10\n30000000000\n7d12\n", `"3e10" "30000000000" "7d12"`, `"7d12" in line 4`},
		"builds without words": {"n\n3e10\n30000000000\n", `"3e10" "30000000000"`, `"3e10" in line 2`},
		"versions":             {"n\n2.40\n2.4\n", `"2.40" "2.4"`, `"2.4" in line 3`},
		"versions, whole":      {"n\n2\n2.0\n", `"2" "2.0"`, `"2.0" in line 3`},
		"postal codes":         {"n\n01067\n80331\n", `"01067" "80331"`, `"01067" in line 2 is not a number`},
		"plus signs":           {"n\n+1\n2\n3\n", `"+1" "2" "3"`, `"+1" in line 2`},
		"long identifiers":     {"n\n98765432109876543210\n7\n", `"98765432109876543210" "7"`, "more digits than a number keeps"},
		"too exact":            {"n\n0.1234567890123456789\n", `"0.1234567890123456789"`, "more digits than a number keeps"},
		"too large":            {"n\n1e999\n", `"1e999"`, "more digits than a number keeps"},
		"one dash":             {"n\n1\n-\n3\n", `"1" "-" "3"`, `all but "-" in line 3 are numbers: --null -`},
		"mostly NULL":          {"n\nNULL\nNULL\n5\nNULL\n", `"NULL" "NULL" "5" "NULL"`, `all but "NULL" in line 2 are numbers: --null NULL`},
		"backslashes":          {"n\n5\n\\N\n", `"5" "\\N"`, `--null '\N'`},
		"whole after decimals": {"n\n1.0\n1\n", `"1.0" "1"`, `"1" in line 3 is a number in another notation`},
		"dates":                {"n\n01/02/2024\n13/02/2024\n", `"01/02/2024" "13/02/2024"`, ""},
		"thousands, perhaps":   {"n\n\"1,234\"\n5\n", `"1,234" "5"`, `"1,234" in line 2 can be read in two ways: 1234 with --types n=number, 1.234 with --types n=comma)`},
		"thousands":            {"n\n\"1,234.5\"\n\"12,345\"\n5\n", `1234.5 12345 5`, ""},
		"millions":             {"n\n\"1,234\"\n\"12,345,678\"\n", `1234 12345678`, ""},
		"points tell":          {"n\n\"1,234\"\n\"0.50\"\n\"1,230\"\n\"0.25\"\n", `1234 0.50 1230 0.25`, ""},
		"commas tell":          {"n;m\n1.234;1\n0,50;1\n1.230;1\n0,25;1\n", `1234 0.50 1230 0.25`, ""},
		"round thousands":      {"n\n\"1,234.5\"\n\"12,000\"\n5\n", `1234.5 12000 5`, ""},
		"small numbers":        {"n;m\n1,5;1\n1e-10;2\n", `1.5 1e-10`, ""},
		"small ones, points":   {"n;m\n1,5;1\n2.5e-10;2\n", `"1,5" "2.5e-10"`, `"1,5" in line 2 can be read in two ways)`},
		"rooms":                {"n\n\"101,102\"\n\"101,102,103\"\n", `"101,102" "101,102,103"`, `can be read in two ways`},
		"lists":                {"n\n\"1,2\"\n\"1,2,3\"\n", `"1,2" "1,2,3"`, `"1,2,3" in line 3 is not a number`},
		"three decimals":       {"n\n1.234\n5.678\n", `1.234 5.678`, `"1.234" in line 2 read with a decimal point`},
		"decimal commas":       {"n;m\n1,5;1\n1.234,25;2\n1.234;3\n", `1.5 1234.25 1234`, ""},
		"no-break spaces":      {"n;m\n1\u00a0234,5;1\n12\u202f345;2\n", `1234.5 12345`, ""},
		"bare decimals":        {"n\n.50\n.25\n", `0.50 0.25`, ""},
		"as SAS writes":        {"n\n.097\n-.5\n1.25\n12\n", `0.097 -0.5 1.25 12`, ""},
		"bare and others":      {"n\n.5\n0.5\n", `".5" "0.5"`, `"0.5" in line 3 is a number in another notation; if all are numbers: --types n=number`},
		"addresses":            {"n\n10.0.0.1\n10.0.0.2\n", `"10.0.0.1" "10.0.0.2"`, ""},
		"days":                 {"n\n01.03.2026\n02.03.2026\n", `"01.03.2026" "02.03.2026"`, ""},
		"digits cut off":       {"n\n1.23457E+15\n7\n", `1.23457E+15 7`, `"1.23457E+15" in line 2 seems to have lost digits in a spreadsheet`},
		"money":                {"n\n$12.50\n$3\n", `"$12.50" "$3"`, `"$12.50" in line 2 is not a number`},
		"as accountants write": {"n\n(3.5)\n(4)\n7\n", `"(3.5)" "(4)" "7"`, `"(3.5)" in line 2 is not a number`},
		"long minus signs":     {"n\n\u22123.5\n4\n-1\n", `-3.5 4 -1`, ""},
		"commas or thousands":  {"n;m\n1,234;1\n5;2\n", `"1,234" "5"`, `can be read in two ways`},
		"two notations":        {"n;m\n1,5;1\n1.5;2\n", `"1,5" "1.5"`, `can be read in two ways`},
		"points in commas":     {"n;m\n1.500;2,5\n33;3,5\n", `"1.500" "33"`, `"1.500" in line 2 can be read in two ways`},
		"as typed":             {"n\nAT&T <b>\n\"a\tb\\\"\n", `"AT&T <b>" "a\tb\\"`, ""},
		"text with spaces":     {"n\nok\n ok \n", `"ok" " ok "`, `" ok " in line 3 keeps its spaces`},
		"points in semicolons": {"n;m\n2.176;1\n279;2\n", `"2.176" "279"`, `"2.176" in line 2 can be read in two ways: 2.176 with --types n=number, 2176 with --types n=comma)`},
		"points beside points": {"n;m\n2.176;1.5\n279;2.25\n", `2.176 279`, ""},
	} {
		t.Run(name, func(t *testing.T) {
			values, found, err := readTable(c.text, Options{})
			require.NoError(t, err)
			for i, v := range values {
				values[i], _, _ = strings.Cut(strings.TrimSuffix(strings.TrimPrefix(v, `{"n":`), "}"), `,"m":`)
			}
			require.Equal(t, c.want, strings.Join(values, " "))
			require.Contains(t, found, c.remark)
			if c.remark == "" {
				require.NotContains(t, found, "(")
			}
		})
	}
}

func TestEmptyFieldsAreNoValues(t *testing.T) {
	null := Options{Null: []string{"NA", "n/a"}}
	values, _, err := readTable("shop,paid,note\nx,3,\ny,,\"\"\nz,5,  \n,NA,n/a\n", null)
	require.NoError(t, err)
	require.Equal(t, []string{`{"shop":"x","paid":3}`, `{"shop":"y"}`, `{"shop":"z","paid":5}`}, values)
	values, found, err := readTable("n,m\n1,2\nNA,NA\n3,4\n", null)
	require.NoError(t, err)
	require.Equal(t, []string{`{"n":1,"m":2}`, `{"n":3,"m":4}`}, values, "an empty object would count as a record")
	require.Contains(t, found, "; 1 row without a value skipped")
	require.NotContains(t, found, "blank line")
}

func TestOptionsOverruleWhatIsFound(t *testing.T) {
	for name, c := range map[string]struct {
		text string
		o    Options
		want string
	}{
		"delimiter":          {"a;b,c\n1;2,3\n", Options{Delimiter: ";"}, `{"a":1,"b,c":2.3}`},
		"tab":                {"a b\tc\n1 2\t3\n", Options{Delimiter: `\t`}, `{"a b":"1 2","c":3}`},
		"another one":        {"a:b\n1:2\n", Options{Delimiter: ":"}, `{"a":1,"b":2}`},
		"spaces, quoted":     {"\"a\" \"b c\" \"d\"\n\"x y\" 2 \"z\"\n\"\" \"3\" \"z \"\"q\"\"\"\n", Options{Delimiter: " "}, `{"a":"x y","b c":2,"d":"z"}{"b c":3,"d":"z \"q\""}`},
		"names of rows":      {"\"a\" \"b\"\n\"1\" 5 \"x y\"\n", Options{Delimiter: " ", HeaderLine: 2, Header: []string{"row", "a", "b"}}, `{"row":1,"a":5,"b":"x y"}`},
		"spaces below":       {"a b\n\"x y\" 2\n", Options{Delimiter: "space"}, `{"a":"x y","b":2}`},
		"header":             {"x,y\na,b\nu,v\n", Options{HeaderLine: 2}, `{"a":"u","b":"v"}`},
		"first line":         {"Weather\n\n", Options{HeaderLine: 1}, ``},
		"text":               {"a,b\n1,\n", Options{Text: true}, `{"a":"1"}`},
		"a column text":      {"a,b\n1,2\n", Options{Types: map[string]Type{"A": Text}}, `{"a":"1","b":2}`},
		"a number":           {"a,b\n007,\"1,234\"\n", Options{Types: map[string]Type{"a": Number, "b": Number}}, `{"a":7,"b":1234}`},
		"decimal commas":     {"a,b\n\"+1.234\",\"0,50\"\n", Options{Types: map[string]Type{"a": Comma, "b": Comma}}, `{"a":1234,"b":0.50}`},
		"money":              {"a,b\n$12.50,(3.5)\n-$3,4-\n5,\"($1,000.25)\"\n", Options{Types: map[string]Type{"a": Number, "b": Number}}, `{"a":12.50,"b":-3.5}{"a":-3,"b":-4}{"a":5,"b":-1000.25}`},
		"bare decimals":      {"a\n.5\n-.25\n", Options{Types: map[string]Type{"a": Number}}, `{"a":0.5}{"a":-0.25}`},
		"minus signs":        {"a\n\u22125\n", Options{Types: map[string]Type{"a": Number}}, `{"a":-5}`},
		"a comment":          {"/* x */\nname\nAnn\n", Options{}, `{"name":"Ann"}`},
		"comment, no header": {"/* x */\nAnn,1\n", Options{Header: []string{"name", "n"}}, `{"name":"Ann","n":1}`},
		"a path":             {"//a/b,n\n//c/d,1\n", Options{}, `{"//a/b":"//c/d","n":1}`},
		"late header":        {strings.Repeat("x\n", headSize) + "a;b\n1;2\n", Options{HeaderLine: headSize + 1, Delimiter: ";"}, `{"a":1,"b":2}`},
		"sep= and more":      {"sep=,\na;b\n1;2\n", Options{Delimiter: ";"}, `{"a":1,"b":2}`},
	} {
		t.Run(name, func(t *testing.T) {
			values, _, err := readTable(c.text, c.o)
			require.NoError(t, err)
			require.Equal(t, c.want, strings.Join(values, ""))
		})
	}
}

func TestTablesThatAreRefused(t *testing.T) {
	long := strings.Repeat("x", maxRow)
	for name, c := range map[string]struct {
		text string
		o    Options
		want string
	}{
		"short row":        {"a,b\n1,2\n3\n", Options{}, "line 3 has 1 field, but the header in line 1 has 2: a line break"},
		"torn row":         {"a,b,c\n1,x\ny,2\n", Options{}, "line 3 has 2 fields, but the header in line 1 has 3: a line break"},
		"file cut off":     {"a,b,c\n1,2,3\n4,5", Options{}, "line 3 has 2 fields, but the header in line 1 has 3: the file ends within it"},
		"long row":         {"a,b\n1,2\n\n3,4,5\n", Options{}, "line 4 has 3 fields, but the header in line 1 has 2: a ',' within a field needs quotes"},
		"long rows":        {"a,b\nx,y,z\nx,y,z\n", Options{}, "line 2 has 3 fields, but the header in line 1 has 2"},
		"endless quote":    {"a,b\n1,2\n3,\"4\n5,6\n", Options{}, "line 3: a quote begins there and never ends"},
		"quotes crossed":   {"a,b\n\"x\" y,1\n\"z\n\",w\",2\n", Options{}, "line 3 has 3 fields, but"},
		"two separators":   {"name;price, EUR\nx;3,50\ny;4,20\n", Options{}, "the fields of line 1 can be separated by ',' or by ';'; --delimiter selects one"},
		"two headers":      {"comment\nHello, you\nWell, then\n", Options{}, "the header can be in line 1 or in line 2: --skip 0 or --skip 1"},
		"long field":       {"a,b\n1," + long + "\n", Options{}, "line 2 is longer than 1048576 bytes"},
		"long quote":       {"a,b\n1,2\n3,\"" + strings.Repeat("x\n", maxRow), Options{}, "line 3: the row that begins there is longer than 1048576 bytes; does a quote never end?"},
		"many columns":     {strings.Repeat("a,", maxColumns) + "\n", Options{}, "line 1 has more than 65536 fields"},
		"delimiter":        {"a\n", Options{Delimiter: "ab"}, `delimiter "ab" is not one ASCII character`},
		"late header":      {strings.Repeat("\n", headSize) + "a\n1\n", Options{}, "the first 65536 bytes have no header"},
		"type of no field": {"a\n1\n", Options{Types: map[string]Type{"b": Text}}, `no field "b" (the header has "a")`},
		"no such type":     {"a\n1\n", Options{Types: map[string]Type{"a": "date"}}, `"date" is neither "text", "number", "comma" nor "bool"`},
		"no bool":          {"a\ntrue\nmaybe\n", Options{Types: map[string]Type{"a": Bool}}, `"maybe" is neither true`},
		"two currencies":   {"a\n$1\n€1\n", Options{Types: map[string]Type{"a": Number}}, `field "a": "€1" is in another currency than the values in $`},
		"percents":         {"a\n7%\n", Options{Types: map[string]Type{"a": Number}}, `"7%" is not a number of type`},
		"no number":        {"a\n1\nx\n", Options{Types: map[string]Type{"a": Number}}, `record 2: line 3: field "a": "x" is not a number`},
	} {
		t.Run(name, func(t *testing.T) {
			_, _, err := readTable(c.text, c.o)
			require.ErrorContains(t, err, c.want)
		})
	}
}

func TestNamesOfFields(t *testing.T) {
	keys, values, err := readAll(t, "Unit Price ,id,ID,id,\n3,x,y,z,w\n", CSV, "unit price/ID/id_2")
	require.NoError(t, err)
	require.Equal(t, []string{"3/y/z"}, keys)
	require.Equal(t, []string{`{"Unit Price":3,"id":"x","ID":"y","id_2":"z","column_5":"w"}`}, values)
	_, _, err = readAll(t, "id,ID\nx,y\n", CSV, "Id")
	require.ErrorContains(t, err, `field "Id" can be "id" or "ID"`)
}

// TestHeadersBehindHashes: '#' begins comments and, in the tables of some programs, the header.
func TestHeadersBehindHashes(t *testing.T) {
	for text, want := range map[string]string{
		"#id,n\n1,2\n":                         `{"#id":1,"n":2}`,
		"#name,city\nBob,Rome\n":               `{"#name":"Bob","city":"Rome"}`,
		"# id,n\n1,2\n":                        `{"# id":1,"n":2}`,
		"##made by, me\n##in,x\n#id,n\n1,2\n":  `{"#id":1,"n":2}`,
		"#,name,,,\n1,Bob,,,x\n":               `{"#":1,"name":"Bob","column_5":"x"}`,
		"#,name\nfirst,Bob\n":                  `{"#":"first","name":"Bob"}`,
		"#\n# by me\n#\n#id,n\n1,2\n":          `{"#id":1,"n":2}`,
		"# by: me, you\nid,n\n1,2\n":           `{"id":1,"n":2}`,
		"# by: me, you\nname,city\nBob,Rome\n": `{"name":"Bob","city":"Rome"}`,
	} {
		values, _, err := readTable(text, Options{})
		require.NoError(t, err)
		require.Equal(t, []string{want}, values, text)
	}
	keys, _, err := readAll(t, "#id,n\n1,2\n", CSV, "ID")
	require.NoError(t, err)
	require.Equal(t, []string{"1"}, keys)
}

func TestFoundIsOneLine(t *testing.T) {
	wide := "id" + strings.Repeat(",n", 40) + "\nx" + strings.Repeat(",1", 39) + ",?\ny" + strings.Repeat(",2", 40) + "\n"
	for name, c := range map[string]struct{ text, want string }{
		"clean": {"day,delay\nMo,3\n", "CSV with ','; 2 columns: day text, delay number"},
		"found out": {
			"Delays\n\nday;delay;\n;;\nMo;3,5;\nday;delay\nTotal;3,5\n",
			"CSV with ';', header in line 3; 2 columns: day text, delay number with a decimal comma; " +
				"1 row without a value skipped, 1 repeated header skipped (line 6), \"Total\" in line 7 seems to be a row of totals and is imported too (--rows 1 leaves it out)",
		},
		"mixed": {
			"a,b\n1,\nn/a,\n3,\n", `CSV with ','; 2 columns: a text (all but "n/a" in line 3 are numbers: --null n/a), b empty; --types and --null override this`,
		},
		"years":      {"city,2019,2020\nBonn,3,4\n", "CSV with ','; 3 columns: city text, 2019 number, 2020 number; line 1 is used as the header, though it has numbers: --header names the columns"},
		"units":      {"day,rain\n,mm\nMo,4\n", "CSV with ','; 2 columns: day text, rain number; line 2 has units or types and is skipped"},
		"one column": {"a\nx\n", "CSV; 1 column: a text; line 1 is used as the header; with --header NAME it is a record"},
		"nothing":    {"", "CSV"},
		"aligned":    {"PID   USER\n  1   root\n", "CSV; 1 column: \"PID   USER\" text (\"  1   root\" in line 2 keeps its spaces); the fields seem to be aligned with spaces, and are read as one: --delimiter aligned separates them"},
		"of R":       {"\"a\" \"b\"\n\"x\" \"y\"\n", "CSV; 1 column: \"\\\"a\\\" \\\"b\\\"\" text; the fields seem to be separated by spaces, and are read as one: --delimiter ' ' separates them"},
		"short rows": {"a,b,c,d\nx,y,z,w\nx,y,z\nx,y,z\n", "CSV with ','; 4 columns: a text, b text, c text, d text; line 1 is used as the header: --header names the columns if it is a record, 2 rows without the last fields, the first in line 3"},
		"wide":       {wide, ""},
	} {
		t.Run(name, func(t *testing.T) {
			_, found, err := readTable(c.text, Options{})
			require.NoError(t, err)
			require.NotContains(t, found, "\n")
			require.Less(t, len(found), 500)
			if c.want != "" {
				require.Equal(t, c.want, found)
			}
		})
	}
}

// TestTypesAvoidASecondPass: if the user names the types, one pass is enough, so a stream without an end can be read.
func TestTypesAvoidASecondPass(t *testing.T) {
	for name, c := range map[string]struct {
		o    Options
		want int
	}{
		"nothing":       {Options{}, 1},
		"text":          {Options{Text: true}, 0},
		"some types":    {Options{Types: map[string]Type{"a": Text}}, 1},
		"types for all": {Options{Types: map[string]Type{"a": Text, "b": Number}}, 0},
	} {
		t.Run(name, func(t *testing.T) {
			s := &textSource{text: "a,b\n1,2\n"}
			c.o.Format = CSV
			r, err := Open(s, c.o)
			require.NoError(t, err)
			_, err = r.Next()
			require.NoError(t, err)
			require.Equal(t, c.want, s.previews)
		})
	}
}

// TestFileThatGrows: values that are appended to the file between the two passes may not fit the types of the first
// pass.
func TestFileThatGrows(t *testing.T) {
	r, err := Open(&textSource{text: "n\n1\n", later: "n\n1\n2\nx\n"}, Options{Format: CSV})
	require.NoError(t, err)
	for _, want := range []string{`{"n":1}`, `{"n":2}`} {
		rec, err := r.Next()
		require.NoError(t, err)
		require.Equal(t, want, string(rec.Value))
	}
	_, err = r.Next()
	require.EqualError(t, err, `record 3: line 4: field "n": "x" is not a number; did the file change while it was read?`)
}

func requireJSON(t *testing.T, value string) {
	t.Helper()
	require.True(t, json.Valid([]byte(value)), "%q", value)
}
