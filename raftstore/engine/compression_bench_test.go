package engine_test

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/raftstore/engine"
)

var allCodecs = []engine.Compression{engine.NoCompression, engine.Snappy, engine.Zstd}

// BenchmarkCompression stores the lines of a file, in their order and shuffled. It reports the size of the tables as a
// share of the keys and values, and the CPU time for a record. The tables are in the page cache.
//
//	LOCUS_BENCH_JSONL=records.jsonl go test ./raftstore/engine -run - -bench Compression -benchtime 100000x
func BenchmarkCompression(b *testing.B) {
	path := os.Getenv("LOCUS_BENCH_JSONL")
	if path == "" {
		b.Skip("LOCUS_BENCH_JSONL names no file")
	}
	text, err := os.ReadFile(path)
	require.NoError(b, err)
	records := slices.Collect(bytes.Lines(text))
	for _, order := range []string{"ordered", "shuffled"} {
		for _, codec := range allCodecs {
			b.Run(fmt.Sprint(order, "/", codec), func(b *testing.B) { benchmarkCodec(b, codec, records) })
		}
		rand.New(rand.NewPCG(1, 1)).Shuffle(len(records), func(i, j int) { records[i], records[j] = records[j], records[i] })
	}
}

func benchmarkCodec(b *testing.B, codec engine.Compression, records [][]byte) {
	o := engine.BadgerOptions{Dir: b.TempDir(), Compression: codec, SkipVerify: true}
	e, err := engine.OpenBadger(o)
	require.NoError(b, err)
	size, n := 0, 0
	store := cpuTimeOf(b, func() {
		for chunk := range slices.Chunk(records, 100) {
			batch := engine.Batch{Seq: e.MaxSeq() + 1}
			for _, record := range chunk {
				batch.Ops = append(batch.Ops, engine.Op{Key: benchKey(n), Value: engine.AppendValue(nil, record, hlc.FromTime(time.Now()), 0)})
				size, n = size+len(benchKey(n))+len(record), n+1
			}
			require.NoError(b, e.Apply([]engine.Batch{batch}))
		}
		require.NoError(b, e.Close())
	})
	e, err = engine.OpenBadger(o)
	require.NoError(b, err)
	scan := cpuTimeOf(b, func() {
		_, err = engine.ScanPacked(e, engine.ScanOptions{Seq: e.MaxSeq(), Yield: func([]byte) bool { return true }})
		require.NoError(b, err)
	})
	get := cpuTimeOf(b, func() {
		for b.Loop() {
			if _, _, found, err := e.Get(benchKey(rand.IntN(n)), e.MaxSeq()); !found {
				b.Fatal("a record is missing: ", err)
			}
		}
	})
	b.ReportMetric(float64(e.TableBytes())/float64(size), "disk/data")
	b.ReportMetric(store/float64(n), "cpu-ns/store")
	b.ReportMetric(scan/float64(n), "cpu-ns/scan")
	b.ReportMetric(get/float64(b.N), "cpu-ns/get")
	require.NoError(b, e.Close())
}

// cpuTimeOf returns the nanoseconds of CPU time that the process uses during f.
func cpuTimeOf(b *testing.B, f func()) float64 {
	var before, after syscall.Rusage
	require.NoError(b, syscall.Getrusage(syscall.RUSAGE_SELF, &before))
	f()
	require.NoError(b, syscall.Getrusage(syscall.RUSAGE_SELF, &after))
	return float64(after.Utime.Nano() + after.Stime.Nano() - before.Utime.Nano() - before.Stime.Nano())
}
