package view

import (
	"context"
	"errors"
	"runtime"
	"time"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/protocol/rawclient"
	"github.com/locuskv/locus/raftstore"
	"github.com/locuskv/locus/server/internal/compute/procedure"
	"github.com/locuskv/locus/server/internal/peers/kvclient"
)

// slowRun is the time from which a run counts against the use of workers for its view. A view that usually computes or
// waits for the disk that long would delay its user's other views, and gains little from a worker.
const slowRun = 4 * roundTime

// tryWorker passes a call to the workers, and reports whether it has. Only WebAssembly qualifies, because nothing could
// interrupt a native view that waits.
func (c *call) tryWorker() bool {
	if !procedure.IsInline(c.function.Runnable) {
		return false
	}
	restored, _ := c.r.c.Functions.CheckRestored(c.ctx, c.function, false) // it fails only if it may wait
	req, leaseholder := c.route()
	if !restored || leaseholder != c.r.peers.Self {
		return false
	}
	c.habit = c.r.workerHabits.Of(c.q)
	if !c.habit.WorthTrying() {
		return false
	}

	// Leadership is confirmed before the call enters the queue, so that no worker waits for a quorum.
	raftstore.Confirm(c.r.store, req, func(home raftstore.Confirmed, err error) {
		if err != nil {
			go c.continueAlone()
			return
		}
		c.confirmed = home
		if c.halfway.Swap(true) {
			c.enqueue()
		}
	})
	switch {
	case !c.halfway.Swap(true): // the callback goes on with the call
	case rawclient.CallerOf(c.ctx).Lends && c.r.queue.borrow():
		c.runHere()
	default:
		c.enqueue()
	}
	return true
}

func (c *call) enqueue() {
	if err := c.r.queue.push(c); err != nil {
		c.done(kvclient.ErrorResponse(err))
	}
}

// runHere runs a call on the goroutine of its caller, which has borrowed the place of a worker.
func (c *call) runHere() {
	defer c.r.queue.giveBack()
	var w worker
	resp := w.run(c)
	w.unpin()
	if resp == nil {
		go c.continueAlone()
		return
	}
	c.done(c.redact(resp))
}

// worker runs views to their end, one after another. Its stack is already large enough, and the instance that it has
// just used is still in its processor's cache.
type worker struct {
	// state is the range that the last call has read, or nil. It is pinned until the end of the round at most.
	state *raftstore.Pinned
	of    raftstore.Confirmed
}

// work runs rounds until the queue is closed.
func (w *worker) work(q *queue) {
	var finished []*call
	for {
		round, open := q.beginRound()
		if !open {
			return
		}

		for c := round.next(); c != nil; c = round.next() {
			c.response = w.run(c)
			if c.response != nil {
				finished = append(finished, c)
				continue
			}
			w.unpin() // a state that has met an expired record refuses all further reads
			go c.continueAlone()
		}
		w.unpin()

		// The responses of a round leave together, so that they can share a frame.
		for _, c := range finished {
			c.done(c.redact(c.response))
		}
		clear(finished)
		finished = finished[:0]

		// There is a worker for each processor, and Go would let it run for 10 ms while the goroutines of a write wait.
		runtime.Gosched()
	}
}

// run returns the outcome of a call, or nil if the call has to continue alone.
func (w *worker) run(c *call) *locuspb.Response {
	abandoned := c.ctx.Err() != nil || time.Until(c.deadline) <= 0
	if abandoned || w.pin(c.confirmed) != nil {
		return nil
	}

	// The run is too short to be worth interrupting.
	c.onWorker = true
	result, err := c.runOnPinned(context.Background(), w.state)
	ended := c.endsWith(err)
	c.onWorker = false

	if ended && c.took < slowRun {
		c.habit.Note(procedure.Stayed)
	} else {
		c.habit.Note(procedure.Left)
	}
	if !ended {
		c.leftHome = errors.Is(err, raftstore.ErrLeftHome)
		return nil
	}
	return c.respond(result, w.state.Timestamp(), err)
}

// pin makes state that of a range, unless it already is.
func (w *worker) pin(home raftstore.Confirmed) (err error) {
	if w.state == nil || w.of != home {
		w.unpin()
		w.of = home
		w.state, err = home.Pin()
	}
	return err
}

func (w *worker) unpin() {
	if w.state != nil {
		w.state.Close()
		w.state = nil
	}
}
