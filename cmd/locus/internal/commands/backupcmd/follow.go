package backupcmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/locuskv/locus/backup"
	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/cmd/locus/internal/cli"
)

func backupFollow(env *cli.Env) *cobra.Command {
	var flags backupOptions
	var o backup.FollowOptions
	c := &cobra.Command{
		Use: "follow REPO", Short: "Back up continuously, so that any moment can be restored",
		Long: `Write the cluster's changes to a repository every few seconds, and take a full backup at the start and then once a day.
"locus restore --at" can then bring back any moment since the oldest full backup. REPO and the other flags are as for
"locus backup create".

The command runs until it is stopped, and outlasts outages of the cluster and of the repository. It may be killed and started
again, and a second one stands by. Meanwhile the nodes keep the changes, within their budget for unread changes. After
a gap it begins again with a full backup. "locus status" shows the age of the newest restorable moment.

With --once it catches up, takes a full backup if one is due, and ends.`,
		Example: "  locus backup follow /mnt/backups/locus --init\n" +
			"  locus backup follow s3://backups/locus --keep 7 --key-file backup.key\n" +
			"  locus backup follow /mnt/backups/locus --keep 7 --once",
		Args: cli.ExactArgs(1),
	}
	chosen := flags.declare(c)
	c.Flags().DurationVar(&o.Interval, "interval", 5*time.Second, "time between two segments of changes")
	c.Flags().DurationVar(&o.FullEvery, "full-every", 24*time.Hour, "time between two full backups")
	c.Flags().DurationVar(&o.Hold, "hold", 0, "keep the changes for a stopped backup only this long, at most 24h; 0 means no time limit")
	c.Flags().BoolVar(&o.Once, "once", false, "end when the backup has reached the present")
	c.RunE = env.WithoutDeadline(func(args []string) (cli.Action, error) {
		o.Keyspaces = chosen()
		o.Exclude = flags.leave
		o.Init = flags.init
		o.NoJobs = flags.noJobs
		o.Users = flags.users
		o.Keep, o.BytesPerSecond = flags.keep, int64(flags.rate*1e6)
		o.Note = func(text string) { fmt.Fprintln(env.Err, time.Now().UTC().Format(time.RFC3339), text) }
		repo, err := flags.check(c, args[0])
		if o.Interval <= 0 || o.FullEvery <= 0 {
			err = errors.New("--interval and --full-every must be more than 0")
		}
		return func(ctx context.Context, db *client.DB) error {
			err := backup.Follow(ctx, db, repo, o)
			if o.Once || ctx.Err() == nil {
				return err
			}
			return nil // being stopped is its ordinary end
		}, cmp.Or(err, o.Validate())
	})
	return c
}
