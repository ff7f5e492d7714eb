package tables

import (
	"errors"
	"fmt"

	"github.com/locuskv/locus/tuple"
)

// The errors are those of package table, which has their documentation.
var (
	ErrNotFound      = errors.New("table: record not found")
	ErrInvalid       = errors.New("table: invalid argument")
	ErrNotCreated    = errors.New("table: not created")
	ErrMismatch      = errors.New("table: definition mismatch")
	ErrIndexNotReady = errors.New("table: index not ready")
)

// notFoundError is ErrNotFound for a primary key. Many callers expect it, so its text is made only on demand.
type notFoundError struct {
	table string
	key   []byte
}

func (e *notFoundError) Error() string {
	return fmt.Sprintf("%v: %s: %s", ErrNotFound, e.table, FormatKey(e.key))
}
func (e *notFoundError) Unwrap() error { return ErrNotFound }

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
	return fmt.Sprintf("table: %s has a bad record at %s: %v", e.Table, FormatKey(e.Key), e.Err)
}

func (e *RecordError) Unwrap() error { return e.Err }

// FormatKey returns a key as text for a message.
func FormatKey(key []byte) string {
	if t, err := tuple.Unpack(key); err == nil {
		return fmt.Sprint(t)
	}
	return fmt.Sprintf("%q", key)
}

// Errorf returns an error of a kind, such as ErrInvalid, that names the table.
func (t *Table) Errorf(kind error, format string, args ...any) error {
	return fmt.Errorf("%w: %s: %w", kind, t.name, fmt.Errorf(format, args...))
}
