package benchcmd

import (
	"context"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	loadgen "github.com/locuskv/locus/bench/load"
	"github.com/locuskv/locus/bench/load/locusload"
	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/cmd/locus/internal/cli"
	"github.com/locuskv/locus/cmd/locus/internal/terminal/output"
	"github.com/locuskv/locus/cmd/locus/internal/terminal/progress"
)

func benchLoad(env *cli.Env) *cobra.Command {
	var (
		t      benchTarget
		o      = loadgen.Defaults()
		ranges int
	)
	c := &cobra.Command{
		Use: "load", Short: "Write the keys that \"bench run\" works on",
		Long: `Write the keys that "bench run" works on: --keys of them, with random values.

With --ranges, the keyspace is created if it does not exist, with that many ranges and the same number of keys in each.
Loading begins when the cluster has spread the leaseholders over the nodes. This takes about two minutes for 1,000 ranges,
and is an error after ten minutes. Without --ranges, the keyspace must exist.`,
		Example: "  locus bench load --keys 100000\n  locus bench load -k bench --ranges 12 --keys 1000000\n" +
			"  locus bench load --target etcd --addr 127.0.0.1:2379",
		Args: cli.ExactArgs(0),
	}
	t.flags(c)
	goFlags(c, o.DataFlags)
	c.Flags().IntVar(&ranges, "ranges", 0, "create the keyspace with this many ranges, and wait until their leaseholders are spread; 0 uses it as it is")
	c.RunE = func(cmd *cobra.Command, args []string) error {
		if err := t.validate(); err != nil {
			return err
		}
		if err := o.ValidateData(); err != nil {
			return err
		}
		if ranges < 0 || ranges > locusload.MaxRanges {
			return fmt.Errorf("--ranges %d is not between 0 and %d", ranges, locusload.MaxRanges)
		}
		if t.name == targetEtcd {
			var l loadgen.Loaded
			if err := onEtcd(env, cmd, t, "load", o.DataArgs(), &l); err != nil {
				return err
			}
			return printLoaded(env, l, t.name)
		}
		return env.WithoutDeadline(cli.Plain(func(ctx context.Context, db *client.DB) error {
			return loadLocus(ctx, env, db, o, ranges)
		}))(cmd, args)
	}
	return c
}

func loadLocus(ctx context.Context, env *cli.Env, db *client.DB, o loadgen.Options, ranges int) error {
	if ranges > 0 {
		if err := prepareKeyspace(ctx, env, db, ranges); err != nil {
			return err
		}
	}
	step := env.Progress().Step("loading", int64(o.Keys), progress.Things)
	defer step.Done()
	begun := time.Now()
	if err := locusload.Fill(ctx, db.Keyspace(env.Keyspace), o, step.Set); err != nil {
		return err
	}
	step.Done()
	return printLoaded(env, loadgen.NewLoaded(o, time.Since(begun)), env.Keyspace)
}

func prepareKeyspace(ctx context.Context, env *cli.Env, db *client.DB, ranges int) error {
	step := env.Progress().Step("spreading leaseholders", int64(ranges), progress.Things)
	defer step.Done()
	return locusload.Prepare(ctx, db, env.Keyspace, ranges, func(placed int) { step.Set(int64(placed)) })
}

func printLoaded(env *cli.Env, l loadgen.Loaded, where string) error {
	took := time.Duration(l.Seconds * float64(time.Second))
	return env.PrintResult(l, "loaded %s keys with values of %s into %s in %s: %s\n", output.Count(l.Keys), output.Bytes(l.ValueSize),
		where, output.Duration(took), output.Rate(int64(l.Keys), took))
}
