package check

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"time"

	"github.com/locuskv/locus/bench/cluster"
	"github.com/locuskv/locus/bench/history"
)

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
	// ClockOffsetMS is Options.ClockOffset.
	ClockOffsetMS int64 `json:"clock_offset_ms,omitempty"`
	// Evidence lists the files in Options.History.
	Evidence []string `json:"evidence,omitempty"`
	// Scratch begins the names of the run's keyspaces in an existing cluster. Uncompared counts their ranges whose
	// replicas could not be compared, for example because a node was down.
	Scratch    string `json:"scratch,omitempty"`
	Uncompared int64  `json:"uncompared_ranges,omitempty"`
}

// Run starts a cluster, lets clients work while it injects faults, ends all faults, and checks the results. If clients
// were told something that violates a guarantee, the error is a *Violation. Any other error means that the check could
// not be made, or that the cluster did not recover. After any error the cluster's directory is kept. The summary covers
// the run up to the error. See Options.Existing for a run on a cluster of the user's.
func Run(ctx context.Context, o Options) (s Summary, err error) {
	if err := o.Validate(); err != nil {
		return s, err
	}
	o = o.WithDefaults()
	s = Summary{Seed: o.Seed, Nodes: o.Nodes, Clients: o.Clients}
	if o.History != "" {
		if err := os.MkdirAll(o.History, 0o777); err != nil {
			return s, fmt.Errorf("--history: %w", err)
		}
	}
	if o.Existing != nil {
		err = runExisting(ctx, o, &s)
	} else {
		err = runOwn(ctx, o, &s)
	}
	return s, err
}

// runOwn is Run on a cluster that it starts.
func runOwn(ctx context.Context, o Options, s *Summary) (err error) {
	if !o.NoEvents || !o.NoTransactions || !o.NoBackups {
		o.Args = append(slices.Clone(o.Args), FunctionsFlag)
	}
	if slices.Contains(o.Faults, Merge) {
		o.Args = append([]string{"--retention", o.retention().String()}, o.Args...)
	}
	c, err := cluster.Make(cluster.Options{
		Binary: o.Binary, Args: o.Args, Links: slices.Contains(o.Faults, Partition), RTT: o.RTT, ClockOffset: o.ClockOffset,
		Virtual: true,
	})
	if err != nil {
		return err
	}
	s.ClockOffsetMS = o.ClockOffset.Milliseconds()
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
			return err
		}
		s.RTTMS, s.MeasuredRTTMS = 1000*o.RTT.Seconds(), 1000*measured.Seconds()
	}
	if err := c.Start(ctx, o.Nodes); err != nil {
		return err
	}
	return run(ctx, ownTarget(c), o, s)
}

// interrupted says whether the user has interrupted the run. Then the data is not kept.
func interrupted(ctx context.Context) bool { return errors.Is(ctx.Err(), context.Canceled) }

// startWorkloads adds the optional workloads to a running load.
func startWorkloads(ctx context.Context, l *Load, o Options) error {
	if l.existing() {
		l.noEvents = "they need native functions, which only the check's own nodes have"
	} else if !o.NoEvents {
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

func run(ctx context.Context, t target, o Options, s *Summary) (err error) {
	l, err := startLoad(ctx, t, o.Clients, o.every(), o.retention())
	if err != nil {
		return err
	}
	n := &Nemesis{Cluster: t.cluster, Load: l, Rand: rand.New(rand.NewPCG(o.Seed, 0)), Pace: DefaultPace(), Log: o.Log}
	defer func() {
		var unwritten error
		closed := l.Close()
		if o.History != "" {
			s.Evidence, unwritten = l.writeEvidence(o.History, n.incidents, err)
		}
		s.Errors, s.Uncompared = l.errors.String(), l.uncompared.Load()
		err = errors.Join(err, l.Write(err), unwritten, closed)
	}()
	if err := startWorkloads(l.Context(), l, o); err != nil {
		return l.Failure(err) // a violation, or the end of a node, cancels the setup of the next workload
	}
	if o.Started != nil {
		o.Started()
	}
	begun := time.Now()
	cue := l.clock.Now()
	if l.existing() {
		o.Note(fmt.Sprintf("All workloads are running. Inject your faults within the next %s.", o.Time))
		err = n.observe(l.Context(), begun.Add(o.Time))
	} else {
		err = n.Run(l.Context(), o.Faults, begun.Add(o.Time))
	}
	if err != nil {
		l.abandon() // operations on a cluster that does not recover would block for long
	}
	l.Stop()
	s.Took = time.Since(begun)
	s.Seconds = s.Took.Seconds()
	s.Operations, s.Faults = l.Operations(), n.Counts()
	if l.merges != nil {
		s.Faults[Merge] = int(l.merges.count.Load())
	}
	s.Transactions = l.Transactions()
	s.LongestPause = l.acks.longestEver()
	s.LongestPauseMS = s.LongestPause.Milliseconds()
	if err := l.Failure(err); err != nil {
		return err
	}
	if !l.existing() { // an operator may leave a node down
		if err := l.AwaitHealthy(ctx, o.Nodes); err != nil {
			return err
		}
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
	if l.existing() {
		return l.narrow(&s.Verdict, cue, cue+history.Instant(o.Time))
	}
	return s.checkMerged()
}
