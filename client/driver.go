package client

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/clientcore"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/traceparent"
)

// completer receives the result of an operation. complete is called once, on the goroutine that handled the event,
// and must not block.
type completer interface{ complete(clientcore.Done) }

// overloadObserver is a completer that is also told when a store refuses an attempt for lack of room.
type overloadObserver interface{ overloaded() }

// transport sends requests to stores and fetches routes. The driver calls its methods with its lock held, so they
// must not block or call the driver.
type transport interface {
	// enqueue queues a request until the next flush. It returns the id of the connection, or an error if there is
	// none.
	enqueue(store ids.StoreID, req *locuspb.Request) (link uint64, err error)
	// flush lets the connections send what enqueue has queued.
	flush()
	// fetchRoutes returns at once. The result arrives later by driver.routesArrived or driver.routesFailed.
	fetchRoutes(span keys.Span, limit uint64)
}

// driver runs a clientcore.Core: it adds a lock, a clock, a timer and a transport, and carries out the core's
// effects. There is no goroutine per operation. Callers submit on their own goroutine, and the goroutine that
// receives responses wakes the callers.
type driver struct {
	begin     time.Time // origin of clientcore.Instant
	transport transport
	waiters   sync.Pool // of *waiter; not global, because a channel must stay in its testing/synctest bubble

	// mu guards all fields below. It is taken before the transport's locks.
	mu     sync.Mutex
	core   *clientcore.Core
	timer  *time.Timer
	wakeAt clientcore.Instant // when the timer fires; 0: it is stopped
	closed bool
	failed []failedSend // reused by perform
	// idle, if not nil, is closed when the core has no live operation.
	idle chan struct{}

	// A BulkWriter asks these whether it is the only one that writes: writes counts the operations of others that may
	// write, and the BulkWriters that were made. bulk is how many of those have not ended with a successful Close.
	writes atomic.Uint64
	bulk   atomic.Int64

	// releaseTime is the longest time that close waits for the responses to releases. Tests change it.
	releaseTime time.Duration
}

type failedSend struct {
	id  uint64
	err error
}

func newDriver(o clientcore.Options, c transport) *driver {
	// The origin lies in the past, so that no event happens at instant 0.
	d := &driver{begin: time.Now().Add(-time.Millisecond), transport: c, core: clientcore.New(o), releaseTime: clientcore.ReleaseTime}
	d.timer = time.AfterFunc(time.Hour, d.tick)
	d.timer.Stop()
	return d
}

func (d *driver) now() clientcore.Instant { return time.Since(d.begin) }

// future says whether the timestamp that a node refused is too far ahead to wait for it (clientcore.Core.Future).
func (d *driver) future(e *api.ClockOffsetError) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.core.Future(d.now(), e.Remote, e.Max)
}

// clock is clientcore.Core.Clock.
func (d *driver) clock() hlc.Timestamp {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.core.Clock(d.now())
}

// rangeOf is clientcore.Core.RangeOf.
func (d *driver) rangeOf(key []byte) (keys.Span, bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.core.RangeOf(key)
}

var effects = sync.Pool{New: func() any { return new(clientcore.Effects) }}

// event calls f with the core and performs the resulting effects. It calls the completers after it has released the
// lock.
func (d *driver) event(f func(core *clientcore.Core, now clientcore.Instant)) {
	e := effects.Get().(*clientcore.Effects)
	d.mu.Lock()
	f(d.core, d.now())
	d.core.Take(e)
	d.perform(e)
	if d.idle != nil && d.core.Live() == 0 {
		close(d.idle)
		d.idle = nil
	}
	d.mu.Unlock()
	for _, tag := range e.Overloaded {
		if o, ok := tag.(overloadObserver); ok {
			o.overloaded()
		}
	}
	for i := range e.Done {
		if c, ok := e.Done[i].Tag.(completer); ok {
			c.complete(e.Done[i])
		}
	}
	clear(e.Overloaded)
	clear(e.Done)
	effects.Put(e)
}

// perform hands the requests of e to the transport. A request without a connection fails at once, which can have
// further effects. The loop ends because the core tries only one other store before it backs off.
func (d *driver) perform(e *clientcore.Effects) {
	for {
		d.failed = d.failed[:0]
		for i := range e.Sends {
			s := &e.Sends[i]
			link, err := d.transport.enqueue(s.Store, s.Request)
			if err != nil {
				d.failed = append(d.failed, failedSend{s.Request.Id, err})
				continue
			}
			s.OnLink(link)
		}
		if e.Routes != nil && !d.closed {
			d.transport.fetchRoutes(*e.Routes, e.RoutesLimit)
		}
		if len(d.failed) == 0 {
			break
		}
		for _, f := range d.failed {
			d.core.Fail(d.now(), f.id, false, f.err)
		}
		var more clientcore.Effects
		d.core.Take(&more)
		e.Sends, e.Routes, e.RoutesLimit = more.Sends, more.Routes, more.RoutesLimit
		e.Done = append(e.Done, more.Done...)
	}
	d.transport.flush()
	if at, ok := d.core.Wake(); ok && (d.wakeAt == 0 || at < d.wakeAt) && !d.closed {
		d.wakeAt = at
		d.timer.Reset(at - d.now())
	}
}

func (d *driver) tick() {
	d.event(func(core *clientcore.Core, now clientcore.Instant) {
		d.wakeAt = 0
		core.Tick(now)
	})
}

func (d *driver) delivered(m *locuspb.BatchResponse) {
	d.event(func(core *clientcore.Core, now clientcore.Instant) { core.Deliver(now, m) })
}

func (d *driver) routesArrived(m *locuspb.RoutesResponse) {
	d.event(func(core *clientcore.Core, now clientcore.Instant) { core.RoutesArrived(now, m) })
}

func (d *driver) routesFailed(err error) {
	d.event(func(core *clientcore.Core, now clientcore.Instant) { core.RoutesFailed(now, err) })
}

// linkDown reports the end of a connection. unsent are the requests that were still queued in this process.
func (d *driver) linkDown(link uint64, unsent []*locuspb.Request, err error) {
	d.event(func(core *clientcore.Core, now clientcore.Instant) {
		if refusal := authenticationError(err); refusal != nil {
			core.LinkRefused(now, link, refusal)
			return
		}
		for _, r := range unsent {
			core.Fail(now, r.Id, false, err)
		}
		core.LinkDown(now, link, err)
	})
}

// close ends all operations with ErrClosed, and releases the client's sessions on the ranges that it wrote to. It
// waits for the responses, for at most releaseTime, because the caller closes the connections next, which drops
// unsent requests.
func (d *driver) close() {
	idle := make(chan struct{})
	d.event(func(core *clientcore.Core, now clientcore.Instant) {
		d.closed, d.idle = true, idle
		d.timer.Stop()
		core.Close(now, ErrClosed)
		core.Release(now)
	})
	select {
	case <-idle:
	case <-time.After(d.releaseTime):
	}
}

// submitAll submits many operations at once. errs is nil if all were accepted. Otherwise it has one element per
// operation, which is nil if that operation was accepted.
func (d *driver) submitAll(ops []clientcore.Op) (ids []clientcore.OpID, errs []error) {
	ids = make([]clientcore.OpID, len(ops))
	d.event(func(core *clientcore.Core, now clientcore.Instant) {
		for i, op := range ops {
			err := ErrClosed
			if !d.closed {
				op.Deadline += now
				ids[i], err = core.Submit(now, op)
			}
			if err != nil {
				if errs == nil {
					errs = make([]error, len(ops))
				}
				errs[i] = err
			}
		}
	})
	return ids, errs
}

// submit starts an operation. op.Deadline is the time that is left. Unless submit returns an error, op.Tag, a
// completer, receives the result.
func (d *driver) submit(op clientcore.Op) (id clientcore.OpID, err error) {
	d.event(func(core *clientcore.Core, now clientcore.Instant) {
		if d.closed {
			err = ErrClosed
			return
		}
		switch op.Request.GetOp().(type) {
		case *locuspb.Request_Write, *locuspb.Request_Call, *locuspb.Request_Transact, *locuspb.Request_TransactAdds,
			*locuspb.Request_Procedure:
			d.writes.Add(1)
		}
		op.Deadline += now
		id, err = core.Submit(now, op)
	})
	return id, err
}

// cancel ends operations, except for those that have ended.
func (d *driver) cancel(cause error, ids ...clientcore.OpID) {
	d.event(func(core *clientcore.Core, now clientcore.Instant) {
		for _, id := range ids {
			core.Cancel(now, id, cause)
		}
	})
}

// waiter is a completer for one goroutine that waits for the result.
type waiter struct {
	ready chan struct{} // of capacity 1
	done  clientcore.Done
}

func (w *waiter) complete(d clientcore.Done) {
	w.done = d
	w.ready <- struct{}{}
}

// newWaiter returns a waiter, which the caller gives back to d.waiters.
func (d *driver) newWaiter() *waiter {
	if w, ok := d.waiters.Get().(*waiter); ok {
		return w
	}
	return &waiter{ready: make(chan struct{}, 1)}
}

// do submits an operation and waits for its result.
func (d *driver) do(ctx context.Context, op clientcore.Op) clientcore.Done {
	if err := ctx.Err(); err != nil {
		return clientcore.Done{Err: err}
	}
	w := d.newWaiter()
	op.Tag, op.Traceparent = w, traceparent.From(ctx)
	id, err := d.submit(op)
	if err != nil {
		d.waiters.Put(w)
		return clientcore.Done{Err: err}
	}
	return d.await(ctx, id, w)
}

// await waits for the result of a submitted operation. If the context ends first, await cancels the operation, which
// then ends with a result too.
func (d *driver) await(ctx context.Context, id clientcore.OpID, w *waiter) clientcore.Done {
	select {
	case <-w.ready:
	case <-ctx.Done():
		d.cancel(contextError(ctx), id)
		<-w.ready
	}
	done := w.done
	w.done = clientcore.Done{}
	d.waiters.Put(w)
	for _, r := range done.Retries {
		traceRetry(ctx, d.begin.Add(r.At), r.Reason)
	}
	return done
}

// unlimited is the maximum time of an operation. Callers may pass the greatest duration to have no limit, but the sum
// of that and the present instant would overflow.
const unlimited = 100 * 365 * 24 * time.Hour

// budget is the time that an operation has left: until the context's deadline, or def if it has none.
func budget(ctx context.Context, def time.Duration) time.Duration {
	if at, ok := ctx.Deadline(); ok {
		def = time.Until(at)
	}
	return min(def, unlimited)
}

type tokenKey struct{}

// Token is a timestamp at or above everything that a DB has read or written. A service passes it on with a message,
// so that the receiver, which uses another DB, reads nothing older. See DB.Token and WithToken.
type Token uint64

// WithToken returns a context for operations that have to come after everything that the DB that issued the token had
// seen. Reads with Eventual ignore it.
func WithToken(ctx context.Context, t Token) context.Context {
	return context.WithValue(ctx, tokenKey{}, t)
}

func tokenOf(ctx context.Context) hlc.Timestamp {
	t, _ := ctx.Value(tokenKey{}).(Token)
	return hlc.Timestamp(t)
}

// errNoResponse means that clientcore has a bug.
var errNoResponse = &api.InternalError{Reason: "an operation ended without an answer"}

// contextError is the error of a context that has ended, with its cause if one was given.
func contextError(ctx context.Context) error {
	err, cause := ctx.Err(), context.Cause(ctx)
	if err == nil || errors.Is(cause, err) {
		return cause
	}
	return fmt.Errorf("%w: %w", err, cause)
}
