// Package unsent bounds the memory of the responses that a node has made, and that its clients have not taken.
//
// The size of a response is known only when it exists, so it cannot be reserved. A Budget counts it afterwards, and has
// three defenses, which apply in this order as it fills:
//
//  1. A client that has many unsent bytes is Full, so its reads wait. At half of the budget, all clients are.
//  2. Above three eighths, the clients that have taken nothing for some time are disconnected. That makes room for the
//     others before they have to wait.
//  3. Above the whole budget, the clients that have waited longest are disconnected at once.
//
// Refusing requests, as a share.Pool does, would not be enough: the clients of one user that do read would be refused
// for as long as the others stay connected.
package unsent

import (
	"container/list"
	"sync"
	"sync/atomic"
	"time"

	"github.com/locuskv/locus/internal/protocol/share"
)

// Budget is the memory for the unsent responses of many clients. It is safe for concurrent use.
//
// Rule U36: A client that does not read cannot exhaust a node.
// Each long response counts against a budget until it is written to its connection, or until that has ended.
// The packages inbound and connlimit bound the requests and the connections of clients.
//
// Without it: one client starts 1,000 gets of a large value and is suspended, and the node runs out of memory.
//
// Tests: TestU36….
type Budget struct {
	name     string
	most     int64
	patience time.Duration
	total    atomic.Int64

	// mu guards the fields below, since and place of the accounts, and all changes of the atomic values.
	mu     sync.Mutex
	freed  sync.Cond
	owing  list.List   // the accounts that hold bytes, in the order of their since
	review *time.Timer // fires when the first of them has used up its patience
}

// New returns a budget of most bytes. A client that takes nothing for the time patience counts as stalled.
func New(name string, most int64, patience time.Duration) *Budget {
	b := &Budget{name: name, most: most, patience: patience}
	b.freed.L = &b.mu
	b.review = time.AfterFunc(patience, func() {
		b.mu.Lock()
		defer b.mu.Unlock()
		b.enforce()
	})
	return b
}

// Usage returns how much of the budget is in use.
func (b *Budget) Usage() []share.Usage {
	return []share.Usage{{Name: b.name, Used: b.total.Load(), Max: b.most}}
}

// enforce disconnects clients until the budget has room. REQUIRES: b.mu is locked.
func (b *Budget) enforce() {
	for b.total.Load() > b.most*3/8 && b.owing.Len() > 0 {
		oldest := b.owing.Front().Value.(*Account)
		left := b.patience - time.Since(oldest.since)
		if left > 0 && b.total.Load() <= b.most {
			b.review.Reset(left)
			return
		}
		oldest.close()
		go oldest.disconnect()
	}
}

// Account counts the unsent bytes of one stream or response. It is safe for concurrent use.
type Account struct {
	budget     *Budget
	disconnect func()
	held       atomic.Int64
	closed     atomic.Bool

	since time.Time     // when the client last took something, or began to owe
	place *list.Element // in budget.owing; nil while the account holds nothing

	later   sync.Mutex // guards waiting; thousands of reads would crowd the budget's lock
	waiting []func()
}

// Open returns an empty account, which the caller must close. If the budget closes it first, it calls disconnect, which
// must make the holder drop its responses. The budget never closes an account whose disconnect is nil.
func (b *Budget) Open(disconnect func()) *Account { return &Account{budget: b, disconnect: disconnect} }

// OpenApart returns an account with a budget of its own, of the same size. Other accounts never make it wait, and it is
// never disconnected. It is for the streams of nodes, whose connections also carry heartbeats.
func (b *Budget) OpenApart() *Account {
	own := &Budget{most: b.most}
	own.freed.L = &own.mu
	return own.Open(nil)
}

// Add counts n more bytes. If n is not positive, the client has made progress, and -n bytes are free.
func (a *Account) Add(n int64) {
	a.budget.mu.Lock()
	defer a.budget.mu.Unlock()
	if !a.Closed() {
		a.add(n)
		a.budget.enforce()
	}
}

func (a *Account) add(n int64) {
	b := a.budget
	b.total.Add(n)
	if n <= 0 && a.place != nil {
		b.owing.Remove(a.place)
		a.place = nil
	}
	if a.held.Add(n) > 0 && a.place == nil && a.disconnect != nil {
		a.since = time.Now()
		a.place = b.owing.PushBack(a)
	}
	if n <= 0 {
		b.freed.Broadcast()
	}
}

// Close frees what the account holds. Afterwards it counts nothing, and is never full.
func (a *Account) Close() {
	a.budget.mu.Lock()
	defer a.budget.mu.Unlock()
	a.close()
}

func (a *Account) close() {
	a.closed.Store(true)
	a.add(-a.Held())
}

// Closed reports whether the account's client is gone.
func (a *Account) Closed() bool { return a.closed.Load() }

// Held returns the number of unsent bytes.
func (a *Account) Held() int64 { return a.held.Load() }

// Full reports whether further responses should wait. An account may hold a quarter of the room that is left in the
// first half of the budget, so a client with nothing unsent is the last that has to wait.
func (a *Account) Full() bool {
	return a.budget.total.Load()+4*a.Held() >= a.budget.most/2 && !a.Closed()
}

// Await waits until the account is not full.
func (a *Account) Await() {
	a.budget.mu.Lock()
	defer a.budget.mu.Unlock()
	for a.Full() {
		a.budget.freed.Wait()
	}
}

// Later calls f when the account is not full, on a goroutine that ends with the last such call. f must not wait.
func (a *Account) Later(f func()) {
	a.later.Lock()
	defer a.later.Unlock()
	a.waiting = append(a.waiting, f)
	if len(a.waiting) == 1 {
		go a.resume()
	}
}

func (a *Account) resume() {
	for more := true; more; {
		if a.Full() {
			a.Await()
		}

		a.later.Lock()
		f := a.waiting[0]
		a.waiting[0], a.waiting = nil, a.waiting[1:]
		more = len(a.waiting) > 0
		a.later.Unlock()
		f()
	}
}
