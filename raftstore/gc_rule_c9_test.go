package raftstore

import (
	"testing"
	"time"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/ids"
)

// youngCluster returns three stores of which only store 1 can be read at the timestamp of the first write. The replicas
// of the others were created later, by snapshots. The retention window is a minute.
func youngCluster(t *testing.T) (*testCluster, *pending) {
	c := newTestCluster(t, 3, func(o *Options) { o.Retention = time.Minute })
	if c.leaseholder(testRange).id != 1 {
		c.elect(testRange, 1)
	}
	w := c.ok(testRange, put("x", "1"))
	c.tick(20)
	c.ok(testRange, put("x", "2"))
	for id := ids.StoreID(3); id >= 2; id-- {
		c.removeOn(testRange, id)
		c.tick(20)
	}
	for id := ids.StoreID(2); id <= 3; id++ {
		c.addVoter(testRange, id)
	}
	c.tick(5)
	c.must(c.do(c.node(1), testRange, getAt("x", w.ts())).err())
	want[*api.TimestampUnavailableError](t, "a replica from a snapshot", c.do(c.node(2), testRange, getAt("x", w.ts())).err())
	return c, w
}

func (c *testCluster) remove(id ids.RangeID, store ids.StoreID) error {
	c.t.Helper()
	n, op := c.operator(id)
	rep, ok := c.info(id, n.id).Descriptor.On(store)
	if !ok {
		c.t.Fatalf("no replica on store %s", store)
	}
	op.Step = &locuspb.Operator_Remove{Remove: &locuspb.RemoveReplica{ReplicaId: uint64(rep.ID)}}
	return c.operate(n, op)
}

// Rule L41: a learner is refused if the voter that it is to replace has to stay.
func TestL41NoCopyForAReplicaThatStays(t *testing.T) {
	c, _ := youngCluster(t)
	c.must(c.remove(testRange, 3))
	c.tick(20)
	replace := func(store ids.StoreID) error {
		n, op := c.operator(testRange)
		rep, _ := c.info(testRange, n.id).Descriptor.On(store)
		op.Step = &locuspb.Operator_AddLearner{AddLearner: &locuspb.AddLearner{StoreId: 3, Replaces: uint64(rep.ID)}}
		return c.operate(n, op)
	}
	want[*api.RetryError](t, "a successor of the only replica with history", replace(1))
	c.must(replace(2))
}

// Rule C9: the last replica that can be read furthest back is not removed until the retention window has passed the
// timestamps that the others can't show.
//
// *Breaks:* a function runs at T while the range's replicas are moved one after another, and no replica can answer it.
func TestC9TheLastThatCanBeReadFarBackStays(t *testing.T) {
	c, w := youngCluster(t)
	c.elect(testRange, 2) // a leader can't be removed in any case
	c.tick(5)
	refused := want[*api.RetryError](t, "its removal", c.remove(testRange, 1))
	ends := min(c.node(2).replica(testRange).oldestHere(), c.node(3).replica(testRange).oldestHere()).Add(time.Minute + 999*time.Millisecond)
	if refused.Reason != "until "+ends.Time().UTC().Format(time.TimeOnly)+" UTC no other replica can be read as far back as the one on s1" {
		t.Fatalf("the reason: %s", refused.Reason)
	}
	c.must(c.remove(testRange, 3))
	c.tick(20)
	learner := c.addLearner(testRange, 3)
	c.tick(5)
	n, op := c.operator(testRange)
	d := c.info(testRange, n.id).Descriptor
	first, _ := d.On(1)
	op.Step = &locuspb.Operator_Replace{Replace: &locuspb.ReplaceVoters{Promote: []uint64{uint64(learner)}, Remove: []uint64{uint64(first.ID)}}}
	want[*api.RetryError](t, "its replacement", c.operate(n, op))
	if now := c.info(testRange, n.id).Descriptor; now.Epoch != d.Epoch {
		t.Fatalf("%v became %v", d, now)
	}
	c.must(c.do(c.node(1), testRange, getAt("x", w.ts())).err())

	c.elapse(time.Minute)
	c.tick(5)
	c.must(c.operate(n, op))
	c.tick(20)
	if now := c.info(testRange, n.id).Descriptor; now.Joint() || len(now.Voters()) != 2 {
		t.Fatalf("after the window: %v", now)
	}
	c.healthy()
}

// Rule C9: other replicas may be removed as long as one that can be read that far back remains.
func TestC9OthersMayGo(t *testing.T) {
	c, w := youngCluster(t)
	c.must(c.remove(testRange, 3))
	c.tick(5)
	c.must(c.do(c.node(1), testRange, getAt("x", w.ts())).err())
}

// Rule C9: a leader does not know how far back a follower can be read until the follower has reported it in this term.
// Until then, a follower that is heard is not removed, and one that remains does not count as a replica with history.
func TestC9UnknownReplicas(t *testing.T) {
	c := newTestCluster(t, 3, func(o *Options) { o.Retention = time.Minute })
	c.ok(testRange, put("x", "1"))
	c.elapse(2 * time.Minute)
	c.tick(3)
	lead := c.leaseholder(testRange)
	other := lead.id%3 + 1
	c.elect(testRange, other)
	c.elect(testRange, lead.id)
	if reported := lead.replica(testRange).snapshot().oldest; len(reported) > 0 {
		t.Fatalf("reports of another term count: %v", reported)
	}
	c.elect(testRange, other)
	// The window begins after the start of the new leader's own history, so the leader's replica is sufficient.
	c.must(c.remove(testRange, lead.id))
	c.tick(5)

	young, _ := youngCluster(t)
	young.elect(testRange, 2)
	young.tick(1) // no response to a heartbeat yet
	r := young.node(2).replica(testRange)
	r.update(func(s *replicaState) { s.oldest = nil })
	want[*api.RetryError](t, "one that has reported nothing yet", young.remove(testRange, 3))
	young.tick(5)
	young.must(young.remove(testRange, 3))
}

// Rule C9: a replica that is not heard may be removed regardless of its history. Otherwise the range could not be
// repaired.
func TestC9ADeadReplicaIsRemoved(t *testing.T) {
	c, _ := youngCluster(t)
	c.elect(testRange, 2)
	c.tick(5)
	want[*api.RetryError](t, "while it is heard", c.remove(testRange, 1))
	c.node(1).crash(true)
	c.tick(15)
	c.must(c.remove(testRange, 1))
	c.healthy()
}

// Rule C9: a replica on a disk that is nearly full is removed whatever it can show, because the range takes no puts
// until then.
func TestC9ARepairDoesNotWait(t *testing.T) {
	c, _ := youngCluster(t)
	c.elect(testRange, 2)
	c.tick(5)
	want[*api.RetryError](t, "without need", c.remove(testRange, 1))
	n, op := c.operator(testRange)
	rep, _ := c.info(testRange, n.id).Descriptor.On(1)
	op.Step = &locuspb.Operator_Remove{Remove: &locuspb.RemoveReplica{ReplicaId: uint64(rep.ID)}}
	op.Repair = true
	c.must(c.operate(n, op))
	c.healthy()
}
