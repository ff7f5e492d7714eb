package raftstore

import (
	"runtime"
	"slices"
	"sync"
	"time"

	"github.com/locuskv/locus/internal/base/turn"
	"github.com/locuskv/locus/raftstore/internal/workers"
)

// Rule G: All concurrent work in a store goes through the executor.
// The simulation can find a race only if it controls both sides of it. So any work that runs on another worker in
// production, such as an evaluation, an apply, a publication, a read or a sync, is a task on an executor queue, and
// declares the points at which it can be interrupted (Store.yield). The simulation interleaves these tasks randomly,
// and scripted tests do so in a chosen order. One test runs the same tasks on the real workers under the race detector.
//
// Without it: a goroutine of the store publishes an entry outside the executor. The simulation never runs a read
// between that entry's write and its publication, and a seed does not reproduce its failure.
//
// Tests: TestWorkersUnderLoad; the simulation.

// Executor runs the steps of a store. Steps of one queue run one after another, in the order in which they were posted.
// Different queues run concurrently in production, and interleave in a random order under the simulator.
type Executor interface {
	NewQueue(kind QueueKind) Queue
	// Go runs one step on a pool, in no order with any other.
	Go(kind QueueKind, step func())
}

// Queue is an unbounded list of steps. Whoever posts the steps must bound their number.
type Queue interface {
	Post(step func())
	// Hand is Post for the last thing that a step does: if the queue has nothing else to do, the step may run before
	// Hand returns. That saves waking another goroutine. REQUIRES: the caller holds no lock.
	Hand(step func())
}

// QueueKind names a pool of workers.
type QueueKind int

// The pools. A step must never wait for another step of the same pool.
const (
	QueueRaft     QueueKind = iota // one queue per replica: the RawNode and the state around it
	QueueEval                      // one queue per replica: the sequencer's evaluation
	QueueRead                      // reads run independently of each other; one queue per replica for its transactions
	QueueLog                       // one queue per store: append to the log and fsync
	QueueApply                     // one queue per store: writes to the engine
	QueueDisk                      // one queue per store: engine syncs of checkpoints, snapshot files
	QueueCall                      // no queue: runs of optimistic calls, independent of each other
	QueueReadCall                  // no queue: read-only calls, independent of each other

	queueKinds int = iota
)

// Yielder is an optional interface of an Executor, such as the simulator's, that interrupts a step only where the step
// calls Yield. On the Pool, steps of other queues may run at any point of a step.
type Yielder interface {
	// Yield lets steps of other queues run. It is called from steps, without locks.
	Yield()
}

// yield marks a place in a step, between two accesses to shared state, where the steps of other queues can make a
// difference. REQUIRES: no lock is held.
func (s *Store) yield() {
	if y, ok := s.exec.(Yielder); ok {
		y.Yield()
	}
}

// Timer is an optional interface of an Executor, which measures the time of calls.
type Timer interface {
	// Elapsed returns the time since a fixed moment, on a clock that is never set. The clock advances while a step
	// runs. Reading it is cheap, because the evaluation reads it twice per call.
	Elapsed() time.Duration
	// After runs a short step when d has passed, outside of all queues.
	After(d time.Duration, step func())
}

// tickTimer replaces the Timer of an Executor that does not implement it. Its After does nothing: work that waits for a
// time waits for the store's next tick.
type tickTimer func() time.Duration

func (t tickTimer) Elapsed() time.Duration      { return t() }
func (t tickTimer) After(time.Duration, func()) {}

func (s *Store) timer() Timer {
	if t, ok := s.exec.(Timer); ok {
		return t
	}
	return tickTimer(s.opts.Monotonic)
}

// alarms has the steps that wait for a tick, because the Executor is no Timer.
type alarms struct {
	mu   sync.Mutex
	list []dueStep
}

type dueStep struct {
	at   time.Duration // on the store's monotonic clock
	step func()
}

// after runs a short step when d has passed, with any Executor.
func (s *Store) after(d time.Duration, step func()) {
	if t, ok := s.exec.(Timer); ok {
		t.After(d, step)
		return
	}
	s.alarms.mu.Lock()
	defer s.alarms.mu.Unlock()
	s.alarms.list = append(s.alarms.list, dueStep{s.opts.Monotonic() + d, step})
}

func (s *Store) tickAlarms() {
	s.alarms.mu.Lock()
	defer s.alarms.mu.Unlock()
	s.alarms.list = slices.DeleteFunc(s.alarms.list, func(a dueStep) bool {
		due := a.at <= s.opts.Monotonic()
		if due {
			s.exec.Go(QueueRead, a.step)
		}
		return due
	})
}

// Pool is the Executor for production. It has a group of workers per kind of queue (see internal/workers).
type Pool struct {
	groups  [queueKinds]*workers.Group
	turns   *turn.Turns
	started time.Time
}

var _ Timer = (*Pool)(nil)

// PoolOptions set the number of workers per kind. Zero values mean the defaults.
type PoolOptions struct {
	Raft int // default GOMAXPROCS
	Eval int // default max(1, GOMAXPROCS-1)
	Read int // default 2*GOMAXPROCS
	Disk int // default 4
	// Call is the number of workers for calls in optimistic mode. Default 64: native functions may wait for long, and
	// guests have a limit of their own (udf/wasm).
	Call int
	// ReadCall is the number of workers for read-only calls. Default max(1, GOMAXPROCS-1), because WebAssembly guests
	// run on one processor less than there are.
	ReadCall int
	// Turns may run the steps of QueueRaft, QueueEval, QueueRead and QueueApply instead of a worker. It may be nil.
	Turns *turn.Turns
}

// NewPool starts the workers. The caller must close the pool after its store has stopped.
func NewPool(o PoolOptions) *Pool {
	n := runtime.GOMAXPROCS(0)
	setDefault(&o.Raft, n)
	setDefault(&o.Eval, max(1, n-1))
	setDefault(&o.Read, 2*n)
	setDefault(&o.Disk, 4)
	setDefault(&o.Call, 64)
	setDefault(&o.ReadCall, max(1, n-1))
	p := &Pool{turns: o.Turns, started: time.Now()}
	p.groups = [queueKinds]*workers.Group{
		QueueRaft:     workers.Start(o.Raft, o.Turns),
		QueueEval:     workers.Start(o.Eval, o.Turns),
		QueueRead:     workers.Start(o.Read, o.Turns),
		QueueApply:    workers.Start(1, o.Turns),
		QueueLog:      workers.Start(1, nil),
		QueueDisk:     workers.Start(o.Disk, nil),
		QueueCall:     workers.Start(o.Call, nil),
		QueueReadCall: workers.Start(o.ReadCall, nil),
	}
	return p
}

// NewQueue implements Executor.
func (p *Pool) NewQueue(kind QueueKind) Queue { return p.groups[kind].NewQueue() }

// Go implements Executor.
func (p *Pool) Go(kind QueueKind, step func()) { p.groups[kind].NewQueue().Post(step) }

func (p *Pool) visits(kind QueueKind) uint64 { return p.groups[kind].Visits() }

// escapes is workers.Queue.Escape for a queue of any Executor. Only those of a Pool take part in turns.
func escapes(q Queue) bool {
	own, ok := q.(*workers.Queue)
	return ok && own.Escape()
}

// beginTurn is workers.Queue.BeginTurn for a queue of any Executor.
func beginTurn(exec Executor, q Queue) {
	pool, _ := exec.(*Pool)
	if own, ok := q.(*workers.Queue); ok && pool != nil {
		own.BeginTurn(pool.turns)
	}
}

// Elapsed implements Timer.
func (p *Pool) Elapsed() time.Duration { return time.Since(p.started) }

// After implements Timer.
func (p *Pool) After(d time.Duration, step func()) { time.AfterFunc(d, step) }

// Close waits for the workers to end their visits, of a few steps each. All other steps are dropped.
func (p *Pool) Close() {
	for _, g := range p.groups {
		g.Close()
	}
}
