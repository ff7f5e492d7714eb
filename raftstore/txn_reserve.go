package raftstore

import (
	"time"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/base/timeline"
	"github.com/locuskv/locus/raftstore/internal/reserve"
)

// The gets of transactions queue for busy keys here (rules T17 to T21). A range's table of reservations belongs to its
// sequencer, so a grant is ordered with the evaluation of writes. Gets that need no reservation never reach that queue.

// maxReserveWait bounds the wait of one get. A client gives an attempt three seconds.
const maxReserveWait = 2 * time.Second

var errBadTxn = &api.InvalidArgumentError{Reason: "a reservation needs a transaction with an id of 16 bytes"}

// txnOf converts a transaction. It returns false if there is none, or if it is malformed.
func txnOf(t *locuspb.Txn) (reserve.Txn, bool) {
	if len(t.GetId()) != len(reserve.ID{}) {
		return reserve.Txn{}, false
	}
	return reserve.Txn{ID: reserve.ID(t.Id), Age: t.Age, Run: t.Run}, true
}

// readInTurn serves the get of a transaction.
//
// Rule T17: A reservation is only advice.
// A reservation is an entry in the leaseholder's memory that makes the transactions on a key take turns. A get takes
// one if it asks for it, or if the key has had two conflicts or waits in the last 10 to 20 s. It is shared if the
// transaction is not expected to write the key. Commits validate all reads regardless, so a reservation can be lost at
// any time.
//
// Without it: the lease moves, two transactions hold the same key, and both commit.
//
// Also enforced in txn_commit.go (checkPart).
//
// Tests: TestT17AReservationIsAdvice, TestT17ContendedKeysAreReserved.
func (r *Replica) readInTurn(req *locuspb.Request, o RequestOptions, done func(*locuspb.Response)) {
	s := r.store
	q := r.seq
	key := req.GetGet().Key
	ask := req.GetGet().Reserve
	busy := ask.Always || s.contended.Has(key)
	if !busy && !ask.IfWritten || req.Consistency.GetLevel() != locuspb.ConsistencyLevel_LINEARIZABLE {
		r.read(req, o, done)
		return
	}
	txn, ok := txnOf(ask.Txn)
	if !ok {
		done(&locuspb.Response{Error: api.ToProto(errBadTxn)})
		return
	}
	want := &reserve.Request{
		Txn: txn, Shared: ask.Shared, Holding: len(ask.Held) > 0, Bytes: req.SizeVT(), Gone: o.Gone,
		End: string(ask.End), Brief: ask.Brief,
		Early: ask.Proposed == locuspb.Reserve_READ,
		Wait:  time.Duration(min(max(ask.WaitMs, 0), maxReserveWait.Milliseconds())) * time.Millisecond,
		Done:  func(turn reserve.Outcome, waited time.Duration) { r.answerTurn(req, turn, waited, o.Timeline, done) },
	}
	q.queue.Post(func() {
		if st := r.snapshot(); q.term == 0 || r.checkCommand(&st, req.BoundsEpoch) != nil || !st.desc.Span.Contains(key) {
			want.Done(reserve.Declined, 0) // the read returns the routing error
			return
		}
		if !busy && q.settled(string(key), false) {
			want.Done(reserve.Declined, 0)
			return
		}
		now := s.opts.Monotonic()
		o.Timeline.Enter(timeline.LockWait)
		if ask.Proposed == locuspb.Reserve_CONFIRM {
			q.reserved.Confirm(key, want, now)
		} else {
			q.reserved.Acquire(key, want, now)
		}
		if l := q.locks.Exclusive(key); l != nil {
			r.seq.hurry(l.Granted)
		}
		if len(q.leaving) > 0 || q.reserved.Waiters() > 0 {
			q.schedule() // only a step removes applied writes from the overlay, or takes commands that were held back
		}
		q.advanceReservations(now)
	})
}

// answerTurn answers a get whose wait for a reservation is over.
func (r *Replica) answerTurn(req *locuspb.Request, o reserve.Outcome, waited time.Duration, tl *timeline.Timeline, done func(*locuspb.Response)) {
	if waited > 0 {
		r.store.contended.Note(req.GetGet().Key) // the queue prevents the conflicts that would keep the key contended
		r.noteReservationWait(req.GetGet().Key, waited)
	}
	if o == reserve.Queued {
		done(&locuspb.Response{Result: &locuspb.Response_Get{Get: &locuspb.GetResponse{Queued: true, WaitedUs: waited.Microseconds()}}})
		return
	}
	answer := func(resp *locuspb.Response) {
		if get := resp.GetGet(); get != nil {
			get.Reserved, get.WaitedUs = o == reserve.Granted, waited.Microseconds()
		}
		done(resp)
	}
	if o == reserve.Granted && req.GetGet().Reserve.Proposed == locuspb.Reserve_READ {
		if get := r.seq.readProposed(req.GetGet().Key); get != nil {
			answer(&locuspb.Response{Result: &locuspb.Response_Get{Get: get}})
			return
		}
	}
	tl.Enter(timeline.Queue)
	r.read(req, RequestOptions{Timeline: tl}, answer)
}

// changeReservations executes a ReservationRequest.
func (r *Replica) changeReservations(req *locuspb.Request, done func(*locuspb.Response)) {
	q := r.seq
	m := req.GetReservation()
	st := r.snapshot()
	txn, ok := txnOf(m.GetTxn())
	err := r.checkCommand(&st, req.BoundsEpoch)
	if !ok {
		err = errBadTxn
	} else if err == nil && !st.leaseholder {
		err = r.notLeaseholder()
	}
	if err != nil {
		done(&locuspb.Response{Error: api.ToProto(err)})
		return
	}
	q.queue.Post(func() {
		now := r.store.opts.Monotonic()
		if m.Action == locuspb.ReservationRequest_RELEASE {
			for _, key := range m.Keys {
				q.reserved.Release(key, txn)
			}
		} else {
			q.reserved.Renew(txn, m.Action == locuspb.ReservationRequest_YIELD, now)
		}
		q.advanceReservations(now)
		done(&locuspb.Response{Result: &locuspb.Response_Reservation{Reservation: &locuspb.ReservationResponse{}}})
	})
}

// advanceReservations lets the gets and writers proceed whose turn has come, and sets an alarm for the next timeout.
func (q *sequencer) advanceReservations(now time.Duration) {
	s := q.r.store
	if s.stopped() {
		q.reserved.Clear()
		return
	}
	next := q.reserved.Advance(now, q.settled)
	if q.reserved.Unblocked() {
		q.rescanBlocked()
	}
	if q.reserved.Empty() || q.reservedAlarm != 0 && q.reservedAlarm <= next {
		return
	}
	q.reservedAlarm = next
	s.after(max(next-now, time.Millisecond), func() {
		q.queue.Post(func() {
			if q.reservedAlarm == next {
				q.reservedAlarm = 0
				q.advanceReservations(s.opts.Monotonic())
			}
		})
	})
}

// settled reports whether no write of a key is under way, so that a read returns a value that will last. With early, a
// proposed write does not count.
//
// Rule T19: A holder reads the last write of its key.
// The get is answered once its key has no proposed write, no exclusive lock and no postponed command. A get that
// asks for it reads a proposed write instead of waiting (rule T30).
//
// Without it: reads do not see the overlay, so each holder reads the value that its predecessor is replacing.
//
// Tests: TestT19TheNextHolderReadsTheWrite.
func (q *sequencer) settled(key string, early bool) bool {
	_, proposed := q.overlay.Get(key)
	return (early || !proposed) && q.locks.Exclusive([]byte(key)) == nil && !q.postponed.Has([]byte(key))
}

// DropReservations makes the store lose all its reservations, which is safe at any time (rule T17). It is for fault
// injection.
func (s *Store) DropReservations() {
	for _, r := range s.allReplicas() {
		r.seq.queue.Post(func() {
			r.seq.reserved.Clear()
			r.seq.advanceReservations(s.opts.Monotonic())
		})
	}
}
