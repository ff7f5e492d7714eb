package benchcmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/locuskv/locus/bench/check"
	"github.com/locuskv/locus/cmd/locus/internal/cli"
	"github.com/locuskv/locus/cmd/locus/internal/terminal/output"
	"github.com/locuskv/locus/cmd/locus/internal/terminal/progress"
	"github.com/locuskv/locus/internal/base/lists"
)

// checkFlags holds the flags of "locus check".
type checkFlags struct {
	check.Options
	nemesis []string
	verbose bool
}

// CheckCommand returns "locus check".
func CheckCommand(env *cli.Env) *cobra.Command {
	var o checkFlags
	c := &cobra.Command{
		Use: "check", Short: "Inject faults into a cluster of real processes under load, and check its guarantees",
		Long: `Start nodes as processes on this machine, with clients that write, read, compare and swap, call functions and run
transactions. Meanwhile, inject faults: kill nodes (SIGKILL), pause them (SIGSTOP), cut, delay or lose their messages to each
other while clients still reach all of them, transfer leases, and split and merge ranges. Then end all faults, and check
that

- registers are linearizable, counters are exact (also with calls in optimistic mode), and no acknowledged key is missing
- snapshots of all ranges have exactly the writes at or below their timestamp, are fresh, and never change
- a timestamp names one version of a key; timestamps agree with real time on each key, and with each client's order
- watchers that stop and resume get each change once and in order, and a trigger and its messages count each change once
- a schedule never runs twice for one second, and the results of a window job match what the watchers saw
- transfers between accounts keep their sum, and transactions that append to lists are strictly serializable
- the indexes of a table match its records, also while one is added or dropped, and unique values stay unique
- no fenced write of a former lock holder succeeds, and no job of a work queue is lost or takes effect twice
- each sale of an app has all its effects once, and its views are fresh, while it is deployed again and again
- restores of a continuous backup equal snapshots of their moments, and continue triggers, tasks and messages exactly once
- all replicas are equal
- every range accepts writes again after each fault

The exit status is 0 if all of this is true. Otherwise it is 1, and the history of the violation is written to a file next to
the nodes' logs and data. --seed repeats the choice of faults, but not the timing of the processes.

Ranges merge only after a retention window without writes, so with merges the nodes get a window of 30 to 90 seconds. A run of
five minutes or more fails if no ranges have merged.

Partitions need every address of 127.0.0.0/8 to belong to this machine, as on Linux. On other systems, leave them out of
--nemesis.`,
		Example: "  locus check\n  locus check --rtt 20ms\n  locus check --time 10m --nemesis partition,kill --verbose\n  locus check --nodes 5 --clients 16 --seed 42 --output json",
		Args:    cli.ExactArgs(0),
	}
	all := lists.Map(check.Faults(), func(f check.Fault) string { return string(f) })
	d := check.Options{}.WithDefaults()
	f := c.Flags()
	f.DurationVar(&o.Time, "time", d.Time, "how long to run clients and inject faults; at most 1h")
	f.StringSliceVar(&o.nemesis, "nemesis", all, "faults to inject, or none")
	f.IntVar(&o.Clients, "clients", d.Clients, "number of clients; each runs six concurrent operations, one or two for events and two for transactions")
	f.IntVar(&o.Nodes, "nodes", d.Nodes, "nodes to start")
	f.Uint64Var(&o.Seed, "seed", 0, "random seed for choosing faults; 0 picks one")
	rttFlag(c, &o.RTT)
	f.BoolVar(&o.NoEvents, "no-events", false, "leave out watchers, triggers, schedules, windows, the webhook and the app")
	f.BoolVar(&o.NoTransactions, "no-transactions", false, "leave out the transactions on accounts and lists, and the app")
	f.BoolVar(&o.NoBackups, "no-backups", false, "leave out the continuous backup and its restores")
	f.BoolVar(&o.Keep, "keep", false, "keep logs and data, and print their directory, even without a violation")
	f.BoolVar(&o.verbose, "verbose", false, "print each fault when it is over")
	c.RunE = func(cmd *cobra.Command, _ []string) error {
		if err := o.complete(); err != nil {
			return cli.Usage(err)
		}
		return cli.CancelOnSignal(cmd.Context(), func(ctx context.Context) error { return runCheck(ctx, env, o) })
	}
	return c
}

// complete fills in the options that follow from the flags, and validates them.
func (o *checkFlags) complete() (err error) {
	o.Faults = []check.Fault{}
	for _, f := range o.nemesis {
		if f != "none" && !slices.Contains(o.Faults, check.Fault(f)) {
			o.Faults = append(o.Faults, check.Fault(f))
		}
	}
	for name, n := range map[string]int64{"time": int64(o.Time), "clients": int64(o.Clients), "nodes": int64(o.Nodes)} {
		if n == 0 { // check.Options takes 0 for the default
			return fmt.Errorf("--%s must not be 0", name)
		}
	}
	if o.Seed == 0 {
		o.Seed = 1 + rand.Uint64N(1<<32) // short enough to type
	}
	if o.Binary, err = os.Executable(); err != nil {
		return fmt.Errorf("finding this binary: %w", err)
	}
	return o.Validate()
}

func runCheck(ctx context.Context, env *cli.Env, o checkFlags) error {
	var step *progress.Step
	if o.verbose {
		fmt.Fprintln(env.Err, check.Heading)
		o.Log = func(line string) { fmt.Fprintln(env.Err, line) }
	} else {
		step = env.Progress().Step("seconds of faults", int64(o.Time/time.Second), progress.Things)
		defer step.Done()
		ticking, stop := context.WithCancel(ctx)
		defer stop()
		o.Started = func() { go tick(ticking, step, int64(o.Time/time.Second)) }
	}
	sum, err := check.Run(ctx, o.Options)
	if step != nil {
		step.Done()
	}
	var v *check.Violation
	wrong := errors.As(err, &v)
	switch {
	case ctx.Err() != nil, err != nil && sum.Took == 0 && !wrong:
		return err
	case env.JSON():
		out := CheckJSON{Summary: sum, OK: err == nil}
		if err != nil {
			out.Error = cli.ErrorLine(err)
		}
		if wrong {
			out.Violation, out.History = true, v.Files
		}
		if err := output.JSON(env.Out, out); err != nil {
			return err
		}
	default:
		printCheck(env.Out, sum, err == nil)
	}
	if wrong && len(v.Files) > 0 {
		return fmt.Errorf("violation: %w (history: %s)", err, strings.Join(v.Files, ", "))
	}
	return err
}

// tick advances step once a second, up to total.
func tick(ctx context.Context, step *progress.Step, total int64) {
	t := time.NewTicker(time.Second)
	defer t.Stop()
	for n := int64(1); n <= total; n++ {
		select {
		case <-t.C:
			step.Set(n)
		case <-ctx.Done():
			return
		}
	}
}

// CheckJSON is the summary in --output json.
type CheckJSON struct {
	OK bool `json:"ok"`
	check.Summary
	Violation bool     `json:"violation"`
	Error     string   `json:"error,omitempty"`
	History   []string `json:"history,omitempty"`
}

// printCheck prints the summary as text.
func printCheck(w io.Writer, s check.Summary, ok bool) {
	o := s.Operations
	var faults []string
	for _, f := range check.Faults() {
		if n, ok := s.Faults[f]; ok {
			faults = append(faults, fmt.Sprintf("%d %s", n, f))
		}
	}
	fmt.Fprintf(w, "%d nodes, %d clients, %s, seed %d\n", s.Nodes, s.Clients, s.Took.Round(100*time.Millisecond), s.Seed)
	if s.RTTMS > 0 {
		fmt.Fprintf(w, "links          delayed by %.3g ms per round trip; measured: %.3g ms\n", s.RTTMS, s.MeasuredRTTMS)
	}
	fmt.Fprintf(w, "acknowledged   %s unique keys, %s counter calls (%s optimistic), %s writes of registers, %s reads\n",
		output.Count(int64(o.Keys)), output.Count(int64(o.Calls)), output.Count(int64(o.Optimistic)), output.Count(int64(o.Writes)), output.Count(o.Reads))
	fmt.Fprintf(w, "snapshots      %s fresh ones of all ranges, and %s read again\n", output.Count(int64(o.Snapshots)), output.Count(int64(o.Again)))
	fmt.Fprintf(w, "otherwise      %s comparisons did not hold, %s outcomes unknown, %s refused\n",
		output.Count(int64(o.Conflicts)), output.Count(int64(o.Ambiguous)), output.Count(int64(o.Refused)))
	fmt.Fprintf(w, "faults         %s\n", cmp.Or(strings.Join(faults, ", "), "none"))
	fmt.Fprintf(w, "longest pause  %s without a write to one of the ranges\n", s.LongestPause.Round(time.Millisecond))
	printTransactions(w, s.Transactions)
	if s.Dir != "" {
		fmt.Fprintf(w, "logs and data  %s\n", s.Dir)
	}
	if ok {
		printEvents(w, s.Verdict.Events)
		fmt.Fprintf(w, "app            %s sales, %d deploys, %d merges\n", output.Count(s.App.Sales), s.App.Deploys, s.App.Merges)
		printBackups(w, s.Backups)
		fmt.Fprintf(w, "nothing wrong: %s operations on %s registers, %s timestamps in order, equal replicas\n",
			output.Count(int64(s.Verdict.Operations)), output.Count(int64(s.Verdict.Registers)), output.Count(int64(s.Verdict.Timestamps)))
	}
}

// printTransactions prints what the workloads for transactions did.
func printTransactions(w io.Writer, c check.TransactionCounts) {
	if c.Skipped != "" {
		fmt.Fprintf(w, "transactions   skipped: %s\n", c.Skipped)
		return
	}
	fmt.Fprintf(w, "accounts       %s transfers, %s sums checked\n", output.Count(c.Transfers), output.Count(c.Sums))
	fmt.Fprintf(w, "lists          %s transactions that appended, %s reads\n", output.Count(c.Appends), output.Count(c.ListReads))
	fmt.Fprintf(w, "procedures     %s calls, %s of them on keys beside their home\n", output.Count(c.Procedures), output.Count(c.HomeProcedures))
	fmt.Fprintf(w, "locks          %s fenced writes, %s of former holders rejected\n", output.Count(c.FencedWrites), output.Count(c.FencedOff))
	fmt.Fprintf(w, "queue          %s jobs enqueued, %s completed\n", output.Count(c.Jobs), output.Count(c.JobsDone))
	fmt.Fprintf(w, "table          %s writes, %s duplicates and %s outdated writers refused, %s indexes built, %s snapshots checked\n",
		output.Count(c.TableWrites), output.Count(c.Duplicates), output.Count(c.OldWriters), output.Count(c.IndexBuilds), output.Count(c.TableViews))
	fmt.Fprintf(w, "table writers  %s writes to partitions, %s as JSON, %s as an earlier release; %s plain puts refused\n",
		output.Count(c.PartitionWrites), output.Count(c.JSONWrites), output.Count(c.ReleasedWrites), output.Count(c.Bypasses))
	fmt.Fprintf(w, "transactions   %s runs repeated, %s outcomes unknown, %s refused\n",
		output.Count(c.Reruns), output.Count(c.Ambiguous), output.Count(c.Refused))
	if c.Kills > 0 {
		fmt.Fprintf(w, "after a kill   at most %s until all accounts were available (kills of one node: %d)\n",
			c.Unavailable.Round(time.Millisecond), c.Kills)
	}
}

// printEvents prints how much was checked of events.
func printEvents(w io.Writer, v check.EventsVerdict) {
	if v.Skipped != "" {
		fmt.Fprintf(w, "events         skipped: %s\n", v.Skipped)
		return
	}
	fmt.Fprintf(w, "watchers       %d got %s changes and %s marks of %d ranges, and resumed %s times\n",
		v.Watchers, output.Count(v.Deliveries), output.Count(v.Marks), v.Ranges, output.Count(v.Resumes))
	fmt.Fprintf(w, "webhook        one of them, failed %s requests and got %s changes again\n", output.Count(v.Failed), output.Count(v.Repeated))
	fmt.Fprintf(w, "trigger        counted %s changes of %s acknowledged writes, in their groups and by messages\n",
		output.Count(v.Changes), output.Count(v.Writes))
	fmt.Fprintf(w, "other jobs     %s runs of a schedule, %s results of windows\n", output.Count(v.Runs), output.Count(v.Windows))
}

// printBackups prints how much was checked of the continuous backup, if there was one.
func printBackups(w io.Writer, c check.BackupCounts) {
	if c.Restores == 0 {
		return
	}
	fmt.Fprintf(w, "backup         %d processes were killed and %d gave up; %d moments were refused because --keep had deleted them\n",
		c.Kills, c.Exits, c.Refused)
	fmt.Fprintf(w, "restores       %d moments with %s records; %s tasks and messages took effect once, %s of them after a restore\n",
		c.Restores, output.Count(c.Records), output.Count(c.Effects), output.Count(c.Pending))
}
