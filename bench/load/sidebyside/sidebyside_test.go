package sidebyside

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/bench/load"
	"github.com/locuskv/locus/bench/tpcc"
	"github.com/locuskv/locus/client"
)

func turnOf(rate float64, p99 load.Micros, bystanders float64) *turnResult {
	r := &load.Report{Durability: "fsync"}
	r.All = load.Operations{Rate: rate, P50: p99 / 10, P99: p99, P999: p99, Max: p99 * 2}
	return &turnResult{report: r, bystanders: bystanders, servers: 1}
}

// TestRows: medians, spreads and ratios are computed from the rounds, and rows that differ only in the number of ranges
// have the same measurement of etcd.
func TestRows(t *testing.T) {
	locus, etcd := &store{name: "locus", result: new(Store)}, &store{name: "etcd", result: new(Store)}
	second := &contestant{&store{name: "postgres", result: new(Store)}, "", 0}
	one := &contestant{locus, "", 1}
	twelve := &contestant{locus, "", 12}
	peer := &contestant{etcd, "", 0}
	row := Row{Workload: "put", Clients: 256}
	m := &measurement{
		o: Options{Rows: []Row{row}, Ranges: []int{1, 12}}, contestants: []*contestant{one, twelve, peer, second},
		turns: map[turn][]*turnResult{
			{row, one}:    {turnOf(300, 10, 0.1), turnOf(100, 30, 0.3), turnOf(200, 20, 0)},
			{row, twelve}: {turnOf(50, 10, 0), turnOf(70, 10, 0), turnOf(60, 10, 0)},
			{row, second}: {turnOf(40, 5, 0), turnOf(30, 5, 0), turnOf(50, 5, 0)},
			{row, peer}:   {turnOf(100, 5, 0), turnOf(90, 5, 0), turnOf(500, 5, 0)},
		},
	}
	failed := m.turns[turn{row, one}][1].report
	failed.Errors = []load.Failed{{Op: load.Put, Kind: "overloaded", Count: 2, Example: "x"}}
	failed.WarmupErrors = []load.Failed{{Op: load.Put, Kind: "overloaded", Count: 3, Example: "y"}}
	failed.Counter = &load.CounterReport{After: 1, Acknowledged: 2}

	rows := m.rows()
	require.Len(t, rows, 2)
	first := rows[0]
	require.Equal(t, 1, first.Ranges)
	require.Equal(t, "puts, 256 clients", first.Name)
	require.Equal(t, []float64{300, 100, 200}, first.Locus.Rates)
	require.Equal(t, []float64{200, 100, 300}, []float64{first.Locus.Rate, first.Locus.RateMin, first.Locus.RateMax})
	require.EqualValues(t, 20, first.Locus.P99)
	require.EqualValues(t, 2, first.Locus.P50)
	require.EqualValues(t, 60, first.Locus.Max)
	require.InEpsilon(t, 0.3, first.Locus.Bystanders, 1e-9)
	require.InEpsilon(t, 2, first.Ratio, 1e-9)
	require.EqualValues(t, 6, first.Locus.Errors, "of the warm-up too, and a wrong counter is one")
	require.Len(t, first.Locus.Failed, 2)
	require.Equal(t, 12, rows[1].Ranges)
	require.Equal(t, first.Etcd, rows[1].Etcd)
	require.InEpsilon(t, 0.6, rows[1].Ratio, 1e-9)
	require.Equal(t, "fsync", locus.result.Durability)
	require.Equal(t, []float64{5, 1.5}, []float64{first.PostgresRatio, rows[1].PostgresRatio})
	require.Equal(t, []bool{true, false, false, true}, []bool{first.Tie, first.PostgresTie, rows[1].Tie, rows[1].PostgresTie})

	m.contestants = []*contestant{one, twelve, second}
	withoutEtcd := m.rows()[0]
	require.Zero(t, withoutEtcd.Etcd)
	require.Equal(t, first.Postgres, withoutEtcd.Postgres)
}

func TestCombineKeepsTheFailuresOfAllRounds(t *testing.T) {
	round := func(rate float64, failed int64) tpcc.Result {
		return tpcc.Result{All: load.Operations{Rate: rate, Failed: failed}, Errors: make([]load.Failed, failed)}
	}
	want := round(20, 3)
	want.Rates = []float64{30, 10, 20}
	require.Equal(t, want, combine([]tpcc.Result{round(30, 1), round(10, 2), round(20, 0)}))
}

func TestOptions(t *testing.T) {
	good := func() Options {
		return Options{Rounds: 3, Duration: 1, Keys: 2, Ranges: []int{1, 12}, Rows: DefaultRows(256)}
	}
	o := good()
	require.NoError(t, o.Validate())
	require.Equal(t, 3*11*3, o.Turns())
	for want, change := range map[string]func(*Options){
		"--rtt -1ns":                func(o *Options) { o.RTT = -1 },
		"--postgres-connections -1": func(o *Options) { o.Postgres, o.Connections = "bin", -1 },
		"--rounds 0":                func(o *Options) { o.Rounds = 0 },
		"--ranges 0":                func(o *Options) { o.Ranges = []int{1, 0} },
		"--duration":                func(o *Options) { o.Duration = 0 },
		"--keys 0":                  func(o *Options) { o.Keys = 0 },
		"--clients 0":               func(o *Options) { o.Rows = DefaultRows(0) },
		`--workload "x"`:            func(o *Options) { o.Rows = []Row{{Workload: "x", Clients: 1}} },
		`--choice "x"`:              func(o *Options) { o.Rows[0].Choice = "x" },
		"nothing to compare":        func(o *Options) { o.Ranges = nil },
		"nothing to compare: 2 ":    func(o *Options) { o.Rows = nil },
	} {
		o := good()
		change(&o)
		require.ErrorContains(t, o.Validate(), want)
	}
}

func TestRowsAreParsed(t *testing.T) {
	rows, err := ParseRows("put/256,ycsb-a/1,get/2/1000/zipfian")
	require.NoError(t, err)
	require.Equal(t, []Row{
		{Workload: "put", Clients: 256}, {Workload: "ycsb-a", Clients: 1},
		{Workload: "get", Clients: 2, ValueSize: 1000, Choice: load.Zipfian},
	}, rows)
	require.Equal(t, "gets, 2 clients, 1000 B, zipfian", rows[2].Name())
	require.Equal(t, "ycsb-a, 1 client", rows[1].Name())
	for _, bad := range []string{"", "put", "put/", "put/x", "put/1,", "put/1/0", "put/1/zipfian", "put/1/1/", "put/1/1/latest/x"} {
		_, err := ParseRows(bad)
		require.ErrorContains(t, err, "WORKLOAD/CLIENTS")
	}
}

// TestPhases: the standard rows with large values have data of their own, and both stores get the same flags for them.
func TestPhases(t *testing.T) {
	o := Options{Keys: 200_000, ValueSize: 128, Rows: DefaultRows(256)}
	phases := o.phases()
	require.Equal(t, [][]Row{o.Rows[:9], o.Rows[9:]}, phases)
	small, large := o.load(phases[0][0]), o.load(phases[1][0])
	for _, c := range []*contestant{{&store{}, "", 64}, {&store{}, "", 0}} {
		require.Subset(t, c.command("run", small.Args()).Args, []string{"--keys=200000", "--value-size=128", "--choice="})
		require.Subset(t, c.command("run", large.Args()).Args, []string{"--keys=25600", "--value-size=1000", "--choice=zipfian"})
	}
	o.ValueSize = largeValue
	require.Len(t, o.phases(), 1)
}

func TestSummary(t *testing.T) {
	rows := DefaultRows(256)
	result := func(row, ranges int, ratio float64) Result {
		return Result{Row: rows[row], Ranges: ranges, Ratio: ratio, Etcd: Side{Rate: 1}}
	}
	got := summarize([]Result{result(0, 1, 8), result(1, 1, 0), result(0, 64, 2), result(9, 64, 0.5), {Row: rows[2]}}, Result.OfEtcd)
	require.InEpsilon(t, 2, got[0].Mean, 1e-9)
	require.Equal(t, []Summary{
		{Name: "puts, 256 clients", Rows: 3, Min: 0.5, Mean: got[0].Mean, Max: 8}, {Name: "puts, 1 client", Rows: 1},
	}, got)
}

func TestCheckout(t *testing.T) {
	dir := t.TempDir()
	inner := filepath.Join(dir, "bench", "peers")
	require.NoError(t, os.MkdirAll(inner, 0o700))
	write := func(dir, name string) string {
		path := filepath.Join(dir, "go.mod")
		require.NoError(t, os.WriteFile(path, fmt.Appendf(nil, "module %s\n\ngo 1.27\n", name), 0o600))
		return path
	}
	helper := write(inner, "github.com/locuskv/locus/bench/peers")
	_, err := checkout(helper)
	require.ErrorIs(t, err, errNoCheckout)
	top := write(dir, "github.com/locuskv/locus")
	for _, mod := range []string{top, helper} {
		root, err := checkout(mod)
		require.NoError(t, err)
		require.Equal(t, dir, root)
	}
	for _, none := range []string{"", os.DevNull, write(t.TempDir(), "example.com/other")} {
		_, err := checkout(none)
		require.ErrorIs(t, err, errNoCheckout)
	}
}

// TestEscapedDelay: a read needs one delayed round trip, and a write two.
func TestEscapedDelay(t *testing.T) {
	check := func(kind load.Kind, p50 load.Micros) error {
		return checkDelayed(&load.Report{Kinds: []load.Operations{{Kind: kind, Ops: 1, P50: p50}}}, 2*time.Millisecond)
	}
	require.NoError(t, check(load.Get, 2000))
	require.NoError(t, check(load.Put, 4000))
	require.ErrorContains(t, check(load.Get, 1999), "escapes the delay")
	require.ErrorContains(t, check(load.Put, 3999), "escapes the delay")
}

func TestChangedRangesAreRefused(t *testing.T) {
	type leases = map[client.StoreID]int
	one := &contestant{store: &store{name: "locus"}, ranges: 1}
	require.NoError(t, one.checkRanges(leases{2: 1}))
	require.EqualError(t, one.checkRanges(leases{1: 1, 2: 2, 3: 1}),
		"the rates of locus (1 range) are invalid, because it has 4 ranges at the end")

	three := &contestant{store: one.store, ranges: 3}
	require.NoError(t, three.checkRanges(leases{0: 1, 1: 2}), "a range without a known leaseholder counts")
	require.ErrorContains(t, three.checkRanges(leases{1: 2}), "has 2 ranges")
}
