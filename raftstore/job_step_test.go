package raftstore

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"
	"unicode/utf8"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/record/keyrecord"
	"github.com/locuskv/locus/raftstore/internal/jobeval"
)

// newJobCluster starts a cluster with n counters, all 0, and functions for jobs.
func newJobCluster(t *testing.T, counters int) *testCluster {
	c := newTestCluster(t, 3)
	c.eval = addOne
	for i := range counters {
		c.ok(testRange, put(counterKey(i), ""))
	}
	return c
}

func counterKey(i int) string { return fmt.Sprintf("n%05d", i) }

// addJob is a job that adds 1 to every key, by a few keys at a time.
func (c *testCluster) addJob(atOnce int) *Step {
	return &Step{
		Job: []byte("job"), Span: keys.Span{Start: key(""), End: key("zz")}, MaxKeys: atOnce,
		Deadline: hlc.FromTime(c.node(1).wall.Add(time.Hour)), Work: Work{Call: &locuspb.CallRequest{Function: "add"}},
	}
}

// taken is a step that was sent, and its result.
type taken struct {
	StepResult
	err   error
	calls int
}

func (n *testNode) step(id ids.RangeID, s Step) *taken {
	out := &taken{}
	n.Step(id, &s, func(r StepResult, err error) {
		out.StepResult = r
		out.err = err
		out.calls = out.calls + 1
	})
	return out
}

// take takes a step on a range's leaseholder, and remembers the progress for the next one.
func (c *testCluster) take(id ids.RangeID, s *Step) *taken {
	c.t.Helper()
	out := c.leaseholder(id).step(id, *s)
	c.settle()
	if out.calls != 1 {
		c.t.Fatalf("a step was answered %d times", out.calls)
	}
	if out.err == nil {
		s.Seen = out.Progress
	}
	return out
}

// finish takes steps until a job is done in a range.
func (c *testCluster) finish(id ids.RangeID, s *Step) Progress {
	c.t.Helper()
	for range 1000 {
		out := c.take(id, s)
		c.must(out.err)
		c.must(out.Err)
		if out.Next == nil {
			return out.Progress
		}
	}
	c.t.Fatal("the job does not end")
	return Progress{}
}

// counts returns the values of the first n counters.
func (c *testCluster) counts(n int, in ...ids.RangeID) (out []int) {
	c.t.Helper()
	for i := range n {
		id := testRange
		for _, r := range in {
			if c.info(r, c.leaseholder(r).id).Descriptor.Span.Contains(key(counterKey(i))) {
				id = r
			}
		}
		out = append(out, int(number(c.ok(id, get(counterKey(i))).resp.GetGet().Value)))
	}
	return out
}

func (c *testCluster) wantCounts(want, n int, in ...ids.RangeID) {
	c.t.Helper()
	if got := c.counts(n, in...); slices.Min(got) != want || slices.Max(got) != want {
		c.t.Errorf("the counters are %v, want %d each", got, want)
	}
}

// Rule R11: a step is one entry, with its effects and its progress.
//
// *Breaks:* the answer is lost, and a counter is raised twice.
func TestR11AStepIsOneEntry(t *testing.T) {
	c := newJobCluster(t, 10)
	job := c.addJob(3)
	c.take(testRange, job)
	n := c.leaseholder(testRange)
	n.exec.hold(true, QueueApply)
	lost := n.step(testRange, *job)
	c.settle()
	if lost.calls != 0 {
		t.Fatal("a step was answered before it was applied")
	}
	// Another replica takes over, and the first one never learns what became of its step.
	c.cut(n.id)
	other := ids.StoreID(1 + n.id%3)
	c.elect(testRange, other)
	if out := c.take(testRange, job); out.Revision != 2 || out.Visited != 6 {
		t.Errorf("after a lost step the next one found %+v", out.Progress)
	}
	p := c.finish(testRange, job)
	if p.Visited != 10 || p.Changed != 10 {
		t.Errorf("the job has visited %d keys and changed %d, not 10", p.Visited, p.Changed)
	}
	c.wantCounts(1, 10)
	n.exec.hold(false, QueueApply)
	c.heal()
	c.tick(20)
	c.equal(testRange)
	c.healthy()
}

// Rule R8: a step that names an old revision does nothing.
//
// *Breaks:* an old step comes late, and visits keys for which nobody asked.
func TestR8AnOldStepDoesNothing(t *testing.T) {
	c := newJobCluster(t, 10)
	job := c.addJob(3)
	old := *job
	c.take(testRange, job)
	late := c.take(testRange, &old)
	if late.err != nil || late.Visited != 3 || late.Revision != 1 {
		t.Errorf("a late step returned %+v, want the progress of the first", late)
	}
	c.wantRecords(testRange, "p /job r1 [,zz) at n00002\x00, 3")
	c.finish(testRange, job)
	c.wantCounts(1, 10)
}

// Rule R8: joined progress has a higher revision than its parts. (Parts lie in one range after a merge.)
//
// *Breaks:* a step that names the left part's revision is taken, although the joined record says more.
func TestR8JoinedProgressHasANewRevision(t *testing.T) {
	c := newJobCluster(t, 4)
	part := func(from, to, next string, visited, revision uint64) *keyrecord.Record {
		r := progressOf("job", from, to, next, visited)
		r.Revision = revision
		return r
	}
	c.setRecords(testRange, part("b", "n00002", "n00001", 7, 3), part("n00003", "zz", "n00003", 1, 9))
	job := c.addJob(0)
	if out := c.take(testRange, job); out.Revision != 9 || out.Visited != 8 || string(out.Next) != string(key("")) {
		t.Errorf("a step found %+v", out.Progress)
	}
	c.finish(testRange, job)
	c.wantRecords(testRange, "p /job r10 [,zz) at end, 11")
	if got := c.counts(4); !slices.Equal(got, []int{0, 1, 1, 1}) {
		t.Errorf("the counters are %v", got)
	}
}

// Rule R12: an entry above the deadline refuses the step.
//
// *Breaks:* a cancel has returned, and a step that was under way changes data.
func TestR12NoStepAfterTheDeadline(t *testing.T) {
	c := newJobCluster(t, 4)
	job := c.addJob(2)
	job.Deadline = hlc.FromTime(c.node(1).wall.Add(time.Second))
	c.must(c.take(testRange, job).err)
	c.elapse(1100 * time.Millisecond)
	want[*api.UnavailableError](t, "a late step", c.take(testRange, job).err)
	if got := c.counts(4); !slices.Equal(got, []int{1, 1, 0, 0}) {
		t.Errorf("the counters are %v", got)
	}
}

// Rule R13: progress stays until no step can come any more.
//
// *Breaks:* a step is late, finds no progress, and begins again.
func TestR13ProgressOutlivesTheGrant(t *testing.T) {
	c := newJobCluster(t, 4)
	job := c.addJob(0)
	job.Deadline = hlc.FromTime(c.node(1).wall.Add(time.Second))
	late := *job
	c.finish(testRange, job)
	forget := func() (part keys.Span, err error) {
		c.leaseholder(testRange).Forget(testRange, job.Job, job.Span, job.Deadline, func(s keys.Span, e error) { part, err = s, e })
		c.settle()
		return part, err
	}
	if _, err := forget(); err == nil {
		t.Error("progress was removed before the deadline")
	}
	c.take(testRange, &late)
	c.wantCounts(1, 4)
	c.elapse(1100 * time.Millisecond)
	part, err := forget()
	if err != nil || !part.Equal(job.Span) {
		t.Errorf("progress was removed in %s, %v", part, err)
	}
	c.wantRecords(testRange, "")
	late.Seen = Progress{}
	if err := c.take(testRange, &late).err; err == nil {
		t.Error("a late step was taken")
	}
	c.wantCounts(1, 4)
	c.equal(testRange)
}

// Rule J1: a call writes only its own key.
//
// *Breaks:* a function that copies k to k+"x" meets its own copy next, and never ends.
func TestJ1ACallWritesOnlyItsKey(t *testing.T) {
	c := newJobCluster(t, 3)
	c.eval = func(call *locuspb.CallRequest, tx Tx) (*locuspb.CallResponse, error) {
		return &locuspb.CallResponse{}, tx.Put(append(call.Key, 'x'), nil, 0)
	}
	out := c.take(testRange, c.addJob(0))
	if out.Err == nil || string(out.Failed) != string(key("n00000")) {
		t.Errorf("a function that copies its key ended with %v at %q", out.Err, out.Failed)
	}
	c.wantRecords(testRange, "")
}

// A function that fails ends the step before its key. What was done before stays, and the next step begins at that key.
func TestAFailingFunctionStopsAtItsKey(t *testing.T) {
	c := newJobCluster(t, 5)
	broken := true
	c.eval = func(call *locuspb.CallRequest, tx Tx) (*locuspb.CallResponse, error) {
		r, err := addOne(call, tx)
		if broken && string(call.Key) == string(key("n00003")) {
			return nil, &api.FunctionError{Function: "add", Message: "no"}
		}
		return r, err
	}
	job := c.addJob(0)
	for range 2 {
		out := c.take(testRange, job)
		want[*api.FunctionError](t, "the step", out.Err)
		if string(out.Failed) != string(key("n00003")) || out.Visited != 3 || out.Revision != 1 {
			t.Errorf("the step ended at %q with %+v", out.Failed, out.Progress)
		}
	}
	broken = false
	c.finish(testRange, job)
	c.wantCounts(1, 5)
}

// Rule J3: a split leaves the counts with the left part, and what was read at one timestamp adds up to what was done.
func TestJ3CountsSurviveSplits(t *testing.T) {
	c := newJobCluster(t, 9)
	left := c.addJob(2)
	c.take(testRange, left)
	c.split(testRange, counterKey(5), 20)
	right := c.addJob(2)
	c.finish(testRange, left)
	c.finish(20, right)
	c.wantCounts(1, 9, 20)
	c.elapse(time.Second)
	ts, visited := c.leaseholder(testRange).clock.Now(), uint64(0)
	for _, id := range []ids.RangeID{testRange, 20} {
		c.leaseholder(id).Progress(id, left.Job, left.Span, ts, func(p Progress, err error) {
			c.must(err)
			visited += p.Visited
			if p.Next != nil {
				t.Errorf("range %s is not done: %+v", id, p)
			}
		})
		c.settle()
	}
	if visited != 9 {
		t.Errorf("the job has visited %d keys, not 9", visited)
	}
	c.equal(testRange)
	c.equal(20)
}

// Rule J2: a job that deletes spares what was written after its timestamp.
func TestJ2DeletingSparesLaterRecords(t *testing.T) {
	c := newJobCluster(t, 4)
	until := c.node(1).clock.Now()
	c.elapse(time.Second)
	c.ok(testRange, put(counterKey(2), "new"))
	job := c.addJob(0)
	job.Work = Work{Delete: true, Until: until}
	if p := c.finish(testRange, job); p.Visited != 4 || p.Changed != 3 {
		t.Errorf("the job ended with %+v", p)
	}
	for i := range 4 {
		if found := c.ok(testRange, get(counterKey(i))).resp.GetGet().Found; found != (i == 2) {
			t.Errorf("counter %d exists: %v", i, found)
		}
	}
	c.equal(testRange)
}

// A job gives records a new expiry and keeps their values.
func TestAJobSetsExpiries(t *testing.T) {
	c := newJobCluster(t, 2)
	c.ok(testRange, put(counterKey(1), "value"))
	job := c.addJob(0)
	job.Work = Work{Expires: hlc.FromTime(c.node(1).wall.Add(time.Minute))}
	c.finish(testRange, job)
	if v := c.ok(testRange, get(counterKey(1))).resp.GetGet().Value; string(v) != "value" {
		t.Errorf("the value is %q", v)
	}
	c.elapse(61 * time.Second)
	if c.ok(testRange, get(counterKey(1))).resp.GetGet().Found {
		t.Error("the record has not expired")
	}
}

// A step ends after 2 ms, and other commands get three times as long, unless there are none.
func TestStepsShareTheRange(t *testing.T) {
	c := newCrowd(t)
	for i := range 400 {
		c.ok(testRange, put(counterKey(i), ""))
	}
	c.live(time.Second)
	c.eval = func(call *locuspb.CallRequest, tx Tx) (*locuspb.CallResponse, error) {
		if call.Function == "add" {
			c.elapse(100 * time.Microsecond)
		}
		return addOne(call, tx)
	}
	visited := func(d time.Duration) int {
		job := c.addJob(0)
		job.Job = fmt.Append(nil, "job", c.n.mono)
		end := c.n.mono + d
		var out *taken
		for c.n.mono < end && (out == nil || out.calls == 0 || out.Next != nil) {
			if out == nil || out.calls > 0 {
				if out != nil {
					if out.Visited > job.Seen.Visited+20 {
						t.Fatalf("a step has visited %d keys", out.Visited-job.Seen.Visited)
					}
					job.Seen = out.Progress
				}
				out = c.n.step(testRange, *job)
			}
			c.live(500 * time.Microsecond)
		}
		return int(job.Seen.Visited)
	}
	alone := visited(40 * time.Millisecond)
	c.join(3, put("other", "1"))
	c.live(20 * time.Millisecond)
	beside := visited(40 * time.Millisecond)
	if alone < 250 || beside > 120 || beside < 60 {
		t.Errorf("in 40 ms a job has visited %d keys alone, and %d beside others", alone, beside)
	}
}

// groupOfTen is the rule by which ten counters are a group.
func groupOfTen(k []byte) keys.Span { return keys.PrefixSpan(k[:len(key(counterKey(0)))-1]) }

// Rule J1: a job that goes by group calls once for each group, and goes on behind it.
//
// *Breaks:* a function adds a key to its group, and is called on that key next.
func TestJ1ACallByGroupWritesItsGroup(t *testing.T) {
	c := newJobCluster(t, 25)
	var called []string
	c.eval = func(call *locuspb.CallRequest, tx Tx) (*locuspb.CallResponse, error) {
		called = append(called, string(call.Key[4:]))
		return &locuspb.CallResponse{}, tx.Put(append(slices.Clone(call.Key), "x"...), nil, 0)
	}
	job := c.addJob(2)
	job.Group = groupOfTen
	if p := c.finish(testRange, job); p.Visited != 3 || p.Changed != 3 || !slices.Equal(called, []string{"n0000", "n0001", "n0002"}) {
		t.Errorf("the job has called %q, and ended with %+v", called, p)
	}
	c.eval = func(_ *locuspb.CallRequest, tx Tx) (*locuspb.CallResponse, error) {
		return &locuspb.CallResponse{}, tx.Put(key(counterKey(10)), nil, 0)
	}
	job.Job, job.Seen = []byte("other"), Progress{}
	if out := c.take(testRange, job); !errors.Is(out.Err, api.ErrNotOneGroup) || string(out.Failed) != string(key("n0000")) {
		t.Errorf("a function that writes another group ended with %v at %q", out.Err, out.Failed)
	}
}

// A filter sees each record's value, and spares those that it refuses.
func TestAFilterSparesRecords(t *testing.T) {
	c := newJobCluster(t, 0)
	for i := range 300 {
		c.ok(testRange, put(counterKey(i), fmt.Sprint(i%3)))
	}
	job := c.addJob(0)
	job.Work = Work{Delete: true, Filter: func(_, value []byte) (bool, error) { return string(value) == "1", nil }}
	if p := c.finish(testRange, job); p.Visited != 300 || p.Changed != 100 {
		t.Errorf("the job ended with %+v", p)
	}
	for i := range 300 {
		if found := c.ok(testRange, get(counterKey(i))).resp.GetGet().Found; found != (i%3 != 1) {
			t.Errorf("counter %d exists: %v", i, found)
		}
	}
}

// failOnOdd is a function that adds 1 and sends a message, and then fails with err on every other counter.
func failOnOdd(err error) func(*locuspb.CallRequest, Tx) (*locuspb.CallResponse, error) {
	return func(call *locuspb.CallRequest, tx Tx) (*locuspb.CallResponse, error) {
		resp, failed := addOne(call, tx)
		if failed != nil || call.Key[len(call.Key)-1]%2 == 0 {
			return resp, failed
		}
		return nil, cmp.Or(tx.(Sender).Send(&locuspb.Message{Key: key("zzz"), Function: "add"}), err)
	}
}

// A step skips as many failing keys as it may, and nothing remains of their calls. It does not skip a key because of an
// error that is not the function's.
func TestAStepSkipsFailingKeys(t *testing.T) {
	c := newJobCluster(t, 7)
	job := c.addJob(0)
	job.MaxSkipped = 2
	c.eval = failOnOdd(&api.RetryError{Reason: "later"})
	if out := c.take(testRange, job); out.Skipped != 0 || string(out.Failed) != string(key("n00001")) {
		t.Errorf("a step that was prevented ended at %q with %+v", out.Failed, out.Progress)
	}
	c.eval = failOnOdd(&api.FunctionError{Function: "add", Message: "no"})
	if out := c.take(testRange, job); out.Skips != 2 || out.Visited != 5 || out.Changed != 3 || string(out.Failed) != string(key("n00005")) {
		t.Errorf("the step ended at %q with %+v", out.Failed, out)
	}
	if got := c.shownRecords(testRange); strings.Count(got, " r") != 3 {
		t.Errorf("there is more than the progress and two skipped keys: %s", got)
	}
	c.wantValue("zzz", "")
	if got := c.counts(7); !slices.Equal(got, []int{1, 0, 1, 0, 1, 0, 0}) {
		t.Errorf("the counters are %v", got)
	}
}

// Rule J3: skipped keys are counted once, and the first ones are listed, wherever the range is split. They are removed
// with the progress.
func TestJ3SkippedKeysSurviveSplits(t *testing.T) {
	c := newJobCluster(t, 500)
	c.eval = failOnOdd(&api.FunctionError{Function: "add", Message: strings.Repeat("ä", 1000)})
	job := c.addJob(260)
	job.MaxSkipped = 1000
	c.take(testRange, job)
	c.split(testRange, counterKey(50), 20)
	c.finish(20, job)
	c.elapse(2 * time.Hour)
	ts, skipped := c.leaseholder(testRange).clock.Now(), uint64(0)
	var listed []*locuspb.SkippedKey
	for _, id := range []ids.RangeID{testRange, 20} {
		c.leaseholder(id).Progress(id, job.Job, job.Span, ts, func(p Progress, err error) {
			c.must(err)
			skipped, listed = skipped+p.Skipped, append(listed, p.SkippedKeys...)
		})
		c.settle()
		c.leaseholder(id).Forget(id, job.Job, job.Span, job.Deadline, func(_ keys.Span, err error) { c.must(err) })
		c.settle()
		c.wantRecords(id, "")
	}
	if skipped != 250 || len(listed) != 25+api.MaxSkippedKeys {
		t.Fatalf("the job has skipped %d keys, and lists %d", skipped, len(listed))
	}
	for i, k := range listed[:api.MaxSkippedKeys] {
		if string(k.Key) != string(key(counterKey(2*i+1))) || len(k.Reason) > jobeval.MaxSkipReason || !utf8.ValidString(k.Reason) {
			t.Errorf("skipped key %d is %q: %q", i, k.Key, k.Reason)
		}
	}
}

// Steps are short while the store has commands of clients, also in another range: ranges share the workers that evaluate
// and apply. With steps of 2 ms the 99th percentile of puts beside a job was three to four times as long.
func TestStepsAreShortBesideOthers(t *testing.T) {
	c := newJobCluster(t, 100)
	const other = ids.RangeID(77)
	c.split(testRange, "x", other)
	c.elect(other, c.leaseholder(testRange).opts.StoreID)
	c.eval = func(call *locuspb.CallRequest, tx Tx) (*locuspb.CallResponse, error) {
		c.elapse(100 * time.Microsecond)
		return addOne(call, tx)
	}
	job := c.addJob(0)
	step := func() uint64 {
		before := job.Seen.Visited
		c.must(c.take(testRange, job).err)
		return job.Seen.Visited - before
	}
	c.elapse(jobeval.OthersGone)
	alone := step()
	c.ok(other, put("y", "1"))
	beside := step()
	c.elapse(jobeval.OthersGone)
	if again := step(); alone != 20 || beside != 3 || again != 20 {
		t.Errorf("a step has visited %d keys alone, %d beside others, and %d after them", alone, beside, again)
	}
}

// The messages of a step count as what it writes. Without that, a step's entry had up to MaxCommandBytes for each of its
// keys, and only the step's time kept it below what an engine can apply.
func TestAStepIsBoundedByItsMessages(t *testing.T) {
	c := newJobCluster(t, 40)
	c.eval = func(call *locuspb.CallRequest, tx Tx) (*locuspb.CallResponse, error) {
		if call.Function != "add" {
			return &locuspb.CallResponse{}, nil
		}
		return &locuspb.CallResponse{}, tx.(Sender).Send(&locuspb.Message{Key: key("zzz"), Function: "take", Argument: make([]byte, jobeval.StepBytes/2)})
	}
	if out := c.take(testRange, c.addJob(0)); out.err != nil || out.Visited != 2 {
		t.Errorf("a step has visited %d keys, and ended with %v", out.Visited, out.err)
	}
}
