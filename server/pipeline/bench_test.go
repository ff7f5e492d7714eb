package pipeline

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/server/shuffle"
)

// discard is a Sink that keeps nothing.
type discard struct{}

func (discard) Row([]byte) error              { return nil }
func (discard) Progress(uint64, uint64) error { return nil }

// BenchmarkGroups shuffles a million records that each are a group of their own, without an engine or a network.
func BenchmarkGroups(b *testing.B) {
	const n = 1_000_000
	var records []record
	for i := range uint32(n) {
		records = append(records, record{ordersLayout.Encode(fmt.Appendf(nil, "o%08d", i)), fmt.Appendf(nil, `{"user":"u%010d","n":%d}`, i*2654435761, i%100)})
	}
	f := newFake(b, 0, records)
	f.partBytes = 0
	for store := range f.workers {
		var err error
		f.workers[store], err = NewWorker(store, fakeNode{f}, 256<<20, shuffle.Options{Dir: b.TempDir(), Disk: largeDisk})
		require.NoError(b, err)
	}
	b.ReportAllocs()
	for b.Loop() {
		r := f.newRun(&locuspb.Pipeline{Source: source(ordersLayout, ""), GroupBy: []string{"user"}, Aggregates: []string{"count(), sum(n)"}})
		require.NoError(b, r.Each(b.Context(), false, discard{}))
		f.requireEmpty()
	}
	b.ReportMetric(float64(b.Elapsed())/float64(b.N)/n, "ns/record")
}
