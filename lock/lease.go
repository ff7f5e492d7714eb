package lock

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/locuskv/locus/internal/lockqueue"
	"github.com/locuskv/locus/internal/retry"
	"github.com/locuskv/locus/txn"
)

// Lease is one acquisition of a lock. It is renewed until Unlock is called or it is lost. It is safe for concurrent use.
type Lease struct {
	m       *Mutex
	ticket  lockqueue.Ticket
	token   Token
	renewed atomic.Int64 // when the last successful renewal was sent, by Mutex.now
	ctx     context.Context
	end     context.CancelCauseFunc
	running sync.WaitGroup
}

func newLease(m *Mutex, ticket lockqueue.Ticket, token Token, renewed time.Duration) *Lease {
	l := &Lease{m: m, ticket: ticket, token: token}
	l.ctx, l.end = context.WithCancelCause(context.Background())
	l.renewed.Store(int64(renewed))
	l.running.Go(l.keepAlive)
	l.running.Go(func() {
		for l.sleep(l.m.validity()) {
			l.checkClock()
		}
	})
	return l
}

// Token returns the fencing token.
func (l *Lease) Token() Token { return l.token }

// Context returns a context that ends when the lock may be lost, before anyone else can acquire it, or when it is
// released. Its context.Cause is then ErrLost or ErrReleased. Its Err method reads the clock, so it is accurate even
// immediately after the process was suspended.
func (l *Lease) Context() context.Context { return leaseContext{l.ctx, l} }

// Remaining returns for how long the lock is certain to be held, even without another renewal. It is 0 once the lease's
// context has ended.
func (l *Lease) Remaining() time.Duration {
	if l.Context().Err() != nil {
		return 0
	}
	return max(0, l.m.validity()-l.age())
}

// Require calls the function Require with this lease's lock and token.
func (l *Lease) Require(tx txn.Reader) error { return Require(tx, l.m.ks.Name(), l.m.name, l.token) }

// Unlock ends the lease's context and passes the lock to the next waiter. It returns ErrLost if the lock may have been
// lost before. After any error the lock becomes free within its TTL. Calling Unlock again is harmless.
//
// If ctx has ended, as the lease's own context will have, Unlock still tries for a second.
func (l *Lease) Unlock(ctx context.Context) error {
	l.checkClock()
	l.end(ErrReleased)
	err := l.m.leave(ctx, l.ticket)
	l.running.Wait()
	if cause := context.Cause(l.ctx); errors.Is(cause, ErrLost) {
		return cause
	}
	return err
}

func (l *Lease) keepAlive() {
	for l.sleep(l.m.renewalInterval()) {
		sent := l.m.now()
		result, err := l.m.call(l.ctx, lockqueue.Request{Op: lockqueue.Renew, Ticket: l.ticket, TTL: l.m.o.TTL})
		switch {
		case err == nil && Token(result.Value.Token) == l.token:
			l.renewed.Store(int64(sent))
		case err == nil:
			l.end(ErrLost)
		case !transient(err):
			l.end(fmt.Errorf("%w: %w", ErrLost, err))
		default:
			_ = retry.Sleep(l.ctx, retryPause)
		}
	}
}

// clockInterval is how often a lease reads the clock, because Go's timers stop while the machine is suspended.
const clockInterval = 100 * time.Millisecond

// sleep waits until the last renewal has the given age. It returns false if the lease has ended.
func (l *Lease) sleep(age time.Duration) bool {
	for l.ctx.Err() == nil {
		left := age - l.age()
		if left <= 0 {
			return true
		}
		_ = retry.Sleep(l.ctx, min(left, clockInterval))
	}
	return false
}

func (l *Lease) age() time.Duration { return l.m.now() - time.Duration(l.renewed.Load()) }

func (l *Lease) checkClock() {
	if l.age() >= l.m.validity() {
		l.end(ErrLost)
	}
}

// leaseContext checks the clock whenever it is consulted.
type leaseContext struct {
	context.Context
	lease *Lease
}

func (c leaseContext) Done() <-chan struct{} {
	c.lease.checkClock()
	return c.Context.Done()
}

func (c leaseContext) Err() error {
	c.lease.checkClock()
	return c.Context.Err()
}
