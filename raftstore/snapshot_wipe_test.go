package raftstore

import (
	"fmt"
	"testing"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/raftstore/engine"
	"github.com/locuskv/locus/raftstore/internal/storefmt"
)

// Rule E7: a replica is removed after its snapshot was ingested, and before the ingest is durable. Its span must be
// wiped, although it has not served that span yet.
//
// *Breaks:* the tombstone names no span, the data stays, and after a crash it is taken for that of the next replica.
func TestE7AReplicaThatWasJustIngestedIsWiped(t *testing.T) {
	for _, crash := range []bool{false, true} {
		c := newTestCluster(t, 3)
		c.ok(testRange, put("x", "1"))
		c.removeOn(testRange, 3)
		n := c.node(3)
		for range 50 {
			c.tick(1)
			if n.replica(testRange) == nil {
				break
			}
		}
		n.exec.hold(true, QueueDisk) // the ingest's checkpoint must wait
		lead, op := c.operator(testRange)
		op.Step = &locuspb.Operator_AddLearner{AddLearner: &locuspb.AddLearner{StoreId: 3}}
		c.must(c.operate(lead, op))
		ingested := func() bool {
			r := n.replica(testRange)
			return r != nil && r.apply.desc != nil
		}
		for range 50 {
			if !ingested() {
				c.tick(1)
			}
		}
		if !ingested() {
			t.Fatal("no snapshot was ingested")
		}
		r := n.replica(testRange)
		if r.snapshot().desc != nil {
			t.Fatal("the ingest is durable already")
		}
		span := storefmt.DataSpan(r.apply.desc.Span)
		n.RemoveReplica(testRange, r.self+1)
		c.settle()
		if !r.snapshot().gone {
			t.Fatal("the replica is still there")
		}
		if crash {
			// The removal is durable, the wipe is not.
			n.exec.hold(true, QueueApply)
			n.exec.hold(false, QueueDisk)
			c.settle()
			n.crash(true)
			c.messages = nil
			c.must(n.tryStart())
		}
		n.exec.hold(false, QueueDisk)
		c.settle()
		c.tick(5)
		found, _, err := keysIn(n.eng, span, n.eng.MaxSeq(), 10)
		c.must(err)
		if len(found) > 0 || n.replica(testRange) != nil {
			t.Fatalf("crash %v: %q stay behind; replica %v", crash, found, n.replica(testRange))
		}
		c.healthy()
	}
}

// TestWipeStepsContinueWhereTheLastEnded: otherwise each step would walk over everything that the earlier steps have
// deleted.
func TestWipeStepsContinueWhereTheLastEnded(t *testing.T) {
	e := engine.NewMemory(engine.Limits{})
	b := engine.Batch{Seq: 1}
	for i := range 25 {
		b.Ops = append(b.Ops, engine.Op{Key: fmt.Appendf(nil, "d%02d", i), Value: []byte("v")})
	}
	if err := e.Apply([]engine.Batch{b}); err != nil {
		t.Fatal(err)
	}
	rest, steps := keys.Span{Start: []byte("d"), End: []byte("e")}, []string{}
	for !rest.Empty() {
		found, next, err := keysIn(e, rest, 1, 10)
		if err != nil {
			t.Fatal(err)
		}
		steps = append(steps, fmt.Sprintf("%s+%d", rest.Start, len(found)))
		rest = next
	}
	if got := fmt.Sprint(steps); got != "[d+10 d10+10 d20+5]" {
		t.Error(got)
	}
}
