//go:build integration

package flights

import (
	"cmp"
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/bench/cluster"
	"github.com/locuskv/locus/bench/cluster/clustertest"
	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/examples/flights"
	"github.com/locuskv/locus/internal/admin/health"
	"github.com/locuskv/locus/internal/base/retry"
	"github.com/locuskv/locus/locustest"
)

var (
	records = flag.Int("flights.records", defaultRecords, "TestWindows: how many flights are written, chosen at random; 0: all")
	block   = flag.Int("flights.block", 0, "TestWindows: shuffle only within blocks of so many flights of the file; 0: all are one block")
	seed    = flag.Uint64("flights.seed", 0, "TestWindows: seed of the choice and order of the flights; 0: a new one")
)

const (
	defaultRecords = 3000
	day            = 24 * time.Hour
	// lateness reaches back to the flights of 2001, so that none of them is too late.
	lateness = 100 * 365 * day
	// patience is how long a window job may make no progress.
	patience = time.Minute
)

// flight is a record as it is written.
type flight struct {
	At          time.Time `json:"at"`
	Day         string    `json:"day"` // the start of the day of At, by which a query can group
	Delay       int64     `json:"delay"`
	Distance    int64     `json:"distance"`
	Origin      string    `json:"origin"`
	Destination string    `json:"destination"`
}

// totals is the result of a group in a window.
type totals struct {
	Flights, Miles, Least, Most int64
	Mean                        float64
}

var aggregates = []string{"count() as flights", "sum(distance) as miles", "min(delay) as least", "max(delay) as most", "mean(delay) as mean"}

// windowing is a window job whose windows begin each day. It has its group and condition twice: for Locus, and in Go.
type windowing struct {
	name           string
	days           int
	groupBy, where string
	groupOf        func(flight) (group string, selected bool)
}

var windowings = []windowing{
	{"tumbling", 1, "origin", "", func(f flight) (string, bool) { return f.Origin, true }},
	{"sliding", 3, "destination", "delay > 0", func(f flight) (string, bool) { return f.Destination, f.Delay > 0 }},
}

// TestWindows writes flights in random order into four ranges on three nodes, so that nearly every put corrects a result.
// The results of window jobs must equal those of a plain loop over the flights, and those of queries.
// With the default number of flights it runs in fake time, in which the rates that it logs mean nothing.
func TestWindows(t *testing.T) {
	if *records == defaultRecords {
		synctest.Test(t, func(t *testing.T) {
			time.Sleep(2 * 366 * day) // the clock starts in 2000, and the flights must be in its past
			testWindows(t)
		})
	} else {
		testWindows(t)
	}
}

func testWindows(t *testing.T) {
	ctx, all := t.Context(), shuffled(t)
	db := startCluster(t)
	splits := client.KeyspaceOptions{SplitAt: [][]byte{[]byte("D"), []byte("L"), []byte("P")}}
	require.NoError(t, db.CreateKeyspace(ctx, "flights", splits))
	on := db.Keyspace("flights")
	for _, w := range windowings {
		require.NoError(t, db.CreateKeyspace(ctx, w.name, splits))
		definition := client.Window{
			On: on.All(), Into: db.Keyspace(w.name), Size: time.Duration(w.days) * day, Time: "at", Lateness: lateness,
			Query: client.Query{Where: w.where, GroupBy: []string{w.groupBy}, Aggregates: aggregates},
		}
		if w.days > 1 {
			definition.Slide = day
		}
		_, err := db.CreateWindow(ctx, w.name, definition)
		require.NoError(t, err)
	}
	healthy, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	_, err := health.Await(healthy, db.Status, 3)
	require.NoError(t, err)

	begun := time.Now()
	write(t, on, all)
	t.Logf("%d flights written in %s", len(all), time.Since(begun).Round(time.Millisecond))
	wanted := make(map[string]map[string]totals)
	for _, w := range windowings {
		wanted[w.name] = w.compute(all)
		w.await(t, db, wanted[w.name])
		took := time.Since(begun)
		t.Logf("%s: %d results complete %s after the first put: %.0f flights/s", w.name, len(wanted[w.name]),
			took.Round(time.Millisecond), float64(len(all))/took.Seconds())
	}
	for _, w := range windowings {
		begun := time.Now()
		compared := w.compareQueries(t, db, on, wanted[w.name])
		t.Logf("%s: queries give the same for %d results, in %s", w.name, compared, time.Since(begun).Round(time.Millisecond))
		requireSame(t, w.name, wanted[w.name], w.results(t, db))
		s, err := db.Job(w.name).Status(ctx)
		require.NoError(t, err)
		require.Zero(t, s.Late)
		require.Zero(t, s.Skipped)
	}
}

// startCluster starts three nodes. They are separate processes if the rates that TestWindows logs are of interest.
func startCluster(t *testing.T) *client.DB {
	if *records == defaultRecords {
		return locustest.New(t, locustest.Nodes(3)).DB
	}
	c, err := cluster.Launch(t.Context(), cluster.Options{Binary: clustertest.Binary(t)}, 3, 5*time.Minute)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, c.Remove()) })
	return c.DB
}

// shuffled returns the flights that the flags ask for, in random order.
func shuffled(t *testing.T) (all []flight) {
	path := *file
	if path == "" {
		path = sampleFile(t)
	}
	f, err := os.Open(path)
	require.NoError(t, err)
	defer f.Close()
	require.NoError(t, flights.Read(f, func(r flights.Record) error {
		at, err := time.Parse("2006-01-02T15:04", r.Date)
		all = append(all, flight{at, at.Truncate(day).Format(time.RFC3339), int64(r.Delay), int64(r.Distance), r.Origin, r.Destination})
		return err
	}))
	s := *seed
	if s == 0 {
		s = rand.Uint64()
	}
	t.Logf("seed %d", s)
	random := rand.New(rand.NewPCG(s, 0))
	for part := range slices.Chunk(all, cmp.Or(*block, len(all))) {
		random.Shuffle(len(part), func(i, j int) { part[i], part[j] = part[j], part[i] })
	}
	if *records > 0 && *records < len(all) {
		all = slices.Clone(all[:*records])
	}
	return all
}

func write(t *testing.T, ks *client.Keyspace, all []flight) {
	w := ks.BulkWriter(t.Context(), client.BulkOptions{})
	for i, f := range all {
		value, err := json.Marshal(f)
		require.NoError(t, err)
		require.NoError(t, w.Put(fmt.Appendf(nil, "%s/%07d", f.Origin, i), value))
	}
	require.NoError(t, w.Close())
}

// compute returns the results by key. It uses no code of Locus.
func (w windowing) compute(all []flight) map[string]totals {
	out, delays := make(map[string]totals), make(map[string]int64)
	for _, f := range all {
		group, selected := w.groupOf(f)
		for back := 0; selected && back < w.days; back++ {
			key := group + "/" + f.At.AddDate(0, 0, -back).Format(time.DateOnly) + "T00:00:00Z"
			x, found := out[key]
			if !found {
				x.Least, x.Most = f.Delay, f.Delay
			}
			delays[key] += f.Delay
			n := x.Flights + 1
			out[key] = totals{n, x.Miles + f.Distance, min(x.Least, f.Delay), max(x.Most, f.Delay), float64(delays[key]) / float64(n)}
		}
	}
	return out
}

func (w windowing) results(t *testing.T, db *client.DB) map[string]totals {
	out, ks := make(map[string]totals), db.Keyspace(w.name)
	for item, err := range ks.Scan(t.Context(), ks.All()) {
		require.NoError(t, err)
		var x totals
		require.NoError(t, json.Unmarshal(item.Value, &x), "%s", item.Value)
		out[string(item.Key)] = x
	}
	return out
}

func flightsIn(results map[string]totals) (n int64) {
	for _, x := range results {
		n += x.Flights
	}
	return n
}

// await waits until the results count as many flights as they should, for as long as that number grows, and compares them.
func (w windowing) await(t *testing.T, db *client.DB, want map[string]totals) {
	require.NotEmpty(t, want)
	counted := int64(0)
	grew := time.Now()
	logged := time.Now()
	for {
		asked := time.Now()
		got := w.results(t, db)
		if n := flightsIn(got); n > counted {
			counted, grew = n, time.Now()
		}
		if counted >= flightsIn(want) || time.Since(grew) > patience {
			s, err := db.Job(w.name).Status(t.Context())
			require.NoError(t, err)
			requireSame(t, fmt.Sprintf("%s (%+v)", w.name, s), want, got)
			return
		}
		if time.Since(logged) > 15*time.Second {
			logged = time.Now()
			t.Logf("%s: the results count %d of %d", w.name, counted, flightsIn(want))
		}
		require.NoError(t, retry.Sleep(t.Context(), max(200*time.Millisecond, 5*time.Since(asked)))) // leaves the CPU to the job
	}
}

// compareQueries compares results with those of queries, and returns how many. One query gives all tumbling windows. Each
// sliding window needs a query of its own, so only five days are compared, the first and the last among them.
func (w windowing) compareQueries(t *testing.T, db *client.DB, on *client.Keyspace, want map[string]totals) (compared int) {
	if w.days == 1 {
		got := query(t, db, on, client.Query{Where: w.where, GroupBy: []string{w.groupBy, "day"}}, "")
		requireSame(t, "the query of "+w.name, want, got)
		return len(got)
	}
	byStart := make(map[string]map[string]totals)
	for key, x := range want {
		start := key[len(key)-len("2001-01-01T00:00:00Z"):]
		if byStart[start] == nil {
			byStart[start] = make(map[string]totals)
		}
		byStart[start][key] = x
	}
	starts := slices.Sorted(maps.Keys(byStart))
	for i := range 5 {
		start := starts[i*(len(starts)-1)/4]
		from, err := time.Parse(time.RFC3339, start)
		require.NoError(t, err)
		where := fmt.Sprintf("%s and at >= '%s' and at < '%s'", w.where, start, from.AddDate(0, 0, w.days).Format(time.RFC3339))
		got := query(t, db, on, client.Query{Where: where, GroupBy: []string{w.groupBy}}, start)
		requireSame(t, "the query "+where, byStart[start], got)
		compared += len(got)
	}
	return compared
}

// query returns the rows of a query by the keys that a window job gives them. The start of their window is start, or else the
// second group.
func query(t *testing.T, db *client.DB, on *client.Keyspace, q client.Query, start string) map[string]totals {
	q.Aggregates = aggregates
	r, err := db.Query(t.Context(), on.All(), q)
	require.NoError(t, err)
	out := make(map[string]totals)
	for _, row := range r.Rows {
		key := fmt.Sprintf("%s/%s", row[0], start)
		if start == "" {
			key += row[1].(string)
		}
		v := row[len(q.GroupBy):]
		out[key] = totals{v[0].(int64), v[1].(int64), v[2].(int64), v[3].(int64), v[4].(float64)}
	}
	return out
}

// requireSame names the first difference only, because there may be tens of thousands.
func requireSame(t *testing.T, what string, want, got map[string]totals) {
	t.Helper()
	for _, key := range slices.Sorted(maps.Keys(want)) {
		require.Equal(t, want[key], got[key], "%s: %s; the results count %d of %d", what, key, flightsIn(got), flightsIn(want))
	}
	require.Equal(t, len(want), len(got), "%s: the number of results", what)
}
