package raftstore

import (
	"strings"
	"testing"
	"time"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/hlc"
)

// asking makes a write ask for the timestamp of the record that it replaces.
func asking(req *locuspb.Request) *locuspb.Request {
	req.GetWrite().TellReplaced = true
	return req
}

// replaces fails unless the response of a write reports that it replaced a record with the timestamp want; 0: none.
func (p *pending) replaces(t *testing.T, what string, want hlc.Timestamp) {
	t.Helper()
	if w := p.resp.GetWrite(); p.err() != nil || w == nil || w.Replaced == nil || *w.Replaced != uint64(want) {
		t.Fatalf("%s: %v; want what was written at %s", what, p.resp, want)
	}
}

// Rule A8: a write replaces the living record that a condition in its place would have seen, in the engine or in the
// overlay.
func TestA8WritesTellWhatTheyReplace(t *testing.T) {
	c := newTestCluster(t, 3)
	first := c.ok(testRange, asking(put("k", "1")))
	first.replaces(t, "a new key", 0)
	second := c.ok(testRange, asking(put("k", "2")))
	second.replaces(t, "a second write", first.ts())
	if silent := c.ok(testRange, put("k", "3")); silent.resp.GetWrite().Replaced != nil {
		t.Fatalf("a write that does not ask is told %v", silent.resp)
	}
	c.ok(testRange, asking(write(&locuspb.Mutation{Key: key("k"), Delete: true})))
	c.ok(testRange, asking(put("k", "4"))).replaces(t, "a key that was deleted", 0)

	lead := c.leaseholder(testRange)
	brief := c.ok(testRange, write(&locuspb.Mutation{Key: key("brief"), Value: []byte("1"), TtlMs: 1000}))
	c.ok(testRange, asking(put("brief", "2"))).replaces(t, "a record that has not expired", brief.ts())
	c.ok(testRange, write(&locuspb.Mutation{Key: key("brief"), Value: []byte("3"), TtlMs: 1000}))
	c.pass(2 * time.Second)
	c.ok(testRange, asking(put("brief", "4"))).replaces(t, "a record that has expired", 0)

	// Two writes at once, and a third while their entries are in flight: only the overlay has their records.
	lead.exec.hold(true, QueueApply, QueueEval)
	a, b := lead.send(testRange, asking(put("new", "1"))), lead.send(testRange, asking(put("new", "2")))
	lead.exec.hold(false, QueueEval)
	c.settle()
	last := lead.send(testRange, asking(put("new", "3")))
	c.settle()
	if a.answered() || b.answered() || last.answered() {
		t.Fatal("answered before it was applied")
	}
	lead.exec.hold(false, QueueApply)
	c.settle()
	a.replaces(t, "the first write", 0)
	b.replaces(t, "the second one", a.ts())
	last.replaces(t, "a write in the next entry", b.ts())
	if a.ts() == b.ts() || last.ts() == b.ts() {
		t.Fatalf("the entries are not as the test wants them: %s, %s, %s", a.ts(), b.ts(), last.ts())
	}

	// A write to several keys reports the newest record.
	both := write(&locuspb.Mutation{Key: key("new"), Delete: true})
	both.GetWrite().Mutations = append(both.GetWrite().Mutations, &locuspb.Mutation{Key: key("k"), Value: []byte("5")})
	c.ok(testRange, asking(both)).replaces(t, "a batch", last.ts())
}

// Rule A8: keys that a client presumes to be new are looked up only if other clients may have written to the range.
// Without these lookups, two simultaneous imports into a new keyspace replace each other's records unnoticed.
func TestA8PresumedKeysAreLookedUpInSharedRanges(t *testing.T) {
	c := newTestCluster(t, 3)
	presumed := func(s *testSession, number uint64, key string) *locuspb.Request {
		req := s.with(number, asking(put(key, "mine")))
		req.GetWrite().PresumedNew = true
		return req
	}
	mine, other := c.clientSession(1, time.Minute), c.clientSession(2, time.Minute)
	lane := c.clientSession(1, time.Minute) // another session of the same client
	lane.id[15] ^= 7
	for number, s := range []*testSession{mine, lane, mine} {
		if p := c.ok(testRange, presumed(s, uint64(number+1), "k")); p.resp.GetWrite().Replaced != nil {
			t.Fatalf("alone, write %d is told %v", number, p.resp)
		}
	}

	lead := c.leaseholder(testRange)
	lead.releases(testRange, lane.closed(3, true))
	c.ok(testRange, mine.with(4, put("c", "mine")))
	if p := c.ok(testRange, presumed(mine, 5, "k")); p.resp.GetWrite().Replaced != nil {
		t.Fatalf("alone, and another session of the client was dropped: %v", p.resp)
	}

	lead.exec.hold(true, QueueEval)
	first, second := lead.send(testRange, other.with(1, put("a", "other"))), lead.send(testRange, presumed(mine, 6, "a"))
	lead.exec.hold(false, QueueEval)
	c.settle()
	second.replaces(t, "a record of another client in the same entry", first.ts())

	over := c.ok(testRange, other.with(2, put("b", "other")))
	lead.releases(testRange, other.closed(3, true))
	c.ok(testRange, mine.with(7, put("c", "mine")))
	if lead.table(testRange).Len() != 1 {
		t.Fatal("the other client's session is still there")
	}
	c.ok(testRange, presumed(mine, 8, "b")).replaces(t, "a record of a client that has closed", over.ts())

	third := c.clientSession(3, time.Minute)
	over = c.ok(testRange, third.with(1, put("d", "other")))
	c.elect(testRange, 2)
	c.ok(testRange, presumed(mine, 9, "d")).replaces(t, "a record that the last leader wrote", over.ts())
	over = c.ok(testRange, third.with(2, put("z", "other")))
	c.split(testRange, "m", 100)
	c.ok(100, presumed(mine, 10, "z")).replaces(t, "a record from before a split", over.ts())
}

// Rules A8 and B1: a retry gets the response of the first attempt, also from the next leader. If it looked again, it
// would find the write itself, and an import of new records would report that it replaced some.
func TestA8ARetryIsToldWhatTheFirstAttemptReplaced(t *testing.T) {
	c := newTestCluster(t, 3)
	s := newTestSession(1, c.node(1).clock.Now())
	old := c.ok(testRange, put("old", "1"))
	fresh := c.ok(testRange, s.with(1, asking(put("fresh", "1"))))
	over := c.ok(testRange, s.with(2, asking(put("old", "2"))))
	c.elect(testRange, 2)
	c.ok(testRange, put("fresh", "other"))
	for _, retry := range []struct {
		number uint64
		key    string
		first  *pending
		want   hlc.Timestamp
	}{{1, "fresh", fresh, 0}, {2, "old", over, old.ts()}} {
		p := c.ok(testRange, s.with(retry.number, asking(put(retry.key, "1"))))
		p.replaces(t, retry.key, retry.want)
		same(t, retry.key, retry.first, p)
	}
}

// A write with the number of an earlier call is refused, even if the call returned nothing: the stored CallResponse
// must not be taken for a WriteResponse.
func TestA8AnswersOfCallsAreNotReplacements(t *testing.T) {
	c := newTestCluster(t, 1)
	c.eval = func(call *locuspb.CallRequest, tx Tx) (*locuspb.CallResponse, error) {
		return &locuspb.CallResponse{Fuel: 12345, Version: 7}, tx.Put(call.Key, []byte("x"), 0)
	}
	s := newTestSession(1, c.node(1).clock.Now())
	c.ok(testRange, s.with(1, call("silent", "k", "")))
	if p := c.ok(testRange, s.with(1, asking(put("k", "v")))); p.resp.GetWrite().Replaced != nil {
		t.Fatalf("the call's answer is taken for that of a write: %v", p.resp)
	}
}

// Rule B3: the error of a failed condition is not stored whole if it contains a long record. The retry of a write that
// asks what it replaces must still learn that the record exists. Otherwise it gets an internal error, which ends an
// import.
func TestB3ALongRefusalStaysARefusal(t *testing.T) {
	c := newTestCluster(t, 1)
	s := newTestSession(1, c.node(1).clock.Now())
	old := c.ok(testRange, put("k", strings.Repeat("x", 2*maxKeptResult)))
	again := func(number uint64) *locuspb.Request {
		req := s.with(number, asking(write(&locuspb.Mutation{Key: key("k")}, &locuspb.Condition{Key: key("k"), Kind: locuspb.Condition_ABSENT})))
		req.Session.Retry = true
		return req
	}
	for i, value := range []int{2 * maxKeptResult, 0} {
		refused := want[*api.ConditionError](t, "a key that exists", c.do(c.node(1), testRange, again(1)).err())
		if !refused.Exists || refused.Timestamp != old.ts() || len(refused.Value) != value {
			t.Fatalf("attempt %d: exists %v since %s, %d bytes", i+1, refused.Exists, refused.Timestamp, len(refused.Value))
		}
	}
}
