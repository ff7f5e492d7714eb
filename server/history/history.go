// Package history keeps the last hour of a few measurements of each node, for the graphs of the dashboard.
//
//	Reading ──every 10 s──▶ Recorder ──Node.History──▶ Collector ──▶ dashboard
//	(counters of a node)    (on every node)            (on the node that serves the page)
//
// The history is in memory, and its size does not depend on the number of ranges. It holds no keys or values. Nodes
// exchange the ages of samples instead of their times, so their clocks need not agree.
package history

import (
	"slices"
	"time"
)

const (
	// Span is how long samples are kept.
	Span = time.Hour
	// Interval is the time between two samples.
	Interval = 10 * time.Second

	maxSamples = int(Span / Interval)
)

// Sample describes one interval of a node.
type Sample struct {
	End    time.Time
	Length time.Duration // longer than Interval if the process was suspended
	// Requests is the number of requests that the node received.
	Requests uint64
	// P50 and P99 are percentiles of the durations of the requests that were timed in this interval; 0: none was.
	P50, P99 time.Duration
	// Stalled is how long the stage of the store that stalled most made no progress.
	Stalled time.Duration
	// DiskBytes and MemoryBytes are the values at End.
	DiskBytes, MemoryBytes uint64
}

// recent returns a copy of the samples that are still kept at a time. The oldest come first, in both lists.
func recent(samples []Sample, now time.Time) []Sample {
	samples = samples[max(0, len(samples)-maxSamples):]
	for len(samples) > 0 && now.Sub(samples[0].End) > Span {
		samples = samples[1:]
	}
	return slices.Clone(samples)
}
