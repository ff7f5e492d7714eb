package raftstore

import (
	"time"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/internal/ids"
)

// contendedTicks is the period of Store.contended. A key stays contended for one to two periods.
const contendedTicks = 100

// Contention is a conflict on a key, or a finished wait for its lock or reservation.
type Contention struct {
	Range    ids.RangeID
	Key      []byte // global; valid only during the call of Options.OnContention
	Conflict bool
	Waited   time.Duration
}

// conflict records that a transaction has to run again because of a key, and returns the error that says so.
func (r *Replica) conflict(key []byte) error {
	r.store.metrics.conflicts.Add(1)
	r.store.contended.Note(key)
	r.store.opts.OnContention(Contention{Range: r.id, Key: key, Conflict: true})
	return &api.ConflictError{Key: key}
}

func (r *Replica) noteLockWait(key []byte, waited time.Duration) {
	r.store.opts.OnContention(Contention{Range: r.id, Key: key, Waited: waited})
}

func (r *Replica) noteReservationWait(key []byte, waited time.Duration) {
	r.store.metrics.reservationWaits.Add(1)
	r.store.metrics.reservationWaitTime.Add(uint64(waited))
	r.noteLockWait(key, waited)
}

// lockedTooLong refuses a request that can't wait any longer for a key.
func (r *Replica) lockedTooLong(key []byte) error {
	return blocked("range "+r.id.String(), "has locked keys ("+r.store.opts.NameKey(key)+") that another transaction has not released")
}

// blocked returns the error of a request that has waited in vain for a range. Clients of earlier releases print only
// What, so that names the cause too.
func blocked(which, cause string) error {
	return &api.OverloadedError{What: which + ", which " + cause + ",", Reason: which + " " + cause, RetryAfter: retryAfter}
}
