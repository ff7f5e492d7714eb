// Package workers runs steps on a fixed number of goroutines.
//
// A Group has the workers, and any number of queues. A worker takes a queue that has steps, runs a bounded number of
// them, and then returns the queue to the end of the line. So the steps of one queue run one after another, in the
// order in which they were posted, and no queue waits for all steps of another.
//
// It never limits the length of a queue, and never starts a worker because others are busy: a step that waits for
// another step of its group may wait for ever.
//
// Start reading at Group.run.
package workers

import "sync"

// Group is a number of workers, with the list of their queues that have steps.
type Group struct {
	wg     sync.WaitGroup // the workers
	handed sync.WaitGroup // steps that run in other goroutines (Queue.Hand)
	mu     struct {
		sync.Mutex
		ready  []*Queue
		turns  uint64
		closed bool
	}
	wake *sync.Cond
}

// Start starts n workers. The caller must close the group.
func Start(n int) *Group {
	g := &Group{}
	g.wake = sync.NewCond(&g.mu.Mutex)
	g.wg.Add(n)
	for range n {
		go g.run()
	}
	return g
}

// NewQueue returns an empty queue. A queue needs no closing.
func (g *Group) NewQueue() *Queue { return &Queue{g: g} }

// Turns returns how often a worker has taken a queue. It stands still while all workers are idle or blocked.
func (g *Group) Turns() uint64 {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.mu.turns
}

// stepsPerTurn bounds the consecutive steps of one queue while other queues wait.
const stepsPerTurn = 16

func (g *Group) run() {
	defer g.wg.Done()
	for {
		g.mu.Lock()
		for len(g.mu.ready) == 0 && !g.mu.closed {
			g.wake.Wait()
		}
		if g.mu.closed {
			g.mu.Unlock()
			return
		}
		q := g.mu.ready[0]
		g.mu.ready[0] = nil
		g.mu.ready = g.mu.ready[1:]
		g.mu.turns++
		g.mu.Unlock()
		for range stepsPerTurn {
			step := q.pop()
			if step == nil {
				break
			}
			step()
		}
		q.yield()
	}
}

func (g *Group) enqueue(q *Queue) {
	g.mu.Lock()
	g.mu.ready = append(g.mu.ready, q)
	g.mu.Unlock()
	g.wake.Signal()
}

// Close ends the workers. A worker that runs steps of a queue first ends its turn, which has at most stepsPerTurn
// steps. Close also waits for steps that were handed over. All other steps are dropped.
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
	g  *Group
	mu struct {
		sync.Mutex
		steps  []func()
		next   int  // index of the next step; those before it are nil
		active bool // in the ready list, or with a worker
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
		q.g.enqueue(q)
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
	q.g.mu.Lock()
	if q.g.mu.closed {
		q.g.mu.Unlock()
		return
	}
	q.g.handed.Add(1)
	q.g.mu.Unlock()
	defer q.g.handed.Done()
	step()
	q.yield()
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
	q.mu.Lock()
	more := len(q.mu.steps) > 0
	q.mu.active = more
	q.mu.Unlock()
	if more {
		q.g.enqueue(q)
	}
}
