package benchcmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/locuskv/locus/bench/functions"
	"github.com/locuskv/locus/cmd/locus/internal/cli"
	"github.com/locuskv/locus/cmd/locus/internal/terminal/output"
)

func benchFunctions(env *cli.Env) *cobra.Command {
	o, quick := functions.Defaults(), functions.Quickly()
	c := &cobra.Command{
		Use: "functions", Short: "Compare functions that run on the nodes with a client that reads the records",
		Long: `Compare functions that run where the data lives with a client that reads all the records. The command starts three
nodes on loopback with their data in a temporary directory, and stores --records flights in two formats. Then it computes
the same results with functions on the nodes (native ones, and WebAssembly from C and from Go) and in the client. It also
measures DuckDB if duckdb is in PATH, and Redis if redis-server, redis-cli and redis-benchmark are.

The rows json and fixed measure three cases: cold (the first run after a restart), new question (the fields were used
before, but no result is cached), and repeated. Cold runs have at most three rounds.

In each of --rounds rounds, all alternatives are measured one after another. The table has the median, the lowest and the
highest of each. --file takes the first --records flights from a CSV file (gzipped or not). Without it, the bundled
100,000 flights are repeated. Each result is checked. --rows takes these names:

  ` + strings.Join(functions.Names(), ", ") + `

--quick reduces everything, to check that the benchmark works. At the end, all processes and files are removed.`,
		Example: "  locus bench functions --file flights-3m.csv.gz\n  locus bench functions --rows json,fixed,sum --output json\n  locus bench functions --quick",
		Args:    cli.ExactArgs(0),
	}
	f := c.Flags()
	f.IntVar(&o.Records, "records", o.Records, "how many flights are stored, in each layout")
	f.StringVar(&o.Flights, "file", "", "take the flights from this file (CSV, gzipped or not)")
	f.IntVar(&o.Rounds, "rounds", o.Rounds, "number of measurements per alternative")
	f.DurationVar(&o.Duration, "duration", o.Duration, "duration of each measurement of calls; an aggregate runs once")
	f.DurationVar(&o.Limit, "limit", o.Limit, "stop after this time; the report says what is missing")
	f.StringSliceVar(&o.Rows, "rows", nil, "measure these rows only: NAME,...")
	f.BoolVar(&o.Quick, "quick", false, "reduce everything, to check that the benchmark works; the numbers mean nothing")
	f.StringVar(&o.Parent, "dir", "", "parent of the temporary directory (default: the system's)")
	c.RunE = func(cmd *cobra.Command, _ []string) error {
		if o.Quick {
			for flag, take := range map[string]func(){
				"records": func() { o.Records = quick.Records }, "rounds": func() { o.Rounds = quick.Rounds },
				"duration": func() { o.Duration = quick.Duration },
			} {
				if !f.Changed(flag) {
					take()
				}
			}
		}
		o.CompiledDir = env.Getenv(cli.CompiledDirVariable)
		if err := o.Validate(); err != nil {
			return err
		}
		return measureFunctions(cmd.Context(), env, o)
	}
	return c
}

func measureFunctions(ctx context.Context, env *cli.Env, o functions.Options) (err error) {
	if o.Binary, err = childBinary(&o.Parent); err != nil {
		return err
	}
	return withProgress(ctx, env, func(ctx context.Context, report func(string)) error {
		o.Log = report
		r, err := functions.Run(ctx, o)
		if r == nil {
			return err
		}
		if env.JSON() {
			return errors.Join(output.JSON(env.Out, r), oneLine(err))
		}
		return errors.Join(printFunctions(env, r), oneLine(err))
	})
}

// oneLine joins the lines of an error that covers several rows, because a failing command prints one line.
func oneLine(err error) error {
	if err == nil {
		return nil
	}
	return errors.New(strings.ReplaceAll(err.Error(), "\n", "; "))
}

func printFunctions(env *cli.Env, r *functions.Report) error {
	var b strings.Builder
	fmt.Fprintf(&b, "locus %s, %s, %d CPUs; began %s, took %s", r.Version, r.System, r.CPUs, r.Begun.Format(time.RFC3339), seconds(r.Seconds))
	if r.LoadBefore != "" {
		fmt.Fprintf(&b, "; load average %s, then %s", r.LoadBefore, r.LoadAfter)
	}
	fmt.Fprintf(&b, "\n%s flights in each layout: %s; DuckDB: %s; Redis: %s; medians of %d rounds\n",
		output.Count(r.Flights), r.Data, r.DuckDB, r.Redis, r.Rounds)
	if r.Quick {
		b.WriteString("--quick: these numbers mean nothing\n")
	}
	for _, row := range r.Rows {
		printRow(&b, row)
	}
	return env.Printf("%s", b.String())
}

func printRow(b *strings.Builder, row *functions.Row) {
	fmt.Fprintf(b, "\n%s: %s\n", row.Name, row.Title)
	if len(row.Contenders) > 0 {
		t := output.NewTable("", "", ">median", ">lowest", ">highest", "", ">to the client")
		for _, c := range row.Contenders {
			received := ""
			if c.Received > 0 {
				received = output.Bytes(int64(c.Received))
			}
			t.Row(cmp.Or(c.Case, c.State), c.Name, figure(c.Median, c.Unit), figure(c.Min, c.Unit), figure(c.Max, c.Unit), c.Unit, received)
		}
		b.WriteString(t.Text("  "))
	}
	printCases(b, row.Summary)
	if len(row.Aims) > 0 {
		t := output.NewTable("", "aim", ">wanted", ">measured", "")
		for _, a := range row.Aims {
			bound, met := "at least ", "met"
			if a.AtMost {
				bound = "at most "
			}
			if !a.Met {
				met = "missed"
			}
			t.Row(a.State, a.What, bound+figure(a.Want, a.Unit)+" "+a.Unit, figure(a.Got, a.Unit)+" "+a.Unit, met)
		}
		b.WriteString(t.Text("  "))
	}
	for _, n := range row.Notes {
		fmt.Fprintf(b, "  %s\n", n)
	}
	for _, n := range row.Skipped {
		fmt.Fprintf(b, "  skipped: %s\n", n)
	}
	if row.Failed != "" {
		fmt.Fprintf(b, "  failed: %s\n", row.Failed)
	}
}

func printCases(b *strings.Builder, summary []functions.Times) {
	if len(summary) == 0 {
		return
	}
	t := output.NewTable("medians in ms", ">cold", ">new question", ">repeated")
	for _, s := range summary {
		t.Row(s.Name, figure(s.Cold, "ms"), figure(s.NewQuestion, "ms"), figure(s.Repeated, "ms"))
	}
	b.WriteString(t.Text("  "))
}

// figure formats a number with the digits that are significant in its unit.
func figure(v float64, unit string) string {
	switch unit {
	case "ms", "x":
		return fmt.Sprintf("%.2f", v)
	}
	return output.Count(int64(v + 0.5))
}
