package evidence

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/locuskv/locus/bench/history"
)

// The geometry of a chart in pixels, which the template repeats.
const (
	width       = 900
	bucketWidth = 6
	decade      = 24 // the height of a factor of ten
	decades     = 6  // from 100 s at the top to 100 µs
	labelWidth  = 12
	maxTicks    = 10 // on the axis of time
)

// maxCharts bounds the kinds of operations that get a chart of their own.
const maxCharts = 20

// timeline is the part of the page that shows latencies and faults over time.
type timeline struct {
	Charts  []chart
	Shades  []shade
	Seconds []tick
	Decades []tick
	Faults  int
}

type tick struct {
	At    int
	Label time.Duration
}

// shade is the shaded band that marks a fault in the charts. It has a label unless that would overlap the previous one.
type shade struct {
	Fault
	X, Width int
	Labelled bool
}

// chart shows one kind of operation. Its strings are SVG paths.
type chart struct {
	Kind                               string
	Counts                             [3]int // by history.Outcome
	Median, P99, Max, Aborted, Unknown string
}

// buckets has the latencies of one kind of operation, by the time of the call and by history.Outcome.
type buckets [width / bucketWidth][3][]history.Instant

// timeline lays out a chart for each kind of operation, the axes, and the faults.
func (r *Run) timeline() (t timeline) {
	end := float64(r.end()) + 1
	x := func(at time.Duration) int { return min(int(float64(at)/end*width), width-1) }

	// Collect the latencies by the kind of operation.
	kinds := make(map[string]*buckets)
	add := func(kind string, call, answer history.Instant, o history.Outcome) {
		if kinds[kind] == nil && len(kinds) >= maxCharts {
			kind = "Other operations"
		}
		if kinds[kind] == nil {
			kinds[kind] = new(buckets)
		}
		b := &kinds[kind][x(time.Duration(call))/bucketWidth][o]
		*b = append(*b, answer-call)
	}
	for _, o := range r.Operations {
		outcome := history.Committed // this includes a compare-and-swap that found another value
		if o.Output.Unknown {
			outcome = history.Indeterminate
		}
		add("Registers: "+o.Input.Kind.String(), o.Call, o.Return, outcome)
	}
	for _, o := range r.Transactions {
		kind := "Lists: reads"
		if slices.ContainsFunc(o.Steps, func(s history.Step) bool { return s.Append != 0 }) {
			kind = "Lists: appends"
		}
		if o.Via != "" {
			kind += ", " + o.Via
		}
		if o.Client != 0 { // client 0 is the scan of all replicas at the end
			add(kind, o.Call, o.Return, o.Outcome)
		}
	}
	for _, kind := range slices.Sorted(maps.Keys(kinds)) {
		t.Charts = append(t.Charts, kinds[kind].chart(kind))
	}

	// The axis of time has ticks at whole seconds or minutes, and the axis of latency at each power of ten.
	unit := time.Second
	if end > float64(5*time.Minute) {
		unit = time.Minute
	}
	step := unit * time.Duration(math.Ceil(end/float64(maxTicks*unit)))
	for at := time.Duration(0); float64(at) < end; at += step {
		t.Seconds = append(t.Seconds, tick{x(at), at})
	}
	for d := 100 * time.Second; len(t.Decades) <= decades; d /= 10 {
		t.Decades = append(t.Decades, tick{len(t.Decades) * decade, d})
	}

	t.Faults = len(r.Faults)
	t.Shades = shades(r.Faults, x)
	return t
}

// shades returns the shades of faults, given the function x that maps a time to a pixel. It leaves out a fault that
// begins in the same pixel as an earlier one and covers nothing more.
func shades(faults []Fault, x func(time.Duration) int) (out []shade) {
	start := -1
	covered := 0
	nextLabel := 0
	byStart := slices.SortedFunc(slices.Values(faults), func(a, b Fault) int { return cmp.Compare(a.At, b.At) })
	for _, f := range byStart {
		from := x(f.At)
		to := x(f.At+f.Lasted) + 1
		if from == start && to <= covered {
			continue
		}
		out = append(out, shade{f, from, to - from, from >= nextLabel})
		start = from
		covered = max(covered, to)
		if from >= nextLabel {
			nextLabel = from + labelWidth
		}
	}
	return out
}

func (b *buckets) chart(kind string) chart {
	c := chart{Kind: kind}
	for i, outcomes := range b {
		x := i * bucketWidth
		for o, latencies := range outcomes {
			c.Counts[o] += len(latencies)
		}
		if answered := outcomes[history.Committed]; len(answered) > 0 {
			slices.Sort(answered)
			// quantile returns a horizontal line across the bucket, on the logarithmic axis that has 100 s at its top.
			quantile := func(q float64) string {
				seconds := time.Duration(answered[int(math.Ceil(q*float64(len(answered))))-1]).Seconds()
				return fmt.Sprintf("M%d %.0fh%d", x, decade*min(max(2-math.Log10(seconds), 0), decades), bucketWidth)
			}
			c.Median += quantile(0.5)
			c.P99 += quantile(0.99)
			c.Max += quantile(1)
		}
		if len(outcomes[history.Aborted]) > 0 {
			c.Aborted += fmt.Sprintf("M%d 10l4 4m0-4l-4 4", x+1) // a cross
		}
		if len(outcomes[history.Indeterminate]) > 0 {
			c.Unknown += fmt.Sprintf("M%d 1h6l-3 7z", x) // a triangle
		}
	}
	return c
}
