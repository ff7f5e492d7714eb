package doors

import (
	"context"
	"sync"
	"sync/atomic"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/boottime"
)

// Client is the client that the doors of a node share. It is opened when it is first needed: a node whose doors nobody
// uses has none. Make it with NewClient, and end it with Close, after the doors.
type Client struct {
	o      client.Options
	pauses pauses
	db     atomic.Pointer[client.DB] // nil until it is needed
	mu     struct {
		sync.Mutex
		unwatch func() // ends pauses.watch, which runs as long as db is open
		closed  bool
	}
}

// NewClient makes a client. It does no I/O.
func NewClient(o client.Options) *Client {
	return &Client{o: o, pauses: pauses{now: boottime.Now}}
}

// DB returns the client, and opens it for the first request.
func (c *Client) DB(ctx context.Context) (*client.DB, error) {
	if db := c.db.Load(); db != nil {
		return db, nil
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.mu.closed {
		return nil, client.ErrClosed
	}
	if db := c.db.Load(); db != nil {
		return db, nil
	}
	db, err := client.Open(ctx, c.o)
	if err != nil {
		return nil, err
	}
	c.pauses.recent() // the time until here is no pause
	life, end := context.WithCancel(context.Background())
	var watcher sync.WaitGroup
	watcher.Go(func() { c.pauses.watch(life, pauseTick) })
	c.mu.unwatch = func() { end(); watcher.Wait() }
	c.db.Store(db)
	return db, nil
}

// Resumed says whether the process was suspended and has just gone on. Requests may then have waited in their sockets
// for so long that their clients have made newer writes elsewhere.
func (c *Client) Resumed() bool { return c.pauses.recent() }

// Close ends the requests that are still under way: writes with the error that their outcome is not known.
func (c *Client) Close() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if db := c.db.Load(); db != nil && !c.mu.closed {
		c.mu.unwatch()
		_ = db.Close() // returns no error
	}
	c.mu.closed = true
}
