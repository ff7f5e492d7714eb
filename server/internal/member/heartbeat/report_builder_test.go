package heartbeat

import (
	"cmp"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/topology"
	"github.com/locuskv/locus/raftstore"
	"github.com/locuskv/locus/server/internal/ranges/load"
)

// replicas is a store whose replicas a test sets. They are ordered by range id.
type replicas struct {
	ranges []raftstore.RangeInfo
	visits int
}

func (s *replicas) find(id ids.RangeID) (int, bool) {
	return slices.BinarySearchFunc(s.ranges, id, func(i raftstore.RangeInfo, id ids.RangeID) int { return cmp.Compare(i.Descriptor.ID, id) })
}

func (s *replicas) Range(id ids.RangeID) (raftstore.RangeInfo, bool) {
	s.visits++
	if at, ok := s.find(id); ok {
		return s.ranges[at], true
	}
	return raftstore.RangeInfo{}, false
}

func (s *replicas) RangeIDs(after ids.RangeID, limit int) (out []ids.RangeID) {
	at, _ := s.find(after + 1)
	for _, info := range s.ranges[at:min(len(s.ranges), at+limit)] {
		out = append(out, info.Descriptor.ID)
	}
	return out
}

// reportBench sends a node's reports to a simulated driver of a release that takes no pages.
type reportBench struct {
	t     *testing.T
	l     reportBuilder
	clock uint64
	replicas
	proposals map[ids.RangeID]*locuspb.SplitWish
	driver    driverSide
}

// driverSide keeps what reports say, by the driver's rule: it accepts a report with a base only if that is the newest
// report that it has.
type driverSide struct {
	clock   uint64
	leading map[uint64]*locuspb.RangeReport
	holding []uint64
}

func (d *driverSide) take(req *locuspb.HeartbeatRequest) *locuspb.HeartbeatResponse {
	switch req.Base {
	case 0:
		d.leading, d.holding = make(map[uint64]*locuspb.RangeReport), req.Holding
	case d.clock:
	default:
		return &locuspb.HeartbeatResponse{}
	}
	d.clock = req.Clock
	for _, m := range req.Leading {
		d.leading[m.Descriptor_.RangeId] = m
	}
	for _, id := range req.Released {
		delete(d.leading, id)
	}
	return &locuspb.HeartbeatResponse{Taken: req.Clock}
}

func newReportBench(t *testing.T) *reportBench {
	b := &reportBench{t: t, proposals: make(map[ids.RangeID]*locuspb.SplitWish)}
	for id := range ids.RangeID(10) {
		b.ranges = append(b.ranges, raftstore.RangeInfo{Descriptor: &topology.Descriptor{ID: id + 1}, Term: 5, Leaseholder: id%2 == 0})
	}
	b.restart()
	return b
}

func (b *reportBench) restart() {
	b.l = reportBuilder{store: &b.replicas, load: func(i raftstore.RangeInfo) loadReport { return loadReport{proposal: b.proposals[i.Descriptor.ID]} }}
}

func (b *reportBench) report() *locuspb.HeartbeatRequest {
	b.clock++
	req := &locuspb.HeartbeatRequest{Clock: b.clock}
	b.l.build(req)
	return req
}

// beat sends a report and handles the answer.
func (b *reportBench) beat() *locuspb.HeartbeatRequest {
	req := b.report()
	b.l.handleAnswer(req, b.driver.take(req))
	return req
}

// agreed checks that the driver's state is that of the ranges.
func (b *reportBench) agreed() {
	b.t.Helper()
	var leading, holding []uint64
	for _, i := range b.ranges {
		holding = append(holding, uint64(i.Descriptor.ID))
		if i.Leaseholder {
			leading = append(leading, uint64(i.Descriptor.ID))
			require.EqualValues(b.t, i.Applied, b.driver.leading[uint64(i.Descriptor.ID)].Applied)
			require.Equal(b.t, b.proposals[i.Descriptor.ID], b.driver.leading[uint64(i.Descriptor.ID)].Split)
		}
	}
	var got []uint64
	for id := range b.driver.leading {
		got = append(got, id)
	}
	require.ElementsMatch(b.t, leading, got)
	require.Equal(b.t, holding, b.driver.holding)
}

// TestReportsSayWhatChanged: a report contains the ranges that have changed, and no others.
func TestReportsSayWhatChanged(t *testing.T) {
	b := newReportBench(t)
	require.Len(t, b.beat().Leading, 5)
	b.agreed()
	req := b.beat()
	require.Empty(t, req.Leading)
	require.Empty(t, req.Holding)
	require.NotZero(t, req.Base)

	b.ranges[0].Applied++                            // a leader's
	b.ranges[1].Applied++                            // a follower's, which nobody reports
	b.ranges[2].Leaseholder = false                  // steps down
	b.ranges[3].Leaseholder = true                   // takes over
	b.proposals[5] = &locuspb.SplitWish{Requests: 7} // wants a split
	req = b.beat()
	require.Len(t, req.Leading, 3)
	require.Equal(t, []uint64{3}, req.Released)
	b.agreed()
	delete(b.proposals, 5)
	b.beat()
	b.agreed()

	b.ranges = b.ranges[:9] // a replica is removed
	b.l.note(10, raftstore.RangeInfo{})
	require.Zero(t, b.beat().Base)
	b.agreed()

	full := 0
	for range 3 * repeatEvery {
		if len(b.beat().Leading) == 5 {
			full++
		}
	}
	require.Equal(t, 3, full, "now and then a report repeats the ranges")
}

// TestReportsSurviveLoss: the driver gets every change, even if a report or an answer is lost.
func TestReportsSurviveLoss(t *testing.T) {
	b := newReportBench(t)
	b.beat()
	b.ranges[0].Applied++
	b.l.handleAnswer(b.report(), nil)
	require.Len(t, b.beat().Leading, 1, "the next report has the changes of the lost one")
	b.agreed()

	b.ranges[0].Leaseholder = false
	req := b.report()
	b.driver.take(req)
	b.l.handleAnswer(req, nil)
	b.ranges[0].Leaseholder = true // as it was in the base, and not as the driver has it
	require.NotZero(t, b.beat().Base, "the node can't know yet")
	require.Zero(t, b.beat().Base)
	b.agreed()
}

// TestReportsSurviveRestarts: a new driver, and a restarted node, begin with a full report.
func TestReportsSurviveRestarts(t *testing.T) {
	b := newReportBench(t)
	b.beat()
	b.beat()
	b.driver = driverSide{}
	b.beat()
	require.Zero(t, b.beat().Base)
	b.agreed()

	b.restart()
	b.ranges[0].Leaseholder = false
	require.Zero(t, b.beat().Base)
	b.agreed()

	req := b.report()
	b.driver.take(req)
	b.l.handleAnswer(req, &locuspb.HeartbeatResponse{}) // from a driver that does not know bases
	require.Zero(t, b.report().Base)
}

// TestL34ReleasedDriverGetsOneFullReport: a driver that takes no pages must not take the first one for all replicas.
func TestL34ReleasedDriverGetsOneFullReport(t *testing.T) {
	b := newReportBench(t)
	for id := ids.RangeID(11); id <= 10_000; id++ {
		b.ranges = append(b.ranges, raftstore.RangeInfo{Descriptor: &topology.Descriptor{ID: id}})
	}
	require.True(t, b.beat().More)
	require.Empty(t, b.driver.holding)
	b.beat()
	b.agreed()
	require.Empty(t, b.beat().Holding, "later reports have the changes")
}

// TestReportedWorkIsCalm: if heartbeats had the average itself, each of them would differ from the last, noise would move
// leases, and a cluster would never fall quiet after its last request (rule L11).
func TestReportedWorkIsCalm(t *testing.T) {
	now := time.Unix(0, 0)
	l := load.NewTracker(load.DefaultMaxRequests, 1, 3*time.Second, func() time.Time { return now })
	ranges := []raftstore.RangeInfo{{Descriptor: &topology.Descriptor{ID: 7}, Term: 5, Leaseholder: true}}
	builder := reportBuilder{store: &replicas{ranges: ranges}, load: func(i raftstore.RangeInfo) loadReport { return loadReport{work: l.ReportedWork(i)} }}
	var driver driverSide
	clock := uint64(0)
	// seconds returns how many incremental heartbeats had the range.
	seconds := func(n int, work time.Duration) (changes int) {
		for range n {
			if work > 0 {
				l.Spend(7, nil, work*85/100+rand.N(work*30/100))
			}
			now = now.Add(time.Second)
			l.RollWindow(ranges)
			clock++
			req := &locuspb.HeartbeatRequest{Clock: clock}
			builder.round = 1 // nothing is repeated
			builder.build(req)
			builder.handleAnswer(req, driver.take(req))
			changes += len(req.Leading)
		}
		return changes
	}
	seconds(60, 100*time.Millisecond)
	require.LessOrEqual(t, seconds(600, 100*time.Millisecond), 1)
	require.InDelta(t, 100_000, driver.leading[7].WorkUs, 25_000)
	require.Less(t, seconds(180, 0), 20)
	require.Zero(t, driver.leading[7].WorkUs)
	require.True(t, l.Idle(), "the range is forgotten")
}
