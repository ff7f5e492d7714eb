package cost

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/locuskv/locus/bench/cluster"
	"github.com/locuskv/locus/internal/base/child"
	"github.com/locuskv/locus/internal/base/retry"
)

// Counter is a row of the report.
type Counter struct {
	// Name is its key in Column.PerOperation.
	Name string
	// metric is the name of the node's metric; empty: the kernel counts.
	metric string
	// factor is what the metric is multiplied by; 0: 1.
	factor float64
}

const entriesApplied = "entries applied"

// Names of the rows that the kernel counts.
const (
	systemCalls     = "reads and writes (system calls)"
	contextSwitches = "context switches"
	cpuTime         = "CPU time, µs"
	clientTime      = "CPU time of the client, µs"
)

// schedulerShare: Go's runtime measures one in so many of the times that a goroutine waits for a processor.
const schedulerShare = 8

// Counters are the rows of the report, in order.
var Counters = []Counter{
	{Name: "frames of the Raft log", metric: "locus_append_frames_total"},
	{Name: entriesApplied, metric: "locus_apply_entries_total"},
	{Name: "commits of the engine", metric: "locus_engine_commits_total"},
	{Name: "keys written to the engine", metric: "locus_engine_writes_total"},
	{Name: "Raft messages", metric: "locus_transport_envelopes_sent_total"},
	{Name: "frames of Raft messages", metric: "locus_transport_frames_total"},
	{Name: "bytes of Raft messages", metric: "locus_transport_bytes_total"},
	{Name: systemCalls},
	{Name: contextSwitches},
	{Name: "goroutine switches, about", metric: "go_sched_latencies_seconds_count", factor: schedulerShare},
	{Name: "allocations", metric: "go_memstats_mallocs_total"},
	{Name: "bytes allocated", metric: "go_memstats_alloc_bytes_total"},
	{Name: cpuTime},
	{Name: clientTime},
}

// restFor is how long no replica applies an entry when all of them have come to rest.
const restFor = 500 * time.Millisecond

// countersAtRest waits until no replica applies entries. It returns the sums of all nodes' counters when they came to
// rest, and the latest, which also have what the waiting itself cost.
func countersAtRest(ctx context.Context, on []*cluster.Node) (first, latest map[string]float64, err error) {
	ctx, cancel := context.WithTimeoutCause(ctx, time.Minute, errors.New("the replicas never come to rest"))
	defer cancel()
	for since := time.Now(); ; {
		if latest, err = countersOf(ctx, on); err != nil {
			return nil, nil, err
		}
		if first == nil || latest[entriesApplied] != first[entriesApplied] {
			first, since = latest, time.Now()
		} else if time.Since(since) >= restFor {
			return first, latest, nil
		}
		if err := retry.Sleep(ctx, restFor/5); err != nil {
			return nil, nil, context.Cause(ctx)
		}
	}
}

// countersOf adds up the counters of all nodes.
func countersOf(ctx context.Context, on []*cluster.Node) (map[string]float64, error) {
	own, _ := child.UsageOf(os.Getpid()) // addKernel fails on systems that do not report it
	sum := map[string]float64{clientTime: float64(own.CPU.Microseconds())}
	for _, n := range on {
		metrics, err := n.Metrics(ctx)
		if err != nil {
			return nil, err
		}
		for _, c := range Counters {
			if c.metric == "" {
				continue
			}
			v, ok := metrics[c.metric]
			if !ok {
				return nil, fmt.Errorf("%s has no metric %s", n.Name(), c.metric)
			}
			sum[c.Name] += v * max(c.factor, 1)
		}
		if err := addKernel(sum, n.Block().PID); err != nil {
			return nil, fmt.Errorf("%s: %w", n.Name(), err)
		}
	}
	return sum, nil
}

// addKernel adds what the kernel counts of a process.
func addKernel(sum map[string]float64, pid int) error {
	usage, ok := child.UsageOf(pid)
	if !ok {
		return errors.New("the system does not report the CPU time of processes")
	}
	sum[cpuTime] += float64(usage.CPU.Microseconds())
	dir := fmt.Sprintf("/proc/%d", pid)
	calls, err := child.Counters(filepath.Join(dir, "io"), "syscr", "syscw")
	if err != nil {
		return err
	}
	sum[systemCalls] += float64(calls[0] + calls[1])
	threads, err := filepath.Glob(filepath.Join(dir, "task", "*", "status"))
	if err != nil {
		return err
	}
	for _, t := range threads {
		n, err := child.Counters(t, "voluntary_ctxt_switches", "nonvoluntary_ctxt_switches")
		if errors.Is(err, os.ErrNotExist) {
			continue // the thread has ended
		} else if err != nil {
			return err
		}
		sum[contextSwitches] += float64(n[0] + n[1])
	}
	return nil
}
