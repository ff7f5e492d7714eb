package benchcmd

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/locuskv/locus/bench/idle"
	"github.com/locuskv/locus/cmd/locus/internal/cli"
	"github.com/locuskv/locus/cmd/locus/internal/terminal/output"
)

func benchIdle(env *cli.Env) *cobra.Command {
	o := idle.Defaults()
	c := &cobra.Command{
		Use: "idle", Short: "Measure the CPU time and memory that idle ranges take on this machine",
		Long: `Measure the CPU time and memory that idle ranges take on this machine. The command starts three nodes on loopback with
their data in a temporary directory, creates --ranges ranges with a replica of each on every node, and --jobs idle jobs,
and waits until the nodes are quiet. Then it measures their CPU use for --duration, and their memory (RssAnon).

No client reads or writes during that time. At the end, all processes and files are removed, except for the profiles of
--profile.`,
		Example: "  locus bench idle\n  locus bench idle --ranges 10000 --keyspaces 2000 --jobs 1000 --failures --output json\n  locus bench idle --profile .",
		Args:    cli.ExactArgs(0),
	}
	f := c.Flags()
	f.IntVar(&o.Ranges, "ranges", o.Ranges, "how many ranges there are")
	f.IntVar(&o.Keyspaces, "keyspaces", 0, "how many keyspaces have the ranges; from 200 on, the cost of creating them is reported (default: as few as possible)")
	f.IntVar(&o.Jobs, "jobs", 0, "how many schedules and triggers there are")
	f.BoolVar(&o.Failures, "failures", false, "also measure how long the ranges take to serve again after a kill and after a restart of all nodes")
	f.DurationVar(&o.Duration, "duration", o.Duration, "how long the nodes are measured")
	f.StringVar(&o.Parent, "dir", "", "parent of the temporary directory (default: the system's)")
	f.StringVar(&o.Profile, "profile", "", "directory for a CPU profile of each node, taken after the measurement")
	c.RunE = func(cmd *cobra.Command, _ []string) error {
		if err := o.Validate(); err != nil {
			return err
		}
		return measureIdle(cmd.Context(), env, o)
	}
	return c
}

func measureIdle(ctx context.Context, env *cli.Env, o idle.Options) (err error) {
	if o.Binary, err = childBinary(&o.Parent); err != nil {
		return err
	}
	run := func(ctx context.Context, report func(string)) (*idle.Report, error) {
		o.Log = report
		return idle.Run(ctx, o)
	}
	return measure(ctx, env, run, printIdle)
}

func printIdle(env *cli.Env, r *idle.Report) error {
	var b strings.Builder
	fmt.Fprintf(&b, "locus %s, %s, %d CPUs; began %s", r.Version, r.System, r.CPUs, r.Begun.Format(time.RFC3339))
	if r.LoadBefore != "" {
		fmt.Fprintf(&b, "; load average %s, then %s", r.LoadBefore, r.LoadAfter)
	}
	fmt.Fprintf(&b, "\n%s ranges, made in %s, quiet after %s more; measured for %s\n\n", output.Count(r.Ranges), seconds(r.Creating),
		seconds(r.Settling), seconds(r.Seconds))
	t := output.NewTable("node", ">replicas", ">leases", ">RssAnon", ">CPU, % of a core")
	var memory int64
	for _, n := range r.Nodes {
		t.Row(n.Name, output.Count(n.Replicas), output.Count(n.Leases), output.Bytes(n.RSSAnon), fmt.Sprintf("%.2f", n.CPUPercent))
		memory += n.RSSAnon
	}
	t.Row("all", "", "", output.Bytes(memory), fmt.Sprintf("%.2f", r.CPUPercent))
	b.WriteString(t.Text(""))
	if r.LastKeyspace > 0 {
		fmt.Fprintf(&b, "\nCPU time for creating a keyspace: %.1f ms for the 100th, %.1f ms for the last\n", 1000*r.EarlyKeyspace, 1000*r.LastKeyspace)
	}
	if f := r.Failures; f != nil {
		fmt.Fprintf(&b, "\nA read from each range took %.1f s; %.1f s after the kill of a node; %.1f s after a restart of all\n", f.Reading, f.Killed, f.Restarted)
		fmt.Fprintf(&b, "With one node down, the others used %.2f%% of a core\n", f.DownCPUPercent)
	}
	return env.Printf("%s", b.String())
}
