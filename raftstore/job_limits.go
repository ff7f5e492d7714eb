package raftstore

import (
	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/raftstore/internal/keyrecord"
)

// A range's tasks and messages have a limit (rule Q4). Their size is kept by the leaseholder's evaluation. It begins with
// what the due queue finds when the replica begins to lead, and may be wrong by a few entries.

func holds(k keyrecord.Kind) bool { return k == keyrecord.Task || k == keyrecord.Outbox }

// roomFor returns an error if the range has no room for another task or message. own is true for the calls of tasks and
// messages.
//
// Rule Q4: Internal calls have more queue space than clients.
// A range accepts up to Options.MaxHeldBytes (1 GiB) of tasks and messages from clients, and up to twice that from
// calls that it runs itself. A job counts as a client, and waits for space.
//
// Without it: two full ranges send messages to each other and deadlock, because neither can accept the message that
// would free space.
//
// Tests: TestQ4OwnCallsHaveRoomWhenClientsHaveNone, TestQ4ASplitMakesRoom, TestQ4AJobWaitsForRoom.
func (r *Replica) roomFor(own bool) error {
	limit := r.store.opts.MaxHeldBytes
	if own {
		limit *= 2
	}
	if r.seq.held.Load() < limit {
		return nil
	}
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
