package raftstore

import (
	"testing"
	"time"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/protocol/message"
)

// waitFor sends a request that waits for a task on the key p.
func (n *testNode) waitFor(id []byte) *pending {
	req := taskCommand(locuspb.TaskRequest_GET, "p", id)
	req.GetTask().WaitMs = time.Hour.Milliseconds()
	return n.send(testRange, req)
}

// parkedFor creates a task that is due after a delay, and a request that waits for it.
func parkedFor(t *testing.T, delay time.Duration) (c *testCluster, id []byte, p *pending) {
	c = newTestCluster(t, 3)
	c.countCalls(nil)
	id = c.later("p", delay, &locuspb.Task{Function: "add", KeepResult: true})
	p = c.leaseholder(testRange).waitFor(id)
	c.later("p", 0, &locuspb.Task{Function: "add"}) // another task of the key wakes nobody
	c.tick(10)
	if p.answered() {
		t.Fatalf("a request that may wait was answered with %v", p.resp)
	}
	return c, id, p
}

func shownState(p *pending) string {
	if !p.answered() || len(p.resp.GetTask().GetTasks()) == 0 {
		return "none"
	}
	return p.resp.GetTask().Tasks[0].State.String()
}

func TestAWaiterIsWokenByItsTask(t *testing.T) {
	c, id, p := parkedFor(t, 2*time.Second)
	c.tick(15)
	if shownState(p) != "DONE" || string(p.resp.GetTask().Tasks[0].Result) != "2" {
		t.Errorf("the answer is %v", p.resp)
	}
	n := c.leaseholder(testRange)
	p = n.waitFor(id)
	c.settle()
	if shownState(p) != "DONE" || n.waiters.count.Load() != 0 {
		t.Errorf("a task that has run is %v, and %d requests are parked", p.resp, n.waiters.count.Load())
	}
}

// Rule Q5: no request stays parked where it would not hear of its task.
//
// *Breaks:* the task runs on another leaseholder, or in the child of a split, and its waiter hears nothing.
func TestQ5WaitersHaveNoDeadEnds(t *testing.T) {
	for name, x := range map[string]struct {
		event func(c *testCluster, n *testNode, id []byte)
		want  api.Code
	}{
		"cancel": {func(c *testCluster, _ *testNode, id []byte) {
			c.ok(testRange, taskCommand(locuspb.TaskRequest_CANCEL, "p", id))
		}, 0},
		"new leader": {func(c *testCluster, n *testNode, _ []byte) { c.elect(testRange, 1+n.id%3) }, api.CodeNotLeaseholder},
		"split":      {func(c *testCluster, _ *testNode, _ []byte) { c.split(testRange, "m", 20) }, api.CodeEpochMismatch},
		"stop":       {func(_ *testCluster, n *testNode, _ []byte) { n.Stop(func() {}) }, api.CodeUnavailable},
	} {
		t.Run(name, func(t *testing.T) {
			c, id, p := parkedFor(t, time.Hour)
			x.event(c, c.leaseholder(testRange), id)
			c.settle()
			if !p.answered() || api.Code(p.resp.GetError().GetCode()) != x.want || shownState(p) != "none" {
				t.Errorf("the answer is %v", p.resp)
			}
		})
	}
}

// Rule Q5: a parked request lets its range quiesce, and is answered if the leader is then cut off.
//
// *Breaks:* the leader never steps down, and its waiters hear nothing of the task that its successor has run.
func TestQ5AQuiescedLeaderThatIsCutOff(t *testing.T) {
	c := quiescedCluster(t)
	n := c.leaseholder(testRange)
	p := n.waitFor(c.later("p", time.Hour, &locuspb.Task{Function: "add"}))
	c.awaitQuiesced(100)
	c.tick(50)
	if p.answered() {
		t.Fatalf("the answer is %v", p.resp)
	}
	c.cut(n.id)
	c.tick(70)
	if !p.answered() || api.Code(p.resp.GetError().GetCode()) != api.CodeNotLeaseholder {
		t.Errorf("the answer is %v", p.resp)
	}
}

// A store parks a bounded number of requests, for a bounded time.
func TestWaitersAreBounded(t *testing.T) {
	c, id, first := parkedFor(t, time.Hour)
	n := c.leaseholder(testRange)
	var last *pending
	for range MaxTaskWaiters - 1 {
		last = n.waitFor(id)
	}
	beyond := n.waitFor(id)
	c.settle()
	if last.answered() || shownState(beyond) != "WAITING" {
		t.Errorf("the last request with room got %v, and the next one %v", last.resp, beyond.resp)
	}
	c.tick(int(message.MaxWait/n.opts.TickInterval) - 15)
	if first.answered() {
		t.Errorf("before its time a request got %v", first.resp)
	}
	c.tick(20)
	if shownState(first) != "WAITING" || shownState(last) != "WAITING" || n.waiters.count.Load() != 0 {
		t.Errorf("after their time the requests got %v and %v", first.resp, last.resp)
	}
}
