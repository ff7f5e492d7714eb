package backupcmd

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
	"github.com/locuskv/locus/cmd/locus/internal/terminal/output"
)

// inRepository runs a command that needs a repository and no cluster.
func inRepository(env *cli.Env, flags *repositoryFlags, f func(ctx context.Context, repo *backup.Repository, args []string) error) cli.RunE {
	return func(cmd *cobra.Command, args []string) error {
		repo, err := flags.open(args[0])
		if err != nil {
			return cli.Usage(err)
		}
		return cli.Interruptible(cmd.Context(), cli.InterruptGrace, func(ctx context.Context) error { return f(ctx, repo, args[1:]) })
	}
}

// repositoryAndBackup checks the arguments of commands that take the newest backup if none is named.
func repositoryAndBackup(cmd *cobra.Command, args []string) error {
	if len(args) < 1 || len(args) > 2 {
		return fmt.Errorf("%s takes a repository and at most one backup: locus %s", cmd.CommandPath(), cli.UseLine(cmd))
	}
	return nil
}

func backupList(env *cli.Env) *cobra.Command {
	var flags repositoryFlags
	c := &cobra.Command{
		Use: "list REPO", Short: "List the backups of a repository, the newest first",
		Example: "  locus backup list /mnt/backups/locus", Args: cli.ExactArgs(1),
	}
	flags.register(c)
	c.RunE = inRepository(env, &flags, func(ctx context.Context, repo *backup.Repository, _ []string) error {
		all, err := repo.List(ctx)
		if err != nil {
			return err
		}
		intervals, err := repo.Intervals(ctx)
		return errors.Join(printBackups(env, all, intervals), err)
	})
	return c
}

func printBackups(env *cli.Env, all []backup.Info, intervals []backup.Interval) error {
	for _, i := range all {
		printMissingCode(env, "backup "+i.ID, i.Omitted)
	}
	for _, in := range intervals {
		printMissingCode(env, "the continuous backup", in.Omitted)
	}

	if env.JSON() {
		out := make([]BackupJSON, 0, len(all))
		for _, i := range all {
			one := toBackupJSON(i)
			for _, in := range intervals {
				if i.Complete && in.Cluster == i.Cluster && slices.Equal(in.Selected, i.Selected) && slices.Equal(in.Excluded, i.Excluded) &&
					in.From <= i.Timestamp && i.Timestamp <= in.To {
					one.RestorableUntil = in.To.String()
				}
			}
			out = append(out, one)
		}
		return output.JSON(env.Out, out)
	}
	t := output.NewTable("backup", "cluster", "state", ">records", ">size", ">stored", "keyspaces")
	for _, i := range all {
		state := "complete"
		records := output.Count(i.Records)
		size := output.Bytes(i.Bytes)
		stored := output.Bytes(i.Stored)
		switch {
		case i.Problem != nil:
			state = "unreadable"
			fmt.Fprintln(env.Err, i.Problem)
		case !i.Complete:
			state = "incomplete"
		}
		if state != "complete" {
			records = ""
			size = ""
			stored = ""
		}
		t.Row(i.ID, i.Cluster, state, records, size, stored, strings.Join(i.Keyspaces, ", "))
	}
	err := t.Write(env.Out, "")
	for _, in := range intervals {
		what := "all keyspaces"
		if len(in.Selected) > 0 {
			what = strings.Join(in.Selected, ", ")
		} else if len(in.Excluded) > 0 {
			what += " but " + strings.Join(in.Excluded, ", ")
		}
		if i := slices.IndexFunc(all, func(i backup.Info) bool { return i.Timestamp == in.From && len(i.Dropped) > 0 }); i >= 0 {
			what += " (without " + strings.Join(all[i].Dropped, ", ") + ", dropped during the first full backup)"
		}
		if err == nil {
			_, err = fmt.Fprintf(env.Out, "restorable: %s, %s of cluster %s\n", in, what, in.Cluster)
		}
	}
	return err
}

// printMissingCode names the functions and apps whose code a backup lacks.
func printMissingCode(env *cli.Env, what string, omitted []backup.Omission) {
	var names []string
	for _, o := range omitted {
		if o.Kind == "function" {
			names = append(names, output.Printable([]byte(o.Name+o.Keyspace))) // it has one of the two
		}
	}
	if len(names) > 0 {
		fmt.Fprintf(env.Err, "%s lacks the code of %s; back up as an administrator\n", what, strings.Join(names, ", "))
	}
}

func backupVerify(env *cli.Env) *cobra.Command {
	var flags repositoryFlags
	c := &cobra.Command{
		Use: "verify REPO [ID]", Short: "Read a whole backup, and check that nothing is missing or damaged",
		Long: `Read a whole backup, and check that every file is present and intact, and every record is in the right place. No
cluster is needed. Without an ID it is the newest complete backup, or with -k the newest that has these keyspaces.
If several clusters share the repository, it is the newest of the cluster at --addr, as in a restore.

The segments of a continuous backup are checked too: all of them, or with an ID those after that backup.`,
		Example: "  locus backup verify /mnt/backups/locus\n  locus backup verify /mnt/backups/locus 20261218T035700Z-7c1e09ab",
		Args:    repositoryAndBackup,
	}
	flags.register(c)
	chosen := keyspacesFlag(c)
	c.Flags().Lookup("keyspace").Usage = "keyspaces that the backup must have: NAME,..."
	c.RunE = inRepository(env, &flags, func(ctx context.Context, repo *backup.Repository, args []string) error {
		begun, bar := time.Now(), &sizeBar{reporter: env.Progress(), name: "verifying"}
		segments := &sizeBar{reporter: bar.reporter, name: "verifying segments", counts: true, before: bar}
		o := backup.VerifyOptions{Keyspaces: chosen(), Progress: bar.set, Segments: segments.set}
		info, err := verify(ctx, env, repo, strings.Join(args, ""), o)
		bar.done()
		segments.done()
		if err != nil {
			return err
		}
		took := time.Since(begun)
		printMissingCode(env, "the backup", info.Omitted)
		if len(info.Selected) > 0 && strings.Join(args, "") == "" && len(chosen()) == 0 {
			fmt.Fprintf(env.Err, "the newest backup has %s only, so a restore of all keyspaces does not use it; -k or an ID chooses another\n",
				strings.Join(info.Keyspaces, ", "))
		}
		if env.JSON() {
			out := toBackupJSON(info)
			out.Seconds = took.Seconds()
			return output.JSON(env.Out, out)
		}
		fmt.Fprintf(env.Err, "the backup is of cluster %s\n", info.Cluster)
		_, err = fmt.Fprintf(env.Out, "backup %s is whole: %s (%s) in %s, read in %s: %s\n",
			info.ID, output.Quantity(info.Records, "record"), output.Bytes(info.Bytes), output.Bytes(info.Stored), output.Duration(took), speed(info.Stored, took))
		if err == nil && info.Segments > 0 {
			_, err = fmt.Fprintf(env.Out, "the continuous backup is whole: %s\n", output.Quantity(int64(info.Segments), "segment"))
		}
		return err
	})
	return c
}

// clusterTimeout is how long commands that usually need no cluster wait for one.
const clusterTimeout = 5 * time.Second

// verify asks the cluster for its id only if the repository is shared.
func verify(ctx context.Context, env *cli.Env, repo *backup.Repository, id string, o backup.VerifyOptions) (backup.Info, error) {
	info, err := repo.Verify(ctx, id, o)
	if !errors.Is(err, backup.ErrSeveralClusters) {
		return info, err
	}
	asking, cancel := context.WithTimeout(ctx, clusterTimeout)
	defer cancel()
	err = env.WithClient(asking, func(ctx context.Context, db *client.DB) error {
		st, err := db.Status(ctx)
		if err == nil {
			o.Cluster = st.ClusterID
		}
		return err
	})
	if err != nil {
		return info, fmt.Errorf("several clusters share the repository: name a backup by its id, or a node of its cluster with --addr: %w", err)
	}
	return repo.Verify(ctx, id, o)
}

func backupDelete(env *cli.Env) *cobra.Command {
	var flags repositoryFlags
	c := &cobra.Command{
		Use: "delete REPO ID...", Short: "Delete backups, complete or not",
		Example: "  locus backup delete /mnt/backups/locus 20261218T035700Z-7c1e09ab",
		Args: func(cmd *cobra.Command, args []string) error {
			if len(args) < 2 {
				return fmt.Errorf("%s takes a repository and the backups to delete: locus %s", cmd.CommandPath(), cli.UseLine(cmd))
			}
			return nil
		},
	}
	flags.register(c)
	var alone bool
	c.Flags().BoolVar(&alone, "without-cluster", false, "delete incomplete backups even if their cluster is unreachable; it then retains their old versions for up to an hour")
	dry := cli.DryRunFlag(c)
	c.RunE = inRepository(env, &flags, func(ctx context.Context, repo *backup.Repository, ids []string) error {
		if *dry {
			var steps []string
			for _, id := range ids {
				if _, _, err := repo.Hold(ctx, id); err != nil { // the backup is not there
					return err
				}
				steps = append(steps, "delete backup "+id)
			}
			return env.Would(steps...)
		}
		var failed []error
		for _, id := range ids {
			cluster, hold, _ := repo.Hold(ctx, id) // Delete returns the same error, if there is one
			if hold != nil && !alone {
				if err := releaseHold(ctx, env, cluster, hold); err != nil {
					failed = append(failed, fmt.Errorf("backup %s is incomplete, and cluster %s retains old versions for it: %w: "+
						"name a node of that cluster with --addr, or delete the backup with --without-cluster", id, cluster, err))
					continue
				}
			}
			failed = append(failed, repo.Delete(ctx, id))
		}
		return errors.Join(failed...)
	})
	return c
}

// releaseHold ends what an incomplete backup has left in its cluster. It comes before the backup is deleted, because
// nobody knows the hold afterwards.
func releaseHold(ctx context.Context, env *cli.Env, cluster string, hold []byte) error {
	ctx, cancel := context.WithTimeout(ctx, clusterTimeout)
	defer cancel()
	return env.WithClient(ctx, func(ctx context.Context, db *client.DB) error {
		st, err := db.Status(ctx)
		if err == nil && st.ClusterID != cluster {
			err = fmt.Errorf("connected to cluster %s instead", st.ClusterID)
		}
		if err != nil {
			return err
		}
		return db.ReleaseHold(ctx, hold)
	})
}
