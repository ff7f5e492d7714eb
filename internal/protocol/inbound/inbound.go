// Package inbound bounds the memory of the requests that a node has read from its clients, and that no other limit
// counts yet: messages that are incomplete, that wait in a receive window, or whose call is running.
//
// While a Budget is exceeded, the node reads only from the connections that hold little, and from the one that holds
// most. That one can complete its message and so make room, which none could if all had to wait. If the budget stays
// exceeded, the connections that hold most are closed.
package inbound

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/locuskv/locus/internal/protocol/share"
)

const (
	// few is how many bytes a connection may hold without ever waiting or being closed.
	few = 32 << 10
	// oneMessage has room for the largest message and a receive window. A connection that holds more cannot claim that
	// it has to complete a message.
	oneMessage = 40 << 20
	// patience is how long the budget may be exceeded while a connection waits.
	patience = time.Second
)

// Budget is the memory for the requests of many connections. It is safe for concurrent use.
type Budget struct {
	name  string
	most  int64
	total atomic.Int64

	// mu guards the fields below, those of the accounts and calls, and all changes of total.
	mu       sync.Mutex
	changed  sync.Cond
	large    map[*Account]struct{} // those that hold more than few
	top      *Account              // the largest of them; nil if it is not known
	exceeded time.Time             // when total last rose above most
	review   *time.Timer           // fires patience after that
}

// New returns a budget of most bytes.
func New(name string, most int64) *Budget {
	b := &Budget{name: name, most: most, large: make(map[*Account]struct{})}
	b.changed.L = &b.mu
	b.review = time.AfterFunc(patience, func() {
		b.mu.Lock()
		defer b.mu.Unlock()
		b.changed.Broadcast()
	})
	return b
}

// Usage returns how much of the budget is in use.
func (b *Budget) Usage() []share.Usage {
	return []share.Usage{{Name: b.name, Used: b.total.Load(), Max: b.most}}
}

func (b *Budget) over() bool { return b.total.Load() > b.most }

// largest returns the account that holds most. REQUIRES: b.mu is locked, and some account is large.
func (b *Budget) largest() *Account {
	if b.top == nil {
		for a := range b.large {
			if b.top == nil || a.held > b.top.held {
				b.top = a
			}
		}
	}
	return b.top
}

// Account counts the bytes of one connection. It is empty once all its calls have ended.
type Account struct {
	budget     *Budget
	disconnect func()
	held       int64
	evicted    bool
}

// Open returns an empty account. The budget calls disconnect, at most once, to end the connection and its calls.
func (b *Budget) Open(disconnect func()) *Account { return &Account{budget: b, disconnect: disconnect} }

// Await waits until the connection may be read, and reports false if it is being closed instead.
func (a *Account) Await() bool {
	b := a.budget
	b.mu.Lock()
	defer b.mu.Unlock()
	for b.over() && a.held > few {
		switch top := b.largest(); {
		case top == a && a.held <= oneMessage:
			return true
		case top == a || time.Since(b.exceeded) >= patience:
			top.add(-top.held)
			top.evicted = true
			go top.disconnect()
		default:
			b.changed.Wait()
		}
	}
	return !a.evicted
}

// add counts n more bytes, or fewer. REQUIRES: the budget's lock is held.
func (a *Account) add(n int64) {
	if a.evicted {
		return
	}
	b := a.budget
	wasOver, wasLarge := b.over(), a.held > few
	b.total.Add(n)
	a.held += n

	if a.held > few {
		b.large[a] = struct{}{}
	} else {
		delete(b.large, a)
	}
	if b.top == a && n < 0 {
		b.top = nil
	} else if b.top != nil && a.held > b.top.held {
		b.top = a
	}

	switch {
	case !wasOver && b.over():
		b.exceeded = time.Now()
		b.review.Reset(patience)
	case wasOver && !b.over(), wasLarge && n < 0:
		b.changed.Broadcast()
	}
}

// Call is the part of an account that belongs to one call or stream.
type Call struct {
	*Account
	own   int64
	ended bool
}

type callKey struct{}

// Begin returns a call, which the caller must end, and a context in which CallOf finds it.
func (a *Account) Begin(ctx context.Context) (context.Context, *Call) {
	c := &Call{Account: a}
	return context.WithValue(ctx, callKey{}, c), c
}

// CallOf returns the call with a context. It is nil for the calls of nodes, which are not counted.
func CallOf(ctx context.Context) *Call {
	c, _ := ctx.Value(callKey{}).(*Call)
	return c
}

// Add counts n more bytes, or frees -n.
func (c *Call) Add(n int) {
	c.budget.mu.Lock()
	defer c.budget.mu.Unlock()
	if !c.ended {
		change := max(int64(n), -c.own) // a compressed message is longer than what was read
		c.own += change
		c.add(change)
	}
}

// End frees what the call holds. Afterwards it counts nothing.
func (c *Call) End() {
	c.budget.mu.Lock()
	defer c.budget.mu.Unlock()
	c.add(-c.own)
	c.own, c.ended = 0, true
}
