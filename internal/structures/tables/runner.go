package tables

import (
	"context"

	"github.com/locuskv/locus/txn"
)

// Runner is table.Runner, which has the documentation.
type Runner struct {
	Transact func(ctx context.Context, f func(txn.Tx) error) error
	View     func(ctx context.Context, f func(txn.Reader) error) error
}

// stepKeys is roughly how many scattered keys a maintenance transaction uses. Each may be in a range of its own, and a
// transaction is limited to 64 ranges.
const stepKeys = 48

// step runs a maintenance transaction that handles up to limit records. The limit is halved after each conflict, so that
// the step also succeeds among busy writers.
func (run Runner) step(ctx context.Context, f func(tx txn.Tx, limit int) error) error {
	limit := stepKeys
	return run.Transact(ctx, func(tx txn.Tx) error {
		n := max(limit, 1)
		limit /= 2
		return f(tx, n)
	})
}
