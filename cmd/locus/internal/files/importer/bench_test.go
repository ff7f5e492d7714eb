package importer

import (
	"compress/gzip"
	"errors"
	"io"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/cmd/locus/internal/files/input"
)

// BenchmarkFlights reads a clean CSV file twice, for the types and for the records, and makes the keys. MB/s counts the
// uncompressed text once.
func BenchmarkFlights(b *testing.B) {
	packed := filepath.Join("..", "..", "..", "..", "..", "examples", "flights", "data", "flights-100k.csv.gz")
	plain := filepath.Join(b.TempDir(), "flights.csv")
	size := unpack(b, packed, plain)
	for name, file := range map[string]string{"gzip": packed, "plain": plain} {
		b.Run(name, func(b *testing.B) {
			template, err := ParseTemplate("origin/date:10/seq")
			require.NoError(b, err)
			b.SetBytes(size)
			b.ReportAllocs()
			for b.Loop() {
				readFile(b, file, template)
			}
		})
	}
}

func readFile(b *testing.B, name string, template Template) {
	in, err := input.Open(name, input.Options{})
	require.NoError(b, err)
	defer in.Close()
	r, err := Open(in, Options{})
	require.NoError(b, err)
	defer r.Close()
	keyer, records := NewKeyer(template), 0
	for ; ; records++ {
		rec, err := r.Next()
		if errors.Is(err, io.EOF) {
			break
		}
		if err == nil {
			_, err = keyer.Key(rec)
		}
		if err != nil {
			b.Fatal(err)
		}
	}
	require.Equal(b, 100_000, records)
}

func unpack(b *testing.B, from, to string) int64 {
	in, err := os.Open(from)
	require.NoError(b, err)
	defer in.Close()
	text, err := gzip.NewReader(in)
	require.NoError(b, err)
	out, err := os.Create(to)
	require.NoError(b, err)
	n, err := io.Copy(out, text)
	require.NoError(b, err)
	require.NoError(b, out.Close())
	return n
}
