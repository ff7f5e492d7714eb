package workers

import (
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

// Steps of one queue run one after another and in order, on whatever workers.
func TestAQueueKeepsItsOrder(t *testing.T) {
	const queues, steps = 8, 1000
	g := Start(4, nil)
	defer g.Close()
	var all sync.WaitGroup
	var got [queues][]int // each is written by the steps of one queue only, without a lock
	for i := range queues {
		q := g.NewQueue()
		all.Add(steps)
		go func() {
			for n := range steps {
				q.Post(func() {
					got[i] = append(got[i], n)
					all.Done()
				})
			}
		}()
	}
	all.Wait()
	for i, order := range got {
		if len(order) != steps || !slices.IsSorted(order) {
			t.Fatalf("queue %d ran %d steps, in the order %v", i, len(order), order)
		}
	}
}

// A queue with many steps does not keep a worker from the other queues.
func TestQueuesTakeTurns(t *testing.T) {
	g := Start(1, nil)
	defer g.Close()
	long, short := g.NewQueue(), g.NewQueue()
	begin, done := make(chan struct{}), make(chan struct{})
	before := 0 // steps of long before the one of short; only the one worker accesses it
	long.Post(func() { <-begin })
	for range 10 * stepsPerVisit {
		long.Post(func() { before++ })
	}
	short.Post(func() {
		if before != stepsPerVisit-1 {
			t.Errorf("%d steps ran before the other queue's", before)
		}
		close(done)
	})
	close(begin)
	<-done
}

// Close waits for the step that runs, and drops those of other queues. Steps that are posted later are dropped, too.
func TestCloseWaitsForRunningSteps(t *testing.T) {
	g := Start(1, nil)
	q, other := g.NewQueue(), g.NewQueue()
	running, end := make(chan struct{}), make(chan struct{})
	var ended, dropped atomic.Bool
	q.Post(func() {
		close(running)
		<-end
		ended.Store(true)
	})
	<-running
	other.Post(func() { dropped.Store(true) })
	closed := make(chan struct{})
	go func() {
		g.Close()
		close(closed)
	}()
	for { // until the group has begun to close
		g.mu.Lock()
		closing := g.mu.closed
		g.mu.Unlock()
		if closing {
			break
		}
	}
	close(end)
	<-closed
	q.Post(func() { dropped.Store(true) })
	if !ended.Load() || dropped.Load() {
		t.Fatalf("the running step has ended: %v; another ran: %v", ended.Load(), dropped.Load())
	}
}

// TestQueueReusesItsMemory: a queue that is never empty does not grow with the number of steps that have run.
func TestQueueReusesItsMemory(t *testing.T) {
	q := Start(1, nil).NewQueue()
	q.g.Close()
	for range 3 {
		q.Post(func() {})
	}
	for range 10_000 {
		q.Post(func() {})
		if q.pop() == nil {
			t.Fatal("a step is lost")
		}
	}
	if n := cap(q.mu.steps); n > 16 {
		t.Errorf("3 waiting steps take %d places", n)
	}
}

// TestCloseWaitsForHandedSteps: they run in goroutines of other groups.
func TestCloseWaitsForHandedSteps(t *testing.T) {
	g := Start(1, nil)
	q := g.NewQueue()
	started := make(chan bool)
	release := make(chan bool)
	closed := make(chan bool)
	go q.Hand(func() { close(started); <-release })
	<-started
	go func() { g.Close(); close(closed) }()
	select {
	case <-closed:
		t.Error("Close returned while a step of the group was running")
	case <-time.After(time.Second):
	}
	close(release)
}
