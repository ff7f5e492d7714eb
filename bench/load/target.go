package load

import (
	"context"
	"errors"
)

// Target is a store under load. Its methods are safe for concurrent use, and return after a timeout if the store does
// not answer. They must not change their slice arguments, or keep them after they return.
type Target interface {
	// Get makes a linearizable read of a key.
	Get(ctx context.Context, key []byte) (value []byte, found bool, err error)
	// Put writes a key. It returns when the write is as durable as the store makes it.
	Put(ctx context.Context, key, value []byte) error
	// Scan reads up to n records from a key on, in key order, and returns how many there were.
	Scan(ctx context.Context, from []byte, n int) (int, error)
	// Increment atomically adds one to the decimal number under a key. A missing key counts as 0. attempts is how often
	// it was tried until no concurrent write interfered: 1 at best.
	Increment(ctx context.Context, key []byte) (attempts int, err error)
}

// Transactor is a target with transactions, which the workload transfer needs.
type Transactor interface {
	Target
	// Transfer reads two different keys and writes each one's value to the other, in a serializable transaction. It tries
	// again until no concurrent write interferes. If a key is missing, the error is ErrNotFound.
	Transfer(ctx context.Context, from, to []byte) error
}

// Error is an error of a target, with the kind under which it is counted.
type Error struct {
	Kind  string // a word or two
	Cause error
}

func (e *Error) Error() string { return e.Cause.Error() }

// Unwrap returns the cause.
func (e *Error) Unwrap() error { return e.Cause }

// The kinds of errors that this package knows. Targets add their own.
const (
	KindTimeout   = "timeout"
	KindNotFound  = "not found" // a key that was loaded, or whose insert was acknowledged
	KindAmbiguous = "ambiguous" // the operation may have taken effect
	KindConflict  = "conflict"  // a transaction conflicted or waited until its deadline
	KindOther     = "other"
)

// ErrNotFound is the cause of KindNotFound.
var ErrNotFound = &Error{Kind: KindNotFound, Cause: errors.New("a loaded key is not there")}

// kindOf returns the kind of an error.
func kindOf(err error) string {
	if e := new(Error); errors.As(err, &e) {
		return e.Kind
	}
	if errors.Is(err, context.DeadlineExceeded) {
		return KindTimeout
	}
	return KindOther
}
