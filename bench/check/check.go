package check

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"time"

	"github.com/locuskv/locus/bench/cluster"
)

// Bounds of the options.
const (
	MinNodes   = copies
	MaxNodes   = 9
	MaxClients = 64
	MaxTime    = time.Hour
)

// maxOperations is the approximate maximum of operations in a run. Everything that clients were told is kept in memory
// until it is checked, about 200 bytes per operation. So clients of long runs work more slowly. The workloads for
// events add about a fifth to the operations, with up to 500 bytes each. Those for transactions add at most a third,
// and the half of them that is on lists takes about 1.5 KB each while it is checked.
const maxOperations = 3_000_000

// every returns the minimum time between the starts of a goroutine's operations.
func (o Options) every() time.Duration {
	return o.Time / (maxOperations / time.Duration(goroutines*o.Clients))
}

// Options configures Run. Zero values are defaults.
type Options struct {
	// Binary is the locus to run. Required.
	Binary string
	// Args are further arguments of each "locus start".
	Args []string
	// Time is how long clients work and faults are injected. Default: one minute.
	Time time.Duration
	// Faults are the kinds of faults to inject. Nil: all; empty: none.
	Faults []Fault
	// Clients is the number of clients, each with six goroutines, one more for events and two for transactions. Default: 8.
	Clients int
	// Nodes is the number of nodes. Default: 3.
	Nodes int
	// Seed determines the choice of faults. What the processes do between two faults does not depend on it.
	Seed uint64
	// RTT is added to each round trip between nodes, and between clients and nodes.
	RTT time.Duration
	// NoEvents leaves out the workloads for watchers, triggers, schedules and windows.
	NoEvents bool
	// NoTransactions leaves out the workloads for transactions.
	NoTransactions bool
	// NoBackups leaves out the continuous backup and its restores.
	NoBackups bool
	// Keep keeps the logs and data of a run that found no violation.
	Keep bool
	// Log, if not nil, receives a line about each fault when it is over, for a table below Heading.
	Log func(string)
	// Started, if not nil, is called when the clients begin.
	Started func()
}

// WithDefaults replaces zero values by the defaults.
func (o Options) WithDefaults() Options {
	o.Time = cmp.Or(o.Time, time.Minute)
	if o.Faults == nil {
		o.Faults = Faults()
	}
	o.Clients = cmp.Or(o.Clients, 8)
	o.Nodes = cmp.Or(o.Nodes, MinNodes)
	return o
}

// Validate checks the options. Its errors use the names of the command's flags.
func (o Options) Validate() error {
	o = o.WithDefaults()
	switch {
	case o.Time < 0 || o.Time > MaxTime:
		return fmt.Errorf("--time %s is not between 0 and %s", o.Time, MaxTime)
	case o.Clients < 0 || o.Clients > MaxClients:
		return fmt.Errorf("--clients %d is not between 1 and %d", o.Clients, MaxClients)
	case o.Nodes < MinNodes || o.Nodes > MaxNodes:
		return fmt.Errorf("--nodes %d is not between %d and %d", o.Nodes, MinNodes, MaxNodes)
	}
	for _, f := range o.Faults {
		if !slices.Contains(Faults(), f) {
			return fmt.Errorf("--nemesis %q is none of %v", f, Faults())
		}
	}
	return cluster.ValidateRTT(o.RTT)
}

// Summary describes a run.
type Summary struct {
	Seed       uint64        `json:"seed"`
	Nodes      int           `json:"nodes"`
	Clients    int           `json:"clients"`
	Took       time.Duration `json:"-"`
	Seconds    float64       `json:"seconds"` // Took
	Operations Operations    `json:"operations"`
	Faults     map[Fault]int `json:"faults"`
	// LongestPause is the longest time for which one of the ranges accepted no write.
	LongestPause   time.Duration     `json:"-"`
	LongestPauseMS int64             `json:"longest_pause_ms"`
	Verdict        Verdict           `json:"verdict"`
	Transactions   TransactionCounts `json:"transactions"`
	Backups        BackupCounts      `json:"backups"`
	App            AppCounts         `json:"app"`
	// RTTMS is Options.RTT, and MeasuredRTTMS a round trip through a proxy before the nodes have started.
	RTTMS         float64 `json:"rtt_ms,omitempty"`
	MeasuredRTTMS float64 `json:"measured_rtt_ms,omitempty"`
	// Errors lists the errors that clients got, with their frequencies.
	Errors string `json:"-"`
	// Dir is the directory with logs and data; empty if it was removed.
	Dir string `json:"dir,omitempty"`
}

// Run starts a cluster, lets clients work while it injects faults, ends all faults, and checks the results. If clients
// were told something that violates a guarantee, the error is a *Violation. Any other error means that the check could
// not be made, or that the cluster did not recover. After any error the cluster's directory is kept. The summary covers
// the run up to the error.
func Run(ctx context.Context, o Options) (s Summary, err error) {
	if err := o.Validate(); err != nil {
		return s, err
	}
	o = o.WithDefaults()
	s = Summary{Seed: o.Seed, Nodes: o.Nodes, Clients: o.Clients}
	if !o.NoEvents || !o.NoTransactions || !o.NoBackups {
		o.Args = append(slices.Clone(o.Args), FunctionsFlag)
	}
	if slices.Contains(o.Faults, Merge) {
		o.Args = append(slices.Clone(o.Args), "--retention", o.retention().String())
	}
	c, err := cluster.Make(cluster.Options{Binary: o.Binary, Args: o.Args, Links: slices.Contains(o.Faults, Partition), RTT: o.RTT})
	if err != nil {
		return s, err
	}
	defer func() {
		if err = errors.Join(err, c.Close()); err == nil && !o.Keep || interrupted(ctx) {
			err = errors.Join(err, os.RemoveAll(c.Dir()))
		} else {
			s.Dir = c.Dir()
		}
	}()
	if o.RTT > 0 {
		measured, err := c.Links().MeasureRTT()
		if err != nil {
			return s, err
		}
		s.RTTMS, s.MeasuredRTTMS = 1000*o.RTT.Seconds(), 1000*measured.Seconds()
	}
	if err := c.Start(ctx, o.Nodes); err != nil {
		return s, err
	}
	err = run(ctx, c, o, &s)
	return s, err
}

// interrupted says whether the user has interrupted the run. Then the data is not kept.
func interrupted(ctx context.Context) bool { return errors.Is(ctx.Err(), context.Canceled) }

// startWorkloads adds the optional workloads to a running load.
func startWorkloads(ctx context.Context, l *Load, o Options) error {
	if !o.NoEvents {
		if err := l.StartEvents(ctx); err != nil {
			return err
		}
	}
	if !o.NoTransactions {
		if err := l.StartTransactions(ctx); err != nil {
			return err
		}
	}
	if slices.Contains(o.Faults, Merge) {
		if err := l.startMerges(ctx); err != nil {
			return err
		}
	}
	if l.hasApps && !o.NoEvents && !o.NoTransactions {
		if err := l.startApp(ctx, o); err != nil {
			return err
		}
	}
	if !o.NoBackups { // last, so that its first backup has all keyspaces
		return l.startBackups(ctx, o)
	}
	return nil
}

func run(ctx context.Context, c *cluster.Cluster, o Options, s *Summary) (err error) {
	l, err := startLoad(ctx, ownTarget(c), o.Clients, o.every(), o.retention())
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, l.Write(err), l.Close()) }()
	if err := startWorkloads(l.Context(), l, o); err != nil {
		return l.Failure(err) // a violation, or the end of a node, cancels the setup of the next workload
	}
	if o.Started != nil {
		o.Started()
	}
	n := &Nemesis{Cluster: c, Load: l, Rand: rand.New(rand.NewPCG(o.Seed, 0)), Pace: DefaultPace(), Log: o.Log}
	begun := time.Now()
	err = n.Run(l.Context(), o.Faults, begun.Add(o.Time))
	if err != nil {
		l.abandon() // operations on a cluster that does not recover would block for long
	}
	l.Stop()
	s.Took = time.Since(begun)
	s.Seconds = s.Took.Seconds()
	s.Operations, s.Faults, s.Errors = l.Operations(), n.Counts(), l.errors.String()
	if l.merges != nil {
		s.Faults[Merge] = int(l.merges.count.Load())
	}
	s.Transactions = l.Transactions()
	s.LongestPause = l.acks.longestEver()
	s.LongestPauseMS = s.LongestPause.Milliseconds()
	if err := l.Failure(err); err != nil {
		return err
	}
	if err := l.AwaitHealthy(ctx, o.Nodes); err != nil {
		return err
	}
	if s.Verdict, err = l.Judge(ctx); err != nil {
		return err
	}
	if s.App, err = l.app.judge(ctx); err != nil {
		return err
	}
	if s.Backups, err = l.backups.judge(ctx); err != nil {
		return err
	}
	return s.checkMerged()
}
