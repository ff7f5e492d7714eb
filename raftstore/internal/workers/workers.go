// Package workers runs steps on a fixed number of goroutines.
//
// A Group has the workers, and any number of queues. A worker takes a queue that has steps, runs a bounded number of
// them, and then returns the queue to the end of the line. So the steps of one queue run one after another, in the
// order in which they were posted, and no queue waits for all steps of another.
//
// It never limits the length of a queue, and never starts a worker because others are busy: a step that waits for
// another step of its group may wait for ever.
//
// While a turn is open on the node (package turn), a queue goes to that turn instead of a worker.
//
// Start reading at Group.run.
package workers

import (
	"sync"

	"github.com/locuskv/locus/internal/base/turn"
)

// Group is a number of workers, with the list of their queues that have steps.
type Group struct {
	turns  *turn.Turns    // may run the steps; may be nil
	wg     sync.WaitGroup // the workers
	handed sync.WaitGroup // steps that run in other goroutines (Queue.Hand, Queue.Run)
	mu     struct {
		sync.Mutex
		ready  []*Queue
		visits uint64
		closed bool
	}
	wake *sync.Cond
}

// Start starts n workers. Turns may run the group's steps too, unless turns is nil.
// The caller must close the group.
func Start(n int, turns *turn.Turns) *Group {
	g := &Group{turns: turns}
	g.wake = sync.NewCond(&g.mu.Mutex)
	g.wg.Add(n)
	for range n {
		go g.run()
	}
	return g
}

// NewQueue returns an empty queue. A queue needs no closing.
func (g *Group) NewQueue() *Queue { return &Queue{g: g} }

// Visits returns how often a worker has taken a queue. It stands still while all workers are idle or blocked.
func (g *Group) Visits() uint64 {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.mu.visits
}

// stepsPerVisit bounds the consecutive steps of one queue while other queues wait.
const stepsPerVisit = 16

// run is a worker. If its turn is taken over, the spare becomes the worker.
func (g *Group) run() {
	spare := g.run
	for q := g.take(); q != nil; q = g.take() {
		if !q.visit().Finish(spare) {
			return
		}
	}
	g.wg.Done()
}

// take waits for a queue with steps. It returns nil once the group is closed.
func (g *Group) take() *Queue {
	g.mu.Lock()
	defer g.mu.Unlock()
	for len(g.mu.ready) == 0 && !g.mu.closed {
		g.wake.Wait()
	}
	if g.mu.closed {
		return nil
	}
	q := g.mu.ready[0]
	g.mu.ready[0] = nil
	g.mu.ready = g.mu.ready[1:]
	g.mu.visits++
	return q
}

// lend reports whether a goroutine that is no worker may run steps. If so, it must call g.handed.Done afterwards.
func (g *Group) lend() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	if !g.mu.closed {
		g.handed.Add(1)
	}
	return !g.mu.closed
}

// countActive tells the node's turns of a queue that has got its first step, or has run its last.
func (g *Group) countActive(change int32) {
	if g.turns != nil {
		g.turns.Working.Add(change)
	}
}

// Close ends the workers. A worker that runs steps of a queue first ends its visit, which has at most stepsPerVisit
// steps. Close also waits for steps that run on other goroutines. All other steps are dropped.
func (g *Group) Close() {
	g.mu.Lock()
	g.mu.closed = true
	g.mu.Unlock()
	g.wake.Broadcast()
	g.wg.Wait()
	g.handed.Wait()
}

// Queue is an unbounded list of steps. Whoever posts the steps must bound their number.
type Queue struct {
	g *Group

	// Only the goroutine that runs the queue's steps uses these three fields.
	inTurn  bool      // it is a turn's goroutine
	escapes bool      // the next step needs a worker
	begun   turn.Turn // the running step has begun this turn

	mu struct {
		sync.Mutex
		steps  []func()
		next   int  // index of the next step; those before it are nil
		active bool // in the ready list, or with a worker or a turn
	}
}

// Post adds a step to the end of the queue. It never waits for a step.
func (q *Queue) Post(step func()) {
	q.mu.Lock()
	if len(q.mu.steps) == cap(q.mu.steps) && q.mu.next > len(q.mu.steps)/2 { // make room where steps have run
		n := copy(q.mu.steps, q.mu.steps[q.mu.next:])
		clear(q.mu.steps[n:])
		q.mu.steps, q.mu.next = q.mu.steps[:n], 0
	}
	q.mu.steps = append(q.mu.steps, step)
	activate := !q.mu.active
	q.mu.active = true
	q.mu.Unlock()
	if activate {
		q.g.countActive(1)
		q.g.turns.Defer(q)
	}
}

// Hand adds a step to the queue, or runs it at once if the queue has no other. It is for the last thing that a step of
// another queue does: no worker has to be woken.
func (q *Queue) Hand(step func()) {
	q.mu.Lock()
	if q.mu.active {
		q.mu.Unlock()
		q.Post(step)
		return
	}
	q.mu.active = true
	q.mu.Unlock()
	q.g.countActive(1)
	if q.g.lend() {
		defer q.g.handed.Done()
		step()
		q.yield()
	}
}

// Wake implements turn.Step.
func (q *Queue) Wake() {
	g := q.g
	g.mu.Lock()
	g.mu.ready = append(g.mu.ready, q)
	g.mu.Unlock()
	g.wake.Signal()
}

// Run implements turn.Step.
func (q *Queue) Run() {
	if q.g.lend() {
		defer q.g.handed.Done()
		q.inTurn = true
		q.visit()
	}
}

// Escape reports whether the running step is part of a turn. If so, the queue's next step runs on a worker. A step that
// must not be part of a turn then posts itself again, and returns.
func (q *Queue) Escape() bool {
	q.escapes = q.inTurn
	return q.inTurn
}

// BeginTurn begins a turn, which the worker finishes once the running step has returned and the queue is free for others.
// REQUIRES: the step runs on a worker.
func (q *Queue) BeginTurn(turns *turn.Turns) { q.begun = turns.Begin() }

// visit runs steps of an active queue, and gives it up. It returns the turn that the last step has begun.
func (q *Queue) visit() (begun turn.Turn) {
	for n := 0; n < stepsPerVisit && !q.escapes && q.begun == (turn.Turn{}); n++ {
		step := q.pop()
		if step == nil {
			break
		}
		step()
	}
	begun, q.begun = q.begun, turn.Turn{}
	q.yield()
	return begun
}

func (q *Queue) pop() func() {
	q.mu.Lock()
	defer q.mu.Unlock()
	if len(q.mu.steps) == 0 {
		return nil
	}
	step := q.mu.steps[q.mu.next]
	q.mu.steps[q.mu.next] = nil
	q.mu.next++
	if q.mu.next == len(q.mu.steps) {
		q.mu.steps, q.mu.next = q.mu.steps[:0], 0 // the array is used again
	}
	return step
}

// yield returns the queue to the end of the line if it has more steps.
func (q *Queue) yield() {
	escapes := q.escapes
	q.inTurn, q.escapes = false, false
	q.mu.Lock()
	more := len(q.mu.steps) > 0
	q.mu.active = more
	q.mu.Unlock()

	switch {
	case !more:
		q.g.countActive(-1)
	case escapes:
		q.Wake()
	default:
		q.g.turns.Defer(q)
	}
}
