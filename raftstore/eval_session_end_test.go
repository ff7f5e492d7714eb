package raftstore

import (
	"encoding/binary"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/raftstore/internal/session"
)

// clientSession returns the session of a new client, whose commands may be evaluated for the time left from now on.
func (c *testCluster) clientSession(i int, left time.Duration) *testSession {
	s := newTestSession(0, c.node(1).clock.Now().Add(left-SessionWindow))
	binary.BigEndian.PutUint32(s.id[:], uint32(i+1))
	return s
}

// together makes a store evaluate requests as one batch.
func (c *testCluster) together(n *testNode, id ids.RangeID, reqs ...*locuspb.Request) (ps []*pending) {
	n.exec.hold(true, QueueEval)
	for _, r := range reqs {
		ps = append(ps, n.send(id, r))
	}
	n.exec.hold(false, QueueEval)
	c.settle()
	return ps
}

// table loads a range's session table from its records.
func (n *testNode) table(id ids.RangeID) *session.Table {
	n.c.t.Helper()
	t, err := n.loadSessions(id, n.replica(id).snapshot().visible)
	n.c.must(err)
	return t
}

// Rule B2: command 1 may be evaluated for an hour, command 2 for five minutes. The floor passes 1, and its record is
// deleted. The session must still last for the hour, even on a leaseholder that has loaded only the record of 2.
// Otherwise a late copy of 1 would run again.
func TestB2ASessionLastsAsLongAsItsLongestCommand(t *testing.T) {
	c := newTestCluster(t, 3)
	c.eval = addOne
	long, short := c.clientSession(1, time.Hour), c.clientSession(1, 5*time.Minute)
	one := long.with(1, call("add", "n", ""))
	c.ok(testRange, one)
	short.floor = 2
	c.ok(testRange, short.with(2, call("add", "n", "")))
	c.elect(testRange, 2)
	c.pass(6 * time.Minute)
	// an entry that drops sessions which have ended
	c.ok(testRange, c.clientSession(2, time.Minute).with(1, put("other", "1")))
	if late := c.do(c.leaseholder(testRange), testRange, one); !errors.Is(late.err(), api.ErrSessionExpired) {
		t.Errorf("the late copy of number 1: %v", late.err())
	}
	if n := c.counted(testRange, "n"); n != 2 {
		t.Errorf("counted %d for 2 commands", n)
	}
}

// Clients that put once with a deadline of 10 s and never close: the table has room for 1,900 of them per second. The
// test uses a sixteenth of the default table.
func TestB3AbandonedSessionsEndInTime(t *testing.T) {
	const (
		limit     = 2 << 20 / 16
		perSecond = 1900 / 16
		each      = 10
	)
	c := newTestCluster(t, 1, func(o *Options) { o.MaxSessionBytes = limit })
	n := c.node(1)
	for i := 0; i < 40*perSecond; i += each {
		var reqs []*locuspb.Request
		for k := range each {
			reqs = append(reqs, c.clientSession(i+k, 12*time.Second).with(1, put("k", "v")))
		}
		for _, p := range c.together(n, testRange, reqs...) {
			c.must(p.err())
		}
		c.pass(each * time.Second / perSecond)
	}
	if used := n.table(testRange).Used(); used > limit {
		t.Fatalf("%d bytes of %d", used, limit)
	}
}

// Rule B3: the session of a command that may be retried for an hour is the oldest in the table. Behind it, sessions of
// 100 clients per entry begin and end. They must be dropped as fast as they are added, and not wait for the long one.
func TestB3EndedSessionsAreDroppedBesideALongOne(t *testing.T) {
	const limit = 88 * 1200
	c := newTestCluster(t, 1, func(o *Options) { o.MaxSessionBytes = limit })
	n := c.node(1)
	// first by age and by id, but the last to end
	c.ok(testRange, c.clientSession(0, time.Hour).with(1, put("payment", "1")))
	for round := range 60 {
		var reqs []*locuspb.Request
		for k := range 100 {
			reqs = append(reqs, c.clientSession(1+100*round+k, 2*time.Second).with(1, put("k", "v")))
		}
		for _, p := range c.together(n, testRange, reqs...) {
			if p.err() != nil {
				t.Fatalf("round %d: %v", round, p.err())
			}
		}
		c.pass(time.Second)
	}
}

// Rule B3: if all commands are refused, no entry is written that could carry deletions. There must be room again all
// the same, once sessions have ended.
func TestB3RoomIsMadeWhileAllAreRefused(t *testing.T) {
	c := newTestCluster(t, 1, func(o *Options) { o.MaxSessionBytes = 88 * 200 })
	n := c.node(1)
	fill := func(left time.Duration) (i int) {
		for ; ; i++ {
			if p := c.do(n, testRange, c.clientSession(i, left).with(1, put("k", "v"))); p.err() != nil {
				want[*api.OverloadedError](t, "a full table", p.err())
				return i
			}
		}
	}
	if got := fill(time.Minute); got < 199 || got > 202 {
		t.Fatalf("%d sessions fit", got)
	}
	c.pass(time.Minute + time.Second)
	c.ok(testRange, c.clientSession(1000, time.Minute).with(1, put("k", "v")))
}

// Rule B3: commands that may be retried for an hour get only half of the table, so that other commands are not refused
// because of them. Results that end sooner don't make room for them.
func TestB3LongCommandsGetHalf(t *testing.T) {
	c := newTestCluster(t, 1, func(o *Options) { o.MaxSessionBytes = 88 * 400 })
	n := c.node(1)
	long := 0
	for ; ; long++ {
		if p := c.do(n, testRange, c.clientSession(long, time.Hour).with(1, put("k", "v"))); p.err() != nil {
			want[*api.OverloadedError](t, "half of the table is full", p.err())
			break
		}
	}
	if long < 199 || long > 202 {
		t.Fatalf("%d commands of an hour fit into half of a table for 400", long)
	}
	for i := range 150 {
		c.ok(testRange, c.clientSession(1000+i, 12*time.Second).with(1, put("k", "v")))
	}
	old := want[*api.OverloadedError](t, "a long command", c.do(n, testRange, c.clientSession(5000, 50*time.Minute).with(1, put("k", "v"))).err())
	if old.RetryAfter < 59*time.Minute || old.RetryAfter > 61*time.Minute {
		t.Errorf("retry after %s, the first long session ends in an hour", old.RetryAfter)
	}
}

// Rule B3: a refusal says when there will be room: a clock offset after the first session ends. The store's own writes
// are accepted nevertheless: deletions of a dropped keyspace, and records of the system range.
func TestB3AFullTableSaysWhenAndTakesTheStoresOwn(t *testing.T) {
	c := newTestCluster(t, 1, func(o *Options) { o.MaxSessionBytes = 88 * 100 })
	n := c.node(1)
	var full *api.OverloadedError
	for i := 0; full == nil; i++ {
		if err := c.do(n, testRange, c.clientSession(i, 8*time.Second).with(1, put("k", "v"))).err(); err != nil {
			full = want[*api.OverloadedError](t, "a full table", err)
		}
	}
	if ends := 8*time.Second + n.clock.MaxOffset(); full.RetryAfter < ends-200*time.Millisecond || full.RetryAfter > ends {
		t.Errorf("retry after %s, the first session ends in %s", full.RetryAfter, ends)
	}
	del := &locuspb.Request{Op: &locuspb.Request_Write{Write: &locuspb.WriteRequest{
		DeleteSpan: true, Limit: 2, Span: api.SpanToProto(keys.Span{Start: key("k"), End: key("l")}),
	}}}
	c.ok(testRange, c.clientSession(2000, time.Hour).with(1, del))
	c.pass(full.RetryAfter + time.Millisecond)
	c.ok(testRange, c.clientSession(2001, time.Minute).with(1, put("k", "v")))
}

// RangeInfo reports a table that is about half full or more, for as long as it is, even if no command arrives any more.
func TestCrowdedTablesAreNamed(t *testing.T) {
	c := newTestCluster(t, 1, func(o *Options) { o.MaxSessionBytes = 88 * 100 })
	n := c.node(1)
	crowded := func() bool {
		i, ok := n.replica(testRange).info()
		return ok && i.Crowded
	}
	for i := range 90 {
		if crowded() != (i > 43) {
			t.Fatalf("%d sessions of 100: crowded %v", i, crowded())
		}
		left := 10 * time.Second
		if i%3 == 0 {
			left = time.Minute
		}
		c.ok(testRange, c.clientSession(i, left).with(1, put("k", "v")))
	}
	c.pass(time.Second + time.Millisecond)
	c.ok(testRange, c.clientSession(90, time.Minute).with(1, put("k", "v")))
	c.pass(8 * time.Second)
	if !crowded() {
		t.Error("it is not said that the table is crowded, and no session has ended")
	}
	c.pass(2 * time.Second)
	if crowded() {
		t.Error("two thirds of the sessions have ended, and the table is still said to be crowded")
	}
}

// releases passes to a store what clients send when they close.
func (n *testNode) releases(id ids.RangeID, rs ...release) {
	n.c.t.Helper()
	if !n.replica(id).seq.release(rs) {
		n.c.t.Fatal("the release was not taken")
	}
}

func (s *testSession) closed(floor uint64, ended bool) release { return release{s.id, floor, ended} }

// Rule B4: released sessions count until an entry deletes them, so that the table is never larger than what a split can
// copy.
func TestB4ReleasedSessionsCountUntilTheyAreDeleted(t *testing.T) {
	const most = 400
	c := newTestCluster(t, 1, func(o *Options) { o.MaxSessionBytes = 88 * most })
	n := c.node(1)
	next := 0
	put := func() error {
		next++
		return c.do(n, testRange, c.clientSession(next, time.Minute).with(1, put("k", "v"))).err()
	}
	for put() == nil {
	}
	for i := range next {
		n.releases(testRange, c.clientSession(i+1, time.Minute).closed(2, true))
	}
	for range 3 * most {
		c.must(put())
		if live, kept := n.replica(testRange).seq.sessions.Used(), n.table(testRange).Used(); live != kept || kept > 88*(most+1) {
			t.Fatalf("the table counts %d bytes, its records %d, the limit is %d", live, kept, 88*most)
		}
		n.releases(testRange, c.clientSession(next, time.Minute).closed(2, true))
	}
	c.split(testRange, "m", 100)
	c.healthy()
	if left := n.table(testRange).Len(); left > 10 {
		t.Errorf("%d sessions are left of clients that have closed", left)
	}
}

// A client closes after an attempt that got no response. Its results are deleted, and the floor refuses the copy that
// is still on its way.
func TestB2AReleaseKeepsTheFloorForLateCopies(t *testing.T) {
	c := newTestCluster(t, 3)
	c.eval = addOne
	s := c.clientSession(1, time.Minute)
	c.ok(testRange, s.with(1, call("add", "n", "")))
	c.leaseholder(testRange).releases(testRange, s.closed(2, false))
	c.ok(testRange, c.clientSession(2, time.Minute).with(1, put("other", "1")))
	if floor, results, ok := c.leaseholder(testRange).table(testRange).Lookup(s.id); !ok || results != 0 || floor != 2 {
		t.Fatalf("the session has %d results and the floor %d; it exists: %v", results, floor, ok)
	}
	c.elect(testRange, 2)
	if late := c.do(c.leaseholder(testRange), testRange, s.with(1, call("add", "n", ""))); !errors.Is(late.err(), api.ErrSessionExpired) {
		t.Errorf("the late copy: %v", late.err())
	}
	c.pass(time.Minute + time.Second)
	c.ok(testRange, c.clientSession(3, time.Minute).with(1, put("other", "2")))
	if _, _, ok := c.leaseholder(testRange).table(testRange).Lookup(s.id); ok {
		t.Error("the session is left")
	}
}

// A release proposes no entry, wakes no quiesced range and creates no session, whatever it contains.
func TestAReleaseCostsNothing(t *testing.T) {
	c := newTestCluster(t, 3)
	lead := c.leaseholder(testRange)
	s := c.clientSession(1, time.Minute)
	c.ok(testRange, s.with(1, put("k", "v")))
	for i := 0; !lead.replica(testRange).raft.quiesced; i++ {
		c.tick(1)
		if i > 1000 {
			t.Fatal("the range does not quiesce")
		}
	}
	before := lead.replica(testRange).snapshot().applied
	var many []release
	for i := range 2 * maxReleased {
		many = append(many, c.clientSession(100+i, time.Minute).closed(9, i%2 == 0))
	}
	lead.releases(testRange, append([]release{s.closed(2, true)}, many...)...)
	c.tick(5)
	if now := lead.replica(testRange).snapshot().applied; now != before || !lead.replica(testRange).raft.quiesced {
		t.Fatalf("applied %+v, then %+v; quiesced %v", before, now, lead.replica(testRange).raft.quiesced)
	}
	if n := len(lead.replica(testRange).seq.mu.released.queue); n != maxReleased {
		t.Fatalf("%d releases are queued", n)
	}
	for i := range 100 { // until all releases are carried out
		c.ok(testRange, put("other", fmt.Sprint(i)))
	}
	if left := lead.table(testRange).Len(); left != 0 {
		t.Fatalf("%d sessions are left", left)
	}
	c.tick(3)
	c.equal(testRange)
}

// A range keeps one release for each session until an entry carries it out, so that a client that says it again and again
// pushes out nobody's.
func TestB4RepeatedReleasesDisplaceNobody(t *testing.T) {
	c := newTestCluster(t, 3)
	lead := c.leaseholder(testRange)
	bulk, other := c.clientSession(1, time.Minute), c.clientSession(2, time.Minute)
	c.ok(testRange, bulk.with(1, put("k", "v")))
	c.ok(testRange, other.with(1, put("l", "v")))
	for i := range maxReleased {
		lead.releases(testRange, bulk.closed(uint64(257+256*i), false))
	}
	lead.releases(testRange, other.closed(2, true))
	for i := range 100 {
		c.ok(testRange, put("other", fmt.Sprint(i)))
	}
	if _, results, ok := lead.table(testRange).Lookup(other.id); ok {
		t.Fatalf("the closed client's session is still there, with %d results", results)
	}
}
