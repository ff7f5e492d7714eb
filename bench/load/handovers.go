package load

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"
)

// Locker acquires a distributed lock, and returns the function that releases it.
type Locker func(context.Context) (unlock func(context.Context) error, err error)

// Handovers lets contenders acquire and release one lock for d, and returns how often per second it passed from one of
// them to another.
func Handovers(ctx context.Context, contenders []Locker, d time.Duration) (float64, error) {
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	var holders, last, handovers atomic.Int64
	var wg sync.WaitGroup
	begun := time.Now()
	for i, lock := range contenders {
		wg.Go(func() {
			for id := int64(i + 1); time.Since(begun) < d && ctx.Err() == nil; {
				unlock, err := lock(ctx)
				if err != nil {
					fail(err)
					return
				}
				if holders.Add(1) > 1 {
					fail(errors.New("two contenders hold the lock"))
				}
				if previous := last.Swap(id); previous != 0 && previous != id {
					handovers.Add(1)
				}
				holders.Add(-1)
				if err := unlock(ctx); err != nil {
					fail(err)
				}
			}
		})
	}
	wg.Wait()
	return float64(handovers.Load()) / time.Since(begun).Seconds(), context.Cause(ctx)
}
