package benchcmd

import (
	"context"
	"fmt"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/locuskv/locus/bench/cost"
	"github.com/locuskv/locus/cmd/locus/internal/cli"
	"github.com/locuskv/locus/cmd/locus/internal/terminal/output"
)

func benchCost(env *cli.Env) *cobra.Command {
	o := cost.Defaults()
	var against string
	c := &cobra.Command{
		Use: "cost", Short: "Count what the nodes do for an operation",
		Long: `Count what the nodes do for an operation: system calls, syncs, messages, writes to the engine, allocations and more. Counts
hardly depend on the machine or on what else runs there, so they show a change of a few percent that times would hide.

The command starts three nodes on loopback with their data in a temporary directory, and does --operations operations
of each kind. All numbers are per operation, summed over the three nodes; the client's CPU time has its own row.

With --against FILE, the table also shows the difference from the run whose JSON output is in that file, in percent.`,
		Example: "  locus bench cost\n  locus bench cost --output json > before.json\n  locus bench cost --against before.json",
		Args:    cli.ExactArgs(0),
	}
	f := c.Flags()
	f.IntVar(&o.Operations, "operations", o.Operations, "number of operations per workload; single-client workloads run 1/50 as many, and those with 1 kB values 1/4")
	f.StringVar(&o.Only, "only", "", "run only the workloads whose names contain this `TEXT`, such as \"64 ranges\" or \"bulk\"")
	f.StringVar(&o.Parent, "dir", "", "parent of the temporary directory (default: the system's)")
	f.StringVar(&against, "against", "", "compare with the run whose JSON output is in this `FILE`")
	c.RunE = func(cmd *cobra.Command, _ []string) error {
		if err := o.Validate(); err != nil {
			return err
		}
		var before *cost.Report
		if against != "" {
			var err error
			if before, err = cost.Load(against); err != nil {
				return err
			}
		}
		return countCost(cmd.Context(), env, o, before)
	}
	return c
}

func countCost(ctx context.Context, env *cli.Env, o cost.Options, before *cost.Report) (err error) {
	if o.Binary, err = childBinary(&o.Parent); err != nil {
		return err
	}
	run := func(ctx context.Context, report func(string)) (*cost.Report, error) {
		o.Log = report
		return cost.Run(ctx, o)
	}
	return measure(ctx, env, run, func(env *cli.Env, r *cost.Report) error { return printCost(env, r, before) })
}

func printCost(env *cli.Env, r, before *cost.Report) error {
	var b strings.Builder
	fmt.Fprintf(&b, "locus %s, %s, %d CPUs: three nodes together, for one operation\n\n", r.Version, r.System, r.CPUs)
	head := []string{""}
	for _, c := range r.Columns {
		head = append(head, ">"+c.Name)
	}
	t := output.NewTable(head...)
	for _, row := range cost.Counters {
		cells := []string{row.Name}
		for _, c := range r.Columns {
			now := c.PerOperation[row.Name]
			cell := significant(now)
			if was := before.Column(c.Name); was != nil && was.PerOperation[row.Name] != 0 {
				cell += fmt.Sprintf(" (%+.0f%%)", 100*(now/was.PerOperation[row.Name]-1))
			}
			cells = append(cells, cell)
		}
		t.Row(cells...)
	}
	b.WriteString(t.Text(""))
	return env.Printf("%s", b.String())
}

// significant formats a number with three digits, or without a fraction if it is longer.
func significant(x float64) string {
	if x >= 100 {
		return output.Count(uint64(x + 0.5))
	}
	return strconv.FormatFloat(x, 'g', 3, 64)
}
