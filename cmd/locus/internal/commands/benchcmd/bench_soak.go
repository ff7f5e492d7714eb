package benchcmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/locuskv/locus/bench/soak"
	"github.com/locuskv/locus/cmd/locus/internal/cli"
	"github.com/locuskv/locus/cmd/locus/internal/terminal/output"
)

func benchSoak(env *cli.Env) *cobra.Command {
	o := soak.Defaults()
	c := &cobra.Command{
		Use: "soak", Short: "Measure three nodes on this machine while their data grows and ages",
		Long: `Measure three nodes on this machine while their data grows and ages. The command loads JSON records of 1 kB under
random keys, checks a query over them, overwrites some, writes records that expire, deletes some, restarts the nodes,
and checks the query again. It also restarts them at a tenth of the size, for comparison. All the while a second client
puts and gets a key every 20 ms.

A time series goes to standard error, and a summary to standard output. A wrong answer, a failed request or a crash
makes the command fail; a missed target does not. While a request of the second client has waited for a second, the
nodes' goroutines are saved, five times at most. Logs and dumps are kept if there was a failure, a stall or a dump.

The command needs Linux, and free disk space of 4.5 times what it writes plus 3 GiB.`,
		Example: "  locus bench soak\n  locus bench soak --size 10GB --dir /mnt/scratch --output json\n  locus bench soak --ttl-duration 40m --ttl-rate 2000",
		Args:    cli.ExactArgs(0),
	}
	f := c.Flags()
	f.Var((*cli.SizeFlag)(&o.Bytes), "size", "bytes of keys and values to load, such as 3GB")
	nodeFlags := f.String("node-flags", "", "additional flags for each node, separated by spaces")
	f.StringVar(&o.Parent, "dir", "", "parent of the temporary directory (default: the system's)")
	f.StringVar(&o.Binary, "binary", "", "path of the program that the nodes run (default: this one)")
	f.Float64Var(&o.Churn, "churn", o.Churn, "fraction of the records to overwrite; the same fraction of other records is deleted")
	f.DurationVar(&o.TTL, "ttl", o.TTL, "time to live of the records that expire")
	f.DurationVar(&o.TTLDuration, "ttl-duration", o.TTLDuration, "how long to write expiring records")
	f.IntVar(&o.TTLRate, "ttl-rate", o.TTLRate, "expiring records written per second")
	f.DurationVar(&o.Interval, "interval", o.Interval, "time between two lines of the time series")
	f.BoolVar(&o.Kill, "kill", false, "restart the nodes with SIGKILL instead of SIGTERM")
	f.BoolVar(&o.Keep, "keep", false, "keep the nodes' data and logs")
	c.RunE = func(cmd *cobra.Command, _ []string) (err error) {
		o.NodeArgs = strings.Fields(*nodeFlags)
		if o.MemoryTarget, err = memoryFlagIn(*nodeFlags); err != nil {
			return cli.Usage(fmt.Errorf("--memory in --node-flags: %w", err))
		}
		if err := o.Validate(); err != nil {
			return cli.Usage(err)
		}
		return measureSoak(cmd.Context(), env, o)
	}
	return c
}

// memoryFlagIn returns the value of --memory among the flags of a node; 0 if there is none.
func memoryFlagIn(flags string) (int64, error) {
	words := strings.Fields(strings.ReplaceAll(flags, "=", " "))
	if i := slices.Index(words, "--memory"); i >= 0 && i+1 < len(words) {
		var size cli.SizeFlag
		err := size.Set(words[i+1])
		return int64(size), err
	}
	return 0, nil
}

func measureSoak(ctx context.Context, env *cli.Env, o soak.Options) error {
	self, err := childBinary(&o.Parent, &o.Binary)
	if err != nil {
		return err
	}
	o.Binary = cmp.Or(o.Binary, self)
	lines := 0
	o.OnSample = func(x soak.Sample) {
		if lines%30 == 0 {
			fmt.Fprintf(env.Err, soakColumns, "second", "phase", "records/s", "p50 ms", "p99 ms", "worst", "failed",
				"engine", "log", "written", "device", "memory", "files", "ranges", "no lease", "elections")
		}
		lines++
		fmt.Fprintf(env.Err, soakColumns, int(x.At), x.Phase, int(x.Rate()), int(x.Second.P50), int(x.Second.P99), int(x.Second.Worst), x.Second.Failures,
			output.Bytes(x.EngineBytes), output.Bytes(x.LogBytes), output.Bytes(max(0, x.WrittenBytes)), output.Bytes(x.DeviceBytes), output.Bytes(x.Memory),
			x.OpenFiles, x.Ranges, x.Leaderless, x.Elections.Won)
	}
	return cli.CancelOnSignal(ctx, func(ctx context.Context) error {
		r, err := soak.Run(ctx, o)
		switch {
		case r == nil:
			return err
		case env.JSON():
			return errors.Join(err, output.JSON(env.Out, r))
		}
		return errors.Join(err, printSoak(env, r))
	})
}

const soakColumns = "%6v %-9v %9v %6v %6v %6v %6v %9v %9v %9v %9v %9v %5v %6v %8v %9v\n"

func printSoak(env *cli.Env, r *soak.Report) error {
	var b strings.Builder
	fmt.Fprintf(&b, "%s on three nodes, %s, %d CPUs; began %s\n\n", output.Bytes(r.Bytes), r.System, r.CPUs, r.Begun.Format(time.RFC3339))
	t := output.NewTable("target", "measured", "verdict")
	for _, target := range r.Targets {
		t.Row(target.Name, target.Measured, string(target.Verdict))
	}
	b.WriteString(t.Text(""))
	b.WriteString("\n")
	for _, x := range r.Restarts {
		fmt.Fprintf(&b, "restarts at %s: serving after %.2f s, healthy after %.2f s\n", output.Bytes(x.Bytes), x.Serving, x.Healthy)
	}
	for _, seconds := range r.Queries {
		fmt.Fprintf(&b, "query over all records: %.3f s, repeated %.3f s\n", seconds[0], seconds[1:])
	}
	for _, text := range slices.Sorted(maps.Keys(r.Warnings)) {
		fmt.Fprintf(&b, "logged %d times: %s\n", r.Warnings[text], text)
	}
	if r.Dir != "" {
		fmt.Fprintf(&b, "logs and %d goroutine dumps are in %s\n", len(r.Dumps), r.Dir)
	}
	if r.OK {
		b.WriteString("all answers were right\n")
	}
	_, err := env.Out.Write([]byte(b.String()))
	return err
}
