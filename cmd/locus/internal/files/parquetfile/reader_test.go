package parquetfile

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"errors"
	"io"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/parquet-go/parquet-go"
	"github.com/parquet-go/parquet-go/compress"
	"github.com/parquet-go/parquet-go/deprecated"
	"github.com/parquet-go/parquet-go/encoding/thrift"
	"github.com/parquet-go/parquet-go/format"
	"github.com/stretchr/testify/require"
)

// fileOf returns a file whose only top-level column, v, has one leaf with the values.
func fileOf(t testing.TB, n parquet.Node, values []parquet.Value, options ...parquet.WriterOption) []byte {
	t.Helper()
	var rows []parquet.Row
	for _, v := range values {
		if v.RepetitionLevel() == 0 {
			rows = append(rows, nil)
		}
		rows[len(rows)-1] = append(rows[len(rows)-1], v.Level(v.RepetitionLevel(), v.DefinitionLevel(), 0))
	}
	var file bytes.Buffer
	w := parquet.NewWriter(&file, append(options, parquet.NewSchema("t", parquet.Group{"v": n}))...)
	_, err := w.WriteRows(rows)
	require.NoError(t, err)
	require.NoError(t, w.Close())
	return file.Bytes()
}

// withFooter returns a file whose metadata is changed.
func withFooter(t *testing.T, file []byte, change func(*format.FileMetaData)) []byte {
	t.Helper()
	f, err := parquet.OpenFile(bytes.NewReader(file), int64(len(file)))
	require.NoError(t, err)
	change(f.Metadata())
	footer, err := thrift.Marshal(new(thrift.CompactProtocol), f.Metadata())
	require.NoError(t, err)
	return replaceFooter(file, footer)
}

func replaceFooter(file, footer []byte) []byte {
	end := len(file) - trailerSize
	end -= int(binary.LittleEndian.Uint32(file[end:]))
	return fileWith(file[:end], footer)
}

func TestScalars(t *testing.T) {
	fixed := func(s string) parquet.Value { return parquet.FixedLenByteArrayValue([]byte(s)) }
	text := func(s string) parquet.Value { return parquet.ByteArrayValue([]byte(s)) }
	i32 := parquet.Int32Value
	i64 := parquet.Int64Value
	double := parquet.Leaf(parquet.DoubleType)
	for _, c := range []struct {
		node  parquet.Node
		value parquet.Value
		want  string
	}{
		{parquet.Int(8), i32(-128), `-128`},
		{parquet.Uint(32), i32(-1), `4294967295`},
		{parquet.Uint(64), i64(-1), `18446744073709551615`},
		{parquet.Decimal(3, 9, parquet.Int32Type), i32(-50), `-0.050`},
		{parquet.Decimal(2, 18, parquet.Int64Type), i64(1000), `10.00`},
		{parquet.Decimal(1, 4, parquet.ByteArrayType), text("\xff\x00"), `-25.6`},
		{parquet.Leaf(parquet.FloatType), parquet.FloatValue(0.1), `0.1`},
		{double, parquet.DoubleValue(1 << 63), `9.223372036854776e+18`},
		{double, parquet.DoubleValue(math.NaN()), `"NaN"`},
		{double, parquet.DoubleValue(math.Inf(-1)), `"-Infinity"`},
		{parquet.Date(), i32(-1), `"1969-12-31"`},
		{parquet.TimeAdjusted(parquet.Millisecond, false), i32(3_723_040), `"01:02:03.040"`},
		{parquet.Time(parquet.Nanosecond), i64(1), `"00:00:00.000000001Z"`},
		{parquet.Timestamp(parquet.Millisecond), i64(-1), `"1969-12-31T23:59:59.999Z"`},
		{parquet.TimestampAdjusted(parquet.Microsecond, false), i64(0), `"1970-01-01T00:00:00.000000"`},
		{parquet.Leaf(parquet.Int96Type), parquet.Int96Value(deprecated.Int96{5, 1, 2440589}), `"1970-01-02T00:00:04.294967301"`},
		{parquet.UUID(), fixed("0123456789abcdef"), `"30313233-3435-3637-3839-616263646566"`},
		{parquet.IntervalNode(), fixed("\x0e\x00\x00\x00\x02\x00\x00\x00\xe9\x03\x00\x00"), `"P14M2DT1.001S"`},
		{parquet.Enum(), text("a\"\n"), `"a\"\n"`},
		{parquet.JSON(), text(`{ "a": [1.0] }`), `{"a":[1.0]}`},
		{parquet.Leaf(parquet.ByteArrayType), text("\xff"), `"/w=="`},
	} {
		got, err := read(fileOf(t, c.node, []parquet.Value{c.value}), Options{})
		require.NoError(t, err, c.want)
		require.Equal(t, []string{`{"v":` + c.want + `}`}, got)
	}

	halves := fileOf(t, parquet.Leaf(parquet.FixedLenByteArrayType(2)), []parquet.Value{fixed("\x00\xbe"), fixed("\x00\x02"), fixed("\x00\x7c")})
	got, err := read(withFooter(t, halves, func(m *format.FileMetaData) { m.Schema[1].LogicalType.Value = new(format.Float16Type) }), Options{})
	require.NoError(t, err)
	require.Equal(t, []string{`{"v":-1.5}`, `{"v":0.000030517578}`, `{"v":"Infinity"}`}, got)

	_, err = read(fileOf(t, parquet.String(), []parquet.Value{text("\xff")}), Options{})
	require.EqualError(t, err, `column "v": the text is not valid UTF-8`)
	_, err = read(fileOf(t, parquet.JSON(), []parquet.Value{text("{")}), Options{})
	require.ErrorContains(t, err, `column "v": the text is not valid JSON`)
}

func TestTextAndPartitions(t *testing.T) {
	o := Options{Text: []string{"v", "n"}, Partition: []Constant{{"v", "1"}, {"m", "2"}, {"n", "3"}}}
	for _, v := range []parquet.Value{parquet.ByteArrayValue([]byte("12")), parquet.Int32Value(12)} {
		n := map[parquet.Kind]parquet.Type{parquet.ByteArray: parquet.ByteArrayType, parquet.Int32: parquet.Int32Type}[v.Kind()]
		got, err := read(fileOf(t, parquet.Leaf(n), []parquet.Value{v}), o)
		require.NoError(t, err)
		require.Equal(t, []string{`{"v":"12","m":2,"n":"3"}`}, got)
	}
}

// TestOlderLists reads the forms of lists that have no group around the element.
func TestOlderLists(t *testing.T) {
	values := []parquet.Value{parquet.Int32Value(1).Level(0, 1, 0), parquet.Int32Value(2).Level(1, 1, 0), parquet.NullValue()}
	repeated := parquet.Repeated(parquet.Int(32))
	for _, c := range []struct {
		node parquet.Node
		want string
	}{
		{repeated, `[1,2]`},
		{parquet.Group{"element": repeated}, `[1,2]`},
		{parquet.Group{"array": parquet.Repeated(parquet.Group{"x": parquet.Int(32)})}, `[{"x":1},{"x":2}]`},
		{parquet.Group{"bag": parquet.Repeated(parquet.Group{"x": parquet.Int(32)})}, `[1,2]`},
	} {
		got, err := read(withFooter(t, fileOf(t, c.node, values), func(m *format.FileMetaData) {
			if !c.node.Leaf() {
				m.Schema[1].LogicalType.Value = new(format.ListType)
			}
		}), Options{})
		require.NoError(t, err)
		require.Equal(t, []string{`{"v":` + c.want + `}`, `{"v":[]}`}, got)
	}
}

func TestTooLongRow(t *testing.T) {
	values := slices.Repeat([]parquet.Value{parquet.Int64Value(math.MaxInt64).Level(1, 1, 0)}, 30_000)
	values[0] = values[0].Level(0, 1, 0)
	_, err := read(fileOf(t, parquet.Repeated(parquet.Int(64)), values), Options{})
	require.ErrorIs(t, err, errTooLong)
}

func TestRefusedFiles(t *testing.T) {
	file := fileOf(t, parquet.Int(32), []parquet.Value{parquet.Int32Value(1), parquet.Int32Value(2)})
	for n := range len(file) {
		_, err := read(file[:n], Options{})
		require.ErrorContains(t, err, "the Parquet file is truncated")
	}
	changed := func(change func(*format.FileMetaData, *format.ColumnMetaData)) []byte {
		return withFooter(t, file, func(m *format.FileMetaData) { change(m, &m.RowGroups[0].Columns[0].MetaData) })
	}
	for want, file := range map[string][]byte{
		"not a Parquet file":       []byte("a,b\n1,2\n"),
		"encrypted":                []byte("PARE"),
		"longer than the file":     []byte("PAR1\xff\x00\x00\x00PAR1"),
		"footer can't be decoded":  replaceFooter(file, []byte("\x29\xfc\xff\xff\xff\xff\x07")), // a schema of 2^31 nodes
		"compressed with LZO":      changed(func(_ *format.FileMetaData, c *format.ColumnMetaData) { c.Codec = format.LZO }),
		"outside the file":         changed(func(_ *format.FileMetaData, c *format.ColumnMetaData) { c.DataPageOffset = 1 << 20 }),
		"2 values instead of 3":    changed(func(_ *format.FileMetaData, c *format.ColumnMetaData) { c.NumValues++ }),
		"have 2 of its 3 rows":     changed(func(m *format.FileMetaData, _ *format.ColumnMetaData) { m.NumRows++ }),
		"fewer values than":        changed(func(m *format.FileMetaData, _ *format.ColumnMetaData) { m.RowGroups[0].NumRows++ }),
		"more values than":         changed(func(m *format.FileMetaData, _ *format.ColumnMetaData) { m.NumRows, m.RowGroups[0].NumRows = 1, 1 }),
		"VARIANT, which is not su": fileOf(t, parquet.Variant(), nil),
	} {
		_, err := read(file, Options{})
		require.ErrorContains(t, err, want)
	}
}

// TestChangedExports: some programs keep the metadata of a file whose columns or values they change.
func TestChangedExports(t *testing.T) {
	file := write(t, records(`{"a":1}`))
	r, err := open(withFooter(t, file, func(m *format.FileMetaData) { m.Schema[1].Name = "id" }), Options{})
	require.NoError(t, err)
	require.False(t, r.Exported())

	w, err := NewWriter(t.TempDir())
	require.NoError(t, err)
	defer w.Close()
	require.NoError(t, w.Add(Row{Value: []byte("no JSON")}))
	var keyless bytes.Buffer
	require.NoError(t, w.Finish(t.Context(), &keyless, ""))
	r, err = open(keyless.Bytes(), Options{})
	require.NoError(t, err)
	defer r.Close()
	_, err = r.NextExported()
	require.EqualError(t, err, `column "_key" has no key`)
}

// damage changes each byte of a file in turn. Reading must end, with an error or with the right number of valid rows.
// It returns the numbers of the bytes whose change gave other rows.
func damage(t *testing.T, file []byte) (unnoticed []int) {
	t.Helper()
	want, err := read(file, Options{})
	require.NoError(t, err)
	for i := range file {
		for _, mask := range []byte{0x02, 0xff} {
			file[i] ^= mask
			got, err := read(file, Options{})
			file[i] ^= mask
			require.False(t, errors.Is(err, io.EOF), "byte %d: %v", i, err)
			if err != nil {
				continue
			}
			require.Len(t, got, len(want), "byte %d", i)
			for _, row := range got {
				require.True(t, json.Valid([]byte(row)), "byte %d: %s", i, row)
			}
			if !slices.Equal(want, got) {
				unnoticed = append(unnoticed, i)
			}
		}
	}
	return unnoticed
}

// TestDamagedPages: the decompressor of the library exhausts the memory on a damaged page of LZ4.
func TestDamagedPages(t *testing.T) {
	values := slices.Repeat([]parquet.Value{parquet.ByteArrayValue([]byte("abcabcabc")).Level(0, 1, 0), parquet.NullValue()}, 20)
	for _, codec := range []compress.Codec{&parquet.Uncompressed, &parquet.Snappy, &parquet.Zstd, &parquet.Lz4Raw} {
		file := fileOf(t, parquet.Optional(parquet.String()), values, parquet.Compression(codec))
		_, header, err := readPageHeader(bytes.NewReader(file), int64(len(magic)), int64(len(file)))
		require.NoError(t, err)
		footer := len(replaceFooter(file, nil)) - trailerSize
		for _, at := range damage(t, file) { // the checksum of a page does not cover its header
			require.True(t, at < len(magic)+header || at >= footer, "%s: byte %d", codec, at)
		}
	}
}

func FuzzReader(f *testing.F) {
	f.Add(write(f, records(`{"a":[1.5,null],"b":{"c":"d"}}`, `e`)))
	f.Fuzz(func(t *testing.T, file []byte) {
		rows, _ := read(file, Options{})
		for _, row := range rows {
			require.Equal(t, byte('{'), row[0])
		}
	})
}

func TestPartitions(t *testing.T) {
	paths := []string{"t/y=2020/m=01/s=a%2Fb+c/ok=true/x=1.parquet", "y=0/y=NULL/m=11/s=NULL/ok=" + hiveNull + "/p", "s=100%/p", "p"}
	require.Equal(t, map[string][]Constant{
		paths[0]: {{"y", `2020`}, {"m", `"01"`}, {"s", `"a/b+c"`}, {"ok", `true`}},
		paths[1]: {{"y", `null`}, {"m", `"11"`}, {"s", `"NULL"`}, {"ok", `null`}},
		paths[2]: {{"s", `"100%"`}},
		paths[3]: nil,
	}, Partitions(paths))
}

func TestFiles(t *testing.T) {
	list := func(names ...string) (string, error) {
		dir := t.TempDir()
		for _, name := range names {
			text := map[bool]string{true: magic}[strings.HasSuffix(name, "_0")]
			require.NoError(t, os.MkdirAll(filepath.Dir(filepath.Join(dir, name)), 0o700))
			require.NoError(t, os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600))
		}
		files, err := Files(dir)
		return strings.ReplaceAll(filepath.ToSlash(strings.Join(files, " ")), filepath.ToSlash(dir), ""), err
	}
	got, err := list("y=2/000_0", "y=1/a.parquet", "y=1/.a.parquet.crc", "_SUCCESS", "_temporary/b.parquet", "_id=1/c.parquet")
	require.NoError(t, err)
	require.Equal(t, "/_id=1/c.parquet /y=1/a.parquet /y=2/000_0", got)
	_, err = list("_SUCCESS")
	require.ErrorContains(t, err, "has no Parquet files")
	_, err = list("a.parquet", "b.csv")
	require.ErrorContains(t, err, "b.csv in it is not a Parquet file")
	_, err = list("a.parquet", "_delta_log/0.json")
	require.ErrorContains(t, err, "deleted rows")
}
