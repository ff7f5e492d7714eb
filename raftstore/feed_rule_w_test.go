package raftstore

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/frontier"
	"github.com/locuskv/locus/internal/protocol/message"
	"github.com/locuskv/locus/raftstore/engine"
	"github.com/locuskv/locus/raftstore/internal/feed"
)

// changesOf asks for the changes of the keys from start to end, above a timestamp.
func changesOf(start, end string, from hlc.Timestamp) *locuspb.ChangesRequest {
	return &locuspb.ChangesRequest{Span: api.SpanToProto(keys.Span{Start: key(start), End: key(end)}), From: uint64(from)}
}

func parking(op *locuspb.ChangesRequest) *locuspb.ChangesRequest {
	op.WaitMs = time.Hour.Milliseconds()
	return op
}

// sendChanges hands a request for changes to a store, and does not settle.
func (n *testNode) sendChanges(id ids.RangeID, op *locuspb.ChangesRequest, f Feed) *pending {
	p := &pending{}
	req := &locuspb.Request{
		RangeId: uint64(id), BoundsEpoch: n.c.info(id, n.id).Descriptor.Epoch.Bounds, Op: &locuspb.Request_Changes{Changes: op},
	}
	n.ReadChanges(req, f, func(r *locuspb.Response) {
		p.resp = r
		p.calls++
		if p.calls > 1 {
			n.c.t.Errorf("a request was answered %d times: %v", p.calls, r)
		}
	})
	return p
}

// readChanges sends a request for changes and settles.
func (n *testNode) readChanges(id ids.RangeID, op *locuspb.ChangesRequest) *pending {
	p := n.sendChanges(id, op, Feed{})
	n.c.settle()
	return p
}

func (p *pending) page() *locuspb.ChangesResponse { return p.resp.GetChanges() }

// wantChanges compares a page with a list of key=value, or -key for a delete, each followed by <previous if there is one.
func (c *testCluster) wantChanges(p *pending, want string) {
	c.t.Helper()
	c.must(p.err())
	var got []string
	for _, x := range p.page().Changes {
		s := fmt.Sprintf("%s=%s", x.Key[len(key("")):], x.Value)
		if x.Deleted {
			s = "-" + strings.TrimSuffix(s, "=")
		}
		if x.Previous != nil {
			s += "<" + string(x.Previous)
		}
		got = append(got, s)
	}
	if strings.Join(got, " ") != want {
		c.t.Fatalf("the page has %q, want %q", got, want)
	}
}

// inBothPlaces runs a test with the changes in the range's tail, and with the changes only in the engine. from is before them.
func inBothPlaces(t *testing.T, test func(t *testing.T, c *testCluster, n *testNode, from hlc.Timestamp)) {
	for name, bytes := range map[string]int64{"tail": 1 << 20, "engine": 1} {
		t.Run(name, func(t *testing.T) {
			c := newTestCluster(t, 1, func(o *Options) { o.TailBytes = bytes })
			from := c.ok(testRange, put("~", "")).ts()
			c.wantChanges(c.node(1).readChanges(testRange, changesOf("a", "z", from)), "")
			test(t, c, c.node(1), from)
		})
	}
}

// Rule W1: a page ends at the applied timestamp.
//
// *Breaks with a clock:* an entry in flight has a timestamp below the end of the page, and is never delivered.
func TestW1APageEndsAtTheAppliedTimestamp(t *testing.T) {
	inBothPlaces(t, func(_ *testing.T, c *testCluster, n *testNode, from hlc.Timestamp) {
		c.ok(testRange, put("x", "1"))
		n.exec.hold(true, QueueApply)
		n.send(testRange, put("x", "2"))
		c.settle()
		n.applier.queue.(*stepQueue).step() // the engine has it, and it is not visible yet
		c.pass(time.Second)
		first := n.readChanges(testRange, changesOf("a", "z", from))
		c.wantChanges(first, "x=1")
		n.exec.hold(false, QueueApply)
		c.settle()
		c.wantChanges(n.readChanges(testRange, changesOf("a", "z", first.ts())), "x=2")
	})
}

// Rule W2: a range closes the timestamp at which a watch begins.
//
// *Breaks:* the timestamp is of a range whose clock is ahead, and the next leader commits a later write below it.
func TestW2ARangeClosesTheBeginning(t *testing.T) {
	c := newTestCluster(t, 3)
	n := c.leaseholder(testRange)
	n.wall = n.wall.Add(200 * time.Millisecond)
	begin := changesOf("a", "z", hlc.FromTime(n.wall))
	begin.Kind = locuspb.ChangesRequest_BEGIN
	c.must(n.readChanges(testRange, begin).err())
	if applied := n.replica(testRange).snapshot().applied; applied.Closed < hlc.Timestamp(begin.From) {
		t.Fatalf("the watch has begun at %s, and only %s is closed", hlc.Timestamp(begin.From), applied.Closed)
	}
}

// Rule W2: a watch without a timestamp begins like a linearizable read.
//
// *Breaks:* a deposed leader names its old timestamp, and the watch delivers writes from before it began.
func TestW2ADeposedLeaderBeginsNothing(t *testing.T) {
	c, old := leasedCluster(t)
	c.cut(old.id)
	c.elect(testRange, 1+old.id%3)
	c.ok(testRange, put("x", "later"))
	begin := changesOf("a", "z", 0)
	begin.Kind = locuspb.ChangesRequest_BEGIN
	if p := old.readChanges(testRange, begin); p.err() == nil {
		t.Fatalf("the answer is %v", p.resp)
	}
}

// Rule W3: versions that recovery has undone are no changes.
//
// *Breaks:* x=1, x=2, power loss; recovery writes x=1 back and replays x=2; the watcher sees 1, 2, 1, 2.
func TestW3UndoneVersionsAreSkipped(t *testing.T) {
	c := newTestCluster(t, 1)
	n := c.node(1)
	from := c.ok(testRange, put("~", "")).ts()
	c.ok(testRange, put("x", "1"))
	n.takeCheckpoint()
	c.ok(testRange, put("x", "2"))
	c.ok(testRange, put("y", "1"))
	n.crash(true)
	n.start()
	c.awaitLeaseholder(testRange)
	if n.Collect().UndoneSequences == 0 {
		t.Fatal("nothing was undone")
	}
	c.wantChanges(n.readChanges(testRange, changesOf("a", "z", from)), "x=1 x=2 y=1")
	c.healthy()
}

// Rule W3: changes that the engine may have dropped are refused, also if the tail has them but not the values before.
func TestW3DroppedHistoryIsRefused(t *testing.T) {
	c := newTestCluster(t, 1, func(o *Options) { o.Retention = time.Minute })
	n := c.node(1)
	from := c.ok(testRange, put("x", "1")).ts()
	n.readChanges(testRange, changesOf("a", "z", from))
	c.ok(testRange, put("x", "2"))
	c.age(n)
	c.wantChanges(n.readChanges(testRange, changesOf("a", "z", from)), "x=2")
	op := changesOf("a", "z", from)
	op.Previous = true
	if want[*api.TimestampUnavailableError](t, "with the values before", n.readChanges(testRange, op).err()).Elsewhere {
		t.Error("it refers to other replicas")
	}
	c.healthy()
}

// Rule W3: a leaseholder that came by a snapshot refers to the other replicas, which answer if they are asked as followers.
//
// *Breaks:* it answers with the records of its snapshot, and the changes that they have replaced are missing.
func TestW3AYoungReplicaRefersToOthers(t *testing.T) {
	c, first := youngCluster(t)
	c.elect(testRange, 2)
	op := changesOf("a", "z", first.ts()-1)
	if !want[*api.TimestampUnavailableError](t, "the leaseholder", c.node(2).readChanges(testRange, op).err()).Elsewhere {
		t.Error("it does not refer to other replicas")
	}
	want[*api.NotLeaseholderError](t, "a follower", c.node(1).readChanges(testRange, op).err())
	op.AnyReplica = true
	c.wantChanges(c.node(1).readChanges(testRange, parking(op)), "x=1 x=2")
}

// Rule W5: a follower that has nothing new refuses.
//
// *Breaks:* it is cut off and answers with an empty page. Its client asks it again at once, and never asks the other follower.
func TestW5AFollowerWithNothingNewRefuses(t *testing.T) {
	c := newTestCluster(t, 3)
	follower := c.node(1 + c.leaseholder(testRange).id%3)
	op := parking(changesOf("a", "z", c.ok(testRange, put("x", "1")).ts()))
	c.cut(follower.id)
	c.ok(testRange, put("x", "2"))
	op.AnyReplica = true
	want[*api.NotLeaseholderError](t, "a follower that is behind", follower.readChanges(testRange, op).err())
}

// Rule W4: a delete has the timestamp of its entry, also if that was an entry of a range from which this one was split.
//
// *Breaks:* the child has no applied state at that sequence, so the delete has no timestamp.
func TestW4ATombstoneFromBeforeSplits(t *testing.T) {
	c := newTestCluster(t, 1)
	from := c.ok(testRange, put("x", "1")).ts()
	at := []hlc.Timestamp{c.ok(testRange, remove("x")).ts()}
	c.split(testRange, "m", 20)
	at = append(at, c.ok(20, remove("y")).ts())
	c.split(20, "w", 21)
	at = append(at, c.ok(21, remove("x")).ts())
	p := c.node(1).readChanges(21, changesOf("w", "z", from))
	c.wantChanges(p, "-x -y -x")
	for i, x := range p.page().Changes {
		if hlc.Timestamp(x.Timestamp) != at[i] {
			t.Errorf("delete %d has the timestamp %s, want %s", i, hlc.Timestamp(x.Timestamp), at[i])
		}
	}
}

// parkedFeed returns a cluster and a request for the keys from a to z that is parked at the leaseholder.
func parkedFeed(t *testing.T, f Feed) (*testCluster, *testNode, *pending) {
	c := newTestCluster(t, 3)
	n := c.leaseholder(testRange)
	p := n.sendChanges(testRange, parking(changesOf("a", "z", c.ok(testRange, put("x", "1")).ts())), f)
	c.settle()
	c.ok(testRange, put("~", "")) // another key wakes nobody
	if p.answered() || n.Watchers() != 1 {
		t.Fatalf("%d requests are parked, and the answer is %v", n.Watchers(), p.resp)
	}
	return c, n, p
}

// Rule W5: a parked request is answered with the next change, or after its time with an empty page that moves its position.
func TestW5ParkedRequests(t *testing.T) {
	c, n, p := parkedFeed(t, Feed{})
	c.ok(testRange, put("x", "2"))
	c.wantChanges(p, "x=2")
	p = n.readChanges(testRange, parking(changesOf("a", "z", p.ts())))
	other := c.ok(testRange, put("~", ""))
	c.tick(int(message.MaxWait/testTick) - 1)
	if p.answered() {
		t.Fatalf("before its time the request got %v", p.resp)
	}
	c.tick(1)
	c.wantChanges(p, "")
	if p.ts() < other.ts() || n.Watchers() != 0 {
		t.Errorf("the page ends at %s, below %s, or %d requests are parked", p.ts(), other.ts(), n.Watchers())
	}
}

// Rule W5: a request parks only if it has seen the newest entry.
//
// *Breaks:* an entry that is published between its read and its parking wakes nobody, and is skipped.
func TestW5AnEntryBetweenReadingAndParking(t *testing.T) {
	var between func()
	c := newTestCluster(t, 1, func(o *Options) { o.Executor = yielding{o.Executor.(*stepper), &between} })
	n := c.node(1)
	from := c.ok(testRange, put("x", "1")).ts()
	n.readChanges(testRange, parking(changesOf("a", "b", from))) // confirms the lead, so that the next one parks at once
	n.exec.hold(true, QueueApply)
	w := n.send(testRange, put("x", "2"))
	c.settle()
	between = func() {
		if n.Watchers() != 2 {
			t.Error("the request is not about to park")
		}
		for n.applier.queue.(*stepQueue).step() {
		}
	}
	p := n.readChanges(testRange, parking(changesOf("a", "z", from)))
	c.must(w.err())
	c.wantChanges(p, "x=2")
}

// Rule W5: a feed that begins while an entry is being published gets that entry, wherever the publication is.
//
// *Breaks:* the applier finds no tail, the tail begins, and the entry becomes visible. Or the entry is visible before the tail
// has it, and a request from its timestamp is moved back and gets it twice.
func TestW5ATailBeginsDuringAPublication(t *testing.T) {
	for at, reached := 0, true; reached; at++ {
		var each func()
		c := newTestCluster(t, 1, func(o *Options) { o.Executor = everyYield{o.Executor.(*stepper), &each} })
		n := c.node(1)
		from := c.ok(testRange, put("x", "1")).ts()
		n.exec.hold(true, QueueApply)
		n.send(testRange, put("x", "2"))
		c.settle()
		yields := 0
		each = func() {
			yields++
			if yields == at+1 {
				n.replica(testRange).openFeed()
			}
			if r := n.replica(testRange); r.mu.feed != nil {
				if !r.mu.feed.Reaches(r.snapshot().applied.TS) {
					t.Errorf("at yield %d the tail lacks the visible entry", yields)
				}
			}
		}
		for n.applier.queue.(*stepQueue).step() {
		}
		each, reached = nil, yields > at
		c.wantChanges(n.readChanges(testRange, changesOf("a", "z", from)), "x=2")
	}
}

// Rule W6: no request stays parked where it would not hear of the next change.
//
// *Breaks:* the key is written on another leaseholder, or in the child of a split, and its watcher hears nothing.
func TestW6FeedsHaveNoDeadEnds(t *testing.T) {
	var refusal error
	for name, x := range map[string]struct {
		event func(c *testCluster, n *testNode)
		want  api.Code
	}{
		"new leader": {func(c *testCluster, n *testNode) { c.elect(testRange, 1+n.id%3) }, api.CodeNotLeaseholder},
		"split":      {func(c *testCluster, _ *testNode) { c.split(testRange, "m", 20) }, api.CodeEpochMismatch},
		"stop":       {func(_ *testCluster, n *testNode) { n.Stop(func() {}) }, api.CodeUnavailable},
		"dropped keyspace": {func(c *testCluster, _ *testNode) {
			refusal = &api.KeyspaceNotFoundError{Name: "k"}
			c.tick(housekeepingTicks)
		}, api.CodeKeyspaceNotFound},
	} {
		t.Run(name, func(t *testing.T) {
			refusal = nil
			c, n, p := parkedFeed(t, Feed{Check: func() error { return refusal }})
			x.event(c, n)
			c.settle()
			if api.Code(p.resp.GetError().GetCode()) != x.want || n.Watchers() != 0 {
				t.Errorf("the answer is %v, and %d requests are parked", p.resp, n.Watchers())
			}
		})
	}
}

// Rule W6: a parked request lets its range quiesce, and is answered if the leader is then cut off.
//
// *Breaks:* the leader never steps down, and its watchers hear nothing of what its successor commits.
func TestW6AQuiescedLeaderThatIsCutOff(t *testing.T) {
	c, n, p := parkedFeed(t, Feed{})
	c.awaitQuiesced(100)
	c.tick(50)
	if p.answered() {
		t.Fatalf("the answer is %v", p.resp)
	}
	c.cut(n.id)
	c.tick(70)
	want[*api.NotLeaseholderError](t, "a request at a leader that is cut off", p.err())
}

// A keyspace may be dropped, and its records deleted, between the check of a request and its read.
func TestW6NoDeletesOfADropDuringTheRead(t *testing.T) {
	inBothPlaces(t, func(t *testing.T, c *testCluster, n *testNode, from hlc.Timestamp) {
		var refusal error
		p := n.sendChanges(testRange, changesOf("a", "z", from), Feed{Check: func() error {
			err := refusal
			if err == nil {
				refusal = &api.KeyspaceNotFoundError{Name: "k"}
				c.ok(testRange, remove("x"))
			}
			return err
		}})
		c.settle()
		want[*api.KeyspaceNotFoundError](t, "the page", p.err())
	})
}

// Rule W7: a key with more changes than fit in a page gets pages with its oldest ones.
//
// *Breaks:* no page can have all of them, and the feed stops.
func TestW7AHotKey(t *testing.T) {
	inBothPlaces(t, func(t *testing.T, c *testCluster, n *testNode, from hlc.Timestamp) {
		const writes = 40
		for i := range writes {
			c.ok(testRange, put("x", fmt.Sprintf("%02d", i)))
		}
		for i := 0; i < writes; i += 2 {
			op := changesOf("a", "z", from)
			op.MaxBytes = 2 * feed.ChangeOverhead
			p := n.readChanges(testRange, op)
			c.wantChanges(p, fmt.Sprintf("x=%02d x=%02d", i, i+1))
			from = p.ts()
			if !api.SpanFromProto(p.page().Span).Contains(key("x")) {
				t.Fatalf("the page is %v", p.page())
			}
		}
	})
}

// versionCounter counts the versions that an engine has yielded.
type versionCounter struct {
	engine.Engine
	count int
}

func (e *versionCounter) Versions(span keys.Span, after, upTo ids.Seq, f func(engine.Record) bool) error {
	return e.Engine.Versions(span, after, upTo, func(r engine.Record) bool { e.count++; return f(r) })
}

// Rule W7: the work for a page of a hot key does not grow with the key's later changes.
//
// *Breaks:* a backup that has fallen behind reads a busy key more slowly than it is written, and never catches up.
func TestW7CatchingUpTakesLinearWork(t *testing.T) {
	versions := new(versionCounter)
	c := newTestCluster(t, 1, func(o *Options) {
		o.TailBytes = 1
		versions.Engine = o.Engine
		o.Engine = versions
	})
	from := c.ok(testRange, put("~", "")).ts()
	const writes = 1000
	want := map[string][]string{}
	got := map[string][]string{}
	last := from
	for i := range writes {
		name := []string{"x", "x", "x", "y"}[i/50%4] // each key has pauses
		if i%333 == 0 {
			name = fmt.Sprint("x", i) // between the hot keys
		}
		last = c.ok(testRange, put(name, fmt.Sprint(i))).ts()
		want[string(key(name))] = append(want[string(key(name))], fmt.Sprint(i))
	}
	for done := (frontier.Frontier{{Span: keys.Span{Start: key("a"), End: key("z")}, Done: from}}); done.Resolved() < last; {
		piece := done[slices.IndexFunc(done, func(p frontier.Piece) bool { return p.Done < last })]
		op := &locuspb.ChangesRequest{Span: api.SpanToProto(piece.Span), From: uint64(piece.Done), MaxBytes: 10 * feed.ChangeOverhead}
		page := c.node(1).readChanges(testRange, op).page()
		for _, change := range page.Changes {
			got[string(change.Key)] = append(got[string(change.Key)], string(change.Value))
		}
		done = done.After(page, len(page.Changes))
	}
	require.Equal(t, want, got)
	require.Less(t, versions.count, 5*writes)
}

// Rule W8: a record that leaves the selection arrives as a delete.
//
// *Breaks:* a copy of all open orders keeps those that were closed.
func TestW8FiltersApplyToTheState(t *testing.T) {
	inBothPlaces(t, func(t *testing.T, c *testCluster, n *testNode, from hlc.Timestamp) {
		for _, req := range []*locuspb.Request{
			put("x", "new"), put("x", "open"), put("x", "open2"), put("x", "closed"), put("x", "filed"), remove("x"),
			put("y", "open"), remove("y"), remove("y"),
		} {
			c.ok(testRange, req)
		}
		read := func(previous bool, match func(_, value []byte) (bool, error)) *pending {
			op := changesOf("a", "z", from)
			op.Previous = previous
			defer c.settle()
			return n.sendChanges(testRange, op, Feed{Match: match})
		}
		open := func(_, value []byte) (bool, error) { return strings.HasPrefix(string(value), "open"), nil }
		c.wantChanges(read(false, open), "x=open x=open2 -x y=open -y")
		c.wantChanges(read(true, open), "x=open x=open2<open -x<open2 y=open -y<open")
		failing := func(_, _ []byte) (bool, error) { return false, api.ErrPermission }
		if err := read(false, failing).err(); !errors.Is(err, api.ErrPermission) {
			t.Errorf("a filter that fails gives %v", err)
		}
		c.healthy()
	})
}

// A store parks a bounded number of bytes. Further requests are refused, or get an empty page before their position is too old.
func TestParkedFeedsAreBounded(t *testing.T) {
	c := newTestCluster(t, 1)
	n := c.node(1)
	op := parking(changesOf("a", "z", c.ok(testRange, put("x", "1")).ts()))
	op.Where = strings.Repeat(" ", int(c.node(1).opts.WaitingBytes/8))
	for range 8 {
		n.readChanges(testRange, op)
	}
	want[*api.OverloadedError](t, "a request without room", n.readChanges(testRange, op).err())
	c.pass(2 * feed.UnparkedAge)
	other := c.ok(testRange, put("~", ""))
	if p := n.readChanges(testRange, op); p.ts() != other.ts() || n.Watchers() != 8 {
		t.Errorf("%d requests are parked, and one with an old position got %v", n.Watchers(), p.resp)
	}
	c.ok(testRange, put("x", "2"))
	if _, bytes := n.feeds.Parked(); bytes != 0 {
		t.Errorf("%d bytes are parked after a change", bytes)
	}
}

// No value of any field stops the store, leaves a request unanswered, or keeps a reader of old versions.
func TestExtremeRequestsForChanges(t *testing.T) {
	c := newTestCluster(t, 1, func(o *Options) { o.Retention = time.Minute })
	n := c.node(1)
	first := c.ok(testRange, put("x", "1")).ts()
	last := c.ok(testRange, remove("x")).ts()
	stamps := []uint64{0, 1, uint64(first) - 1, uint64(last), uint64(last) + 1, 1 << 63, 1<<64 - 1}
	spans := []*locuspb.Span{nil, {Start: key("z"), End: key("a")}, {Start: key("a")}, changesOf("a", "z", 0).Span}
	var all []*pending
	for kind := locuspb.ChangesRequest_Kind(-1); kind <= 3; kind++ {
		for i := range len(stamps) * len(stamps) * len(spans) {
			extreme := []int64{-1 << 63, 1, 1<<63 - 1}
			all = append(all, n.readChanges(testRange, &locuspb.ChangesRequest{
				Kind: kind, From: stamps[i%7], UpTo: stamps[i/7%7], Span: spans[i/49], MaxBytes: uint64(extreme[i%3]),
				WaitMs: extreme[i/3%3], MaxAgeMs: extreme[i/2%3], Previous: i%2 == 0, Causes: i%5 < 3, AnyReplica: i%4 == 0,
			}))
		}
	}
	c.tick(int(message.MaxWait/testTick) + 1)
	c.healthy()
	for i, p := range all {
		if !p.answered() || errors.As(p.err(), new(*api.InternalError)) {
			t.Errorf("request %d got %v", i, p.resp)
		}
	}
	c.age(n)
	want[*api.TimestampUnavailableError](t, "a read of an old version", c.do(n, testRange, getAt("x", first)).err())
}
