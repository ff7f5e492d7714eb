package clientcore

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
)

// DefaultMaxOps is the default of Options.MaxOps.
const DefaultMaxOps = 32 << 10

// maxBackgroundOps bounds the requests for changes, and those that renew or release reservations. They don't count against
// Options.MaxOps, because they would leave no room for reads and writes. A node parks about as many.
const maxBackgroundOps = 128 << 10

// Options of a Core. The zero value of every field but Rand is its default.
type Options struct {
	// Session is the base of the ids of this Core's sessions: 16 random bytes that no other Core has. The zero value
	// is drawn from Rand.
	Session SessionID
	// Rand is the source of jitter and of choices. Required.
	Rand *rand.Rand

	// MaxOps and MaxBytes bound the operations that are submitted and not done; Submit refuses what exceeds them.
	// Defaults: 32,768 operations and 128 MiB of keys, values and arguments.
	MaxOps   int
	MaxBytes int
	// RetryMin and RetryMax are the first and the longest delay before a retry. Defaults: 4 ms, 250 ms.
	RetryMin, RetryMax time.Duration
	// AttemptTimeout is how long the core waits for an answer before it sends the request again, to another replica
	// if the first may have failed. Function calls get callPatience times as long. Default: 3 s.
	AttemptTimeout time.Duration
	// ClockAge is how long after a reply the core still derives Locus's time from the clock in that reply. Later,
	// commands wait for a new reply. So the drift of the client's own clock stays below deadlineSlack, the two seconds
	// for which a command may still be evaluated after its deadline. Default: 1 min.
	ClockAge time.Duration
	// Sessions is the number of sessions, at most 256, and Window how many numbers of each may be in use at once.
	// Together they bound the commands in flight. Long commands (longCommand) have as many sessions of their own.
	// Defaults: 256 and 4,096.
	Sessions, Window int

	// Policy and Weight choose stores for requests that more than one store can serve. A nil Weight weighs all
	// stores equally.
	Policy Policy
	Weight func(*locuspb.NodeInfo) int
	// The policy prefers the stores in Zone, and then those in Region. Default: none.
	Region, Zone string
}

func (o *Options) setDefaults() {
	def := func(v *int, d int) {
		if *v <= 0 {
			*v = d
		}
	}
	dur := func(v *time.Duration, d time.Duration) {
		if *v <= 0 {
			*v = d
		}
	}
	def(&o.MaxOps, DefaultMaxOps)
	def(&o.MaxBytes, 128<<20)
	def(&o.Sessions, 256)
	def(&o.Window, 4096)
	dur(&o.RetryMin, 4*time.Millisecond)
	dur(&o.RetryMax, 250*time.Millisecond)
	dur(&o.AttemptTimeout, 3*time.Second)
	dur(&o.ClockAge, time.Minute)
	o.RetryMax = max(o.RetryMax, o.RetryMin)
	o.Sessions = min(o.Sessions, 256)
	if o.Session == (SessionID{}) {
		for i := range o.Session {
			o.Session[i] = byte(o.Rand.Uint32())
		}
	}
}

// Send is a request for a store. The driver reports the connection that it sends the request on with OnLink.
type Send struct {
	Store   ids.StoreID
	Request *locuspb.Request
	op      *op
}

// OnLink records the connection that the request goes out on, for Core.LinkDown. It must be called before the Core is
// used again.
func (s *Send) OnLink(link uint64) { s.op.link = link }

// Effects is what the driver has to do, in the order of the fields.
type Effects struct {
	Sends []Send
	// Overloaded has the tags of the bulk writes that a store has refused for lack of room. The Core retries them.
	Overloaded []any
	Done       []Done
	// Silent has the stores that have not answered a ping in time. The driver may know another path to them.
	Silent []ids.StoreID
	// Routes, if not nil, asks the driver for the routes of a span, at most RoutesLimit of them from its start (0:
	// all). The driver answers with RoutesArrived or RoutesFailed. The core makes no further request for routes
	// before that.
	Routes      *keys.Span
	RoutesLimit uint64
	RoutesLast  uint64 // above 0: so many routes at the end of the span suffice
}

// Stats counts requests since the Core was made.
type Stats struct {
	Requests uint64 // attempts sent
	Retries  uint64 // attempts other than the first of an operation
}

// Core is the routing, retry and session logic of one client.
type Core struct {
	o      Options
	routes routeCache
	stores map[ids.StoreID]*store
	order  []*store // the same stores, in the order in which the core learned of them

	ops    map[OpID]*op
	live   opList
	timers timers
	lastID OpID
	bytes  int
	// backgroundOps counts the background requests among ops, and children those of fresh timestamps.
	backgroundOps, children int

	short, long *sessionPool // for commands with little time left, and for long ones (longCommand)
	parked      []*op        // in phaseRouting, oldest first; may include operations that are done
	queued      []*op        // likewise in phaseQueued
	idle        []*session   // to be released: see releaseIdle
	silent      []*store     // see ping.go

	token   hlc.Timestamp // highest timestamp that an answer has shown
	clock   hlc.Timestamp // the highest clock in any reply of Locus
	clockAt Instant       // when the last reply came
	budget  budget
	stats   Stats

	now          Instant    // time of the event that is being handled
	ranAt        Instant    // time of the last event
	resumedAt    Instant    // when the process went on after it was suspended; 0: never
	asked        *keys.Span // the span whose routes were requested and have not arrived
	nodesAskedAt Instant    // see SlowAnswer
	routesSoonAt Instant    // refresh does nothing before this time
	out          Effects
	candidates   []*store // scratch
}

// New makes a Core.
func New(o Options) *Core {
	o.setDefaults()
	return &Core{
		o:      o,
		stores: make(map[ids.StoreID]*store),
		ops:    make(map[OpID]*op),
		short:  newSessionPool(o.Session, 0, o.Sessions, o.Window),
		long:   newSessionPool(o.Session, 1, o.Sessions, o.Window),
		budget: budget{tokens: budgetMax},
	}
}

// Submit starts an operation. Unless Submit returns an error, the operation ends with a Done that has the returned
// id. The error is *api.OverloadedError when the Core is full, and *api.InvalidArgumentError for an Op that names no
// operation or no key.
func (c *Core) Submit(now Instant, in Op) (OpID, error) {
	o := &op{slot: -1, tmpl: in.Request, deadline: in.Deadline, identity: in.Identity, token: in.Token, tag: in.Tag}
	if in.Traceparent != "" {
		o.trace = &trace{parent: in.Traceparent}
	}
	if !classify(o, &in) {
		return 0, &api.InvalidArgumentError{Reason: "the operation is missing or has no key"}
	}
	if o.background() {
		if c.backgroundOps >= maxBackgroundOps {
			return 0, &api.OverloadedError{What: "the client's list of watched ranges", RetryAfter: c.o.RetryMax}
		}
	} else if len(c.ops)-c.backgroundOps-c.children >= c.o.MaxOps || c.bytes+o.size > c.o.MaxBytes && c.bytes > 0 {
		return 0, &api.OverloadedError{What: "the client's queue", RetryAfter: c.o.RetryMax}
	}
	c.now = now
	c.add(o)
	c.dispatch(o)
	c.settle()
	return o.id, nil
}

// Cancel ends an operation with the given cause; it does nothing if the operation is done. If the cause is that time
// ran out, the error also wraps the last error of the operation.
func (c *Core) Cancel(now Instant, id OpID, cause error) {
	c.now = now
	c.resume()
	late := errors.Is(cause, context.DeadlineExceeded)
	o := c.ops[id]
	putOff := o != nil && late && o.deadline <= now && o.when > now // by resume: its answer may be about to be read
	if o != nil && !putOff {
		if last := c.blocker(o).lastErr; last != nil && late {
			cause = fmt.Errorf("%w; the last error was: %w", cause, last)
		}
		c.end(o, cause)
	}
	c.settle()
}

// TagOf returns Op.Tag of the operation that has sent a request, or nil if the operation is done.
func (c *Core) TagOf(requestID uint64) any {
	id, _ := splitRequestID(requestID)
	if o := c.ops[id]; o != nil {
		return o.tag
	}
	return nil
}

// Close ends all operations with the given cause. The Core still accepts operations, so the driver has to stop
// submitting them.
func (c *Core) Close(now Instant, cause error) {
	c.now = now
	for c.live.first != nil {
		c.end(c.live.first, cause)
	}
}

// Tick handles everything that is due. It may be called at any time, and must be called at the time that Wake
// returns.
func (c *Core) Tick(now Instant) {
	c.now = now
	c.settle()
}

// settle handles everything that is due at c.now. Every event ends with it, so that Wake is always in the future.
func (c *Core) settle() {
	c.resume()
	for o := c.timers.first(); o != nil && o.when <= c.now; o = c.timers.first() {
		switch {
		case o.deadline <= c.now || o.kind == kindRelease:
			c.end(o, deadlineError(c.blocker(o)))
		case o.phase == phaseSent:
			c.waited(o)
		case o.phase == phaseBackoff:
			c.dispatch(o)
		default:
			c.timers.set(o, o.deadline)
		}
	}
	c.gatherQueued()
	c.releaseIdle()
	c.pingSilent()
}

// suspended is how late the earliest timer must be, with no event meanwhile, for the process to count as suspended:
// stopped by a signal, or on a virtual machine that was paused. A client that is only busy is not that late.
const suspended = 5 * time.Second

// answersFirst is how long a process that goes on waits for the answers that came while it was suspended, before it
// handles timers. Operations whose time has passed meanwhile may have ended well.
const answersFirst = time.Second

// resume puts off all timers that are due if the process was suspended.
func (c *Core) resume() {
	last := c.ranAt
	c.ranAt = c.now
	if o := c.timers.first(); o == nil || c.now-max(o.when, last) < suspended {
		return
	}
	c.resumedAt = c.now
	for o := c.timers.first(); o.when <= c.now; o = c.timers.first() {
		c.timers.set(o, c.now+answersFirst)
	}
}

// Wake is the time at which Tick has to be called; false if nothing is due.
func (c *Core) Wake() (Instant, bool) {
	if o := c.timers.first(); o != nil {
		return o.when, true
	}
	return 0, false
}

// Take moves the effects of all events so far into e. The Core reuses the slices that e had.
func (c *Core) Take(e *Effects) {
	clear(e.Sends)
	clear(e.Done)
	old := *e
	*e = c.out
	c.out = Effects{Sends: old.Sends[:0], Done: old.Done[:0]}
}

// Token is the highest timestamp that an answer has shown to this client.
func (c *Core) Token() hlc.Timestamp { return c.token }

// Observe raises the token to a timestamp that the caller has seen outside the Core.
func (c *Core) Observe(ts hlc.Timestamp) { c.token = max(c.token, ts) }

// Clock estimates the cluster's clock, so that the ages of transactions do not depend on the clocks of their clients.
func (c *Core) Clock(now Instant) hlc.Timestamp { return c.clock.Add(now - c.clockAt) }

// Stats returns the counters of the requests that were sent.
func (c *Core) Stats() Stats { return c.stats }

// Live is the number of operations that are not done.
func (c *Core) Live() int { return len(c.ops) }

// NewIdentity makes an identity for a command that is still to be submitted. It returns false while no recent clock
// of Locus is known; any answered operation brings one.
func (c *Core) NewIdentity(now Instant) (Identity, bool) {
	c.now = now
	if !c.clockIsFresh() {
		return Identity{}, false
	}
	id := Identity{FirstAttempt: c.locusClock()}
	for i := range id.Session {
		id.Session[i] = byte(c.o.Rand.Uint32())
	}
	return id, true
}

func (c *Core) add(o *op) {
	c.lastID++
	o.id = c.lastID
	c.ops[o.id] = o
	c.live.add(o)
	c.bytes += o.size
	if o.background() {
		c.backgroundOps++
	}
	c.timers.set(o, o.deadline)
}

// end finishes an operation without an answer. If an attempt of a command may have taken effect, the error is an
// *api.AmbiguousError.
//
// Rule B6: An outcome is ambiguous in only three cases.
// The client reports an ambiguous outcome only if the session has expired, the caller has stopped waiting (its deadline
// has passed, or it has canceled the command or closed the client), or a retry was rejected permanently. It retries all
// other failures internally. A command that had already expired on its only attempt had no effect, so it is sent again
// with a new number and expiry.
//
// Without it: a change of the leader ends a command with an unknown outcome. The caller can only give up, or submit it
// as a new command, which may take effect twice.
//
// Tests: TestExactlyOnceUnderFaults, TestAClientWhoseClockStoodStill and the data-driven tests in internal/protocol/clientcore.
func (c *Core) end(o *op, cause error) {
	if o.kind == kindCommand && o.ambiguous() {
		cause = &api.AmbiguousError{Cause: cause}
	}
	c.finish(o, Done{Err: cause})
}

// finish reports the result of an operation and removes it.
func (c *Core) finish(o *op, d Done) {
	if o.phase == phaseDone {
		return
	}
	c.leaveStore(o)
	o.phase = phaseDone
	delete(c.ops, o.id)
	c.live.remove(o)
	c.timers.remove(o)
	c.bytes -= o.size
	if o.background() {
		c.backgroundOps--
	}
	if o.kind == kindFresh {
		c.dropChildren(o)
	}
	c.dropNumber(o)
	if o.parent != nil {
		c.childDone(o, d)
		return
	}
	switch o.kind { // nobody has submitted these
	case kindPing:
		o.store.pinged = false
		return
	case kindRelease:
		return
	}
	d.ID, d.Tag = o.id, o.tag
	if o.trace != nil {
		d.Retries = o.trace.retries
	}
	c.out.Done = append(c.out.Done, d)
}

// dropNumber records that no caller waits for the result of a command any more, so that its session's floor can rise.
func (c *Core) dropNumber(o *op) {
	s := o.session
	if s == nil {
		return
	}
	o.session = nil
	delete(s.paused, o.number)
	s.lateCopies = s.lateCopies || o.mayHaveApplied || o.attempt > 0 && !o.refused && !o.answered
	if s.answer(o.number) {
		if s.idle() && s.of == 0 {
			s.pool.free = append(s.pool.free, s)
			c.idle = append(c.idle, s)
		}
		c.resumeWaiting(s.pool)
		c.resumePaused(s)
	}
}

// ambiguous says whether some attempt of a command may have taken effect.
func (o *op) ambiguous() bool { return o.mayHaveApplied || o.attempt > 0 && !o.refused }

// leaveStore stops counting the current attempt among its store's outstanding requests.
func (c *Core) leaveStore(o *op) {
	if o.phase == phaseSent {
		o.store.outstanding--
		o.phase = phaseNew
	}
}

// deadlineError is the error of an operation whose deadline has passed. It says what the operation waited for and
// wraps its last error. If some replicas refused the timestamp and others did not answer, it wraps both: a replica
// that did not answer might have served the read.
func deadlineError(o *op) error {
	reason := "no answer yet"
	switch o.phase {
	case phaseRouting:
		reason = "no route to the key's range is known"
	case phaseNumbering:
		reason = "too many commands were waiting"
	case phaseQueued:
		reason = "too many reads of several ranges were waiting for their timestamps"
	}
	if o.lastErr == nil {
		return &api.DeadlineError{Reason: reason}
	}
	if o.refusals.Any() {
		return fmt.Errorf("%w; not all replicas could be asked: %w; of the others: %w",
			&api.DeadlineError{Reason: "the operation timed out"}, o.lastErr, o.refusals.Err())
	}
	return fmt.Errorf("%w; the last error was: %w", &api.DeadlineError{Reason: "the operation timed out"}, o.lastErr)
}
