//go:build integration

package aims

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/locuskv/locus/bench/cluster"
	"github.com/locuskv/locus/client"
)

const importedRecords = 30_000

// BenchmarkImports imports the same 30,000 records into one range again and again. Each iteration is one import.
func BenchmarkImports(b *testing.B) {
	db, c := start(b, 3, noLoadSplits)
	ks, file := newKeyspace(b, db, "imported"), jsonLines(b, importedRecords)
	var times []time.Duration
	for b.Loop() {
		times = append(times, timed(func() { require.NoError(b, importFile(b.Context(), c, file, "imported")) }))
	}
	ranges, err := ks.Ranges(b.Context())
	require.NoError(b, err)
	require.Len(b, ranges, 1)
	f := figures{}
	f.addTime("first", times[0])
	f.addTime("last", times[len(times)-1])
	f.addTime("median", quantile(times, 0.5))
	f.addTime("slowest", slices.Max(times))
	f.addSessions(b, c)
	f.report(b)
}

// BenchmarkShortClients runs clients that connect, put one record and close, 16 at a time. Each iteration has 25,000
// of them, which is more than a session table would hold.
func BenchmarkShortClients(b *testing.B) {
	const clients, atATime = 25_000, 16
	_, c := start(b, 3, noLoadSplits)
	f := figures{}
	for b.Loop() {
		var g errgroup.Group
		g.SetLimit(atATime)
		took := timed(func() {
			for i := range clients {
				g.Go(func() error { return putOnce(b.Context(), c, key(i)) })
			}
			require.NoError(b, g.Wait())
		})
		f.add("clients/s", clients/took.Seconds())
	}
	f.addSessions(b, c)
	f.report(b)
}

func putOnce(ctx context.Context, c *cluster.Cluster, key []byte) error {
	db, err := client.Open(ctx, client.Options{Addrs: c.Addrs()})
	if err != nil {
		return err
	}
	_, err = db.Keyspace("default").Put(ctx, key, zero())
	return errors.Join(err, db.Close())
}

// BenchmarkKilledImports kills 15 imports into one range, each after 250 ms. Then it times a new client's put and an
// import. The imports are killed one after another, or ten a minute.
func BenchmarkKilledImports(b *testing.B) {
	const killed, lifetime = 15, 250 * time.Millisecond
	for _, every := range []time.Duration{lifetime, 6 * time.Second} {
		b.Run(fmt.Sprint("every=", every), func(b *testing.B) {
			db, c := start(b, 3, noLoadSplits)
			file, long := jsonLines(b, importedRecords), jsonLines(b, 10*importedRecords)
			f, turn := figures{}, 0
			for b.Loop() {
				turn++
				name := fmt.Sprint("imported-", turn)
				newKeyspace(b, db, name)
				whole := func() { require.NoError(b, importFile(b.Context(), c, file, name)) }
				f.addTime("before", timed(whole))
				for range killed {
					time.Sleep(every - lifetime)
					ctx, cancel := context.WithTimeout(b.Context(), lifetime)
					require.ErrorContains(b, importFile(ctx, c, long, name), "killed")
					cancel()
				}
				f.addSessions(b, c)
				f.addTime("put", timed(func() {
					_, err := open(b, c).Keyspace(name).Put(b.Context(), key(0), zero())
					require.NoError(b, err)
				}))
				f.addTime("after", timed(whole))
			}
			f.report(b)
		})
	}
}

// jsonLines writes a file of n records with the field "id", and returns its path.
func jsonLines(b *testing.B, n int) string {
	var text []byte
	for i := range n {
		text = fmt.Appendf(text, `{"id":%q,"amount":%d}`+"\n", key(i), i)
	}
	path := filepath.Join(b.TempDir(), "records.jsonl")
	require.NoError(b, os.WriteFile(path, text, 0o600))
	return path
}

// importFile runs "locus import", and kills it if ctx ends.
func importFile(ctx context.Context, c *cluster.Cluster, file, keyspace string) error {
	_, err := c.Command(ctx, "import", file, "-k", keyspace, "--key", "id")
	return err
}

// addSessions adds how full the fullest session table is, from 0 to 1, and how many commands such tables have refused
// since the nodes started. Clients repeat a refused command, so they may not see a refusal.
func (f figures) addSessions(b *testing.B, c *cluster.Cluster) {
	var fullest, refusals float64
	for _, n := range c.Nodes() {
		m, err := n.Metrics(b.Context())
		require.NoError(b, err)
		require.Contains(b, m, "locus_session_refusals_total")
		fullest = max(fullest, m["locus_session_table_fullest"])
		refusals += m["locus_session_refusals_total"]
	}
	f.add("fullest", fullest)
	f.add("refusals", refusals)
}
