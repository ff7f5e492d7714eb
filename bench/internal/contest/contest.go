// Package contest schedules the measurements of all comparisons in "locus bench peers". A row is one workload on which
// stores are compared. Short probes first find each store's best number of connections for a row, and the stores then
// take turns for several rounds. load.Verdict judges the rates.
package contest

import (
	"context"
	"fmt"
	"time"

	"github.com/locuskv/locus/internal/base/retry"
)

// Plan says how often and how long each entry is measured.
type Plan struct {
	Rounds           int
	Duration, Warmup time.Duration // of one turn in a round
	// Logf reports the progress.
	Logf func(format string, args ...any)
}

// Entry is one of the stores that a row compares.
type Entry struct {
	Name string
	// Candidates are the numbers of connections to try, in order. There are none for a client that manages its own.
	Candidates []int
	// Measure runs a turn, and returns its operations per second.
	Measure func(context.Context, Turn) (float64, error)

	// Plan.Run sets these to the chosen number of connections, which is 0 without candidates, and to the rate of each
	// round.
	Connections int
	Rates       []float64
}

// Turn is one measurement.
type Turn struct {
	Connections      int
	Duration, Warmup time.Duration
	// Probe says that the turn only helps to choose the connections, and is not part of the result.
	Probe bool
}

// Pooled returns the candidates for a client whose connections carry one request at a time: one connection for each
// caller, and then half as many each time, down to four. If fixed is positive, it is the only candidate.
func Pooled(callers, fixed int) []int {
	if fixed > 0 {
		return []int{fixed}
	}
	candidates := []int{callers}
	for n := callers / 2; n >= 4; n /= 2 {
		candidates = append(candidates, n)
	}
	return candidates
}

// Multiplexed returns the candidates for a client whose connections carry any number of requests.
func Multiplexed(callers int) []int {
	candidates := []int{1}
	for n := 4; n <= min(callers, 64); n *= 4 {
		candidates = append(candidates, n)
	}
	return candidates
}

// Run chooses the connections of all entries, and then measures all rows in each round. The entries of a row follow
// each other, so that changes in the machine's speed affect them all. The entry that goes first changes every round.
func (p Plan) Run(ctx context.Context, rows ...[]*Entry) error {
	for _, row := range rows {
		for _, e := range row {
			if err := p.choose(ctx, e); err != nil {
				return fmt.Errorf("probing %s: %w", e.Name, err)
			}
		}
	}

	for round := range p.Rounds {
		for _, row := range rows {
			for i := range row {
				e := row[(i+round)%len(row)]
				rate, err := e.Measure(ctx, Turn{Connections: e.Connections, Duration: p.Duration, Warmup: p.Warmup})
				if err != nil {
					return fmt.Errorf("measuring %s: %w", e.Name, err)
				}
				p.Logf("round %d of %d: %s: %.0f ops/s", round+1, p.Rounds, e.Name, rate)
				e.Rates = append(e.Rates, rate)
			}
		}
	}
	return nil
}

// pastThePeak is the share of the best rate below which a probe ends the search. A smaller drop may be noise.
const pastThePeak = 0.75

// choose gives an entry the candidate with the highest rate in a short probe.
func (p Plan) choose(ctx context.Context, e *Entry) error {
	if len(e.Candidates) > 0 {
		e.Connections = e.Candidates[0]
	}
	if len(e.Candidates) < 2 {
		return nil
	}

	length := min(p.Duration, max(p.Duration/10, time.Second))
	var best float64
	for _, n := range e.Candidates {
		probe := Turn{Connections: n, Duration: length, Warmup: min(p.Warmup, length/2), Probe: true}
		rate, err := e.Measure(ctx, probe)
		if err != nil {
			return err
		}
		p.Logf("probe: %s: %.0f ops/s with %d connections", e.Name, rate, n)
		if rate > best {
			best = rate
			e.Connections = n
		} else if rate < pastThePeak*best {
			break
		}
	}
	return nil
}

// AwaitQuiet waits before a turn of the given duration until background work, such as compaction, has ended. It takes
// the work to have ended when the CPU time grows by less than a third of the interval between two samples. It gives up
// after 40 intervals, or at once if the CPU time is 0, which means unknown.
func AwaitQuiet(ctx context.Context, duration time.Duration, cpu func() time.Duration) {
	interval := min(duration, 250*time.Millisecond)
	for range 40 {
		before := cpu()
		if before == 0 || retry.Sleep(ctx, interval) != nil || cpu()-before < interval/3 {
			return
		}
	}
}
