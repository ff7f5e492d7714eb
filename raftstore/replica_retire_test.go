package raftstore

import (
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/raftstore/internal/storefmt"
)

// leaving returns a range on stores 1, 2 and 3 that moves from 1 to 4 while the disk of 3 is lost, at the moment at
// which store 1 has applied its own removal. Store 2 proposed the removal and then lost leadership. Store 1 committed
// it with 2 and 4, which have not learned that it is committed.
func leaving(t *testing.T) *testCluster {
	c := newTestCluster(t, 4)
	c.removeOn(testRange, 4)
	c.tick(2 * removalQueryTicks)
	c.addLearner(testRange, 4)
	c.elapse(time.Hour) // so that all replicas can be read as far back as the retention window reaches
	c.tick(50)
	c.elect(testRange, 2)
	c.ok(testRange, put("x", "1"))
	c.reportOldest(testRange)
	c.node(3).crash(true)

	n, op := c.operator(testRange)
	d := c.info(testRange, 2).Descriptor
	from, _ := d.On(1)
	to, _ := d.On(4)
	op.Step = &locuspb.Operator_Replace{Replace: &locuspb.ReplaceVoters{Promote: []uint64{uint64(to.ID)}, Remove: []uint64{uint64(from.ID)}}}
	c.must(c.operate(n, op))
	for range 10 {
		c.node(2).replica(testRange).post(raftInput{run: c.node(2).replica(testRange).sendDeferredCommits})
		c.settle()
	}
	for _, id := range []ids.StoreID{1, 2, 4} {
		if !c.info(testRange, id).Descriptor.Joint() {
			t.Fatalf("store %s is not in the joint configuration", id)
		}
	}
	// store 2 now proposes to leave the joint configuration, and does not receive the acknowledgements
	c.lose = func(l testMessage) bool { return l.to == 2 }
	c.tick(1, 2)
	c.lose = func(l testMessage) bool {
		if l.from != 1 || l.to == 3 || len(l.env.Message) == 0 {
			return false
		}
		m, err := decodeMessage(l.env.Message)
		c.must(err)
		return m.GetType() == raftpb.MsgHeartbeat || ids.Index(m.GetCommit()) > c.info(testRange, l.to).Applied
	}
	c.campaign(testRange, 1)
	c.settle()
	c.lose = nil
	if r := c.node(1).replica(testRange); r != nil && !r.retired(r.snapshot().desc) {
		t.Fatalf("store 1 has not applied its removal: %+v", c.info(testRange, 1))
	}
	for _, id := range []ids.StoreID{2, 4} {
		if !c.info(testRange, id).Descriptor.Joint() {
			t.Fatalf("store %s knows that the joint configuration is over: the test is void", id)
		}
	}
	return c
}

// TestRemovedReplicasStayWhileTheyAreNeeded: of the three replicas of the old configuration, one is removed and another
// does not know of it. Without the vote of the removed one, no leader could be elected. It is destroyed once the others
// know of its removal for good.
func TestRemovedReplicasStayWhileTheyAreNeeded(t *testing.T) {
	c := leaving(t)
	c.awaitLeaseholder(testRange)
	c.ok(testRange, put("x", "2"))
	for range 100 {
		if c.node(1).replica(testRange) == nil {
			break
		}
		c.tick(1)
	}
	if c.node(1).replica(testRange) != nil {
		t.Fatal("the removed replica is never destroyed")
	}
	if v := c.ok(testRange, get("x")).value(); v != "2" {
		t.Fatalf("x=%q", v)
	}
	c.healthy()
}

// TestARetiredReplicaVotesForAShorterLog: store 2 is elected with the vote of the removed replica, which alone gets its
// first entry, and crashes before its own disk has it. No other replica has a log as long as that of the removed one.
func TestARetiredReplicaVotesForAShorterLog(t *testing.T) {
	c := leaving(t)
	one, two := c.node(1), c.node(2)
	c.lose = func(l testMessage) bool {
		if len(l.env.Message) == 0 {
			return false
		}
		m, err := decodeMessage(l.env.Message)
		c.must(err)
		if l.to == 2 && m.GetType() == raftpb.MsgVoteResp {
			two.exec.hold(true, QueueLog)
		}
		return m.GetType() == raftpb.MsgApp && l.to != 1 || m.GetType() == raftpb.MsgAppResp
	}
	c.campaign(testRange, 2)
	c.settle()
	c.lose = nil
	two.crash(true)
	two.start()
	c.settle()
	if have, others := one.replica(testRange).raft.lastAppended, two.replica(testRange).raft.lastAppended; have <= others {
		t.Fatalf("the removed replica has %d entries, store 2 has %d: the test is void", have, others)
	}
	c.awaitLeaseholder(testRange)
	c.ok(testRange, put("x", "2"))
	c.tick(100)
	if one.replica(testRange) != nil {
		t.Fatal("the removed replica is never destroyed")
	}
	c.healthy()
}

// TestUnsettledRemovalsKeepTheReplica: replicas that know of a removal which is not settled don't let the removed
// replica go when it asks.
func TestUnsettledRemovalsKeepTheReplica(t *testing.T) {
	c := newTestCluster(t, 3)
	c.cut(3)
	c.removeOn(testRange, 3)
	lead := c.leaseholder(testRange)
	if lead.replica(testRange).snapshot().change.settled {
		t.Fatal("a removal is settled with the entry that makes it")
	}
	c.heal()
	lead.exec.hold(true, QueueEval) // no entry follows
	three, to := c.info(testRange, 3), c.info(testRange, lead.id)
	lead.answerMembershipQuery(&locuspb.RaftEnvelope{
		RangeId: uint64(testRange), FromReplica: uint64(three.Replica), ToReplica: uint64(to.Replica),
		FromStore: 3, ToStore: uint64(lead.id), ConfEpoch: three.Descriptor.Epoch.Conf, Asks: true,
	})
	c.settle()
	if r := c.node(3).replica(testRange); r == nil || r.snapshot().gone {
		t.Fatal("gone before the removal was settled")
	}
	lead.exec.hold(false, QueueEval)
	c.settle()
	if !lead.replica(testRange).snapshot().change.settled {
		t.Fatal("the removal is never settled")
	}
	if c.node(3).replica(testRange) != nil {
		t.Fatal("the removed replica is not told that it may go")
	}
}

// TestSettledRemovalsAreKnownAfterARestart: an idle range still knows after a restart that a removal is settled.
// Otherwise the removed replica would remain, because nothing is written to the range.
func TestSettledRemovalsAreKnownAfterARestart(t *testing.T) {
	c := newTestCluster(t, 3)
	c.cut(3)
	c.removeOn(testRange, 3)
	c.tick(50) // it closes its latest timestamp, and is idle
	for _, id := range []ids.StoreID{1, 2} {
		c.node(id).takeCheckpoint() // so that no entries are applied again after the restart
		c.node(id).crash(true)
		c.node(id).start()
	}
	c.awaitLeaseholder(testRange)
	lead := c.leaseholder(testRange).replica(testRange)
	if st := lead.snapshot(); !st.change.settled {
		t.Fatalf("whether the removal is settled was forgotten: %+v", st.applied)
	}
	before := lead.snapshot().applied.Count
	c.heal()
	c.tick(60)
	if c.node(3).replica(testRange) != nil {
		t.Fatal("the removed replica is not told")
	}
	if n := lead.snapshot().applied.Count; n > before+1 {
		t.Fatalf("%d entries were made for it", n-before)
	}
}

// TestASnapshotSettlesNoReplicaChange: after a snapshot whose last entry is a replica change, the change is not
// settled, whatever the replica knew before.
func TestASnapshotSettlesNoReplicaChange(t *testing.T) {
	for closed, want := range map[hlc.Timestamp]bool{9: false, 10: true} {
		if got := lastChangeOf(storefmt.AppliedState{TS: 10, Closed: closed}).settled; got != want {
			t.Errorf("closed %d of 10: settled %v", closed, got)
		}
	}
	c := newTestCluster(t, 4)
	c.removeOn(testRange, 4)
	c.tick(30)
	c.addLearner(testRange, 4) // either by a snapshot that includes the change, or with the change in its log
	r := c.node(4).replica(testRange)
	if st := r.snapshot(); st.change.settled && st.applied.Closed < st.applied.TS {
		t.Fatal("settled by a replica change")
	}
}

// TestLearnersWithoutALeaderAsk: a learner was removed while it was away. It hears from nobody, and it can't campaign.
func TestLearnersWithoutALeaderAsk(t *testing.T) {
	c := newTestCluster(t, 4)
	c.removeOn(testRange, 4)
	c.tick(2 * removalQueryTicks)
	c.addLearner(testRange, 4)
	c.elapse(time.Hour) // so that all replicas can be read as far back as the retention window reaches
	c.tick(50)
	c.node(4).takeCheckpoint()
	c.node(4).crash(true)
	c.removeOn(testRange, 4)
	c.tick(removalQueryTicks)
	c.node(4).start()
	if c.node(4).replica(testRange) == nil {
		t.Fatal("the learner is gone already: the test is void")
	}
	c.tick(2 * removalQueryTicks)
	if c.node(4).replica(testRange) != nil {
		t.Fatal("a removed learner stays and occupies its span")
	}
}
