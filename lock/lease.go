//go:build !wasip1

package lock

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/base/retry"
	"github.com/locuskv/locus/internal/structures/lockqueue"
	"github.com/locuskv/locus/txn"
)

// Lease is one acquisition of a lock. It is renewed until Unlock is called or it is lost. It is safe for concurrent use.
type Lease struct {
	m       *Mutex
	ticket  lockqueue.Ticket
	token   Token
	renewed atomic.Int64 // when the last successful renewal was sent, by Mutex.now
	// failure is the error of the last renewal; nil if it has succeeded. It belongs to keepAlive until that has ended.
	failure error
	// doubt asks for a renewal at once, and says why. It holds one reason.
	doubt chan error
	// confirmed has the timestamp of the last successful renewal, until guard takes it.
	confirmed chan client.Timestamp
	ctx       context.Context
	end       context.CancelCauseFunc
	running   sync.WaitGroup
}

func newLease(m *Mutex, ticket lockqueue.Ticket, token Token, renewed time.Duration) *Lease {
	l := &Lease{m: m, ticket: ticket, token: token, doubt: make(chan error, 1), confirmed: make(chan client.Timestamp, 1)}
	l.ctx, l.end = context.WithCancelCause(context.Background())
	l.renewed.Store(int64(renewed))
	l.running.Go(l.keepAlive)
	l.running.Go(l.guard)
	l.running.Go(func() {
		for l.ctx.Err() == nil {
			_ = l.sleep(l.m.validity(), nil)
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
//
// The lock may be lost once 95% of the TTL, less the maximum clock offset, has passed since the last successful renewal
// was sent.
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
	if cause := context.Cause(l.ctx); cause == ErrLost && l.failure != nil {
		return fmt.Errorf("%w, because it could not be renewed: %v", cause, l.failure) // not wrapped: it is not about this call
	} else if errors.Is(cause, ErrLost) {
		return cause
	}
	return err
}

func (l *Lease) keepAlive() {
	for {
		doubt := l.sleep(l.m.renewalInterval(), l.doubt)
		for l.ctx.Err() == nil && !l.renew(doubt) {
			_ = retry.Sleep(l.ctx, retryPause)
		}
		if l.ctx.Err() != nil {
			return
		}
	}
}

// renewalTimeout bounds one attempt to renew a lease.
const renewalTimeout = 10 * time.Second

// renew extends the lease or ends it. It returns false after a transient error. doubt is the reason for an early renewal.
func (l *Lease) renew(doubt error) (decided bool) {
	sent := l.m.now()
	// A call that times out says what it has waited for, unlike one that the end of the lease cancels.
	ctx, cancel := context.WithTimeout(l.ctx, min(max(l.m.validity()-l.age()-retryPause/2, retryPause), renewalTimeout))
	defer cancel()
	result, err := l.m.call(ctx, lockqueue.Request{Op: lockqueue.Renew, Ticket: l.ticket, TTL: l.m.o.TTL})
	if l.ctx.Err() == nil {
		l.failure = err
	}
	switch {
	case transient(err):
		return false
	case err == nil && Token(result.Value.Token) == l.token:
		l.renewed.Store(int64(sent))
		replace(l.confirmed, result.Timestamp)
	case err != nil || doubt != nil:
		l.end(fmt.Errorf("%w: %w", ErrLost, cmp.Or(err, doubt)))
	default:
		l.end(ErrLost)
	}
	return true
}

// errTaken is the reason for a renewal after the record of the holder has changed.
var errTaken = errors.New("its record was deleted or overwritten")

// guard watches the record of the holder, and has the lease renewed at once if the record changes or its keyspace is gone.
// The TTL only protects a lease whose records exist, so a holder has to hear of their deletion before its next renewal.
// Leases that are released within clockInterval need no watch.
func (l *Lease) guard() {
	from := client.Timestamp(l.token)
	for retry.Sleep(l.ctx, clockInterval) == nil {
		if err := l.awaitChange(from); !transient(err) {
			replace(l.doubt, err)
		}
		select {
		case from = <-l.confirmed:
		case <-l.ctx.Done():
		}
	}
}

// awaitChange returns errTaken after the first change of the holder's record, or the error that ends the watch.
func (l *Lease) awaitChange(from client.Timestamp) error {
	w, err := l.m.watch(l.ctx, lockqueue.HolderKey(l.m.name), client.From(from))
	if err != nil {
		return err
	}
	defer w.Close()
	for _, err := range w.Changes() {
		return cmp.Or(err, errTaken)
	}
	return nil
}

// replace puts a value into a channel of capacity 1 that only the caller sends to.
func replace[T any](c chan T, value T) {
	select {
	case <-c:
	default:
	}
	c <- value
}

// clockInterval is how often a lease reads the clock, because Go's timers stop while the machine is suspended.
const clockInterval = 100 * time.Millisecond

// sleep waits until the last renewal has the given age, the lease ends, or a doubt arrives, which it returns.
func (l *Lease) sleep(age time.Duration, doubts <-chan error) error {
	for left := age - l.age(); left > 0 && l.ctx.Err() == nil; left = age - l.age() {
		select {
		case doubt := <-doubts:
			return doubt
		case <-time.After(min(left, clockInterval)):
		case <-l.ctx.Done():
		}
	}
	return nil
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
