//go:build integration

package aims

import (
	"flag"
	"fmt"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/bench/cluster"
	"github.com/locuskv/locus/bench/cluster/clustertest"
	"github.com/locuskv/locus/bench/load"
	"github.com/locuskv/locus/bench/load/locusload"
	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/admin/health"
)

var binary = flag.String("aims.binary", "", "run this locus binary instead of building one")

func TestMain(m *testing.M) { os.Exit(clustertest.Main(m)) }

func locus(b *testing.B) string {
	if *binary != "" {
		return *binary
	}
	return clustertest.Binary(b)
}

// noLoadSplits is an argument of "locus start" that keeps a busy range in one piece.
const noLoadSplits = "--range-max-requests=1000000000"

// start starts new nodes with further arguments of "locus start", and returns a client of them.
func start(b *testing.B, nodes int, args ...string) (*client.DB, *cluster.Cluster) {
	c := clustertest.New(b, cluster.Options{Binary: locus(b), Args: args}, false)
	require.NoError(b, c.Start(b.Context(), nodes))
	db := open(b, c)
	_, err := health.Await(b.Context(), db.Status, uint64(nodes))
	require.NoError(b, err)
	return db, c
}

// open returns a new client, which is closed when the benchmark ends.
func open(b *testing.B, c *cluster.Cluster) *client.DB {
	db, err := client.Open(b.Context(), client.Options{Addrs: c.Addrs(), Timeout: time.Minute})
	require.NoError(b, err)
	b.Cleanup(func() { require.NoError(b, db.Close()) })
	return db
}

func newKeyspace(b *testing.B, db *client.DB, name string, splits ...[]byte) *client.Keyspace {
	require.NoError(b, db.CreateKeyspace(b.Context(), name, client.KeyspaceOptions{SplitAt: splits}))
	return db.Keyspace(name)
}

// key returns keys of 20 bytes in their order.
func key(i int) []byte { return fmt.Appendf(nil, "user%016d", i) }

// fill writes n records by a BulkWriter.
func fill(b *testing.B, ks *client.Keyspace, n int, value func() []byte) {
	w := ks.BulkWriter(b.Context(), client.BulkOptions{})
	for i := range n {
		if err := w.Put(key(i), value()); err != nil {
			b.Fatal(err)
		}
	}
	require.NoError(b, w.Close())
}

// underLoad runs a workload of the load generator. No operation may fail.
func underLoad(b *testing.B, ks *client.Keyspace, o load.Options) load.Operations {
	r, err := load.Run(b.Context(), locusload.NewTarget(ks), o, nil)
	require.NoError(b, err)
	require.Empty(b, r.Errors)
	return r.All
}

func timed(f func()) time.Duration {
	began := time.Now()
	f()
	return time.Since(began)
}

// figures has the values of all turns, by their unit.
type figures map[string][]float64

func (f figures) add(unit string, v float64) { f[unit] = append(f[unit], v) }

func (f figures) addTime(name string, d time.Duration) { f.add(name+"-ms", d.Seconds()*1000) }

// report reports the medians, and logs all values.
func (f figures) report(b *testing.B) {
	b.ReportMetric(0, "ns/op") // an iteration includes its preparation, so its time says nothing
	for unit, values := range f {
		b.Logf("%s: %.3g", unit, values)
		b.ReportMetric(quantile(values, 0.5), unit)
	}
}

func quantile[T time.Duration | float64](values []T, q float64) T {
	return slices.Sorted(slices.Values(values))[int(q*float64(len(values)))]
}
