//go:build integration

package jsbuild

import (
	"bytes"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/internal/testutil/goguest"
	"github.com/locuskv/locus/udf"
	"github.com/locuskv/locus/udf/local"
	"github.com/locuskv/locus/udf/wasm"
)

// oneValue is a store that has the same value under all keys.
type oneValue struct {
	udf.StoreTx
	value []byte
}

func (s *oneValue) Get([]byte) ([]byte, bool, error) { return s.value, true, nil }

func (s *oneValue) Put(_, value []byte, _ time.Duration) error {
	s.value = bytes.Clone(value)
	return nil
}

// BenchmarkCallOnKey gets a record of 100 bytes, parses it, adds to a field and puts it, in the sandbox and without a store.
// A guest in TypeScript and one in Go take turns of 100 calls.
func BenchmarkCallOnKey(b *testing.B) {
	goModule := goguest.Module(b, "cmd/locus/internal/build/jsbuild/testdata/bump")
	guests := map[string]*wasm.Function{"ts": compile(b, testModule(b), "bump"), "go": compile(b, goModule, "bump")}
	store := &oneValue{value: []byte(`{"n":0,"date":"2001-01-14 21:55","origin":"SAN","destination":"SMF","delay":17,"distance":480}`)}
	const turn = 100
	totals := map[string]float64{}
	for b.Loop() {
		for name, f := range guests {
			began, fuel := time.Now(), uint64(0)
			for range turn {
				out, err := f.CallWrite(b.Context(), store, udf.Info{Key: []byte("k")}, udf.CodecJSON, []byte("1"))
				fuel += out.Fuel
				if err != nil {
					b.Fatal(err)
				}
			}
			totals[name+"-µs/call"] += float64(time.Since(began).Microseconds())
			totals[name+"-fuel/call"] += float64(fuel)
		}
	}
	require.Contains(b, string(store.value), fmt.Sprintf(`"n":%d,`, 2*turn*b.N))
	for unit, total := range totals {
		b.ReportMetric(total/turn/float64(b.N), unit)
	}
}

// BenchmarkRange sums a field by 20 groups. Its time includes the extraction of columns.
func BenchmarkRange(b *testing.B) {
	var data []local.Record
	for i := range 50_000 {
		data = append(data, records(fmt.Sprintf("%06d", i),
			fmt.Sprintf(`{"date":"2001-01-14 21:55","city":"city %d","destination":"SMF","amount":%d,"distance":480}`, i%20, i))...)
	}
	testModule(b)
	for _, function := range []string{"byValues", "byColumns"} {
		b.Run(function, func(b *testing.B) {
			for b.Loop() {
				report, err := run(b, function, local.Options{Records: data})
				require.NoError(b, err)
				b.ReportMetric(float64(report.Fuel)/float64(len(data)), "fuel/record")
			}
			b.ReportMetric(float64(b.N*len(data))/b.Elapsed().Seconds(), "records/s")
		})
	}
}
