package histogram

import (
	"math/bits"
	"sync/atomic"
	"time"
)

const (
	// Buckets is the number of buckets that have an upper bound. What is longer than the last bound is in one more.
	Buckets = 18
	// smallest is the upper bound of the first bucket. Each further bound is twice the one before.
	smallest = 50 * time.Microsecond
)

// Bound returns the upper bound of bucket i, which the bucket includes. The last one is 6.5536 s.
func Bound(i int) time.Duration { return smallest << i }

// Histogram counts durations. The zero value is ready for use. Its methods may be called concurrently.
type Histogram struct {
	counts [Buckets + 1]atomic.Uint64
	// micros is the sum in microseconds: nanoseconds would overflow after months of a thousand waiting requests.
	micros atomic.Uint64
}

// Observe counts a duration.
func (h *Histogram) Observe(d time.Duration) { h.ObserveSample(d, 1) }

// ObserveSample counts a duration that stands for as many: one of every so many is measured. So the counts and their
// rates are right without a factor.
func (h *Histogram) ObserveSample(d time.Duration, standsFor int) {
	d = max(d, 0)
	h.counts[bucketOf(d)].Add(uint64(standsFor))
	h.micros.Add(uint64(d) * uint64(standsFor) / uint64(time.Microsecond))
}

// bucketOf returns the bucket of a duration. The bounds double, so it is the length of a binary number.
func bucketOf(d time.Duration) int {
	return min(bits.Len64(uint64(max(d-1, 0)/smallest)), Buckets)
}

// Snapshot is a histogram at one moment.
type Snapshot struct {
	// Counts has the number of durations in each bucket; the last one has no upper bound.
	Counts [Buckets + 1]uint64
	// Seconds is the sum of all durations.
	Seconds float64
}

// Snapshot returns the current counts.
func (h *Histogram) Snapshot() (s Snapshot) {
	for i := range h.counts {
		s.Counts[i] = h.counts[i].Load()
	}
	s.Seconds = float64(h.micros.Load()) / 1e6
	return s
}
