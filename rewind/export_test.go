//go:build integration

package rewind

import (
	"context"

	"github.com/locuskv/locus/client"
)

// ApplyWithFewConflicts is Apply with a lower bound than maxWaiting.
func ApplyWithFewConflicts(ctx context.Context, db *client.DB, o Options, most int) (Report, error) {
	return with(ctx, db, o, func(r *run) error { return r.apply(ctx, most) })
}
