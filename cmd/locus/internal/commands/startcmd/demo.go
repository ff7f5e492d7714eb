package startcmd

import (
	"context"
	"fmt"
	"os"

	"github.com/spf13/cobra"

	"github.com/locuskv/locus/cmd/locus/internal/cli"
	"github.com/locuskv/locus/cmd/locus/internal/commands/demo"
)

// DemoCommand returns "locus demo".
func DemoCommand(env *cli.Env) *cobra.Command {
	var o demo.Options
	c := &cobra.Command{
		Use: "demo", Short: "Show the main features on real data: three nodes, functions, a crash",
		Long: `Show what Locus does, on this machine, in less than a minute. The demo starts three nodes as processes, loads 100,000
flights, runs a WebAssembly function over them on the nodes, compares it with reading every record, calls functions on
keys, and commits a transaction. It then kills a node while a procedure there writes to a table and a queue, checks that
nothing was lost or repeated, and starts the node again.

At the end, all processes and files are removed, unless --keep leaves the cluster running.`,
		Example: "  locus demo\n  locus demo --keep\n  locus demo --file flights-3m.csv.gz",
		Args:    cli.ExactArgs(0),
	}
	c.Flags().BoolVar(&o.Keep, "keep", false, "leave the cluster running, and print how to use and stop it")
	c.Flags().StringVar(&o.File, "file", "", "load this file of flights instead of the bundled sample (CSV, gzipped or not)")
	c.Flags().Int64Var(&o.Rows, "rows", 0, "maximum number of flights to load; 0 loads all")
	c.RunE = func(cmd *cobra.Command, _ []string) error {
		if o.Rows < 0 {
			return cli.Usage(fmt.Errorf("--rows %d is negative", o.Rows))
		}
		bin, err := os.Executable()
		if err != nil {
			return fmt.Errorf("finding this binary: %w", err)
		}
		o.Binary = bin
		o.CompiledDir = env.Getenv(cli.CompiledDirVariable)
		o.Out = env.Out
		o.Progress = env.Progress()
		return cli.CancelOnSignal(cmd.Context(), func(ctx context.Context) error { return demo.Run(ctx, o) })
	}
	return c
}
