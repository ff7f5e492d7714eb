package load

import (
	"cmp"
	"fmt"
	"slices"
	"time"
)

// Report is the result of a run, also in JSON.
type Report struct {
	Target    string  `json:"target,omitempty"` // set by the caller
	Workload  string  `json:"workload"`
	Clients   int     `json:"clients"`
	Rate      float64 `json:"rate,omitempty"` // operations per second of an open loop
	Keys      int     `json:"keys"`
	ValueSize int     `json:"value_size"`
	Choice    string  `json:"choice"`
	Warmup    float64 `json:"warmup_seconds"`
	// Seconds is the measured time, after the warm-up.
	Seconds float64 `json:"seconds"`
	// All covers all operations together, Kinds each kind separately.
	All   Operations   `json:"all"`
	Kinds []Operations `json:"kinds"`
	// Errors are the errors in the measured time, WarmupErrors those in the warm-up. The numbers above don't include
	// failed operations.
	Errors       []Failed `json:"errors"`
	WarmupErrors []Failed `json:"warmup_errors,omitempty"`
	// NotStarted is the number of operations of an open loop that fell due but were never started, because all clients
	// were busy.
	NotStarted int64 `json:"unbegun,omitempty"`
	// AttemptsPerIncrement is 1 if no increment had to be repeated because of a concurrent one.
	AttemptsPerIncrement float64        `json:"attempts_per_increment,omitempty"`
	RecordsPerScan       float64        `json:"records_per_scan,omitempty"`
	Counter              *CounterReport `json:"counter,omitempty"`
	// Durability describes what the target's acknowledgements guarantee. RowCacheHitRate is the share of reads that its
	// row cache answered. Both are set by the caller.
	Durability      string   `json:"durability,omitempty"`
	RowCacheHitRate *float64 `json:"row_cache_hit_rate,omitempty"`
}

// Operations summarizes the successful operations of a kind. Ops and Rate count operations that ended within the
// measured time. The latencies also include those that were under way at its end, however long they took. All numbers
// are zero if there were no operations.
type Operations struct {
	Kind   Kind    `json:"kind,omitempty"`
	Ops    int64   `json:"ops"`
	Rate   float64 `json:"ops_per_second"`
	Mean   Micros  `json:"mean_us"`
	P50    Micros  `json:"p50_us"`
	P90    Micros  `json:"p90_us"`
	P99    Micros  `json:"p99_us"`
	P999   Micros  `json:"p99_9_us"`
	Max    Micros  `json:"max_us"`
	Failed int64   `json:"errors"`
}

// Micros is a time in microseconds.
type Micros float64

func micros(d time.Duration) Micros { return Micros(float64(d) / float64(time.Microsecond)) }

// Duration converts m.
func (m Micros) Duration() time.Duration {
	return time.Duration(float64(m) * float64(time.Microsecond))
}

// Failed counts operations that failed in the same way.
type Failed struct {
	Op      Kind   `json:"op"`
	Kind    string `json:"kind"`
	Count   int64  `json:"count"`
	Example string `json:"example"` // text of one of the errors
}

// CounterReport compares the counter with the increments.
type CounterReport struct {
	Before       int64 `json:"before"`
	After        int64 `json:"after"`
	Acknowledged int64 `json:"acknowledged"` // warm-up included
	Failed       int64 `json:"failed"`       // calls that may or may not have taken effect
	// Exact says that the counter increased by all acknowledged increments, plus possibly some of the failed ones. No
	// other program may use the counter during the run.
	Exact bool `json:"exact"`
}

// String describes the comparison.
func (c *CounterReport) String() string {
	text := fmt.Sprintf("rose from %d to %d by %d acknowledged increments", c.Before, c.After, c.Acknowledged)
	if c.Failed > 0 {
		text += fmt.Sprintf(" and %d that failed", c.Failed)
	}
	return text
}

// Loaded is the result of loading the keys, also in JSON.
type Loaded struct {
	Keys      int     `json:"keys"`
	ValueSize int     `json:"value_size"`
	Seconds   float64 `json:"seconds"`
	Rate      float64 `json:"keys_per_second"`
}

// NewLoaded reports that all keys were written.
func NewLoaded(o Options, took time.Duration) Loaded {
	return Loaded{o.Keys, o.ValueSize, took.Seconds(), float64(o.Keys) / took.Seconds()}
}

func (r *run) report(warm *tally) *Report {
	total := r.recorder.total
	took := r.o.Duration
	out := &Report{
		Workload: r.o.Workload, Clients: r.o.Clients, Rate: r.o.Rate, Keys: r.o.Keys, ValueSize: r.o.ValueSize,
		Choice: r.choice, Warmup: r.o.Warmup.Seconds(), Seconds: took.Seconds(),
		Errors: total.errors(), WarmupErrors: warm.errors(), NotStarted: r.late.Load(),
	}
	for _, k := range kinds {
		l, used := total.latencies[k]
		failed := total.failedOf(k)
		if !used && failed == 0 {
			continue
		}
		if l == nil {
			l = new(latencies)
		}
		out.Kinds = append(out.Kinds, operations(k, l, took, failed))
	}
	out.All = operations("", total.all(), took, total.failed())
	if n := total.of(Increment).count(); n > 0 {
		out.AttemptsPerIncrement = float64(total.attempts) / float64(n)
	}
	if n := total.of(Scan).count(); n > 0 {
		out.RecordsPerScan = float64(total.records) / float64(n)
	}
	return out
}

func operations(k Kind, l *latencies, took time.Duration, failed int64) Operations {
	q := func(q float64) Micros { return micros(l.quantile(q)) }
	return Operations{
		Kind: k, Ops: l.ended, Rate: float64(l.ended) / took.Seconds(), Mean: micros(l.mean()),
		P50: q(0.5), P90: q(0.9), P99: q(0.99), P999: q(0.999), Max: micros(l.max), Failed: failed,
	}
}

// errors returns the errors in a fixed order, the most frequent first.
func (t *tally) errors() []Failed {
	out := []Failed{}
	for f, e := range t.failures {
		out = append(out, Failed{Op: f.op, Kind: f.kind, Count: e.count, Example: e.example})
	}
	slices.SortFunc(out, func(a, b Failed) int {
		return cmp.Or(cmp.Compare(b.Count, a.Count), cmp.Compare(a.Op, b.Op), cmp.Compare(a.Kind, b.Kind))
	})
	return out
}

func (t *tally) failedOf(k Kind) int64 {
	var n int64
	for f, e := range t.failures {
		if f.op == k {
			n += e.count
		}
	}
	return n
}

// Median returns the median of some measurements, or 0 if there are none.
func Median[T ~int64 | ~float64](values []T) T {
	if len(values) == 0 {
		return 0
	}
	sorted := slices.Sorted(slices.Values(values))
	return (sorted[(len(sorted)-1)/2] + sorted[len(sorted)/2]) / 2
}
