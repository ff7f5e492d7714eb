package server

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/raftstore"
)

// stallShown is how long the status of a node shows a stall that has ended.
const stallShown = 10 * time.Minute

var (
	stallCount   = prometheus.NewDesc("locus_stalls_total", "Times that a stage of the store made no progress for a second or more.", []string{"stage"}, nil)
	stallSeconds = prometheus.NewDesc("locus_stall_seconds_total", "Duration of the stalls of a stage, including one that is going on.", []string{"stage"}, nil)
)

func collectStalls(ch chan<- prometheus.Metric, reports []raftstore.StallReport) {
	for _, r := range reports {
		ch <- prometheus.MustNewConstMetric(stallCount, counter, float64(r.Count), r.Stage)
		ch <- prometheus.MustNewConstMetric(stallSeconds, counter, r.Total.Seconds(), r.Stage)
	}
}

// recentStalls returns the stalls for a node's heartbeat.
func recentStalls(reports []raftstore.StallReport) (out []*locuspb.Stall) {
	for _, r := range reports {
		if r.Count > 0 && r.Ago < stallShown {
			out = append(out, &locuspb.Stall{Stage: r.Stage, DurationMs: r.Last.Milliseconds(), AgoMs: r.Ago.Milliseconds(), Ongoing: r.Ongoing})
		}
	}
	return out
}
