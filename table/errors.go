package table

import (
	"errors"
	"fmt"

	"github.com/locuskv/locus/tuple"
)

// The errors of this package do not fail the transaction, and a write that returns one has written nothing.
var (
	// ErrNotFound means that no record has the given key.
	ErrNotFound = errors.New("table: record not found")
	// ErrInvalid means that a definition, record, lookup value or cursor cannot be used.
	ErrInvalid = errors.New("table: invalid argument")
	// ErrNotCreated means that the table has no stored definition.
	ErrNotCreated = errors.New("table: not created")
	// ErrMismatch means that the program's definition of the table disagrees with the stored one.
	ErrMismatch = errors.New("table: definition mismatch")
	// ErrIndexNotReady means that an index has not been added, is not yet backfilled, or has been dropped.
	ErrIndexNotReady = errors.New("table: index not ready")
)

// DuplicateError means that two records would have the same primary key, or the same values in a unique index.
type DuplicateError struct {
	Table    string
	Index    string      // the name of the index, or Primary
	Values   tuple.Tuple // the values of its fields
	Key      tuple.Tuple // the primary key of the record that was refused
	Existing tuple.Tuple // the primary key of the record that has the values
}

func (e *DuplicateError) Error() string {
	if e.Index == Primary {
		return fmt.Sprintf("table: %s already has a record with the primary key %v", e.Table, e.Key)
	}
	return fmt.Sprintf("table: duplicate %v in the unique index %q of %s: records %v and %v", e.Values, e.Index, e.Table, e.Existing, e.Key)
}

// RecordError means that a stored value is not a valid record of the table, or is under the wrong key.
type RecordError struct {
	Table string
	Key   []byte
	Err   error
}

func (e *RecordError) Error() string {
	return fmt.Sprintf("table: %s has a bad record at %s: %v", e.Table, formatKey(e.Key), e.Err)
}

func (e *RecordError) Unwrap() error { return e.Err }

func formatKey(key []byte) string {
	if t, err := tuple.Unpack(key); err == nil {
		return fmt.Sprint(t)
	}
	return fmt.Sprintf("%q", key)
}

func (t *Table[T]) errorf(kind error, format string, args ...any) error {
	return fmt.Errorf("%w: %s: %w", kind, t.name, fmt.Errorf(format, args...))
}
