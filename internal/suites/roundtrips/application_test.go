// Under the race detector, compiling the JavaScript engine on three nodes takes minutes.

//go:build integration && !race

package roundtrips

import (
	"fmt"
	"math"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/bench/cluster/clustertest"
	"github.com/locuskv/locus/internal/tableload"
	"github.com/locuskv/locus/internal/testutil/testflag"
	"github.com/locuskv/locus/locustest"
	"github.com/locuskv/locus/table"
	"github.com/locuskv/locus/table/tabledb"
	"github.com/locuskv/locus/tuple"
)

func TestMain(m *testing.M) { os.Exit(clustertest.Main(m)) }

// cost is what a workload takes in steady use.
type cost struct {
	// nearest and farthest are the round trips by HTTP, at the best and at the worst node. Plain HTTP carries no
	// clock, so a read at its leaseholder asks a quorum (rule D15).
	nearest, farthest float64
	fromGo            float64
	// entries is the number of log entries in all ranges, for the client that needs the most.
	entries int
	// idleEntries is their number after all ranges have quiesced, by HTTP at the best node.
	idleEntries int
}

// The writes come last, because the removal of their outcomes takes log entries too.
var workloads = []struct {
	name, workload string
	cost
}{
	{"plain key", "key", cost{2, 2, 0, 0, 0}}, // from Go, this is the row "get" of TestRoundTrips

	{"row by its key", "get", cost{2, 2, 1, 0, 0}},

	{"ten rows by an index", "list", cost{3, 5, 4, 0, 2}},

	// The round trips of the pages are upper limits, because they vary by one between runs.
	{"page with authors", "page", cost{5, 5, 5, 0, 4}},

	{"page with two related tables, across ranges", "widePage", cost{8, 8, 8, 0, 11}},

	{"ten rows by an index in an app", "applist", cost{2, 2, 4, 0, 0}},

	{"sale in an app", "sale", cost{2, 3, 2, 1, 1}},

	{"reserve", "reserve", cost{8, 9, 8, 5, 5}},
}

const (
	size tableload.Size = 200
	// shortTrip is the round trip of TestApplication. It is so short that few repetitions have to renew a range's ceiling.
	shortTrip = 20 * time.Millisecond
)

// widePage has the result of the view page, but collects it from three tables.
const widePage = `
const posts = table("posts"), titles = table("titles"), people = table("people");

export const widePage = view({ tables: [posts, titles, people] }, (tx) => {
  const { records } = posts.list(tx, { reverse: true, limit: 20 });
  const titled = titles.getMany(tx, records.map((p) => p.id));
  const named = people.getMany(tx, records.map((p) => p.author));
  return records.map((p, i) => ({ ...p, title: titled[i].title, name: named[i].name }));
});`

// TestApplication counts the round trips and log entries of the workloads of "locus bench peers tables".
func TestApplication(t *testing.T) {
	testflag.Program(t, "npm")
	locus, chosen := clustertest.Binary(t), regexp.MustCompile(*rows)
	synctest.Test(t, func(t *testing.T) {
		w := newApplication(t, locus)
		var report strings.Builder
		defer func() { t.Log("\n" + report.String()) }()
		const format = "%-45s %-16v %-10v %-16v %v\n"
		fmt.Fprintf(&report, format, "by HTTP at each node, and from Go", "round trips", "entries", "idle: trips", "entries")
		for _, row := range workloads {
			if !chosen.MatchString(row.name) {
				continue
			}
			var steady, idle samples
			for _, n := range w.cluster.Nodes {
				conn, err := w.cluster.Dial(w.ctx, n.HTTPAddr())
				require.NoError(t, err)
				w.sample(t, tableload.ByHTTP(conn), row.workload, &steady, &idle)
				require.NoError(t, conn.Close())
			}
			got := cost{nearest: slices.Min(steady.trips), farthest: slices.Max(steady.trips), idleEntries: slices.Min(idle.entries)}
			if row.workload != "key" {
				w.sample(t, tableload.FromGo(w.db), row.workload, &steady, &idle)
				got.fromGo = steady.trips[len(w.cluster.Nodes)]
			}
			got.entries = slices.Max(steady.entries)
			fmt.Fprintf(&report, format, row.name, fmt.Sprint(steady.trips), fmt.Sprint(steady.entries), fmt.Sprint(idle.trips), idle.entries)
			if strings.HasPrefix(row.name, "page") {
				got.nearest = max(got.nearest, row.nearest)
				got.farthest = max(got.farthest, row.farthest)
				got.fromGo = max(got.fromGo, row.fromGo)
			}
			if row.workload == "reserve" { // its entries are an upper limit, because they vary by one between runs
				got.entries = max(got.entries, row.entries)
			}
			assert.Equal(t, row.cost, got, row.name)
		}
		require.Empty(t, w.misplaced(t), "leases have moved, so the counts mean little")
	})
}

func newApplication(t *testing.T, locus string) *world {
	c := locustest.New(t, locustest.Nodes(3))
	w := &world{ctx: t.Context(), cluster: c, db: c.DB}
	require.NoError(t, size.Load(w.ctx, w.db, locus, t.TempDir(), tableload.Source+widePage))
	require.NoError(t, tableload.AddSeats(w.ctx, w.db, "reserve", 0, int(size)))
	require.NoError(t, tableload.AddSeats(w.ctx, w.db, "sale", 0, int(size)))

	// The page's posts are in two ranges, and their titles and authors in three each.
	type record = tableload.Record
	create := func(name string, part func(record) record, splitAt ...int) {
		x := table.MustDefine[record](name, []string{"id"})
		require.NoError(t, tabledb.Create(w.ctx, w.db, x))
		for _, r := range size.Answer("page", 0) {
			require.NoError(t, tabledb.Insert(w.ctx, w.db, x, part(r)))
		}
		for _, id := range splitAt {
			require.NoError(t, errorOf(w.db.Keyspace(name).Split(w.ctx, tuple.MustPack(id))))
		}
	}
	create("posts", func(r record) record { return record{ID: r.ID, Author: r.Author} }, 190)
	create("titles", func(r record) record { return record{ID: r.ID, Title: r.Title} }, 187, 194)
	create("people", func(r record) record { return record{ID: r.Author, Name: r.Name} }, 7, 14)
	w.spread(t, shortTrip)
	return w
}

type samples struct {
	trips   []float64
	entries []int
}

// sample adds the counts of an operation on idle ranges to idle, and the lowest of its repetitions to steady.
// Some repetitions also renew a range's ceiling, which depends on the time and not on the number of operations.
func (w *world) sample(t *testing.T, do tableload.Client, workload string, steady, idle *samples) {
	run := func() {
		w.inserted++
		want := size.Answer(strings.Replace(workload, "widePage", "page", 1), w.inserted%int(size))
		require.NoError(t, do(w.ctx, workload, want), workload)
	}
	once := func(s *samples) {
		before, began := w.entries(t), time.Now()
		run()
		s.trips = append(s.trips, math.Round(2*float64(time.Since(began))/float64(shortTrip))/2)
		time.Sleep(3 * shortTrip) // a transaction releases its locks after the response
		s.entries = append(s.entries, w.entries(t)-before)
	}
	for range w.cluster.Nodes { // fills the caches of each gateway
		once(new(samples))
	}
	time.Sleep(quiet)
	once(idle)
	var all samples
	for range 3 * len(w.cluster.Nodes) { // the Go client uses the gateways in turn
		once(&all)
	}
	if workload != "sale" && workload != "reserve" {
		all.entries = append(all.entries, w.entriesOfRead(t, run))
	}
	steady.trips = append(steady.trips, slices.Min(all.trips))
	steady.entries = append(steady.entries, slices.Min(all.entries))
}

// entriesOfRead counts the log entries of a read that renews no ceiling. With delays, the ranges of a wide read can fall
// out of step, so that every repetition renews some. Here one read renews all, and the next one follows at once.
func (w *world) entriesOfRead(t *testing.T, read func()) int {
	time.Sleep(time.Second) // the pending renewals are made, and the next ones become due
	w.delay(0)
	read()
	before := w.entries(t)
	w.delay(0) // entries has delayed the client's links again
	read()
	w.delay(shortTrip)
	return w.entries(t) - before
}

// entries returns the number of log entries that all nodes have proposed. It takes no fake time.
func (w *world) entries(t *testing.T) (sum int) {
	for _, n := range w.cluster.Nodes {
		w.cluster.ClientLink(n).Delay(0)
		sum += proposedBy(t, w.cluster, n)
		w.cluster.ClientLink(n).Delay(shortTrip / 2)
	}
	return sum
}
