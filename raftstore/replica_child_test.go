package raftstore

import (
	"fmt"
	"testing"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/raftstore/internal/storefmt"
)

// The third voter of a split's child has never applied the split: its store was cut off, and then the parent's replica
// there got a snapshot from after the split. So the child has no replica on that store. If one of the two other stores
// loses its disk before any message of the child reaches the third, the child needs the third voter's vote to elect a
// leader.
func TestAVoterThatHasNeverHadTheChildVotes(t *testing.T) {
	const child = ids.RangeID(100)
	for i := range 4 {
		lost, learner := ids.StoreID(1+i%2), i >= 2
		t.Run(fmt.Sprintf("store %s is lost, a learner %v", lost, learner), func(t *testing.T) {
			c := newTestCluster(t, 4, func(o *Options) { o.RetainedEntries = 1; o.MaxLagBytes = 1 })
			c.removeOn(testRange, 4)
			c.tick(20)
			c.elect(testRange, 1)
			c.ok(testRange, put("a", "1"))
			c.ok(testRange, put("m", "1"))
			c.tick(3)
			c.cut(3)
			c.split(testRange, "m", child)
			c.ok(child, put("m", "2"))
			for i := range 20 {
				c.ok(testRange, put("a", fmt.Sprint(i)))
			}
			c.tick(3)
			for _, n := range c.nodes[:2] {
				n.takeCheckpoint()
			}
			c.heal()
			c.lose = func(l testMessage) bool { return l.to == 3 && l.env.RangeId == uint64(child) }
			if learner { // then the child's configuration is not the one that the split gave it
				c.addLearner(child, 4)
			}
			c.tick(40)
			if i, ok := c.node(3).Range(testRange); !ok || i.Descriptor.Epoch.Bounds < 2 || c.node(3).replica(child) != nil {
				t.Fatal("store 3 has a replica of the child, or its parent there is still before the split: the test is void")
			}
			c.node(lost).crash(false)
			c.lose = nil
			c.tick(200)
			c.awaitLeaseholder(child)
			leader := c.leaseholder(child)
			if p := c.do(leader, child, get("m")); p.err() != nil || p.value() != "2" {
				t.Fatalf("m is %q, %v", p.value(), p.err())
			}
			c.tick(40) // until the third voter has its snapshot
			c.equalOn(child, 3-lost, 3)
		})
	}
}

// equalOn compares the replicas of a range on two stores.
func (c *testCluster) equalOn(id ids.RangeID, a, b ids.StoreID) {
	c.t.Helper()
	one, err := c.node(a).Digest(id)
	c.must(err)
	other, err := c.node(b).Digest(id)
	c.must(err)
	if string(one) != string(other) {
		c.t.Fatalf("replicas of range %s on stores %s and %s differ", id, a, b)
	}
}

// A request for a vote does not create a replica that was removed before, or whose span overlaps another range.
func TestCandidatesMakeNoOtherReplicas(t *testing.T) {
	c := newTestCluster(t, 3)
	c.split(testRange, "m", 100)
	c.tick(3)
	span := c.info(100, 1).Descriptor.Span
	request := func(id ids.RangeID, kind raftpb.MessageType) *locuspb.RaftEnvelope {
		return &locuspb.RaftEnvelope{
			RangeId: uint64(id), FromReplica: 1, ToReplica: 3, FromStore: 1, ToStore: 3, Span: api.SpanToProto(span), ConfEpoch: 1,
			Message: storefmt.MustMarshal(&raftpb.Message{
				Type: kind.Enum(), From: new(uint64(1)), To: new(uint64(3)), Term: new(uint64(9)), LogTerm: new(uint64(9)), Index: new(uint64(99)),
			}),
		}
	}
	for _, kind := range []raftpb.MessageType{raftpb.MsgVote, raftpb.MsgPreVote} {
		c.node(3).HandleRaft(1, []*locuspb.RaftEnvelope{request(200, kind)})
		if c.node(3).replica(200) != nil {
			t.Errorf("%s made a replica over another range's span", kind)
		}
	}
	c.removeOn(100, 3)
	c.tick(20)
	if _, dead := c.node(3).tombstone(100); !dead {
		t.Fatal("no tombstone: the test is void")
	}
	for _, kind := range []raftpb.MessageType{raftpb.MsgVote, raftpb.MsgPreVote} {
		c.node(3).HandleRaft(1, []*locuspb.RaftEnvelope{request(100, kind)})
		if c.node(3).replica(100) != nil {
			t.Errorf("%s made a replica that was removed", kind)
		}
		c.settle()
	}
	c.healthy()
}
