package table

import "github.com/locuskv/locus/internal/structures/tables"

// The errors of this package do not fail the transaction, and a write that returns one has written nothing.
var (
	// ErrNotFound means that no record has the given key.
	ErrNotFound = tables.ErrNotFound
	// ErrInvalid means that a definition, record, lookup value or cursor cannot be used.
	ErrInvalid = tables.ErrInvalid
	// ErrNotCreated means that the table has no stored definition.
	ErrNotCreated = tables.ErrNotCreated
	// ErrMismatch means that the program's definition of the table disagrees with the stored one.
	ErrMismatch = tables.ErrMismatch
	// ErrIndexNotReady means that an index has not been added, is not yet backfilled, or has been dropped.
	ErrIndexNotReady = tables.ErrIndexNotReady
)

// DuplicateError means that two records would have the same primary key, or the same values in a unique index. Its
// fields are Table, Index (a name, or Primary), and three tuples: the Values of the index's fields, the primary Key of
// the record that was refused, and that of the Existing record.
type DuplicateError = tables.DuplicateError

// RecordError means that a stored value is not a valid record of the table, or is under the wrong key. Its fields are
// Table, the stored Key, and the cause Err.
type RecordError = tables.RecordError
