package raftstore

import (
	"bytes"
	"encoding/binary"
	"time"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/raftstore/internal/footprint"
	"github.com/locuskv/locus/raftstore/internal/locks"
	"github.com/locuskv/locus/raftstore/internal/reserve"
)

// A command that would write a reserved key waits in the lock wait queue (rule T18). One that may hold locks is refused
// instead, and its coordinator begins another attempt (rule T20).

// mayOverwrite returns ErrLocked if the current command has to wait for the reservation of a key.
//
// Rule T18: Writers wait for reservations, for at most a second.
// A plain write or function call waits for the present holders of a key, and goes before the next ones. After a second,
// or if the lock wait queue is full, it proceeds and ends their reservations. A commit waits only for older
// transactions. Plain reads, snapshots, feeds and the delivery of committed writes never wait for a reservation.
//
// Without it: one quick writer starves a slow transaction, or a queue of transactions starves a put.
//
// Tests: TestT18WritersWait, TestT18AWriterGoesBeforeTheNextHolder, TestT18AWriteWaitsForASecond.
func (b *batch) mayOverwrite(keys ...[]byte) error {
	c := b.current
	if b.q.reserved.Empty() || !b.q.mayBlock(c) { // a reservation is no reason to refuse a write
		return nil
	}
	if c.writer == nil {
		c.writer = &reserve.Writer{}
		c.writer.Txn, _ = txnOf(c.req.GetTransact().GetTxn())
	}
	c.writer.Admitted = c.backlog
	for _, key := range keys {
		if b.q.reserved.Blocks(key, c.writer) {
			b.stopped = lockWait{writer: c.writer, key: bytes.Clone(key)}
			return ErrLocked
		}
	}
	return nil
}

// reservedByOlder returns a key that a part of an attempt can't write because an older transaction has reserved it; nil
// if there is none. An attempt without a Txn is a plain write, and ignores reservations after a second.
//
// Rule T20: Waits for reservations form no lasting cycle.
// Reservations and locks have the age of the transaction's first run. A request that may hold locks never waits for a
// reservation: it ignores a younger one, and otherwise drops its locks and tries again.
//
// A transaction that waits for a key yields its other reservations. Its client says so for a get, and its coordinator
// for a commit. If all holders of a key are yielding, a waiter that has other reservations joins them if it is
// compatible, and replaces them if it is older.
//
// Without it: two transactions reserve a and b in opposite orders, and wait until a reservation expires.
//
// Tests: TestT20LockHoldersDoNotWait, TestT20OppositeOrders, TestT20AWaitingCommitYields.
func (b *batch) reservedByOlder(p *footprint.Part, age []byte, txn *locuspb.Txn) []byte {
	if b.q.reserved.Empty() {
		return nil
	}
	w := &reserve.Writer{Txn: txnOfAge(age)}
	if txn == nil && b.entry.TS.Sub(hlc.Timestamp(w.Age)) >= reserve.MaxWriterWait {
		return nil
	}
	for _, key := range p.Writes {
		if b.q.reserved.Blocks(key, w) {
			return key
		}
	}
	return nil
}

// mayCommitReserved returns an error if a reservation in the anchor holds up a commit.
func (b *batch) mayCommitReserved(a *try) (err error) {
	if len(a.parts) == 0 {
		err = b.mayOverwrite(a.own.Writes...)
	} else if key := b.reservedByOlder(&a.own, a.age, a.req.GetTransact().Txn); key != nil {
		a.busy, err = key, errTryAgain
	}
	if err == nil {
		return nil
	}
	if claim := a.own.Claim(); len(b.holders(&claim)) == 0 {
		if _, err := b.checkPart(&a.own); err != nil {
			return err // it would wait in vain
		}
	}
	return err
}

// endReservations ends the reservations of a transaction whose commit is in this entry.
func (b *batch) endReservations(t *locuspb.Txn) {
	if txn, ok := txnOf(t); ok {
		b.q.reserved.Committed(txn.ID)
	}
}

// rank returns the part of an age that all attempts of a transaction share. With a Txn, it also orders the reservations.
func (t *transaction) rank() []byte {
	if txn, ok := txnOf(t.req.GetTransact().Txn); ok {
		return append(ageAt(hlc.Timestamp(txn.Age)), txn.ID[:]...)
	}
	command := callIDOf(t.req.Session)
	return append(ageAt(t.since), command[:]...)
}

// txnOfAge returns the transaction whose rank an age begins with.
func txnOfAge(age []byte) reserve.Txn {
	if len(age) < 8+len(reserve.ID{}) {
		return reserve.Txn{}
	}
	return reserve.Txn{Age: binary.BigEndian.Uint64(age), ID: reserve.ID(age[8:])}
}

// refused continues a transaction whose attempt was refused, and has dropped its locks.
func (a *try) refused() {
	s, isRun := a.r.store, a.req.GetTransact().Txn != nil
	waited := a.waited()
	switch {
	case a.busy == nil:
	case isRun && waited+a.pause >= patience(a.req): // rules T7 and T22
		a.outdated, a.refusal = false, &api.ConflictError{Key: a.busy}
		a.submit()
		return
	case waited >= maxLockWait:
		a.fail(blocked("a range of the transaction", "has locked keys ("+s.opts.NameKey(a.busy)+")"))
		return
	case isRun && a.pause > firstAttemptPause: // the first refusal is usually due to a lock that is about to end
		a.yield()
	}
	a.again()
}

// yield tells the ranges in which a transaction may have reservations that it is waiting for another one.
func (a *try) yield() {
	tell := func(p *footprint.Part) {
		if len(p.Reads) == 0 {
			return
		}
		m := &locuspb.ReservationRequest{Txn: a.req.GetTransact().Txn, Action: locuspb.ReservationRequest_YIELD, Keys: [][]byte{p.Reads[0].Key}}
		a.r.store.opts.Carry(&locuspb.Request{Op: &locuspb.Request_Reservation{Reservation: m}}, func(*locuspb.Response) {})
	}
	tell(&a.own)
	for _, p := range a.parts {
		tell(&p.Part)
	}
}

// patience returns how long a request may wait for busy keys.
//
// Rule T22: A commit that is held up ends as a conflict.
// When a commit has been kept from a busy key for half of its timeout, or for 2.5 s, the anchor rejects it as a
// conflict on that key (rule T7). Each lock request says how long it may wait, so that the participant reports the key
// in time.
//
// Without it: the client times out during the commit, and contention looks like an outage with an unknown outcome.
//
// Tests: TestT22ACommitThatIsHeldUpConflicts, TestT22ACommitBehindAStuckLockNamesTheKey.
func patience(req *locuspb.Request) time.Duration {
	if ms := req.GetLock().GetWaitMs(); ms > 0 {
		return time.Duration(min(ms, maxLockWait.Milliseconds())) * time.Millisecond
	}
	if req.GetProcedure() != nil { // most of the time is for the transaction loop
		if ms := req.TimeoutMs / 4; ms > 0 && ms < maxHomeWait.Milliseconds() {
			return time.Duration(ms) * time.Millisecond
		}
		return maxHomeWait
	}
	if ms := req.GetTimeoutMs(); req.GetTransact().GetTxn() != nil && ms > 0 && ms < 2*maxLockWait.Milliseconds() {
		return time.Duration(ms) * time.Millisecond / 2
	}
	return maxLockWait
}

// lockPatience returns how long the next attempt's requests may wait in participants. They have to answer before the
// attempt times out, or the coordinator could not tell a busy key from an unresponsive range.
func (t *transaction) lockPatience() time.Duration {
	return max(min(patience(t.req)-t.waited(), locks.CommitWithin-lockAnswerTime), time.Millisecond)
}

// waited returns the time since the transaction arrived.
func (t *transaction) waited() time.Duration {
	return maxLockWait - (t.until - t.r.store.opts.Monotonic())
}
