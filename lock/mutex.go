//go:build !wasip1

package lock

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/base/boottime"
	"github.com/locuskv/locus/internal/base/retry"
	"github.com/locuskv/locus/internal/structures/lockqueue"
)

// The default and the bounds of Options.TTL.
const (
	DefaultTTL = 15 * time.Second
	MinTTL     = time.Second
	MaxTTL     = 24 * time.Hour
)

// maxClockOffset is how far the clocks of two nodes may differ. A new leaseholder can expire an entry this much early.
const maxClockOffset = 500 * time.Millisecond

// Options configure a Mutex or an Election. The zero value is the default.
type Options struct {
	// TTL is how long a crashed holder or waiter can delay the others. With less than 10 s, the failure of a node can
	// cost a holder its lock. Default: DefaultTTL.
	TTL time.Duration
}

// Validate checks the options.
func (o Options) Validate() error {
	if o.TTL != 0 && (o.TTL < MinTTL || o.TTL > MaxTTL) {
		return &client.InvalidArgumentError{Reason: fmt.Sprintf("the TTL of a lock must be between %s and %s, not %s", MinTTL, MaxTTL, o.TTL)}
	}
	return nil
}

// Mutex is a handle to a distributed lock. It is safe for concurrent use, and is not reentrant: every call of Lock is
// a separate contender.
//
// Reuse a Mutex, because it keeps its watch between waits. A waiter that cannot reach the cluster for a whole TTL goes
// to the back of the queue.
type Mutex struct {
	ks   *client.Keyspace
	name string
	o    Options
	now  func() time.Duration
	idle atomic.Pointer[listener] // kept from the last wait, so that the next one need not set up a watch
}

// NewMutex returns a handle to the lock with this name, which can be any text. It sends no request.
func NewMutex(ks *client.Keyspace, name string, o Options) *Mutex {
	o.TTL = cmp.Or(o.TTL, DefaultTTL)
	return &Mutex{ks: ks, name: name, o: o, now: boottime.Now}
}

// Lock waits until it has the lock or ctx ends, also while the cluster is unavailable. The lease outlives ctx, and must
// be ended with Unlock. If ctx ends while somebody else is known to hold the lock, the error also matches ErrLocked.
func (m *Mutex) Lock(ctx context.Context) (*Lease, error) { return m.acquire(ctx, lockqueue.Join, nil) }

// TryLock is like Lock, but returns ErrLocked instead of waiting.
func (m *Mutex) TryLock(ctx context.Context) (*Lease, error) {
	return m.acquire(ctx, lockqueue.Try, nil)
}

func (m *Mutex) acquire(ctx context.Context, op lockqueue.Op, value []byte) (*Lease, error) {
	if err := cmp.Or(m.o.Validate(), ctx.Err()); err != nil {
		return nil, err
	}
	l := m.takeListener()
	defer m.keepListener(l)
	w := waiter{m: m, listener: l, join: lockqueue.Request{Op: op, Ticket: l.nextTicket(), TTL: m.o.TTL, Value: value}}
	token, err := w.wait(ctx)
	if err == nil {
		return newLease(m, w.join.Ticket, token, w.renewed), nil
	}
	if w.mayHaveEntry {
		m.abandon(ctx, w.join.Ticket)
	}
	if ctx.Err() != nil && w.sawHolder {
		return nil, fmt.Errorf("%w: %w", ErrLocked, ctx.Err())
	}
	return nil, cmp.Or(ctx.Err(), err)
}

// abandon tries briefly to remove an entry, which otherwise expires.
func (m *Mutex) abandon(ctx context.Context, ticket lockqueue.Ticket) {
	ended, cancel := context.WithCancel(ctx)
	cancel()
	_ = m.leave(ended, ticket)
}

// leaveTimeout is how long the attempt to leave the queue may outlast its context.
const leaveTimeout = time.Second

func (m *Mutex) leave(ctx context.Context, ticket lockqueue.Ticket) error {
	leaving, cancel := retry.Outlast(ctx, leaveTimeout)
	defer cancel()
	_, err := m.call(leaving, lockqueue.Request{Op: lockqueue.Leave, Ticket: ticket})
	return err
}

// validity is how long an entry is certain to exist after the request that renewed it was sent. It allows for clock
// rates that differ by 5%, as the leases of ranges do.
func (m *Mutex) validity() time.Duration { return m.o.TTL - m.o.TTL/20 - maxClockOffset }

func (m *Mutex) renewalInterval() time.Duration { return m.validity() / 3 }

var function = client.NewFunc[lockqueue.Request, lockqueue.Reply](lockqueue.Function)

func (m *Mutex) call(ctx context.Context, r lockqueue.Request) (client.Result[lockqueue.Reply], error) {
	records := m.ks.Keys(lockqueue.QueueKey(m.name), lockqueue.HolderKey(m.name))
	result, err := function.Do(ctx, records, r)
	if errors.As(err, new(*client.AmbiguousError)) && errors.As(err, new(*client.KeyspaceNotFoundError)) {
		result, err = function.Do(ctx, records, r) // the keyspace was replaced meanwhile, and every request can be repeated
	}
	if errors.As(err, new(*client.FunctionNotFoundError)) {
		err = fmt.Errorf("lock: a node runs a release without locks and must be upgraded: %w", err)
	}
	return result, err
}

func (m *Mutex) watch(ctx context.Context, key []byte, opts ...client.WatchOption) (*client.Watcher, error) {
	return m.ks.Watch(ctx, m.ks.Span(key, append(key[:len(key):len(key)], 0)), append(opts, client.NoExpiries())...)
}

// transient reports whether a request may succeed if it is repeated.
func transient(err error) bool {
	return errors.Is(err, context.DeadlineExceeded) || errors.As(err, new(*client.UnavailableError)) ||
		errors.As(err, new(*client.OverloadedError)) || errors.As(err, new(*client.RateLimitError)) ||
		errors.As(err, new(*client.ConflictError)) || errors.As(err, new(*client.DiskFullError)) ||
		errors.As(err, new(*client.AmbiguousError)) && !errors.Is(err, client.ErrClosed)
}

// outdated reports whether a watch has ended because its position is of no use any more. The next request shows whether
// another keyspace has the name.
func outdated(err error) bool {
	return errors.As(err, new(*client.KeyspaceNotFoundError)) || errors.As(err, new(*client.TimestampUnavailableError))
}

// retryPause is the pause after a transient error.
const retryPause = 100 * time.Millisecond
