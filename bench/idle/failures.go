package idle

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/locuskv/locus/bench/cluster"
	"github.com/locuskv/locus/client"
)

// readers is the number of reads that are under way while the ranges are tried.
const readers = 256

// Failures is what Options.Failures measures. A time ends when each range has answered a linearizable read.
type Failures struct {
	Reading float64 `json:"reading_seconds"` // without a failure, which wakes all ranges too
	Killed  float64 `json:"killed_seconds"`  // from the kill of the placement driver's node
	// DownCPUPercent is the CPU use of the other nodes once they are quiet again, in percent of one core.
	DownCPUPercent float64 `json:"down_cpu_percent"`
	Restarted      float64 `json:"restarted_seconds"` // from the start of all nodes, after all were killed
}

func (c idleCluster) measureFailures(ctx context.Context, o Options) (f *Failures, err error) {
	f = new(Failures)
	// timed runs a step that the ranges have to recover from, and then waits until the nodes are quiet.
	timed := func(what string, seconds *float64, step func() error) error {
		o.Log(what)
		begun := time.Now()
		if err := step(); err != nil {
			return err
		}
		if err := c.readAll(ctx, shapeOf(o)); err != nil {
			return fmt.Errorf("%s: %w", what, err)
		}
		*seconds = time.Since(begun).Seconds()
		return c.settle(ctx, o.SampleTime)
	}
	if err := timed("reading from each range", &f.Reading, func() error { return nil }); err != nil {
		return nil, err
	}
	s, err := c.DB.Status(ctx)
	if err != nil {
		return nil, err
	}
	driver := slices.IndexFunc(c.Nodes(), func(n *cluster.Node) bool { return n.Addr() == s.DriverAddress })
	if err := timed("killing the node of the placement driver", &f.Killed, c.Nodes()[max(0, driver)].Kill); err != nil {
		return nil, err
	}
	cpu, took, err := during(ctx, o.Duration, c.usage)
	if err != nil {
		return nil, err
	}
	f.DownCPUPercent = 100 * sum(cpu).Seconds() / took.Seconds()
	if err := cluster.KillAll(slices.DeleteFunc(c.Nodes(), func(n *cluster.Node) bool { return !n.Running() })...); err != nil {
		return nil, err
	}
	return f, timed("restarting all nodes", &f.Restarted, func() error { return cluster.StartAll(ctx, c.Nodes()...) })
}

func (c idleCluster) readAll(ctx context.Context, s shape) error {
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(readers)
	for i := range s.ranges {
		group.Go(func() error {
			keyspace, key := s.rangeAt(i)
			if _, err := c.DB.Keyspace(keyspace).Get(ctx, key); !errors.Is(err, client.ErrNotFound) {
				return err
			}
			return nil
		})
	}
	return group.Wait()
}
