//go:build integration

package parquetfile

import (
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/internal/testutil/testflag"
)

// duckdb runs statements in a directory, and returns the lines of their results.
func duckdb(t *testing.T, dir, sql string) []string {
	t.Helper()
	testflag.Program(t, "duckdb")
	c := exec.CommandContext(t.Context(), "duckdb", "-init", os.DevNull, "-batch", "-bail", "-list", "-noheader")
	var errs strings.Builder
	c.Dir = dir
	c.Stdin = strings.NewReader(sql)
	c.Stderr = &errs
	out, err := c.Output()
	require.NoError(t, err, errs.String())
	return strings.FieldsFunc(string(out), func(c rune) bool { return c == '\n' })
}

func contents(t *testing.T, dir, name string) []byte {
	t.Helper()
	file, err := os.ReadFile(filepath.Join(dir, name))
	require.NoError(t, err)
	return file
}

func TestDuckDBTypes(t *testing.T) {
	var columns, values, nulls []string
	for i, c := range [][2]string{
		{`true`, `true`},
		{`(-128)::tinyint`, `-128`},
		{`(-32768)::smallint`, `-32768`},
		{`(-2147483648)::int`, `-2147483648`},
		{`(-9223372036854775808)::bigint`, `-9223372036854775808`},
		{`255::utinyint`, `255`},
		{`65535::usmallint`, `65535`},
		{`4294967295::uinteger`, `4294967295`},
		{`18446744073709551615::ubigint`, `18446744073709551615`},
		{`123456789012::hugeint`, `123456789012`},
		{`170141183460469231731687303715884105727::hugeint`, `1.7014118346046923e+38`}, // DuckDB writes a double
		{`-0.5::decimal(4,2)`, `-0.50`},
		{`123456789012345.678::decimal(18,3)`, `123456789012345.678`},
		{`'-1234567890123456789012345678.0123456780'::decimal(38,10)`, `-1234567890123456789012345678.0123456780`},
		{`0.1::float`, `0.1`},
		{`1e-7::double`, `1e-07`},
		{`['nan', 'inf', '-inf']::double[]`, `["NaN","Infinity","-Infinity"]`},
		{`['0001-01-01', '2024-02-29', 'infinity', '-infinity']::date[]`, `["0001-01-01","2024-02-29","infinity","-infinity"]`},
		{`['01:02:03.5', '24:00:00']::time[]`, `["01:02:03.500000","24:00:00.000000"]`},
		{`'12:00:00+00'::timetz`, `"12:00:00.000000Z"`},
		{`'2020-01-02 03:04:05'::timestamp_s`, `"2020-01-02T03:04:05.000000"`},
		{`'1960-01-02 03:04:05.1'::timestamp_ms`, `"1960-01-02T03:04:05.100"`},
		{`['9999-12-31 23:59:59.999999', 'infinity', '-infinity']::timestamp[]`, `["9999-12-31T23:59:59.999999","infinity","-infinity"]`},
		{`'2020-01-02 03:04:05.123456789'::timestamp_ns`, `"2020-01-02T03:04:05.123456789"`},
		{`'2020-01-02 03:04:05+02'::timestamptz`, `"2020-01-02T01:04:05.000000Z"`},
		{`interval '1 year 2 months 3 days 4.005 seconds'`, `"P14M3DT4.005S"`},
		{`'f0e1d2c3-b4a5-4687-8899-aabbccddeeff'::uuid`, `"f0e1d2c3-b4a5-4687-8899-aabbccddeeff"`},
		{`'{"a": [1.0, null]}'::json`, `{"a":[1.0,null]}`},
		{`'b'::enum('a', 'b')`, `"b"`},
		{`'é"' || chr(10)`, `"é\"\n"`},
		{`''`, `""`},
		{`'\xFF\x00'::blob`, `"/wA="`},
		{`null`, `null`},
		{`[[1, null], [], null]`, `[[1,null],[],null]`},
		{`[1, 2]::int[2]`, `[1,2]`},
		{`{'z': [{'x': null::int}, null], 'a': {'b': 'c'}}`, `{"z":[{"x":null},null],"a":{"b":"c"}}`},
		{`map {'k': [1], 'l': null}`, `{"k":[1],"l":null}`},
		{`[map {2: 'x', 1: 'y'}, map {}]`, `[{"2":"x","1":"y"},{}]`},
		{`map {[1]: true}`, `{"[1]":true}`},
	} {
		columns = append(columns, fmt.Sprintf("%s as c%d", c[0], i))
		values, nulls = append(values, fmt.Sprintf(`"c%d":%s`, i, c[1])), append(nulls, fmt.Sprintf(`"c%d":null`, i))
	}
	dir := t.TempDir()
	duckdb(t, dir, `create table t as select `+strings.Join(columns, ", ")+`; insert into t (c0) values (null);
		copy t to 'v1.parquet'; copy t to 'v2.parquet' (parquet_version v2); copy (from t limit 0) to 'empty.parquet';`)
	for _, name := range []string{"v1.parquet", "v2.parquet"} {
		got, err := read(contents(t, dir, name), Options{})
		require.NoError(t, err)
		require.Equal(t, []string{"{" + strings.Join(values, ",") + "}", "{" + strings.Join(nulls, ",") + "}"}, got)
	}
	got, err := read(contents(t, dir, "empty.parquet"), Options{})
	require.NoError(t, err)
	require.Empty(t, got)
}

var codecs = []string{"uncompressed", "snappy", "gzip", "zstd", "brotli", "lz4", "lz4_raw"}

// TestDuckDBCodecs compares with DuckDB's own JSON, for all codecs and the encodings of both versions of the format.
// Without widen, the 32-bit columns of version 2 have wrong values.
func TestDuckDBCodecs(t *testing.T) {
	sql := `create table t as select i, hash(i) h, (hash(i) % 4294967296)::uinteger u, (hash(i) >> 1)::bigint * (i % 3 - 1) b, i % 7 few,
		nullif((hash(i) % 4294967296)::bigint - 2147483648, -2147483648)::int wide, (case when i % 3 > 0 then [[i, i], null] end)::int[2][2] arr,
		i + 0.5::double d, (i + 0.25)::float f, nullif(i % 3, 2) = 1 ok, md5(i::text) s, 'n' || nullif(i % 5, 0) n, md5(i::text)::uuid id,
		date '2000-01-01' + i::int as day, [{'a': x, 'l': range(x)} for x in range(i % 4)] l, map {'k' || i: i} m from range(2500) r(i);
		select to_json(t) from t order by i;`
	var files []string
	for _, codec := range codecs {
		for _, version := range []string{"v1", "v2"} {
			files = append(files, codec+version)
			sql += fmt.Sprintf("copy t to '%s%s' (format parquet, compression %[1]s, parquet_version %[2]s, row_group_size 2048);", codec, version)
		}
	}
	dir := t.TempDir()
	want := duckdb(t, dir, sql)
	require.Len(t, want, 2500)
	for _, name := range files {
		got, err := read(contents(t, dir, name), Options{})
		require.NoError(t, err, name)
		require.Len(t, got, len(want))
		for i := range want {
			require.Equal(t, want[i], got[i], name)
		}
	}
}

// TestDuckDBDamagedFiles has pages without checksums, so the damage reaches the decoders.
func TestDuckDBDamagedFiles(t *testing.T) {
	dir := t.TempDir()
	duckdb(t, dir, `create table t as select i, 'name' || i % 2 s, [{'a': x, 'b': 'x' || i} for x in range(i % 3)] l from range(20) r(i);
		copy t to 'v1' (format parquet, compression uncompressed); copy t to 'v2' (format parquet, compression uncompressed, parquet_version v2);
		copy t to 'lz4' (format parquet, compression lz4);`)
	for _, name := range []string{"v1", "v2", "lz4"} {
		damage(t, contents(t, dir, name))
	}
}

func TestDuckDBReadsExports(t *testing.T) {
	dir := t.TempDir()
	save := func(name string, rows []Row) {
		require.NoError(t, os.WriteFile(filepath.Join(dir, name+".parquet"), write(t, rows), 0o600))
	}
	rows := records(
		`{"i":-9223372036854775808,"big":-18446744073709551615,"price":-0.50,"f":0.25,"s":"é","ok":true,"any":"x","o":{"z":[1,null],"a":{}}}`,
		`{"i":2,"big":1,"price":10.00,"f":"NaN","s":"","ok":false,"any":[1],"o":{"z":[]}}`,
		`plain text`)
	rows[1].Expires = time.UnixMilli(1767225600001)
	save("typed", rows)
	save("binary", []Row{{Key: []byte("\xff"), Value: []byte("\xfe")}})
	save("odd", records(`{"a":1,"A":2,"a.b":"\ud800","j":"\ud800"}`, `{"j":1e999}`))
	save("empty", nil)
	save("nan", records(`{"x":1.5}`, `{"x":"NaN"}`))
	require.Equal(t, []string{"k0"}, duckdb(t, dir, `select _key from 'nan.parquet' where x < 2;`))
	require.Equal(t, []string{"k1"}, duckdb(t, dir, `select _key from 'nan.parquet' where x = 'NaN';`))
	require.Equal(t, []string{
		`_key VARCHAR, i BIGINT, big DECIMAL(38,0), price DECIMAL(18,2), f DOUBLE, s VARCHAR, ok BOOLEAN, any JSON, o STRUCT(z BIGINT[], a JSON), ` +
			`_value VARCHAR, _expires TIMESTAMP WITH TIME ZONE`,
		`k0|-9223372036854775808|-18446744073709551615|-0.50|0.25|é|true|"x"|{"z":[1,null],"a":{}}|NULL|NULL`,
		`k1|2|1|10.00|nan||false|[1]|{"z":[],"a":null}|NULL|1767225600001`,
		`k2|NULL|NULL|NULL|NULL|NULL|NULL|NULL|NULL|plain text|NULL`,
		`k0`, `k1`, `k1`, `FF|FE`, "k0|1|2|\ufffd", `k1|NULL|NULL|NULL`, `2`, `0`,
	}, duckdb(t, dir, `select string_agg(column_name || ' ' || column_type, ', ') from (describe 'typed.parquet');
		select * replace (to_json(o) as o, epoch_ms(_expires) as _expires) from 'typed.parquet';
		select _key from 'typed.parquet' where big < 0 and price < 0;
		select _key from 'typed.parquet' where big > 0 and price > 0;
		select _key from 'typed.parquet' where isnan(f);
		select hex(_key), hex(_value) from 'binary.parquet';
		select #1, #2, #3, #4 from 'odd.parquet';
		select count(j::text || 'x') from 'odd.parquet';
		select count(*) from 'empty.parquet';`))

	var want []string
	sql := ""
	for seed := range uint64(10) {
		values := nestedValues(rand.New(rand.NewPCG(seed, 1)), 300)
		save(fmt.Sprint(seed), records(values...))
		want, sql = append(want, values...), sql+fmt.Sprintf("select to_json({'v': v, 'w': w}) from '%d.parquet';", seed)
	}
	require.Equal(t, want, duckdb(t, dir, sql))
}
