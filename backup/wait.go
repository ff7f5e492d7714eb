package backup

import (
	"context"
	"strings"
	"sync"
	"time"

	"github.com/locuskv/locus/internal/admin/feedread"
	"github.com/locuskv/locus/internal/base/retry"
)

// patience lets a running backup wait while the cluster refuses its requests or does not answer. It is safe for
// concurrent use. The zero value does not wait.
type patience struct {
	longest time.Duration // of a wait without progress
	notes   notes
}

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
		p.notes.seldom("the backup is waiting for the cluster, and keeps trying: ", err)
		if retry.Sleep(ctx, time.Second) != nil {
			return err
		}
	}
}

// notes passes log messages on, one at a time. It is safe for concurrent use.
type notes struct {
	to func(string) // may be nil

	mu       sync.Mutex
	seldomAt time.Time
}

// noteEvery is the least time between two notes about failures that are retried.
const noteEvery = time.Minute

func (n *notes) tell(text string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.to != nil {
		n.to(text)
	}
}

// seldom tells of a failure, unless it has done so within noteEvery.
func (n *notes) seldom(text string, err error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.to != nil && time.Since(n.seldomAt) >= noteEvery {
		n.seldomAt = time.Now()
		n.to(text + plain(err))
	}
}

// plain returns the text of an error for use within another.
func plain(err error) string { return strings.TrimPrefix(err.Error(), "locus: ") }
