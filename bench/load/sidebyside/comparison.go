package sidebyside

import (
	"slices"
	"time"

	"github.com/locuskv/locus/bench/load"
	"github.com/locuskv/locus/internal/base/lists"
)

// Comparison is the result, also in JSON.
type Comparison struct {
	Begun     time.Time `json:"begun"`
	Took      float64   `json:"took_seconds"`
	System    string    `json:"system"`
	CPUs      int       `json:"cpus"`
	InMemory  bool      `json:"data_in_memory"` // in which case an fsync costs nothing
	Rounds    int       `json:"rounds"`
	Duration  float64   `json:"duration_seconds"` // length of a turn
	Warmup    float64   `json:"warmup_seconds"`   // warm-up before each turn
	Keys      int       `json:"keys"`
	ValueSize int       `json:"value_size"`
	Locus     Store     `json:"locus"`
	Etcd      Store     `json:"etcd"` // zero if etcd was left out
	Loads     []Load    `json:"loads"`
	Leases    []Leases  `json:"leases"`
	Rows      []Result  `json:"rows"`
	Summary   []Summary `json:"summary"` // of the ratios to etcd
	// Postgres is nil if PostgreSQL was left out, and Delay if the links were not delayed.
	Postgres *Postgres `json:"postgres,omitempty"`
	Delay    *Delay    `json:"delay,omitempty"`
}

// Postgres has what concerns PostgreSQL in a comparison, except for its rows.
type Postgres struct {
	Store
	Settings    []string  `json:"settings"`
	Connections int       `json:"connections"` // 0 if each row has its own number
	Summary     []Summary `json:"summary"`
}

// Store has the measurements of a store that don't depend on the row. All numbers are sums over its three nodes. Memory
// is anonymous resident memory (RssAnon) in bytes, and zero if the system does not report it.
type Store struct {
	Version    string  `json:"version"`
	Durability string  `json:"durability"`
	IdleCPUs   float64 `json:"idle_cpus"` // without data and without requests
	Idle       int64   `json:"rss_anon_idle"`
	Loaded     int64   `json:"rss_anon_loaded"`
	End        int64   `json:"rss_anon_end"`
	// LoadedMapped is the resident part of mapped files (RssFile), which is where etcd keeps its data.
	LoadedMapped int64 `json:"rss_file_loaded,omitempty"`
}

// Load is the time that a store needed to load the keys.
type Load struct {
	Store     string  `json:"store"`
	Ranges    int     `json:"ranges,omitempty"`
	Seconds   float64 `json:"seconds"`
	Rate      float64 `json:"keys_per_second"`
	Keys      int     `json:"keys"`
	ValueSize int     `json:"value_size"`
}

// Leases is the number of ranges that each store led at the end, for the keyspace with the given number of ranges.
type Leases struct {
	Ranges  int   `json:"ranges"`
	ByStore []int `json:"by_store"`
}

// Result is a row of the table: a workload on Locus with a given number of ranges, and on the peers. Rows that differ
// only in the number of ranges share the measurements of the peers.
type Result struct {
	Row
	Name   string `json:"name"`
	Ranges int    `json:"ranges"`
	Locus  Side   `json:"locus"`
	Etcd   Side   `json:"etcd"`
	// Ratio is the ratio of the median rates, Locus to etcd; 0 if etcd's is 0.
	Ratio float64 `json:"ratio"`
	// Tie says that the difference is within the noise (load.Tie).
	Tie bool `json:"tie"`
	// These are like Etcd, Ratio and Tie. They are zero if PostgreSQL was left out.
	Postgres      Side    `json:"postgres,omitzero"`
	PostgresRatio float64 `json:"postgres_ratio,omitzero"`
	PostgresTie   bool    `json:"postgres_tie,omitzero"`
}

// OfEtcd returns etcd's side of the row, and the ratio to it.
func (r Result) OfEtcd() (Side, float64) { return r.Etcd, r.Ratio }

// OfPostgres returns PostgreSQL's side of the row, and the ratio to it.
func (r Result) OfPostgres() (Side, float64) { return r.Postgres, r.PostgresRatio }

// Side is the result of a store in a row. Each number is the median over the rounds, unless its name says otherwise.
type Side struct {
	Rate    float64     `json:"ops_per_second"`
	RateMin float64     `json:"ops_per_second_min"`
	RateMax float64     `json:"ops_per_second_max"`
	Rates   []float64   `json:"ops_per_second_rounds"`
	P50     load.Micros `json:"p50_us"`
	P99     load.Micros `json:"p99_us"`
	P999    load.Micros `json:"p99_9_us"`
	Max     load.Micros `json:"max_us"` // the highest of all rounds
	// Connections is the number of connections of a peer's client.
	Connections int `json:"connections,omitempty"`
	// CPUs is the CPU use of the nodes. Bystanders is the maximum CPU use of the other stores, which were idle.
	CPUs       float64 `json:"cpus"`
	Bystanders float64 `json:"bystander_cpus_max"`
	// Attempts is the number of attempts per increment, for the workload counter.
	Attempts float64 `json:"attempts_per_increment,omitempty"`
	// RowCache is the share of point reads that were answered by Locus's row caches; nil if there were no point reads.
	RowCache *float64      `json:"row_cache_hit_rate,omitempty"`
	Errors   int64         `json:"errors"`
	Failed   []load.Failed `json:"failed"`
}

// rows computes the rows from the turns.
func (m *measurement) rows() []Result {
	locus, peers := m.contestants[:len(m.o.Ranges)], m.contestants[len(m.o.Ranges):]
	var out []Result
	for _, c := range locus {
		for _, row := range m.o.Rows {
			r := Result{Row: row, Name: row.Name(), Ranges: c.ranges, Locus: side(m.turns[turn{row, c}])}
			for _, peer := range peers {
				s, ratio := side(m.turns[turn{row, peer}]), 0.0
				if s.Rate > 0 {
					ratio = r.Locus.Rate / s.Rate
				}
				tie := load.Tie(r.Locus.Rates, s.Rates)
				if peer.store.name == "etcd" {
					r.Etcd = s
					r.Ratio = ratio
					r.Tie = tie
				} else {
					r.Postgres = s
					r.PostgresRatio = ratio
					r.PostgresTie = tie
				}
			}
			out = append(out, r)
		}
	}
	for _, c := range m.contestants {
		c.store.result.Durability = m.turns[turn{m.o.Rows[0], c}][0].report.Durability
	}
	return out
}

// side summarizes a contestant's rounds in a row.
func side(rounds []*turnResult) Side {
	s := Side{Connections: rounds[0].connections, Failed: []load.Failed{}}
	of := func(value func(*turnResult) float64) []float64 { return lists.Map(rounds, value) }
	s.Rates = of(func(p *turnResult) float64 { return p.report.All.Rate })
	s.Rate = load.Median(s.Rates)
	s.RateMin = slices.Min(s.Rates)
	s.RateMax = slices.Max(s.Rates)
	s.P50 = load.Micros(load.Median(of(func(p *turnResult) float64 { return float64(p.report.All.P50) })))
	s.P99 = load.Micros(load.Median(of(func(p *turnResult) float64 { return float64(p.report.All.P99) })))
	s.P999 = load.Micros(load.Median(of(func(p *turnResult) float64 { return float64(p.report.All.P999) })))
	s.Max = load.Micros(slices.Max(of(func(p *turnResult) float64 { return float64(p.report.All.Max) })))
	s.CPUs = load.Median(of(func(p *turnResult) float64 { return p.servers }))
	s.Bystanders = slices.Max(of(func(p *turnResult) float64 { return p.bystanders }))
	s.Attempts = load.Median(of(func(p *turnResult) float64 { return p.report.AttemptsPerIncrement }))
	s.RowCache = cacheRate(rounds)
	for _, p := range rounds {
		for _, f := range slices.Concat(p.report.Errors, p.report.WarmupErrors, inexact(p.report)) {
			s.fail(f)
		}
	}
	return s
}

// cacheRate returns the median hit rate of the rounds that have one.
func cacheRate(rounds []*turnResult) *float64 {
	var rates []float64
	for _, p := range rounds {
		if r := p.report.RowCacheHitRate; r != nil {
			rates = append(rates, *r)
		}
	}
	if len(rates) == 0 {
		return nil
	}
	m := load.Median(rates)
	return &m
}

// inexact returns an error if the counter does not match the acknowledged increments.
func inexact(r *load.Report) []load.Failed {
	if r.Counter == nil || r.Counter.Exact {
		return nil
	}
	return []load.Failed{{Op: load.Increment, Kind: "the counter is wrong", Count: 1, Example: r.Counter.String()}}
}

func (s *Side) fail(f load.Failed) {
	s.Errors += f.Count
	for i, have := range s.Failed {
		if have.Op == f.Op && have.Kind == f.Kind {
			s.Failed[i].Count += f.Count
			return
		}
	}
	s.Failed = append(s.Failed, f)
}
