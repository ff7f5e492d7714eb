package activity

import (
	"maps"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/server/internal/auth"
)

// Conn is a connection to the node. It is listed from its first request by a client, so those of nodes never are.
type Conn struct {
	r       *Registry
	self    item // without an owner, which can change
	address string
	stop    func(error)

	caller    atomic.Pointer[auth.Caller] // of the latest request
	requests  atomic.Uint64
	upgraded  atomic.Bool // an HTTP connection has become a WebSocket
	collected uint64      // of the requests; r.mu guards it, and closed
	closed    bool

	mu struct {
		sync.Mutex
		running map[*item]func(error) // queries and calls, with the functions that interrupt them
		watches map[uint64]*watch
	}
}

// Open returns the record of a new connection. stop must begin to close the connection, and must not block.
func (r *Registry) Open(protocol, address string, stop func(why error)) *Conn {
	self := item{kind: api.ActivityConnection, what: protocol, number: rand.Uint64(), began: time.Now()}
	return &Conn{r: r, self: self, address: address, stop: stop}
}

// Request counts a request of a caller.
func (c *Conn) Request(by *auth.Caller) {
	c.requests.Add(1)
	if c.caller.Load() != by && c.caller.Swap(by) == nil {
		c.r.mu.Lock()
		defer c.r.mu.Unlock()
		if !c.closed {
			c.r.mu.conns[c] = struct{}{}
		}
	}
}

// Close removes a connection that has ended, with all that is on it.
func (c *Conn) Close() {
	c.r.mu.Lock()
	defer c.r.mu.Unlock()
	if _, listed := c.r.mu.conns[c]; listed {
		c.r.collect(c)
		delete(c.r.mu.conns, c)
	}
	c.closed = true
}

func (c *Conn) owner() string { return c.caller.Load().Claimant().Owner }

// isClient is false for the connections over which frontends pass on requests, which they have counted themselves.
func (c *Conn) isClient() bool { return !c.caller.Load().IsFrontend() }

func (c *Conn) add(it *item, interrupt func(error)) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.mu.running == nil {
		c.mu.running = make(map[*item]func(error))
	}
	c.mu.running[it] = interrupt
}

func (c *Conn) remove(it *item) {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.mu.running, it)
}

// end ends the connection, or what is on it, if the id is among the chosen.
func (c *Conn) end(chosen map[string]error) {
	if err := chosen[c.self.id()]; err != nil {
		c.stop(err)
	}
	var watches []*watch
	c.mu.Lock()
	for it, interrupt := range c.mu.running {
		if err := chosen[it.id()]; err != nil {
			interrupt(err)
		}
	}
	for _, w := range c.mu.watches {
		if chosen[w.id()] != nil {
			watches = append(watches, w)
		}
	}
	c.mu.Unlock()
	for _, w := range watches {
		c.endWatch(w, chosen[w.id()])
	}
}

// forgetWatches forgets the watches that have had no request under way since the last call. Clients don't say when a
// watch is over.
func (c *Conn) forgetWatches() {
	c.mu.Lock()
	defer c.mu.Unlock()
	maps.DeleteFunc(c.mu.watches, func(_ uint64, w *watch) bool {
		over := !w.used && len(w.open) == 0
		w.used = false
		return over
	})
}
