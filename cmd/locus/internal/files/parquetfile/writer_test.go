package parquetfile

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func open(file []byte, o Options) (*Reader, error) {
	return Open(io.NewSectionReader(bytes.NewReader(file), 0, int64(len(file))), o)
}

// read returns the rows of a file as JSON, up to the first error.
func read(file []byte, o Options) (rows []string, _ error) {
	r, err := open(file, o)
	if err != nil {
		return nil, err
	}
	defer r.Close()
	for {
		row, err := r.Next()
		if err == io.EOF { // an error that wraps io.EOF is not the end
			return rows, nil
		}
		if err != nil {
			return rows, err
		}
		rows = append(rows, string(row.Value))
	}
}

// records gives the values the keys k0, k1 and so on.
func records(values ...string) (rows []Row) {
	for i, v := range values {
		rows = append(rows, Row{Key: fmt.Append(nil, "k", i), Value: []byte(v)})
	}
	return rows
}

// write returns the export of some records, and checks that it gives them back.
func write(t testing.TB, rows []Row) []byte {
	t.Helper()
	w, err := NewWriter(t.TempDir())
	require.NoError(t, err)
	defer w.Close()
	for _, r := range rows {
		require.NoError(t, w.Add(r))
	}
	var file bytes.Buffer
	require.NoError(t, w.Finish(t.Context(), &file, "1.00000"))

	r, err := open(file.Bytes(), Options{})
	require.NoError(t, err)
	defer r.Close()
	require.True(t, r.Exported())
	for _, want := range rows {
		got, err := r.NextExported()
		require.NoError(t, err)
		require.Equal(t, string(want.Key), string(got.Key))
		require.Equal(t, string(want.Value), string(got.Value))
		require.True(t, want.Expires.Equal(got.Expires), got.Expires)
	}
	_, err = r.NextExported()
	require.Equal(t, io.EOF, err)
	return file.Bytes()
}

func TestTypesFollowFromAllValues(t *testing.T) {
	for _, c := range []struct{ values, want, read string }{
		{`1 -9223372036854775808 9223372036854775807 null`, "INT(64,true)", ""},
		{`1 18446744073709551615 -99999999999999999999999999999999999999`, "DECIMAL(38,0)", ""},
		{`1 100000000000000000000000000000000000001`, "JSON", ""},
		{`1.50 -0.05 1234567890123456.00`, "DECIMAL(18,2)", ""},
		{`1.50 -12345678901234567.01`, "DECIMAL(38,2)", ""},
		{`1 1.5 0.30000000000000004 1e+300 5e-324`, "DOUBLE", ""},
		{`0.10000000000000001 2.50 1E2`, "DOUBLE", `0.1 2.5 100`},
		{`0.5 9007199254740993`, "DECIMAL(18,1)", `0.5 9007199254740993.0`},
		{`1e3 9007199254740993`, "JSON", ""},
		{`1e999`, "JSON", ""},
		{`1e-999`, "JSON", ""},
		{`1.5 "NaN" "-Infinity" "Infinity"`, "DOUBLE", ""},
		{`"NaN" "é\n" ""`, "STRING", ""},
		{`null`, "STRING", ""},
		{`true false`, "BOOLEAN", ""},
		{`1 "1" true [1] {"a":1}`, "JSON", ""},
		{`{"a":1} [1]`, "JSON", ""},
		{`{}`, "JSON", ""},
		{`1 "\ud83d\ude00\\ud800\uDC00"`, "JSON", `1 "\ud83d\ude00\\ud800\ufffd"`},
		{`{"a":1,"A":2}`, "JSON", ""},
		{`{"b":{"c":[1]},"a":null} null {"b":null,"a":"x"}`, "group", ""},
		{`[] null [[1,null],[],null] [[2]]`, "LIST", ""},
	} {
		var values, want []string
		for v := range strings.FieldsSeq(c.values) {
			values = append(values, `{"v":`+v+`}`)
		}
		for i, v := range strings.Fields(c.values) {
			if c.read == "" {
				want = append(want, fmt.Sprintf(`{"_key":"k%d","v":%s,"_value":null}`, i, v))
			} else if changed := strings.Fields(c.read)[i]; changed == v {
				want = append(want, fmt.Sprintf(`{"_key":"k%d","v":%s,"_value":null}`, i, v))
			} else {
				want = append(want, fmt.Sprintf(`{"_key":"k%d","v":%s,"_value":%q}`, i, changed, values[i]))
			}
		}
		file := write(t, records(values...))
		r, err := open(file, Options{})
		require.NoError(t, err)
		require.Equal(t, c.want, r.file.Root().Column("v").Type().String(), c.values)
		got, err := read(file, Options{})
		require.NoError(t, err)
		require.Equal(t, want, got)
	}
}

func TestOriginalValueIsKeptOnlyIfNeeded(t *testing.T) {
	rows := records(`{"a":1,"c":3}`, `{"a":1,"b":2,"c":3}`, `{}`, `{"c":3,"a":1}`, `{"a": 1}`, `{"a":null}`, `{"a":1,"a":2}`, `[1]`, `{"a":`, ``, `{"_KEY":true}`)
	rows[0].Expires = time.UnixMilli(1767225600001)
	got, err := read(write(t, rows), Options{})
	require.NoError(t, err)
	row := func(n int, fields, value string) string {
		return fmt.Sprintf(`{"__key":"k%d","_KEY":null,%s,"_value":%s,"_expires":null}`, n, fields, value)
	}
	const none = `"a":null,"b":null,"c":null`
	require.Equal(t, []string{
		`{"__key":"k0","_KEY":null,"a":1,"b":null,"c":3,"_value":null,"_expires":"2026-01-01T00:00:00.001Z"}`,
		row(1, `"a":1,"b":2,"c":3`, `null`),
		row(2, none, `null`),
		row(3, `"a":1,"b":null,"c":3`, `"{\"c\":3,\"a\":1}"`),
		row(4, `"a":1,"b":null,"c":null`, `"{\"a\": 1}"`),
		row(5, none, `"{\"a\":null}"`),
		row(6, `"a":1,"b":null,"c":null`, `"{\"a\":1,\"a\":2}"`),
		row(7, none, `"[1]"`),
		row(8, none, `"{\"a\":"`),
		row(9, none, `""`),
		`{"__key":"k10","_KEY":true,` + none + `,"_value":null,"_expires":null}`,
	}, got)
}

func TestUnusualRecordsComeBack(t *testing.T) {
	write(t, nil)
	write(t, []Row{{Key: []byte("\xff\x00"), Value: []byte("{\"a\":\"\xff\"}")}, {Key: []byte("b"), Value: []byte(`{"a":"\ud800\u0041\/"}`)}})
	write(t, records(`{"":1,"a.b":2,"a":{"b":3},"A":4,"1 é,\"":5,"list":{"element":[-0]},"x_tuple":[{"array":[1]}]}`))
	write(t, records(`{"a":`+strings.Repeat("[", 500)+strings.Repeat("]", 500)+`}`))
	// With the digits of its decimals, the first row is too long for a record.
	write(t, records(`{"a":[`+strings.Repeat("1,", 30_000)+`1]}`, `{"a":[0.12345678901234567890123]}`))
}

func TestColumnsAreBounded(t *testing.T) {
	var top, nested []string
	for i := range maxFields + 10 {
		top = append(top, fmt.Sprintf(`{"f%d":1}`, i))
		nested = append(nested, fmt.Sprintf(`{"m":{"f%d":1}}`, i))
	}
	long := []string{`{"l":[{"a":1,"b":1,"c":1,"d":1}` + strings.Repeat(",{}", maxListValues/4) + `]}`}
	for want, values := range map[int][]string{maxFields + 2: top, 3: nested} {
		r, err := open(write(t, records(values...)), Options{})
		require.NoError(t, err)
		require.Len(t, r.columns, want)
	}
	r, err := open(write(t, records(long...)), Options{})
	require.NoError(t, err)
	require.Len(t, r.columns, 3)

	w, err := NewWriter(t.TempDir())
	require.NoError(t, err)
	defer w.Close()
	for _, row := range records(top...) {
		require.NoError(t, w.Add(row))
	}
	require.Contains(t, w.Note(), "some fields of 10 records have no column")
}

// TestLastRecordDecides also has more than one row group.
func TestLastRecordDecides(t *testing.T) {
	values := make([]string, groupRows+1)
	for i := range values {
		values[i] = `{"v":1}`
	}
	values[groupRows] = `{"v":"one"}`
	r, err := open(write(t, records(values...)), Options{})
	require.NoError(t, err)
	require.Equal(t, "JSON", r.file.Root().Column("v").Type().String())
	require.Len(t, r.footer.RowGroups, 2)
}

// nestedValues returns objects of one random type, with nulls and empty lists at every level.
func nestedValues(random *rand.Rand, n int) (values []string) {
	var typeOf func(depth int) func() string
	typeOf = func(depth int) func() string {
		value := func() string { return fmt.Sprint(random.IntN(100)) }
		if choice := random.IntN(5); depth > 0 && choice < 2 {
			a, b := typeOf(depth-1), typeOf(depth-1)
			value = func() string { return `{"b":` + a() + `,"a":` + b() + `}` }
		} else if depth > 0 && choice < 4 {
			element := typeOf(depth - 1)
			value = func() string {
				elements := make([]string, random.IntN(4))
				for i := range elements {
					elements[i] = element()
				}
				return "[" + strings.Join(elements, ",") + "]"
			}
		}
		return func() string {
			if random.IntN(5) == 0 {
				return "null"
			}
			return value()
		}
	}
	v, w := typeOf(5), typeOf(3)
	for range n {
		values = append(values, `{"v":`+v()+`,"w":`+w()+`}`)
	}
	return values
}

// TestNestedValuesNeedNoOriginal checks the shredder against the assembler, whose mistakes _value would hide.
func TestNestedValuesNeedNoOriginal(t *testing.T) {
	for seed := range uint64(30) {
		values := nestedValues(rand.New(rand.NewPCG(seed, 0)), 200)
		got, err := read(write(t, records(values...)), Options{})
		require.NoError(t, err)
		for i, v := range values {
			require.Equal(t, fmt.Sprintf(`{"_key":"k%d",%s,"_value":null}`, i, v[1:len(v)-1]), got[i])
		}
	}
}

func TestInterruptedWriterLeavesNothing(t *testing.T) {
	dir := t.TempDir()
	w, err := NewWriter(dir)
	require.NoError(t, err)
	defer w.Close()
	require.NoError(t, w.Add(records("a")[0]))
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	var file bytes.Buffer
	require.ErrorIs(t, w.Finish(ctx, &file, ""), context.Canceled)
	_, err = open(file.Bytes(), Options{})
	require.ErrorContains(t, err, "truncated")
	left, err := os.ReadDir(dir)
	require.NoError(t, err)
	require.Empty(t, left)
}

func FuzzExport(f *testing.F) {
	f.Add(`{"a":[1.5,{"b":null}]}`, `{"a":[],"c":1e400}`)
	f.Fuzz(func(t *testing.T, a, b string) { write(t, records(a, b)) })
}
