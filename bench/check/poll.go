package check

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/locuskv/locus/internal/base/retry"
)

// pollEvery is the time between two checks of a condition: long enough to cost little CPU beside the nodes.
const pollEvery = 20 * time.Millisecond

// Poll waits until a condition holds. If it does not hold in time, the error includes the last one that holds returned.
func Poll(ctx context.Context, within time.Duration, holds func() (bool, error)) error {
	ctx, cancel := context.WithTimeout(ctx, within)
	defer cancel()
	for {
		ok, err := holds()
		if ok {
			return nil
		}
		if retry.Sleep(ctx, pollEvery) != nil {
			return errors.Join(fmt.Errorf("waited %s: %w", within, context.Cause(ctx)), err)
		}
	}
}

// Sleep sleeps for d, as the distance between two faults. It returns false if ctx ended first.
func Sleep(ctx context.Context, d time.Duration) bool { return retry.Sleep(ctx, d) == nil }

func round(d time.Duration) time.Duration { return d.Round(time.Millisecond) }
