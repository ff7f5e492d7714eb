package raftstore

import (
	"bytes"
	"slices"
	"sync/atomic"
	"time"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/base/invariant"
	"github.com/locuskv/locus/internal/base/timeline"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/raftstore/internal/jobeval"
	"github.com/locuskv/locus/raftstore/internal/locks"
	"github.com/locuskv/locus/raftstore/internal/reserve"
)

// Rule T5: A blocked command waits outside the sequencer.
// A command that encounters a lock has no effect and moves to the lock wait queue, and the sequencer continues with the
// next. It returns to the head of the sequencer's queue when the lock is released or the range splits. A job step or
// message delivery stops before the blocked call, and waits only if that call is its first. Waiting commands use at
// most a quarter of the queue's capacity, and time out after 2.5 s. Postponed commands (rule A5) keep their own share
// of the capacity while they wait for a lock, and their time in the backlog does not count towards the timeout.
//
// Without it: one slow transaction blocks a whole range. Or an anchor loses its quorum, and abandoned puts fill the
// participant's queue.
//
// Also enforced in eval_tx.go (unless) and the steps of jobs.
//
// Tests: TestT5CommandsAreSetAside, TestT5WaitingEnds, TestT5ATransactionGivesUpInTime, TestOwnWorkWaitsForLocks,
// TestT5ABacklogOutlastsLocks.

// A sequencer that begins with exclusive locks that others have granted does not know how far the clocks of their transactions
// are. Until these locks have ended or are too old for a commit, they count as locks of all keys for whoever writes. They are
// the range's barrier (rule T9).

// maxLockWait bounds the time for which a command or a transaction waits for locks. A client gives an attempt three seconds, so it
// still hears why it was refused.
const maxLockWait = 2500 * time.Millisecond

// ErrLocked stops a command at a key that a transaction has locked, or that can't be written again in the current entry.
// An Evaluator gets it from the Tx. Whatever it makes of it, the call leaves nothing behind, and runs again when the key is free.
var ErrLocked = jobeval.ErrLocked

// lockWait is why a command waits.
type lockWait struct {
	// holder is one of the locks that it waits for. With barrier, it waits for the end of that instead.
	holder  *locks.Lock
	barrier bool
	// writer is set if it waits for a reservation instead.
	writer *reserve.Writer
	// key is a key that it waits for.
	key []byte
	// postponed: it waits for no lock, but for a later entry (eval_postpone.go).
	postponed bool
	// wants has all keys at which it was stopped so far. No younger transaction gets these (rule T4).
	wants locks.Claim
	age   []byte
	// since is the beginning of a series of waits, and began that of the last one, on the store's monotonic clock.
	since, began time.Duration
}

// lockWaitQueue has the commands that wait for locks, in the order of their arrival. Only the evaluation uses it, except for length.
type lockWaitQueue struct {
	waiting []*command
	length  atomic.Int32
	bytes   int
	// backlog and backlogBytes are the part of length and bytes that has come from the postponed queue.
	backlog, backlogBytes int
	barrier               []*locks.Lock
	// needsScan is set when a lock or the barrier is released. lastScan is when the queue was last searched for
	// commands that can resume.
	needsScan bool
	lastScan  time.Duration
}

// take removes and returns the commands for which leaves returns true.
func (a *lockWaitQueue) take(leaves func(*command) bool) (left []*command) {
	a.waiting = slices.DeleteFunc(a.waiting, func(c *command) bool {
		if !leaves(c) {
			return false
		}
		left, a.bytes = append(left, c), a.bytes-c.bytes
		if c.backlog {
			a.backlog, a.backlogBytes = a.backlog-1, a.backlogBytes-c.bytes
		}
		return true
	})
	if len(a.waiting) == 0 && a.bytes != 0 {
		invariant.Fail("an empty lock wait queue counts %d bytes (T5)", a.bytes)
	}
	if a.backlog < 0 || a.backlog > len(a.waiting) {
		invariant.Fail("%d of %d commands that wait for locks count as postponed (T5)", a.backlog, len(a.waiting))
	}
	a.length.Store(int32(len(a.waiting)))
	return left
}

// olderWants reports whether a command that is older than age waits for keys that conflict with a claim.
// One that waits for a reservation does not count, because the claim may be that of the holder.
func (a *lockWaitQueue) olderWants(claim *locks.Claim, age []byte) bool {
	return slices.ContainsFunc(a.waiting, func(c *command) bool {
		return c.wait.writer == nil && bytes.Compare(c.wait.age, age) < 0 && c.wait.wants.Conflicts(claim)
	})
}

// loadLocks gives the sequencer the locks of the range's applied state. REQUIRES: no entry is in flight.
func (q *sequencer) loadLocks(s *replicaState) {
	q.locks, q.bounds = s.locks.Within(keys.Span{}), s.desc.Epoch.Bounds
	q.blocked.barrier, q.blocked.needsScan = q.locks.ExclusiveIn(keys.Span{}), true
}

// lowerBarrier removes the locks from the barrier that have ended, or whose commits are below now.
func (q *sequencer) lowerBarrier(now hlc.Timestamp) {
	a := &q.blocked
	a.barrier = slices.DeleteFunc(a.barrier, func(l *locks.Lock) bool { return !q.locks.Holds(l) || now > l.Deadline() })
	a.needsScan = a.needsScan || len(a.barrier) == 0
}

// holders returns the locks that a command with a claim has to wait for, and hurries their unlocks.
func (b *batch) holders(claim *locks.Claim) []*locks.Lock {
	holders := b.q.locks.Conflicts(claim)
	if len(claim.Writes) > 0 {
		holders = append(holders, b.q.blocked.barrier...)
	}
	b.q.hurryAll(holders)
	return holders
}

// waitFor returns ErrLocked if there are holders, and notes what the command waits for. Without an age it has that of its arrival.
func (b *batch) waitFor(holders []*locks.Lock, claim *locks.Claim, age []byte) error {
	if len(holders) == 0 {
		return nil
	}
	b.stopped = lockWait{holder: holders[0], barrier: slices.Contains(b.q.blocked.barrier, holders[0]), wants: *claim, age: age}
	b.stopped.key = holders[0].Contested(claim)
	return ErrLocked
}

// mayWrite returns ErrLocked if a command has to wait before it writes a key.
func (b *batch) mayWrite(key []byte) error {
	if err := b.mayOverwrite(key); err != nil {
		return err
	}
	if b.taken(key) {
		return b.later(key)
	}
	if b.q.locks.Len() == 0 {
		return nil
	}
	return b.mayAccess(locks.Claim{Writes: [][]byte{bytes.Clone(key)}})
}

// mayGet returns ErrLocked if a command has to wait before it reads a key.
func (b *batch) mayGet(key []byte) error {
	if b.q.locks.Exclusive(key) == nil {
		return nil
	}
	return b.mayScan(keys.KeySpan(key))
}

// mayScan returns ErrLocked if a command has to wait before it reads a span.
func (b *batch) mayScan(span keys.Span) error {
	if b.q.locks.Len() == 0 {
		return nil
	}
	holders := b.q.locks.ExclusiveIn(span)
	if len(holders) == 0 {
		return nil
	}
	b.q.hurryAll(holders)
	if span = span.Clone(); span.End == nil {
		span.End = holders[0].Span().End
	}
	return b.waitFor(holders, &locks.Claim{Reads: []keys.Span{span}}, nil)
}

// mayAccess returns ErrLocked if a command with a claim has to wait.
func (b *batch) mayAccess(claim locks.Claim) error { return b.waitFor(b.holders(&claim), &claim, nil) }

// maySplit returns ErrLocked while a transaction may still commit a write to the range. The child would not have its lock, so the
// child's next leader could give a later put a lower timestamp (rule T9). The barrier keeps new locks away meanwhile.
func (b *batch) maySplit() error {
	b.q.blocked.barrier = b.q.locks.ExclusiveIn(keys.Span{})
	b.q.lowerBarrier(b.entry.TS)
	return b.waitFor(b.q.blocked.barrier, &locks.Claim{}, nil)
}

// mayBlock reports whether the lock wait queue has room for a command. It may take a quarter of what the sequencer's queue
// may, and three quarters together with the backlog. A command of the backlog keeps the room that it has there.
func (q *sequencer) mayBlock(c *command) bool {
	a, limits := &q.blocked, &q.r.store.opts
	n, size := q.backlog()
	n = len(a.waiting) - a.backlog + max(0, n-limits.MaxQueuedCommands/2)
	size = a.bytes - a.backlogBytes + max(0, size-limits.MaxQueuedBytes/2)
	return c.backlog || n < limits.MaxQueuedCommands/4 && size+c.bytes <= limits.MaxQueuedBytes/4
}

// block queues a command that was stopped by ErrLocked.
func (b *batch) block(c *command) {
	q := b.q
	a := &b.q.blocked
	w := b.stopped
	if w.postponed {
		b.postpone(c)
		return
	}
	if !q.mayBlock(c) {
		q.refuseBusy(c, w.key)
		return
	}
	w.began = q.r.store.opts.Monotonic()
	w.since = w.began
	if c.wait != nil && !c.wait.postponed {
		w.since = c.wait.since
	}
	if c.wait != nil {
		w.wants, w.age = w.wants.With(&c.wait.wants), c.wait.age
	} else if w.age == nil {
		w.age = ageAt(b.entry.TS)
	}
	c.wait = &w
	c.timeline.Enter(timeline.LockWait)
	a.waiting, a.bytes = append(a.waiting, c), a.bytes+c.bytes
	a.length.Add(1)
	if c.backlog {
		a.backlog, a.backlogBytes = a.backlog+1, a.backlogBytes+c.bytes
	}
	if limit := patience(c.req); limit < maxLockWait { // the next tick may be too late
		q.r.store.after(max(0, w.since+limit-w.began), func() { q.queue.Post(q.rescanBlocked) })
	}
	if w.writer == nil {
		q.r.store.metrics.lockWaits.Add(1)
		return
	}
	q.reserved.Wait(w.key, w.writer, w.began)
	q.reserved.Renew(w.writer.Txn, true, w.began) // the holder may be waiting for this transaction (rule T20)
}

// refuseBusy refuses a command that cannot wait any longer for a key.
func (q *sequencer) refuseBusy(c *command, key []byte) {
	if c.req.GetLock().GetWaitMs() > 0 { // its coordinator decides what follows (rule T22)
		c.done(&locuspb.Response{Result: &locuspb.Response_Lock{Lock: &locuspb.LockResponse{BusyKey: key}}})
		return
	}
	if c.home != nil {
		c.leave()
		return
	}
	c.fail(q.r.lockedTooLong(key))
}

func (q *sequencer) rescanBlocked() {
	q.blocked.needsScan = true
	q.schedule()
}

// resumeBlocked returns the commands to their queues that need not wait any more, and refuses those that have waited for too long.
func (q *sequencer) resumeBlocked() {
	a, s := &q.blocked, q.r.store
	if len(a.barrier) > 0 {
		q.lowerBarrier(s.clock.Now()) // the next entry is above this
	}
	if len(a.waiting) == 0 {
		return
	}
	now := s.opts.Monotonic()
	if !a.needsScan && now-a.lastScan < s.opts.TickInterval {
		return
	}
	a.needsScan, a.lastScan = false, now
	var resumed []*command
	for _, c := range a.take(func(c *command) bool { return !q.mustWait(c.wait) || now-c.wait.since >= patience(c.req) }) {
		if c.wait.writer != nil {
			q.r.noteReservationWait(c.wait.key, now-c.wait.began)
		} else {
			q.r.noteLockWait(c.wait.key, now-c.wait.began)
		}
		switch late := now-c.wait.since >= patience(c.req); {
		case late && c.req.GetTransact().GetTxn() != nil: // rule T22
			c.try.refusal, resumed = &api.ConflictError{Key: c.wait.key}, append(resumed, c)
		case late:
			q.refuseBusy(c, c.wait.key)
		case c.share > 0:
			q.steps.waiting = append(q.steps.waiting, c)
			q.steps.length.Add(1)
		case c.change != nil: // before those who would take new locks
			resumed = slices.Insert(resumed, 0, c)
		default:
			resumed = append(resumed, c)
		}
	}
	for _, c := range resumed {
		c.timeline.Enter(timeline.Queue)
	}
	if len(resumed) > 0 {
		q.putBack(resumed)
	}
}

func (q *sequencer) mustWait(w *lockWait) bool {
	if w.writer != nil {
		return q.reserved.Blocks(w.key, w.writer)
	}
	if w.barrier {
		return len(q.blocked.barrier) > 0
	}
	return q.locks.Find(w.holder.ID) == w.holder // after a split the table has what is left of it
}

// refuseBlocked refuses the request for a lock that waits here, because its attempt has ended. Otherwise it would be granted, and
// would keep its keys locked for a second (rule T2).
func (q *sequencer) refuseBlocked(id []byte) {
	for _, c := range q.blocked.take(func(c *command) bool { return bytes.Equal(c.req.GetLock().GetId(), id) }) {
		c.done(&locuspb.Response{Result: &locuspb.Response_Lock{Lock: &locuspb.LockResponse{}}})
	}
}

// removeUnlocked removes the locks from the table that the batch has ended.
func (b *batch) removeUnlocked() {
	for _, l := range b.unlocked {
		if b.q.locks.Find(l.ID) != l {
			invariant.Fail("range %s: the lock %x has ended before its entry (T6)", b.q.r.id, l.ID)
		}
		b.q.locks.Remove(l.ID)
	}
	if len(b.unlocked) > 0 {
		b.q.rescanBlocked()
	}
}
