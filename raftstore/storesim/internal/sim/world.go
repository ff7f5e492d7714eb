// Package sim runs a distributed system in one goroutine, in an order that is drawn from a seed.
//
// A World is a queue of events in simulated time. Work that production code runs on workers is posted to Queues as
// steps. Each step is an event after a random delay, so the steps of different queues interleave at random, while those
// of one queue keep their order. Messages are events, too. Equal seeds give equal orders: the World hashes the events
// that it runs, and a test that runs a seed twice compares the hashes.
//
// A Process can end and be paused. A Clock runs at a rate of its own.
//
// The package knows nothing of the system that it runs. Start reading at World.
package sim

import (
	"math/rand/v2"
	"time"
)

// World is simulated time and the events in it.
type World struct {
	Rand *rand.Rand
	// Entered, if not nil, is called on each goroutine that begins to run steps. The function that it returns is called
	// when the goroutine ends.
	Entered func() (left func())

	now    time.Duration
	due    []due   // a binary heap; its elements are moved often, so they have no pointers
	events []event // by slot; vacant slots are zero
	vacant []int
	serial uint64
	hash   uint64
	steps  uint64

	current *coroutine   // the one that runs
	idle    []*coroutine // without a body
	parked  []*coroutine // those that ran events until a suspended step was resumed
	turn    *coroutine   // the suspended one to resume next (conduct)
	more    func() bool  // whether to run another event; see Run
	over    bool         // more has returned false, or there are no events left
}

// NewWorld makes an empty world from a seed.
func NewWorld(seed uint64) *World {
	return &World{Rand: rand.New(rand.NewPCG(seed, 0x10c05)), hash: fnvOffset}
}

// Now is the simulated time since the beginning.
func (w *World) Now() time.Duration { return w.now }

// Steps is the number of events that have run.
func (w *World) Steps() uint64 { return w.steps }

// Hash identifies the order and the times of all events so far. It is equal for equal runs.
func (w *World) Hash() uint64 { return w.hash }

const (
	fnvOffset = 14695981039346656037
	fnvPrime  = 1099511628211
)

// Note mixes a description of something that happened into the hash.
func (w *World) Note(what string) {
	h := uint64(fnvOffset)
	for i := range len(what) {
		h = (h ^ uint64(what[i])) * fnvPrime
	}
	w.mix(h)
}

func (w *World) mix(x uint64) { w.hash = (w.hash ^ x) * fnvPrime }

// After runs f after d. The label goes into the hash.
func (w *World) After(d time.Duration, label string, f func()) {
	w.push(d, nil, step{label: label, run: f})
}

func (w *World) push(d time.Duration, p *Process, s step) {
	w.serial++
	slot := len(w.events)
	if n := len(w.vacant); n > 0 {
		slot, w.vacant = w.vacant[n-1], w.vacant[:n-1]
	} else {
		w.events = append(w.events, event{})
	}
	w.events[slot] = event{proc: p, step: s}
	w.due = append(w.due, due{at: w.now + max(d, 0), serial: w.serial, slot: slot})
	w.up(len(w.due) - 1)
}

// Step runs the next event. It returns false if there is none.
func (w *World) Step() bool {
	if len(w.due) == 0 {
		return false
	}
	n := 0
	w.Run(func() bool { n++; return n == 1 })
	return true
}

func (w *World) step() {
	next := w.pop()
	e := w.events[next.slot]
	w.events[next.slot] = event{}
	w.vacant = append(w.vacant, next.slot)
	w.now = next.at
	w.steps++
	w.mix(uint64(next.at))
	w.Note(e.label)
	if e.proc == nil {
		e.run()
	} else {
		e.proc.do(e.step)
	}
}

// RunUntil runs events up to a time, or until stop returns true. It calls stop after each event.
func (w *World) RunUntil(t time.Duration, stop func() bool) {
	first, stopped := true, false
	w.Run(func() bool {
		if !first && stop != nil && stop() {
			stopped = true
		}
		first = false
		return !stopped && len(w.due) > 0 && w.due[0].at <= t
	})
	if !stopped {
		w.now = max(w.now, t)
	}
}

// Between is a random duration in [lo, hi).
func (w *World) Between(lo, hi time.Duration) time.Duration {
	if hi <= lo {
		return lo
	}
	return lo + time.Duration(w.Rand.Int64N(int64(hi-lo)))
}

// Chance is true with probability p.
func (w *World) Chance(p float64) bool { return w.Rand.Float64() < p }

// event is a step with its process. Its time is in due.
type event struct {
	proc *Process // nil: it belongs to no process
	step
}

type due struct {
	at     time.Duration
	serial uint64
	slot   int // of the event
}

// step is a function to call, or a suspended coroutine to resume.
type step struct {
	label     string
	run       func()
	suspended *coroutine // nil: the step has not begun
}

func (e *due) less(o *due) bool { return e.at < o.at || e.at == o.at && e.serial < o.serial }

// up and pop maintain the heap. container/heap would take a quarter of a simulation's time.
func (w *World) up(i int) {
	h := w.due
	e := h[i]
	for i > 0 {
		parent := (i - 1) / 2
		if !e.less(&h[parent]) {
			break
		}
		h[i] = h[parent]
		i = parent
	}
	h[i] = e
}

func (w *World) pop() due {
	h := w.due
	top, last := h[0], len(h)-1
	e := h[last]
	h = h[:last]
	w.due = h
	if last == 0 {
		return top
	}
	i := 0
	for {
		child := 2*i + 1
		if child >= last {
			break
		}
		if child+1 < last && h[child+1].less(&h[child]) {
			child++
		}
		if !h[child].less(&e) {
			break
		}
		h[i] = h[child]
		i = child
	}
	h[i] = e
	return top
}
