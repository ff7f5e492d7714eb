package idle

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/locuskv/locus/bench/cluster"
	"github.com/locuskv/locus/internal/base/child"
	"github.com/locuskv/locus/internal/base/retry"
)

// nodes is the number of nodes. Each range has a replica on each of them.
const nodes = 3

// Bounds of the options.
const (
	MaxRanges    = 4000 // approximate limit of the ranges that a keyspace can be created with
	maxKeyspaces = 25   // of that size
	MinDuration  = time.Second
	MaxDuration  = time.Hour
)

const (
	createWithin = 10 * time.Minute
	// settleWithin bounds the wait until the CPU use stops falling. After that it is measured anyway.
	settleWithin = 5 * time.Minute
	// sampleTime is the default of Options.SampleTime.
	sampleTime = 5 * time.Second
	pollEvery  = 100 * time.Millisecond
)

// Options configures Run.
type Options struct {
	Binary string // the locus to run
	Parent string // where the temporary directory is made; empty: the system's place
	Ranges int    // number of ranges
	// Keyspaces is the number of keyspaces that have the ranges; 0: as few as possible.
	Keyspaces int
	Jobs      int           // number of schedules and triggers that have nothing to do
	Failures  bool          // kill and restart nodes after the measurement
	Duration  time.Duration // length of the measurement
	// SampleTime is the length of each sample that is taken to find out whether the CPU use still falls; 0: 5 s.
	SampleTime time.Duration
	// Profile, if not empty, is a directory for CPU profiles of the nodes. They are taken after the measurement, and
	// are as long.
	Profile string
	// Log, if not nil, is called with a line about each next step.
	Log func(string)
}

// Defaults returns the defaults of the command.
func Defaults() Options { return Options{Ranges: 1000, Duration: 30 * time.Second} }

// Validate checks the options. Its errors use the names of the command's flags.
func (o Options) Validate() error {
	switch {
	case o.Ranges < 1 || o.Ranges > maxKeyspaces*MaxRanges:
		return fmt.Errorf("--ranges %d is not between 1 and %d", o.Ranges, maxKeyspaces*MaxRanges)
	case o.Keyspaces < 0 || o.Keyspaces > o.Ranges:
		return fmt.Errorf("--keyspaces %d is not between 0 and --ranges", o.Keyspaces)
	case o.Jobs < 0:
		return fmt.Errorf("--jobs %d is negative", o.Jobs)
	case o.Duration < MinDuration || o.Duration > MaxDuration:
		return fmt.Errorf("--duration %s is not between %s and %s", o.Duration, MinDuration, MaxDuration)
	}
	return nil
}

// Report is what was measured.
type Report struct {
	Version  string    `json:"version"`
	System   string    `json:"system"`
	CPUs     int       `json:"cpus"`
	Begun    time.Time `json:"begun"`
	Ranges   int       `json:"ranges"`           // all ranges of the cluster, including the system's
	Creating float64   `json:"creating_seconds"` // time until all ranges had their replicas
	Settling float64   `json:"settling_seconds"` // time from then until the CPU use stopped falling
	Seconds  float64   `json:"seconds"`          // length of the measurement
	// CPUPercent is the CPU use of all nodes together, in percent of one core.
	CPUPercent float64 `json:"cpu_percent"`
	Nodes      []Node  `json:"nodes"`
	Jobs       int     `json:"jobs"`
	// EarlyKeyspace and LastKeyspace are the CPU time of all nodes for creating the 100th and the last keyspace. Both are 0
	// with fewer than 200 keyspaces.
	EarlyKeyspace float64   `json:"early_keyspace_seconds,omitempty"`
	LastKeyspace  float64   `json:"last_keyspace_seconds,omitempty"`
	Failures      *Failures `json:"failures,omitempty"`
	// LoadBefore and LoadAfter are the machine's load averages over one minute; empty if the system does not report
	// them.
	LoadBefore string `json:"load_before,omitempty"`
	LoadAfter  string `json:"load_after,omitempty"`
}

// Node is the measurement of one node.
type Node struct {
	Name       string  `json:"name"`
	CPUPercent float64 `json:"cpu_percent"` // in percent of one core
	RSSAnon    int64   `json:"rss_anon_bytes"`
	Replicas   uint64  `json:"replicas"`
	Leases     uint64  `json:"leases"`
}

// idleCluster is the cluster that is measured.
type idleCluster struct{ *cluster.Connected }

// nodeName returns the name of a node in the report and of its profile.
func nodeName(i int) string { return fmt.Sprint("locus", i+1) }

// Run starts the nodes, creates the ranges, and measures. It leaves no process and no file behind, except for profiles.
func Run(ctx context.Context, o Options) (r *Report, err error) {
	if err := o.Validate(); err != nil {
		return nil, err
	}
	if o.Log == nil {
		o.Log = func(string) {}
	}
	o.SampleTime = cmp.Or(o.SampleTime, sampleTime)
	r = &Report{Jobs: o.Jobs, System: runtime.GOOS + "/" + runtime.GOARCH, CPUs: runtime.NumCPU(), Begun: time.Now()}
	var c idleCluster
	c.Connected, err = cluster.Launch(ctx, cluster.Options{Binary: o.Binary, In: o.Parent, Name: "idle"}, nodes, createWithin)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, c.Remove()) }()
	r.Version = c.Version
	o.Log(fmt.Sprintf("making %d ranges", o.Ranges))
	begun := time.Now()
	if err := c.create(ctx, shapeOf(o), r); err != nil {
		return nil, err
	}
	r.Creating = time.Since(begun).Seconds()
	if err := c.createJobs(ctx, shapeOf(o), o.Jobs); err != nil {
		return nil, err
	}
	o.Log(fmt.Sprintf("all replicated after %.1f s; waiting until the nodes are quiet", r.Creating))
	if err := c.settle(ctx, o.SampleTime); err != nil {
		return nil, err
	}
	r.Settling = time.Since(begun).Seconds() - r.Creating
	o.Log(fmt.Sprintf("measuring for %s", o.Duration))
	if err := c.measure(ctx, o.Duration, r); err != nil {
		return nil, err
	}
	if o.Profile != "" {
		o.Log(fmt.Sprintf("profiling for %s", o.Duration))
		if err := c.profile(ctx, o.Duration, o.Profile); err != nil {
			return nil, err
		}
	}
	if o.Failures {
		if r.Failures, err = c.measureFailures(ctx, o); err != nil {
			return nil, err
		}
	}
	return r, nil
}

// usage returns the resource usage of each node, which is zero for a node that was killed.
func (c idleCluster) usage() ([]child.Usage, error) {
	out := make([]child.Usage, 0, nodes)
	for _, p := range c.Nodes() {
		u, ok := child.UsageOf(p.Block().PID)
		if !p.Running() {
			u, ok = child.Usage{}, c.Err() == nil
		}
		if !ok {
			return nil, cmp.Or(c.Err(), errors.New("the system does not report the CPU time and memory of processes"))
		}
		out = append(out, u)
	}
	return out, nil
}

// during measures the CPU time that the nodes use in a period.
func during(ctx context.Context, d time.Duration, usage func() ([]child.Usage, error)) (cpu [nodes]time.Duration, took time.Duration, err error) {
	before, err := usage()
	if err != nil {
		return cpu, 0, err
	}
	begun := time.Now()
	if err := retry.Sleep(ctx, d); err != nil {
		return cpu, 0, err
	}
	after, err := usage()
	if err != nil {
		return cpu, 0, err
	}
	took = time.Since(begun)
	for i := range cpu {
		cpu[i] = after[i].CPU - before[i].CPU
	}
	return cpu, took, nil
}

func sum(cpu [nodes]time.Duration) (all time.Duration) {
	for _, d := range cpu {
		all += d
	}
	return all
}

// settle waits until two samples in a row satisfy two conditions. The CPU use is steady: it falls as long as ranges
// quiesce one by one. And few leases move: many do while the placement driver balances them, and some always do,
// because followers of quiescent ranges wake up now and then.
func (c idleCluster) settle(ctx context.Context, look time.Duration) error {
	least := time.Duration(1<<63 - 1)
	var leases [nodes]uint64
	calm := 0
	for begun := time.Now(); calm < 2 && time.Since(begun) < settleWithin; {
		cpu, _, err := during(ctx, look, c.usage)
		if err != nil {
			return err
		}
		list, err := c.DB.Nodes(ctx)
		if err != nil {
			return err
		}
		moved, all := uint64(0), uint64(0)
		for i := range min(nodes, len(list)) {
			n := list[i].Leases
			moved, all = moved+max(n, leases[i])-min(n, leases[i]), all+n
			leases[i] = n
		}
		if taken := sum(cpu); taken < least-least/20 || moved > max(6, all/50) {
			least, calm = min(least, taken), 0
		} else {
			calm++
		}
	}
	return nil
}

// measure fills in the measurements of the report.
func (c idleCluster) measure(ctx context.Context, d time.Duration, r *Report) error {
	r.LoadBefore = child.LoadAverage()
	cpu, took, err := during(ctx, d, c.usage)
	if err != nil {
		return err
	}
	r.LoadAfter = child.LoadAverage()
	r.Seconds = took.Seconds()
	percent := func(d time.Duration) float64 { return 100 * d.Seconds() / took.Seconds() }
	r.CPUPercent = percent(sum(cpu))
	usage, err := c.usage()
	if err != nil {
		return err
	}
	list, err := c.DB.Nodes(ctx)
	if err != nil {
		return err
	}
	for i, p := range c.Nodes() {
		n := Node{Name: nodeName(i), CPUPercent: percent(cpu[i]), RSSAnon: usage[i].Anon}
		for _, info := range list {
			if uint64(info.Store) == p.Block().Store {
				n.Replicas, n.Leases = info.Replicas, info.Leases
			}
		}
		r.Nodes = append(r.Nodes, n)
	}
	s, err := c.DB.Status(ctx)
	r.Ranges = int(s.Ranges)
	return err
}

// profile requests a CPU profile from all nodes at the same time.
func (c idleCluster) profile(ctx context.Context, d time.Duration, dir string) error {
	var group errgroup.Group
	for i, n := range c.Nodes() {
		group.Go(func() error {
			profile, err := n.CPUProfile(ctx, max(1, int(d.Seconds())))
			if err != nil {
				return err
			}
			return os.WriteFile(filepath.Join(dir, nodeName(i)+".pprof"), profile, 0o666)
		})
	}
	return group.Wait()
}
