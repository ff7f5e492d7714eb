package history

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/locuskv/locus/internal/base/machine"
	"github.com/locuskv/locus/internal/ids"
)

const (
	// rest is the shortest time between two rounds of requests to the nodes, however many browsers ask.
	rest = 2 * time.Second
	// wait bounds how long a node that does not answer delays the others' samples.
	wait = 2 * time.Second
)

// Series is the history of one node.
type Series struct {
	Store   ids.StoreID
	Samples []Sample // the oldest first
	// Silent says that the node did not answer, or runs a release without a history. Samples is what it sent earlier.
	Silent bool
}

// Collector gathers the histories of all nodes. It remembers what a node has sent, so the time before a crash remains
// visible if somebody was watching.
type Collector struct {
	// Stores lists the members of the cluster.
	Stores func() []ids.StoreID
	// Fetch returns the samples of a node. It must return when its context ends.
	Fetch func(context.Context, ids.StoreID) ([]Sample, error)

	mu struct {
		machine.Mutex // held during a round, whose result the waiting callers share
		series        []Series
		at            time.Time // the end of the last round
	}
}

// Collect returns the history of each member, ordered by store. The caller must not modify it.
func (c *Collector) Collect(ctx context.Context) []Series {
	c.mu.Lock()
	defer c.mu.Unlock()
	if time.Since(c.mu.at) < rest {
		return c.mu.series
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), wait) // other callers need the result, too
	defer cancel()
	known := make(map[ids.StoreID][]Sample)
	for _, s := range c.mu.series {
		known[s.Store] = s.Samples
	}
	stores := slices.Sorted(slices.Values(c.Stores()))
	series := make([]Series, len(stores))
	var wg sync.WaitGroup
	for i, store := range stores {
		wg.Go(func() {
			samples, err := c.Fetch(ctx, store)
			series[i] = Series{Store: store, Samples: recent(extend(known[store], samples), time.Now()), Silent: err != nil}
		})
	}
	wg.Wait()
	c.mu.series, c.mu.at = series, time.Now()
	return series
}

// extend returns the known samples that precede the fresh ones, as they do after a restart, followed by the fresh ones.
func extend(known, fresh []Sample) []Sample {
	if len(fresh) == 0 {
		return known
	}
	// The times of one sample differ between two answers by the network's delay, which the margin absorbs.
	limit := fresh[0].End.Add(-Interval / 2)
	for len(known) > 0 && known[len(known)-1].End.After(limit) {
		known = known[:len(known)-1]
	}
	return slices.Concat(known, fresh)
}
