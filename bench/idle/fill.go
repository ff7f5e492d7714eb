package idle

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/base/retry"
)

const (
	// keyspaceJobs is below the limit on the continuous jobs of a keyspace.
	keyspaceJobs = 50
	// The cost of creating a keyspace is the average of timedKeyspaces that are created one after another.
	timedKeyspaces = 50
	// firstTimed is the keyspace in the middle of the first of the two measurements.
	firstTimed = 100
	// triggerEvery is the share of the jobs that are triggers. The others are schedules.
	triggerEvery = 20
)

// shape says how the ranges are divided between the keyspaces.
type shape struct{ ranges, keyspaces int }

func shapeOf(o Options) shape {
	return shape{o.Ranges, max(o.Keyspaces, (o.Ranges+MaxRanges-1)/MaxRanges, min(o.Ranges, (o.Jobs+keyspaceJobs-1)/keyspaceJobs))}
}

// rangeAt returns the keyspace and the first key of a range.
func (s shape) rangeAt(i int) (keyspace string, key []byte) {
	return fmt.Sprint("idle", i%s.keyspaces), fmt.Appendf(nil, "%08d", i/s.keyspaces)
}

// create creates the keyspaces and waits until all ranges have their replicas.
func (c idleCluster) create(ctx context.Context, s shape, r *Report) error {
	ctx, cancel := context.WithTimeout(ctx, createWithin)
	defer cancel()
	var before time.Duration
	for k := range s.keyspaces {
		var at [][]byte
		for i := k + s.keyspaces; i < s.ranges; i += s.keyspaces {
			_, key := s.rangeAt(i)
			at = append(at, key)
		}
		name, _ := s.rangeAt(k)
		if err := c.DB.CreateKeyspace(ctx, name, client.KeyspaceOptions{SplitAt: at}); err != nil {
			return fmt.Errorf("making keyspace %d with %d ranges: %w", k+1, len(at)+1, err)
		}
		if s.keyspaces < 2*firstTimed {
			continue
		}
		usage, err := c.usage()
		if err != nil {
			return err
		}
		cpu := usage[0].CPU + usage[1].CPU + usage[2].CPU
		switch k + 1 {
		case firstTimed - timedKeyspaces/2, s.keyspaces - timedKeyspaces:
			before = cpu
		case firstTimed + timedKeyspaces/2:
			r.EarlyKeyspace = (cpu - before).Seconds() / timedKeyspaces
		case s.keyspaces:
			r.LastKeyspace = (cpu - before).Seconds() / timedKeyspaces
		}
	}
	return c.awaitReplicas(ctx, s.ranges)
}

func (c idleCluster) awaitReplicas(ctx context.Context, ranges int) error {
	for {
		s, err := c.DB.Status(ctx)
		if err == nil && s.LiveNodes >= nodes && s.Ranges >= uint64(ranges) && s.UnderReplicated == 0 && s.Unavailable == 0 {
			return nil
		}
		if c.Err() != nil || retry.Sleep(ctx, pollEvery) != nil {
			return errors.Join(fmt.Errorf("%d of %d ranges, %d without all replicas, %d without a leaseholder: %w",
				s.Ranges, ranges, s.UnderReplicated, s.Unavailable, cmp.Or(c.Err(), ctx.Err())), err)
		}
	}
}

// createJobs creates yearly schedules, and triggers on keys that nobody writes, each on a range of its own.
func (c idleCluster) createJobs(ctx context.Context, s shape, jobs int) (err error) {
	for i := range jobs {
		keyspace, key := s.rangeAt(i % s.ranges)
		ks, name := c.DB.Keyspace(keyspace), fmt.Sprint("idle-", i)
		if i%triggerEvery == 0 {
			_, err = c.DB.CreateTrigger(ctx, name, client.Trigger{On: ks.Prefix(key), Run: "counter"})
		} else {
			_, err = c.DB.CreateSchedule(ctx, name, client.Schedule{Cron: "@yearly", Run: "counter", Key: ks.Key(key), Argument: 1})
		}
		if err != nil {
			return fmt.Errorf("making job %d: %w", i+1, err)
		}
	}
	return nil
}
