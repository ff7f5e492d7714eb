//go:build !wasip1

package lock

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/structures/lockqueue"
)

// waiter is one call of Lock, TryLock or Campaign.
type waiter struct {
	m        *Mutex
	listener *listener
	join     lockqueue.Request
	joined   bool
	// mayHaveEntry also covers a request to join whose outcome is unknown.
	mayHaveEntry bool
	sawHolder    bool          // the last request that has ended found the lock held by somebody else
	renewed      time.Duration // when the last successful renewal was sent
}

// wait joins the queue, and renews its entry until it has the lock.
func (w *waiter) wait(ctx context.Context) (Token, error) {
	for {
		token, pause, err := w.renew(ctx)
		if err != nil && w.join.Op == lockqueue.Join && transient(err) && ctx.Err() == nil {
			pause = retryPause
			err = nil
			w.sawHolder = false
		}
		if token == 0 && err == nil {
			token, err = w.listener.await(ctx, w.join.Ticket, pause)
		}
		// After a pause of the process the grant may be out of date, and the next renewal decides.
		if err != nil || token != 0 && w.m.now() < w.renewed+w.m.validity()-w.m.renewalInterval() {
			return token, err
		}
	}
}

// renew creates or extends the entry. It returns the token if the entry holds the lock, or else when to call it again.
func (w *waiter) renew(ctx context.Context) (Token, time.Duration, error) {
	r, sent := w.join, w.m.now()
	if w.joined {
		r.Op, r.Value = lockqueue.Renew, nil
	}
	result, err := w.m.call(ctx, r)
	reply := result.Value
	w.mayHaveEntry = w.mayHaveEntry || reply.Found || errors.As(err, new(*client.AmbiguousError))
	switch {
	case err != nil:
		return 0, 0, err
	case !reply.Found && !w.joined:
		return 0, 0, ErrLocked
	case !reply.Found: // the entry has expired, so the waiter starts again at the back
		w.joined, w.join.Ticket = false, w.listener.nextTicket()
		return 0, 0, nil
	}
	w.joined = true
	w.renewed = sent
	w.sawHolder = reply.Token == 0
	if reply.Token == 0 {
		w.listener.start(w.m, result.Timestamp-1) // the grant can share the timestamp of this call
	}
	return Token(reply.Token), min(reply.Wait, untilMultiple(result.Timestamp, w.m.renewalInterval())), nil
}

// untilMultiple returns the time from a timestamp to the next multiple of an interval. Waiters renew at these common
// moments, because the calls of a lock in one log entry store only one version of the queue.
func untilMultiple(now client.Timestamp, interval time.Duration) time.Duration {
	return interval - time.Duration(now.Time().UnixNano())%interval
}

// listener watches for the grants to one owner. The nodes filter the changes, so a handover wakes only one waiter. One
// waiter at a time uses a listener.
type listener struct {
	ticket lockqueue.Ticket
	grants chan lockqueue.Holder // holds the latest grant
	ended  chan error            // nil while there is no watch
	cancel context.CancelFunc
	linger *time.Timer
}

// lingerTime is how long an unused listener keeps its watch.
const lingerTime = 10 * time.Second

func (m *Mutex) takeListener() *listener {
	if l := m.idle.Swap(nil); l != nil && l.linger.Stop() {
		return l
	}
	return newListener()
}

func newListener() *listener {
	const ownerLen = 13 // 65 random bits
	return &listener{ticket: lockqueue.Ticket{Owner: rand.Text()[:ownerLen]}, grants: make(chan lockqueue.Holder, 1)}
}

func (m *Mutex) keepListener(l *listener) {
	if l.ended == nil {
		return
	}
	l.linger = time.AfterFunc(lingerTime, l.stop)
	if old := m.idle.Swap(l); old != nil {
		old.linger.Reset(0)
	}
}

func (l *listener) nextTicket() lockqueue.Ticket {
	l.ticket.Number++
	return l.ticket
}

// start begins the watch after a timestamp, unless it is running.
func (l *listener) start(m *Mutex, from client.Timestamp) {
	if l.ended != nil {
		return
	}
	ctx, cancel := context.WithCancel(context.Background())
	ended, mine := make(chan error, 1), client.Where(fmt.Sprintf("owner == %q", l.ticket.Owner))
	l.ended, l.cancel = ended, cancel
	go func() {
		defer close(ended)
		defer cancel()
		w, err := m.watch(ctx, lockqueue.HolderKey(m.name), client.From(from), mine)
		if err == nil {
			err = l.forward(w)
		}
		ended <- err
	}()
}

func (l *listener) forward(w *client.Watcher) error {
	defer w.Close()
	for c, err := range w.Changes() {
		if err != nil {
			return err
		}
		var h lockqueue.Holder
		if c.Kind != client.Put || json.Unmarshal(c.Value, &h) != nil {
			continue
		}
		replace(l.grants, h)
	}
	return nil
}

func (l *listener) stop() {
	l.cancel()
	<-l.ended
}

// await returns the token that is granted to a ticket, or 0 after the timeout or if the watch must be started again.
func (l *listener) await(ctx context.Context, ticket lockqueue.Ticket, timeout time.Duration) (Token, error) {
	timer := time.NewTimer(timeout)
	defer timer.Stop()
	for {
		select {
		case h := <-l.grants:
			if h.Ticket == ticket {
				return Token(h.Token), nil
			}
		case err := <-l.ended:
			l.ended = nil
			if !transient(err) && !outdated(err) {
				return 0, err
			}
			timer.Reset(retryPause)
		case <-timer.C:
			return 0, nil
		case <-ctx.Done():
			return 0, ctx.Err()
		}
	}
}
