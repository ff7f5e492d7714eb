package raftstore

import (
	"slices"
	"sync"
	"time"
)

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
