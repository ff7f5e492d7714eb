package soak

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"runtime"
	"sync"
	"time"

	"github.com/locuskv/locus/bench/cluster"
	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/admin/health"
	"github.com/locuskv/locus/internal/base/vfs"
	"github.com/locuskv/locus/internal/text/units"
)

// ErrWrongAnswer says that the cluster returned something else than what was written.
var ErrWrongAnswer = errors.New("wrong answer")

const (
	nodeCount     = 3
	healthyWithin = 5 * time.Minute

	recordsKeyspace  = "records"
	expiringKeyspace = "expiring"
	probeKeyspace    = "probe"
)

// Run starts the nodes and takes them through all phases. A wrong answer, a failed request or a crash of a node is an
// error; a missed target is not. Once the phases have begun, Run returns a report of them even with an error.
//
// No process is left behind. Logs and goroutine dumps stay in Report.Dir if there was an error, a stall or a dump.
func Run(ctx context.Context, o Options) (*Report, error) {
	if err := o.Validate(); err != nil {
		return nil, err
	}
	if err := checkMachine(o); err != nil {
		return nil, err
	}
	c, err := cluster.Make(cluster.Options{Binary: o.Binary, Args: o.NodeArgs, In: o.Parent})
	if err != nil {
		return nil, err
	}
	r, err := measure(ctx, o, c)
	if r == nil || err == nil && !o.Keep && len(r.Dumps) == 0 && r.StallWarnings == 0 {
		return r, errors.Join(err, c.Remove())
	}
	r.Dir, err = c.Dir(), errors.Join(err, c.Close())
	if !o.Keep {
		for _, n := range c.Nodes() {
			err = errors.Join(err, os.RemoveAll(n.Dir()))
		}
	}
	return r, err
}

func checkMachine(o Options) error {
	dir := cmp.Or(o.Parent, os.TempDir())
	free, err := vfs.Free(dir)
	if err != nil {
		return err
	}
	if need := o.diskNeeded(); free < need {
		return fmt.Errorf("soak: the run needs %s of disk, and %s has %s free", units.Bytes(need), dir, units.Bytes(free))
	}
	if _, err := bytesWritten(os.Getpid()); err != nil {
		return fmt.Errorf("soak: the I/O accounting of Linux is required: %w", err)
	}
	return nil
}

// measure starts the nodes and both clients, and runs the phases.
func measure(ctx context.Context, o Options, c *cluster.Cluster) (r *Report, err error) {
	if err := c.Start(ctx, nodeCount); err != nil {
		return nil, err
	}
	db, err := client.Open(ctx, client.Options{Addrs: c.Addrs()})
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, db.Close()) }()
	if err := createKeyspaces(ctx, db); err != nil {
		return nil, err
	}
	second, err := client.Open(ctx, client.Options{Addrs: c.Addrs()})
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, second.Close()) }()

	r = &Report{System: runtime.GOOS + "/" + runtime.GOARCH, CPUs: runtime.NumCPU(), Begun: time.Now(), Bytes: o.Bytes, NodeArgs: o.NodeArgs}
	p, d := newProbe(second.Keyspace(probeKeyspace)), &dumper{cluster: c, begun: r.Begun}
	w := &workload{o: o, db: db, nodes: c.Nodes(), records: newGenerator()}
	m := newMonitor(o, r, w, p)

	background, stop := context.WithCancel(ctx)
	var wg sync.WaitGroup
	wg.Go(func() { p.run(background) })
	wg.Go(func() { d.run(background, p.slow) })
	for _, phase := range w.phases() {
		if err = m.observe(ctx, phase); err != nil {
			err = fmt.Errorf("soak: phase %s: %w", phase.name, err)
			break
		}
	}
	stop()
	wg.Wait()

	failures, failure := p.failures()
	r.Restarts = w.restarts
	r.Dumps = d.files
	r.FailedRequests = failures + w.failures
	r.Queries = w.queries
	err = errors.Join(err, failure, r.readLogs(c.Nodes()), c.Err())
	r.DuringLoad = latencyOf(m.duringLoad)
	r.summarize(o, err)
	return r, err
}

func createKeyspaces(ctx context.Context, db *client.DB) error {
	if err := awaitHealth(ctx, db); err != nil {
		return err
	}
	for _, name := range []string{recordsKeyspace, expiringKeyspace, probeKeyspace} {
		if err := db.CreateKeyspace(ctx, name, client.KeyspaceOptions{}); err != nil {
			return err
		}
	}
	return awaitHealth(ctx, db)
}

func awaitHealth(ctx context.Context, db *client.DB) error {
	ctx, cancel := context.WithTimeout(ctx, healthyWithin)
	defer cancel()
	_, err := health.Await(ctx, health.WithHeartbeats(db.Status, db.Nodes), nodeCount)
	return err
}
