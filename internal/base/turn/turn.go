// Package turn lets the goroutine that has received an event also run the steps that follow from it. On an idle node,
// waking a worker for each step costs more than the steps themselves.
//
//	Begin ─▶ handle the event ─▶ Finish: run the deferred steps, and those that they defer
//	              │                  ▲
//	              └──── Defer ───────┘
//
// A node has at most one turn at a time, and it begins only while the node's workers have nothing to do. Whoever would
// wake a worker during a turn defers the step instead. Go can't tell which goroutine calls, so a turn also gets the steps
// of unrelated events.
//
// Rule G3: After 2 ms, a stalled turn holds up only the queue whose step it runs.
// A turn runs no user's function and no sync of the log, and waits neither for a socket nor for room in the engine's
// write buffer. A step can take long all the same, for example if a read of the engine stalls. So an alarm takes the
// turn over, at most 2 ms after its first step was deferred: the other steps go to their workers, and a spare goroutine
// goes on with the task that the turn has interrupted. No turn begins until the slow step has ended, which bounds the
// goroutines. The alarm is a timer, so it is late while all processors are busy.
//
// Without it: the goroutine that reads a peer's Raft messages applies an entry, and the engine stalls. The heartbeats of
// all ranges stay unread, and their followers campaign.
//
// Also enforced in raftstore/eval_sequencer.go (step), raftstore/apply.go (step) and
// internal/protocol/frames/sender.go (Run).
//
// Tests: TestASlowStepIsTakenOver, TestABlockedHandlerLosesItsSteps, TestAWorkersTurnIsTakenOver,
// TestAStalledStepDoesNotKeepItsStreamOpen, TestAStallDelaysNoHeartbeat, TestAPeerThatStopsReadingDelaysNoHeartbeat,
// TestNoFunctionRunsInATurn, TestAJobStepLeavesItsTurn, TestANodeOutlastsAStalledTurn.
package turn

import (
	"slices"
	"sync"
	"sync/atomic"
)

// budget bounds the steps of a turn. Further ones go to their workers, so a burst of work uses all processors.
const budget = 24

// Step is work that has a worker of its own. A turn calls one of the two methods, once.
type Step interface {
	// Run does the work on the calling goroutine.
	Run()
	// Wake leaves the work to its worker. It must not block.
	Wake()
}

// Turns are those of one node. A nil *Turns begins none.
type Turns struct {
	// Working counts the queues that have steps to run. Their owners maintain it.
	Working atomic.Int32

	last    atomic.Uint64 // the number of the latest turn
	current atomic.Uint64 // the number of the open turn, or 0; it is set to 0 only under mu
	alarm   Alarm

	mu struct {
		sync.Mutex
		steps []Step
		begun int    // how many of the steps
		spare func() // nil until a step has begun
	}
}

// New returns the turns of a node. They need no closing.
func New() *Turns {
	t := new(Turns)
	t.alarm.Ring = t.takeOver
	return t
}

// Turn is the result of Begin. The zero value is a turn without steps.
type Turn struct {
	t      *Turns
	number uint64
}

// Begin opens a turn if the node is idle. The caller must finish the result in any case.
func (t *Turns) Begin() Turn {
	if t == nil || t.Working.Load() > 0 {
		return Turn{}
	}
	if number := t.last.Add(1); t.current.CompareAndSwap(0, number) {
		return Turn{t, number}
	}
	return Turn{}
}

// Defer adds a step to the open turn, or else wakes its worker. It never runs the step, so the caller may hold locks.
func (t *Turns) Defer(s Step) {
	if t != nil && t.current.Load() != 0 && t.add(s) {
		t.alarm.Set()
	} else {
		s.Wake()
	}
}

func (t *Turns) add(s Step) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.current.Load() == 0 || len(t.mu.steps) == budget {
		return false
	}
	t.mu.steps = append(t.mu.steps, s)
	return true
}

// Finish runs the steps of the turn. It returns false if the turn was taken over during one of them. Then spare is
// called on another goroutine to go on with the caller's task, and the caller must leave that task.
// REQUIRES: the caller holds no lock.
func (u Turn) Finish(spare func()) bool {
	if u.t == nil {
		return true
	}
	for ran := false; ; ran = true {
		step, takenOver := u.next(spare)
		if step == nil {
			return !ran || !takenOver
		}
		step.Run()
	}
}

// next returns the step to run, or nil if the turn has ended.
func (u Turn) next(spare func()) (step Step, takenOver bool) {
	t := u.t
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.current.Load() != u.number {
		return nil, true
	}
	if t.mu.begun == len(t.mu.steps) {
		t.endLocked()
		return nil, false
	}
	t.mu.spare = spare
	t.mu.begun++
	return t.mu.steps[t.mu.begun-1], false
}

func (t *Turns) endLocked() {
	clear(t.mu.steps)
	t.mu.steps = t.mu.steps[:0]
	t.mu.begun, t.mu.spare = 0, nil
	t.current.Store(0)
}

// takeOver ends the open turn, if there is one. The alarm's goroutine becomes the spare.
func (t *Turns) takeOver() {
	t.mu.Lock()
	left, spare := slices.Clone(t.mu.steps[t.mu.begun:]), t.mu.spare
	t.endLocked()
	t.mu.Unlock()

	for _, step := range left {
		step.Wake()
	}
	if spare != nil {
		spare()
	}
}
