package txops

import (
	"errors"
	"strings"

	"github.com/locuskv/locus/internal/structures/lockqueue"
	"github.com/locuskv/locus/internal/structures/queuefmt"
	"github.com/locuskv/locus/internal/structures/tables"
)

// The codes of refusals are stable.
const (
	CodeInvalid       = "invalid"
	CodeDuplicate     = "duplicate"
	CodeNotFound      = "record_not_found"
	CodeNoTable       = "table_not_found"
	CodeMismatch      = "definition_mismatch"
	CodeIndexNotReady = "index_not_ready"
	CodeBadRecord     = "bad_record"
	CodeNotOwner      = "not_owner"
	CodeNotHeld       = "lock_not_held"
	CodeStaleRead     = "stale_read" // only in HTTP transactions
)

// sentinels has the error that each code stands for, if there is one.
var sentinels = map[string]error{
	CodeInvalid: tables.ErrInvalid, CodeNotFound: tables.ErrNotFound, CodeNoTable: tables.ErrNotCreated, CodeMismatch: tables.ErrMismatch,
	CodeIndexNotReady: tables.ErrIndexNotReady, CodeNotOwner: queuefmt.ErrNotOwner, CodeNotHeld: lockqueue.ErrNotHeld,
}

// Refusal is the reason why an operation was not carried out. It survives a round trip through JSON.
type Refusal struct {
	Code    string `json:"code"`
	Message string `json:"message"`
	// Index is the unique index that has a duplicate. It is empty for the primary key.
	Index string `json:"index,omitempty"`
	// Values, Key and Existing are the tuples of a tables.DuplicateError, as text.
	Values   string `json:"values,omitempty"`
	Key      string `json:"key,omitempty"`
	Existing string `json:"existing,omitempty"`
	// Position is that of the operation in DoAll, from 0.
	Position int  `json:"position,omitempty"`
	Moving   bool `json:"-"` // the cause is tables.ErrMoving
}

func (r *Refusal) Error() string { return r.Message }

// Final reports whether the refusal depends on the data, and not on the form of a request or a table. An idempotency key
// keeps such a refusal as its outcome.
func (r *Refusal) Final() bool {
	return r.Code == CodeDuplicate || r.Code == CodeNotFound || r.Code == CodeNotOwner || r.Code == CodeNotHeld ||
		r.Code == CodeStaleRead
}

// Unwrap returns the sentinel of the refusal's code, such as tables.ErrNotFound.
func (r *Refusal) Unwrap() error { return sentinels[r.Code] }

// MovingError ends a run that has written to a table while that gets its partitions. It wraps an error that asks for a
// retry.
type MovingError struct {
	Table string
	Retry error
}

func (e *MovingError) Error() string { return e.Retry.Error() }
func (e *MovingError) Unwrap() error { return e.Retry }

// Refuse turns an error of a table, queue or lock into a *Refusal. It returns other errors unchanged.
func Refuse(err error) error {
	if _, ok := err.(*Refusal); ok || err == nil {
		return err
	}
	r := &Refusal{Message: strings.TrimPrefix(err.Error(), "table: "), Moving: errors.Is(err, tables.ErrMoving)}
	for code, sentinel := range sentinels {
		if errors.Is(err, sentinel) {
			r.Code = code
		}
	}
	if duplicate, ok := errors.AsType[*tables.DuplicateError](err); ok {
		r.Code, r.Index = CodeDuplicate, duplicate.Index
		r.Values = duplicate.Values.String()
		r.Key = duplicate.Key.String()
		r.Existing = duplicate.Existing.String()
	}
	switch {
	case errors.As(err, new(*tables.RecordError)):
		r.Code = CodeBadRecord
	case errors.As(err, new(queuefmt.InvalidError)), errors.As(err, new(*queuefmt.LimitError)):
		r.Code = CodeInvalid
	case r.Code == "":
		return err
	}
	return r
}
