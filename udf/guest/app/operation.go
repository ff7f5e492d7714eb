package app

import (
	"cmp"

	"github.com/locuskv/locus/udf/guest/bare"
	"github.com/locuskv/locus/udf/internal/coder"
)

// Refusal says why an operation was refused. The operation has written nothing, so the procedure can go on. If the
// procedure returns it instead, its caller gets the message with the code 0; guest.Error gives it another code.
type Refusal struct {
	Code    string // a code of the HTTP API, such as "duplicate", "invalid", "record_not_found" or "not_owner"
	Message string
	Index   string // the unique index that has a duplicate, unless that is the primary key
}

func (r *Refusal) Error() string { return r.Message }

// operation is the argument of the host function tx_do. It names no transaction, because a guest has only one at a
// time, which the host knows.
type operation map[string]any

// do lets the host carry out an operation, and decodes its result or its *Refusal.
func do[R any](op operation) (result R, err error) {
	text, err := coder.JSON[operation]().Encode(op)
	if err != nil {
		return result, err
	}
	answer, refused, err := bare.Do(text)
	if err != nil {
		return result, err
	}

	if refused {
		refusal, err := coder.JSON[Refusal]().Decode(answer)
		return result, cmp.Or[error](err, &refusal)
	}
	return coder.JSON[R]().Decode(answer)
}

func exec(op operation) error {
	_, err := do[struct{}](op)
	return err
}

// create runs an operation whose result has the ID of a new job or call.
func create(op operation) (id string, _ error) {
	result, err := do[struct{ ID string }](op)
	return result.ID, err
}
