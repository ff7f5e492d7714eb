//go:build !wasip1

package lock

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/protocol/idempotency"
	"github.com/locuskv/locus/internal/structures/lockqueue"
)

// Grant is an acquisition that nothing renews automatically. Its token is all that Renew and Release need, so another
// process can call them.
type Grant struct {
	Token Token
	// The lock is certain to be held until Waited + ValidFor after the call began.
	Waited, ValidFor time.Duration
}

// MarshalJSON returns the form of the command line and the HTTP API, whose durations are rounded down to milliseconds.
func (g Grant) MarshalJSON() ([]byte, error) {
	return fmt.Appendf(nil, `{"token":"%s","waited_ms":%d,"valid_for_ms":%d}`, g.Token, g.Waited.Milliseconds(), g.ValidFor.Milliseconds()), nil
}

// Acquire waits up to d for the lock, and then returns ErrLocked. Unlike Lock, it does not wait through errors. Lists show
// the value, which can say who holds the lock.
//
// All calls with one client.WithIdempotencyKey are the same contender, which keeps its place for a few seconds between
// them. Once it has given up or lost the lock, they return ErrLocked.
func (m *Mutex) Acquire(ctx context.Context, d time.Duration, value []byte) (Grant, error) {
	if err := cmp.Or(m.o.Validate(), checkValue(value), ctx.Err()); err != nil {
		return Grant{}, err
	}
	ctx = idempotency.ForRequest(ctx, []byte("acquire"), value)
	began := m.now()
	l := newListener()
	keyed := idempotency.From(ctx) != nil
	defer func() {
		if l.ended != nil {
			l.stop()
		}
	}()
	r := lockqueue.Request{Op: lockqueue.Try, Ticket: l.nextTicket(), TTL: m.o.TTL, Value: value}
	if d > 0 { // a waiter that is abandoned must not get the lock for a long TTL
		r.Op, r.TTL = lockqueue.Join, min(r.TTL, DefaultTTL)
	}
	for {
		sent, last := m.now()-began, r
		result, err := m.call(ctx, r)
		reply, left := result.Value, d-(m.now()-began)
		r.Op, r.Value = lockqueue.Renew, nil
		switch {
		case err != nil:
		case !reply.Found:
			return Grant{}, ErrLocked
		case idempotency.From(ctx) != nil: // the reply may be that to an earlier attempt, so only its ticket counts
			ctx = idempotency.Without(ctx)
			r.Ticket = reply.Ticket
			l.ticket = reply.Ticket
		case reply.Token != 0 && last.TTL == m.o.TTL && last.Op != lockqueue.Withdraw:
			return Grant{Token(reply.Token), sent - sent/20, m.validity()}, nil
		case reply.Token != 0:
			r.TTL = m.o.TTL
		case left <= 0 && keyed: // another attempt may have returned the lock meanwhile, so this one must not release it
			r.Op = lockqueue.Withdraw
		case left <= 0:
			err = ErrLocked
		default: // the watch only ends the pause, so that the hold always begins with a renewal
			l.start(m, result.Timestamp-1)
			_, err = l.await(ctx, r.Ticket, min(left, reply.Wait, untilMultiple(result.Timestamp, r.TTL/3)))
		}
		if err != nil && !keyed {
			m.abandon(ctx, r.Ticket)
		}
		if err != nil {
			return Grant{}, cmp.Or(ctx.Err(), err)
		}
	}
}

// Cancel undoes the Acquire with the same client.WithIdempotencyKey and value, for a caller that will not repeat it. The
// contender leaves the queue or releases the lock, and an attempt that arrives later returns ErrLocked.
func (m *Mutex) Cancel(ctx context.Context, value []byte) error {
	if idempotency.From(ctx) == nil {
		return &client.InvalidArgumentError{Reason: "only an acquisition with an idempotency key can be canceled"}
	}
	// The first request under the key decides the ticket of all attempts.
	r := lockqueue.Request{Op: lockqueue.Try, Ticket: newListener().nextTicket(), TTL: time.Second}
	result, err := m.call(idempotency.ForRequest(ctx, []byte("acquire"), value), r)
	if err != nil || !result.Value.Found {
		return err
	}
	return m.leave(idempotency.Without(ctx), result.Value.Ticket)
}

// Renew extends the hold of a token to at least the TTL from now. It returns ErrNotHeld if the hold has ended.
func (m *Mutex) Renew(ctx context.Context, token Token) (Grant, error) {
	reply, err := m.callAsHolder(idempotency.Without(ctx), lockqueue.Renew, token) // a kept outcome would renew nothing
	if err == nil && (token == 0 || Token(reply.Token) != token) {
		err = ErrNotHeld
	}
	if err != nil {
		return Grant{}, err
	}
	return Grant{Token: token, ValidFor: m.validity()}, nil
}

// Release passes the lock to the next waiter. It returns ErrNotHeld if the token does not hold it.
func (m *Mutex) Release(ctx context.Context, token Token) error {
	reply, err := m.callAsHolder(idempotency.ForRequest(ctx, []byte(token.String())), lockqueue.Leave, token)
	if err == nil && !reply.Found {
		return ErrNotHeld
	}
	return err
}

// callAsHolder makes a request with the ticket that holds the lock with a token, or else with one that no entry has. A
// ticket gets only one token, so it does not matter if the lock changes hands meanwhile.
func (m *Mutex) callAsHolder(ctx context.Context, op lockqueue.Op, token Token) (lockqueue.Reply, error) {
	if err := m.o.Validate(); err != nil {
		return lockqueue.Reply{}, err
	}
	item, err := m.ks.Get(ctx, lockqueue.HolderKey(m.name))
	if err != nil && !errors.Is(err, client.ErrNotFound) {
		return lockqueue.Reply{}, err
	}
	var h lockqueue.Holder
	if json.Unmarshal(item.Value, &h) != nil || Token(h.Token) != token {
		h = lockqueue.Holder{}
	}
	result, err := m.call(ctx, lockqueue.Request{Op: op, Ticket: h.Ticket, TTL: m.o.TTL})
	return result.Value, err
}
