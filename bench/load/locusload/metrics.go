package locusload

import (
	"context"

	"github.com/locuskv/locus/bench/cluster"
	"github.com/locuskv/locus/client"
)

// The names of the nodes' metrics for their row caches.
const (
	hitsMetric   = "locus_row_cache_hits_total"
	missesMetric = "locus_row_cache_misses_total"
)

// Cache is the number of hits and misses of all nodes' row caches since their start.
type Cache struct{ Hits, Misses float64 }

// Since returns the share of reads since before that were hits. It returns false if there were no reads.
func (c Cache) Since(before Cache) (rate float64, ok bool) {
	hits, all := c.Hits-before.Hits, c.Hits+c.Misses-before.Hits-before.Misses
	if all <= 0 {
		return 0, false
	}
	return hits / all, true
}

// ReadCache adds the metrics of all nodes. It returns false if a node lacks them, or if its metrics can't be read from
// here, because they are served on loopback only or need a token.
func ReadCache(ctx context.Context, db *client.DB) (Cache, bool) {
	nodes, err := db.Nodes(ctx)
	if err != nil {
		return Cache{}, false
	}
	var sum Cache
	for _, n := range nodes {
		if n.State != "up" {
			continue
		}
		m, err := cluster.ReadMetrics(ctx, n.HTTPAddress)
		if err != nil {
			return Cache{}, false
		}
		hits, ok1 := m[hitsMetric]
		misses, ok2 := m[missesMetric]
		if !ok1 || !ok2 {
			return Cache{}, false
		}
		sum.Hits += hits
		sum.Misses += misses
	}
	return sum, len(nodes) > 0
}
