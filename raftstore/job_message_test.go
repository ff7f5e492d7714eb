package raftstore

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/protocol/message"
)

// carry implements Options.Carry: it sends a request to the leaseholder of its key's range.
func (c *testCluster) carry(req *locuspb.Request, done func(*locuspb.Response)) {
	if c.watchCarry == nil || !c.watchCarry(req, done) {
		c.carryNow(req, done)
	}
}

func (c *testCluster) carryNow(req *locuspb.Request, done func(*locuspb.Response)) {
	req = proto.CloneOf(req)
	for _, n := range c.nodes {
		if n.Store == nil {
			continue
		}
		if i, ok := n.Lookup(message.RoutingKey(req)); ok && i.Leaseholder {
			req.RangeId, req.BoundsEpoch = uint64(i.Descriptor.ID), i.Descriptor.Epoch.Bounds
			n.Do(req, done)
			return
		}
	}
	done(&locuspb.Response{Error: api.ToProto(&api.UnavailableError{Reason: "no leaseholder"})})
}

// sendCalls makes "send K F A" functions: a call with the argument "p f 1" sends f with the argument 1 to the key p, and
// "append" appends its argument to its key. broken fails.
func (c *testCluster) sendCalls() {
	c.eval = func(call *locuspb.CallRequest, tx Tx) (*locuspb.CallResponse, error) {
		switch call.Function {
		case "send":
			for _, m := range strings.Split(string(call.Argument), ",") {
				var to, function, argument string
				if _, err := fmt.Sscan(m, &to, &function, &argument); err != nil {
					return nil, err
				}
				if err := tx.(Sender).Send(&locuspb.Message{Key: key(to), Function: function, Argument: []byte(argument)}); err != nil {
					return nil, err
				}
			}
			return &locuspb.CallResponse{}, nil
		case "append":
			old, _, err := tx.Get(call.Key)
			if err != nil {
				return nil, err
			}
			return &locuspb.CallResponse{}, tx.Put(call.Key, append(old, call.Argument...), 0)
		case "echo": // sends itself on, for ever
			return &locuspb.CallResponse{}, tx.(Sender).Send(&locuspb.Message{Key: call.Key, Function: "echo"})
		case "broken":
			return nil, &api.FunctionError{Function: "broken"}
		}
		return nil, &api.FunctionNotFoundError{Name: call.Function}
	}
}

func callOf(k, function, argument string) *locuspb.Request {
	r := laterOf(k, 0, nil)
	r.Op = &locuspb.Request_Call{Call: &locuspb.CallRequest{Key: key(k), Function: function, Argument: []byte(argument)}}
	return r
}

// halves returns a cluster with two ranges: testRange up to m, and 20.
func halves(t *testing.T) *testCluster {
	c := newTestCluster(t, 3)
	c.sendCalls()
	c.ok(testRange, put("x", "1"))
	c.split(testRange, "m", 20)
	return c
}

func (c *testCluster) wantIn(id ids.RangeID, k, want string) {
	c.t.Helper()
	if got := string(c.ok(id, get(k)).resp.GetGet().GetValue()); got != want {
		c.t.Errorf("%s is %q, want %q", k, got, want)
	}
}

// awaitQuiet waits until no key record is left.
func (c *testCluster) awaitQuiet() {
	c.t.Helper()
	c.tick(20)
	c.elapse(lateAfter)
	c.tick(40)
	for _, id := range []ids.RangeID{testRange, 20} {
		c.wantRecords(id, "")
		c.equal(id)
	}
	c.healthy()
}

// A message takes effect once, also if the answer to the Deliver is lost, and leaves nothing behind.
func TestMessageTakesEffectOnce(t *testing.T) {
	c := halves(t)
	lost := 0
	c.watchCarry = func(req *locuspb.Request, done func(*locuspb.Response)) bool {
		if req.GetDeliver() == nil || lost > 2 {
			return false
		}
		lost++
		c.carryNow(req, func(*locuspb.Response) {
			done(&locuspb.Response{Error: api.ToProto(&api.AmbiguousError{Cause: errors.New("the answer is lost")})})
		})
		return true
	}
	c.ok(testRange, callOf("a", "send", "p append 1"))
	c.tick(30)
	c.wantIn(20, "p", "1")
	if lost != 3 {
		t.Errorf("%d answers were lost", lost)
	}
	c.elect(20, 2)
	c.elect(testRange, 3)
	c.awaitQuiet()
	c.wantIn(20, "p", "1")
}

// A call that fails sends nothing, and a retry of one that has succeeded sends nothing again.
func TestMessagesAreEffects(t *testing.T) {
	c := halves(t)
	if err := c.do(c.leaseholder(testRange), testRange, callOf("a", "send", "p append 1,p append")).err(); err == nil {
		t.Fatal("the call did not fail")
	}
	sent := callOf("a", "send", "p append 2")
	c.ok(testRange, sent)
	c.tick(10)
	sent.Session.Retry = true
	c.ok(testRange, sent)
	dry := callOf("a", "send", "p append 3")
	dry.GetCall().DryRun = true
	c.ok(testRange, dry)
	optimistic := callOf("b", "send", "p append 4")
	optimistic.GetCall().Optimistic = true
	c.ok(testRange, optimistic)
	c.awaitQuiet()
	c.wantIn(20, "p", "24")
}

// Rule Q2: messages from one key to another are delivered in the order in which they were sent.
//
// *Breaks:* a function puts an index entry, then deletes it; the messages overtake each other, and the index keeps an
// entry that points nowhere.
func TestQ2MessagesKeepTheirOrder(t *testing.T) {
	c := halves(t)
	var held []func()
	c.watchCarry = func(req *locuspb.Request, done func(*locuspb.Response)) bool {
		if req.GetDeliver() == nil {
			return false
		}
		held = append(held, func() { c.carryNow(req, done) })
		return true
	}
	c.ok(testRange, callOf("a", "send", "p append 1,p append 2,q append x"))
	c.ok(testRange, callOf("a", "send", "p append 3"))
	c.tick(10)
	for len(held) > 0 { // the requests arrive in the opposite order
		last := held[len(held)-1]
		held = held[:len(held)-1]
		last()
		c.tick(10)
	}
	c.wantIn(20, "p", "123")
	c.wantIn(20, "q", "x")
	c.watchCarry = nil
	c.awaitQuiet()
}

// Rule Q3: a call that fails at its target becomes a task there, and later messages don't wait for it.
//
// *Breaks:* one broken function fills the outboxes of all senders.
func TestQ3AnErrorIsTheTargets(t *testing.T) {
	c := halves(t)
	c.ok(testRange, callOf("a", "send", "p broken 1,p missing 1,p append 2"))
	c.tick(2)
	c.wantIn(20, "p", "2")
	c.wantRecords(testRange, "")
	if got := c.shownRecords(20); strings.Count(got, "t p/") != 2 {
		t.Errorf("the target has the records %s", got)
	}
}

// A chain of messages without an end stops as a dead task.
func TestChainsEnd(t *testing.T) {
	c := halves(t)
	c.ok(testRange, callOf("a", "echo", ""))
	c.tick(100)
	if got := c.shownRecords(testRange); strings.Count(got, "t a/") != 1 || strings.Contains(got, "o a/") {
		t.Errorf("the chain has left the records %s", got)
	}
}

// Rule R10: late duplicates are refused.
//
// *Breaks:* a duplicate is two hours late, finds no receipt, and runs the call a second time.
func TestR10LateDuplicates(t *testing.T) {
	c := halves(t)
	var duplicate *locuspb.Request
	c.watchCarry = func(req *locuspb.Request, _ func(*locuspb.Response)) bool {
		if req.GetDeliver() != nil {
			duplicate = proto.CloneOf(req)
		}
		return false
	}
	c.ok(testRange, callOf("a", "send", "p append 1"))
	c.tick(5)
	arrive := func() *locuspb.DeliverResponse {
		var answer *locuspb.DeliverResponse
		c.carryNow(duplicate, func(resp *locuspb.Response) { answer = resp.GetDeliver() })
		c.settle()
		return answer
	}
	// Up to a minute later there is a receipt.
	for range 6 {
		if answer := arrive(); answer.GetDone() != 1 {
			t.Errorf("a duplicate was answered with %v", answer)
		}
		c.elapse(10 * time.Second)
		c.tick(5)
	}
	c.awaitQuiet()
	c.elapse(2 * time.Hour)
	c.tick(20)
	if answer := arrive(); !answer.GetLate() {
		t.Errorf("a late duplicate was answered with %v", answer)
	}
	c.wantIn(20, "p", "1")

	// A message that could not be delivered for hours, from a range that has been idle since, arrives all the same.
	c.watchCarry = func(req *locuspb.Request, done func(*locuspb.Response)) bool {
		done(&locuspb.Response{Error: api.ToProto(&api.UnavailableError{Reason: "cut off"})})
		return true
	}
	late := callOf("a", "send", "p append 2")
	late.Session.FirstAttempt = uint64(hlc.FromTime(c.nodes[0].wall))
	c.ok(testRange, late)
	c.tick(20) // an entry closes the range's timestamp, and then there is no reason for another one
	c.elapse(2 * time.Hour)
	c.watchCarry = nil
	c.tick(40)
	c.wantIn(20, "p", "12")
}

// The calls of a job send messages, too, once for each key.
func TestAJobSendsMessages(t *testing.T) {
	c := halves(t)
	for _, k := range []string{"a", "b", "c"} {
		c.ok(testRange, put(k, ""))
	}
	job := c.addJob(2)
	job.Span.End, job.Work.Call = key("m"), &locuspb.CallRequest{Function: "send", Argument: []byte("p append 1")}
	c.finish(testRange, job)
	c.tick(20)
	c.wantIn(20, "p", "111")
}

// Rule R9: a Settle is answered once all that its evaluation has seen is applied.
//
// *Breaks:* the end of a delivery is in flight, "gone" is answered, and the receipt goes. But the entry is lost, and the
// next leaseholder delivers the message again.
func TestR9SettleWaitsForWhatItHasSeen(t *testing.T) {
	c := halves(t)
	var deliver, settle *locuspb.Request
	c.watchCarry = func(req *locuspb.Request, done func(*locuspb.Response)) bool {
		if req.GetDeliver() != nil {
			deliver = proto.CloneOf(req)
		} else {
			settle = proto.CloneOf(req)
		}
		done(&locuspb.Response{Error: api.ToProto(&api.UnavailableError{Reason: "cut off"})})
		return true
	}
	c.ok(testRange, callOf("a", "send", "p append 1"))
	sent := deliver.GetDeliver()
	settle = &locuspb.Request{Op: &locuspb.Request_Settle{Settle: &locuspb.SettleRequest{Key: sent.From, Id: sent.Messages[0].Id}}}
	if answer := c.ok(testRange, settle).resp.GetSettle(); !answer.Open {
		t.Fatalf("a message that waits is %v", answer)
	}
	n := c.leaseholder(testRange)
	n.exec.hold(true, QueueApply)
	n.replica(testRange).seq.submit(&command{act: func(b *batch) (*locuspb.Response, error) {
		return &locuspb.Response{}, b.jobs().delivered(sent.From, [][]byte{sent.Messages[0].Id}, nil)
	}, done: func(*locuspb.Response) {}})
	c.settle()
	p := n.send(testRange, settle)
	c.settle()
	if p.answered() {
		t.Errorf("the answer %v came before the message was gone", p.resp)
	}
	n.exec.hold(false, QueueApply)
	c.settle()
	if !p.answered() || p.resp.GetSettle().GetOpen() || p.resp.GetSettle().GetGone() == 0 {
		t.Errorf("a message that is gone is %v", p.resp)
	}
}

// Rule R9, played to its end: the sender's leaseholder has proposed the end of a delivery when it is asked about the message.
// The entry is lost, and the next leaseholder reaches the target only minutes later. The receipt must still be there.
func TestR9AReceiptOutlivesALostEntry(t *testing.T) {
	c := halves(t)
	old := c.leaseholder(testRange)
	next := 1 + old.id%3
	c.elect(20, next)
	var endDelivery, ask func()
	c.watchCarry = func(req *locuspb.Request, done func(*locuspb.Response)) bool {
		if req.GetDeliver() != nil {
			c.carryNow(req, func(resp *locuspb.Response) { endDelivery = func() { done(resp) } })
		} else {
			ask = func() { c.carryNow(req, done) }
		}
		return true
	}
	c.ok(testRange, callOf("a", "send", "p append 1"))
	c.tick(15)
	c.wantIn(20, "p", "1")

	c.watchCarry = func(_ *locuspb.Request, done func(*locuspb.Response)) bool {
		done(&locuspb.Response{Error: api.ToProto(&api.UnavailableError{Reason: "cut off"})})
		return true
	}
	c.cut(old.id)
	endDelivery()
	c.settle()
	ask()
	c.settle()
	c.elect(testRange, next)
	c.heal()
	c.tick(20)
	c.elapse(2 * lateAfter)
	c.tick(20)

	c.watchCarry = nil
	c.tick(40)
	c.wantIn(20, "p", "1")
	c.awaitQuiet()
}

// A task whose result is too large has failed, so its messages must be discarded along with its writes. Otherwise every
// attempt would send them again.
func TestFailedTaskSendsNothing(t *testing.T) {
	c := halves(t)
	send := c.eval
	c.eval = func(call *locuspb.CallRequest, tx Tx) (*locuspb.CallResponse, error) {
		_, err := send(call, tx)
		return &locuspb.CallResponse{Result: make([]byte, maxTaskResult+1)}, err
	}
	id := c.later("a", 0, &locuspb.Task{Function: "send", Argument: []byte("b append 1"), KeepResult: true})
	require.EqualValues(t, 1, c.taskOn("a", id).Attempts)
	c.wantValue("b", "")

	c.later("a", 0, &locuspb.Task{Function: "send", Argument: []byte("b append 2")})
	c.wantValue("b", "2")
}
