package server

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/histogram"
)

// latencySampling: one of this many requests is timed, and counts as many times.
const latencySampling = 16

// requestKind is the label of locus_request_duration_seconds.
type requestKind int

const (
	kindGet requestKind = iota
	kindScan
	kindWrite
	kindCall
	kindRun
	kindOther // what clients ask on their own account: a range's clock, the end of sessions
	requestKinds
)

var requestKindNames = [requestKinds]string{"get", "scan", "write", "call", "run", "other"}

func kindOf(req *locuspb.Request) requestKind {
	switch req.Op.(type) {
	case *locuspb.Request_Get:
		return kindGet
	case *locuspb.Request_Scan:
		return kindScan
	case *locuspb.Request_Write, *locuspb.Request_Transact, *locuspb.Request_TransactAdds:
		return kindWrite
	case *locuspb.Request_Call, *locuspb.Request_Procedure:
		return kindCall
	default:
		return kindOther
	}
}

// latencies measures how long this node takes to answer requests, with those that fail.
type latencies [requestKinds]histogram.Histogram

// timed returns done, or for one request in latencySampling a function that also counts the time until it is called. The
// high bits of draw, a random number, choose the request.
func (l *latencies) timed(req *locuspb.Request, draw uint32, done func(*locuspb.Response)) func(*locuspb.Response) {
	if draw >= 1<<32/latencySampling {
		return done
	}
	h, began := &l[kindOf(req)], time.Now()
	return func(resp *locuspb.Response) {
		h.ObserveSample(time.Since(began), latencySampling)
		done(resp)
	}
}

// run counts a run of a range or map function. There are few enough to time all of them.
func (l *latencies) run(began time.Time) { l[kindRun].Observe(time.Since(began)) }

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
