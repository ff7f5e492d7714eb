package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/base/lists"
)

// watch renews the hold on the backup's timestamp, and stops the backup when that is not possible any more.
//
// Rule O5: A backup aborts if a store is nearly full.
// watch then releases the hold itself, because the backup may be waiting for storage that hangs. The same happens when
// the backup's timestamp is 24 hours old.
//
// Without it: the hold retains a day of overwritten data, the disks fill up, and the cluster rejects puts.
//
// Tests: TestFullStores, TestBackupsEnd.
func (c *creator) watch(ctx context.Context, stop context.CancelCauseFunc) {
	look, renew := time.NewTicker(c.pace.watch), time.NewTicker(c.renew)
	defer look.Stop()
	defer renew.Stop()
	for {
		var err error
		select {
		case <-ctx.Done():
			return
		case <-renew.C:
			err = c.snapshot.Renew(ctx, c.hold)
		case <-look.C:
			var status client.Status
			if status, err = c.db.Status(ctx); err == nil {
				err = cmp.Or(c.enoughRoom(ctx, status), c.inTime())
			}
		}
		// Other errors pass, or the reads of the backup meet them too.
		if err != nil && !resumable(err) {
			stop(err)
			c.release()
			return
		}
	}
}

// inTime returns an error if the backup's timestamp is too old. Each process that resumes the backup gets a hold of its
// own, so the cluster would let it go on.
func (c *creator) inTime() error {
	if _, ok := c.clock.Left(client.Timestamp(c.plan.Timestamp).Time().Add(c.last)); !ok {
		return errTooOld
	}
	return nil
}

var errTooOld = fmt.Errorf("its data is older than %.0f hours: make a new one", usual.last.Hours())

// resumable says whether a backup that has failed with an error can be resumed.
func resumable(err error) bool {
	return !errors.As(err, new(*StoreFullError)) && !errors.As(err, new(*KeyspaceChangedError)) &&
		!errors.As(err, new(*client.TimestampUnavailableError)) && !errors.Is(err, errDeleted) && !errors.Is(err, errTooOld) &&
		!errors.As(err, new(*client.ClusterReplacedError)) && !errors.Is(err, errTooLate) &&
		!errors.As(err, new(*client.LimitError)) // the timestamp was held for as long as the cluster allows
}

// StoreFullError says that the disks of some stores are nearly full. A backup would fill them further, because it keeps
// what is overwritten while it reads.
type StoreFullError struct{ Stores []client.StoreID }

func (e *StoreFullError) Error() string {
	ids := lists.Map(e.Stores, func(id client.StoreID) string { return fmt.Sprint(id) })
	return fmt.Sprintf("the disk of store %s is nearly full, and a backup retains overwritten data while it runs: free disk space, or add a node", strings.Join(ids, ", "))
}

// enoughRoom returns an error if a store with users' data is nearly full. Others keep nothing for the backup: a full disk
// loses its replicas to other nodes, but for those of the system range.
func (c *creator) enoughRoom(ctx context.Context, s client.Status) error {
	if len(s.NearlyFull) == 0 {
		return nil
	}
	ranges, err := c.db.Ranges(ctx)
	if err != nil {
		return err
	}
	full := slices.DeleteFunc(slices.Clone(s.NearlyFull), func(id client.StoreID) bool {
		return !slices.ContainsFunc(ranges, func(r client.RangeInfo) bool {
			return r.Keyspace != "" && r.Keyspace != systemKeyspace && slices.ContainsFunc(r.Replicas, func(p client.ReplicaInfo) bool { return p.Store == id })
		})
	})
	if len(full) > 0 {
		return &StoreFullError{full}
	}
	return nil
}

// systemKeyspace is client.RangeInfo.Keyspace of the cluster's own metadata.
const systemKeyspace = "(system)"
