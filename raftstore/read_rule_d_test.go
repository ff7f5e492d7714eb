package raftstore

import (
	"testing"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
)

// Rule D1: a read takes the bounds together with the sequence, after all waiting. A read that was confirmed before a
// split must not answer for keys that belong to the child by now.
func TestD1BoundsAreTakenAfterTheWait(t *testing.T) {
	c := newTestCluster(t, 3)
	c.ok(testRange, put("z", "old"))
	lead := c.leaseholder(testRange)
	lead.exec.hold(true, QueueRead)
	g := lead.send(testRange, get("z"))
	s := lead.send(testRange, scan("a", "zz"))
	c.settle() // confirmed; only the read itself is missing
	c.split(testRange, "m", 100)
	c.ok(100, put("z", "new"))
	lead.exec.hold(false, QueueRead)
	c.settle()
	for what, p := range map[string]*pending{"get": g, "scan": s} {
		e := want[*api.EpochMismatchError](t, what, p.err())
		if len(e.Routes) != 2 {
			t.Fatalf("%s: routes %v", what, e.Routes)
		}
	}
}

// Rule D1: a View stays at one sequence. An entry that writes two keys is applied between two reads of the View.
func TestD1AReadPointStaysAtItsSequence(t *testing.T) {
	c := newTestCluster(t, 1)
	n := c.node(1)
	two := func(v string) *locuspb.Request {
		r := put("a", v)
		r.GetWrite().Mutations = append(r.GetWrite().Mutations, &locuspb.Mutation{Key: key("b"), Value: []byte(v)})
		return r
	}
	c.ok(testRange, two("1"))
	var v View
	n.OpenView(testRange, 1, keys.Span{}, 0, func(view View, err error) { c.must(err); v = view })
	c.settle()
	a, _, err := v.Get(key("a"))
	c.must(err)
	c.ok(testRange, two("2"))
	c.ok(testRange, put("c", "2"))
	b, _, err := v.Get(key("b"))
	c.must(err)
	if string(a) != "1" || string(b) != "1" {
		t.Fatalf("a=%s b=%s", a, b)
	}
	if _, found, err := v.Get(key("c")); found || err != nil {
		t.Fatalf("the view sees what came after it (%v)", err)
	}
	v.Close()
}

// Rule D1: no read sees an entry that is in the engine and not yet published.
func TestD1ReadsSeeWhatIsPublished(t *testing.T) {
	c := newTestCluster(t, 1)
	n := c.node(1)
	c.ok(testRange, put("x", "1"))
	n.exec.hold(true, QueueApply)
	w := n.send(testRange, put("x", "2"))
	c.settle()
	before := n.eng.MaxSeq()
	n.applier.queue.(*stepQueue).step()
	if n.eng.MaxSeq() != before+1 || w.answered() {
		t.Fatal("the entry should be in the engine and not yet be published")
	}
	r := get("x")
	r.Consistency = &locuspb.Consistency{Level: locuspb.ConsistencyLevel_EVENTUAL}
	p := c.do(n, testRange, r)
	if p.value() != "1" {
		t.Fatalf("read %q, which nobody may see yet", p.value())
	}
	n.exec.hold(false, QueueApply)
	c.settle()
	if v := c.ok(testRange, get("x")).value(); v != "2" {
		t.Fatal(v)
	}
}

// Without leases, a deposed leader answers no linearizable read, and a new one answers none before it has applied an
// entry of its own term.
func TestDeposedLeadersAnswerNoRead(t *testing.T) {
	c := newTestCluster(t, 3)
	c.ok(testRange, put("x", "1"))
	old, next := c.leaseholder(testRange), c.node(2)
	c.cut(old.id)
	next.exec.hold(true, QueueApply)
	c.campaign(testRange, next.id)
	c.settle()
	early := next.send(testRange, get("x"))
	c.settle()
	if !next.replica(testRange).snapshot().isLeader || early.answered() {
		t.Fatalf("leader %v, answered before its term's first entry: %v", next.replica(testRange).snapshot().isLeader, early.resp)
	}
	next.exec.hold(false, QueueApply)
	c.settle()
	c.must(early.err())
	c.must(c.do(next, testRange, put("x", "2")).err())
	stale := old.send(testRange, get("x"))
	c.tick(3, old.id)
	if stale.answered() && stale.err() == nil {
		t.Fatalf("the deposed leader read %q", stale.value())
	}
	c.heal()
	c.tick(12)
	want[*api.NotLeaseholderError](t, "the deposed leader", stale.err())
}

// Rule D2: store 1 leads the parent and lags in applying the split. Stores 2 and 3 have applied it, have elected 2 for
// the child, and acknowledge a write to it. A client with an outdated route reads from store 1.
func TestD2NoReadBetweenSplitAndApply(t *testing.T) {
	c := newTestCluster(t, 3)
	c.ok(testRange, put("z", "old"))
	lead := c.leaseholder(testRange)
	split := c.beginSplit(testRange, "m", 100)
	lead.exec.hold(true, QueueApply)
	c.settle()
	c.tick(2) // followers learn of the commit
	for _, id := range []ids.StoreID{2, 3} {
		if _, ok := c.node(id).Range(100); !ok {
			t.Fatalf("store %s has not applied the split", id)
		}
	}
	c.elect(100, 2)
	w := c.do(c.node(2), 100, put("z", "new"))
	c.must(w.err())
	for _, level := range []locuspb.ConsistencyLevel{locuspb.ConsistencyLevel_LINEARIZABLE, locuspb.ConsistencyLevel_EVENTUAL} {
		r := get("z")
		r.Consistency = &locuspb.Consistency{Level: level}
		p := lead.send(testRange, r)
		c.settle()
		if p.answered() && p.err() == nil {
			t.Fatalf("%s: store 1 answered %q for a key of the child", level, p.value())
		}
	}
	lead.exec.hold(false, QueueApply)
	c.settle()
	c.must(*split)
	p := c.do(lead, testRange, get("z"))
	want[*api.EpochMismatchError](t, "after the split", p.err())
	c.healthy()
}

// Rule D2: if a split is lost with its leader, the range stays readable, on the new leader, and on the old one as a
// follower or as leader again.
func TestD2AFrozenRangeThaws(t *testing.T) {
	c := newTestCluster(t, 3)
	c.ok(testRange, put("z", "1"))
	old := c.leaseholder(testRange)
	c.cut(old.id)
	split := c.beginSplit(testRange, "m", 100)
	c.settle()
	if !old.replica(testRange).snapshot().frozen {
		t.Fatal("not frozen")
	}
	c.elect(testRange, 2)
	c.heal()
	c.tick(3)
	if *split == nil {
		t.Fatal("the split was reported done")
	}
	if v := c.ok(testRange, get("z")).value(); v != "1" {
		t.Fatal(v)
	}
	r := get("z")
	r.Consistency = &locuspb.Consistency{Level: locuspb.ConsistencyLevel_EVENTUAL}
	if p := c.do(old, testRange, r); p.err() != nil || p.value() != "1" {
		t.Fatalf("the old leader, a follower now: %q, %v", p.value(), p.err())
	}
	c.elect(testRange, old.id)
	if v := c.ok(testRange, get("z")).value(); v != "1" {
		t.Fatal(v)
	}
	c.split(testRange, "m", 101)
	c.healthy()
}
