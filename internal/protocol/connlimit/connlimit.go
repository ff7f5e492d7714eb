// Package connlimit bounds the connections of a node's clients, on all its ports together.
//
// A connection is a stranger until it is admitted for a user. Strangers have a bound of their own, so they cannot shut
// out a user. Beyond it the oldest is closed, because an honest client needs only moments to show its credentials.
package connlimit

import (
	"container/list"
	"sync"
	"time"

	"github.com/locuskv/locus/internal/protocol/share"
)

// Limit counts connections. It is safe for concurrent use.
type Limit struct {
	each int64

	mu        sync.Mutex // also guards the fields of each Conn
	admitted  share.Ledger
	strangers list.List // of *Conn, the oldest first
}

// New returns a limit of which one user can have each connections, and strangers half as many.
func New(each int64) *Limit {
	return &Limit{each: each, admitted: share.Ledger{Limit: share.Limit{
		Name: "connections", Max: share.Each(each), Cure: "the limit grows with --memory", RetryAfter: time.Second,
	}}}
}

// Each returns how many connections one user can have.
func (l *Limit) Each() int64 { return l.each }

// Usage returns how many connections are admitted.
func (l *Limit) Usage() []share.Usage {
	l.mu.Lock()
	defer l.mu.Unlock()
	return []share.Usage{l.admitted.Usage()}
}

// Conn is the place of one connection.
type Conn struct {
	limit      *Limit
	disconnect func()
	stranger   *list.Element // in limit.strangers, or nil
	owner      *string       // nil unless it is admitted
	released   bool
}

// Open counts a new connection as a stranger. The caller must release it. The limit may call disconnect, once.
func (l *Limit) Open(disconnect func()) *Conn {
	l.mu.Lock()
	defer l.mu.Unlock()
	c := &Conn{limit: l, disconnect: disconnect}
	c.stranger = l.strangers.PushBack(c)
	if int64(l.strangers.Len()) > (l.each+1)/2 {
		oldest := l.strangers.Front().Value.(*Conn)
		oldest.leave()
		oldest.released = true
		go oldest.disconnect()
	}
	return c
}

// Admit counts the connection for a claimant with valid credentials. If that has too many, it changes nothing, and
// returns an *api.OverloadedError.
func (c *Conn) Admit(by share.Claimant) error {
	l := c.limit
	l.mu.Lock()
	defer l.mu.Unlock()
	counted := c.owner != nil && *c.owner == by.Owner
	if counted || c.released {
		return nil
	}
	if err := l.admitted.Admits(by, 1); err != nil {
		return err
	}

	c.leave()
	c.owner = new(by.Owner)
	l.admitted.Add(by.Owner, 1)
	return nil
}

// Release stops counting a connection, because it has ended or is that of a node.
func (c *Conn) Release() {
	c.limit.mu.Lock()
	defer c.limit.mu.Unlock()
	c.leave()
	c.released = true
}

func (c *Conn) leave() {
	if c.stranger != nil {
		c.limit.strangers.Remove(c.stranger)
	}
	if c.owner != nil {
		c.limit.admitted.Add(*c.owner, -1)
	}
	c.stranger, c.owner = nil, nil
}
