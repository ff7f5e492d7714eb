package raftstore

import (
	"sync/atomic"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/record/keyrecord"
	"github.com/locuskv/locus/raftstore/internal/jobeval"
)

// A range's tasks and messages have a limit (rule Q4). Their size is kept by the leaseholder's evaluation. It begins with
// what the due queue finds when the replica begins to lead, and may be wrong by a few entries.

// heldBytes is about how many bytes of tasks and of messages a range has.
type heldBytes struct{ tasks, messages atomic.Int64 }

// add counts the bytes of records, if they are tasks or messages.
func (h *heldBytes) add(k keyrecord.Kind, n int64) {
	switch k {
	case keyrecord.Task:
		h.tasks.Add(n)
	case keyrecord.Outbox:
		h.messages.Add(n)
	}
}

// roomFor returns an error if the range has no room for another task or message. own is true for a message that the call
// of a task or a message sends, and depth is then the place of that call in its chain.
//
// Rule Q4: Internal calls have more queue space than clients.
// A range accepts up to Options.MaxHeldBytes (1 GiB) of tasks and messages together from clients. The calls that it runs
// itself can have twice that in messages, and the messages that it receives twice that in tasks. A job counts as a
// client, and waits for space.
//
// Without it: two full ranges send messages to each other and deadlock, because neither can accept the message that
// would free space. Or messages to a procedure fill a range with tasks, none of which can send a message and end.
//
// Tests: TestQ4….
func (r *Replica) roomFor(own bool, depth uint32) error {
	held := &r.seq.held
	if own {
		return r.checkRoom(held.messages.Load(), r.store.opts.chainLimit(depth))
	}
	return r.checkRoom(held.tasks.Load()+held.messages.Load(), r.store.opts.MaxHeldBytes)
}

// roomToAdopt is roomFor for a message that becomes a task.
func (r *Replica) roomToAdopt(depth uint32) error {
	return r.checkRoom(r.seq.held.tasks.Load(), r.store.opts.chainLimit(max(depth, 1)-1))
}

// chainLimit returns the limit for the messages of a call at a depth of its chain, and for the tasks that they become.
//
// Rule Q8: The deepest calls of full ranges can always continue.
// Each depth has more room than the one before, by more than one call adds. So a call waits only for deeper ones, and
// chains have a greatest depth. Nor does it queue behind shallower calls: each depth has its own lanes in the due queue,
// and a full range delivers messages to procedures one by one. Messages to other functions keep their order (rule Q2), and
// dead tasks and those that are not due keep their room, so these can still block a range. Options.OnFull reports that.
//
// Without it: procedures send two messages for each that they get. Every task waits for room for its messages, and every
// message for room for its task.
//
// Tests: TestQ8….
func (o *Options) chainLimit(depth uint32) int64 {
	step := max(o.MaxHeldBytes/jobeval.MaxDepth, 2*int64(o.MaxCommandBytes))
	return 2*o.MaxHeldBytes + int64(min(depth, jobeval.MaxDepth))*step
}

func (r *Replica) checkRoom(used, limit int64) error {
	if used < limit {
		return nil
	}
	r.store.opts.OnFull(r.id, used, limit)
	return &api.OverloadedError{What: "tasks and messages of range " + r.id.String(), RetryAfter: retryAfter}
}

// maxWaitingPartsBytes bounds the undelivered parts of a job in a range, but for those of one step. Puts are better left
// unread: they take no room, count as lag, and are folded into fewer parts when many are read at once.
const maxWaitingPartsBytes = 2 * MaxPartsBytes

// roomForParts returns an error if a window job has to wait until more of its parts are delivered.
func (r *Replica) roomForParts(job []byte) error {
	if r.outbox.partsBytes(job) < maxWaitingPartsBytes {
		return nil
	}
	return &api.OverloadedError{What: "the delivery to the job's results", RetryAfter: retryAfter}
}

// maxHeldRest bounds what a task or a message has besides its argument: mainly a key and the name of a function.
const maxHeldRest = 16 << 10

// checkHeld refuses a task or a message of so many bytes that its record, with the error of an attempt, would be too large for
// the engine. No replica could apply its entry (rule A6).
func checkHeld(size int, argument []byte) error {
	if len(argument) > keys.MaxValueLen {
		return &api.LimitError{What: "argument of a task or of a call that is sent", Limit: keys.MaxValueLen, Got: int64(len(argument))}
	}
	if rest := size - len(argument); rest > maxHeldRest {
		return &api.LimitError{What: "key and function name of a task or of a call that is sent", Limit: maxHeldRest, Got: int64(rest)}
	}
	return nil
}
