package backup

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/admin/expiry"
	"github.com/locuskv/locus/internal/base/parallel"
)

// resume goes on with an incomplete backup. Its process may still run, or wake up later: then both write files of their
// own, and each manifest refers to files that nobody replaces (rule O3).
func (c *creator) resume(ctx context.Context, cluster string, o CreateOptions) error {
	p, names, err := c.repo.find(ctx, o.Resume)
	if err != nil {
		return err
	}
	switch {
	case p.cluster != cluster:
		return fmt.Errorf("backup %s belongs to another cluster, %s", p.id, p.cluster)
	case isComplete(names):
		return fmt.Errorf("backup %s is complete", p.id)
	case !slices.Contains(names, planName):
		return fmt.Errorf("backup %s is being deleted", p.id)
	}
	c.place = p
	if c.plan, err = c.repo.plan(ctx, p); err != nil {
		return err
	}
	if o.At != 0 && o.At != client.Timestamp(c.plan.Timestamp) {
		return fmt.Errorf("backup %s has another timestamp", p.id)
	}
	if selected := slices.Sorted(slices.Values(o.Keyspaces)); len(selected) > 0 && !slices.Equal(selected, c.plan.Selected) {
		return fmt.Errorf("backup %s covers different keyspaces", p.id)
	}
	c.clock, err = expiry.Ask(func() (time.Time, error) {
		fresh, err := c.plan.freshFor(ctx, c.db, c.plan.Keyspaces)
		if err != nil {
			return time.Time{}, err
		}
		now, err := c.db.Snapshot(ctx, fresh)
		if err != nil {
			return time.Time{}, err
		}
		return now.Timestamp().Time(), nil
	})
	if err != nil {
		return err
	}
	if err := c.inTime(); err != nil {
		return fmt.Errorf("backup %s can't be resumed any more: %w", p.id, err)
	}
	at := client.Timestamp(c.plan.Timestamp)
	c.snapshot, err = c.db.Snapshot(ctx, client.AtTimestamp(at), client.Hold(c.hold).ForBackup())
	if gone := (*client.TimestampUnavailableError)(nil); errors.As(err, &gone) {
		return fmt.Errorf("backup %s can't be resumed any more, make a new one: %w", p.id, err)
	}
	if err != nil {
		return err
	}
	if err := c.findParts(ctx); err != nil {
		c.release()
		return err
	}
	if c.plan.Hold != nil {
		_ = c.db.ReleaseHold(ctx, c.plan.Hold) // if that fails, the hold ends by itself
	}
	return nil
}

// findParts reads which parts and which pending work earlier processes have saved. Whatever has no readable record is saved again.
func (c *creator) findParts(ctx context.Context) error {
	c.files = make([][]file, len(c.plan.Parts))
	names, err := c.repo.files.List(ctx, c.place.file(partFolder))
	if err != nil {
		return c.repo.unreachable(err)
	}
	var mu sync.Mutex
	return parallel.Limited(ctx, len(names), atOnce, func(ctx context.Context, i int) error {
		var part partRecord
		err := c.repo.description(ctx, partFile, c.place.file(partFolder+"/"+names[i]), &part)
		if err != nil {
			return ctx.Err()
		}
		mu.Lock()
		defer mu.Unlock()
		if part.Pending != nil && part.Pending.valid() {
			c.pending = part.Pending
		}
		known := part.Part >= 0 && part.Part < len(c.files) && part.Files != nil
		if known && c.plan.checkFiles(part.Part, part.Files) == nil {
			c.files[part.Part] = part.Files
		}
		return nil
	})
}
