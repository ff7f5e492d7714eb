package raftstore

import (
	"errors"
	"fmt"
	"time"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/internal/base/timeline"
	"github.com/locuskv/locus/internal/protocol/message"
	"github.com/locuskv/locus/raftstore/internal/fairqueue"
)

// run evaluates commands in order.
func (q *sequencer) run(b *batch, cmds []*command) {
	now, before := q.timer.Elapsed(), q.slow.LastOther
	for i, c := range cmds {
		if b.full() {
			q.putBack(cmds[i:])
			break
		}
		// A step of a job has an entry of its own, and a commit must not keep the keys of other ranges locked for long.
		b.queues = c.share == 0 && (c.try == nil || len(c.try.parts) == 0)
		now = q.runOne(b, c, now)
	}
	if q.slow.LastOther != before {
		q.r.store.lastCommand.Store(int64(now))
	}
}

// runOne evaluates a command, or puts it into the fair queue if it is a slow call. It returns the time at which it ended.
func (q *sequencer) runOne(b *batch, c *command, now time.Duration) time.Duration {
	if c.attempt == nil && q.slow.IsSlow(c.req, now) { // an optimistic call has already run outside the sequencer
		q.enqueue(c)
		return now
	}
	now = q.evaluateTimed(b, c, now)
	if c.req != nil { // the store's own commands don't compete for time
		q.slow.LastOther = now
	}
	return now
}

// enqueue adds a slow call to the fair queue. That queue has limits of its own, half as large as those of the
// sequencer's queue.
func (q *sequencer) enqueue(c *command) {
	limits := &q.r.store.opts
	if q.slow.Len() >= limits.MaxQueuedCommands/2 || q.slow.Bytes()+c.bytes > limits.MaxQueuedBytes/2 {
		c.fail(&api.OverloadedError{What: "the queue of slow calls on range " + q.r.id.String(), RetryAfter: retryAfter})
		return
	}
	q.slow.Add(c, c.req, c.bytes, q.timer.Elapsed())
}

// evaluateTimed evaluates a command, and returns the time at which it ended. If the command is a call, it reports the
// time taken to the fair queue. Each look at the clock takes a hundredth of the time of a small call, so the end of a
// command is also the beginning of the next.
func (q *sequencer) evaluateTimed(b *batch, c *command, began time.Duration) (now time.Duration) {
	b.postponed = false
	answered := len(b.answers)
	defer func() {
		if !b.postponed {
			q.r.store.evaluated(c)
		}
		if len(b.answers) > answered { // otherwise it waits elsewhere, or was refused and has no timeline any more
			c.timeline.EnterAt(timeline.Batch, now)
		}
	}()
	if message.Call(c.req) == nil && c.home == nil || c.attempt != nil {
		c.timeline.EnterAt(timeline.Evaluate, began)
		b.command(c)
		return q.timer.Elapsed()
	}
	s := q.r.store
	ticks := s.ticks.Load()
	c.timeline.EnterAt(timeline.Function, began)
	b.command(c)
	now = q.timer.Elapsed()
	if len(b.answers) == answered && c.home == nil {
		return now // the call was refused before it ran
	}
	// While the whole process stands still, a call takes long through no fault of its own. The store doesn't tick then.
	ran := min(now-began, time.Duration(s.ticks.Load()-ticks+2)*s.opts.TickInterval)
	if c.home != nil { // a dropped run counts too, but is not throttled: its limits are those of the transaction loop
		q.slow.Evaluated(c.req, now, ran/callsPerProcedure, false)
		return now
	}
	limited := false
	var fuel *api.FuelError
	if e := b.answers[answered].resp.GetError(); e != nil {
		outOfFuel := errors.As(api.FromProto(e), &fuel) && fuel.Limit > 0
		outOfTime := fuel != nil || api.Code(e.Code) == api.CodeFuelExhausted || api.Code(e.Code) == api.CodeDeadline
		limited = outOfFuel || outOfTime && ran == now-began
	}
	if q.slow.Evaluated(c.req, now, ran, limited) {
		q.r.store.logger.Warn("a function's calls are throttled because they keep exceeding their limit", "function", message.Call(c.req).Function, "range", q.r.id)
	}
	return now
}

// roundDue reports whether a round of slow calls is due.
func (q *sequencer) roundDue() bool {
	if q.slow.Idle() {
		return false
	}
	now := q.timer.Elapsed()
	q.slow.Expire(now, func(c *command, function string) {
		what := fmt.Sprintf("function %q (throttled because its calls keep exceeding their limit)", function)
		c.fail(&api.OverloadedError{What: what, RetryAfter: retryAfter})
	})
	if q.slow.Len() == 0 || q.slow.NextRound() > now {
		return false
	}
	return q.mayDelay()
}

// mayDelay reports whether an entry may be made of other commands than the next ones in the queue. A descriptor change
// that waits or is in flight takes precedence (rule A2).
func (q *sequencer) mayDelay() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return !q.changeFirstLocked() && q.hasRoomLocked()
}

// round evaluates slow calls until fairqueue.SlowCall has passed, at least one of them, and returns their number.
func (q *sequencer) round(b *batch) (calls int) {
	began := q.timer.Elapsed()
	now := began
	for now-began < fairqueue.SlowCall && !b.full() && calls < q.r.store.opts.MaxEntryCommands {
		c := q.slow.Next(now)
		if c == nil {
			break
		}
		calls++
		now = q.evaluateTimed(b, c, now)
	}
	q.slow.EndRound(now, now-began)
	return calls
}

// delayed reports whether slow calls or steps of jobs wait for their share of time, or commands are postponed.
func (q *sequencer) delayed() bool {
	return q.slow.Len() > 0 || q.steps.length.Load() > 0 || q.postponed.length.Load() > 0
}

// awaitRound schedules a step of the sequencer for the time at which the next round or the next step of a job is due,
// because no other command may arrive before.
func (q *sequencer) awaitRound() {
	if q.slow.Len() == 0 && q.steps.length.Load() == 0 {
		return
	}
	now, at := q.timer.Elapsed(), time.Duration(1<<63-1)
	if q.slow.Len() > 0 {
		at = q.slow.NextRound()
	}
	if q.steps.length.Load() > 0 {
		at = min(at, q.nextStep())
	}
	if at > now && (q.alarm <= now || at < q.alarm) {
		q.alarm = at
		q.timer.After(at-now, q.schedule)
	}
}
