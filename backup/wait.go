package backup

import (
	"context"
	"strings"
	"sync"
	"time"

	"github.com/locuskv/locus/internal/feedread"
	"github.com/locuskv/locus/internal/retry"
)

// patience lets a running backup wait while the cluster refuses its requests or does not answer. It is safe for
// concurrent use. The zero value does not wait.
type patience struct {
	longest time.Duration // of a wait without progress
	note    func(string)  // may be nil

	mu      sync.Mutex
	notedAt time.Time
}

// noteEvery is the least time between two notes about a wait.
const noteEvery = time.Minute

// do calls attempt until it succeeds, fails for good, or has not advanced for too long.
func (p *patience) do(ctx context.Context, attempt func() (advanced bool, err error)) error {
	var stuckSince time.Time
	for {
		advanced, err := attempt()
		if advanced || stuckSince.IsZero() {
			stuckSince = time.Now()
		}
		if !feedread.Passing(err) || ctx.Err() != nil || time.Since(stuckSince) >= p.longest {
			return err
		}
		p.tell(err)
		if retry.Sleep(ctx, time.Second) != nil {
			return err
		}
	}
}

func (p *patience) tell(err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.note != nil && time.Since(p.notedAt) >= noteEvery {
		p.notedAt = time.Now()
		p.note("the backup is waiting for the cluster, and keeps trying: " + strings.TrimPrefix(err.Error(), "locus: "))
	}
}
