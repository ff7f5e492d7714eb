package admincmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/cmd/locus/internal/cli"
	"github.com/locuskv/locus/cmd/locus/internal/terminal/output"
	"github.com/locuskv/locus/internal/admin/health"
)

// upgradePoll is the time between two requests for the state of an upgrade.
const upgradePoll = 100 * time.Millisecond

// UpgradeCommand returns "locus upgrade".
func UpgradeCommand(env *cli.Env) *cobra.Command {
	show := &cobra.Command{
		Use: "status", Short: "Show the cluster's version, and what the next one needs",
		Example: "  locus upgrade status", Args: cli.ExactArgs(0),
	}
	show.RunE = env.WithDeadline(cli.Plain(func(ctx context.Context, db *client.DB) error {
		return showUpgrade(ctx, env, db)
	}))
	finish := &cobra.Command{
		Use: "finish", Short: "Activate the latest cluster version that all nodes support",
		Long: `Activate the latest cluster version that all nodes support, after all nodes run the new release. This enables the
new features that need support on all nodes. No node can be downgraded to an earlier release.

The command waits until the cluster is at the version. If a node is down meanwhile, the cluster keeps working at the
old version, and activates the new one automatically when the node is back or replaced.`,
		Example: "  locus upgrade status\n  locus upgrade finish", Args: cli.ExactArgs(0),
	}
	finish.RunE = env.WithDeadline(cli.Plain(func(ctx context.Context, db *client.DB) error {
		return finishUpgrade(ctx, env, db)
	}))
	return cli.CommandGroup("upgrade", "Finish the upgrade of a cluster to a new release", "  locus upgrade status\n  locus upgrade finish", show, finish)
}

func finishUpgrade(ctx context.Context, env *cli.Env, db *client.DB) error {
	if err := db.FinishUpgrade(ctx); err != nil {
		return err
	}
	tick := time.NewTicker(upgradePoll)
	defer tick.Stop()
	missing := ""
	for {
		st, err := db.Status(ctx)
		switch {
		case err == nil && st.LocalView == nil && st.Upgrade.Version != 0 && !st.Upgrade.Preparing:
			return showUpgrade(ctx, env, db)
		case err == nil && st.Upgrade.Preparing:
			nodes, _ := db.Nodes(ctx) // without them the message has no addresses
			missing = health.Upgrade(st.Upgrade, nodes)
		}
		select {
		case <-ctx.Done():
			if missing != "" {
				return fmt.Errorf("not yet: %s: %w", missing, ctx.Err())
			}
			return errors.Join(err, ctx.Err())
		case <-tick.C:
		}
	}
}

// upgradeJSON is the state of an upgrade in --output json.
type upgradeJSON struct {
	Version   uint32   `json:"cluster_version"`
	Next      uint32   `json:"next_version"` // 0: none
	Preparing bool     `json:"preparing"`
	Awaited   []uint64 `json:"awaited"` // stores
}

func showUpgrade(ctx context.Context, env *cli.Env, db *client.DB) error {
	st, err := db.Status(ctx)
	if err != nil {
		return err
	}
	u := st.Upgrade
	switch {
	case st.LocalView != nil:
		return &client.UnavailableError{Reason: "no placement driver answers, so the state of the upgrade is unknown: see locus status"}
	case u.Version == 0:
		return errors.New("the placement driver runs on a node of an earlier release, which has no cluster versions: upgrade all nodes first")
	case env.JSON():
		return output.JSON(env.Out, upgradeJSON{u.Version, u.Next, u.Preparing, cli.Numbers(u.Awaited)})
	}
	nodes, _ := db.Nodes(ctx) // without them the stores have no addresses
	todo := health.Upgrade(u, nodes)
	todo = cmp.Or(todo, "nothing to do: no node supports a later one")
	return env.Printf("version    %d\nnext       %s\n", u.Version, todo)
}
