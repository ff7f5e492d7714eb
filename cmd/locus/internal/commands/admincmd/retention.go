package admincmd

import (
	"context"
	"errors"
	"time"

	"github.com/spf13/cobra"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/cmd/locus/internal/cli"
	"github.com/locuskv/locus/internal/text/duration"
)

// RetentionCommand returns "locus retention".
func RetentionCommand(env *cli.Env) *cobra.Command {
	c := &cobra.Command{
		Use: "retention [DURATION]", Short: "Show or set how long overwritten and deleted records stay readable",
		Long: `Show or set the retention window, within which --at reads earlier data: from 10m, the default, to 24h.

Every node keeps what is overwritten or deleted during the window, so check the disks first. A wider window fills up as
time passes. A narrower one discards the older history at once. History beyond ten minutes is best effort: moves and
merges of ranges shorten it, and so does a disk that is nearly full.`,
		Example: "  locus retention\n  locus retention 2h", Args: cobra.MaximumNArgs(1),
	}
	c.RunE = env.WithDeadline(func(args []string) (_ cli.Action, err error) {
		var window time.Duration
		if len(args) > 0 {
			window, err = duration.Parse(args[0])
		}
		return func(ctx context.Context, db *client.DB) (err error) {
			if len(args) > 0 {
				err = db.SetRetention(ctx, window)
			} else {
				window, err = currentRetention(ctx, db)
			}
			if err != nil {
				return err
			}
			return env.PrintResult(map[string]float64{"retention_seconds": window.Seconds()}, "the retention window is %s\n", duration.Format(window))
		}, err
	})
	return c
}

func currentRetention(ctx context.Context, db *client.DB) (time.Duration, error) {
	st, err := db.Status(ctx)
	if err == nil && st.Retention == 0 {
		err = errors.New("the node runs an earlier release, which does not report its retention window")
	}
	return st.Retention, err
}
