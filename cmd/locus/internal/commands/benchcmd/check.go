package benchcmd

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/locuskv/locus/bench/check"
	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/cmd/locus/internal/cli"
	"github.com/locuskv/locus/cmd/locus/internal/terminal/output"
	"github.com/locuskv/locus/cmd/locus/internal/terminal/progress"
	"github.com/locuskv/locus/internal/base/lists"
)

// checkFlags holds the flags of "locus check".
type checkFlags struct {
	check.Options
	nemesis   []string
	verbose   bool
	nodeFlags string
	existing  bool
}

// CheckCommand returns "locus check".
func CheckCommand(env *cli.Env) *cobra.Command {
	var o checkFlags
	c := &cobra.Command{
		Use: "check", Short: "Test the guarantees under load and faults (for health, see status)",
		Long: `Start nodes as processes on this machine, with clients that write, read, compare and swap, call functions and run
transactions. Meanwhile, inject faults: kill nodes (SIGKILL), pause them (SIGSTOP), cut, delay or lose their messages to each
other while clients still reach all of them, transfer leases, and split and merge ranges. The nodes' clocks differ, and
jump at each restart. Then end all faults, and check that

- registers are linearizable, counters are exact (also with calls in optimistic mode), and no acknowledged key is missing
- snapshots of all ranges have exactly the writes at or below their timestamp, are fresh, and never change
- a timestamp names one version of a key; timestamps agree with real time on each key, and with each client's order
- watchers that stop and resume get each change once and in order, and a trigger and its messages count each change once
- a schedule never runs twice for one second, and the results of a window job match what the watchers saw
- transfers between accounts keep their sum, and transactions that append to lists are strictly serializable, whether
  they run in Go, as HTTP callbacks with idempotency keys, or as an app's procedures and views
- the indexes of a table match its records, also while one is added or dropped, and unique values stay unique
- no fenced write of a former lock holder succeeds, and no job of a work queue is lost or takes effect twice
- each sale of an app has all its effects once, and its views are fresh, while it is deployed again and again
- restores of a continuous backup equal snapshots of their moments, and continue triggers, tasks and messages exactly once
- all replicas are equal
- every range accepts writes again after each fault

The exit status is 0 if all of this is true. Otherwise it is 1, and the history of the violation is written to a file next to
the nodes' logs and data. --seed repeats the choice of faults, but not the timing of the processes. --history writes the whole
history in the format of Elle, and a page that shows latencies, faults and any cycle.

With --existing-cluster, the check runs on the cluster of --addr, and you inject the faults. It loads that cluster fully, in
scratch keyspaces and apps that it removes at the end, and changes no setting. It leaves out watchers, schedules, windows,
merges and backups. Without that flag, the check never connects to --addr or LOCUS_ADDR.

Ranges merge only after a retention window without writes, so with merges the nodes get a window of 30 to 90 seconds. A run of
five minutes or more fails if no ranges have merged.

Partitions need every address of 127.0.0.0/8 to belong to this machine, as on Linux. On other systems, leave them out of
--nemesis.`,
		Example: "  locus check\n" +
			"  locus check --rtt 20ms --node-flags '--reads index' --history run1\n" +
			"  locus check --existing-cluster --addr 10.0.0.4:7400 --time 10m --history run2\n" +
			"  locus check --time 10m --nemesis partition,kill --verbose\n" +
			"  locus check --nodes 5 --clients 16 --seed 42 --output json",
		Args: cli.ExactArgs(0),
	}

	all := lists.Map(check.Faults(), func(f check.Fault) string { return string(f) })
	defaults := check.Options{}.WithDefaults()
	f := c.Flags()
	f.DurationVar(&o.Time, "time", defaults.Time, "how long to run clients and inject faults; at most 1h")
	f.StringSliceVar(&o.nemesis, "nemesis", all, "faults to inject, or none")
	f.IntVar(&o.Clients, "clients", defaults.Clients,
		"number of clients; each runs six concurrent operations, one or two for events and two for transactions")
	f.IntVar(&o.Nodes, "nodes", defaults.Nodes, "nodes to start")
	f.Uint64Var(&o.Seed, "seed", 0, "random seed for choosing faults; 0 picks one")
	rttFlag(c, &o.RTT)
	f.BoolVar(&o.NoEvents, "no-events", false,
		"leave out watchers, triggers, schedules, windows, the webhook and the app")
	f.BoolVar(&o.NoTransactions, "no-transactions", false,
		"leave out the transactions on accounts and lists, and the app")
	f.BoolVar(&o.NoBackups, "no-backups", false, "leave out the continuous backup and its restores")
	f.BoolVar(&o.Keep, "keep", false,
		"keep logs and data, and print their directory, even without a violation; with --existing-cluster, keep the scratch keyspaces")
	f.BoolVar(&o.verbose, "verbose", false,
		"print each fault when it is over, and at the end the errors that clients got")
	f.StringVar(&o.nodeFlags, "node-flags", "", "additional flags for each node, separated by spaces")
	f.DurationVar(&o.ClockOffset, "clock-offset", check.MaxClockOffset,
		"how far the wall clock of a node is ahead or behind; at most 90ms")
	f.StringVar(&o.History, "history", "", "write the whole history and an HTML page to this `DIRECTORY`")
	f.BoolVar(&o.existing, "existing-cluster", false,
		"run on the cluster of --addr, in scratch keyspaces and without injecting faults")
	f.StringSliceVar(&o.HTTP, "http", nil,
		"with --existing-cluster, the `URLs` of the HTTP API (default: the addresses that the nodes report)")

	c.RunE = func(cmd *cobra.Command, _ []string) error {
		if err := errors.Join(o.chooseCluster(env, cmd), o.complete()); err != nil {
			return cli.Usage(err)
		}
		if !o.existing && (cmd.Flags().Changed("addr") || env.Getenv("LOCUS_ADDR") != "") {
			fmt.Fprintln(env.Err, "The check starts a cluster of its own. To check yours, add --existing-cluster.")
		}
		return cli.CancelOnSignal(cmd.Context(), func(ctx context.Context) error { return runCheck(ctx, env, o) })
	}
	c.AddCommand(checkHistoryCommand(env), checkRemoveCommand(env))
	return c
}

func checkRemoveCommand(env *cli.Env) *cobra.Command {
	return &cobra.Command{
		Use: "remove NAME", Short: "Drop the scratch keyspaces and apps that a check has left in your cluster",
		Example: "  locus check remove check-1a2b3c4d",
		Args:    cli.ExactArgs(1),
		RunE: env.WithoutDeadline(cli.Named(func(ctx context.Context, db *client.DB, name string) error {
			found, err := check.Remove(ctx, db, name)
			if err != nil {
				return err
			}
			if found == 0 {
				return fmt.Errorf("the cluster has no keyspaces of %s", name)
			}
			return env.PrintResult(map[string]any{"name": name, "keyspaces": found},
				"removed %d keyspaces of %s\n", found, name)
		})),
	}
}

// chooseCluster sets the options for an existing cluster if the flag asks for one.
func (o *checkFlags) chooseCluster(env *cli.Env, cmd *cobra.Command) error {
	if !o.existing {
		if len(o.HTTP) > 0 {
			return errors.New("--http needs --existing-cluster")
		}
		return nil
	}
	for _, name := range []string{"nemesis", "nodes", "node-flags", "clock-offset", "rtt", "seed"} {
		if cmd.Flags().Changed(name) {
			return fmt.Errorf(
				"--%s cannot be combined with --existing-cluster, which starts no nodes and injects no faults", name)
		}
	}

	options, err := env.ClientOptions()
	o.Existing = &options
	o.Note = func(text string) { fmt.Fprintln(env.Err, text) }
	return err
}

// complete fills in the options that follow from the flags, and validates them.
func (o *checkFlags) complete() (err error) {
	o.Args = strings.Fields(o.nodeFlags)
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

	if o.Seed == 0 && !o.existing {
		o.Seed = 1 + rand.Uint64N(1<<32) // short enough to type
	}
	if o.Binary, err = os.Executable(); err != nil {
		return fmt.Errorf("finding this binary: %w", err)
	}
	return o.Validate()
}

func runCheck(ctx context.Context, env *cli.Env, o checkFlags) error {
	if o.existing {
		if err := env.Reach(ctx); err != nil {
			return err
		}
	}

	// Show either each fault or the progress of the load.
	var step *progress.Step
	if o.verbose {
		fmt.Fprintln(env.Err, check.Heading)
		o.Log = func(line string) { fmt.Fprintln(env.Err, line) }
	} else {
		step = env.Progress().Step("seconds of load", int64(o.Time/time.Second), progress.Things)
		defer step.Done()
		ticking, stop := context.WithCancel(ctx)
		defer stop()
		o.Started = func() { go tick(ticking, step, int64(o.Time/time.Second)) }
	}

	sum, err := check.Run(ctx, o.Options)
	if step != nil {
		step.Done()
	}
	if o.verbose && sum.Errors != "" {
		fmt.Fprintf(env.Err, "errors that clients got:%s\n", sum.Errors)
	}

	// A run that was interrupted, or that failed before its load began, has no summary to print.
	var violation *check.Violation
	violated := errors.As(err, &violation)
	failedEarly := err != nil && sum.Took == 0 && !violated
	switch {
	case ctx.Err() != nil, failedEarly:
		return err
	case env.JSON():
		out := CheckJSON{Summary: sum, OK: err == nil}
		if err != nil {
			out.Error = cli.ErrorLine(err)
		}
		if violated {
			out.Violation = true
			out.History = violation.Files
		}
		if err := output.JSON(env.Out, out); err != nil {
			return err
		}
	default:
		printCheck(env.Out, sum, err == nil)
	}

	if violated && len(violation.Files) > 0 {
		return fmt.Errorf("violation: %w (history: %s)", err, strings.Join(violation.Files, ", "))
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
