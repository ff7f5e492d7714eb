package feed

import (
	"iter"

	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/raftstore/internal/locks"
	"github.com/locuskv/locus/raftstore/internal/retention"
)

// Store is the store on which requests run.
type Store interface {
	// Go runs f on a reader's worker.
	Go(f func())
	// Yield lets a simulation run other steps.
	Yield()
	// Stopped returns the answer to all requests once the store has stopped, and nil before.
	Stopped() error
	// Fatal stops the store after an error of the engine.
	Fatal(error)
	// ClusterVersion returns the highest version that the store knows to be active.
	ClusterVersion() uint32
}

// Range is the store's replica of a range.
type Range interface {
	Reader
	Leader
	Waiter
	ID() ids.RangeID
}

// State is a copy of a replica's state, taken in one critical section. Its pointers stay usable afterwards.
type State struct {
	Applied hlc.Timestamp // of the newest visible entry
	Visible ids.Seq       // of the same entry
	// LastRecord is a timestamp above which no key record that backups save has changed.
	LastRecord hlc.Timestamp
	// Locks is never changed, and has been the range's table from the sequence LocksSince on.
	Locks      *locks.Table
	LocksSince ids.Seq
	History    *retention.History
}

// Reader has what a page needs of a replica.
type Reader interface {
	// WithState calls f under the replica's read lock, so that no entry becomes visible before f has its holds. It returns
	// an error instead if the replica can't serve the span with this bounds epoch.
	WithState(span keys.Span, bounds uint64, f func(State) error) error
	// TooOld returns the error for a timestamp that can't be read here. REQUIRES: the caller is a callback of WithState.
	TooOld(hlc.Timestamp) error
	// Complete completes a read of a span at a sequence, as of a timestamp (rule T12). It returns the locks that have to end
	// first. Otherwise, if transactions have written to the span later, it returns the pieces of the span, as engine keys,
	// each with the sequence at which it must be read.
	Complete(s State, span keys.Span, seq ids.Seq, at hlc.Timestamp) ([]*locks.Lock, iter.Seq2[keys.Span, ids.Seq], error)
	// DeletedAt returns the timestamp of the transaction for which the entry with a sequence has deleted a key; 0 if the
	// delete is the entry's own.
	DeletedAt(key []byte, seq ids.Seq) (hlc.Timestamp, error)
}

// Leader has what depends on a replica's role.
type Leader interface {
	// Role returns whether the replica is the leaseholder, and its applied timestamp at the same moment.
	Role() (leaseholder bool, applied hlc.Timestamp)
	// NotLeaseholder returns the error for a request that needs the leaseholder.
	NotLeaseholder() error
	// CutOff reports whether the store has not heard from a majority of the range's stores for some seconds.
	CutOff() bool
	// Watch returns the range's Watched, and creates it if necessary; nil if the replica is not the leaseholder.
	Watch() *Watched
	// Unwatch closes the range's Watched, if it has one, and wakes its requests.
	Unwatch()
	// AwaitExpiries makes the range delete expired records without delay, until a timestamp.
	AwaitExpiries(until hlc.Timestamp)
}

// Waiter has the events of a replica for which a request waits. No method blocks, and each calls done once.
type Waiter interface {
	// ConfirmLeadership waits like a linearizable read with a token.
	ConfirmLeadership(token hlc.Timestamp, done func(error))
	// WhenClosed waits until a timestamp is closed here. The leaseholder closes it if necessary (rule C1).
	WhenClosed(ts hlc.Timestamp, done func(error))
	// CloseNow waits for an entry that closes the current time.
	CloseNow(done func(error))
	// AwaitLocks waits until locks have ended on this replica. start is the beginning of the span in which they were found.
	AwaitLocks(held []*locks.Lock, start []byte, done func(error))
}
