package sim

import "time"

// Clock is the clock of one machine. Its monotonic reading runs at a rate of its own and is never set. Its wall clock
// adds an offset to that, which can be set.
type Clock struct {
	w   *World
	ppm int64 // by how many parts per million it runs too fast
	// The monotonic reading was base when the world's time was since.
	since, base time.Duration
	offset      time.Duration // of the wall clock from the monotonic reading
	stopped     bool
}

// NewClock makes a clock. It shows the world's time, and its wall clock is ahead by offset.
func (w *World) NewClock(offset time.Duration) *Clock {
	return &Clock{w: w, base: w.now, since: w.now, offset: offset}
}

const million = 1_000_000

// SetRate lets the clock run fast by so many parts per million, or slow if ppm is negative. REQUIRES: ppm > -1,000,000.
func (c *Clock) SetRate(ppm int64) {
	c.base, c.since = c.Monotonic(), c.w.now
	c.ppm = ppm
}

// Stop stops the clock, as a hypervisor does. Real goes by the rate that it has after Start.
func (c *Clock) Stop() { c.base, c.stopped = c.Monotonic(), true }

// Start lets a stopped clock continue from its reading.
func (c *Clock) Start() { c.since, c.stopped = c.w.now, false }

// Monotonic is the monotonic reading, which never goes back.
func (c *Clock) Monotonic() time.Duration {
	if c.stopped {
		return c.base
	}
	d := int64(c.w.now - c.since)
	return c.base + time.Duration(d+d/million*c.ppm+d%million*c.ppm/million)
}

// Wall is the wall clock's reading, as the time since the beginning of the world.
func (c *Clock) Wall() time.Duration { return c.Monotonic() + c.offset }

// Jump sets the wall clock forward by d, or back if d is negative.
func (c *Clock) Jump(d time.Duration) { c.offset += d }

// Error is how far the wall clock is ahead of the world's time.
func (c *Clock) Error() time.Duration { return c.Wall() - c.w.now }

// Discipline sets the wall clock to within bound of the world's time, as a time service does.
func (c *Clock) Discipline(bound time.Duration) {
	e := c.Error()
	c.Jump(min(max(e, -bound), bound) - e)
}

// Real is the shortest duration of the world's time in which the clock advances by at least d.
func (c *Clock) Real(d time.Duration) time.Duration {
	return time.Duration((int64(d)*million + million + c.ppm - 1) / (million + c.ppm))
}
