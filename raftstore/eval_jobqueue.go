package raftstore

import (
	"sync/atomic"
	"time"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/topology"
	"github.com/locuskv/locus/raftstore/internal/fairqueue"
	"github.com/locuskv/locus/raftstore/internal/flow"
	"github.com/locuskv/locus/raftstore/internal/jobeval"
)

// jobQueue has the steps of jobs that wait for their share of a range's time. After a step, other commands get
// command.share-1 times as long as it took, if there are any. Only the evaluation uses the queue, except for the
// atomic fields and pace.
type jobQueue struct {
	waiting []*command
	length  atomic.Int32
	resume  time.Duration // when the other commands have had their share of time
	pace    jobeval.Pace
	unpaid  atomic.Int64 // bytes that steps have written, and that admission control has not counted
}

func (q *jobQueue) clear() (steps []*command) {
	steps, q.waiting = q.waiting, nil
	q.length.Store(0)
	return steps
}

// submitStep queues a step of a job, or refuses it. Each job sends the next step after the last one was evaluated, so
// there are no more than jobs. A step is a bulk write for admission control. What it writes is not known yet, so it pays
// for the range's earlier steps.
func (q *sequencer) submitStep(c *command) {
	act := c.act
	c.act = func(b *batch) (*locuspb.Response, error) {
		defer func() { q.steps.unpaid.Add(int64(b.bytes)) }()
		return act(b)
	}
	f, unpaid := &q.r.store.flow, int(q.steps.unpaid.Swap(0))
	if d := q.r.snapshot().desc; d != nil && f.Limiting() {
		f.Admit(d, flow.Write{Class: flow.Bulk, Bytes: unpaid, Patient: true, Start: func() { q.queueStep(c) }})
		return
	}
	q.queueStep(c)
}

// queueStep is submitStep without admission control.
func (q *sequencer) queueStep(c *command) {
	q.queue.Post(func() {
		if q.term == 0 {
			c.fail(q.r.notLeaseholder())
			return
		}
		q.steps.waiting = append(q.steps.waiting, c)
		q.steps.length.Add(1)
		q.schedule()
	})
}

// nextStep returns when the next step of a job may begin.
func (q *sequencer) nextStep() time.Duration {
	return min(q.steps.resume, q.slow.LastOther+fairqueue.IdleGap)
}

// dueStep takes the next step of a job from its queue, if it is due.
func (q *sequencer) dueStep() *command {
	if len(q.steps.waiting) == 0 || q.nextStep() > q.timer.Elapsed() || !q.mayDelay() {
		return nil
	}
	c := q.steps.waiting[0]
	q.steps.waiting[0] = nil
	q.steps.waiting = q.steps.waiting[1:]
	q.steps.length.Add(-1)
	return c
}

// evaluateStep evaluates a step of a job as a batch of its own.
func (q *sequencer) evaluateStep(c *command, v *evalReader, desc *topology.Descriptor) {
	began := q.timer.Elapsed()
	q.evaluate([]*command{c}, v, desc)
	now := q.timer.Elapsed()
	took := now - began
	q.steps.resume = now + time.Duration(c.share-1)*took
	q.slow.LastOther += took // no other command could be evaluated meanwhile, so this is not a time without them
}
