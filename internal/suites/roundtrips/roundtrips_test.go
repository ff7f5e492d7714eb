//go:build integration

package roundtrips

import (
	"context"
	"flag"
	"fmt"
	"math"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/internal/base/parallel"
)

var rows = flag.String("rows", "", "measure only the rows whose names match this regular expression")

const (
	// quiet is a pause after which all ranges have quiesced, also those that expected more reads (rule D11).
	quiet = 17 * time.Second
	// repetitions is how often an operation is measured in steady use.
	repetitions = 5
	// rampUp is how long contending callers run before their commits are counted, and counted how long after that.
	rampUp, counted = 40 * roundTrip, 100 * roundTrip
)

func TestRoundTrips(t *testing.T) {
	chosen := regexp.MustCompile(*rows)
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		var table strings.Builder
		defer func() { t.Log("\n" + table.String()) }()

		fmt.Fprintf(&table, "%-50s %6s %6s   %s\n", "round trips", "steady", "idle", "repetitions")
		for _, o := range operations {
			if !chosen.MatchString(o.name) {
				continue
			}
			samples, idle := w.measure(t, o)
			steady := slices.Sorted(slices.Values(samples))[repetitions/2]
			fmt.Fprintf(&table, "%-50s %6v %6v   %v\n", o.name, steady, idle, samples)
			assert.True(t, o.steady <= steady && steady <= o.mostSteady(), "%s, in steady use: %v", o.name, samples)
			assert.True(t, o.idle <= idle && idle <= o.mostIdle(), "%s, on idle ranges: %v", o.name, idle)
		}

		fmt.Fprintf(&table, "\n%-50s %6s %6s\n", "commits per round trip", "seen", "floor")
		for _, c := range contentions {
			if !chosen.MatchString(c.name) {
				continue
			}
			rate := w.contend(t, c)
			fmt.Fprintf(&table, "%-50s %6.2f %6.2f\n", fmt.Sprint(c.callers, " ", c.name), rate, c.floor)
			assert.GreaterOrEqual(t, rate, c.floor, c.name)
		}
		require.Empty(t, w.misplaced(t), "leases have moved, so the counts mean little")
	})
}

// TestReadsDoNotGrowWithRanges: four times as many ranges cost a read at most one more round trip.
func TestReadsDoNotGrowWithRanges(t *testing.T) {
	for _, wide := range operations {
		if !strings.Contains(wide.name, " 48 ") {
			continue
		}
		i := slices.IndexFunc(operations, func(o operation) bool { return o.name == strings.Replace(wide.name, " 48 ", " 12 ", 1) })
		require.GreaterOrEqual(t, i, 0, "%s has no row with 12 ranges", wide.name)
		assert.LessOrEqual(t, wide.steady, operations[i].steady+1, wide.name)
		assert.LessOrEqual(t, wide.idle, operations[i].idle+1, wide.name)
	}
}

// measure returns the round trips of an operation on idle ranges, and of the repetitions that follow.
func (w *world) measure(t *testing.T, o operation) (steady []float64, idle float64) {
	once := func() float64 {
		began := time.Now()
		require.NoError(t, o.do(w), o.name)
		// A message that is not answered to its sender counts as a half. Shorter waits, such as for a batch, do not count.
		return math.Round(2*float64(time.Since(began))/float64(roundTrip)) / 2
	}
	// This opens connections, and fills the caches of each gateway. The client's search for slow nodes may take the turn of one.
	for range 2*len(w.cluster.Nodes) - 1 {
		once()
	}
	time.Sleep(quiet)
	idle = once()
	for range repetitions {
		if o.name == occasionalTransfer {
			time.Sleep(2 * time.Second)
		}
		steady = append(steady, once())
	}
	return steady, idle
}

// contend returns the commits per round trip of callers that repeat an operation without a pause.
func (w *world) contend(t *testing.T, c contention) float64 {
	var commits atomic.Int64
	from := time.Now().Add(rampUp)
	until := from.Add(counted)
	patient := *w
	var cancel context.CancelFunc
	patient.ctx, cancel = context.WithTimeout(w.ctx, 5*time.Minute) // a caller may wait for all others, several times
	defer cancel()
	require.NoError(t, parallel.All(c.callers, func(caller int) error {
		for time.Now().Before(until) {
			if err := c.do(&patient, caller); err != nil {
				return err
			}
			if now := time.Now(); now.After(from) && !now.After(until) {
				commits.Add(1)
			}
		}
		return nil
	}), c.name)
	return float64(commits.Load()) / float64(counted/roundTrip)
}
