package clientcore

import "github.com/locuskv/locus/internal/keys"

// RangeOf returns the span of a key's range according to the route cache, or false if no route is cached. It is a hint
// for grouping bulk writes. The caller must not modify the span.
func (c *Core) RangeOf(key []byte) (keys.Span, bool) {
	if r := c.routes.find(key); r != nil {
		return r.desc.Span, true
	}
	return keys.Span{}, false
}

// A range refuses the writes of a client whose results exceed its share of the session table (rule B3), and asks for a
// pause. But the range frees those results only when a request tells it of a higher floor, and a paused write keeps the
// floor from rising. So the pause of bulk writes ends early when the floor reaches them. A range that accepts nothing does
// not raise the floor, and gets the whole pause.

// pauseBulk records that a bulk write backs off because of overload.
func (c *Core) pauseBulk(o *op) {
	c.out.Overloaded = append(c.out.Overloaded, o.tag)
	s := o.session
	if s == nil {
		return
	}
	if s.paused == nil {
		s.paused = make(map[uint64]*op)
	}
	s.paused[o.number] = o
	c.resumePaused(s)
}

// resumePaused resumes the lowest numbers if the floor has reached a paused write. It resumes two for each number by which
// the floor has risen, so the retries grow while the range accepts them, and are bounded by its progress.
func (c *Core) resumePaused(s *session) {
	lowest := s.paused[s.floor]
	if lowest == nil {
		return
	}
	risen := s.floor - max(lowest.sentFloor, s.resumedAt)
	s.resumedAt = s.floor
	for n := s.floor; n < min(s.floor+2*risen, s.next); n++ {
		if o := s.paused[n]; o != nil && o.phase == phaseBackoff {
			c.timers.set(o, c.now)
		}
	}
}
