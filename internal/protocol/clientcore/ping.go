package clientcore

import (
	"math"
	"slices"
	"time"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
)

// A client can't tell a slow operation from a store that is gone: a paused process, or a host without power, closes no
// connection. So once a store has answered nothing for pingAfter, the core sends it a ping. A store that does not answer
// within silentAfter more is silent:
//
//   - all its unanswered operations are sent again, to other replicas if possible, and
//   - it is chosen last until it answers a request.
//
// Without the second part, a client that writes to many ranges would wait anew at each range that the store led.

// pingAfter is how long a store may answer nothing, while an operation waits for it, before it gets a ping.
func (c *Core) pingAfter() time.Duration { return c.o.AttemptTimeout / 3 }

// silentAfter is how long after a ping a store that has not answered is taken for silent. A silent store is chosen last
// even if it could serve, so this is not shorter than the time that a busy machine may take.
func (c *Core) silentAfter() time.Duration { return c.o.AttemptTimeout - c.pingAfter() }

// QuietAfter is how long a driver may keep sending on a connection that answers nothing (rule L31). It is longer than
// pingAfter, so a ping tests the connection in use. It is shorter than an attempt, so a repeated ping or request takes a
// new connection.
func (c *Core) QuietAfter() time.Duration { return c.o.AttemptTimeout / 2 }

// pingLife is the least time that a ping is waited for before another is sent. It may have been lost.
const pingLife = 10 * time.Second

// never is a time that does not come.
const never Instant = math.MaxInt64

// ping sends a store a request that it answers at once, whatever it has to do: a release of no sessions. Even a refusal
// is an answer.
func (c *Core) ping(s *store) {
	s.pinged = true
	o := &op{
		slot: -1, kind: kindPing, deadline: c.now + max(pingLife, 2*c.o.AttemptTimeout),
		tmpl: &locuspb.Request{Op: &locuspb.Request_ReleaseSessions{ReleaseSessions: &locuspb.ReleaseSessionsRequest{}}},
	}
	c.add(o)
	c.send(o, s)
	c.timers.set(o, c.now+c.silentAfter())
}

// pingSilent pings the silent stores that have no ping on its way, if there are operations that could use them.
func (c *Core) pingSilent() {
	o := c.live.first
	for o != nil && o.kind == kindPing {
		o = o.next
	}
	if o == nil {
		return
	}
	for _, s := range c.silent {
		if !s.pinged {
			c.ping(s)
		}
	}
}

// waited is called when the timer of an unanswered attempt fires.
func (c *Core) waited(o *op) {
	s, end := o.store, o.sentAt+c.attemptTimeout(o)
	switch {
	case o.kind == kindPing:
		if at := s.heardAt + c.o.AttemptTimeout; s.heardAt > o.sentAt && at > c.now { // others were answered meanwhile
			c.timers.set(o, min(o.deadline, at))
			return
		}
		c.fellSilent(s)
		c.leaveStore(o)
		c.send(o, s) // perhaps only its connection is silent, and the driver takes another (rule L31)
		c.timers.set(o, o.deadline)
		return
	case end <= c.now:
		c.attemptTimedOut(o)
		return
	case !s.pinged && max(o.sentAt, s.heardAt)+c.pingAfter() <= c.now:
		c.ping(s)
	}
	c.timers.set(o, min(o.deadline, end, c.now+c.pingAfter()))
}

// fellSilent records that a store has not answered a ping in time.
func (c *Core) fellSilent(s *store) {
	if s.downUntil != never {
		s.downUntil = never
		s.lastErr = &api.UnavailableError{Reason: "store " + s.id.String() + " is unresponsive"}
		c.silent = append(c.silent, s)
	}
	c.out.Silent = append(c.out.Silent, s.id)
	c.leave(s)
}

// leave sends the operations that wait for a store again, to other stores if possible.
func (c *Core) leave(s *store) {
	for o := c.live.first; o != nil; {
		next := o.next
		if o.phase == phaseSent && o.store == s && o.kind != kindPing && o.kind != kindRelease {
			c.sendElsewhere(o)
		}
		o = next
	}
}

// heard records that a store has answered.
func (c *Core) heard(s *store) {
	s.heardAt = c.now
	if s.downUntil == never {
		c.notSilent(s)
	}
}

// notSilent takes a store from the silent ones: it has answered, or its connection has ended.
func (c *Core) notSilent(s *store) {
	s.downUntil = 0
	c.silent = slices.DeleteFunc(c.silent, func(x *store) bool { return x == s })
}
