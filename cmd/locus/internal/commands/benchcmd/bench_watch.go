package benchcmd

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/locuskv/locus/bench/load/feedload"
	watchbench "github.com/locuskv/locus/bench/watch"
	"github.com/locuskv/locus/cmd/locus/internal/cli"
	"github.com/locuskv/locus/cmd/locus/internal/terminal/output"
)

func benchWatch(env *cli.Env) *cobra.Command {
	o := watchbench.Defaults()
	c := &cobra.Command{
		Use: "watch", Short: "Measure watchers, triggers, tasks and messages on this machine, and compare with etcd's watches",
		Long: `Measure watchers, triggers, tasks and messages on this machine, and compare with etcd's watches. The command starts three
nodes of each on loopback with their data in one temporary directory, and measures the rows alternately, --rounds times.
Each number is the median of the rounds. With the defaults this takes about 4 minutes. See docs/internals/benchmarks.md.

An operation that fails, or a change that is not delivered, ends the command with an error. The etcd helper is the same as for
"locus bench peers". At the end, all processes and files are removed.`,
		Example: "  locus bench watch\n  locus bench watch --rounds 1 --duration 1s --no-etcd\n" +
			"  locus bench watch --rows delay,triggers --ranges 12 --output json",
		Args: cli.ExactArgs(0),
	}
	goFlags(c, o.Flags)
	f := c.Flags()
	f.IntVar(&o.Rounds, "rounds", o.Rounds, "number of measurements per row")
	f.StringSliceVar(&o.Rows, "rows", o.Rows, "rows to measure, in addition to their baselines")
	f.IntVar(&o.Ranges, "ranges", o.Ranges, "how many ranges each keyspace has")
	f.BoolVar(&o.NoEtcd, "no-etcd", false, "measure Locus alone")
	f.StringVar(&o.Parent, "dir", "", "parent of the temporary directory; its disk is measured (default: the system's)")
	f.StringVar(&o.Helper, "peers-bin", "", "path of the etcd helper binary; default: built from the Locus checkout in the working directory")
	c.RunE = func(cmd *cobra.Command, _ []string) error {
		if err := o.Validate(); err != nil {
			return cli.Usage(err)
		}
		return measureWatch(cmd.Context(), env, o)
	}
	return c
}

func measureWatch(ctx context.Context, env *cli.Env, o watchbench.Options) (err error) {
	if o.Binary, err = childBinary(&o.Helper, &o.Parent); err != nil {
		return err
	}
	run := func(ctx context.Context, report func(string)) (*watchbench.Report, error) {
		o.Log = report
		return watchbench.Run(ctx, o)
	}
	return measure(ctx, env, run, PrintWatchReport)
}

func PrintWatchReport(env *cli.Env, r *watchbench.Report) error {
	var b strings.Builder
	fmt.Fprintf(&b, "locus %s", r.Locus)
	if r.Etcd != "" {
		fmt.Fprintf(&b, ", etcd %s", r.Etcd)
	}
	fmt.Fprintf(&b, "; %s, %d CPUs; began %s, took %s\n", r.System, r.CPUs, r.Begun.Format(time.RFC3339), seconds(r.Took))
	if r.InMemory {
		fmt.Fprintln(&b, "NB: the data was in memory, where fsync costs nothing; set --dir to a directory on a disk")
	}
	fmt.Fprintf(&b, "%s of %s in turns; %s, %s; many watchers are %s, the fixed rate is %s puts/s\n\n", output.Quantity(r.Rounds, "round"),
		seconds(r.Duration), output.Quantity(r.Ranges, "range"), output.Quantity(r.Clients, "client"), output.Count(r.Watchers), output.Count(r.Rate))
	t := output.NewTable("row", "", "", ">locus", ">(min–max)", ">share", ">aim", ">etcd", ">(min–max)", ">share")
	for _, row := range r.Rows {
		aim := percentOrNothing(row.Aim.Share)
		if row.Aim.Rate > 0 {
			aim = output.Count(int64(row.Aim.Rate))
		}
		cells := append([]string{row.Name, row.What, row.Unit}, rateCells(row.Locus)...)
		t.Row(append(append(cells, aim), rateCells(row.Etcd)...)...)
		if row.Name == feedload.Delay {
			addDelays(t, row)
		}
	}
	b.WriteString(t.Text(""))
	return env.Printf("%s", b.String())
}

func rateCells(x watchbench.Side) []string {
	if len(x.Rounds) == 0 {
		return []string{"", "", ""}
	}
	count := func(rate float64) string { return output.Count(int64(rate + 0.5)) }
	return []string{count(x.Rate), fmt.Sprintf("(%s–%s)", count(x.RateMin), count(x.RateMax)), percentOrNothing(x.Share)}
}

func percentOrNothing(share float64) string {
	if share == 0 {
		return ""
	}
	return fmt.Sprintf("%.0f%%", 100*share)
}

// addDelays adds the times until a put is delivered.
func addDelays(t *output.Table, row *watchbench.Row) {
	cell := func(p feedload.Percentiles) string {
		if p == (feedload.Percentiles{}) {
			return ""
		}
		return fmt.Sprintf("%.1f, %.1f", 1000*p.P50.Seconds(), 1000*p.P99.Seconds())
	}
	const unit = "p50, p99 ms"
	t.Row("", "acknowledgement to delivery", unit, cell(row.Locus.FromAck), "", "", cell(row.Aim.FromAck), cell(row.Etcd.FromAck), "", "")
	t.Row("", "call to delivery", unit, cell(row.Locus.FromCall), "", "", "", cell(row.Etcd.FromCall), "", "")
}
