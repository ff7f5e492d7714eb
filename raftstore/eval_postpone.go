package raftstore

import (
	"bytes"
	"slices"
	"sync/atomic"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/base/invariant"
	"github.com/locuskv/locus/internal/base/timeline"
	"github.com/locuskv/locus/raftstore/internal/entry"
	"github.com/locuskv/locus/raftstore/internal/keybudget"
	"github.com/locuskv/locus/raftstore/internal/keyqueue"
)

// A command that may not write a key in the current entry is postponed to a later one (rule A5).
//
// Later writers of the key queue behind the postponed ones. The exceptions are job steps and slow calls, which have
// their own entries, commits that hold locks in other ranges, and lock requests, which wait for one turn of the queue
// only. Entries of postponed commands alternate with ordinary entries and have a separate limit in flight, 16 by
// default, so commands on other keys do not wait for the backlog.

// postponedFactor times Options.MaxInflightEntries bounds the entries of postponed commands in flight, and with that
// the puts of one key per round of replication. No further one is begun while they have Options.MaxEntryBytes in total.
const postponedFactor = 4

// postponedQueue has the commands that wait for a later entry. Only the evaluation uses it, except for length.
type postponedQueue struct {
	keyqueue.Queue[*command]
	length atomic.Int32
	bytes  int
	// served: the sequencer's current or last step evaluated postponed commands.
	served bool
}

func (p *postponedQueue) pop() *command {
	c := p.Pop()
	p.bytes -= c.bytes
	p.length.Add(-1)
	if p.bytes < 0 || p.Empty() && p.bytes != 0 {
		invariant.Fail("%d postponed commands count %d bytes (A5)", p.length.Load(), p.bytes)
	}
	return c
}

func (p *postponedQueue) clear() (all []*command) {
	for !p.Empty() {
		all = append(all, p.pop())
	}
	return all
}

// awaited reports whether the current command has to queue behind postponed commands of a key.
func (b *batch) awaited(key []byte) bool { return b.queues && b.q.postponed.Has(key) }

// later stops the current command, and notes the keys for which it is to be postponed.
func (b *batch) later(keys ...[]byte) error {
	b.stopped = lockWait{postponed: true}
	for _, key := range keys {
		b.stopped.wants.Writes = append(b.stopped.wants.Writes, bytes.Clone(key))
	}
	return ErrLocked
}

// mayAdd returns ErrLocked unless all writes can go into this entry.
func (b *batch) mayAdd(writes []entry.DataWrite) error {
	if !slices.ContainsFunc(writes, func(w entry.DataWrite) bool { return b.taken(w.Key) }) {
		return nil
	}
	keys := make([][]byte, len(writes))
	for i := range writes {
		keys[i] = writes[i].Key
	}
	return b.later(keys...)
}

// mayMutate is mayAdd for a client's write. Reservations come first, so that the backlog of a reserved key drains.
func (b *batch) mayMutate(w *locuspb.WriteRequest) error {
	for _, m := range w.Mutations {
		if err := b.mayOverwrite(m.Key); err != nil {
			return err
		}
	}
	for _, m := range w.Mutations {
		if b.taken(m.Key) {
			return b.later(claimOf(w).Writes...)
		}
	}
	return nil
}

// postpone evaluates a command that was stopped by later in the entry's next part, or else queues it. Such commands may
// take half of what the sequencer's queue may. One that has already waited is not refused, and its time in the backlog
// does not count as waiting for locks.
//
// A command whose key is over its budget is always refused, because it would hold up those of other keys in the queue.
func (b *batch) postpone(c *command) {
	if slices.ContainsFunc(b.stopped.wants.Writes, b.overBudget) {
		c.fail(keybudget.ErrExceeded)
		return
	}
	if c.mayRunFunction() && !slices.ContainsFunc(b.stopped.wants.Writes, b.awaited) && b.nextPart() {
		b.collided = true
		b.command(c)
		return
	}

	p, limits := &b.q.postponed, &b.q.r.store.opts
	b.postponed = true
	c.timeline.Enter(timeline.Queue)
	n, size := b.q.backlog()
	switch {
	case p.served: // it is still the head of the queue
	case c.wait == nil && n > 0 && (n >= limits.MaxQueuedCommands/2 || size+c.bytes > limits.MaxQueuedBytes/2):
		c.fail(&api.OverloadedError{What: "a key of range " + b.q.r.id.String(), RetryAfter: retryAfter})
	default:
		c.backlog = true
		if c.wait != nil {
			c.wait.postponed = true
		}
		p.Push(c, b.stopped.wants.Writes)
		p.bytes += c.bytes
		p.length.Add(1)
	}
}

// backlog returns the number and size of the postponed commands, including those that are waiting for a lock.
func (q *sequencer) backlog() (n, size int) {
	return int(q.postponed.length.Load()) + q.blocked.backlog, q.postponed.bytes + q.blocked.backlogBytes
}

// postponedDue reports whether there are postponed commands, and room for an entry of them. A descriptor change that
// waits or is in flight takes precedence (rule A2).
func (q *sequencer) postponedDue() bool {
	if q.postponed.Empty() {
		return false
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	entries, size := 0, 0
	for _, f := range q.mu.inflight {
		if f.postponed {
			entries, size = entries+1, size+f.bytes
		}
	}
	limits := &q.r.store.opts
	return !q.changeFirstLocked() && entries < postponedFactor*limits.MaxInflightEntries && size < limits.MaxEntryBytes
}

// runPostponed evaluates postponed commands until one is postponed again, and returns their number.
func (q *sequencer) runPostponed(b *batch) (n int) {
	p, now := &q.postponed, q.timer.Elapsed()
	for ; !p.Empty() && !b.full() && n < q.r.store.opts.MaxEntryCommands; n++ {
		now = q.runOne(b, p.Head(), now)
		if b.postponed {
			break
		}
		p.pop()
	}
	return n
}
