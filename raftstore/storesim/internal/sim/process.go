package sim

import (
	"slices"
	"time"
)

// Process is a simulated process. After it ends, none of its steps runs. While it is paused, all of them wait.
type Process struct {
	w     *World
	ended bool
	// Delay draws how long a step of a kind waits before it runs.
	Delay func(kind string) time.Duration
	// Stepped, if not nil, is called after each step, with its label.
	Stepped func(label string)
	// Panicked, if not nil, is called with the value of a panic in a step. It returns false to let the panic go on.
	Panicked func(v any) bool

	paused   bool
	deferred []step // steps that came due in the pause, in order
	// suspended are the steps that have yielded and not been resumed yet.
	suspended []step
}

// NewProcess starts a process. If delay is nil, steps wait for up to 100 microseconds, and sometimes for up to 20 ms.
func (w *World) NewProcess(delay func(kind string) time.Duration) *Process {
	p := &Process{w: w, Delay: delay}
	if delay == nil {
		p.Delay = func(string) time.Duration {
			if w.Chance(0.005) {
				return w.Between(time.Millisecond, 20*time.Millisecond)
			}
			return w.Between(0, 100*time.Microsecond)
		}
	}
	return p
}

// End kills the process. Suspended steps end where they are.
func (p *Process) End() {
	p.ended, p.deferred = true, nil
	for _, s := range p.suspended {
		s.suspended.stop()
	}
	p.suspended = nil
}

// Ended says whether the process was killed.
func (p *Process) Ended() bool { return p.ended }

// Pause stops the process: steps that come due wait for Resume. The world's time and the process's clock run on.
func (p *Process) Pause() { p.paused = true }

// Paused says whether the process is paused.
func (p *Process) Paused() bool { return p.paused }

// Resume ends a pause. The steps that waited run in the order in which they came due.
func (p *Process) Resume() {
	deferred := p.deferred
	p.paused, p.deferred = false, nil
	for i, s := range deferred {
		p.w.push(time.Duration(i)*time.Microsecond, p, s)
	}
}

// After runs f after d, unless the process has ended by then.
func (p *Process) After(d time.Duration, label string, f func()) {
	p.w.push(d, p, step{label: label, run: f})
}

// Deliver runs f in the process: at once, or after the pause if the process is paused. An event must call it as its
// last action.
func (p *Process) Deliver(label string, f func()) {
	s := step{label: label, run: f}
	if p.w.current == nil { // the caller is no event
		p.w.conduct(func() bool { return false }, p.w.take(func() { p.do(s) }))
		return
	}
	p.do(s)
}

// do runs a step, resumes it if it is suspended, or defers it in a pause.
func (p *Process) do(s step) {
	switch {
	case p.ended:
	case p.paused:
		p.deferred = append(p.deferred, s)
	case s.suspended != nil:
		p.suspended = slices.DeleteFunc(p.suspended, func(o step) bool { return o.suspended == s.suspended })
		p.w.turn = s.suspended
		p.w.current.suspend()
	default:
		p.play(s)
		p.stepped(s.label)
	}
}

func (p *Process) stepped(label string) {
	if p.Stepped != nil && !p.ended {
		p.Stepped(label)
	}
}

// play runs a step to its end, however often it is suspended.
func (p *Process) play(s step) {
	c := p.w.current
	if c.proc != nil {
		panic("sim: a step within a step")
	}
	// NB: a step that is unwound because its process ended leaves these set; its coroutine is not used again.
	c.proc, c.label = p, s.label
	if p.Panicked != nil {
		defer func() {
			v := recover()
			c.proc = nil
			if _, end := v.(ended); end || v != nil && !p.Panicked(v) {
				panic(v)
			}
		}()
	}
	s.run()
	c.proc = nil
}

// suspend schedules the rest of a step that has yielded.
func (p *Process) suspend(c *coroutine) {
	if p.ended { // this step ended the process before it yielded
		c.stop()
		return
	}
	rest := step{label: c.label, suspended: c}
	p.suspended = append(p.suspended, rest)
	p.w.push(p.Delay(c.label), p, rest)
	p.stepped(c.label)
}

// Yield suspends the calling step for another delay of its kind (see Delay). Other steps run meanwhile, except those
// behind it in its queue. Outside of a process's step it does nothing. REQUIRES: the step holds no lock.
func (p *Process) Yield() {
	if c := p.w.current; c != nil && c.proc != nil {
		c.suspend()
	}
}

// Busy says whether a step with a label is suspended.
func (p *Process) Busy(label string) bool {
	return slices.ContainsFunc(p.suspended, func(s step) bool { return s.label == label })
}

// Queue runs steps one after another, in the order in which they were posted.
type Queue struct {
	p      *Process
	kind   string
	steps  []func()
	first  int // index of the first step that waits
	next   func()
	active bool
}

// NewQueue makes a queue of a kind.
func (p *Process) NewQueue(kind string) *Queue {
	q := &Queue{p: p, kind: kind}
	q.next = q.runNext
	return q
}

// Post adds a step.
func (q *Queue) Post(step func()) {
	if q.first > 0 && len(q.steps) == cap(q.steps) { // reuse the space of finished steps before growing
		n := copy(q.steps, q.steps[q.first:])
		clear(q.steps[n:])
		q.steps, q.first = q.steps[:n], 0
	}
	q.steps = append(q.steps, step)
	if !q.active {
		q.active = true
		q.schedule()
	}
}

// Hand adds a step, or sometimes runs it at once if the queue has no other.
func (q *Queue) Hand(step func()) {
	if q.active || q.p.w.Chance(0.5) {
		q.Post(step)
		return
	}
	q.active = true
	step()
	q.stepped()
}

func (q *Queue) schedule() { q.p.After(q.p.Delay(q.kind), q.kind, q.next) }

func (q *Queue) runNext() {
	step := q.steps[q.first]
	q.steps[q.first] = nil
	q.first++
	if q.first == len(q.steps) { // reuse the space
		q.steps, q.first = q.steps[:0], 0
	}
	step()
	q.stepped()
}

// stepped is called after each step.
func (q *Queue) stepped() {
	if len(q.steps) > q.first {
		q.schedule()
		return
	}
	q.active = false
}
