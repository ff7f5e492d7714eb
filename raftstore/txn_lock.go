package raftstore

import (
	"bytes"
	"cmp"
	"slices"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/base/invariant"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/message"
	"github.com/locuskv/locus/internal/record/keyrecord"
	"github.com/locuskv/locus/raftstore/internal/footprint"
	"github.com/locuskv/locus/raftstore/internal/locks"
)

// Locks are key records, so they are in the log, and survive changes of the leader. Each replica also has them in a table that
// is published with the entry that changes it. The sequencer has a table of its own, with the entries in flight.

// lock evaluates a LockRequest.
func (b *batch) lock(q *locuspb.LockRequest) (*locuspb.Response, error) {
	answer := &locuspb.LockResponse{}
	resp := &locuspb.Response{Result: &locuspb.Response_Lock{Lock: answer}}
	part := footprint.Part{Writes: q.Writes, Conditions: q.Conditions, Reads: q.Reads}
	l := &locks.Lock{ID: q.Id, Granted: b.entry.TS, Age: q.Age, Anchor: q.Anchor, Claim: part.Claim()}
	switch {
	case len(q.Id) != locks.IDLen || l.Empty() || !bytes.Equal(l.Span().Start, q.Key):
		return nil, &api.InvalidArgumentError{Reason: "the request for a lock is not complete"}
	case !b.desc.Span.ContainsSpan(l.Span()):
		answer.RangeEnd = b.desc.Span.End
		return resp, nil
	case hlc.Timestamp(q.Clock).Add(locks.CommitWithin) < b.entry.TS:
		return resp, nil // the anchor's clock would have to follow this one (rule T8), or the request is old
	}
	held := b.q.locks.Find(q.Id)
	if held == nil {
		// The write that ends the lock can't be refused. For a busy key, the coordinator drops its other locks at once.
		if i := slices.IndexFunc(q.Writes, b.overBudget); i >= 0 {
			answer.BusyKey = q.Writes[i]
			return resp, nil
		}
		// It lets one turn of postponed writes go first, so that a series of transactions does not starve them. Behind a long
		// backlog it would miss its coordinator's deadline at every attempt.
		if slices.ContainsFunc(q.Writes, b.awaited) {
			return nil, b.later()
		}
		if ok, err := b.mayLock(l, q.Sole); !ok {
			answer.BusyKey = q.Key
			if holders := b.q.locks.Conflicts(&l.Claim); len(holders) > 0 {
				answer.BusyKey = holders[0].Contested(&l.Claim)
			}
			return resp, err
		}
	}
	expires, err := b.checkPart(&part)
	if err != nil {
		return nil, err
	}
	if held == nil {
		if answer.BusyKey = b.reservedByOlder(&part, q.Age, q.Txn); answer.BusyKey != nil {
			return resp, nil
		}
	}
	if q.Fetch {
		r, found, err := b.reader.get(q.Key)
		if err != nil {
			return nil, b.fail(err)
		}
		answer.Record, expires = getResponse(found, r.Value, r.TS, r.Expires), r.Expires
	}
	for _, key := range q.FetchKeys {
		r, found, err := b.reader.get(key)
		if err != nil {
			return nil, b.fail(err)
		}
		answer.Records = append(answer.Records, getResponse(found, message.Addend(r.Value), r.TS, r.Expires))
		if r.Expires != 0 && (expires == 0 || r.Expires < expires) {
			expires = r.Expires
		}
	}
	if err := b.reportDisk(q, answer); err != nil {
		return nil, err
	}
	if held == nil {
		held = b.grant(l)
	}
	// A repeated request gets the timestamp of the first. The store may be another one than the first time: then its
	// sequencer has found the lock, and waits for it (rule T9).
	answer.Granted = uint64(held.Granted)
	answer.Store = uint64(b.q.r.store.opts.StoreID)
	answer.Expires = uint64(expires)
	return resp, nil
}

// mayLock decides whether a lock is granted, is refused, or waits (ErrLocked). A sole request is the only one of its
// attempt.
//
// Rule T4: A lock holder never waits for an older transaction.
// This is the wait-die scheme, in which waits form no cycle. A lock request is rejected if an older command holds or is
// waiting for one of its keys, and a commit is rejected if an older transaction holds one. The next attempt keeps the
// transaction's age. A lock that ends with the same entry does not count (rule T34).
//
// Commands that hold no locks may wait for any transaction, and so may a transaction that needs only one lock. A
// waiting command counts as waiting for all its keys; a function call, for all the keys that have blocked it so far.
//
// Without it: two transactions deadlock. Or overlapping shared locks starve a put.
//
// Also enforced in txn_commit.go (mayCommit).
//
// Tests: TestT4WaitDie, TestT4ACommitDies, TestT4WaitingCommandsCount.
func (b *batch) mayLock(l *locks.Lock, sole bool) (ok bool, err error) {
	holders := slices.DeleteFunc(b.holders(&l.Claim), func(h *locks.Lock) bool { return locks.SameAttempt(h.ID, l.ID) })
	queues := sole && len(holders) > 0
	if !queues && (b.anyOlder(holders, l.Age) || b.q.blocked.olderWants(&l.Claim, l.Age)) {
		return false, nil
	}
	return len(holders) == 0, b.waitFor(holders, &l.Claim, l.Age)
}

// anyOlder reports whether one of the holders is older than age. A lock that ends with this entry does not count,
// because waiting for it cannot form a cycle.
func (b *batch) anyOlder(holders []*locks.Lock, age []byte) bool {
	return slices.ContainsFunc(holders, func(h *locks.Lock) bool {
		return bytes.Compare(h.Age, age) < 0 && !slices.Contains(b.unlocked, h)
	})
}

// grant writes a lock with the entry.
func (b *batch) grant(l *locks.Lock) *locks.Lock {
	for _, key := range l.Writes {
		if h := b.q.locks.Exclusive(key); h != nil && !locks.SameAttempt(h.ID, l.ID) {
			invariant.Fail("range %s: the locks %x and %x have the same key (T4)", b.q.r.id, h.ID, l.ID)
		}
	}
	b.q.locks.Add(l)
	b.q.ride.noteGrant(l.Granted)
	b.setRecord(l.Record())
	for _, key := range l.Writes {
		b.setRecord(locks.Held(key, l.Granted))
	}
	return l
}

// lockSize estimates the bytes that a LockRequest takes in the sequencer's queue and in an entry.
func lockSize(q *locuspb.LockRequest) int {
	size := keys.WriteOverhead + len(q.Anchor) + (len(q.Reads)+len(q.Conditions))*readWeight
	for _, key := range q.Writes {
		size += 4*len(key) + 2*keys.WriteOverhead
	}
	for _, r := range q.Reads {
		size += len(r.Key) + len(r.End)
	}
	return size
}

// loadLocks reads the locks of a span from the engine; nil if there are none.
func (s *Store) loadLocks(span keys.Span, seq ids.Seq) (table *locks.Table, failed error) {
	err := s.storedReader(seq).records(keyrecord.Lock, span, func(r *keyrecord.Record) bool {
		var l *locks.Lock
		if l, failed = locks.FromRecord(r); failed != nil {
			return false
		}
		if table == nil {
			table = &locks.Table{}
		}
		table.Add(l)
		return true
	})
	return table, cmp.Or(err, failed)
}

// planLocks sets the tables of locks that a range and a split's child have after an accepted entry.
func (a *applier) planLocks(o *outcome) (err error) {
	table := o.r.apply.locks
	if c := o.child; c != nil {
		if c.locks, err = table.Within(c.desc.Span).After(o.entry.Records, c.desc.Span); err != nil {
			return err
		}
		table = table.Within(o.desc.Span)
	}
	o.r.apply.locks, err = table.After(o.entry.Records, o.r.apply.desc.Span)
	return err
}
