package gateway

import (
	"context"
	"time"

	"github.com/locuskv/locus/internal/base/retry"
)

// firstPause bounds the first pause between attempts.
const firstPause = 10 * time.Millisecond

// backoff paces repeated attempts, and ends them at a deadline.
type backoff struct {
	until  time.Time
	pauses retry.Backoff
}

func newBackoff(d time.Duration) backoff {
	return backoff{until: time.Now().Add(d), pauses: retry.Backoff{First: firstPause, Longest: 500 * time.Millisecond}}
}

// next returns the pause before the next attempt; false once the deadline has passed.
func (b *backoff) next() (time.Duration, bool) {
	if time.Now().After(b.until) {
		return 0, false
	}
	return b.pauses.Next(), true
}

// wait pauses until the next attempt; false if the deadline has passed or ctx has ended.
func (b *backoff) wait(ctx context.Context) bool {
	d, ok := b.next()
	return ok && retry.Sleep(ctx, d) == nil
}
