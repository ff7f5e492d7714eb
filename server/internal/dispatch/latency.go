package dispatch

import (
	"time"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/base/histogram"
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
	case *locuspb.Request_Write, *locuspb.Request_Transact, *locuspb.Request_TransactAdds, *locuspb.Request_TransactSends:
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

// CountRun counts a run of a range or map function that has ended. Runs do not pass through the dispatcher, and there
// are few enough to time all of them.
func (d *Dispatcher) CountRun(began time.Time) {
	d.received.Add(1)
	d.latencies[kindRun].Observe(time.Since(began))
}

// Durations returns the histogram of each kind of request, by the kind's name.
func (d *Dispatcher) Durations() map[string]histogram.Snapshot {
	all := make(map[string]histogram.Snapshot, requestKinds)
	for kind, name := range requestKindNames {
		all[name] = d.latencies[kind].Snapshot()
	}
	return all
}

// Received returns the number of requests and runs so far. It leaves out requests that may be parked.
func (d *Dispatcher) Received() uint64 { return d.received.Load() }

// UnderWay returns the number of requests that are not answered yet. It leaves out requests that may be parked.
func (d *Dispatcher) UnderWay() int64 { return d.underWay.Load() }
