package redisdoor

import (
	"context"
	"fmt"

	"github.com/locuskv/locus/internal/structures/redis"
)

const (
	// maxQueued bounds the memory of the commands since MULTI. It holds as many SETs as a transaction can write.
	maxQueued = 16 << 20
	// queuedOverhead is the part of commandOverhead that a command on keys needs while it is queued.
	queuedOverhead = 256
)

// transaction has the commands since MULTI.
type transaction struct {
	commands []queuedCommand
	cost     int64 // the memory that the commands hold
	failed   bool  // a command was refused
}

type queuedCommand struct {
	args   [][]byte
	onKeys *redis.Command // nil: it is about the connection
}

var (
	errAlone   = redis.Error("ERR Command not allowed inside a transaction")
	errNested  = redis.Error("ERR MULTI calls can not be nested")
	errNoMulti = "ERR %s without MULTI"
	errAborted = redis.Error("EXECABORT Transaction discarded because of previous errors.")
	errLongTx  = redis.Error(fmt.Sprintf("ERR the transaction is longer than the limit of %d bytes", maxQueued))
)

// queue adds a command to the transaction, which takes over its memory.
func (c *conn) queue(p *pending, cmd queuedCommand) {
	t, cost := c.queued, p.cost
	if cmd.onKeys != nil {
		if err := cmd.onKeys.CheckLimits(cmd.args); err != nil {
			c.refuse(p, err)
			return
		}
		cost -= commandOverhead - queuedOverhead
	}
	if t.cost+cost > maxQueued {
		c.refuse(p, errLongTx)
		return
	}
	t.cost += cost
	p.cost -= cost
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
		c.memory.release(c.queued.cost)
	}
	c.queued = nil
	c.forget()
}

func discard(c *conn, _ [][]byte, a *redis.Answer) error {
	if c.queued == nil {
		return redis.Error(fmt.Sprintf(errNoMulti, "DISCARD"))
	}
	c.dropTransaction()
	a.Status("OK")
	return nil
}

// exec runs the commands on keys atomically, and then those about the connection.
func exec(c *conn, _ [][]byte, a *redis.Answer) error {
	if c.queued == nil {
		return redis.Error(fmt.Sprintf(errNoMulti, "EXEC"))
	}
	t := c.queued
	watched := c.watched
	unguarded := c.missed.failed
	defer c.memory.release(t.cost)
	c.queued = nil
	c.forget()
	if t.failed {
		return errAborted
	}
	if unguarded {
		a.NullArray()
		return nil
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
		if cmd.onKeys != nil {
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

func (c *conn) execOnKeys(t *transaction, watched []watchedKey) (answers [][]byte, ok bool, err error) {
	r := &redis.Request{V3: c.v3}
	for _, w := range watched {
		r.Watched = append(r.Watched, w.Watched)
	}
	for _, cmd := range t.commands {
		if cmd.onKeys != nil {
			r.Commands = append(r.Commands, cmd.args)
		}
	}
	if len(r.Commands) == 0 && len(r.Watched) == 0 {
		return nil, true, nil
	}
	if err := c.abandoned(); err != nil {
		return nil, false, err
	}
	ctx := context.Background()
	db, release, err := c.d.o.Client.Acquire(ctx, c.caller)
	if err != nil {
		return nil, false, err
	}
	defer release()
	if created, err := c.d.createdMeanwhile(ctx, db.Keyspace(c.d.o.Keyspace), watched); created || err != nil {
		return nil, false, err
	}
	return c.atomically(ctx, db, r)
}
