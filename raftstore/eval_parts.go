package raftstore

import (
	"bytes"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/protocol/message"
	"github.com/locuskv/locus/internal/protocol/version"
	"github.com/locuskv/locus/internal/structures/lockqueue"
	"github.com/locuskv/locus/raftstore/internal/entry"
)

// Rule A5: Every command's write of a key is a version with a timestamp of its own.
// An entry consists of parts, which have consecutive timestamps. The commands of a part share its timestamp, and only one
// of them may write each key. A function call also takes the keys that it was called on, because its caller may use the
// timestamp in a condition on them.
//
// A function or a procedure that needs a taken key begins the next part. Replicas apply each part at an engine sequence
// of its own, with an applied state. To snapshots, feeds, backups and garbage collection, a part therefore looks like an
// entry, but the parts share one round of replication:
//
//	entry at 1002:  [ n = 1; a = x ] at 1000   [ n = 2 ] at 1001   [ n = 3; sessions ] at 1002
//
// A snapshot may fall between any two parts, so a part has whole commands with their key records. Only a command with
// independent steps spans several: a delivery of messages, a trigger's step, or a pipeline of Redis commands.
//
// All other writers of a taken key are postponed to a later entry (eval_postpone.go). So are functions before
// version.SafeDefaults, and while the range's parts are over their budget. A writer is refused while its key is over
// its budget (package keybudget).
//
// Only the calls of a lock share a version: that of its queue, within one part. The queue is the cluster's own record,
// and each of up to 2,000 waiters rewrites all of it to renew its entry.
//
// Without it: two clients write the same key and receive the same timestamp. A watch delivers only the second value. The
// first client still passes IfTimestamp, so a lock has two holders.
//
// Tests: TestA5…, TestEveryCallOnAHotKeyIsAChange; the simulation (versions.go: agreeWith) and locus check.

const (
	// versionOverhead is about what the engine stores for a version beside its key and value.
	versionOverhead = 24
	// partBytes is about what the engine stores for the applied state of a part.
	partBytes = 42
)

// nextPart is cut, unless the applied states of the range's parts are over their budget. They are versions of one key.
func (b *batch) nextPart() bool {
	return !b.overBudget(b.q.appliedKey) && b.cut()
}

// cut ends the entry's current part, and reports whether it has. It does not if no key is taken in that part.
// REQUIRES: the part has no unfinished work of the current command.
func (b *batch) cut() bool {
	s := b.q.r.store
	if len(b.at)+len(b.called) == 0 || s.opts.Gate.Version() < version.SafeDefaults {
		return false
	}
	b.recordCauses()
	clear(b.at)
	clear(b.called)
	clear(b.lockQueues)
	clear(b.causes)
	clear(b.recordsAt)

	s.versions.Charge(b.q.appliedKey, partBytes, b.entry.TS)
	b.entry.Cuts = append(b.entry.Cuts, b.entry.End())
	b.entry.TS++
	b.reader.at = b.entry.TS
	s.clock.Advance(b.entry.TS)
	return true
}

// avoidCollision begins the next part before a function that would probably meet a taken key, and have to run again.
func (b *batch) avoidCollision(c *command) {
	if len(b.at) == 0 || !c.mayRunFunction() || lockQueueOf(c.req) != nil {
		return
	}
	if _, written := b.at[string(message.RoutingKey(c.req))]; written || b.collided {
		b.nextPart()
	}
}

// takeCalled takes the keys of a call that it has not written.
func (b *batch) takeCalled(req *locuspb.Request) {
	for _, key := range append([][]byte{message.RoutingKey(req)}, message.Call(req).GetKeys()...) {
		if _, written := b.at[string(key)]; !written {
			b.called[string(key)] = true
		}
	}
}

// taken reports whether the current command can't write a key in this part. The write that ends a lock has a timestamp
// of its own, and leaves the command to wait for that lock (rule T6).
func (b *batch) taken(key []byte) bool {
	if b.overBudget(key) {
		return true
	}
	i, written := b.at[string(key)]
	if written && b.entry.Data[i].TS == 0 {
		return !b.sharesQueue(key) || b.awaited(key)
	}
	return b.called[string(key)] || b.awaited(key)
}

// overBudget reports whether a key has to wait for its next version. Of the calls of a lock, only those that join its
// queue wait, because a refused renewal would lose the lock.
func (b *batch) overBudget(key []byte) bool {
	if !b.q.r.store.versions.Exceeded(key, b.entry.TS) {
		return false
	}
	isQueue := b.current != nil && bytes.Equal(key, lockQueueOf(b.current.req))
	return !isQueue || lockqueue.Joins(message.Call(b.current.req).Argument)
}

// chargeVersion counts a write against the budget of its key. The cluster's own records have no budget.
func (q *sequencer) chargeVersion(w *entry.DataWrite, at hlc.Timestamp) {
	if q.r.id != ids.SystemRange {
		q.r.store.versions.Charge(w.Key, len(w.Key)+len(w.Value)+versionOverhead, at)
	}
}

// chargeEntry counts an entry that another store has evaluated, so that a move of the lease allows no new burst.
func (q *sequencer) chargeEntry(e *entry.Batch) {
	for i := range e.Data {
		q.chargeVersion(&e.Data[i], e.TS)
	}
	if len(e.Cuts) > 0 {
		q.r.store.versions.Charge(q.appliedKey, len(e.Cuts)*partBytes, e.TS)
	}
}

// sharesQueue reports whether the current command is a call of a lock whose queue an earlier call of the part has written.
func (b *batch) sharesQueue(key []byte) bool {
	return b.lockQueues[string(key)] && bytes.Equal(key, lockQueueOf(b.current.req))
}

// lockQueueOf returns the key of the queue if a request is a call of a lock, and nil otherwise.
func lockQueueOf(req *locuspb.Request) []byte {
	if call := message.Call(req); call.GetFunction() == lockqueue.Function {
		return call.Key
	}
	return nil
}
