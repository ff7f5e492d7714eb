package raftstore

import (
	"bytes"
	"fmt"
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
	"github.com/locuskv/locus/internal/record/keyrecord"
	"github.com/locuskv/locus/raftstore/internal/feed"
	"github.com/locuskv/locus/raftstore/internal/jobeval"
	"github.com/locuskv/locus/raftstore/internal/overlay"
)

// followedSpan has the keys that the triggers and window jobs of the tests follow.
var followedSpan = keys.Span{Start: key("a"), End: key("y")}

// newTriggerCluster starts stores with a retention window of ten seconds. The function "note" appends the value of a change to
// the key + "-log", and fails if that is "bad".
func newTriggerCluster(t *testing.T, stores int, tune ...func(*Options)) *testCluster {
	c := newTestCluster(t, stores, func(o *Options) {
		o.Retention, o.CheckpointTicks = heldWindow, 20
		for _, f := range tune {
			f(o)
		}
	})
	c.eval = func(call *locuspb.CallRequest, tx Tx) (*locuspb.CallResponse, error) {
		if string(call.Argument) == "bad" {
			return nil, &api.FunctionError{Function: call.Function}
		}
		log := append(bytes.Clone(call.Key), "-log"...)
		old, _, err := tx.Get(log)
		if err == nil {
			err = tx.Put(log, append(old, call.Argument...), 0)
		}
		return &locuspb.CallResponse{}, err
	}
	return c
}

// testFollower does for one job and range what package events does.
type testFollower struct {
	c     *testCluster
	id    ids.RangeID
	job   string
	saved Progress
}

// follower lets a job begin in a range, or finds out where it goes on.
func (c *testCluster) follower(id ids.RangeID, job string) *testFollower {
	c.t.Helper()
	f := &testFollower{c: c, id: id, job: job}
	f.step(Follow{})
	return f
}

// try takes a step on the leaseholder.
func (f *testFollower) try(s Follow) (out Followed, err error) {
	n := f.c.leaseholder(f.id)
	s.Job = []byte(f.job)
	s.Span = followedSpan
	s.Deadline = hlc.Max
	s.Revision = f.saved.Revision
	if s.Done == nil {
		s.Done = f.saved.Frontier
	}
	err = fmt.Errorf("not answered")
	n.Follow(f.id, &s, func(o Followed, e error) { out, err = o, e })
	f.c.settle()
	return out, err
}

func (f *testFollower) step(s Follow) Followed {
	f.c.t.Helper()
	out, err := f.try(s)
	f.c.must(err)
	f.saved = out.Progress
	return out
}

// readOn asks a store for the page behind the frontier.
func (f *testFollower) readOn(n *testNode) *pending {
	op := f.saved.Frontier.Request()
	op.Causes, op.AnyReplica = true, true
	return n.readChanges(f.id, op)
}

// calls returns the calls for the changes behind the frontier that the job has not made itself.
func (f *testFollower) calls() *Calls {
	f.c.t.Helper()
	p := f.readOn(f.c.leaseholder(f.id))
	f.c.must(p.err())
	page, all := p.page(), p.page().Changes
	page.Changes = nil
	for _, change := range all {
		if string(change.Job) != f.job {
			page.Changes = append(page.Changes, change)
		}
	}
	return &Calls{Call: &locuspb.CallRequest{Function: "note"}, Page: page, Argument: func(c *locuspb.Change) []byte { return c.Value }}
}

// catchUp handles all changes, and saves the frontier if it has moved.
func (f *testFollower) catchUp() {
	f.c.t.Helper()
	for range 20 {
		calls := f.calls()
		done := f.saved.Frontier.After(calls.Page, 0)
		switch {
		case len(calls.Page.Changes) > 0:
			f.c.must(f.step(Follow{Calls: calls}).Err)
		case len(done) == len(f.saved.Frontier) && done.Resolved() == f.saved.Frontier.Resolved():
			return
		default:
			f.step(Follow{Done: done})
		}
	}
	f.c.t.Fatalf("job %s does not come to rest", f.job)
}

// busy lets seconds pass with writes to another range, so that the stores drop old versions.
func (c *testCluster) busy(seconds int) {
	c.t.Helper()
	for range seconds {
		c.ok(ids.SystemRange, write(&locuspb.Mutation{Key: keys.Layout{}.Encode([]byte("busy"))}))
		c.tick(10)
	}
}

// Rule Y1: a step is one entry with effects and frontier, and is made for one revision of the progress.
//
// *Breaks:* the answer to a step is lost, the next leaseholder takes it again, and a change has its effect twice.
func TestY1AStepIsTakenOnce(t *testing.T) {
	c := newTriggerCluster(t, 3, withParts)
	f := c.follower(testRange, "job")
	for _, v := range []string{"1", "2", "3"} {
		c.ok(testRange, put("k", v))
	}
	calls := f.calls()
	calls.Most = 2
	if lost, err := f.try(Follow{Calls: calls}); err != nil || lost.Taken != 2 {
		t.Fatalf("the step has taken %d changes: %v", lost.Taken, err)
	}
	c.elect(testRange, 1+c.leaseholder(testRange).id%3)
	if out := f.step(Follow{Calls: calls}); !out.Stale {
		t.Error("a step was taken again")
	}
	f.catchUp()
	c.wantIn(testRange, "k-log", "123")
	c.equal(testRange)
}

// Rule Y1: a split keeps the revision, so a step also names the span that it was made for.
//
// *Breaks:* a step that was read before a split saves a frontier for keys that the range has given away.
func TestY1ASplitOutdatesAStep(t *testing.T) {
	c := newTriggerCluster(t, 1)
	f := c.follower(testRange, "job")
	c.ok(testRange, put("b", "1"))
	c.ok(testRange, put("p", "2"))
	calls := f.calls()
	c.split(testRange, "m", 20)
	if out := f.step(Follow{Calls: calls}); !out.Stale {
		t.Errorf("a step from before the split has saved %v", out.Frontier)
	}
	f.catchUp()
	c.follower(20, "job").catchUp()
	c.wantIn(testRange, "b-log", "1")
	c.wantIn(20, "p-log", "2")
}

// A frontier of many pieces with long keys would make a record that is too large for the engine, which stops the store.
func TestAFrontierThatIsTooLargeIsRefused(t *testing.T) {
	c := newTriggerCluster(t, 1)
	f := c.follower(testRange, "job")
	done := f.saved.Frontier
	for i := range 100 {
		end := key(fmt.Sprintf("b%03d%s", 100-i, strings.Repeat("x", keys.MaxKeyLen-4)))
		done = done.Raise(keys.Span{Start: followedSpan.Start, End: end}, c.ok(testRange, put("z", "")).ts())
	}
	_, err := f.try(Follow{Done: done})
	c.healthy()
	want[*api.LimitError](t, "the step", err)
}

// Rule Y2: a job begins in each range at the entry of its first step there.
//
// *Breaks:* the job begins at a timestamp of a clock that is ahead, and a later write gets a lower one.
func TestY2AJobBeginsAtItsOwnEntry(t *testing.T) {
	c := newTriggerCluster(t, 1)
	c.ok(testRange, put("k", "0"))
	f := c.follower(testRange, "job")
	if at := c.node(1).replica(testRange).snapshot().applied.TS; f.saved.Frontier.Resolved() != at {
		t.Errorf("the job begins at %v, and its entry is at %s", f.saved.Frontier, at)
	}
	c.ok(testRange, put("k", "1"))
	c.follower(testRange, "job").catchUp() // it does not begin again
	c.wantIn(testRange, "k-log", "1")
}

// Rule Y2: existing records come first, also if the range is split while they are handled.
func TestY2ExistingRecordsSurviveASplit(t *testing.T) {
	c := newTriggerCluster(t, 1)
	for _, k := range []string{"b", "c", "p"} {
		c.ok(testRange, put(k, "0"))
	}
	f := &testFollower{c: c, id: testRange, job: "job"}
	f.step(Follow{Existing: true})
	c.ok(testRange, put("p", "1"))
	calls := f.calls()
	calls.Most = 1
	f.step(Follow{Calls: calls})
	c.split(testRange, "m", 20)
	c.follower(testRange, "job").catchUp()
	c.follower(20, "job").catchUp()
	c.wantIn(testRange, "b-log", "0")
	c.wantIn(testRange, "c-log", "0")
	c.wantIn(20, "p-log", "01")
}

// Rule Y3: later changes wait for one that fails, until it becomes a dead task in the entry that passes it.
//
// *Breaks:* the retry of k=1 runs after k=2.
func TestY3LaterChangesWait(t *testing.T) {
	c := newTriggerCluster(t, 1)
	f := c.follower(testRange, "job")
	for _, v := range []string{"1", "bad", "bad", "2", "bad", "3"} {
		c.ok(testRange, put("k", v))
	}
	calls := f.calls()
	for range 2 {
		out := f.step(Follow{Calls: calls})
		calls.Taken = out.Taken
		if out.Taken != 1 || out.Err == nil || out.Revision != 2 {
			t.Fatalf("the step has passed a change that failed: %+v", out)
		}
	}
	calls.Bury = true
	if out := f.step(Follow{Calls: calls}); out.Taken != 4 || out.Burying || out.Skipped != 2 {
		t.Errorf("a success does not end the single attempts: %+v", out)
	}
	c.wantIn(testRange, "k-log", "12")
	if n := c.countRecords(testRange, keyrecord.Task); n != 2 {
		t.Errorf("there are %d dead tasks, want 2", n)
	}
}

// Rule Y3: a call that the state of the cluster prevents never becomes a dead task (rule Q1).
func TestY3APreventedCallIsNoAttempt(t *testing.T) {
	c := newTriggerCluster(t, 1)
	f := c.follower(testRange, "job")
	c.ok(testRange, put("k", "1"))
	calls := f.calls()
	c.eval, calls.Bury = nil, true
	if out := f.step(Follow{Calls: calls}); out.Taken != 0 || !Prevented(out.Err) {
		t.Errorf("the step for a function that is missing: %+v", out)
	}
}

// countRecords counts the key records of a kind on a range's leaseholder.
func (c *testCluster) countRecords(id ids.RangeID, kind keyrecord.Kind) (count int) {
	n := c.leaseholder(id)
	v := evalReader{store: n.Store, seq: n.engine.MaxSeq(), overlay: &overlay.Overlay{}}
	c.must(v.records(kind, c.info(id, n.id).Descriptor.Span, func(*keyrecord.Record) bool { count++; return true }))
	return count
}

// Rule Y4: every replica keeps what a job has yet to read, within Options.UnreadBudget, whose use outlasts a restart.
//
// *Breaks:* a trigger stands still for longer than the retention window, and the first of two overwrites is gone.
func TestY4EveryReplicaKeepsUnreadChanges(t *testing.T) {
	const budget = 1 << 20
	c := newTriggerCluster(t, 3, func(o *Options) { o.UnreadBudget = func() int64 { return budget } })
	f := c.follower(testRange, "job")
	c.ok(testRange, put("k", "1"))
	c.ok(testRange, put("k", "2"))
	pass := func(seconds int) {
		for range seconds {
			c.ok(testRange, put("z", ""))
			c.tick(10)
		}
	}
	fill := func(bytes int) {
		for range 100 {
			c.ok(testRange, put("y", strings.Repeat("v", bytes/100)))
		}
	}
	pass(5)
	fill(budget * 6 / 10)
	pass(15)
	c.node(3).crash(true)
	c.node(3).start()
	c.node(3).ConfirmHolds()
	pass(30)
	for _, n := range c.nodes {
		require.InDelta(t, 0.6, n.UnreadUsage()[0].Fullness(), 0.05, "store %s", n.id)
		if p := f.readOn(n); p.err() != nil || len(p.page().Changes) != 2 {
			t.Errorf("store %s has the changes %v: %v", n.id, p.page(), p.err())
		}
	}
	fill(budget * 6 / 10)
	pass(int(feed.TailKept/time.Second) + 2) // until then the leaseholder has the entries in memory
	for _, n := range c.nodes {
		want[*api.TimestampUnavailableError](t, "beyond the budget", f.readOn(n).err())
		if kept := n.holds.OldestKept(n.clock.Wall()); kept != 0 {
			t.Errorf("store %s keeps %s for a job that has lost changes", n.id, kept)
		}
	}
	f.step(Follow{Restart: true})
	c.ok(testRange, put("k", "3"))
	f.catchUp()
	c.wantIn(testRange, "k-log", "3")
}

// Rule Y4: only a range's own jobs keep its replicas from moving.
//
// *Breaks:* one paused trigger, or the progress in a replica that was removed, stops every move on its store.
func TestY4UnreadChangesConcernTheirOwnRange(t *testing.T) {
	c := newTriggerCluster(t, 1)
	const other, child = testRange + 1, testRange + 2
	c.split(testRange, "y", other)
	frontier := c.follower(testRange, "job").saved.Frontier.Oldest()
	c.ok(testRange, put("k", "1"))
	c.busy(20)
	c.split(testRange, "f", child)
	for id, own := range map[ids.RangeID]bool{testRange: true, child: true, other: false} {
		if wanted := c.node(1).replica(id).oldestWanted(); wanted <= frontier != own {
			t.Errorf("range %s wants its history from %s on, and the job has read up to %s", id, wanted, frontier)
		}
	}
}

// Rule Y4: the budget shrinks to eight times the bytes in which one key has crowded the engine.
//
// *Breaks:* a trigger is paused on a large disk, and the versions of a busy key outgrow the engine's largest table.
func TestY4ABusyKeyLimitsTheBudget(t *testing.T) {
	c := newWideCluster(t)
	require.EqualValues(t, 1<<30, c.n.budget.bytes(c.n.Store))
	require.True(t, c.hold(5, time.Minute))
	c.engine.excess = c.n.holds.SeqAt(c.at[30])
	c.write(4)
	require.InEpsilon(t, 8*c.n.holds.WrittenSince(c.at[30]), c.n.budget.bytes(c.n.Store), 0.2)
}

// Rule Y5: one entry lets all jobs of an idle range rest, and closes its own timestamp. A rest needs no history.
//
// *Breaks:* each of two triggers keeps outdating the other's frontier. Or an entry that closes the range does. Or the next
// change finds the trigger too far behind.
func TestY5AnIdleRangeComesToRest(t *testing.T) {
	c := newTriggerCluster(t, 1)
	one, other := c.follower(testRange, "one"), c.follower(testRange, "other")
	c.ok(testRange, put("z", ""))
	round := func() ids.Index {
		for _, f := range []*testFollower{one, other} {
			f.catchUp()
			c.busy(3)
		}
		return c.info(testRange, 1).Applied
	}
	round()
	if before, after := round(), round(); after != before {
		t.Fatalf("an idle range has written %d entries", after-before)
	}
	if kept := c.node(1).holds.OldestKept(c.node(1).clock.Wall()); kept != 0 {
		t.Errorf("%s is kept for jobs at rest", kept)
	}
	c.busy(45)
	c.ok(testRange, put("k", "1"))
	c.busy(20) // the change is older than the retention window, and the frontier older than the store's history
	one.catchUp()
	c.wantIn(testRange, "k-log", "1")
}

// Rule Y5: no frontier is raised above a change that its job has not read.
//
// *Breaks:* a put comes between the empty page and the step that rests, and is never handled.
func TestY5ARestPassesNoChange(t *testing.T) {
	c := newTriggerCluster(t, 1)
	one, other := c.follower(testRange, "one"), c.follower(testRange, "other")
	done := one.saved.Frontier.After(one.calls().Page, 0)
	at := c.ok(testRange, put("k", "1")).ts()
	if out := one.step(Follow{Done: done}); out.Frontier.Resolved() >= at {
		t.Errorf("the job rests at %v, above the change at %s", out.Frontier, at)
	}
	one.catchUp()
	if f := c.follower(testRange, other.job).saved.Frontier; f.Resolved() >= at {
		t.Errorf("another job rests at %v, above the change at %s", f, at)
	}
}

// Rule Y6: a change says which job has made it, and after how many calls. Beyond jobeval.MaxDepth it becomes a dead task.
//
// *Breaks:* a trigger that stamps each changed record runs for ever.
func TestY6ChainsEnd(t *testing.T) {
	c := newTriggerCluster(t, 1)
	f := c.follower(testRange, "job")
	c.ok(testRange, put("k", "1"))
	for depth := range uint32(jobeval.MaxDepth + 1) {
		calls := f.calls()
		calls.Page = f.readOn(c.node(1)).page() // with its own writes
		if got := calls.Page.Changes; len(got) != 1 || got[0].Depth != depth || (string(got[0].Job) == "job") != (depth > 0) {
			t.Fatalf("after %d calls the changes are %v", depth, got)
		}
		f.step(Follow{Calls: calls})
		f.step(Follow{Done: frontier.Frontier{{Span: followedSpan, Done: hlc.Timestamp(calls.Page.To)}}})
	}
	if left := f.readOn(c.node(1)).page().Changes; len(left) > 0 || c.countRecords(testRange, keyrecord.Task) != 1 {
		t.Errorf("the chain has not ended in a dead task: %v", left)
	}
}

// Rule Y7: a schedule's task is written together with the time at which it ran.
//
// *Breaks:* two leaseholders both start the run of one due time. Or each time that an outage has missed gets a run.
func TestY7OneRunForEachDueTime(t *testing.T) {
	c := newTriggerCluster(t, 3)
	const period = time.Minute
	tick := Tick{
		Job: []byte("job"), Deadline: hlc.Max, Key: key("k"), Created: hlc.FromTime(c.node(1).wall),
		Task: &locuspb.Task{Function: "note", Argument: []byte("x")},
		Next: func(after hlc.Timestamp) hlc.Timestamp {
			return hlc.FromTime(after.Time().Truncate(period).Add(period))
		},
	}
	fire := func(want string) {
		t.Helper()
		c.leaseholder(testRange).Fire(testRange, &tick, func(_ hlc.Timestamp, err error) { c.must(err) })
		c.tick(2)
		c.wantIn(testRange, "k-log", want)
	}
	fire("")
	c.elapse(period)
	fire("x")
	c.elect(testRange, 1+c.leaseholder(testRange).id%3)
	fire("x")
	c.elapse(3 * period)
	fire("xx")
	fire("xx")
	c.elapse(period)
	fire("xxx")
}

// A task whose call has met a RetryError runs again while its node still knows what it has found out meanwhile. After a whole
// second, a task that sends to a keyspace which does not exist would never fail.
func TestATaskRunsAgainSoonAfterARetryError(t *testing.T) {
	c, runs := newTriggerCluster(t, 1), 0
	c.eval = func(*locuspb.CallRequest, Tx) (*locuspb.CallResponse, error) {
		runs++
		return nil, &api.RetryError{}
	}
	c.ok(testRange, newTestSession(1, c.node(1).clock.Now()).with(1, &locuspb.Request{Op: &locuspb.Request_Task{Task: &locuspb.TaskRequest{
		Key: key("k"), Task: &locuspb.Task{Function: "note"},
	}}}))
	c.tick(4)
	if runs < 2 {
		t.Errorf("the task has run %d times in %s", runs, 4*testTick)
	}
}
