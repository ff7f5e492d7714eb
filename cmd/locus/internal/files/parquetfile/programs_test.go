package parquetfile

import (
	"bytes"
	"encoding/binary"
	"math"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/parquet-go/parquet-go"
	"github.com/parquet-go/parquet-go/compress"
	"github.com/parquet-go/parquet-go/deprecated"
	"github.com/parquet-go/parquet-go/encoding/thrift"
	"github.com/parquet-go/parquet-go/format"
	"github.com/stretchr/testify/require"
)

// fixture returns a file that another program has written. testdata/make.py says how.
func fixture(t *testing.T, name string) []byte {
	t.Helper()
	file, err := os.ReadFile(filepath.Join("testdata", name+".parquet"))
	require.NoError(t, err)
	return file
}

func mustRead(t *testing.T, file []byte, o Options) []string {
	t.Helper()
	rows, err := read(file, o)
	require.NoError(t, err)
	return rows
}

func remarksOf(t *testing.T, file []byte) []string {
	t.Helper()
	r, err := open(file, Options{})
	require.NoError(t, err)
	defer r.Close()
	return r.Remarks()
}

// storedAs is a codec with the name of any other, which stores pages as a function says.
type storedAs struct {
	compress.Codec
	name  format.CompressionCodec
	store func(page []byte) []byte
}

func (s storedAs) CompressionCodec() format.CompressionCodec { return s.name }
func (s storedAs) Encode(_, page []byte) ([]byte, error)     { return s.store(page), nil }

// TestEmptyPages: Spark stores no bytes for a page of version 2 in which all values are null, although an empty text
// compresses to some. The file was called corrupt.
func TestEmptyPages(t *testing.T) {
	nulls := []parquet.Value{parquet.NullValue(), parquet.NullValue()}
	for _, name := range []format.CompressionCodec{format.Snappy, format.Gzip, format.Zstd, format.Brotli, format.Lz4Raw, format.Lz4} {
		file := fileOf(t, parquet.Optional(parquet.Leaf(parquet.FloatType)), nulls, parquet.Compression(&parquet.Uncompressed))
		file = withFooter(t, file, func(m *format.FileMetaData) { m.RowGroups[0].Columns[0].MetaData.Codec = name })
		h, n, err := readPageHeader(bytes.NewReader(file), int64(len(magic)), int64(len(file)))
		require.NoError(t, err)
		h.DataPageHeaderV2.V.IsCompressed.V = true
		header, err := thrift.Marshal(new(thrift.CompactProtocol), h)
		require.NoError(t, err)
		require.Len(t, header, n)
		copy(file[len(magic):], header)
		require.Equal(t, []string{`{"v":null}`, `{"v":null}`}, mustRead(t, file, Options{}), name)
	}
}

// TestHadoopLZ4: Spark and Hive write blocks that begin with their length, and have one or more compressed pieces.
func TestHadoopLZ4(t *testing.T) {
	block := func(pieces ...[]byte) []byte {
		out := binary.BigEndian.AppendUint32(nil, uint32(len(slices.Concat(pieces...))))
		for _, piece := range pieces {
			packed, err := parquet.Lz4Raw.Encode(nil, piece)
			require.NoError(t, err)
			out = append(binary.BigEndian.AppendUint32(out, uint32(len(packed))), packed...)
		}
		return out
	}
	codec := storedAs{name: format.Lz4, store: func(page []byte) []byte {
		return append(block(page[:50], page[50:100]), block(page[100:])...)
	}}
	file := fileOf(t, parquet.Int(64), slices.Repeat([]parquet.Value{parquet.Int64Value(7)}, 20), parquet.Compression(codec), parquet.DataPageVersion(1))
	require.Equal(t, slices.Repeat([]string{`{"v":7}`}, 20), mustRead(t, file, Options{}))
	damage(t, file)
}

// TestMixedCodecs: a program that appends row groups to a file may compress them in another way.
func TestMixedCodecs(t *testing.T) {
	codecs := []compress.Codec{&parquet.Snappy, &parquet.Zstd}
	pages := 0
	codec := storedAs{name: format.Snappy, store: func(page []byte) []byte {
		packed, err := codecs[pages].Encode(nil, page)
		require.NoError(t, err)
		pages++
		return packed
	}}
	values := []parquet.Value{parquet.Int64Value(1), parquet.Int64Value(2)}
	file := fileOf(t, parquet.Int(64), values, parquet.Compression(codec), parquet.DataPageVersion(1), parquet.MaxRowsPerRowGroup(1))
	file = withFooter(t, file, func(m *format.FileMetaData) { m.RowGroups[1].Columns[0].MetaData.Codec = format.Zstd })
	require.Equal(t, []string{`{"v":1}`, `{"v":2}`}, mustRead(t, file, Options{}))
}

// TestEntryWithoutValue: the format allows an entry of the metadata that has only a key, but the library does not.
func TestEntryWithoutValue(t *testing.T) {
	file := fileOf(t, parquet.Int(32), []parquet.Value{parquet.Int32Value(1)}, parquet.KeyValueMetadata("flag", ""))
	footer := file[len(replaceFooter(file, nil))-trailerSize : len(file)-trailerSize]
	const emptyValue = "flag\x18\x00"
	require.Contains(t, string(footer), emptyValue)
	file = replaceFooter(file, bytes.Replace(footer, []byte(emptyValue), []byte("flag"), 1))
	require.Equal(t, []string{`{"v":1}`}, mustRead(t, file, Options{}))
}

// TestLatestTimestamp: Spark counts microseconds from the Julian epoch in 64 bits, which overflow for its last dates.
func TestLatestTimestamp(t *testing.T) {
	const microsPerDay = secondsPerDay * 1_000_000
	micros := int64(math.MaxInt64)
	micros += 2440588 * microsPerDay
	nanos := micros % microsPerDay * 1000
	v := parquet.Int96Value(deprecated.Int96{uint32(nanos), uint32(nanos >> 32), uint32(micros / microsPerDay)})
	file := fileOf(t, parquet.Leaf(parquet.Int96Type), []parquet.Value{v})
	require.Equal(t, []string{`{"v":"294247-01-10T04:00:54.775807000"}`}, mustRead(t, file, Options{}))
}

// TestPandasIndex: pandas stores an index of evenly spaced integers only in the metadata, and its values were lost.
func TestPandasIndex(t *testing.T) {
	want := []string{`{"city":"Ulm","order_id":100}`, `{"city":null,"order_id":98}`, `{"city":"","order_id":96}`}
	for _, name := range []string{"pandas-index", "fastparquet-lz4"} {
		require.Equal(t, want, mustRead(t, fixture(t, name), Options{}), name)
		require.Equal(t, []string{`column "order_id" is the index of pandas, from 100 in steps of -2`}, remarksOf(t, fixture(t, name)))
	}
	file := fixture(t, "pandas-index")
	o := Options{Text: []string{"order_id"}, Partition: []Constant{{"order_id", "1"}, {"year", "2020"}}}
	require.Equal(t, `{"city":"Ulm","order_id":"100","year":2020}`, mustRead(t, file, o)[0])

	const advice = ": write the file with to_parquet(index=True)"
	part := fixture(t, "pandas-part")
	require.Equal(t, []string{`{"city":null}`, `{"city":""}`}, mustRead(t, part, Options{}))
	require.Equal(t, []string{`the index "order_id" of pandas is not imported, because it describes 3 rows and the file has 2` + advice}, remarksOf(t, part))

	file = withFooter(t, file, func(m *format.FileMetaData) { m.Schema[1].Name = "order_id" })
	require.Equal(t, `{"order_id":"Ulm"}`, mustRead(t, file, Options{})[0])
	require.Equal(t, []string{`the index "order_id" of pandas is not imported, because a column has its name` + advice}, remarksOf(t, file))
}

// TestUnits: Parquet has no type for durations and periods, so only the schema of Arrow says what their numbers mean.
func TestUnits(t *testing.T) {
	file := fixture(t, "pandas-units")
	require.Equal(t, []string{`{"s":90,"ms":90000,"month":600}`}, mustRead(t, file, Options{}))
	require.Equal(t, []string{
		`column "s" has durations in seconds`, `column "ms" has durations in milliseconds`,
		`column "month" counts periods of the frequency "M" since 1970 (astype(str) in pandas writes them as strings)`,
	}, remarksOf(t, file))

	file = fixture(t, "polars-units")
	require.Equal(t, []string{`{"race":{"laps":[90000000]}}`}, mustRead(t, file, Options{}))
	require.Equal(t, []string{`column "race.laps" has durations in microseconds`}, remarksOf(t, file))
	damage(t, file)
}

// TestNoBoundsWithNaN: the bounds of a column leave out NaN, so programs that trust them filter its rows wrongly.
func TestNoBoundsWithNaN(t *testing.T) {
	file := write(t, records(`{"a":1.5,"b":1.5,"c":[{"d":1.5}]}`, `{"a":"NaN","b":1e9,"c":[{"d":"NaN"}]}`))
	f, err := parquet.OpenFile(bytes.NewReader(file), int64(len(file)))
	require.NoError(t, err)
	for column, bounded := range map[int]bool{1: false, 2: true, 3: false} {
		c := f.Metadata().RowGroups[0].Columns[column]
		s := c.MetaData.Statistics
		require.Equal(t, bounded, len(slices.Concat(s.Min, s.Max, s.MinValue, s.MaxValue)) > 0, c.MetaData.PathInSchema)
		require.Zero(t, c.ColumnIndexOffset, c.MetaData.PathInSchema)
	}
}

// TestLakeTables: the files of these tables include deleted rows, however the user names them.
func TestLakeTables(t *testing.T) {
	for marker, kind := range map[string]string{
		"_delta_log/0.json": "Delta Lake", ".hoodie/hoodie.properties": "Hudi",
		"metadata/v1.metadata.json": "Iceberg", "metadata/00001-a.metadata.json.gz": "Iceberg", "metadata/notes.json": "",
	} {
		dir := t.TempDir()
		table, link := filepath.Join(dir, "t[1]"), filepath.Join(dir, "link")
		file := filepath.Join(table, "data", "y=1", "a.parquet")
		for _, name := range []string{file, filepath.Join(table, marker)} {
			require.NoError(t, os.MkdirAll(filepath.Dir(name), 0o700))
			require.NoError(t, os.WriteFile(name, nil, 0o600))
		}
		require.NoError(t, os.Symlink(file, link))
		t.Chdir(filepath.Dir(file))
		for _, name := range []string{file, "a.parquet", link} {
			if kind == "" {
				require.NoError(t, CheckNotInTable(name))
			} else {
				require.ErrorContains(t, CheckNotInTable(name), "a table of "+kind+", whose Parquet files include deleted rows", name)
			}
		}
		_, err := Files(table)
		if kind != "" {
			require.ErrorContains(t, err, "a table of "+kind)
		}
	}
}
