package raftstore

import (
	"bytes"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/record/keyrecord"
	"github.com/locuskv/locus/raftstore/internal/jobeval"
)

// testWindows joins the accumulators of parts, and has the watermark that the test gives it.
type testWindows struct {
	watermark hlc.Timestamp
	ended     bool
	// While surveying is set, those who want a higher watermark wait.
	surveying bool
	waiting   []func(hlc.Timestamp, bool)
}

func (*testWindows) Merge(state, part *locuspb.WindowPart) {
	state.Accumulator = append(state.Accumulator, part.Accumulator...)
}

func (*testWindows) Result(state *locuspb.WindowPart) []byte { return state.Accumulator }

func (w *testWindows) Watermark(_ []byte, wanted hlc.Timestamp, done func(hlc.Timestamp, bool)) {
	if w.surveying && wanted > w.watermark {
		w.waiting = append(w.waiting, done)
		return
	}
	done(w.watermark, w.ended)
}

// windowTest is a window job in testRange with one window, whose end and final time have passed. Its result is z in range 20.
type windowTest struct {
	*testCluster
	*testWindows
	f          *testFollower
	end, final hlc.Timestamp
}

func newWindowTest(t *testing.T, tune ...func(*Options)) *windowTest {
	w := &windowTest{testWindows: &testWindows{}, end: hlc.FromTime(testEpoch.Add(-time.Hour)), final: hlc.FromTime(testEpoch.Add(-time.Minute))}
	w.testCluster = newTriggerCluster(t, 1, append(tune, func(o *Options) { o.Windows = w.testWindows })...)
	w.split(testRange, "y", 20)
	w.f = w.follower(testRange, "job")
	return w
}

// sendPart puts a value, and takes the step that sends it as a part to z, and to some more results.
func (w *windowTest) sendPart(value string, more ...string) hlc.Timestamp {
	at := w.ok(testRange, put("k", value)).ts()
	page := w.f.calls().Page
	var parts []Part
	for _, to := range append(more, "z") {
		parts = append(parts, Part{From: key("k"), To: key(to), WindowPart: &locuspb.WindowPart{
			Job: []byte("job"), EndMs: w.end.Millis(), FinalMs: w.final.Millis(), Accumulator: []byte(value),
		}})
	}
	w.f.step(Follow{Done: w.f.saved.Frontier.After(page, len(page.Changes)), Parts: parts})
	return at
}

// want lets the window look at the watermark, and checks its result and the number of windows.
func (w *windowTest) want(result string, windows int) {
	w.t.Helper()
	w.tick(int(longestWindowPause/testTick) + 2)
	w.wantIn(20, "z", result)
	if n := w.countRecords(20, keyrecord.Window); n != windows {
		w.t.Errorf("there are %d windows, want %d", n, windows)
	}
}

// Rule V1: a part is merged exactly once.
//
// *Breaks:* the answer to its delivery is lost, and its puts count twice.
func TestV1APartIsMergedOnce(t *testing.T) {
	w := newWindowTest(t)
	lost := 0
	w.watchCarry = func(req *locuspb.Request, done func(*locuspb.Response)) bool {
		if req.GetDeliver() == nil || lost == 2 {
			return false
		}
		lost++
		w.carryNow(req, func(*locuspb.Response) { done(&locuspb.Response{Error: api.ToProto(&api.UnavailableError{})}) })
		return true
	}
	w.sendPart("1")
	w.sendPart("2")
	w.want("", 1)
	w.watermark = w.final
	w.want("12", 0)
}

// Rule V1: the parts for one range share a message.
//
// *Breaks:* with a message and a receipt for each part, puts in random order swamp both ranges.
func TestV1PartsTravelTogether(t *testing.T) {
	w := newWindowTest(t)
	var more []string
	for i := range jobeval.MaxMessageParts {
		more = append(more, fmt.Sprintf("y%03d", i))
	}
	w.sendPart("1", more...)
	w.want("", jobeval.MaxMessageParts+1)
	if n := w.countRecords(20, keyrecord.Receipt); n != 2 {
		t.Errorf("%d parts have needed %d messages, want 2", jobeval.MaxMessageParts+1, n)
	}
}

// Rule V1: a repeated Deliver is told of the parts that the first one has left, not of those that it would leave itself.
//
// *Breaks:* the answer is lost, and the range splits between two parts that it has merged. The second is sent anew, and counts
// twice. Or the receipt does not say that a part was left, and that one is lost.
func TestV1PartsThatAreLeftAreSentOnce(t *testing.T) {
	w := newWindowTest(t)
	w.split(20, "z", 22)
	losing := true
	w.watchCarry = func(req *locuspb.Request, done func(*locuspb.Response)) bool {
		if losing {
			w.carryNow(req, func(*locuspb.Response) { done(&locuspb.Response{Error: api.ToProto(&api.UnavailableError{})}) })
		}
		return losing
	}
	w.sendPart("1", "y2", "y1")
	w.tick(10)
	w.split(20, "y2", 21)
	losing, w.watermark = false, w.final
	w.tick(2 * int(longestWindowPause/testTick))
	w.wantIn(20, "y1", "1")
	w.wantIn(21, "y2", "1")
	w.wantIn(22, "z", "1")
}

// Parts for many ranges reach them in few rounds.
func TestPartsDoNotVisitRangesOneAfterAnother(t *testing.T) {
	w := newWindowTest(t)
	var more []string
	for i := range ids.RangeID(14) {
		more = append(more, fmt.Sprintf("y%02d", i))
		w.split(20+i, fmt.Sprintf("y%02d+", i), 21+i)
	}
	var round []func()
	w.watchCarry = func(req *locuspb.Request, done func(*locuspb.Response)) bool {
		if req.GetDeliver() != nil {
			round = append(round, func() { w.carryNow(req, done) })
		}
		return req.GetDeliver() != nil
	}
	w.sendPart("1", more...)
	for range 4 {
		w.tick(1)
		carries := round
		round = nil
		for _, carry := range carries {
			carry()
		}
	}
	w.tick(1)
	if w.undelivered() != hlc.Max {
		t.Error("the parts for 15 ranges need more than 4 rounds")
	}
}

// Rule V1: a job waits while many of its parts are on their way.
//
// *Breaks:* it fills its ranges with parts until they split, and its status shows no lag.
func TestV1AJobWaitsForItsParts(t *testing.T) {
	w := newWindowTest(t)
	w.watchCarry = func(_ *locuspb.Request, done func(*locuspb.Response)) bool {
		done(&locuspb.Response{Error: api.ToProto(&api.UnavailableError{})})
		return true
	}
	large := strings.Repeat("1", MaxWindowBytes/2)
	for range maxWaitingPartsBytes / len(large) / 8 {
		w.sendPart(large, "y1", "y2", "y3", "y4", "y5", "y6", "y7")
	}
	step := Follow{Done: w.f.saved.Frontier, Parts: []Part{{From: key("k"), To: key("z"), WindowPart: &locuspb.WindowPart{Job: []byte("job")}}}}
	_, err := w.f.try(step)
	want[*api.OverloadedError](t, "one more step", err)
	w.watchCarry = nil
	w.tick(10)
	w.f.step(step)
}

// Rule V1: parts that no entry has room for are refused, and don't stop the store.
func TestV1PartsThatAreTooLargeAreRefused(t *testing.T) {
	w := newWindowTest(t)
	part := &locuspb.WindowPart{Accumulator: make([]byte, 2*keys.MaxValueLen)}
	_, err := w.f.try(Follow{Parts: []Part{{From: key("k"), To: key("z"), WindowPart: part}}})
	w.healthy()
	want[*api.InternalError](t, "the step", err)
}

// Rule V2: a range tells the frontier before its oldest step with a part that is not delivered.
//
// *Breaks:* the window is closed while its last part is on its way.
func TestV2AnUndeliveredPartHoldsTheWatermarkBack(t *testing.T) {
	w := newWindowTest(t)
	progress := func() (p Progress) {
		n := w.node(1)
		n.Progress(testRange, []byte("job"), followedSpan, n.clock.Now(), func(got Progress, err error) { p = got; w.must(err) })
		w.settle()
		return p
	}
	w.watchCarry = func(_ *locuspb.Request, done func(*locuspb.Response)) bool {
		done(&locuspb.Response{Error: api.ToProto(&api.UnavailableError{})})
		return true
	}
	first := w.sendPart("1")
	last := w.sendPart("2")
	if p := progress(); p.Frontier.Resolved() < last || p.Undelivered >= first {
		t.Errorf("puts at %s and %s are on their way: frontier %v, delivered up to %s", first, last, p.Frontier, p.Undelivered)
	}
	w.watchCarry = nil
	w.tick(10)
	if p := progress(); p.Undelivered != hlc.Max {
		t.Errorf("all parts are delivered, but only up to %s is told", p.Undelivered)
	}
}

// Rule V2: parts that were left hold the watermark back, also for a read point from before they were sent anew.
//
// *Breaks:* the index has lost the first message, and the read point does not have the second.
func TestV2PartsThatAreLeftHoldTheWatermarkBack(t *testing.T) {
	w := newWindowTest(t)
	w.split(20, "z", 22)
	open := key("none")
	w.watchCarry = func(req *locuspb.Request, done func(*locuspb.Response)) bool {
		refused := !bytes.Equal(req.GetDeliver().GetKey(), open)
		if refused {
			done(&locuspb.Response{Error: api.ToProto(&api.UnavailableError{})})
		}
		return refused
	}
	put := w.sendPart("1", "y1")
	n := w.leaseholder(testRange)
	before := n.holds.Acquire(n.engine.MaxSeq())
	defer n.holds.Release(before)
	open = key("y1")
	w.tick(10)
	if n := w.countRecords(20, keyrecord.Window); n != 1 {
		t.Fatalf("the first message has made %d windows, want 1", n)
	}
	at, err := n.replica(testRange).undeliveredParts(before, []byte("job"), followedSpan.Intersect(w.info(testRange, n.id).Descriptor.Span))
	w.must(err)
	if at >= put {
		t.Errorf("a part of the put at %s is on its way, but up to %s all is said to be delivered", put, at)
	}
}

// Rule V4: a result waits for the watermark, and the window stays until no put can count any more.
//
// *Breaks:* a late put finds no window, begins it anew, and overwrites the result.
func TestV4LatePartsCorrectTheResult(t *testing.T) {
	w := newWindowTest(t)
	w.sendPart("1")
	w.watermark = w.end - 1
	w.want("", 1)
	w.watermark = w.final - 1
	w.want("1", 1)
	w.sendPart("2")
	w.want("12", 1)
	w.watermark = w.final
	w.want("12", 0)
}

// Rule V4: the window of a job that has ended is removed without a result, because parts may be missing.
func TestV4WindowsEndWithTheirJob(t *testing.T) {
	w := newWindowTest(t)
	w.sendPart("1")
	w.ended = true
	w.want("", 0)
}

// Two revisions of a window wait for one survey. If the older one took the newer one's place in the due queue, nobody would look
// at the window again.
func TestAWindowThatChangesDuringASurveyIsClosed(t *testing.T) {
	w := newWindowTest(t)
	w.watermark, w.surveying = w.end, true
	w.sendPart("1")
	w.sendPart("2")
	w.want("12", 1)
	if len(w.waiting) != 2 {
		t.Fatalf("%d handlers wait for the survey, want 2", len(w.waiting))
	}
	w.surveying = false
	for _, done := range w.waiting {
		done(w.watermark, false)
	}
	w.watermark = w.final
	w.want("12", 0)
}
