package admincmd

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/locuskv/locus/backup"
	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/cmd/locus/internal/cli"
)

func keyspaceRename(env *cli.Env) *cobra.Command {
	var replace bool
	c := &cobra.Command{
		Use: "rename FROM TO", Short: "Rename a restored keyspace",
		Long: `Rename a restored keyspace. Only keyspaces whose names begin with "restored-" can be renamed, and nothing may
write to them any more: programs that use a keyspace continue to use it under its new name. Those that begin with "restoring-"
may lack records, because a restore is filling them or was interrupted: if none is running, drop them, and restore again.

With --replace, the keyspace that has the name is dropped with all its data in the same step, even if it is "default".
Programs that use it switch to the restored one, and keep their locks.

Further pairs of names are renamed in the same step. Rename keyspaces that are used together, such as those of a table, that way.`,
		Example: "  locus keyspace rename restored-7c1e-orders orders --replace",
		Args: func(cmd *cobra.Command, args []string) error {
			if len(args) > 2 && len(args)%2 == 0 {
				return nil
			}
			return cli.ExactArgs(2)(cmd, args)
		},
	}
	c.Flags().BoolVar(&replace, "replace", false, "drop the existing keyspace with the new name")
	c.RunE = env.WithAtLeast(2*time.Minute, func(args []string) (cli.Action, error) {
		var renames []client.Rename
		for pair := range slices.Chunk(args, 2) {
			if strings.HasPrefix(pair[0], backup.Unfinished) {
				return nil, fmt.Errorf("keyspace %s may lack records: a restore is filling it, or was interrupted. If none is running, drop it, and restore again", pair[0])
			}
			renames = append(renames, client.Rename{From: pair[0], To: pair[1]})
		}
		return func(ctx context.Context, db *client.DB) error { return renameKeyspaces(ctx, env, db, renames, replace) }, nil
	})
	return c
}

func renameKeyspaces(ctx context.Context, env *cli.Env, db *client.DB, renames []client.Rename, replace bool) error {
	var warnings []string
	if replace {
		all, err := db.Keyspaces(ctx)
		if err != nil {
			return err
		}
		byName := make(map[string]client.KeyspaceInfo)
		for _, k := range all {
			byName[k.Name] = k
		}
		for i, r := range renames {
			old := byName[r.To]
			renames[i].Options.Replace = old.ID
			if old.ID != 0 && old.Group != byName[r.From].Group {
				warnings = append(warnings, fmt.Sprintf("keyspace %q has another group rule than the one that it has replaced; "+
					"queues, batches and functions that rely on the old rule will fail", r.To))
			}
		}
	}
	replaced, err := db.ReplaceKeyspaces(ctx, renames...)
	if errors.As(err, new(*client.KeyspaceExistsError)) && !replace {
		return fmt.Errorf("%w; --replace drops it", err)
	}
	if err != nil {
		return err
	}
	for _, r := range replaced {
		if r.LocksLost != nil {
			warnings = append(warnings, r.LocksLost.Error())
		}
	}
	for _, text := range warnings {
		fmt.Fprintln(env.Err, "warning:", text)
	}
	return nil
}
