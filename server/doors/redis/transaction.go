package redisdoor

import (
	"context"
	"fmt"
	"slices"

	"github.com/locuskv/locus/internal/redis"
)

// maxWatched is how many keys a connection can watch.
const maxWatched = 1000

// transaction has the commands since MULTI.
type transaction struct {
	commands []queuedCommand
	cost     int64 // the memory that the commands hold
	failed   bool  // a command was refused
}

type queuedCommand struct {
	args   [][]byte
	onKeys bool // otherwise it is about the connection
}

var (
	errAlone   = redis.Error("ERR Command not allowed inside a transaction")
	errNested  = redis.Error("ERR MULTI calls can not be nested")
	errNoMulti = "ERR %s without MULTI"
	errAborted = redis.Error("EXECABORT Transaction discarded because of previous errors.")
	errLongTx  = redis.Error(fmt.Sprintf("ERR the transaction is longer than the limit of %d bytes", redis.MaxRequestBytes))
)

// queue adds a command to the transaction, which takes over its memory.
func (c *conn) queue(p *pending, cmd queuedCommand) {
	t := c.queued
	if t.cost+p.cost > redis.MaxRequestBytes {
		c.refuse(p, errLongTx)
		return
	}
	t.cost += p.cost
	p.cost = 0
	t.commands = append(t.commands, cmd)
	p.answer.Status("QUEUED")
}

func multi(c *conn, _ [][]byte, a *redis.Answer) error {
	if c.queued != nil {
		return errNested
	}
	c.queued = &transaction{}
	a.Status("OK")
	return nil
}

// dropTransaction ends MULTI and WATCH.
func (c *conn) dropTransaction() {
	if c.queued != nil {
		c.d.memory.release(c.queued.cost)
	}
	c.queued = nil
	c.forget()
}

// forget ends WATCH.
func (c *conn) forget() {
	c.d.memory.release(c.watchCost)
	c.watched, c.watchCost = nil, 0
}

func discard(c *conn, _ [][]byte, a *redis.Answer) error {
	if c.queued == nil {
		return redis.Error(fmt.Sprintf(errNoMulti, "DISCARD"))
	}
	c.dropTransaction()
	a.Status("OK")
	return nil
}

func watch(c *conn, args [][]byte, a *redis.Answer) error {
	if c.queued != nil {
		return redis.Error("ERR WATCH inside MULTI is not allowed")
	}
	if len(c.watched)+len(args)-1 > maxWatched {
		return redis.Error(fmt.Sprintf("ERR a connection can watch at most %d keys", maxWatched))
	}
	ctx := context.Background()
	ks, release, err := c.d.keyspace(ctx, c.caller)
	if err != nil {
		return err
	}
	defer release()
	for _, key := range args[1:] {
		if slices.ContainsFunc(c.watched, func(w redis.Watched) bool { return string(w.Key) == string(key) }) {
			continue
		}
		item, err := get(ctx, ks, key)
		if err != nil {
			return err
		}
		cost := int64(len(key)) + 2*argumentOverhead
		if !c.d.memory.reserve(cost) {
			return errBusy
		}
		c.watchCost += cost
		c.watched = append(c.watched, redis.Watched{Key: append([]byte{}, key...), Written: recordOf(item).Written})
	}
	a.Status("OK")
	return nil
}

func unwatch(c *conn, _ [][]byte, a *redis.Answer) error {
	c.forget()
	a.Status("OK")
	return nil
}

// exec runs the commands on keys at once, on the leaseholder of their group, and then those about the connection.
func exec(c *conn, _ [][]byte, a *redis.Answer) error {
	if c.queued == nil {
		return redis.Error(fmt.Sprintf(errNoMulti, "EXEC"))
	}
	t, watched := c.queued, c.watched
	defer c.d.memory.release(t.cost)
	c.queued = nil
	c.forget()
	if t.failed {
		return errAborted
	}
	answers, ok, err := c.execOnKeys(t, watched)
	if err != nil {
		return err
	}
	if !ok {
		a.NullArray()
		return nil
	}
	a.Array(len(t.commands))
	for _, cmd := range t.commands {
		if cmd.onKeys {
			a.Bytes = append(a.Bytes, answers[0]...)
			answers = answers[1:]
			continue
		}
		if err := sessionCommands[redis.Lower(cmd.args[0])].run(c, cmd.args, a); err != nil {
			a.Fail(errorOf(err))
		}
	}
	return nil
}

func (c *conn) execOnKeys(t *transaction, watched []redis.Watched) (answers [][]byte, ok bool, err error) {
	r := &redis.Request{V3: c.v3, Watched: watched}
	var key []byte // of the group
	for _, cmd := range t.commands {
		if cmd.onKeys {
			r.Commands = append(r.Commands, cmd.args)
			key = cmd.args[1] // the first key of every command
		}
	}
	switch {
	case key == nil && len(watched) == 0:
		return nil, true, nil
	case key == nil:
		key = watched[0].Key
	}
	if err := c.abandoned(); err != nil {
		return nil, false, err
	}
	ctx := context.Background()
	ks, release, err := c.d.keyspace(ctx, c.caller)
	if err != nil {
		return nil, false, err
	}
	defer release()
	return call(ctx, ks, r, key)
}
