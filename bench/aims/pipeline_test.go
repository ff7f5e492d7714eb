//go:build integration

package aims

import (
	"flag"
	"fmt"
	"runtime"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/bench/cluster"
	"github.com/locuskv/locus/client"
)

var groups = flag.Int("aims.groups", 10_000_000, "number of records and groups of BenchmarkShuffle")

// BenchmarkShuffle groups records that each are a group of their own, in another order than that of their keys. It asks for the
// top ten, which leaves the work of the nodes, and for all rows, which adds that of the client on the same cores.
func BenchmarkShuffle(b *testing.B) {
	db, c := start(b, 3, noLoadSplits)
	var splits [][]byte
	for i := 1; i < 12; i++ {
		splits = append(splits, key(i**groups/12))
	}
	ks, i := newKeyspace(b, db, "visits", splits...), 0
	fill(b, ks, *groups, func() []byte {
		i++
		return fmt.Appendf(nil, `{"user":"u%010d","n":%d}`, uint32(i)*2654435761, i%100) // an odd factor: no two are equal
	})
	f := figures{}
	for b.Loop() {
		for name, top := range map[string]int{"top": 10, "all": 0} {
			rows, q := 0, client.Query{GroupBy: []string{"user"}, Aggregates: []string{"count(), sum(n)"}, Top: top}
			peak := watchPeaks(b, c)
			took := timed(func() {
				for _, err := range db.QueryRows(b.Context(), ks.All(), q, client.OnSummary(nil, func(r *client.QueryResult) { require.EqualValues(b, *groups, r.Groups) })) {
					if rows++; err != nil {
						b.Fatal(err)
					}
				}
			})
			require.Equal(b, map[int]int{10: 10, 0: *groups}[top], rows)
			f.add(name+"-records/s/core", float64(*groups)/took.Seconds()/float64(runtime.NumCPU()))
			for unit, most := range peak() {
				f.add(name+"-"+unit, most/(1<<20))
			}
		}
	}
	f.report(b)
}

// watchPeaks looks at the nodes until the result is called. That returns the most that any node has had of outputs, and by how much
// its live heap has grown at most, in bytes.
func watchPeaks(b *testing.B, c *cluster.Cluster) func() map[string]float64 {
	peaks, first := map[string]float64{}, map[*cluster.Node]float64{}
	stop, stopped := make(chan struct{}), make(chan struct{})
	look := func() {
		for _, n := range c.Nodes() {
			m, err := n.Metrics(b.Context())
			if err != nil {
				b.Error(err)
			}
			live := m["go_memstats_next_gc_bytes"] / (1 + m["go_gc_gogc_percent"]/100)
			if _, ok := first[n]; !ok {
				first[n] = live
			}
			for unit, v := range map[string]float64{"kept-MiB": m["locus_shuffle_memory_bytes"], "disk-MiB": m["locus_shuffle_disk_bytes"], "heap-growth-MiB": live - first[n]} {
				peaks[unit] = max(peaks[unit], v)
			}
		}
	}
	look()
	go func() {
		defer close(stopped)
		for {
			select {
			case <-stop:
				return
			case <-time.After(500 * time.Millisecond):
				look()
			}
		}
	}()
	return func() map[string]float64 {
		close(stop)
		<-stopped
		return peaks
	}
}
