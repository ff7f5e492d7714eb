package rawclient

import (
	"errors"

	"github.com/locuskv/locus/txn"
)

// LatestReader is the reader of the entry ReadLatest.
type LatestReader interface {
	txn.Reader
	// Guess stands for a get whose result the caller believes it knows. The key is read together with the next get, or at
	// the end. The value must not be empty.
	Guess(key txn.Key, value []byte)
}

// Errors of ReadLatest.
var (
	ErrWrongGuess    = errors.New("locus: a record has changed since it was cached")
	ErrNeedsSnapshot = errors.New("locus: the reads have to be repeated on a snapshot")
)
