package e2e

import (
	"bytes"
	"compress/gzip"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// These tests run in real time. The Parquet library keeps its zstd encoders and decoders in global pools, and the process
// crashes if one that was made in a bubble is used outside that bubble.

// recordsOf returns the keys, values and expiry times of a keyspace.
func recordsOf(t *testing.T, env map[string]string, keyspace string) string {
	t.Helper()
	got := locus(t, env, "scan", "-k", keyspace, "-o", "json")
	require.Zero(t, got.code, got.err)
	return regexp.MustCompile(`,"timestamp":"[\d.]+"`).ReplaceAllString(got.out, "")
}

func TestParquetExportAndImport(t *testing.T) {
	t.Parallel()
	env, dir := node(t), t.TempDir()
	must := func(in string, args ...string) answer {
		got := locusWith(t, in, env, args...)
		require.Zero(t, got.code, got.err)
		return got
	}
	save := func(name string, text []byte) string {
		require.NoError(t, os.MkdirAll(filepath.Dir(filepath.Join(dir, name)), 0o700))
		require.NoError(t, os.WriteFile(filepath.Join(dir, name), text, 0o600))
		return filepath.Join(dir, name)
	}
	must("", "put", "a", `{"id":1,"price":1.50}`)
	must("", "put", "b", `{"price": 2.25, "id": 2}`, "--ttl", "24h")
	must("", "put", "c\xff", "no JSON \xff")
	want, name := recordsOf(t, env, "default"), filepath.Join(dir, "all.parquet")
	require.Contains(t, must("", "export", name).out, "exported 3 records")
	locus(t, env, "export", name).fails(t, "exists")
	left, err := os.ReadDir(dir)
	require.NoError(t, err)
	require.Len(t, left, 1)

	file := must("", "export", "-", "--format", "parquet").out
	var packed bytes.Buffer
	packer := gzip.NewWriter(&packed)
	_, err = packer.Write([]byte(file))
	require.NoError(t, err)
	require.NoError(t, packer.Close())
	for keyspace, args := range map[string][]string{
		"file": {name}, "piped": {"-"}, "flagged": {"-", "--format", "parquet"}, "packed": {save("packed", packed.Bytes())},
	} {
		must("", "keyspace", "create", keyspace)
		must(file, append([]string{"import", "-k", keyspace}, args...)...)
		require.Equal(t, want, recordsOf(t, env, keyspace), keyspace)
	}

	part := []byte(must("", "export", "-", "--format", "parquet", "--prefix", "a").out)
	save("hive/year=2020/0.parquet", part)
	save("hive/year=2021/0.parquet", part)
	save("hive/year=2022/0.parquet", []byte(must("", "export", "-", "--format", "parquet", "--prefix", "none").out))
	must("", "keyspace", "create", "rows")
	hive := filepath.Join(dir, "hive")
	locus(t, env, "import", hive, save("cut.parquet", part[:len(part)-1]), "-k", "rows", "--key", "year/id").fails(t, "cut.parquet: the Parquet file is truncated")
	require.Empty(t, recordsOf(t, env, "rows"))
	must("", "import", hive, "-k", "rows", "--key", "year/id")
	locus(t, env, "scan", "-k", "rows").is(t, "2020/1\t"+`{"_key":"a","id":1,"price":1.50,"_value":null,"year":2020}`+"\n"+
		"2021/1\t"+`{"_key":"a","id":1,"price":1.50,"_value":null,"year":2021}`+"\n")

	locus(t, env, "import", save("empty.parquet", nil)).fails(t, "the Parquet file is truncated")
	locusWith(t, "a,b\n", env, "import", "-", "--format", "parquet", "--key", "a").fails(t, "not a Parquet file")
	locus(t, env, "import", name, "--format", "csv", "--key", "id").fails(t, "the file is a Parquet file")
	locus(t, env, "import", name, "--null", "NA", "--key", "id").fails(t, "not for Parquet")
	locus(t, env, "import", name, "--types", "nope=text", "--key", "id").fails(t, `no column "nope"`)
	locus(t, env, "export", name+".gz").fails(t, "compressed already")
	locus(t, env, "export", "-", "--format", "orc").fails(t, `format "orc"`)
	require.Contains(t, must("PAR1,b\nx,y\n", "import", "-", "--key", "PAR1").err, "CSV")
}

// TestImportReportsLosses checks that the command prints what the readers of files find.
func TestImportReportsLosses(t *testing.T) {
	t.Parallel()
	env, files := node(t), filepath.Join("..", "files", "parquetfile", "testdata")
	indexed := filepath.Join(files, "pandas-index.parquet")
	require.Contains(t, locus(t, env, "import", indexed, "--key", "order_id").err, `2 columns, 3 rows, column "order_id" is the index of pandas`)
	locus(t, env, "get", "100").is(t, `{"city":"Ulm","order_id":100}`+"\n")
	locus(t, env, "import", filepath.Join(files, "pandas-part.parquet"), "--key", "order_id").fails(t, "to_parquet(index=True)")

	table := t.TempDir()
	require.NoError(t, os.CopyFS(filepath.Join(table, "data"), os.DirFS(files)))
	require.NoError(t, os.Mkdir(filepath.Join(table, "_delta_log"), 0o700))
	locus(t, env, "import", filepath.Join(table, "data", "pandas-index.parquet"), "--key", "order_id").fails(t, "deleted rows")

	const csv = "id,s\n1,x\n2,\n3,\"\"\n"
	for _, flag := range []string{"--text=false", "--text"} { // with --text, the summary precedes the second row
		got := locusWith(t, csv, env, "import", "-", "--key", "id", flag)
		require.Equal(t, 1, strings.Count(got.err, "--empty-strings keeps the strings"), got.err)
	}
	require.Zero(t, locusWith(t, csv, env, "import", "-", "--key", "id", "--empty-strings", "--replace").code)
	locus(t, env, "get", "3").is(t, `{"id":3,"s":""}`+"\n")
}
