package raftstore

import (
	"testing"
	"time"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/ids"
)

// steadily gives a store a clock that ignores steps of the wall clock, as in production.
func steadily(n *testNode) func(*Options) {
	return func(o *Options) {
		o.Clock = hlc.NewSteadyClock(func() time.Time { return n.wall }, func() time.Duration { return n.mono }, 0)
	}
}

// newSteadyCluster returns a cluster whose stores have such clocks, all of them confirmed.
func newSteadyCluster(t *testing.T, n int) *testCluster {
	c := newTestCluster(t, n)
	for _, node := range c.nodes {
		node.tune = steadily(node)
		node.crash(true)
		node.start()
	}
	c.tick(30)
	c.awaitLeaseholder(testRange) // all stores gave up leadership until their clocks were confirmed
	for _, node := range c.nodes {
		if n > 1 && node.clocks.off.Load() || !node.clock.Anchored() {
			t.Fatalf("store %s: its clock is not confirmed", node.id)
		}
	}
	return c
}

// sane fails the test if a timestamp is further from a store's wall clock than the maximum clock offset.
func (c *testCluster) sane(what string, ts hlc.Timestamp, of *testNode) {
	c.t.Helper()
	if d := ts.Time().Sub(of.wall); d.Abs() > hlc.DefaultMaxOffset {
		c.t.Fatalf("%s: %s is %s from the time of day", what, ts, d)
	}
}

// Rule C4: a leader's wall clock jumps by an hour. From then on the leader evaluates nothing, transfers its leadership,
// and follows. None of its timestamps is an hour ahead. Once its clock is right it may lead again.
func TestC4AStoreWhoseClockJumpsLeadsNothing(t *testing.T) {
	for _, jump := range []time.Duration{time.Hour, -time.Hour, 300 * time.Millisecond} {
		t.Run(jump.String(), func(t *testing.T) {
			c := newSteadyCluster(t, 3)
			c.ok(testRange, put("x", "0"))
			old := c.leaseholder(testRange)
			other := c.node(old.id%3 + 1)
			before := old.Collect().EvaluatedBatches
			old.wall = old.wall.Add(jump)
			p := c.do(old, testRange, put("x", "1"))
			want[*api.NotLeaseholderError](t, "a write in the moment of the jump", p.err())
			if r := old.replica(testRange).snapshot(); r.isLeader && !r.leaseVoid {
				t.Fatal("it leads, with a lease")
			}
			c.sane("the hint", old.clock.Hint(), other)
			c.awaitLeaseholder(testRange)
			c.tick(15)
			if lead := c.leaseholder(testRange); lead == old {
				t.Fatal("it leads still")
			}
			if st := old.ClockState(); !st.Off || (st.Ahead-jump).Abs() > 50*time.Millisecond {
				t.Fatalf("it says of its clock: %+v", st)
			}
			w := c.ok(testRange, put("x", "2"))
			c.sane("a write", w.ts(), other)
			c.tick(1)
			c.equal(testRange) // it follows
			if after := old.Collect().EvaluatedBatches; after != before {
				t.Fatalf("it evaluated %d batches", after-before)
			}
			c.sane("its clock", old.clock.Now(), other)

			old.wall = old.wall.Add(-jump)
			c.tick(3)
			if st := old.ClockState(); st.Off {
				t.Fatal("it is off though its clock is right")
			}
			c.elect(testRange, old.id)
			c.sane("its next write", c.ok(testRange, put("x", "3")).ts(), other)
			c.healthy()
		})
	}
}

// Rule C4: a store that starts with a wrong clock neither campaigns nor gives its time to others. It refuses leadership
// that is transferred to it, and the leader tries another replica.
func TestC4AStoreThatStartsWithAWrongClock(t *testing.T) {
	c := newSteadyCluster(t, 3)
	lead := c.leaseholder(testRange)
	wrong := c.node(lead.id%3 + 1)
	wrong.crash(true)
	wrong.wall = wrong.wall.Add(time.Hour)
	wrong.start()
	if h := wrong.clock.Hint(); h != 0 {
		t.Fatalf("unconfirmed, it says %s", h)
	}
	if now := wrong.clock.Now(); now.Time().After(lead.wall) {
		t.Fatalf("unconfirmed, it gives %s", now)
	}
	if !wrong.clocks.off.Load() {
		t.Fatal("unconfirmed, it would lead")
	}
	c.tick(15)
	if !wrong.ClockState().Off {
		t.Fatal("it takes its clock for right")
	}
	c.sane("the hint", wrong.clock.Hint(), lead)
	// Its leader is unreachable for longer than an election takes.
	third := c.node(wrong.id%3 + 1)
	c.cut(lead.id)
	term := c.info(testRange, third.id).Term
	c.tick(40, wrong.id)
	if got := c.info(testRange, third.id).Term; got != term {
		t.Fatalf("it campaigned: from term %d to %d", term, got)
	}
	c.tick(40)
	if got := c.leaseholder(testRange); got != third {
		t.Fatalf("store %s leads, not %s", got.id, third.id)
	}
	c.heal()
	c.tick(20)
	term = c.info(testRange, third.id).Term
	_, op := c.operator(testRange)
	op.Step = &locuspb.Operator_Transfer{Transfer: &locuspb.TransferLease{StoreId: uint64(wrong.id)}}
	c.must(c.operate(third, op))
	c.tick(20)
	if got := c.info(testRange, third.id).Term; got != term {
		t.Fatalf("it took the lead that it was handed: from term %d to %d", term, got)
	}
	c.ok(testRange, put("x", "1"))

	// Two clocks are wrong, in different ways: that of the leader, and that of the replica to which it would transfer
	// leadership first.
	wrong.wall, lead.wall = wrong.wall.Add(-time.Hour), lead.wall.Add(time.Hour)
	c.tick(15)
	third.wall = third.wall.Add(-time.Hour)
	c.tick(60)
	if got := c.leaseholder(testRange); got != wrong {
		t.Fatalf("store %s leads, not the only one whose clock is right", got.id)
	}
	c.sane("a write", c.ok(testRange, put("x", "2")).ts(), wrong)
	c.healthy()
}

// Rule C4: a leader whose clock is wrong finds no successor. It gives its time to nobody and refuses all requests,
// except for ranges that no other store could lead.
func TestC4AWrongClockWithoutASuccessor(t *testing.T) {
	c := newSteadyCluster(t, 3)
	if c.leaseholder(testRange).id != 1 {
		c.elect(testRange, 1)
	}
	n := c.node(1)
	c.lose = func(l testMessage) bool { return l.env.Probe == nil && messageType(t, l) == "MsgTimeoutNow" }
	n.wall = n.wall.Add(time.Hour)
	for range 15 {
		p := c.do(n, testRange, put("x", "1"))
		want[*api.NotLeaseholderError](t, "a write", p.err())
		if e := want[*api.NotLeaseholderError](t, "a write", p.err()); e.Leaseholder != 0 {
			t.Fatalf("it sends to store %s", e.Leaseholder)
		}
		clock := &locuspb.Request{Op: &locuspb.Request_ClockAt{ClockAt: &locuspb.ClockRequest{}}}
		want[*api.NotLeaseholderError](t, "its clock", c.do(n, testRange, clock).err())
		if p = c.do(n, TailRange, clock); p.err() != nil {
			t.Fatalf("a range with no other voter: %v", p.err())
		}
		c.sane("its clock", p.ts(), c.node(2))
		c.tick(1)
	}
	if i := c.info(testRange, n.id); !i.Leaseholder || i.LeaseUntil != 0 {
		t.Fatalf("it does not lead, or has a lease: %+v", i)
	}
	c.lose = nil
	c.tick(15)
	if c.leaseholder(testRange) == n {
		t.Fatal("it leads still")
	}
	c.ok(testRange, put("x", "2"))
	c.healthy()
}

// Rule C4: if a store hears only one other clock, a difference proves nothing against its own clock, if that was
// confirmed. So two of three stores continue although the clock of one is wrong. But a store that sees a step of its
// own wall clock knows that its own may be wrong.
func TestC4TwoOfThree(t *testing.T) {
	c := newSteadyCluster(t, 3)
	lead := c.leaseholder(testRange)
	other, gone := c.node(lead.id%3+1), c.node((lead.id+1)%3+1)
	gone.crash(true)
	c.tick(15)
	other.wall = other.wall.Add(time.Hour)
	c.tick(30)
	if got := c.leaseholder(testRange); got != lead || lead.ClockState().Off {
		t.Fatalf("store %s leads; store %s, whose clock is right, is off: %v", got.id, lead.id, lead.ClockState().Off)
	}
	if !other.ClockState().Off {
		t.Fatal("who stepped does not doubt itself")
	}
	c.ok(testRange, put("x", "1"))
	// The remaining store confirms the clock again.
	other.wall = other.wall.Add(-time.Hour + 300*time.Millisecond)
	c.tick(15)
	if other.ClockState().Off {
		t.Fatal("it is off though the other confirms it")
	}
	c.elect(testRange, other.id)
	c.healthy()
}

// Rule C4: a store without others follows its wall clock at once.
func TestC4TheOnlyStoreFollowsItsClock(t *testing.T) {
	c := newSteadyCluster(t, 1)
	n := c.node(1)
	n.wall = n.wall.Add(time.Hour)
	if w := c.ok(testRange, put("x", "1")); w.ts().Time().Sub(n.wall).Abs() > time.Second {
		t.Fatalf("wrote at %s, the clock shows %s", w.ts(), n.wall)
	}
	if n.ClockState().Off {
		t.Fatal("there is nobody to compare with")
	}
}

// Rule C4: as soon as a range gets a second voter, the clock of its only store so far is one of several, even if it
// jumps before the store has asked the other.
func TestC4TheOnlyStoreGetsASecondVoter(t *testing.T) {
	c := newSteadyCluster(t, 2)
	n := c.node(1)
	if c.leaseholder(testRange) != n {
		c.elect(testRange, n.id)
	}
	c.removeOn(testRange, 2)
	c.tick(30)
	if !n.clocks.mu.alone || len(n.clocks.mu.peers) > 0 {
		t.Fatal("it is not alone")
	}
	for _, id := range []ids.RangeID{1, testRange, 3} {
		c.addVoter(id, 2)
	}
	n.wall = n.wall.Add(time.Hour)
	p := c.do(n, testRange, put("x", "1"))
	if err := p.err(); err == nil {
		c.sane("a write", p.ts(), c.node(2))
	} else {
		want[*api.NotLeaseholderError](t, "a write in the moment of the jump", err)
	}
	if n.clock.Now().Time().Sub(c.node(2).wall) > time.Minute {
		t.Fatal("it believed its clock")
	}
}

// Rule C4: a store that has just started does not know the time of day, even if it is the only voter. Its clock stands
// at the end of the log, so what it wrote with a time to live would expire too early.
func TestC4NothingIsWrittenBeforeTheTimeIsKnown(t *testing.T) {
	c := newSteadyCluster(t, 1)
	n := c.node(1)
	c.ok(testRange, put("x", "1"))
	// entries that must be applied again might add voters, so the store can't know yet that it is the only one
	n.crash(false)
	c.elapse(time.Hour)
	n.start()
	lives := put("y", "1")
	lives.GetWrite().Mutations[0].TtlMs = time.Minute.Milliseconds()
	var w *pending
	for range 30 {
		if w == nil || w.answered() && w.err() != nil {
			w = n.send(testRange, lives)
		}
		c.tick(1)
	}
	c.must(w.err())
	if d := n.wall.Sub(w.ts().Time()); d > 10*time.Second {
		t.Fatalf("what was written after the start is %s old", d)
	}
	if v := c.ok(testRange, get("y")).value(); v != "1" {
		t.Fatalf("a write that lives a minute reads %q", v)
	}
}

// Late answers to clock probes have a large error bound, and answers to another process count for nothing.
func TestLateProbes(t *testing.T) {
	c := newSteadyCluster(t, 3)
	n, from := c.node(1), ids.StoreID(2)
	before := n.clocks.mu.samples[from]
	wall := n.wall.Add(time.Hour).UnixNano()
	for name, p := range map[string]*locuspb.ClockProbe{
		"from the future":   {Incarnation: n.incarnation, Asked: int64(n.mono + time.Second), Wall: wall},
		"another process's": {Incarnation: n.incarnation + 2, Asked: int64(n.mono), Wall: wall},
		"before the start":  {Incarnation: n.incarnation, Asked: int64(n.started - 1), Wall: wall},
	} {
		n.heardProbe(from, p)
		if got := n.clocks.mu.samples[from]; got != before {
			t.Errorf("%s: %+v", name, got)
		}
	}
	n.heardProbe(77, &locuspb.ClockProbe{Incarnation: n.incarnation, Asked: int64(n.mono), Wall: wall})
	if _, ok := n.clocks.mu.samples[77]; ok {
		t.Error("a store without a range in common counts")
	}
	// An answer that took ten seconds has too large an error bound to count.
	n.heardProbe(from, &locuspb.ClockProbe{Incarnation: n.incarnation, Asked: int64(n.mono - 10*time.Second), Wall: wall})
	if n.ClockState().Off || c.leaseholder(testRange) == nil {
		t.Error("a late answer counts")
	}
}

// Rule C6: a store that has started with a wrong clock can't know where the retention window begins.
//
// *Breaks:* it says that no replica has a timestamp of a few seconds ago, and a watch ends although another one has it.
func TestC6AStoreWithoutAConfirmedClockSpeaksOnlyForItself(t *testing.T) {
	c := newSteadyCluster(t, 3)
	at := c.ok(testRange, put("x", "0")).ts()
	n := c.node(c.leaseholder(testRange).id%3 + 1)
	n.crash(true)
	n.wall = n.wall.Add(time.Hour)
	n.start()
	if !want[*api.TimestampUnavailableError](t, "the refusal", n.replica(testRange).tooOld(at)).Elsewhere {
		t.Error("it says that the other replicas don't have the timestamp either")
	}
}
