package sim

import "iter"

// coroutine runs events, one after another, until a step is suspended (Process.Yield). The suspended step keeps its
// coroutine, and another coroutine continues with the events. When the step's turn comes, its coroutine continues with
// it, and then with the events that follow. So only suspended steps cost a switch. At most one of a world's coroutines
// runs at any moment.
type coroutine struct {
	body func()
	// proc and label are those of the step under way; proc is nil if that belongs to no process.
	proc  *Process
	label string

	yield func(done bool) bool
	next  func() (done, ok bool)
	stop  func()
}

// ended is the panic value that unwinds a suspended step when its process has ended.
type ended struct{}

func (w *World) newCoroutine() *coroutine {
	c := &coroutine{}
	c.next, c.stop = iter.Pull(func(yield func(bool) bool) {
		if w.Entered != nil {
			defer w.Entered()()
		}
		c.yield = yield
		for c.play() && yield(true) {
		}
	})
	return c
}

// play runs the body. It returns false if the body was unwound because its process ended.
func (c *coroutine) play() (whole bool) {
	defer func() {
		if p := recover(); p != nil {
			if _, ok := p.(ended); !ok {
				panic(p)
			}
		}
	}()
	c.body()
	return true
}

// suspend lets other coroutines run until this one is resumed.
func (c *coroutine) suspend() {
	if !c.yield(false) {
		panic(ended{})
	}
}

// run starts or resumes a coroutine, and returns whether its body is complete.
func (w *World) run(c *coroutine) bool {
	w.current = c
	defer func() { w.current = nil }()
	done, _ := c.next()
	return done
}

// Run runs events while there are any and more returns true. It calls more before each event.
func (w *World) Run(more func() bool) { w.conduct(more, w.take(w.loop)) }

// conduct runs a coroutine, and then those that continue after it. REQUIRES: no event of the world is running.
func (w *World) conduct(more func() bool, c *coroutine) {
	if w.current != nil {
		panic("sim: an event runs its own world")
	}
	w.more, w.over = more, false
	for {
		done := w.run(c)
		switch turn := w.turn; {
		case done:
			w.free(c)
			if w.over && len(w.parked) == 0 {
				return
			}
			c = w.runner()
		case turn != nil: // c has reached the event that resumes the suspended coroutine turn
			w.turn = nil
			w.parked = append(w.parked, c)
			c = turn
		default:
			c.proc.suspend(c)
			c = w.runner()
		}
	}
}

// loop runs events on the coroutine that calls it.
func (w *World) loop() {
	for !w.over && w.more() && len(w.due) > 0 {
		w.step()
	}
	w.over = true
}

// runner returns a coroutine that continues with the events.
func (w *World) runner() *coroutine {
	if n := len(w.parked); n > 0 {
		c := w.parked[n-1]
		w.parked = w.parked[:n-1]
		return c
	}
	return w.take(w.loop)
}

// take returns an idle coroutine with a body to run.
func (w *World) take(body func()) *coroutine {
	var c *coroutine
	if n := len(w.idle); n > 0 {
		c, w.idle = w.idle[n-1], w.idle[:n-1]
	} else {
		c = w.newCoroutine()
	}
	c.body = body
	return c
}

func (w *World) free(c *coroutine) {
	c.body = nil
	w.idle = append(w.idle, c)
}

// Close ends all coroutines of the world and drops its events.
func (w *World) Close() {
	for _, c := range w.idle {
		c.stop()
	}
	for _, c := range w.parked {
		c.stop()
	}
	for i := range w.events {
		if c := w.events[i].suspended; c != nil {
			c.stop()
		}
	}
	w.idle = nil
	w.parked = nil
	w.due = nil
	w.events = nil
	w.vacant = nil
}
