package raftstore

import (
	"bytes"
	"cmp"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/base/invariant"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/record/keyrecord"
	"github.com/locuskv/locus/raftstore/internal/entry"
	"github.com/locuskv/locus/raftstore/internal/jobeval"
	"github.com/locuskv/locus/raftstore/internal/locks"
)

// A lock ends in one of three ways: by the message of its commit, by its coordinator's word that there will be none, or because
// the anchor's log has passed its deadline without one. The lock is the receipt of the message (rule T3).

// unlocksJob stands for the messages that end locks, where the index of the outbox counts the bytes of each job.
var unlocksJob = []byte{0}

// sendUnlock ends a lock, in all ranges that have a part of it. It calls done once, on any worker.
func (s *Store) sendUnlock(m *locuspb.Unlock, done func(ok bool)) {
	s.opts.Carry(&locuspb.Request{Op: &locuspb.Request_Unlock{Unlock: m}}, func(resp *locuspb.Response) {
		end := resp.GetUnlock().GetRangeEnd()
		if len(end) == 0 || bytes.Compare(m.End, end) <= 0 {
			done(resp.GetUnlock() != nil)
			return
		}
		rest := proto.CloneOf(m)
		rest.Key = end
		s.sendUnlock(rest, done)
	})
}

// detach is for a dueHandler that has to ask another range. It gives up the record's place in the due queue at once: a range that
// does not answer would take all places, and keep the keys of other ranges locked. The record is due again after pause, until it
// is gone. detach returns nil if the last call for it has not ended yet; otherwise the caller ends this one with the result.
func (r *Replica) detach(d dueRecord, pause time.Duration, done func(again hlc.Timestamp)) (end func()) {
	key, now := d.engineKey(), r.store.clock.Now()
	if !r.outgoing.claim(key) {
		done(now.Add(undeliveredPause))
		return nil
	}
	done(now.Add(pause))
	return func() { r.outgoing.free(key) }
}

// deliverUnlock delivers a message of a commit. It is called as a dueHandler is.
//
// Rule T32: A delivered message of a commit leaves the outbox with a later entry.
// Once its lock has ended, nobody waits for the message, and it does not count towards the limit of rule T15. The next
// entry that the anchor writes anyway removes it. It gets an entry of its own only if it becomes due again, after half a
// second. Until then a new leaseholder may deliver it again, which has no effect (rule T3).
//
// Without it: a transaction over two ranges writes four entries instead of three. Or an idle range keeps its last
// messages for ever.
//
// Tests: TestT32….
func (s *Store) deliverUnlock(r *Replica, d dueRecord, m *locuspb.Unlock, done func(again hlc.Timestamp)) {
	if err := r.fillOutbox(); err != nil { // the messages of earlier leaders count towards maxUnlockBytes
		s.fatal(err)
		return
	}
	if r.outbox.isSpent(d) {
		s.forgetWhenDue(r, d, done)
		return
	}
	end := r.detach(d, undeliveredPause, done)
	if end == nil {
		return
	}
	s.sendUnlock(m, func(ok bool) {
		if !ok || r.outbox.spend(d) {
			end()
			return
		}
		s.forgetWhenDue(r, d, func(hlc.Timestamp) { end() })
	})
}

// removeSpent removes delivered messages of commits, as far as the batch has an entry with room for that.
func (b *batch) removeSpent() {
	for !b.empty() && !b.full() && b.failed == nil {
		d, ok := b.q.r.outbox.nextSpent()
		if !ok {
			return
		}
		if rec := b.jobs().dueNow(&d); rec != nil {
			b.dropRecord(rec)
		}
	}
}

// unlocksOf reports whether a message of the commit at a timestamp is still undelivered.
func (r *Replica) unlocksOf(bounds uint64, anchor []byte, commit hlc.Timestamp) (open bool, failed error) {
	v, err := r.acquireReadPoint(bounds, 0)
	if err != nil {
		return false, err
	}
	defer v.release()
	err = r.messages(v.seq, keys.KeySpan(anchor), func(rec *keyrecord.Record) bool {
		var m *locuspb.Message
		m, failed = decodeMessageRecord(rec)
		open = hlc.Timestamp(m.GetUnlock().GetCommit()) == commit
		return !open && failed == nil
	})
	if err = cmp.Or(err, failed); err != nil {
		r.store.fatal(err)
	} else if open && !r.snapshot().leaseholder {
		err = r.notLeaseholder()
	}
	return open, err
}

// unlock evaluates an Unlock.
//
// Rule T3: A lock is identified by its attempt and its timestamp.
// Every attempt has a unique ID. A commit message releases only the lock that it identifies, in every range that holds
// a piece of that lock. If the lock is gone, its writes have already been made. A repeated request for an existing lock
// returns the original timestamp.
//
// Without it: a delayed request locks a key again. A duplicate of the commit message then overwrites a newer value.
//
// Also enforced in txn_lock.go (lock).
//
// Tests: TestT3AMessageNamesItsLock, TestT3AttemptsHaveIDsOfTheirOwn, TestT3AnUnlockInFlightIsRepeated,
// TestSplitDividesALock.
func (b *batch) unlock(m *locuspb.Unlock) *locuspb.Response {
	if b.current.ridesUntil != 0 {
		b.rode++
	}
	l := b.q.locks.Find(m.Id)
	switch {
	case l == nil && m.Commit == 0:
		b.q.refuseBlocked(m.Id)
	case l != nil && (m.Commit == 0 || l.Granted == hlc.Timestamp(m.Granted)):
		b.endLock(l, m)
	}
	return &locuspb.Response{Result: &locuspb.Response_Unlock{Unlock: &locuspb.UnlockResponse{RangeEnd: b.desc.Span.End}}}
}

// endLock ends a lock with this entry, and makes those writes of a message that are to its keys.
//
// Rule T6: A lock is held until the end of the entry that releases it.
// Other commands in that entry are still blocked by it.
//
// Without it: a put that was waiting for the key joins the same entry. A snapshot between the two writes finds the
// put where it looks for the transaction's write (rule T12).
//
// Also enforced in txn_waitqueue.go (removeUnlocked).
//
// Tests: TestT6ALockLastsToTheEndOfItsEntry.
func (b *batch) endLock(l *locks.Lock, m *locuspb.Unlock) {
	if slices.Contains(b.unlocked, l) {
		return
	}
	b.unlocked = append(b.unlocked, l)
	b.dropRecord(&keyrecord.Record{Kind: keyrecord.Lock, Key: l.Span().Start, ID: l.ID})
	for _, key := range l.Writes {
		b.dropRecord(locks.Held(key, l.Granted))
	}
	commit := hlc.Timestamp(m.GetCommit())
	if commit >= b.entry.TS {
		invariant.Fail("range %s: the entry at %s has writes from %s (T8, I14)", b.q.r.id, b.entry.TS, commit)
	}
	if commit != 0 {
		b.q.reserved.Committed(txnOfAge(l.Age).ID)
	}
	by := jobeval.Cause{Job: string(m.GetJob()), Depth: m.GetDepth()}
	for _, w := range m.GetWrites() {
		if !l.Writing(w.Key) {
			continue // a split has given the key to another range
		}
		b.addCaused([]entry.DataWrite{{Key: w.Key, Value: w.Value, Delete: w.Delete, Expires: hlc.Timestamp(w.Expires), TS: commit}}, by)
		if w.Delete {
			b.setRecord(locks.Deleted(w.Key, commit, b.entry.TS))
		}
	}
}

// settleLock is the dueHandler of locks. Its transaction can't commit any more, so it asks the anchor whether it has.
//
// Rule T2: The anchor's log decides the outcome.
// An attempt submits its commit once. The coordinator releases the locks itself only if that commit was rejected or
// never evaluated, and doing so also cancels lock requests that are still waiting.
//
// When a lock is one second old, the participant queries the anchor. It releases the lock if the anchor has no message
// for it and the anchor's log is more than a second past the lock's timestamp. The anchor writes an empty entry first
// if necessary, and its response is linearizable (rule R9).
//
// Without it: the response to the commit is lost, and the coordinator releases the locks of a committed transaction. Or
// the anchor decides by its clock, and a new leader with a slower clock still accepts the commit.
//
// Also enforced in settleMessage, which answers for the anchor.
//
// Tests: TestT2LocksAreLeftToTheLog, TestT2ADropEndsAWaitingRequest, TestT2TheLogPassesTheDeadline,
// TestT2ACommittedLockStays.
func (s *Store) settleLock(r *Replica, d dueRecord, done func(hlc.Timestamp)) {
	l := r.snapshot().locks.Find(d.id)
	if l == nil || uint64(l.Granted) != d.revision {
		done(0)
		return
	}
	end := r.detach(d, busyPause, done)
	if end == nil {
		return
	}
	req := &locuspb.SettleRequest{Key: l.Anchor, Id: l.ID, Deadline: uint64(l.Deadline())}
	s.opts.Carry(&locuspb.Request{Op: &locuspb.Request_Settle{Settle: req}}, func(resp *locuspb.Response) {
		if answer := resp.GetSettle(); answer == nil || answer.Open || hlc.Timestamp(answer.Gone) <= l.Deadline() {
			end()
			return
		}
		r.seq.submit(&command{act: func(b *batch) (*locuspb.Response, error) {
			if b.q.locks.Holds(l) {
				b.endLock(b.q.locks.Find(l.ID), nil)
				s.metrics.locksAbandoned.Add(1)
			}
			return &locuspb.Response{}, nil
		}, done: func(*locuspb.Response) { end() }})
	})
}
