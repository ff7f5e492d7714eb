// Package clockoffset estimates the offsets of other stores' wall clocks from round trips, and decides whether the local
// clock agrees with the majority. It never reads a clock itself.
package clockoffset

import (
	"slices"
	"time"

	"github.com/locuskv/locus/internal/base/invariant"
)

// Sample is what a store knows of another store's wall clock. It is relative to the local monotonic clock, so it
// stays valid when the local wall clock is set. Invariant: the true offset is within UncertaintyAt of Ahead.
type Sample struct {
	// Ahead is how far the other wall clock is ahead of this store's monotonic clock. Uncertainty is the largest possible
	// error of Ahead as of asked.
	Ahead, Uncertainty time.Duration
	// asked is when the probe was sent, on this store's monotonic clock.
	asked time.Duration
}

// NewSample returns the sample for a probe response. The other store read its wall clock at some moment of the round trip, so half of
// the round trip is the largest possible error. asked and answered are on this store's monotonic clock.
func NewSample(asked, answered, wall time.Duration) Sample {
	invariant.Check(asked <= answered, "a clock probe is answered before it was sent")
	half := (answered - asked) / 2
	return Sample{Ahead: wall - asked - half, Uncertainty: half, asked: asked}
}

// UncertaintyAt is the largest possible error at now. It grows with time, because two monotonic clocks may run at different
// rates.
func (c Sample) UncertaintyAt(now time.Duration, drift float64) time.Duration {
	return c.Uncertainty + time.Duration(float64(now-c.asked)*drift)
}

// Replaces says whether a new sample replaces an old one: if its error is no larger, or if the two contradict each other,
// which means that the other clock was set in between.
func (c Sample) Replaces(old Sample, now time.Duration, drift float64) bool {
	mine, theirs := c.UncertaintyAt(now, drift), old.UncertaintyAt(now, drift)
	return mine <= theirs || (c.Ahead-old.Ahead).Abs() > mine+theirs
}

// Offset is how far another store's wall clock is ahead of this store's wall clock. Uncertainty is the largest possible
// error.
type Offset struct{ By, Uncertainty time.Duration }

// Verdict is the result of comparing this store's wall clock with others.
type Verdict uint8

// The results of Judge.
const (
	Undecided Verdict = iota // the comparison does not decide: the last verdict stands
	InSync
	Skewed
)

// Judge compares this store's wall clock with the median of all, its own included. The clock is off if the median
// is further than tolerance from it even after the possible errors are allowed for, and right if the median is within
// three quarters of tolerance. In between the last verdict stands.
//
// A single other clock can confirm this one and not outvote it. It confirms it within twice the tolerance, because two
// right clocks may be that far apart.
//
// The second result is how far the median, or the single other clock, is ahead of this store's clock.
func Judge(others []Offset, tolerance time.Duration) (Verdict, time.Duration) {
	switch len(others) {
	case 0:
		return Undecided, 0
	case 1:
		if o := others[0]; o.By.Abs() <= 2*tolerance {
			return InSync, o.By
		}
		return Undecided, others[0].By
	}
	by := medianOf(others, func(o Offset) time.Duration { return o.By })
	least := medianOf(others, func(o Offset) time.Duration { return o.By - o.Uncertainty })
	most := medianOf(others, func(o Offset) time.Duration { return o.By + o.Uncertainty })
	switch {
	case by.Abs() <= tolerance*3/4:
		return InSync, by
	case least > tolerance || most < -tolerance:
		return Skewed, by
	}
	return Undecided, by
}

// medianOf returns the median of f over all clocks, of which this store's own counts as 0. Of two middle values it
// returns the one nearer to 0.
func medianOf(others []Offset, f func(Offset) time.Duration) time.Duration {
	all := make([]time.Duration, 1, len(others)+1)
	for _, o := range others {
		all = append(all, f(o))
	}
	slices.Sort(all)
	lo, hi := all[(len(all)-1)/2], all[len(all)/2]
	if lo.Abs() <= hi.Abs() {
		return lo
	}
	return hi
}
