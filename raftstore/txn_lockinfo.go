package raftstore

import (
	"bytes"
	"cmp"
	"math"
	"slices"
	"time"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/record/keyrecord"
	"github.com/locuskv/locus/raftstore/internal/locks"
)

// Operators see what unfinished transactions have left in a range: locks in a participant, and undelivered messages in an anchor.
// Nothing here is on the path of a command or a read.

// TransactionPart is the part of a transaction in one participant: a lock, or the anchor's message that ends it. Its keys are
// global, and must not be changed.
type TransactionPart struct {
	Attempt []byte        // the same in all parts of a transaction
	Age     time.Duration // since the lock was granted, or since the commit
	Anchor  []byte
	First   []byte // the lowest key of the lock
	Writes  [][]byte
	Reads   []keys.Span // of a lock only
}

// RangeLocks has the oldest locks and undelivered messages of a range, the oldest first, and the numbers of all.
type RangeLocks struct {
	Locks, Undelivered          []TransactionPart
	LockCount, UndeliveredCount int
}

// OldTransaction names a range in which a transaction has had a lock or an undelivered message for long.
type OldTransaction struct {
	Range   ids.RangeID
	Attempt []byte
}

// RangeLocks lists up to limit locks of a range, and as many undelivered messages, as far as this store's replica has applied the
// log. It calls done at most once, on any worker.
func (s *Store) RangeLocks(id ids.RangeID, limit int, done func(RangeLocks, error)) {
	r := s.replica(id)
	if r == nil || s.stopped() {
		done(RangeLocks{}, &api.RangeNotFoundError{Range: id})
		return
	}
	s.exec.Go(QueueRead, func() { done(r.listLocks(limit)) })
}

func (r *Replica) listLocks(limit int) (RangeLocks, error) {
	var waiting []*keyrecord.Record // up to about maxUnlockBytes
	if err := r.unlockRecords(func(rec *keyrecord.Record) bool {
		waiting = append(waiting, rec)
		return true
	}); err != nil {
		return RangeLocks{}, err
	}
	held := slices.SortedStableFunc(r.snapshot().locks.All(), func(a, b *locks.Lock) int { return cmp.Compare(a.Granted, b.Granted) })
	slices.SortStableFunc(waiting, func(a, b *keyrecord.Record) int { return cmp.Compare(a.Due, b.Due) })
	out, now := RangeLocks{LockCount: len(held), UndeliveredCount: len(waiting)}, r.store.clock.Now()
	for _, l := range held[:min(len(held), limit)] {
		out.Locks = append(out.Locks, partOfLock(l, now))
	}
	for _, rec := range waiting[:min(len(waiting), limit)] {
		m, err := decodeMessageRecord(rec)
		if err != nil {
			return RangeLocks{}, err
		}
		p := TransactionPart{Attempt: attemptOfLock(rec.ID), Age: max(0, now.Sub(rec.Due)), Anchor: rec.Key, First: m.GetUnlock().GetKey()}
		for _, w := range m.GetUnlock().GetWrites() {
			p.Writes = append(p.Writes, w.Key)
		}
		out.Undelivered = append(out.Undelivered, p)
	}
	return out, nil
}

// LocksWithID returns the locks with an id in all replicas of this store. There are several if a split has divided one.
func (s *Store) LocksWithID(id []byte) (parts []TransactionPart) {
	for _, r := range s.awakeReplicas() { // a range with locks does not quiesce
		if l := r.snapshot().locks.Find(id); l != nil {
			parts = append(parts, partOfLock(l, s.clock.Now()))
		}
	}
	return parts
}

func partOfLock(l *locks.Lock, now hlc.Timestamp) TransactionPart {
	return TransactionPart{
		Attempt: attemptOfLock(l.ID), Age: max(0, now.Sub(l.Granted)), Anchor: l.Anchor, First: l.Span().Start, Writes: l.Writes, Reads: l.Reads,
	}
}

// OldTransactions finds up to limit locks and undelivered messages that are older than age, in the ranges that this store leads.
// It calls done at most once, on any worker. A range without key records that become due costs no read.
func (s *Store) OldTransactions(age time.Duration, limit int, done func([]OldTransaction)) {
	// Locks and messages are key records, on which their leaseholder acts until they are removed.
	busy := distinct(s.replicasOf(s.dueQueues.active.Due(hlc.Max, math.MaxInt)))
	if len(busy) == 0 || s.stopped() {
		done(nil)
		return
	}
	s.exec.Go(QueueRead, func() {
		var found []OldTransaction
		now := s.clock.Now()
		for _, r := range busy {
			note := func(id []byte, since hlc.Timestamp) bool {
				if now.Sub(since) > age && len(found) < limit {
					found = append(found, OldTransaction{r.id, attemptOfLock(id)})
				}
				return len(found) < limit
			}
			for l := range r.snapshot().locks.All() {
				note(l.ID, l.Granted)
			}
			// This fails while the range is being split, for example. The next search has its messages.
			_ = r.unlockRecords(func(rec *keyrecord.Record) bool { return note(rec.ID, rec.Due) })
		}
		done(found)
	})
}

// unlockRecords calls f with the outbox records of transactions, until it returns false. Their Due is the commit's timestamp.
func (r *Replica) unlockRecords(f func(*keyrecord.Record) bool) (failed error) {
	desc := r.snapshot().desc
	if desc == nil || r.store.stopped() {
		return &api.RangeNotFoundError{Range: r.id}
	}
	v, err := r.acquireReadPoint(desc.Epoch.Bounds, 0)
	if err != nil {
		return err
	}
	defer v.release()
	index, err := r.outboxFor(v.desc.Span)
	if err != nil || index != nil && r.outbox.partsBytes(unlocksJob) == 0 {
		return err
	}
	err = r.messages(v.seq, v.desc.Span, func(rec *keyrecord.Record) bool {
		var m waitingMessage
		m, failed = waitingOf(rec)
		return failed == nil && (!bytes.Equal(m.job, unlocksJob) || f(rec))
	})
	return cmp.Or(err, failed)
}

// attemptOfLock returns the id of the attempt that a lock's id begins with.
func attemptOfLock(id []byte) []byte { return bytes.Clone(id[:min(len(id), locks.AttemptLen)]) }
