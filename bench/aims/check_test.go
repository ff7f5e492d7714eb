//go:build integration

package aims

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/bench/cluster"
	"github.com/locuskv/locus/bench/load"
	"github.com/locuskv/locus/client"
)

// BenchmarkCheck compares the replicas of a million records of 100 bytes, alone and beside puts.
func BenchmarkCheck(b *testing.B) {
	const records, valueBytes = 1_000_000, 80
	db, c := start(b, 3, noLoadSplits, "--check-period=-1s")
	ks, values := newKeyspace(b, db, "records", key(records/3), key(2*records/3)), load.NewValues(1, valueBytes)
	fill(b, ks, records, values.Next)
	checkAll := func(b *testing.B) func() {
		return func() {
			ranges, err := ks.Ranges(b.Context())
			require.NoError(b, err)
			for _, r := range ranges {
				check, err := db.CheckRange(b.Context(), r.ID)
				require.NoError(b, err)
				require.Equal(b, client.CheckEqual, check.Result, check.Reason)
			}
		}
	}
	checkAll(b)() // meanwhile the nodes finish what the writes have left to do
	b.Run("alone", func(b *testing.B) {
		f := figures{}
		for b.Loop() {
			idle, _ := coresDuring(b, c, func() { time.Sleep(4 * time.Second) })
			busy, took := coresDuring(b, c, checkAll(b))
			f.add("cores-idle", idle)
			f.add("cores-check", busy-idle)
			f.add("MB/s", float64(records*(len(key(0))+valueBytes))/1e6/took.Seconds())
		}
		f.report(b)
	})
	b.Run("puts", func(b *testing.B) {
		f := figures{}
		for b.Loop() {
			f.addTime("check", beside(b, f, ks, records, values.Next(), checkAll(b)))
		}
		f.report(b)
	})
}

// coresDuring returns how many cores a node uses on average while work runs, and how long that takes.
func coresDuring(b *testing.B, c *cluster.Cluster, work func()) (cores float64, took time.Duration) {
	used := func() (seconds float64) {
		for _, n := range c.Nodes() {
			metrics, err := n.Metrics(b.Context())
			require.NoError(b, err)
			seconds += metrics["process_cpu_seconds_total"]
		}
		return seconds
	}
	before := used()
	took = timed(work)
	return (used() - before) / took.Seconds() / float64(len(c.Nodes())), took
}
