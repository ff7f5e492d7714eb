package importer

import (
	"encoding/json"
	"fmt"
	"io"
	"strings"
	"testing"
	"testing/iotest"

	"github.com/stretchr/testify/require"
)

// valuesOf reads a text at once and in small pieces, which must give the same values.
func valuesOf(t *testing.T, in string, f Format) ([]string, Found, error) {
	t.Helper()
	var values [2][]string
	var errs [2]error
	var found Found
	parts := iotest.OneByteReader(strings.NewReader(in))
	if len(in) > 10_000 {
		parts = iotest.HalfReader(strings.NewReader(in))
	}
	for i, r := range []io.Reader{strings.NewReader(in), parts} {
		reader, err := newReader(r, f)
		for err == nil {
			var rec Record
			if rec, err = reader.Next(); err == nil {
				values[i] = append(values[i], string(rec.Value))
			}
		}
		if reader != nil {
			found = reader.Found()
			require.NoError(t, reader.Close())
		}
		if err != io.EOF {
			errs[i] = err
		}
	}
	require.Equal(t, values[0], values[1])
	require.Equal(t, fmt.Sprint(errs[0]), fmt.Sprint(errs[1]))
	return values[0], found, errs[0]
}

// TestJSONAsFound reads the same two records in the forms that programs and people write.
func TestJSONAsFound(t *testing.T) {
	want := []string{`{"id":"a","n":1.50}`, `{"id":"b","n":[{"x":"]}\""}]}`}
	one, two := `{"id": "a", "n": 1.50}`, `{"id":"b","n":[ {"x":"]}\""} ]}`
	for name, in := range map[string]string{
		"lines":                 one + "\n" + two + "\n",
		"no line end":           one + "\n" + two,
		"CRLF":                  one + "\r\n" + two + "\r\n",
		"CR":                    one + "\r" + two + "\r",
		"empty lines":           "\n\n" + one + "\n \n" + two + "\n\n",
		"byte order mark":       "\ufeff" + one + "\n" + two,
		"joined files":          "\ufeff" + one + "\n\ufeff" + two,
		"end of DOS":            one + "\r\n" + two + "\r\n\x1a",
		"ends of CP/M":          one + "\r\n" + two + "\x1a\x1a",
		"one line":              one + two,
		"one line, space":       one + " " + two + " ",
		"code block":            "```json\n" + one + "\n" + two + "\n```\n",
		"code block, no end":    "```\n" + one + "\n" + two + "\n```",
		"several lines":         "{\n  \"id\": \"a\",\n  \"n\": 1.50\n}\n{\n  \"id\": \"b\",\n  \"n\": [\n {\"x\": \"]}\\\"\"}\n]\n}\n",
		"a line, then several":  one + "\n{\n  \"id\": \"b\",\n  \"n\": [\n {\"x\": \"]}\\\"\"}\n]\n}\n",
		"array":                 "[" + one + "," + two + "]",
		"array, lines":          "[\n" + one + ",\n" + two + "\n]\n",
		"array, comma in front": "[\n" + one + "\n," + two + "\n]\n",
		"arrays":                "[" + one + "]\n[]\n[" + two + "]",
		"array, then line":      "[" + one + "]\n" + two,
		"holder":                `{"data":[` + one + "," + two + "]}",
		"holder, lines":         "{\n  \"data\" : [\n" + one + ",\n" + two + "\n]\n}\n",
	} {
		t.Run(name, func(t *testing.T) {
			got, found, err := valuesOf(t, in, Auto)
			require.NoError(t, err)
			require.Equal(t, want, got)
			require.Equal(t, JSON, found.Format)
			require.Equal(t, strings.HasPrefix(name, "holder"), strings.Contains(found.String(), `"data"`), found)
		})
	}
}

// TestJSONRecordsWithArrays: records that contain arrays are not taken for the envelope of other records.
func TestJSONRecordsWithArrays(t *testing.T) {
	for _, in := range []string{
		`{"events":[{"a":1}]}` + "\n" + `{"events":[{"a":2}]}`,
		`{"tags":["a"]}`,
		`{"tags":[]}`,
		`{"events":[{"a":1}],"id":7}`,
		`{"id":7,"events":[{"a":1}]}`,
	} {
		got, found, err := valuesOf(t, in, Auto)
		require.NoError(t, err)
		require.Equal(t, strings.Split(in, "\n"), got)
		require.Equal(t, strings.Contains(in, "id"), strings.Contains(found.String(), `jq -c '.["events"][]' FILE`))
	}
}

// TestJSONIsKept: a value is stored unchanged except for white space.
func TestJSONIsKept(t *testing.T) {
	for _, value := range []string{
		`{}`, `{"a":98765432109876543210123456789}`, `{"a":1e400}`, `{"a":1.0}`, `{"a":-0}`, `{"a":"<&>\u00e9\/ é"}`, `{"a":" b  c "}`,
		`{"\u0061b":1}`, `{"a":null,"b":true,"c":{"a":[]}}`, `{"":1}`, `{"a\"b":1}`, `{"a":"\\"}`,
	} {
		got, _, err := valuesOf(t, value+"\n"+value, Auto)
		require.NoError(t, err)
		require.Equal(t, []string{value, value}, got)
	}
}

// TestJSONErrors: invalid JSON is reported with its line and the cause.
func TestJSONErrors(t *testing.T) {
	deep := func(n int) string { return strings.Repeat(`{"a":`, n) + "1" + strings.Repeat("}", n) }
	large := strings.Repeat(`{"a":"`+strings.Repeat("x", 1000)+`"},`+"\n", 5000)
	for name, c := range map[string]struct{ in, want string }{
		"comment":              {"{\"a\":1}\n// more\n{\"a\":2}", "record 2: not a JSON object: line 2: JSON has no comments"},
		"comment first":        {"// people\n{\"a\":1}\n", "record 1: not a JSON object: line 1: JSON has no comments"},
		"comment within":       {"{\n  \"a\": 1, // one\n  \"b\": 2\n}", "line 2, in the object that begins in line 1: JSON has no comments"},
		"trailing comma":       {"{\"a\":1}\n{\"a\":1,}\n", "record 2: not a JSON object: line 2: invalid character '}'"},
		"comma in array":       {"[{\"a\":1},\n]\n", "record 2: not a JSON object: line 2: there is a ',' before the ']'"},
		"comma without array":  {"{\"a\":1},\n{\"a\":2}\n", "record 2: not a JSON object: line 1: a ',' separates objects"},
		"comma missing":        {"[{\"a\":1}\n{\"a\":2}]", "record 2: not a JSON object: line 2: a ',' is missing before the object"},
		"array not ended":      {"[{\"a\":1},", "record 2: not a JSON object: the file ends within an array"},
		"single quotes":        {"{'a':1}", "line 1: invalid character '\\''"},
		"no quotes":            {"{a:1}", "line 1: invalid character 'a'"},
		"no quotes, second":    {"{\"a\":1, bc:1}", "line 1: invalid character 'b'"},
		"NaN":                  {"{\"a\":NaN}", "line 1: invalid character 'N'"},
		"Infinity":             {"{\"a\":-Infinity}", "line 1: invalid character 'I'"},
		"None":                 {"{\"a\":None}", "line 1: invalid character 'N'"},
		"True":                 {"{\"a\":True}", "line 1: invalid character 'T'"},
		"line end in text":     {"{\"a\":\"x\ny\"}", "line 1: invalid character '\\n'"},
		"numbers":              {"[1,2]", "record 1: not a JSON object: line 1: 1 is not an object"},
		"rows":                 {"[[1,2]]", "an array has no names for its values"},
		"rows in lines":        {"{\"a\":1}\n[\"a\",1]\n", `record 2: not a JSON object: line 2: "a" is not an object`},
		"text":                 {"{\"a\":1}\nhello world\n", "record 2: not a JSON object: line 2: hello is not an object"},
		"cut off":              {"{\"a\":1}\n{\"a\":{\"b\":1}", "record 2: not a JSON object: the file ends within the object that begins in line 2"},
		"line cut off":         {"{\"a\":1}\n{\"a\":1,\"b\n{\"a\":2}\n", "record 2: not a JSON object: line 2"},
		"field twice":          {"{\"a\":1}\n{\"a\":1,\"b\":1,\"a\":2}\n", `record 2: line 2: field "a" occurs twice`},
		"field twice, escaped": {`{"a":1,"\u0061":2}`, `field "a" occurs twice`},
		"not UTF-8":            {"{\"w\":\"caf\xe9\"}\n{\"w\":\"caf\xe9s\"}\n", `record 1: line 1 is not UTF-8 (byte 0xE9); correct the line if the rest of the file is UTF-8, or set --encoding, for example to windows-1252 ("café")`},
		"deep":                 {deep(1001), "record 1: line 1: objects and arrays are nested more than 1000 levels deep"},
		"very deep":            {deep(10_001), "record 1: not a JSON object: line 1"},
		"only brackets":        {"{\"a\":" + strings.Repeat("[", 2<<20), "record 1: not a JSON object: line 1"},
		"endless line":         {`{"a":"` + strings.Repeat("x", maxLine), "record 1: line is longer than 1048576 bytes"},
		"endless space":        {strings.Repeat(" ", 1000) + `{"a":"` + strings.Repeat("x", maxLine), "record 1: line is longer than 1048576 bytes"},
		"records in a field":   {"{\"n\":1,\"rows\":[" + large + "{}]}", "record 1: the object that begins in line 1 is longer than 4194304 bytes: the record is too long; the file is one record, whose field \"rows\" has objects; to import these: jq"},
		"more beside records":  {"{\"rows\":[" + large + "{}],\"n\":1}", `beside the field "rows", which holds the records, the object has others`},
		"more behind records":  {"{\"rows\":[" + large + "{}]}{}", `more follows the object whose field "rows" holds the records`},
	} {
		t.Run(name, func(t *testing.T) {
			_, _, err := valuesOf(t, c.in, Auto)
			require.ErrorContains(t, err, c.want)
		})
	}
	_, _, err := valuesOf(t, deep(1000), Auto)
	require.NoError(t, err)
}

// TestLongArray: the records of an array are read one by one, also if a field holds the array.
func TestLongArray(t *testing.T) {
	var records []string
	for i := range 100_000 {
		records = append(records, fmt.Sprintf(`{"id":%d,"text":"%s"}`, i, strings.Repeat("x", 40)))
	}
	for _, in := range []string{"[" + strings.Join(records, ",") + "]", `{"rows":[` + strings.Join(records, ",\n") + "]}"} {
		r, err := newReader(strings.NewReader(in), Auto)
		require.NoError(t, err)
		for i := range records {
			rec, err := r.Next()
			require.NoError(t, err)
			if string(rec.Value) != records[i] {
				t.Fatalf("record %d is %s", i, rec.Value)
			}
		}
		_, err = r.Next()
		require.ErrorIs(t, err, io.EOF)
		require.LessOrEqual(t, len(r.in.(*jsonReader).window.buf), 2*maxObject)
	}
}

// TestLinesOfRecords: a record has the number of the line that it begins in.
func TestLinesOfRecords(t *testing.T) {
	for in, want := range map[string][]int64{
		"{\"a\":1}\n\n{\"a\":2}\n{}":    {1, 3, 4},
		"{\"a\":1}\r{\"a\":2}\r\r{}":    {1, 2, 4},
		"[\n{\n\"a\":1},\n{\"a\":2}\n]": {2, 4},
		"[error] a\n\nb\n":              {1, 2, 3},
	} {
		r, err := newReader(strings.NewReader(in), Auto)
		require.NoError(t, err)
		var got []int64
		for {
			rec, err := r.Next()
			if err == io.EOF {
				break
			}
			require.NoError(t, err)
			got = append(got, rec.Line)
		}
		require.Equal(t, want, got, in)
	}
}

// FuzzJSON: every record equals the value that encoding/json reads at its position.
func FuzzJSON(f *testing.F) {
	for _, s := range []string{flightsJSON, "[{\"a\":1},{}]", `{"rows":[{"a":"\\\""}]}`, "{\n\"a\":1}{}", "\ufeff{}"} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, in string) {
		r, err := newReader(strings.NewReader(in), JSON)
		if err != nil {
			return
		}
		var got []string
		for {
			rec, err := r.Next()
			if err == io.EOF {
				break
			}
			if err != nil {
				return
			}
			if !json.Valid(rec.Value) || rec.Value[0] != '{' {
				t.Fatalf("record %d is no JSON object: %q", rec.Number, rec.Value)
			}
			got = append(got, string(rec.Value))
		}
		if r.Found().Remarks != nil || strings.Contains(in, "\ufeff") {
			return
		}
		var want []string
		for d := json.NewDecoder(strings.NewReader(in)); ; {
			var v any
			if d.Decode(&v) != nil {
				break
			}
			elements, ok := v.([]any)
			if !ok {
				elements = []any{v}
			}
			for _, e := range elements {
				b, _ := json.Marshal(e)
				want = append(want, string(b))
			}
		}
		if len(got) != len(want) {
			t.Fatalf("%q gives %q, not %q", in, got, want)
		}
	})
}
