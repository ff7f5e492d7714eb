package heartbeat

import (
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/raftstore"
)

// fullReportEvery forces a full report at least once in this many heartbeats, so that an error in incremental reports
// does not persist.
const fullReportEvery = 32

// reportBuilder makes heartbeats that report only what has changed since the last report that the placement driver
// has (its base). With 1,000 idle ranges, a full report costs the node and the driver far more than the ranges do.
//
//	build ─▶ send ─▶ answered: taken ─▶ the next report builds on this one
//	                           not taken, or no answer ─▶ the next one is full, or builds on an earlier report
//
// The driver accepts a report with a base only if that base is the newest report that it has. Invariant: what the
// driver believes of a store is what the store said in one report. So a lost answer, a new driver and a restart of
// the node each cost one full report.
type reportBuilder struct {
	base uint64 // clock of the last report that the driver has accepted; 0: none
	// acked is the content of that report, sent that of the last report built; both are ordered by range id.
	acked, sent []replicaReport
	age         int // reports since the last full one
}

// replicaReport is what a report says of a replica.
type replicaReport struct {
	info raftstore.RangeInfo
	loadReport
}

// loadReport is what only a leaseholder says: the range's work, where it should be split, and whether it is cold.
type loadReport struct {
	work     time.Duration
	proposal *locuspb.SplitWish
	cold     bool
}

// build adds the ranges to a heartbeat, and returns those that have changed. ranges has all ranges of the store,
// ordered by id.
func (l *reportBuilder) build(req *locuspb.HeartbeatRequest, ranges []raftstore.RangeInfo, load func(raftstore.RangeInfo) loadReport) (changed []raftstore.RangeInfo) {
	full := l.base == 0 || l.age+1 >= fullReportEvery || !slices.EqualFunc(l.acked, ranges, sameRange)
	l.age++
	if full {
		l.base, l.age = 0, 0
	}
	req.Base = l.base
	l.sent = slices.Grow(l.sent[:0], len(ranges))
	for at, info := range ranges {
		now := replicaReport{info: info}
		if info.Leaseholder {
			now.loadReport = load(info)
		}
		l.sent = append(l.sent, now)
		if full {
			req.Holding = append(req.Holding, uint64(info.Descriptor.ID))
		} else if now.same(l.acked[at]) {
			continue
		}
		changed = append(changed, info)
		switch {
		case info.Leaseholder:
			report := reportOf(info)
			report.Cold, report.Split, report.WorkUs = now.cold, now.proposal, uint64(now.work.Microseconds())
			req.Leading = append(req.Leading, report)
		case !full && l.acked[at].info.Leaseholder:
			req.Released = append(req.Released, uint64(info.Descriptor.ID))
		}
	}
	return changed
}

// handleAnswer processes the response to the last report built; nil means there was none.
func (l *reportBuilder) handleAnswer(req *locuspb.HeartbeatRequest, resp *locuspb.HeartbeatResponse) {
	switch {
	case resp == nil:
	case resp.Taken == 0 || resp.Taken != req.Clock:
		l.base = 0
	default:
		l.base = req.Clock
		l.acked, l.sent = l.sent, l.acked
	}
}

func sameRange(t replicaReport, info raftstore.RangeInfo) bool {
	return t.info.Descriptor.ID == info.Descriptor.ID
}

// same reports whether both would produce the same heartbeat and route. Descriptors are never changed, so comparing
// their pointers suffices.
func (t replicaReport) same(o replicaReport) bool {
	a, b := &t.info, &o.info
	return a.Descriptor == b.Descriptor && a.Term == b.Term && a.Leader == b.Leader && a.Leaseholder == b.Leaseholder &&
		a.Applied == b.Applied && a.Bytes == b.Bytes && a.Records == b.Records && a.Settled == b.Settled &&
		slices.Equal(a.Progress, b.Progress) && t.work == o.work && t.cold == o.cold && proto.Equal(t.proposal, o.proposal)
}
