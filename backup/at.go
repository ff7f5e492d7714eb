package backup

import (
	"context"
	"fmt"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/base/parallel"
)

// takeAt is take for CreateOptions.At. It reads a key of each keyspace, so that one which has been replaced since then is
// refused before anything is written.
func (c *creator) takeAt(ctx context.Context, at client.Timestamp) error {
	if at == 0 {
		return c.take(ctx, c.db.Snapshot)
	}
	err := c.take(ctx, func(ctx context.Context, opts ...client.ReadOption) (*client.Snapshot, error) {
		return c.db.Snapshot(ctx, append(opts, client.AtTimestamp(at))...)
	})
	if err != nil {
		return err
	}
	err = parallel.Limited(ctx, len(c.plan.Keyspaces), smallAtOnce, func(ctx context.Context, i int) error {
		name := c.plan.Keyspaces[i].Name
		ks := c.snapshot.Keyspace(name)
		for _, err := range ks.Scan(ctx, ks.All(), client.Limit(1), client.KeysOnly()) {
			if err != nil {
				return fmt.Errorf("reading keyspace %q: %w", name, err)
			}
		}
		return nil
	})
	if err != nil {
		c.release()
	}
	return err
}
