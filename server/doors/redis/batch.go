package redisdoor

import (
	"bytes"
	"context"
	"sync"

	"github.com/locuskv/locus/internal/structures/redis"
	"github.com/locuskv/locus/server/doors"
)

const (
	// maxBatch is how many commands share a call. Their replies have less than 80 bytes each, even errors, so together they
	// fit into the 4 KiB that a range keeps for the retry of a call.
	maxBatch = 50
	// maxBatchedCost bounds the memory of a command that shares a call, so that a batch is far below the limit of a call.
	maxBatchedCost = 16 << 10
)

// batch has commands that are waiting for the same earlier ones. Short writes of one key join a batch until it starts, and
// then share one call. With a round of replication for each, a long pipeline would outlast its client's timeout and be sent
// again (rule U16).
type batch struct {
	mu       sync.Mutex
	closed   bool // no further command may join
	commands []batched
}

type batched struct {
	p    *pending
	k    *redis.Command
	args [][]byte
}

// mayShare reports whether the command is a valid, short write of one key, with a short reply.
func (b batched) mayShare() bool {
	switch b.k.Name {
	case "set", "setex", "psetex", "mset": // each must be a change for triggers and windows, and repeating one is harmless
		return false
	case "incrbyfloat":
		return false
	}
	if !b.k.Writes || len(b.k.Keys(b.args)) > 1 || b.p.cost > maxBatchedCost || returnsValue(b.k, b.args) {
		return false
	}
	_, err := b.k.Prepare(b.args)
	return err == nil
}

// join adds a command to the batch, if that is possible. REQUIRES: no command on its key was begun after those of the batch.
func (b *batch) join(next batched) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.closed || len(b.commands) == maxBatch {
		return false
	}
	first := b.commands[0]
	if !bytes.Equal(first.args[1], next.args[1]) || first.p.caller != next.p.caller || first.p.answer.V3 != next.p.answer.V3 ||
		!first.mayShare() || !next.mayShare() {
		return false
	}
	next.p.done, next.p.batch = first.p.done, b
	b.commands = append(b.commands, next)
	return true
}

// take closes the batch, and returns its commands.
func (b *batch) take() (commands []batched) {
	b.mu.Lock()
	defer b.mu.Unlock()
	commands = b.commands
	b.commands = nil
	b.closed = true
	return commands
}

// runBatch runs the commands of a batch, and completes their answers.
func (c *conn) runBatch(commands []batched) {
	ctx, single := context.Background(), len(commands) == 1
	var shared error
	if !single {
		shared = c.tryTogether(ctx, commands)
		single = needsSingleCommands(shared)
	}
	for _, b := range commands {
		err := shared
		if single {
			err = c.try(ctx, b.p, b.k, b.args)
		}
		if err != nil {
			c.fail(b.p, b.k.Name, err)
		}
		c.finish(b.p)
	}
}

// tryTogether runs commands in one call, and adds their answers unless it fails.
func (c *conn) tryTogether(ctx context.Context, commands []batched) error {
	if c.d.tooLate.Load() {
		return errStopping
	}
	first := commands[0]
	ks, release, err := c.d.keyspace(ctx, first.p.caller)
	if err != nil {
		return err
	}
	defer release()
	r := &redis.Request{V3: first.p.answer.V3}
	for _, b := range commands {
		r.Commands = append(r.Commands, b.args)
	}
	answers, _, err := call(ctx, ks, r, first.args[1])
	for i, answer := range answers {
		a := &commands[i].p.answer
		a.Bytes = append(a.Bytes, answer...)
	}
	return err
}

// needsSingleCommands reports whether a shared call has done nothing, for a reason that may apply to only some of its commands.
func needsSingleCommands(err error) bool {
	switch doors.Code(err) {
	case doors.CodePermissionDenied, doors.CodeTooLarge, doors.CodeInvalid, doors.CodeDiskFull, doors.CodeFunctionNotFound:
		return true
	}
	return false
}
