package raftstore

import (
	"errors"
	"testing"

	"go.etcd.io/raft/v3/raftpb"
)

// TestAnOlderCopyIsNamed: a node that was started with an older copy of its directory hears from the leader of entries that it
// once had. It can't go on, and says what to do.
func TestAnOlderCopyIsNamed(t *testing.T) {
	c := newTestCluster(t, 3)
	c.ok(testRange, put("a", "1"))
	lead := c.leaseholder(testRange)
	n := c.node(lead.id%3 + 1)
	r := n.replica(testRange)
	m := &raftpb.Message{}
	m.Type = raftpb.MsgHeartbeat.Enum()
	m.From = new(uint64(lead.replica(testRange).self))
	m.To = new(uint64(r.self))
	m.Term, m.Commit = new(uint64(r.snapshot().term)), new(uint64(1000))
	r.post(raftInput{message: m})
	n.exec.run()
	if !errors.Is(n.fatal, errOlderCopy) {
		t.Fatalf("it stopped with %v", n.fatal)
	}
}

// TestLossOfCommittedEntriesIsNoticed: store 2 is started from an older copy of its disk, and elects a leader with store 3,
// which was away. So the range has lost a write that was acknowledged. Store 1, which still has it, must not take part as if
// nothing had happened: its replica would differ for good.
func TestLossOfCommittedEntriesIsNoticed(t *testing.T) {
	for name, compacted := range map[string]bool{"the log has the entries": false, "the log has dropped them": true} {
		t.Run(name, func(t *testing.T) {
			c := newTestCluster(t, 3, func(o *Options) { o.RetainedEntries = 1 })
			n1, n2 := c.node(1), c.node(2)
			c.ok(testRange, put("a", "old"))
			c.elect(testRange, 1)
			copied, records := n2.files.Clone().CrashClean(), n2.eng.Crash(&scriptedRandom{numbers: []uint64{1}})
			c.cut(3)
			for range 20 {
				c.ok(testRange, put("a", "new"))
			}
			if compacted {
				n1.takeCheckpoint()
			}
			n1.crash(true)
			n2.crash(true)
			n2.files, n2.eng = copied, records
			n2.start()
			c.heal()
			c.awaitLeaseholder(testRange)
			c.ok(testRange, put("b", "after"))
			n1.start()
			for range 10 {
				c.tick(1)
				c.settle()
			}
			if !errors.Is(n1.fatal, errOverruled) {
				t.Fatalf("store 1 stopped with %v", n1.fatal)
			}
			if n2.fatal != nil || c.node(3).fatal != nil {
				t.Fatal("the others stopped too")
			}
		})
	}
}
