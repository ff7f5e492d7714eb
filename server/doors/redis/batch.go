package redisdoor

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/protocol/version"
	"github.com/locuskv/locus/internal/structures/redis"
	"github.com/locuskv/locus/server/doors"
)

const (
	// maxShared is how many commands share a call. Their replies have less than 80 bytes each, even errors, so together they
	// fit into the 4 KiB that a range keeps for the retry of a call.
	maxShared = 50
	// maxBatchKeys bounds the keys of the commands in a batch.
	maxBatchKeys = keysAtOnce
	// A transaction that reads takes turns with all others on a busy key, while single commands share their entries. So up to
	// fewCommands run one by one, and up to fewContended for contendedFor after a transaction has met contention.
	fewCommands, fewContended = 2, 32
	contendedFor              = 30 * time.Second
)

// batch has consecutive commands of a pipeline. They join it while it waits for the batch before, and then run as one
// read, call or transaction. With a round of replication for each, a long pipeline would outlast its client's timeout and be
// sent again (rule U16).
//
// Invariant: all commands share a call, or no key is written twice, because a transaction keeps only the last write of a
// key, and each write has to be a change. A command that only sets the expiry becomes part of the write before it.
type batch struct {
	done chan struct{} // closed once all commands have ended

	mu       sync.Mutex
	commands []batched // nil once the batch has begun
	keys     int
	written  map[string]bool // the keys that the commands write
	// oneCall and oneTransaction say in which ways the commands can run.
	oneCall, oneTransaction bool
}

type batched struct {
	p    *pending
	k    *redis.Command
	args [][]byte
}

// mayShare reports whether the command is a write of one key, with a short reply.
func (b batched) mayShare() bool {
	switch b.k.Name {
	case "set", "setex", "psetex", "mset": // repeating one is harmless
		return false
	case "incrbyfloat":
		return false
	}
	return b.k.Writes && len(b.k.Keys(b.args)) == 1 && !returnsValue(b.k, b.args)
}

// sharesCall reports whether a command and a later one can run in one call.
func (b batched) sharesCall(next batched) bool {
	return b.mayShare() && next.mayShare() && bytes.Equal(b.args[1], next.args[1])
}

// onlySetsExpiry reports whether the command keeps its record and the value. A time that has passed would delete them.
func (b batched) onlySetsExpiry() bool {
	var passed int64
	switch b.k.Name {
	case "persist":
		return true
	case "expire", "pexpire":
	case "expireat":
		passed = time.Now().Unix()
	case "pexpireat":
		passed = time.Now().UnixMilli()
	default:
		return false
	}
	n, ok := redis.ParseInt(b.args[2])
	return ok && n > passed
}

// shareCall reports whether several commands can run in one call.
func shareCall(commands []batched) bool {
	other := func(b batched) bool { return !commands[0].sharesCall(b) }
	return len(commands) <= maxShared && !slices.ContainsFunc(commands, other)
}

func newBatch(first batched) *batch {
	b := &batch{done: make(chan struct{}), written: make(map[string]bool), oneCall: true, oneTransaction: true}
	b.add(first)
	return b
}

// wait waits until the batch has ended. It may be nil.
func (b *batch) wait() {
	if b != nil {
		<-b.done
	}
}

// join adds a command to the batch, which may be nil, if that is possible.
func (b *batch) join(next batched) bool {
	if b == nil {
		return false
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.commands == nil {
		return false
	}
	first := b.commands[0]
	if first.p.caller != next.p.caller || first.p.answer.V3 != next.p.answer.V3 {
		return false
	}
	oneCall := b.oneCall && first.sharesCall(next) && len(b.commands) < maxShared
	oneTransaction := b.oneTransaction && b.fitsTransaction(next)
	if !oneCall && !oneTransaction {
		return false
	}
	b.oneCall, b.oneTransaction = oneCall, oneTransaction
	b.add(next)
	return true
}

func (b *batch) fitsTransaction(next batched) bool {
	keys := next.k.Keys(next.args)
	repeats := next.k.Writes && slices.ContainsFunc(keys, func(key []byte) bool { return b.written[string(key)] })
	if repeats && !next.onlySetsExpiry() {
		return false
	}
	return b.keys+len(keys) <= maxBatchKeys
}

func (b *batch) add(cmd batched) {
	cmd.p.done = make(chan struct{})
	b.commands = append(b.commands, cmd)
	for _, key := range cmd.k.Keys(cmd.args) {
		b.keys++
		if cmd.k.Writes && b.keys <= maxBatchKeys { // otherwise no command can join
			b.written[string(key)] = true
		}
	}
}

// take begins the batch, and returns its commands.
func (b *batch) take() (commands []batched) {
	b.mu.Lock()
	defer b.mu.Unlock()
	commands = b.commands
	b.commands, b.written = nil, nil
	return commands
}

// runBatch runs commands in their order, and completes their answers.
func (c *conn) runBatch(commands []batched) {
	var err error
	first := commands[0]
	refused := c.doubt.refuses(first.p.number)
	switch {
	case len(commands) == 1 && refused && first.k.Writes:
		err = errAfterDoubt
	case len(commands) == 1:
		err = c.try(context.Background(), first.p, first.k, first.args)
	case refused && requestOf(commands).MayWrite() || c.fasterOneByOne(commands):
		for one := range slices.Chunk(commands, 1) {
			c.runBatch(one)
		}
		return
	default:
		if err = c.tryTogether(context.Background(), commands); needsSmallerBatch(err) {
			c.runBatch(commands[:len(commands)/2])
			c.runBatch(commands[len(commands)/2:])
			return
		}
	}

	for _, b := range commands {
		if err != nil {
			c.fail(b.p, b.k.Name, err)
		}
		c.replySize = int64(len(b.p.answer.Bytes))
		c.finish(b.p)
		if b.p.done != nil {
			close(b.p.done)
		}
	}
}

// fasterOneByOne reports whether commands would need a transaction that is not worth its risk of conflicts.
func (c *conn) fasterOneByOne(commands []batched) bool {
	few := fewCommands
	if time.Since(c.contended) < contendedFor {
		few = fewContended
	}
	if len(commands) > few || shareCall(commands) {
		return false
	}
	r := requestOf(commands)
	return r.MayWrite() && len(keysRead(r)) > 0
}

func requestOf(commands []batched) *redis.Request {
	r := &redis.Request{V3: commands[0].p.answer.V3}
	for _, b := range commands {
		r.Commands = append(r.Commands, b.args)
	}
	return r
}

// tryTogether runs commands atomically, and adds their answers unless it fails.
func (c *conn) tryTogether(ctx context.Context, commands []batched) error {
	first := commands[0]
	c.flow.await(first.p.number)
	if c.d.tooLate.Load() {
		return errStopping
	}
	db, release, err := c.d.o.Client.Acquire(ctx, first.p.caller)
	if err != nil {
		return err
	}
	defer release()

	r := requestOf(commands)
	var answers [][]byte
	ks := db.Keyspace(c.d.o.Keyspace)
	switch {
	case !r.MayWrite():
		answers, err = c.readTogether(ctx, ks, r)
	case shareCall(commands):
		r.Pipelined = c.d.o.ClusterVersion() >= version.SafeDefaults // an older leaseholder refuses the flag
		answers, _, err = call(ctx, ks, r, first.args[1])
	default:
		before := contention(db)
		again := untilCommitted
		if len(commands) <= fewContended {
			again = oneTry
		}
		answers, _, err = c.transact(ctx, db, r, again)
		if contention(db) > before {
			c.contended = time.Now()
		}
	}
	for i, answer := range answers {
		a := &commands[i].p.answer
		a.Bytes = append(a.Bytes, answer...)
	}
	return err
}

// contention counts the conflicts and waits of a user's transactions on this node.
func contention(db *client.DB) uint64 {
	stats := db.Stats()
	return stats.Conflicts + stats.Waits
}

// readTogether runs commands that only read on one linearizable state.
func (c *conn) readTogether(ctx context.Context, ks *client.Keyspace, r *redis.Request) ([][]byte, error) {
	// Values that turn out too long are read again in smaller batches, so the last reply serves as an estimate.
	room := c.flow.batchBytes()
	if c.replySize*int64(len(r.Commands)) > room || c.flow.account.Closed() {
		return nil, errBusy
	}
	keys, held := r.Keys(), &holdings{d: c.d, memory: &c.memory}
	defer held.release()
	held.growSlots(len(keys))
	if held.slots < len(keys) {
		return nil, errBusy
	}
	found := records{now: time.Now().UnixMilli(), items: make(map[string]client.Item, len(keys))}
	items, err := ks.GetMany(ctx, keys)
	if err != nil {
		return nil, err
	}

	var size int64
	for _, item := range items {
		size += int64(len(item.Value))
		if item.Value != nil {
			found.items[string(item.Key)] = item
		}
	}
	c.replySize = size / int64(len(r.Commands))
	if size > room || held.growBytes(size) != nil {
		return nil, errBusy
	}
	result, err := redis.Run(found, r)
	if err != nil {
		return nil, err
	}
	answers, _, err := redis.Answers(result, len(r.Commands))
	return answers, err
}

// needsSmallerBatch reports whether a batch has done nothing, for a reason that may not apply to fewer of its commands.
func needsSmallerBatch(err error) bool {
	switch doors.Code(err) {
	case doors.CodePermissionDenied, doors.CodeTooLarge, doors.CodeInvalid, doors.CodeDiskFull, doors.CodeFunctionNotFound:
		return true
	case doors.CodeConflict: // a single command needs no transaction
		return true
	}
	return errors.As(err, new(redis.Error))
}
