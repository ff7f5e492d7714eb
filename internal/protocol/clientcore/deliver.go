package clientcore

import (
	"errors"
	"slices"
	"time"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/ids"
)

// maxRedirects is how many times in a row an operation follows a redirect without a delay. Two stores that redirect
// to each other would otherwise keep it in a loop.
const maxRedirects = 3

// maxMisses is how many consecutive routing errors without a better route an operation accepts before it evicts the
// route from the cache. Such a route is wrong in a way that a newer epoch will not correct.
const maxMisses = 3

// A store whose connection failed is chosen last for a time between downMin and downMax, which doubles with each
// consecutive failure.
const (
	downMin = 50 * time.Millisecond
	downMax = time.Second
)

// Deliver handles a frame of responses.
func (c *Core) Deliver(now Instant, m *locuspb.BatchResponse) {
	c.now = now
	c.observeClock(m.GetClock())
	for _, r := range m.GetResponses() {
		if r != nil {
			c.handleResponse(r)
		}
	}
	c.settle()
}

// Fail reports that a request will get no answer. sent: the request may have reached the store.
func (c *Core) Fail(now Instant, requestID uint64, sent bool, err error) {
	c.now = now
	id, attempt := splitRequestID(requestID)
	if o := c.ops[id]; o != nil && o.phase == phaseSent && o.attempt == attempt {
		c.linkFailed(o, sent, err)
	}
	c.settle()
}

// LinkDown reports that a connection ended (Send.OnLink): the requests that were sent on it will get no answer.
func (c *Core) LinkDown(now Instant, link uint64, err error) {
	c.now = now
	for o := c.live.first; o != nil; {
		next := o.next
		if o.phase == phaseSent && o.link == link {
			c.linkFailed(o, true, err)
		}
		o = next
	}
	c.settle()
}

// LinkRefused reports that a node has refused a connection before it read any request, for a reason that other nodes
// would give too. The operations that were sent on it end with err.
func (c *Core) LinkRefused(now Instant, link uint64, err error) {
	c.now = now
	var refused []*op // ending an operation can end others
	for o := c.live.first; o != nil; o = o.next {
		if o.phase == phaseSent && o.link == link {
			refused = append(refused, o)
		}
	}
	for _, o := range refused {
		o.refused = true
		c.end(o, err)
	}
	c.settle()
}

// RoutesArrived answers Effects.Routes. The driver may also call it with routes that were not asked for.
func (c *Core) RoutesArrived(now Instant, m *locuspb.RoutesResponse) {
	c.now = now
	c.observeClock(m.GetClock())
	if len(m.GetNodes()) > 0 {
		for _, s := range c.order {
			s.listed = false
		}
	}
	for _, n := range m.GetNodes() {
		if n.GetStoreId() == 0 {
			continue
		}
		s := c.store(ids.StoreID(n.StoreId))
		s.listed = n.GetState() == "up" || n.GetState() == "suspect" || n.GetState() == ""
		s.inRegion = c.o.Region != "" && n.Region == c.o.Region
		s.near = c.o.Zone != "" && n.Zone == c.o.Zone && (s.inRegion || c.o.Region == "" || n.Region == "")
		if n.GetSlow() != "" {
			s.restUntil = now + AvoidSlowFor
		}
		if c.o.Weight != nil {
			s.weight = max(c.o.Weight(n), 1)
		}
	}
	c.learn(m.GetRoutes())
	c.unpark(nil)
	c.settle()
}

// RoutesFailed answers Effects.Routes when no node returned routes.
func (c *Core) RoutesFailed(now Instant, err error) {
	c.now = now
	c.unpark(err)
	c.settle()
}

// observeClock takes over the clock in a reply. A reply that lay in the socket while the process was suspended has an old
// one, by which the next commands would have expired before they are sent.
func (c *Core) observeClock(clock uint64) {
	const delay = time.Second // more than a reply takes
	c.resume()
	old := c.resumedAt != 0 && c.now < c.resumedAt+answersFirst && hlc.Timestamp(clock).Add(delay) < c.locusClock()
	if clock != 0 && !old {
		c.clock, c.clockAt = max(c.clock, hlc.Timestamp(clock)), c.now
	}
}

// learn merges routes into the cache, and retries the operations in backoff that have a better route now.
func (c *Core) learn(routes []*locuspb.Route) {
	better := false
	for _, m := range routes {
		if r, err := api.RouteFromProto(m); err == nil {
			better = c.routes.merge(r) || better
		}
	}
	if !better {
		return
	}
	for o := c.live.first; o != nil; o = o.next {
		if o.phase != phaseBackoff || o.route == nil || o.fixedDelay {
			continue
		}
		r := c.lookup(o)
		if r != nil && (r.desc.ID != o.rangeID || r.desc.Epoch.Bounds != o.bounds || r.term > o.term) {
			c.timers.set(o, c.now)
		}
	}
}

// unpark resumes the operations that waited for routes. An operation whose routes were asked for and did not arrive
// backs off before the core asks again. An operation whose routes were not asked for yet is parked again, which asks
// for them.
func (c *Core) unpark(err error) {
	asked, parked := c.asked, c.parked
	c.asked, c.parked = nil, nil
	arrived := err == nil
	if arrived {
		err = errors.New("no node knows a route to the key's range")
	}
	for _, o := range parked {
		switch {
		case o.phase != phaseRouting:
		case !c.mustPark(o):
			c.dispatch(o)
		case errors.Is(err, api.ErrPermission):
			c.end(o, err)
		case asked == nil || asked.Contains(o.key) || o.kind == kindPure:
			if arrived && asked != nil && o.backoffs >= maxMisses {
				// A cached route may keep the new ones out, such as one from before the user's grants changed.
				c.routes.evictKeyspaces(*asked)
			}
			o.lastErr = err
			c.backOff(o, 0)
		default:
			c.park(o)
		}
	}
}

// mustPark says whether dispatch would park an operation.
func (c *Core) mustPark(o *op) bool {
	switch o.kind {
	case kindPure:
		return !slices.ContainsFunc(c.order, func(s *store) bool { return s.listed })
	case kindFresh, kindLocate:
		_, ok := c.routes.tile(o.span)
		return !ok
	}
	named := o.kind != kindCommand || o.identity != nil || o.session != nil
	return c.lookup(o) == nil || !named && !c.clockIsFresh()
}

// handleResponse handles one response. For a command, the response to an earlier attempt counts like one to the last,
// because all attempts are one command. For a read only the last attempt counts: an earlier one may have covered
// another part of the span.
func (c *Core) handleResponse(m *locuspb.Response) {
	id, attempt := splitRequestID(m.Id)
	o := c.ops[id]
	if o == nil || o.attempt == 0 {
		return
	}
	if attempt == o.attempt || o.kind == kindPing { // all attempts of a ping go to one store
		c.heard(o.store)
	}
	if o.kind == kindRelease || o.kind == kindPing {
		c.finish(o, Done{})
		return
	}
	current := attempt == o.attempt && o.phase == phaseSent
	switch {
	case m.Error != nil:
		if attempt == o.attempt {
			c.handleError(o, m.Error, current)
		}
	case !current && o.kind != kindCommand:
	case !matches(o, m):
		o.lastErr = &api.InternalError{Reason: "a node answered with an unexpected kind of result"}
		c.end(o, o.lastErr)
	default:
		if current {
			c.confirm(o)
		}
		o.answered = attempt == o.attempt
		c.budget.success()
		c.token = max(c.token, shown(m))
		c.finish(o, Done{Response: m, Covered: o.covered, Range: o.rangeID, Store: o.store.id})
	}
}

// confirm records that the current attempt's store serves the range.
func (c *Core) confirm(o *op) {
	o.store.failures, o.store.downUntil = 0, 0
	if o.stale && !o.pinned && o.tmpl.GetGet() != nil {
		o.store.latency.measure(o.sentAt, c.now)
	}
	if (o.stale || o.kind == kindPure) && c.now-o.sentAt > SlowAnswer && c.now-c.nodesAskedAt > AskNodesEvery {
		c.nodesAskedAt = c.now
		c.refresh(o)
	}
	if r := o.route; r != nil && r.leaseholder == 0 && !o.stale && !o.refusals.Any() {
		r.leaseholder = o.store.id
	}
}

// shown is the highest timestamp that a response shows to the client. That of a proposed record might never enter a
// log (rule T30).
func shown(m *locuspb.Response) hlc.Timestamp {
	if len(m.GetGet().GetDigest()) > 0 {
		return 0
	}
	return hlc.Timestamp(max(m.Timestamp, m.GetGet().GetTimestamp(), m.GetScan().GetReadTimestamp()))
}

// matches says whether a response has the result type that belongs to the request.
func matches(o *op, m *locuspb.Response) bool {
	switch o.tmpl.Op.(type) {
	case *locuspb.Request_Get:
		return m.GetGet() != nil
	case *locuspb.Request_Scan:
		return m.GetScan() != nil
	case *locuspb.Request_Write:
		return m.GetWrite() != nil
	case *locuspb.Request_Reservation:
		return m.GetReservation() != nil
	case *locuspb.Request_Call, *locuspb.Request_Procedure:
		return m.GetCall() != nil
	case *locuspb.Request_Transact, *locuspb.Request_TransactAdds, *locuspb.Request_TransactSends:
		return m.GetWrite() != nil || m.GetCall() != nil
	case *locuspb.Request_Task:
		return m.GetTask() != nil
	case *locuspb.Request_ClockAt:
		return m.GetClockAt() != nil
	case *locuspb.Request_Changes:
		return m.GetChanges() != nil
	}
	return false
}

// handleError handles an error response to the last attempt. current: the operation still waits for this attempt.
func (c *Core) handleError(o *op, m *locuspb.Error, current bool) {
	switch code := api.Code(m.Code); code {
	case api.CodeNotLeaseholder, api.CodeEpochMismatch, api.CodeRangeNotFound:
		if current {
			c.misrouted(o, m)
		}
	case api.CodeOverloaded, api.CodeUnavailable:
		// These codes guarantee that the attempt did nothing.
		if current {
			o.refused = true
			after := time.Duration(m.RetryAfterMs) * time.Millisecond
			if m.User != "" && after > o.deadline-c.now { // a rate limit, which knows when there will be room
				c.end(o, api.FromProto(m))
				return
			}
			o.store.restUntil = max(o.store.restUntil, c.now+min(after, maxOverloadDelay))
			if code == api.CodeOverloaded && after >= noRoomDelay && o.session != nil && o.session.pool == c.long && !o.mayHaveApplied {
				c.dropNumber(o)
				o.brief, after = true, 0 // there may be room for it at once
			}
			c.retryLater(o, m, min(after, maxOverloadDelay))
			if code == api.CodeOverloaded && o.tmpl.Bulk {
				c.pauseBulk(o)
			}
		}
	case api.CodeRetry, api.CodeDeadline, api.CodeAmbiguous, api.CodeNotDriver:
		if current {
			c.retryLater(o, m, 0)
		}
	case api.CodeClockOffset:
		switch {
		case !current:
		case c.Future(c.now, hlc.Timestamp(m.Timestamp), time.Duration(m.Limit)):
			c.reject(o, m)
		default:
			c.retryLater(o, m, 0)
		}
	case api.CodeDiskFull:
		// Free space may take hours to appear, so the operation fails at once. But if an earlier attempt may have taken
		// effect, it is retried: it returns the result of that attempt once the store takes writes again.
		o.refused = true
		if !o.ambiguous() {
			c.end(o, api.FromProto(m))
		} else if current {
			c.retryLater(o, m, 0)
		}
	case api.CodeTimestampUnavailable:
		c.tooOld(o, m, current)
	case api.CodeSessionExpired:
		switch {
		case o.session != nil && !o.mayHaveApplied:
			c.renumber(o, current)
		case o.session != nil && o.tmpl.Idempotency != nil: // the key outlasts the session, so the caller can repeat it
			c.end(o, api.FromProto(m))
		default:
			c.finish(o, Done{Err: api.FromProto(m)})
		}
	case api.CodeConditionFailed, api.CodeConflict, api.CodeFunction, api.CodeFuelExhausted, api.CodeNotOneGroup, api.CodeResultNotKept,
		api.CodeKeyReused:
		// The sequencer gives these answers after it has looked up the command's number, so they are the outcome of the
		// command, whichever attempt they answer.
		o.answered = true
		c.token = max(c.token, hlc.Timestamp(m.Timestamp))
		c.finish(o, Done{Err: api.FromProto(m)})
	case api.CodeInvalidArgument, api.CodeNotFound, api.CodePermission, api.CodeSpanUnavailable, api.CodeLimit,
		api.CodeFunctionNotFound, api.CodeKeyspaceNotFound, api.CodeClusterMismatch, api.CodeKeyExpired:
		c.reject(o, m)
	default:
		// After an internal error, or a code of a newer release, the attempt may have taken effect.
		c.end(o, api.FromProto(m))
	}
}

// tooOld handles a replica's refusal of a timestamp that it can't serve. If another replica may have a longer history
// (Elsewhere), the read goes there. A stale read goes to the leaseholder, which reads at a newer timestamp.
func (c *Core) tooOld(o *op, m *locuspb.Error, current bool) {
	var e *api.TimestampUnavailableError
	errors.As(api.FromProto(m), &e)
	switch {
	case !current:
	case e.Elsewhere:
		o.refusals.Add(o.store.id, e)
		c.dispatch(o)
	case o.stale && !o.pinned:
		o.pinned = true
		c.dispatch(o)
	default:
		o.refusals.Add(o.store.id, e)
		c.end(o, o.refusals.Err())
	}
}

// reject ends an operation whose last attempt was refused before it was evaluated. An earlier attempt of a command
// may still have taken effect.
func (c *Core) reject(o *op, m *locuspb.Error) {
	o.refused = true
	err := api.FromProto(m)
	what := o.feature()
	if unknown, ok := err.(*api.InvalidArgumentError); ok && unknown.Reason == api.NoOperation && what != "" {
		err = &api.UnavailableError{Reason: "the node of store " + o.store.id.String() + " runs an earlier release, which does not support " + what}
		if o.route != nil { // it may not even lead the range, and does not say who does
			o.route.clearLeaseholder(o.store.id)
		}
		c.refresh(o)
	}
	c.end(o, err)
}

// feature names what a node lacks if it does not know the operation. It is empty if the caller handles the refusal.
func (o *op) feature() string {
	if o.tmpl.GetIdempotency() != nil {
		return "idempotency keys"
	}
	switch o.tmpl.GetOp().(type) {
	case *locuspb.Request_Changes:
		return "change feeds"
	case *locuspb.Request_Transact:
		return "transactions"
	case *locuspb.Request_TransactSends:
		return "messages in transactions"
	case *locuspb.Request_Procedure:
		return "procedures"
	}
	return ""
}

// maxOverloadDelay is the longest time that a command waits before the next attempt after it was refused because of
// overload. The server may ask for a longer wait, until the time at which it knows that there will be room, but other
// clients may free some earlier. It also bounds how long a store rests (rule L18).
const maxOverloadDelay = time.Second

// noRoomDelay tells a range without room for a long command from one that has much to do. The latter asks for a pause of
// some milliseconds, the former for one until the first result expires, and for at least this time.
const noRoomDelay = time.Second

// renumber gives a command a new number after it was refused as expired. It is called only if no attempt can have
// taken effect. This happens if the client's clock stood still, as a sleeping laptop's does, or if the cluster's
// clocks were set forward. The new until is computed from the clock that came with the response.
func (c *Core) renumber(o *op, current bool) {
	o.refused = true
	c.dropNumber(o)
	if current {
		o.lastErr = &api.UnavailableError{Reason: "the command's deadline had passed when it arrived, by the cluster's clock"}
		o.fixedDelay = false
		c.backOff(o, 0)
	}
}

// retryLater schedules another attempt after an error.
func (c *Core) retryLater(o *op, m *locuspb.Error, atLeast time.Duration) {
	o.lastErr = api.FromProto(m)
	o.fixedDelay = atLeast > 0
	c.backOff(o, atLeast)
}

// misrouted handles a routing error. If the error or the cache names a better route, it sends the request there at
// once, otherwise it backs off.
func (c *Core) misrouted(o *op, m *locuspb.Error) {
	// The command was not evaluated, or it wrote nothing and the leader lost its leadership before the answer (rule
	// A3).
	o.refused = true
	o.lastErr = api.FromProto(m)
	o.pinned = true
	lost := api.Code(m.Code) == api.CodeRangeNotFound
	if r := c.lookup(o); r != nil && r.desc.ID == o.rangeID && api.Code(m.Code) != api.CodeEpochMismatch {
		r.clearLeaseholder(o.store.id)
		if l := ids.StoreID(m.LeaseholderStore); l != o.store.id {
			r.learn(l, r.term)
		}
	}
	c.learn(m.Routes)
	r := c.lookup(o)
	if r == nil {
		c.dispatch(o)
		return
	}
	if l := r.leaseholder; l != 0 && l != o.store.id && c.store(l).downUntil > c.now {
		o.lastErr = c.store(l).lastErr // more useful than the other replicas' redirects to this store
	}
	moved := r.desc.ID != o.rangeID || r.desc.Epoch.Bounds != o.bounds
	elsewhere := r.leaseholder != 0 && r.leaseholder != o.store.id && c.store(r.leaseholder).downUntil <= c.now
	if (moved || elsewhere) && o.redirect < maxRedirects && c.budget.take(c.now) {
		o.redirect++
		o.misses = 0
		c.dispatch(o)
		return
	}
	if !moved && api.Code(m.Code) != api.CodeNotLeaseholder {
		o.misses++
		if o.misses >= maxMisses {
			o.misses = 0
			c.routes.evict(r)
		}
	}
	if lost || !elsewhere {
		c.refresh(o)
	}
	o.fixedDelay = false
	c.backOff(o, 0)
}

// linkFailed handles the failure of the current attempt's connection. It tries one other replica at once before it
// backs off.
func (c *Core) linkFailed(o *op, sent bool, err error) {
	s := o.store
	o.lastErr = &api.UnavailableError{Reason: "store " + s.id.String() + ": " + err.Error()}
	o.refused = !sent
	s.lastErr = o.lastErr
	if s.downUntil == never {
		c.notSilent(s)
	}
	if s.downUntil <= c.now {
		s.failures++
		s.downUntil = c.now + min(downMin<<min(s.failures-1, 10), downMax)
	}
	if o.kind == kindRelease || o.kind == kindPing {
		c.finish(o, Done{})
		if o.kind == kindPing {
			c.leave(s)
		}
		return
	}
	c.refresh(o)
	if o.redirect == 0 && c.budget.take(c.now) {
		o.redirect++
		c.dispatch(o)
		return
	}
	o.fixedDelay = false
	c.backOff(o, 0)
}

// attemptTimedOut gives up the current attempt and sends the request again, to another replica if possible: the store
// may be slow, partitioned from its followers, or down.
func (c *Core) attemptTimedOut(o *op) {
	o.timeouts = min(o.timeouts, 250) + 1
	c.sendElsewhere(o)
}

// sendElsewhere sends an operation again whose store has not answered, to another replica if possible.
func (c *Core) sendElsewhere(o *op) {
	o.lastErr = &api.UnavailableError{
		Reason: "no answer from store " + o.store.id.String() + " within " + (c.now - o.sentAt).String(),
	}
	if o.route != nil {
		o.route.clearLeaseholder(o.store.id)
	}
	c.refresh(o)
	c.dispatch(o)
}
