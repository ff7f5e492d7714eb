// Package timeline records where a request spends its time on a node. The slow-request log and the spans of a node are
// both made from it.
//
// A request is in exactly one stage at a time, so the stages add up to its duration. The package reads no clock other than
// the one that it is given, and allocates nothing for a request that is not traced.
package timeline

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// Stage is something that a request does or waits for.
type Stage uint8

// The stages, roughly in the order in which requests pass them. docs/operations/monitoring.md describes them.
const (
	Load         Stage = iota // waits for a keyspace's layout or a compiled function
	Backpressure              // is delayed by admission control
	Queue                     // waits for the sequencer or for a worker
	Ranges                    // waits for responses of other ranges
	LockWait                  // waits for a lock or a reservation
	ReadIndex                 // waits for a confirmation of leadership, and for earlier writes to be applied
	Read                      // reads records
	Evaluate                  // is evaluated by the sequencer
	Function                  // runs a function
	Batch                     // waits for the evaluation of the other commands of its entry
	Replication               // waits for its entry to be committed
	Apply                     // waits for its entry to be applied
	Client                    // waits for the client to accept a part of the response
	Stages                    // the number of stages
)

var names = [Stages]string{
	"load", "backpressure", "queue", "ranges", "lock_wait", "read_index", "read", "evaluate", "function", "batch",
	"replication", "apply", "client",
}

func (s Stage) String() string { return names[s] }

// MaxSteps bounds the steps that a timeline keeps. Later ones count only in the totals.
const MaxSteps = 64

// stageBits is the part of Timeline.current that holds the stage. The rest is enough for 18 years.
const stageBits = 4

// Timeline is the record of one request. One goroutine at a time advances it, while others may read it. Enter, EnterAt,
// Rename, CacheHit and Traceparent do nothing on a nil Timeline.
//
// REQUIRES: nobody advances a timeline after answering its request, because it may be reused for another one.
type Timeline struct {
	clock       func() time.Duration
	traceparent string
	current     atomic.Uint64 // when the current stage began, followed by that stage
	totals      [Stages]atomic.Int64
	cached      bool
	steps       *steps // nil unless the request is traced
}

// Step is one stay in a stage.
type Step struct {
	Stage      Stage
	Start, End time.Duration
}

type steps struct {
	mu   sync.Mutex
	list []Step
}

// Start begins an unused timeline in the stage Queue. now is a reading of clock.
func (t *Timeline) Start(clock func() time.Duration, now time.Duration) {
	t.clock = clock
	t.current.Store(pack(Queue, now))
}

func pack(s Stage, at time.Duration) uint64 { return uint64(at)<<stageBits | uint64(s) }

// SetTraceparent sets the trace context for the requests that are made on behalf of this one.
// REQUIRES: the timeline is not shared yet.
func (t *Timeline) SetTraceparent(header string) { t.traceparent = header }

// Traceparent returns the argument of SetTraceparent, or "".
func (t *Timeline) Traceparent() string {
	if t == nil {
		return ""
	}
	return t.traceparent
}

// KeepSteps makes the timeline record each step, besides the totals. REQUIRES: the timeline is not shared yet.
func (t *Timeline) KeepSteps() { t.steps = &steps{} }

// Enter begins a stage. It does not read the clock if the request is in that stage already.
func (t *Timeline) Enter(s Stage) {
	if t == nil {
		return
	}
	if current, _ := t.Current(); current != s {
		t.EnterAt(s, t.clock())
	}
}

// EnterAt is Enter with a reading of the timeline's clock that several requests share. If the reading is older than the
// current stage, that stage has taken no time.
func (t *Timeline) EnterAt(s Stage, now time.Duration) {
	if t == nil {
		return
	}
	if current, _ := t.Current(); current != s {
		t.advance(s, now)
	}
}

// Rename replaces the current stage, including the time that was spent in it so far. It saves reading the clock for a
// request that has not waited.
func (t *Timeline) Rename(s Stage) { t.EnterAt(s, 0) }

// CacheHit says that the current stage was a read from a cache, which ends the request and is too short to be worth timing.
func (t *Timeline) CacheHit() {
	if t != nil {
		t.Rename(Read)
		t.cached = true
	}
}

// Cached reports whether CacheHit was called. Only the goroutine that answers the request may ask.
func (t *Timeline) Cached() bool { return t.cached }

// Stop ends the last stage.
func (t *Timeline) Stop(now time.Duration) {
	current, _ := t.Current()
	t.advance(current, now)
}

func (t *Timeline) advance(to Stage, now time.Duration) {
	from, since := t.Current()
	t.current.Store(pack(to, max(now, since)))
	if now <= since {
		return
	}
	t.totals[from].Add(int64(now - since))
	if t.steps != nil {
		t.steps.add(Step{from, since, now})
	}
}

func (s *steps) add(step Step) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.list) < MaxSteps {
		s.list = append(s.list, step)
	}
}

// Current returns the stage that the request is in, and when it began.
func (t *Timeline) Current() (_ Stage, since time.Duration) {
	packed := t.current.Load()
	return Stage(packed & (1<<stageBits - 1)), time.Duration(packed >> stageBits)
}

// Totals returns the time spent in each stage until now.
func (t *Timeline) Totals(now time.Duration) (totals [Stages]time.Duration) {
	for s := range totals {
		totals[s] = time.Duration(t.totals[s].Load())
	}
	current, since := t.Current()
	totals[current] += max(0, now-since)
	return totals
}

// Steps returns the steps that have ended, in order. There are none without KeepSteps.
func (t *Timeline) Steps() []Step {
	if t.steps == nil {
		return nil
	}
	t.steps.mu.Lock()
	defer t.steps.mu.Unlock()
	return slices.Clone(t.steps.list)
}

type contextKey struct{}

// With returns a context that carries a timeline, which may be nil.
func With(ctx context.Context, t *Timeline) context.Context {
	return context.WithValue(ctx, contextKey{}, t)
}

// From returns the argument of With, or nil.
func From(ctx context.Context) *Timeline {
	t, _ := ctx.Value(contextKey{}).(*Timeline)
	return t
}
