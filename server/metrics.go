package server

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/base/histogram"
	"github.com/locuskv/locus/server/checker"
	"github.com/locuskv/locus/server/internal/observe/queuemetrics"
)

// collector exports the counters of the store and the transport to Prometheus when they are scraped. The metrics are
// named after the steps of the write path.
type collector struct {
	node       *node
	metrics    []metric
	histograms []*prometheus.Desc // of histogramTable
	queues     *queuemetrics.Collector
}

var rangeChecks = prometheus.NewDesc("locus_range_checks_total",
	"Comparisons of the replicas of ranges by this node, by result: equal, damaged, unclear or unchecked.", []string{"result"}, nil)

type metric struct {
	desc  *prometheus.Desc
	kind  prometheus.ValueType
	value func(s *sample) float64
}

func newCollector(n *node) *collector {
	c := &collector{node: n, queues: queuemetrics.New(n.store, n.cmap, n.clock)}
	for _, m := range metricTable {
		c.metrics = append(c.metrics, metric{
			desc: prometheus.NewDesc(m.name, m.help, nil, nil), kind: m.kind, value: m.value,
		})
	}
	for _, h := range histogramTable {
		c.histograms = append(c.histograms, prometheus.NewDesc(h.name, h.help, nil, nil))
	}
	return c
}

// Describe implements prometheus.Collector.
func (c *collector) Describe(ch chan<- *prometheus.Desc) {
	for _, m := range c.metrics {
		ch <- m.desc
	}
	for _, d := range c.histograms {
		ch <- d
	}
	ch <- requestDuration
	ch <- rangeChecks
	ch <- keyspaceBytes
	ch <- stallCount
	ch <- stallSeconds
	ch <- limitUsed
	ch <- limitFullness
	ch <- cutOffNodes
	ch <- nodeSlow
	ch <- unanswered
	c.queues.Describe(ch)
}

// Collect implements prometheus.Collector.
func (c *collector) Collect(ch chan<- prometheus.Metric) {
	s := takeSample(c.node)
	for _, m := range c.metrics {
		ch <- prometheus.MustNewConstMetric(m.desc, m.kind, m.value(s))
	}
	for i, d := range c.histograms {
		ch <- newHistogram(d, histogramTable[i].value(s))
	}
	for kind, h := range c.node.dispatcher.Durations() {
		ch <- newHistogram(requestDuration, &h, kind)
	}
	collectStalls(ch, s.flow.Stalls)
	collectAlerts(ch, c.node)
	collectKeyspaces(ch, c.node)
	c.queues.Collect(ch)
	for number := range locuspb.CheckResult_name {
		result := locuspb.CheckResult(number)
		ch <- prometheus.MustNewConstMetric(rangeChecks, counter, float64(c.node.checks.Count(result)), checker.ResultName(result))
	}
}

// histogramTable has the histograms of the store, which are named after the steps of the write path.
var histogramTable = []struct {
	name, help string
	value      func(s *sample) *histogram.Snapshot
}{
	{"locus_evaluate_duration_seconds", "Time that commands spent queued and being evaluated in their range's sequencer.", func(s *sample) *histogram.Snapshot { return &s.store.Evaluate }},
	{"locus_append_duration_seconds", "How long it took to write a frame to the Raft log and to sync it.", func(s *sample) *histogram.Snapshot { return &s.store.Append }},
	{"locus_commit_duration_seconds", "Time from proposing an entry on this node until a quorum had it on disk.", func(s *sample) *histogram.Snapshot { return &s.store.Commit }},
	{"locus_apply_duration_seconds", "How long it took from an entry's commit until readers here saw it.", func(s *sample) *histogram.Snapshot { return &s.store.Apply }},
}

var requestDuration = prometheus.NewDesc("locus_request_duration_seconds",
	"How long this node took to answer requests, errors included. One in 16 is timed and counts as 16. Runs of range functions are all timed, at their gateway.",
	[]string{"kind"}, nil)

// newHistogram makes Prometheus's form of a histogram, whose buckets are cumulative.
func newHistogram(d *prometheus.Desc, h *histogram.Snapshot, labels ...string) prometheus.Metric {
	buckets, count := make(map[float64]uint64, histogram.Buckets), uint64(0)
	for i := range histogram.Buckets {
		count += h.Counts[i]
		buckets[histogram.Bound(i).Seconds()] = count
	}
	return prometheus.MustNewConstHistogram(d, count+h.Counts[histogram.Buckets], h.Seconds, buckets, labels...)
}
