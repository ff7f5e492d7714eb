package clientcore

import (
	"slices"
	"time"

	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/message"
	"github.com/locuskv/locus/internal/topology"
)

// routesLimit is how many routes one request asks for: enough that a client of a large cluster learns all routes in a
// few requests, and few enough for a small message.
const routesLimit = 512

// refreshEvery is the minimum time between two requests of refresh for routes.
const refreshEvery = 50 * time.Millisecond

// dispatch moves an operation as far as possible: to a store, or into the phase in which it waits for what is
// missing.
func (c *Core) dispatch(o *op) {
	c.leaveStore(o)
	switch o.kind {
	case kindFresh:
		c.gather(o)
		return
	case kindLocate:
		if tiles, ok := c.routes.tile(o.span); ok {
			c.finish(o, Done{Tiles: tiles})
		} else {
			c.park(o)
		}
		return
	case kindPure:
		c.dispatchAnywhere(o)
		return
	}
	r := c.lookup(o)
	if r == nil || o.kind == kindCommand && !c.numbered(o, r.desc.ID) {
		if o.phase != phaseNumbering {
			c.park(o)
		}
		return
	}
	o.stale = o.stale || c.readsOldSnapshot(o)
	s := c.chooseStore(o, r)
	if s == nil {
		c.end(o, o.refusals.Err())
		return
	}
	o.rangeID, o.bounds = r.desc.ID, r.desc.Epoch.Bounds
	o.route = r
	o.covered = r.desc.Span
	o.term = 0
	if r.leaseholder != 0 {
		o.term = r.term
	}
	if o.clipped() {
		o.covered = o.span.Intersect(r.desc.Span)
	}
	c.send(o, s)
}

func (c *Core) lookup(o *op) *route {
	if o.reverse {
		return c.routes.findBefore(o.span.End)
	}
	return c.routes.find(o.key)
}

// numbered gives a command its number and its until. Both stay the same for all attempts: a range that has deleted
// the result at the old until would take a retry with a later one for a new command (rule B1). It returns false when
// the command has to wait: for a clock of Locus or, in phaseNumbering, for a number.
func (c *Core) numbered(o *op, to ids.RangeID) bool {
	if o.identity != nil || o.session != nil {
		return true
	}
	if !c.clockIsFresh() {
		return false
	}
	left := min(o.deadline-c.now+deadlineSlack, sessionWindow)
	if o.brief {
		left = min(left, briefCommand)
	}
	s := c.short
	if left > longCommand {
		s = c.long
	}
	if !s.assign(o, to) {
		o.phase = phaseNumbering
		c.timers.set(o, o.deadline)
		s.waiting = queue(s.waiting, o)
		return false
	}
	o.firstAttempt = max(c.locusClock().Add(left-sessionWindow), 1)
	o.repeated = false
	return true
}

func (c *Core) clockIsFresh() bool { return c.clock != 0 && c.now-c.clockAt <= c.o.ClockAge }

// locusClock estimates what Locus's clock shows at c.now: the clock of the last reply plus the time since.
func (c *Core) locusClock() hlc.Timestamp { return c.Clock(c.now) }

// Future says whether a timestamp, which a node refused because it is ahead of the node's clock, is so far ahead that
// neither a short wait nor another node would help. One that Locus has issued is not: the node's own clock is behind
// then, and its reply may have set back the client's estimate.
func (c *Core) Future(now Instant, ts hlc.Timestamp, maxOffset time.Duration) bool {
	if ts <= c.token {
		return false
	}
	return c.clock != 0 && ts > c.clock.Add(now-c.clockAt+maxOffset+maxClockWait)
}

// maxClockWait is how long an operation waits for the clocks to reach a timestamp that is ahead of them. A timestamp
// that Locus issued can be ahead of a slow node by up to twice the maximum offset, and the client's estimate of the
// clock is late by the time that a reply takes.
const maxClockWait = 5 * time.Second

// resumeWaiting resumes commands that wait for a number, oldest first, as many as there are free numbers. It
// schedules them with timers instead of dispatching them, because it is called while other events are handled.
func (c *Core) resumeWaiting(s *sessionPool) {
	if len(s.waiting) == 0 {
		return
	}
	for free := s.room(); free > 0 && len(s.waiting) > 0; {
		o := s.waiting[0]
		if o.phase == phaseNumbering {
			o.phase = phaseBackoff
			c.timers.set(o, c.now)
			free--
		}
		s.waiting[0] = nil
		s.waiting = s.waiting[1:]
	}
}

// queue appends o to a list. Operations leave such a list by changing their phase and are deleted from it here,
// before the list would have to grow.
func queue(list []*op, o *op) []*op {
	if len(list) == cap(list) {
		list = slices.DeleteFunc(list, func(x *op) bool { return x.phase != o.phase })
	}
	return append(list, o)
}

// park keeps an operation until routes arrive, and asks for them.
func (c *Core) park(o *op) {
	o.phase = phaseRouting
	c.timers.set(o, o.deadline)
	c.parked = queue(c.parked, o)
	c.ask(o)
}

// ask requests the routes that an operation needs, unless another request for routes is in flight.
func (c *Core) ask(o *op) {
	if c.asked != nil {
		return
	}
	span := keys.Span{Start: o.key}
	limit := uint64(routesLimit)
	last := uint64(0)
	switch {
	case o.kind == kindPure:
		span, limit = keys.KeyspaceSpan(0), 1
	case o.kind == kindFresh || o.kind == kindLocate:
		span, limit = o.span, 0
	case o.reverse:
		span = o.span
		limit = 0
		last = routesLimit
	default:
		if id, ok := keys.KeyspaceOf(o.key); ok {
			span.End = keys.KeyspaceSpan(id).End
		}
	}
	c.asked = &span
	c.out.Routes = c.asked
	c.out.RoutesLimit = limit
	c.out.RoutesLast = last
}

// refresh asks for newer routes after a failure that suggests that the cached ones are outdated. It does so at most
// once per refreshEvery.
func (c *Core) refresh(o *op) {
	if c.asked == nil && c.now >= c.routesSoonAt {
		c.routesSoonAt = c.now + refreshEvery
		c.ask(o)
	}
}

// dispatchAnywhere sends a call that touches no key to a store of the policy's choice.
func (c *Core) dispatchAnywhere(o *op) {
	c.candidates = c.candidates[:0]
	for _, s := range c.order {
		if s.listed && s.downUntil <= c.now && (s != o.store || len(c.order) == 1) {
			c.candidates = append(c.candidates, s)
		}
	}
	if len(c.candidates) == 0 {
		for _, s := range c.order {
			if s.listed {
				c.candidates = append(c.candidates, s)
			}
		}
	}
	s := c.balance(o, c.candidates)
	if s == nil {
		c.park(o)
		return
	}
	o.rangeID = 0
	o.bounds = 0
	o.route = nil
	c.send(o, s)
}

// chooseStore is the store for a request to a range. It is the leaseholder, unless that is unknown or its connection
// just failed; then it is one replica after another. Stale reads go to any voter. If replicas have refused the
// read's timestamp, it is one that has not; nil if all have.
func (c *Core) chooseStore(o *op, r *route) *store {
	if o.refusals.Any() {
		return c.chooseLeft(o, r)
	}
	if o.stale && !o.pinned {
		if s := c.balance(o, c.voters(r)); s != nil {
			return s
		}
	}
	if r.leaseholder != 0 {
		if s := c.store(r.leaseholder); s.downUntil <= c.now {
			return s
		}
	}
	n := len(r.desc.Replicas)
	var fallback *store
	for range n {
		replica := r.desc.Replicas[r.rotation%n]
		r.rotation++
		if !staysVoter(replica) {
			continue
		}
		s := c.store(replica.Store)
		if s.downUntil <= c.now && (s != o.store || n == 1) {
			return s
		}
		if fallback == nil || s.downUntil < fallback.downUntil {
			fallback = s
		}
	}
	return fallback
}

// chooseLeft chooses among the replicas that have not refused the timestamp; nil if there is none. It takes those
// whose connection just failed last.
func (c *Core) chooseLeft(o *op, r *route) (s *store) {
	left := o.refusals.Left(r.desc)
	for i := range left {
		x := c.store(left[(int(o.attempt)+i)%len(left)])
		if s == nil || s.downUntil > c.now && x.downUntil < s.downUntil {
			s = x
		}
	}
	return s
}

// staysVoter is false for a learner, which may have no data yet, and for a voter that is being removed (rule L16).
func staysVoter(r topology.Replica) bool {
	return r.Role == topology.Voter || r.Role == topology.VoterIncoming
}

// voters lists the stores of a range's voters, without those that are being removed or whose connection just failed.
//
// Rule L16: Follower reads go to voters.
// A read that any replica may serve goes to a voter that is not being removed. Learners and outgoing voters are tried
// only for a timestamp that another replica has rejected (rule C9).
//
// Without it: a read goes to a learner that has no data yet, or to a replica that is about to be deleted.
//
// Tests: TestL16OnlyVotersAreAsked.
func (c *Core) voters(r *route) []*store {
	c.candidates = c.candidates[:0]
	for _, x := range r.desc.Replicas {
		if s := c.store(x.Store); staysVoter(x) && s.downUntil <= c.now {
			c.candidates = append(c.candidates, s)
		}
	}
	return c.candidates
}

func (c *Core) store(id ids.StoreID) *store {
	s := c.stores[id]
	if s == nil {
		s = &store{id: id, weight: 1}
		c.stores[id] = s
		c.order = append(c.order, s)
	}
	return s
}

// send starts the next attempt.
func (c *Core) send(o *op, s *store) {
	if o.attempt > 0 {
		o.mayHaveApplied = o.mayHaveApplied || !o.refused
		c.stats.Retries++
		o.trace.retried(c.now, o.lastErr)
	}
	c.stats.Requests++
	o.attempt++
	if o.attempt == 0 {
		o.attempt = 2 // the counter overflowed: 0 means "never sent", and 1 that the caller's own message is sent
	}
	o.refused, o.answered = false, false
	o.phase = phaseSent
	o.store = s
	o.link = 0
	s.outstanding++
	o.sentAt = c.now
	c.timers.set(o, min(o.deadline, c.now+c.pingAfter()))
	timeout := o.deadline - c.now
	if o.kind != kindCommand {
		timeout = min(timeout, c.attemptTimeout(o))
	}
	c.out.Sends = append(c.out.Sends, Send{Store: s.id, Request: o.message(max(c.token, o.token), timeout), op: o})
	if o.session != nil {
		o.repeated = true
		o.sentFloor = o.session.floor
		delete(o.session.paused, o.number)
		o.route.addSession(o.session, 1)
	}
}

// maxAttemptTimeout bounds the doubling in attemptTimeout. A partitioned store does not answer at all, and the core
// asks no other replica while it waits for the answer. After 5 s another leaseholder can have taken over: by default that
// takes one to two seconds, and more on a busy machine.
const maxAttemptTimeout = 5 * time.Second

// attemptTimeout is how long an attempt may take. It doubles after each attempt without an answer, up to
// maxAttemptTimeout, so that a cluster that is slow under load does not get the load twice. A function call may run for
// long, and a pure one begins anew in each attempt. So it gets callPatience times as long, and no bound; if its store is
// gone, a ping finds that out (see ping.go). The same holds for a request that may be parked, whose time to wait is added.
func (c *Core) attemptTimeout(o *op) time.Duration {
	d := c.o.AttemptTimeout
	if o.tmpl.GetCall() != nil || o.tmpl.GetProcedure() != nil {
		return callPatience * d << min(o.timeouts, 6)
	}
	queued := time.Duration(o.tmpl.GetGet().GetReserve().GetWaitMs()) * time.Millisecond
	return min(d<<min(o.timeouts, 3), max(d, maxAttemptTimeout)) + message.Wait(o.tmpl) + queued
}

const callPatience = 20

// backOff delays an operation's next attempt.
func (c *Core) backOff(o *op, atLeast time.Duration) {
	c.leaveStore(o)
	o.phase, o.redirect = phaseBackoff, 0
	c.timers.set(o, min(o.deadline, c.now+c.delay(o, atLeast)))
}
