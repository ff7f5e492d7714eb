// Package retry paces repeated attempts.
package retry

import (
	"context"
	"iter"
	"math/rand/v2"
	"time"
)

// Sleep waits for d. If ctx ends before, it returns the error of ctx.
func Sleep(ctx context.Context, d time.Duration) error {
	if d <= 0 {
		return ctx.Err()
	}
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-ctx.Done():
		return ctx.Err()
	case <-timer.C:
		return nil
	}
}

// Pace yields the numbers of rounds from 0 on: the first at once, and each other one when the interval has passed since
// the beginning of the round before. It ends when ctx does, but always yields the first round.
func Pace(ctx context.Context, interval time.Duration) iter.Seq[int] {
	return func(yield func(int) bool) {
		for n := 0; ; n++ {
			begun := time.Now()
			if !yield(n) || Sleep(ctx, interval-time.Since(begun)) != nil {
				return
			}
		}
	}
}

// Ticks yields the ticks of a time.Ticker until ctx ends. Unlike Pace, it waits for the first one too.
func Ticks(ctx context.Context, interval time.Duration) iter.Seq[time.Time] {
	return func(yield func(time.Time) bool) {
		ticker := time.NewTicker(interval)
		defer ticker.Stop()
		for {
			select {
			case <-ctx.Done():
				return
			case now := <-ticker.C:
				if !yield(now) {
					return
				}
			}
		}
	}
}

// Backoff gives the pauses between attempts: doubled each time, and shortened at random by up to a half, so that
// callers that failed together don't try again together.
type Backoff struct {
	First, Longest time.Duration
	last           time.Duration // 0 before the first pause
}

// Next returns the pause before the next attempt.
func (b *Backoff) Next() time.Duration {
	b.last = min(max(2*b.last, b.First), b.Longest)
	return b.last - rand.N(b.last/2+1)
}

// Wait pauses until the next attempt. If ctx ends before, it returns the error of ctx.
func (b *Backoff) Wait(ctx context.Context) error { return Sleep(ctx, b.Next()) }

// Reset begins again with the first pause.
func (b *Backoff) Reset() { b.last = 0 }

// Outlast returns a context that is canceled d after ctx has ended, for a request that is worth finishing.
func Outlast(ctx context.Context, d time.Duration) (context.Context, context.CancelFunc) {
	longer, cancel := context.WithCancel(context.WithoutCancel(ctx))
	stop := context.AfterFunc(ctx, func() { time.AfterFunc(d, cancel) })
	return longer, func() { stop(); cancel() }
}
