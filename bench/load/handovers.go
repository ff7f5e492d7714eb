package load

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/locuskv/locus/internal/base/parallel"
)

// Locker acquires a distributed lock, and returns the function that releases it.
type Locker func(context.Context) (unlock func(context.Context) error, err error)

// Handovers lets contenders acquire and release one lock for d, and returns how often per second it passed from one of
// them to another.
func Handovers(ctx context.Context, contenders []Locker, d time.Duration) (float64, error) {
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	var holders, last, handovers atomic.Int64
	begun := time.Now()
	err := parallel.Loop(ctx, len(contenders), func(i int) parallel.Step {
		id := int64(i + 1)
		return func(ctx context.Context) (bool, error) {
			unlock, err := contenders[i](ctx)
			if err != nil {
				return false, err
			}
			if holders.Add(1) > 1 {
				fail(errors.New("two contenders hold the lock"))
			}
			if previous := last.Swap(id); previous != 0 && previous != id {
				handovers.Add(1)
			}
			holders.Add(-1)
			err = unlock(ctx)
			return time.Since(begun) < d, err
		}
	})
	return float64(handovers.Load()) / time.Since(begun).Seconds(), err
}
