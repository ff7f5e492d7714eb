package benchcmd

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/locuskv/locus/bench/load/sidebyside"
	"github.com/locuskv/locus/cmd/locus/internal/cli"
	"github.com/locuskv/locus/cmd/locus/internal/terminal/output"
)

func benchPeersLock(env *cli.Env) *cobra.Command {
	var o sidebyside.Locks
	c := &cobra.Command{
		Use: "lock", Short: "Compare how often a contended mutex changes hands in Locus and etcd",
		Long: `Start three nodes each of Locus and etcd, and let --clients separate clients acquire and release one mutex. etcd uses
concurrency.Mutex. Each round prints the handovers per second of both stores.`,
		Example: "  locus bench peers lock\n  locus bench peers lock --clients 64 --output json",
		Args:    cli.ExactArgs(0),
	}
	f := c.Flags()
	f.IntVar(&o.Clients, "clients", 8, "number of contenders")
	f.IntVar(&o.Rounds, "rounds", 5, "number of measurements per store")
	f.DurationVar(&o.Duration, "duration", 5*time.Second, "duration of each measurement")
	f.StringVar(&o.Parent, "dir", "", "parent of the temporary directory; its disk is measured (default: the system's)")
	f.StringVar(&o.Helper, "peers-bin", "", "path of the etcd helper binary; default: built from the Locus checkout in the working directory")
	c.RunE = func(cmd *cobra.Command, _ []string) (err error) {
		if o.Clients < 2 || o.Clients > 1000 || o.Rounds < 1 || o.Duration <= 0 {
			return cli.Usage(errors.New("--clients must be between 2 and 1000, and --rounds and --duration must be positive"))
		}
		if o.Locus, err = childBinary(&o.Helper, &o.Parent); err != nil {
			return err
		}
		return cli.CancelOnSignal(cmd.Context(), func(ctx context.Context) error {
			rounds, err := o.Run(ctx)
			if err != nil {
				return err
			}
			if env.JSON() {
				return output.JSON(env.Out, rounds)
			}
			for _, h := range rounds {
				fmt.Fprintf(env.Out, "handovers per second: locus %.0f, etcd %.0f, ratio %.2f\n", h.Locus, h.Etcd, h.Locus/h.Etcd)
			}
			return nil
		})
	}
	return c
}
