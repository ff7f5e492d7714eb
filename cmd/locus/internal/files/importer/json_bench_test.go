package importer

import (
	"bufio"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

// BenchmarkJSONLines reads a clean file of JSON lines and makes the keys.
func BenchmarkJSONLines(b *testing.B) {
	name := filepath.Join(b.TempDir(), "flights.jsonl")
	f, err := os.Create(name)
	require.NoError(b, err)
	w := bufio.NewWriter(f)
	for i := range 100_000 {
		fmt.Fprintf(w, `{"date":"2001-01-%02dT00:%02d","delay":%d,"distance":%d,"origin":"LAS","destination":"PHL"}`+"\n", i%31+1, i%60, i%200-20, i%3000)
	}
	require.NoError(b, w.Flush())
	info, err := f.Stat()
	require.NoError(b, err)
	require.NoError(b, f.Close())
	template, err := ParseTemplate("origin/date:10/seq")
	require.NoError(b, err)
	b.SetBytes(info.Size())
	b.ReportAllocs()
	for b.Loop() {
		readFile(b, name, template)
	}
}
