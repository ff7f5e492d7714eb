package functions

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/locuskv/locus/bench/cluster"
	"github.com/locuskv/locus/bench/load/locusload"
)

const (
	// startWithin bounds the wait until a restarted node has compiled its functions.
	startWithin = 3 * time.Minute
	pollEvery   = 50 * time.Millisecond
	// clientTimeout bounds the operations of the load. Runs of functions are bounded only by the time of the whole
	// benchmark.
	clientTimeout = 30 * time.Second
)

// nodeArgs returns the arguments of all nodes. cache is the size of the scan cache; 0: the default.
func nodeArgs(cache string) []string {
	return cluster.NoSplits("--bench-functions", "--scan-cache-bytes", cache)
}

// nodes is a set of processes and a client.
type nodes struct{ *cluster.Connected }

func startNodes(ctx context.Context, o Options, count int) (*nodes, error) {
	c, err := cluster.Launch(ctx, cluster.Options{Binary: o.Binary, Args: nodeArgs("0"), In: o.Parent}, count, clientTimeout)
	if err != nil {
		return nil, err
	}
	return &nodes{c}, nil
}

// stop stops the processes in an orderly way. Their data stays.
func (n *nodes) stop(ctx context.Context) error {
	var err error
	if n.DB != nil { // nil after a restart has failed
		err = n.DB.Close()
	}
	n.DB = nil
	return errors.Join(err, cluster.StopAll(ctx, n.Nodes()...))
}

// startAgain restarts stopped processes.
func (n *nodes) startAgain(ctx context.Context, args ...string) error {
	n.SetArgs(args...)
	if err := cluster.StartAll(ctx, n.Nodes()...); err != nil {
		return err
	}
	return n.Connect(ctx, clientTimeout)
}

// emptyCaches restarts the nodes with their usual settings, and waits until a keyspace's leaseholders are spread.
func (b *bench) emptyCaches(ctx context.Context, keyspace string) error {
	if err := b.nodes.stop(ctx); err != nil {
		return err
	}
	if err := b.nodes.startAgain(ctx, nodeArgs("0")...); err != nil {
		return err
	}
	b.db = b.nodes.DB
	if b.o.Quick {
		return nil
	}
	return locusload.Spread(ctx, b.db, keyspace, manyRanges, nil)
}

// turnCold restarts the nodes without the scan cache. While node 1 is stopped, it copies the node's engine.
func (b *bench) turnCold(ctx context.Context, needs need) error {
	if err := b.nodes.stop(ctx); err != nil {
		return err
	}
	b.db = nil
	if needs.fixed {
		from := filepath.Join(b.nodes.Nodes()[0].Dir(), "engine")
		if err := os.CopyFS(b.engineCopy(), os.DirFS(from)); err != nil {
			return fmt.Errorf("copying a stopped node's engine: %w", err)
		}
	}
	if err := b.nodes.startAgain(ctx, nodeArgs("-1")...); err != nil {
		return err
	}
	b.db = b.nodes.DB
	if b.o.Quick { // the placement of leaseholders does not matter then
		return nil
	}
	return b.spread(ctx, needs)
}

// cacheUse counts the blocks that the scan caches have served and missed, and the cached results that were used.
type cacheUse struct{ hits, misses, results float64 }

// scanCache returns the use of the nodes' scan caches since their start.
func (n *nodes) scanCache(ctx context.Context) (use cacheUse, err error) {
	for _, node := range n.Nodes() {
		m, err := node.Metrics(ctx)
		if err != nil {
			return use, err
		}
		hits, known := m["locus_scan_cache_hits_total"]
		if !known {
			return use, fmt.Errorf("%s does not report its scan cache", node.Name())
		}
		use.hits += hits
		use.misses += m["locus_scan_cache_misses_total"]
		use.results += m["locus_scan_cache_results_total"]
	}
	return use, nil
}

// checkScanCacheOff returns an error if a scan cache had hits since the nodes' start.
func (n *nodes) checkScanCacheOff(ctx context.Context) error {
	use, err := n.scanCache(ctx)
	if err == nil && use.hits != 0 {
		err = fmt.Errorf("the scan caches, which were to be off, had %v hits", use.hits)
	}
	return err
}

func (b *bench) engineCopy() string { return filepath.Join(b.group.Dir(), "engine") }

// spread waits until the leaseholders of the ranges are spread over the nodes.
func (b *bench) spread(ctx context.Context, needs need) error {
	for _, k := range needs.keyspaces() {
		if err := locusload.Spread(ctx, b.db, k.name, k.ranges, nil); err != nil {
			return err
		}
	}
	return nil
}
