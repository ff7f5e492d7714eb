package history

import (
	"context"
	"runtime/metrics"
	"sync"
	"time"

	"github.com/locuskv/locus/internal/base/histogram"
	"github.com/locuskv/locus/internal/base/retry"
)

// Reading has a node's counters at one moment. All but the sizes count from the node's start.
type Reading struct {
	Requests               uint64
	Durations              histogram.Snapshot       // of the requests that were timed
	Stalled                map[string]time.Duration // by stage of the store
	DiskBytes, MemoryBytes uint64
}

// Recorder keeps the samples of one node. The zero value is ready for use.
type Recorder struct {
	mu struct {
		sync.Mutex
		samples []Sample // the oldest first
	}
}

// Run takes a sample in every Interval until ctx ends.
func (r *Recorder) Run(ctx context.Context, read func() Reading) {
	before, began := read(), time.Now()
	for range retry.Ticks(ctx, Interval) {
		after, now := read(), time.Now()
		if now.Sub(began) < Interval/2 {
			continue // the tick before was late, and so short an interval would give erratic rates
		}
		s := difference(&before, &after)
		s.End, s.Length = now, now.Sub(began)
		r.mu.Lock()
		r.mu.samples = recent(append(r.mu.samples, s), now)
		r.mu.Unlock()
		before, began = after, now
	}
}

// Samples returns the samples of the last Span, the oldest first.
func (r *Recorder) Samples() []Sample {
	r.mu.Lock()
	defer r.mu.Unlock()
	return recent(r.mu.samples, time.Now())
}

// difference returns what has happened between two readings.
func difference(before, after *Reading) Sample {
	s := Sample{Requests: after.Requests - before.Requests, DiskBytes: after.DiskBytes, MemoryBytes: after.MemoryBytes}
	counts := after.Durations.Counts
	for i := range counts {
		counts[i] -= before.Durations.Counts[i]
	}
	s.P50, s.P99 = quantile(counts[:], 0.5), quantile(counts[:], 0.99)
	for stage, total := range after.Stalled { // a slow disk stalls several stages at once, so a sum would count it twice
		s.Stalled = max(s.Stalled, total-before.Stalled[stage])
	}
	return s
}

// quantile estimates a quantile from the buckets of a histogram, by linear interpolation within its bucket. It returns 0
// for an empty histogram, and at most the last bound.
func quantile(counts []uint64, q float64) time.Duration {
	var total uint64
	for _, n := range counts {
		total += n
	}
	if total == 0 {
		return 0
	}
	rank, lower := q*float64(total), time.Duration(0)
	for i := range histogram.Buckets {
		n, upper := float64(counts[i]), histogram.Bound(i)
		if rank <= n {
			return lower + time.Duration(float64(upper-lower)*rank/n)
		}
		rank, lower = rank-n, upper
	}
	return lower
}

// MemoryBytes returns the memory that the Go runtime holds. Unlike the resident set size, it does not include mapped
// files, which the kernel can evict at any time.
func MemoryBytes() uint64 {
	m := []metrics.Sample{{Name: "/memory/classes/total:bytes"}, {Name: "/memory/classes/heap/released:bytes"}}
	metrics.Read(m)
	return m[0].Value.Uint64() - m[1].Value.Uint64()
}
