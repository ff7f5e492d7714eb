package benchcmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"runtime"
	"runtime/debug"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/locuskv/locus/cmd/locus/internal/cli"
	"github.com/locuskv/locus/cmd/locus/internal/terminal/progress"
	"github.com/locuskv/locus/raftstore/storesim"
)

// simulation holds the flags of "locus sim".
type simulation struct {
	first    uint64
	seeds    int
	steps    int
	parallel int
	verbose  bool
}

// The length of one seed: the number of client operations, and the simulated time in which they and the faults happen.
const (
	defaultSteps = 2000
	perSteps     = 5 * time.Minute
)

// SimCommand returns "locus sim".
func SimCommand(env *cli.Env) *cobra.Command {
	var o simulation
	c := &cobra.Command{
		Use: "sim", Short: "Simulate clusters with faults from random seeds, and check their guarantees",
		Long: `Simulate whole clusters of 3 to 7 stores with their clients, networks, disks and clocks. Each cluster runs in one goroutine
and is determined by one seed. Messages are lost or late; stores are partitioned, stall, crash and lose data that was
not synced; disks fail and return corrupt data; clocks are wrong; and ranges are split and moved meanwhile. The guarantees of
Locus are checked after each step, and on all that the clients saw.

If a seed fails, the command prints it and ends with status 1. --seeds 1 --first-seed SEED repeats it exactly. A run of 100
seeds or more also fails if something never happened that the simulation is meant to cover. The last line has the number of
seeds and their rate. To continue after an earlier run, begin at its first seed plus its number of seeds.`,
		Example: "  locus sim --seeds 100\n  locus sim --seeds 1000 --first-seed 101\n  locus sim --seeds 1 --first-seed 7 --verbose",
		Args:    cli.ExactArgs(0),
	}
	c.Flags().Uint64Var(&o.first, "first-seed", 1, "the first seed; the others follow it")
	c.Flags().IntVar(&o.seeds, "seeds", 100, "how many seeds to simulate")
	c.Flags().IntVar(&o.steps, "steps", defaultSteps, "client operations per seed; the simulated time is 5 minutes per 2,000")
	c.Flags().IntVar(&o.parallel, "parallel", 0, "number of seeds to run in parallel; 0: one per CPU")
	c.Flags().BoolVar(&o.verbose, "verbose", false, "print the log of the stores")
	c.RunE = func(cmd *cobra.Command, _ []string) error {
		if o.seeds < 1 || o.steps < 1 || o.parallel < 0 {
			return cli.Usage(fmt.Errorf("--seeds %d, --steps %d and --parallel %d: the first two must be at least 1, and the last must not be negative", o.seeds, o.steps, o.parallel))
		}
		const grace = time.Hour // the summary needs the seeds in progress
		return cli.Interruptible(cmd.Context(), grace, func(ctx context.Context) error { return simulate(ctx, env, o) })
	}
	return c
}

func simulate(ctx context.Context, env *cli.Env, o simulation) error {
	// A simulation allocates a lot and retains little, about 10 MiB per running seed.
	defer debug.SetGCPercent(debug.SetGCPercent(1500))
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(2 << 30))
	c := storesim.Campaign{First: o.first, Seeds: o.seeds, Parallel: cmp.Or(o.parallel, runtime.GOMAXPROCS(0))}
	c.Options.Operations = o.steps
	c.Options.Chaos = max(perSteps/defaultSteps*time.Duration(o.steps), 10*time.Second)
	if o.verbose {
		c.Options.Logger = slog.New(slog.NewTextHandler(env.Err, &slog.HandlerOptions{Level: slog.LevelDebug}))
	}
	step := env.Progress().Step("seeds", int64(o.seeds), progress.Things)
	defer context.AfterFunc(ctx, func() {
		step.Done() // the seeds in progress go on, perhaps behind the prompt of "locus shell"
		env.Progress().Note("finishing the seeds in progress; a second Ctrl-C does not wait for them")
	})()
	c.Played = func(sum storesim.Summary) { step.Set(int64(sum.Seeds)) }
	begin := time.Now()
	sum, err := c.Run(ctx)
	took := time.Since(begin)
	step.Done()
	if seed, ok := errors.AsType[*storesim.SeedError](err); ok {
		what, rest, _ := strings.Cut(seed.Error(), "\n")
		if rest != "" {
			fmt.Fprintln(env.Err, rest)
		}
		fmt.Fprintf(env.Out, "%s; seed %d failed; %s\n", sum, seed.Seed, rate(sum.Seeds, took))
		return errors.New(what)
	}
	fmt.Fprintf(env.Out, "%s; %s\n", sum, rate(sum.Seeds, took))
	if err == nil && ctx.Err() != nil {
		return cli.ErrInterrupted
	}
	return err
}

// rate is the part of the summary that depends on the machine.
func rate(seeds int, took time.Duration) string {
	return fmt.Sprintf("in %s, %.2f seeds a second", took.Round(100*time.Millisecond), float64(seeds)/took.Seconds())
}
