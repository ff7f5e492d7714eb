package doors

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/base/boottime"
)

const (
	// maxUsers bounds the clients of a pool, each of which has connections to the nodes.
	maxUsers = 256
	// idleTime is how long an unused client stays open.
	idleTime = 5 * time.Minute
)

// Client is the pool of clients that the frontends of a node share. Each one acts for one user, so the cluster checks
// its requests as it checks that user's own. Make it with NewClient, and end it with Close, after the frontends.
type Client struct {
	Authority
	o          client.Options
	limit      int // maxUsers
	pauses     pauses
	background sync.WaitGroup // the watchers, and clients that are being closed
	mu         struct {
		sync.Mutex
		clients map[string]*pooled // by delegation
		unwatch func()             // ends the watchers; nil before the first request
		closed  bool
	}
}

// pooled is the client of one user. Client.mu guards the fields besides lazy.
type pooled struct {
	lazy
	requests int           // that are using it
	used     time.Duration // when the last one ended
}

// NewClient makes a pool for the callers that an authority identifies. It does no I/O.
func NewClient(o client.Options, a Authority) *Client {
	c := &Client{Authority: a, o: o, limit: maxUsers, pauses: pauses{now: boottime.Now}}
	c.mu.clients = make(map[string]*pooled)
	return c
}

// Acquire returns a client with the permissions of a caller. Unless it fails, release must be called once.
func (c *Client) Acquire(ctx context.Context, caller Caller) (_ *client.DB, release func(), _ error) {
	p, err := c.reserve(caller.Delegation())
	if err != nil {
		return nil, nil, err
	}
	release = func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		p.requests--
		p.used = boottime.Now()
	}
	db, err := p.DB(ctx) // without c.mu, so that other users don't wait
	if err != nil {
		release()
		return nil, nil, err
	}
	return db, release, nil
}

func (c *Client) reserve(delegation string) (*pooled, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.mu.closed {
		return nil, client.ErrClosed
	}
	if c.mu.unwatch == nil {
		c.watch()
	}
	p := c.mu.clients[delegation]
	if p == nil {
		if len(c.mu.clients) >= c.limit && !c.evictOldest() {
			return nil, &client.OverloadedError{What: fmt.Sprintf("the limit of %d users with HTTP or Redis requests in progress", c.limit)}
		}
		p = &pooled{lazy: lazy{o: c.o}}
		p.o.Token = client.StaticToken(delegation)
		c.mu.clients[delegation] = p
	}
	p.requests++
	return p, nil
}

// evictOldest closes the client that has been idle longest. It returns false if all are in use. REQUIRES: c.mu is locked.
func (c *Client) evictOldest() bool {
	var oldest *pooled
	var key string
	for delegation, p := range c.mu.clients {
		if p.requests == 0 && (oldest == nil || p.used < oldest.used) {
			oldest, key = p, delegation
		}
	}
	if oldest != nil {
		c.evict(key)
	}
	return oldest != nil
}

// evict closes a client in the background. REQUIRES: c.mu is locked.
func (c *Client) evict(delegation string) {
	c.background.Go(c.mu.clients[delegation].Close)
	delete(c.mu.clients, delegation)
}

// watch starts looking for pauses and idle clients. REQUIRES: c.mu is locked.
func (c *Client) watch() {
	life, end := context.WithCancel(context.Background())
	c.mu.unwatch = end
	c.pauses.restart()
	c.background.Go(func() { c.pauses.watch(life, pauseTick) })
	c.background.Go(func() {
		for tick := time.Tick(idleTime / 5); ; {
			select {
			case <-tick:
				c.evictIdle(boottime.Now() - idleTime)
			case <-life.Done():
				return
			}
		}
	})
}

// evictIdle closes the clients that have not been used after a time.
func (c *Client) evictIdle(since time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for delegation, p := range c.mu.clients {
		if p.requests == 0 && p.used <= since {
			c.evict(delegation)
		}
	}
}

// Resumed says whether the process was suspended and has just gone on. Requests may then have waited in their sockets
// for so long that their clients have made newer writes elsewhere.
func (c *Client) Resumed() bool { return c.pauses.recent() }

// Close ends the requests that are still under way: writes with the error that their outcome is not known.
func (c *Client) Close() {
	c.mu.Lock()
	c.mu.closed = true
	if c.mu.unwatch != nil {
		c.mu.unwatch()
	}
	for delegation := range c.mu.clients {
		c.evict(delegation)
	}
	c.mu.Unlock()
	c.background.Wait()
}
