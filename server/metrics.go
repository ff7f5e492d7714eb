package server

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/server/checker"
)

// collector exports the counters of the store and the transport to Prometheus when they are scraped. The metrics are
// named after the steps of the write path.
type collector struct {
	node       *Node
	metrics    []metric
	histograms []*prometheus.Desc // of histogramTable
}

var rangeChecks = prometheus.NewDesc("locus_range_checks_total",
	"Comparisons of the replicas of ranges by this node, by result: equal, damaged, unclear or unchecked.", []string{"result"}, nil)

type metric struct {
	desc  *prometheus.Desc
	kind  prometheus.ValueType
	value func(s *sample) float64
}

func newCollector(n *Node) *collector {
	c := &collector{node: n}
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
	ch <- stallCount
	ch <- stallSeconds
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
	for kind, name := range requestKindNames {
		h := c.node.dispatcher.latencies[kind].Snapshot()
		ch <- newHistogram(requestDuration, &h, name)
	}
	collectStalls(ch, s.flow.Stalls)
	for number := range locuspb.CheckResult_name {
		result := locuspb.CheckResult(number)
		ch <- prometheus.MustNewConstMetric(rangeChecks, counter, float64(c.node.checks.Count(result)), checker.ResultName(result))
	}
}
