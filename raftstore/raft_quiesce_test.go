package raftstore

import (
	"crypto/rand"
	"fmt"
	"testing"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/ids"
)

// quiescedCluster returns three stores whose ranges have all quiesced.
func quiescedCluster(t *testing.T) *testCluster {
	t.Helper()
	c := newTestCluster(t, 3)
	c.ok(testRange, put("x", "1"))
	c.awaitQuiesced(60)
	return c
}

func (n *testNode) quiesced(id ids.RangeID) bool {
	r := n.replica(id)
	return r != nil && r.raft.quiesced
}

func (c *testCluster) allQuiesced() bool {
	for _, n := range c.nodes {
		if n.Store == nil {
			continue
		}
		for _, r := range n.allReplicas() {
			if !r.raft.quiesced {
				return false
			}
		}
	}
	return true
}

func (c *testCluster) awaitQuiesced(ticks int) {
	c.t.Helper()
	for range ticks {
		if c.allQuiesced() {
			return
		}
		c.tick(1)
	}
	c.t.Fatalf("not quiesced after %d ticks", ticks)
}

// count makes the cluster count the messages of ranges and those between stores without a range.
func (c *testCluster) count() (ofRanges, ofStores *int) {
	ofRanges, ofStores = new(int), new(int)
	c.lose = func(l testMessage) bool {
		if l.env.RangeId == 0 {
			*ofStores++
		} else {
			*ofRanges++
		}
		return false
	}
	return ofRanges, ofStores
}

// Quiesced ranges cost neither ticks nor messages. Their stores send liveness messages, one for all ranges.
func TestQuiescedRangesCostNothing(t *testing.T) {
	c := quiescedCluster(t)
	for i := range 20 {
		c.split(testRange, fmt.Sprintf("s%02d", 20-i), ids.RangeID(100+i))
	}
	c.awaitQuiesced(200)
	ranges, stores := c.count()
	c.tick(100)
	// Two followers of one range may have their turn to check their membership: two queries, each with one answer and
	// the follower's response to that.
	if checks := 2 * 4; !c.allQuiesced() || *ranges > checks {
		t.Fatalf("%d messages of idle ranges in 100 ticks, at most %d are due; still quiesced: %v", *ranges, checks, c.allQuiesced())
	}
	// Liveness messages, and clock probes with their answers.
	if limit := 2 * 3 * (25 + 2*10); *stores == 0 || *stores > limit {
		t.Fatalf("%d messages between stores in 100 ticks, at most %d are due", *stores, limit)
	}
	if awake := c.node(1).tickQuiesced(); len(awake) != 0 {
		t.Fatalf("%d replicas tick", len(awake))
	}
}

// A write wakes all replicas of a quiesced range.
func TestAQuiescedRangeWakesForAWrite(t *testing.T) {
	c := quiescedCluster(t)
	c.must(c.do(c.leaseholder(testRange), testRange, put("x", "2")).err())
	c.tick(3)
	for _, n := range c.nodes {
		if n.quiesced(testRange) {
			t.Errorf("store %s is still quiesced", n.id)
		}
	}
	c.equal(testRange)
	c.awaitQuiesced(60)
}

// Rule D3: a quiesced leader has no lease. Its followers may have a new leader that it has not heard of.
func TestD3AQuiescedLeaderHasNoLease(t *testing.T) {
	c := newTestCluster(t, 3)
	c.ok(testRange, put("x", "1"))
	for !c.allQuiesced() {
		c.tick(1)
	}
	lead := c.leaseholder(testRange)
	if lead.leased(testRange) {
		t.Fatal("a quiesced leader keeps its lease")
	}
	c.cut(lead.id)
	c.tick(40)
	next := c.leaseholder(testRange)
	if next == lead {
		t.Fatal("nobody is elected")
	}
	c.must(c.do(next, testRange, put("x", "2")).err())
	p := lead.send(testRange, get("x"))
	c.settle()
	if p.answered() && p.err() == nil {
		t.Fatalf("I8: a quiesced leader read %q", p.value())
	}
	c.heal()
	c.tick(20)
	if v := c.ok(testRange, get("x")).value(); v != "2" {
		t.Fatal(v)
	}
}

// A quiesced leader that is cut off from its followers notices it on the next request.
func TestAQuiescedLeaderThatIsCutOffStepsDown(t *testing.T) {
	for what, req := range map[string]*locuspb.Request{"read": get("x"), "write": put("x", "2")} {
		t.Run(what, func(t *testing.T) {
			c := quiescedCluster(t)
			lead := c.leaseholder(testRange)
			c.cut(lead.id)
			p := lead.send(testRange, req)
			c.tick(3*lead.opts.ElectionTicks, lead.id)
			if !p.answered() || p.err() == nil {
				t.Fatalf("answered %v: %v", p.answered(), p.resp)
			}
		})
	}
}

// Quiesced followers whose leader's store is lost campaign at once. They have waited for an election timeout already,
// and need no second one.
func TestQuiescedRangesElectAtOnce(t *testing.T) {
	c := quiescedCluster(t)
	c.leaseholder(testRange).crash(true)
	c.tick(c.node(2).opts.ElectionTicks + c.node(2).opts.HeartbeatTicks + 3)
	for _, n := range c.nodes[1:] {
		if i, ok := n.Range(testRange); ok && i.Leaseholder {
			return
		}
	}
	t.Fatal("no leader yet")
}

// longest replaces the random source of the Raft library, so that a replica always waits for the longest possible time
// before it campaigns. The library draws the ticks beyond the election timeout from rand.Reader, as a number of four
// bits below the 10 of Options.ElectionTicks.
type longest struct{}

func (longest) Read(b []byte) (int, error) {
	for i := range b {
		b[i] = 9
	}
	return len(b), nil
}

// Replicas that are awake need no second election timeout either. When a store falls silent, the first of the remaining
// voters campaigns as soon as it may, so that a failover takes one election timeout and not up to two.
//
// The random source is fixed, because otherwise two replicas might campaign in the same tick before the store is known
// to be silent. They would share the votes and wait again.
func TestALostStoreIsReplacedAtOnce(t *testing.T) {
	chance := rand.Reader
	t.Cleanup(func() { rand.Reader = chance })
	rand.Reader = longest{}
	c := newTestCluster(t, 3)
	c.ok(testRange, put("x", "1"))
	c.tick(2)
	lost := c.leaseholder(testRange)
	term := c.info(testRange, lost.id).Term
	lost.crash(true)
	c.tick(c.node(2).opts.ElectionTicks - 1)
	if i, _ := c.node(2).Range(testRange); i.Term != term {
		t.Fatalf("term %d before the timeout, after %d", i.Term, term)
	}
	c.tick(5)
	if i, j := c.info(testRange, 2), c.info(testRange, 3); !i.Leaseholder && !j.Leaseholder {
		t.Fatalf("no leader after the timeout: %+v", i)
	}
	c.healthy()
}

// The loss of a store wakes the ranges that it led, a limited number per tick, and they elect new leaders.
func TestQuiescedRangesNoticeALostStore(t *testing.T) {
	c := idleCluster(t, 3*testPace)
	lost := c.node(1)
	lost.crash(true)
	// the last liveness message may be as old as the interval between two
	c.tick(lost.tuned().ElectionTicks - 2*lost.tuned().HeartbeatTicks)
	for _, m := range c.nodes[1:] {
		if !m.quiesced(testRange) {
			t.Fatalf("store %s wakes before an election timeout has passed", m.id)
		}
	}
	before := 0
	for range 15 {
		c.tick(1)
		awake := 0
		for _, r := range c.node(2).allReplicas() {
			if !r.raft.quiesced {
				awake++
			}
		}
		if awake-before > testPace {
			t.Fatalf("%d replicas woke in one tick", awake-before)
		}
		before = awake
	}
	c.tick(15)
	for _, r := range c.node(2).allReplicas() {
		c.awaitLeaseholder(r.id)
	}
	c.must(c.do(c.leaseholder(testRange), testRange, put("a", "2")).err())
	c.healthy()
}

// tuned returns the options that a store of this test has, even while it is down.
func (n *testNode) tuned() *Options {
	o := &Options{}
	if n.tune != nil {
		n.tune(o)
	}
	o.setDefaults()
	return o
}

// Liveness messages of a restarted store don't count for ranges that quiesced under its former process, so these ranges
// wake.
func TestQuiescedRangesNoticeARestart(t *testing.T) {
	c := quiescedCluster(t)
	n := c.leaseholder(testRange)
	n.crash(true)
	n.start()
	c.settle()
	n.Store.opts.Transport.Send(2, livenessMessages(n, 2))
	c.settle()
	c.tick(1)
	if c.node(2).quiesced(testRange) {
		t.Fatal("a follower relies on a process that does not know of its range")
	}
	c.tick(30)
	c.must(c.do(c.leaseholder(testRange), testRange, put("x", "2")).err())
	c.awaitQuiesced(60)
}

// A follower that misses the last heartbeat quiesces later.
func TestALostLastHeartbeatDoesNoHarm(t *testing.T) {
	c := newTestCluster(t, 3)
	c.ok(testRange, put("x", "1"))
	lost := 0
	c.lose = func(l testMessage) bool {
		if l.env.Quiet && l.to == 3 && lost == 0 {
			lost++
			return true
		}
		return false
	}
	for range 300 {
		c.tick(1)
		if lost > 0 && c.allQuiesced() {
			break
		}
	}
	if lost == 0 || !c.allQuiesced() {
		t.Fatalf("lost %d, quiesced %v", lost, c.allQuiesced())
	}
	c.must(c.do(c.leaseholder(testRange), testRange, put("x", "2")).err())
	c.equal(testRange)
}

func livenessMessages(n *testNode, to ids.StoreID) []*locuspb.RaftEnvelope {
	return []*locuspb.RaftEnvelope{{FromStore: uint64(n.id), ToStore: uint64(to), Incarnation: n.incarnation}}
}

// A quiesced follower that checks its membership (membershipCheckTicks) hears from its leader and does not campaign. It
// would campaign if it woke and waited for a heartbeat, because a quiesced leader sends none.
func TestMembershipChecksCauseNoElection(t *testing.T) {
	c := quiescedCluster(t)
	leader := c.leaseholder(testRange).id
	before := c.elections()
	checks := 0
	c.lose = func(l testMessage) bool {
		if l.env.Asks {
			checks++
		}
		return false
	}
	for range membershipCheckTicks + membershipBatchTicks {
		c.tick(1)
		if !c.allQuiesced() {
			t.Fatal("a membership check woke the range")
		}
	}
	if checks == 0 {
		t.Fatal("no follower checked its membership")
	}
	if after := c.elections(); after != before || c.leaseholder(testRange).id != leader {
		t.Fatalf("%d elections of idle ranges in %d ticks; store %s led, and now %s", after-before, membershipCheckTicks+membershipBatchTicks, leader, c.leaseholder(testRange).id)
	}
}
