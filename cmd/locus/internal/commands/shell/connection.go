package shell

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/cmd/locus/internal/cli"
)

// connection is a client that the commands of a session share.
type connection struct {
	mu sync.Mutex // an interrupted command may still be finishing when the next one begins
	db *client.DB
	to string // the flags that db was opened with
}

// client is for cli.Env.SharedClient. It opens a new client if there is none, if the flags have changed, or if no node
// answers the existing one.
func (c *connection) client(ctx context.Context, env *cli.Env) (db *client.DB, done func() error, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	to := fmt.Sprint(env.Addrs, env.TLS, env.TokenFile, env.Timeout)
	if c.db == nil || c.to != to || !c.alive(ctx, env) {
		if err := c.close(); err != nil {
			return nil, nil, err
		}
		db, err := env.Open(ctx)
		if err != nil {
			return nil, nil, err
		}
		c.db, c.to = db, to
	}
	return c.db, func() error { return nil }, nil
}

// aliveTime is how long other nodes may take to answer if the given addresses refuse connections.
const aliveTime = time.Second

// alive says whether a command can use the existing client. If all addresses that the user gave refuse connections,
// other nodes that the client has learned of may still answer. If none does, the client is opened anew: that fails at
// once with the reason, where a command would retry until its --timeout.
func (c *connection) alive(ctx context.Context, env *cli.Env) bool {
	once, cancel := context.WithTimeout(ctx, cli.ReachPause)
	defer cancel()
	if absent := (*cli.NoNodeError)(nil); !errors.As(env.Reach(once), &absent) {
		return true
	}
	ctx, cancel = context.WithTimeout(ctx, aliveTime)
	defer cancel()
	_, err := c.db.Nodes(ctx)
	return err == nil
}

func (c *connection) close() error {
	if c.db == nil {
		return nil
	}
	db := c.db
	c.db = nil
	return db.Close()
}

// Close ends the connection.
func (c *connection) Close() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.close()
}
