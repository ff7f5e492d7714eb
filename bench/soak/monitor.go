package soak

import (
	"context"
	"fmt"
	"os"
	"sync"
	"time"

	"github.com/locuskv/locus/bench/cluster"
)

const (
	// pollEvery is how often the nodes are read. Peaks that are shorter can be missed.
	pollEvery = 500 * time.Millisecond
	// A node that takes longer for its metrics keeps its previous figures, so that a stall does not stop the time series.
	pollWithin = 2 * time.Second

	transfersMetric = "locus_lease_transfers_total"
)

// monitor makes the time series.
type monitor struct {
	o        Options
	report   *Report
	workload *workload
	probe    *probe
	nodes    []observedNode

	sample     Sample    // the one under way
	since      time.Time // when it began
	records    uint64    // writes of the phase that were acknowledged by then
	device     int64     // bytes written to the device by then
	duringLoad []request
}

// observedNode has the last readings of a node's process.
type observedNode struct {
	*cluster.Node
	pid     int
	written int64
	metrics map[string]float64
	// What the counters have gained during the sample.
	gained struct {
		written int64
		Elections
	}
}

func newMonitor(o Options, r *Report, w *workload, p *probe) *monitor {
	m := &monitor{o: o, report: r, workload: w, probe: p}
	for _, n := range w.nodes {
		m.nodes = append(m.nodes, observedNode{Node: n})
	}
	return m
}

// observe runs a phase. It adds a sample after each interval, and a shorter one at the end.
func (m *monitor) observe(ctx context.Context, p phase) error {
	if m.since.IsZero() {
		m.poll(ctx)
		m.reset()
	}
	m.workload.writer.Store(nil)
	m.records, m.since = 0, time.Now()
	done := make(chan error, 1)
	go func() { done <- p.run(ctx) }()
	for {
		select {
		case err := <-done:
			m.poll(ctx)
			m.emit(p.name)
			return err
		case <-time.After(min(pollEvery, m.o.Interval-time.Since(m.since))):
			m.poll(ctx)
			if time.Since(m.since) >= m.o.Interval {
				m.emit(p.name)
			}
		}
	}
}

// poll reads all nodes, and raises the peaks of the sample.
func (m *monitor) poll(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, pollWithin)
	defer cancel()
	var wg sync.WaitGroup
	for i := range m.nodes {
		wg.Go(func() { m.nodes[i].read(ctx) })
	}
	wg.Wait()
	s := &m.sample
	for _, n := range m.nodes {
		if memory, ok := n.Memory(); ok {
			s.Memory = max(s.Memory, memory)
			s.Leaderless = max(s.Leaderless, int(n.metrics["locus_replicas_leaderless"]), int(n.metrics["locus_driver_ranges_unavailable"]))
		}
		if _, ok := n.metrics[transfersMetric]; ok {
			m.report.TransfersKnown = true
		}
	}
}

// emit completes the sample and begins the next.
func (m *monitor) emit(phase string) {
	now := time.Now()
	records := m.workload.acknowledged()
	requests := m.probe.take()
	s := m.sample
	s.Phase = phase
	s.At = now.Sub(m.report.Begun).Seconds()
	s.Seconds = now.Sub(m.since).Seconds()
	s.Records, s.Second = records-m.records, latencyOf(requests)
	for _, n := range m.nodes {
		s.EngineBytes = max(s.EngineBytes, int64(n.metrics["locus_engine_bytes"]))
		s.LogBytes = max(s.LogBytes, int64(n.metrics["locus_log_bytes"]))
		s.Ranges = max(s.Ranges, int(n.metrics["locus_replicas"]))
		if files, err := os.ReadDir(fmt.Sprintf("/proc/%d/fd", n.pid)); err == nil {
			s.OpenFiles = max(s.OpenFiles, len(files))
		}
		s.WrittenBytes += n.gained.written / nodeCount
		s.Elections.add(n.gained.Elections)
	}
	s.DeviceBytes = max(0, deviceWritten(m.nodes[0].Dir())-m.device) / nodeCount
	s.Elections.Splits = m.nodes[0].gained.Splits // every node applies each split
	if phase == phaseLoad {
		m.duringLoad = append(m.duringLoad, requests...)
	}
	m.report.Samples = append(m.report.Samples, s)
	m.since, m.records = now, records
	m.reset()
	if m.o.OnSample != nil {
		m.o.OnSample(s)
	}
}

func (m *monitor) reset() {
	m.sample, m.device = Sample{}, deviceWritten(m.nodes[0].Dir())
	for i := range m.nodes {
		m.nodes[i].gained.written, m.nodes[i].gained.Elections = 0, Elections{}
	}
}

// read updates the readings. Those of a node that is down, or is starting, stay as they are.
func (n *observedNode) read(ctx context.Context) {
	if pid := n.Block().PID; pid != n.pid { // the counters of a new process begin at zero
		n.pid = pid
		n.written = 0
		n.metrics = nil
	}
	written, err := bytesWritten(n.pid)
	if err != nil {
		return
	}
	n.gained.written += written - n.written
	n.written = written
	metrics, err := n.Metrics(ctx)
	if err != nil {
		return
	}
	gain := func(name string) int { return int(metrics[name] - n.metrics[name]) }
	n.gained.add(Elections{Won: gain("locus_elections_total"), Splits: gain("locus_splits_total"), Transfers: gain(transfersMetric)})
	n.metrics = metrics
}
