package erasure

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/ids"
)

// driver has two members.
type driver struct {
	Tracker
	Cluster
	rec *locuspb.Erasure
}

var start = &locuspb.EraseRequest{Start: true}

func newDriver(req *locuspb.EraseRequest) *driver {
	d := &driver{Cluster: Cluster{
		Clock: hlc.Make(1e12, 0), Horizon: hlc.Make(1e12+500, 0), Dropped: map[ids.KeyspaceID]*locuspb.Keyspace{},
		Members: []Member{{Node: &locuspb.NodeInfo{StoreId: 1}}, {Node: &locuspb.NodeInfo{StoreId: 2}}},
	}}
	d.request(req)
	return d
}

func (d *driver) request(req *locuspb.EraseRequest) { d.rec = Apply(d.rec, req, d.Horizon) }

func (d *driver) pass(seconds int) {
	for range seconds {
		d.Clock, d.Horizon = d.Clock.Add(time.Second), d.Horizon.Add(time.Second)
		d.rec = d.Next(d.rec, d.Cluster)
	}
}

func (d *driver) report(phase locuspb.StoreErasure_Phase) {
	for i := range d.Members {
		d.Members[i].Report = &locuspb.StoreErasure{Barrier: d.rec.Barrier, Phase: phase, HeldBelow: d.rec.Barrier, Until: uint64(d.Horizon)}
	}
}

func (d *driver) finish() {
	d.pass(10)
	d.report(locuspb.StoreErasure_PHASE_DONE)
	d.pass(1)
}

func (d *driver) obstacles() []string { return d.Describe(d.rec, d.Cluster).Obstacles }

func TestC23AllMembersMustBeDone(t *testing.T) {
	for name, change := range map[string]func(*Member){
		"absent":          func(m *Member) { m.Absent = true },
		"new":             func(m *Member) { m.Report = nil },
		"another barrier": func(m *Member) { m.Report.Barrier-- },
		"sent back":       func(m *Member) { m.Report.Phase = locuspb.StoreErasure_PHASE_DELETING },
	} {
		d := newDriver(start)
		d.pass(10)
		d.report(locuspb.StoreErasure_PHASE_DONE)
		change(&d.Members[1])
		d.pass(10)
		require.Zero(t, d.rec.ErasedBefore, name)
		d.Members = d.Members[:1]
		d.pass(1)
		require.GreaterOrEqual(t, d.rec.ErasedBefore, d.rec.Requested, name)
	}
}

func TestC23TheBarrierFollowsEarlierDrops(t *testing.T) {
	d := newDriver(start)
	d.Dropped[2] = &locuspb.Keyspace{Name: "early"}
	d.pass(70)
	require.Zero(t, d.rec.Barrier)
	require.Contains(t, d.obstacles()[0], `"early"`)
	d.LastDelete = d.Clock
	require.Empty(t, d.obstacles())

	d.Dropped = map[ids.KeyspaceID]*locuspb.Keyspace{3: {Name: "late"}}
	d.pass(1)
	require.EqualValues(t, d.Horizon, d.rec.Barrier)
	require.Less(t, d.rec.Running, uint64(d.LastDelete), "the erasure does not claim to cover the late drop")
}

func TestARetryJoinsTheErasure(t *testing.T) {
	d := newDriver(start)
	d.pass(4)
	d.Tracker = Tracker{} // the driver has failed
	d.pass(4)
	d.request(start)
	d.finish()
	require.Zero(t, d.rec.Running)
}

func TestLaterRequestsCauseOneMoreErasure(t *testing.T) {
	d := newDriver(start)
	for range 10 {
		d.pass(1)
		d.request(start)
	}
	require.NotZero(t, d.rec.Barrier, "frequent requests do not delay the barrier")
	d.finish()
	require.Less(t, d.rec.ErasedBefore, d.rec.Requested)
	d.finish()
	require.GreaterOrEqual(t, d.rec.ErasedBefore, d.rec.Requested)
	require.Zero(t, d.rec.Running)
}

func TestTheScheduleOutlivesACancellation(t *testing.T) {
	d := newDriver(&locuspb.EraseRequest{EveryMs: new(time.Hour.Milliseconds())})
	d.pass(10)
	require.NotZero(t, d.rec.Barrier)
	d.request(&locuspb.EraseRequest{Cancel: true})
	d.pass(3580)
	require.Zero(t, d.rec.Running+d.rec.Barrier)
	d.pass(20)
	require.NotZero(t, d.rec.Running)
}

func TestOnlyHoldsThatOutlastTheWindowAreObstacles(t *testing.T) {
	d := newDriver(start)
	d.pass(10)
	d.Holds = []*locuspb.Hold{
		{Name: "lapsed", Timestamp: 1, Deadline: uint64(d.Horizon)},
		{Name: "old", Timestamp: 2, Deadline: uint64(hlc.Max)},
		{Name: "keeps up", Timestamp: d.rec.Barrier, Deadline: uint64(hlc.Max)},
	}
	d.report(locuspb.StoreErasure_PHASE_RETAINING)
	require.Empty(t, d.obstacles())
	d.pass(1)
	require.Len(t, d.obstacles(), 1)
	require.Contains(t, d.obstacles()[0], `"old"`)
}
