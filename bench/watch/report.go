package watch

import (
	"slices"
	"time"

	"github.com/locuskv/locus/bench/load"
	"github.com/locuskv/locus/bench/load/feedload"
)

// Report is the result of Run.
type Report struct {
	Locus    string    `json:"locus"`          // its version
	Etcd     string    `json:"etcd,omitempty"` // its version; empty: it was left out
	System   string    `json:"system"`
	CPUs     int       `json:"cpus"`
	InMemory bool      `json:"in_memory"` // the data lay in memory, where fsync costs nothing
	Begun    time.Time `json:"begun"`
	Took     float64   `json:"took_seconds"`
	Rounds   int       `json:"rounds"`
	Duration float64   `json:"duration_seconds"`
	Ranges   int       `json:"ranges"`
	Clients  int       `json:"clients"`
	Watchers int       `json:"watchers"`
	Rate     int       `json:"rate"`
	Rows     []*Row    `json:"rows"`
}

// Row is a workload, its aim and its figures.
type Row struct {
	Name string `json:"name"`
	What string `json:"what"`
	Unit string `json:"unit"`
	// Of names the row that this one is compared with; empty: none.
	Of    string `json:"of,omitempty"`
	Aim   Aim    `json:"aim,omitzero"`
	Locus Side   `json:"locus"`
	Etcd  Side   `json:"etcd,omitzero"`
}

// Aim is what Locus is to reach with the default options. A row has one of the three kinds, or none.
type Aim struct {
	Share   float64              `json:"share,omitempty"`
	Rate    float64              `json:"rate,omitempty"`
	FromAck feedload.Percentiles `json:"from_ack,omitzero"`
}

// Side is the figures of one store. Each is the median of the rounds.
type Side struct {
	Rounds  []feedload.Result `json:"rounds"`
	Rate    float64           `json:"rate"`
	RateMin float64           `json:"rate_min"`
	RateMax float64           `json:"rate_max"`
	// Share is the rate divided by that of the row Of in the same round.
	Share    float64              `json:"share,omitempty"`
	FromAck  feedload.Percentiles `json:"from_ack,omitzero"`
	FromCall feedload.Percentiles `json:"from_call,omitzero"`
}

var rows = []Row{
	{Name: feedload.Puts, What: "nobody watches", Unit: "puts/s"},
	{Name: feedload.Watched, What: "one watcher of everything", Unit: "puts/s", Of: feedload.Puts, Aim: Aim{Share: 0.9}},
	{Name: feedload.Others, What: "many watchers of other keys", Unit: "puts/s", Of: feedload.Puts, Aim: Aim{Share: 0.9}},
	{
		Name: feedload.Delay, What: "one watcher, at a fixed rate", Unit: "puts/s",
		Aim: Aim{FromAck: feedload.Percentiles{P50: 2 * time.Millisecond, P99: 20 * time.Millisecond}},
	},
	{Name: feedload.FanOut, What: "many watchers of one key", Unit: "deliveries/s", Aim: Aim{Rate: 50_000}},
	{Name: feedload.CatchUp, What: "a watcher from the past", Unit: "changes/s", Aim: Aim{Rate: 300_000}},
	{Name: calls, What: "plain calls", Unit: "additions/s"},
	{Name: triggers, What: "puts with a trigger", Unit: "additions/s", Of: calls, Aim: Aim{Share: 0.5}},
	{Name: tasks, What: "calls for later", Unit: "additions/s", Of: calls, Aim: Aim{Share: 0.4}},
	{Name: messages, What: "calls that send a call", Unit: "additions/s", Of: calls, Aim: Aim{Share: 0.2}},
}

func rowNames() (names []string) {
	for _, r := range rows {
		names = append(names, r.Name)
	}
	return names
}

// ofFeeds says whether a row is a workload of package feedload, which etcd has too.
func ofFeeds(row string) bool {
	return !slices.Contains([]string{calls, triggers, tasks, messages}, row)
}

// newReport returns a report with the rows of the options, and those that they are compared with.
func newReport(o Options) *Report {
	r := &Report{
		Begun: time.Now(), Rounds: o.Rounds, Duration: o.Duration.Seconds(), Ranges: o.Ranges, Clients: o.Clients,
		Watchers: o.Watchers, Rate: o.Rate,
	}
	for _, row := range rows {
		if slices.ContainsFunc(rows, func(x Row) bool { return slices.Contains(o.Rows, x.Name) && (x.Name == row.Name || x.Of == row.Name) }) {
			r.Rows = append(r.Rows, &row)
		}
	}
	return r
}

// finish computes the medians.
func (r *Report) finish() {
	r.Took = time.Since(r.Begun).Seconds()
	for _, row := range r.Rows {
		base := &Row{}
		if i := slices.IndexFunc(r.Rows, func(x *Row) bool { return x.Name == row.Of }); i >= 0 {
			base = r.Rows[i]
		}
		row.Locus.finish(base.Locus.Rounds)
		row.Etcd.finish(base.Etcd.Rounds)
	}
}

func (s *Side) finish(base []feedload.Result) {
	if len(s.Rounds) == 0 {
		return
	}
	var rates, shares []float64
	var fromAck, fromCall []feedload.Percentiles
	for i, r := range s.Rounds {
		rates = append(rates, r.Rate)
		fromAck = append(fromAck, r.FromAck)
		fromCall = append(fromCall, r.FromCall)
		if base != nil {
			shares = append(shares, r.Rate/base[i].Rate)
		}
	}
	s.Rate = load.Median(rates)
	s.RateMin = slices.Min(rates)
	s.RateMax = slices.Max(rates)
	s.Share = load.Median(shares)
	s.FromAck, s.FromCall = medians(fromAck), medians(fromCall)
}

func medians(all []feedload.Percentiles) feedload.Percentiles {
	var p50, p99 []time.Duration
	for _, p := range all {
		p50, p99 = append(p50, p.P50), append(p99, p.P99)
	}
	return feedload.Percentiles{P50: load.Median(p50), P99: load.Median(p99)}
}
