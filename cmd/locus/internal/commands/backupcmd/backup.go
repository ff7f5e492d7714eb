// Package backupcmd implements the commands backup, restore and rewind.
package backupcmd

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"github.com/locuskv/locus/backup"
	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/cmd/locus/internal/cli"
	"github.com/locuskv/locus/cmd/locus/internal/terminal/output"
	"github.com/locuskv/locus/cmd/locus/internal/terminal/progress"
)

// BackupCommand returns "locus backup".
func BackupCommand(env *cli.Env) *cobra.Command {
	return cli.CommandGroup("backup", "Back up the cluster, once or continuously, and manage the backups",
		"  locus backup create /mnt/backups/locus\n  locus backup follow /mnt/backups/locus --keep 7\n  locus backup list /mnt/backups/locus",
		backupCreate(env), backupFollow(env), backupList(env), backupVerify(env), backupDelete(env))
}

// repositoryFlags are the flags of all commands that use a repository.
type repositoryFlags struct{ keyFile string }

func (f *repositoryFlags) register(c *cobra.Command) {
	c.Flags().StringVar(&f.keyFile, "key-file", "", "encryption key file for the backups, with at least 32 random bytes")
}

func (f *repositoryFlags) open(name string) (*backup.Repository, error) {
	return backup.Open(name, backup.Options{KeyFile: f.keyFile})
}

// backupOptions holds the flags of "backup create".
type backupOptions struct {
	repositoryFlags
	keep   int
	leave  []string // keyspaces that are left out
	resume string
	init   bool
	noJobs bool
	users  bool
	rate   float64 // MB a second
	at     cli.AtFlag
}

func backupCreate(env *cli.Env) *cobra.Command {
	var o backupOptions
	c := &cobra.Command{
		Use: "create REPO", Short: "Back up all keyspaces at one timestamp",
		Long: `Save all keyspaces, or with -k one or several (-k orders,users), as they are at one timestamp: their records with expiry
times, their options, the active WebAssembly functions, triggers, schedules, windows, tasks and undelivered messages. Sinks
and other jobs are named and left out. An administrator's backup also has the users, without tokens. Writes continue meanwhile.

REPO is a directory, or s3://BUCKET/FOLDER with credentials in AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, and a server other
than Amazon's in AWS_ENDPOINT_URL, or both in the profile AWS_PROFILE. The first backup creates it with --init. Leave that
out of later ones: then a disk that is not mounted is noticed.

A backup that fails or is interrupted does not count. --resume continues it, within about an hour. With --keep 14 a
successful backup deletes older ones until 14 are left, of those that were made of the same keyspaces. --exclude leaves out
keyspaces that tests drop and create again, which would make a backup fail.`,
		Example: "  locus backup create /mnt/backups/locus --init\n" +
			"  locus backup create /mnt/backups/locus --keep 14\n" +
			"  locus backup create s3://backups/locus -k orders --key-file backup.key\n" +
			"  locus backup create /mnt/backups/locus --resume 20261218T035700Z-7c1e09ab",
		Args: cli.ExactArgs(1),
	}
	chosen := o.declare(c)
	o.at.Register(c, "save the keyspaces that exist now with their records as of this time")
	c.Flags().StringVar(&o.resume, "resume", "", "resume this incomplete backup")
	_ = c.RegisterFlagCompletionFunc("resume", env.BackupIDs) // the flag exists
	c.RunE = env.WithoutDeadline(func(args []string) (cli.Action, error) {
		repo, err := o.check(c, args[0])
		return func(ctx context.Context, db *client.DB) error {
			return createBackup(ctx, env, db, repo, chosen(), o)
		}, err
	})
	return c
}

// declare gives a command the flags that "backup create" and "backup follow" share.
func (o *backupOptions) declare(c *cobra.Command) (chosen func() []string) {
	o.register(c)
	c.Flags().IntVar(&o.keep, "keep", 0, "delete older backups of the same keyspaces beyond this number; default: none")
	c.Flags().BoolVar(&o.init, "init", false, "create the repository for its first backup")
	c.Flags().BoolVar(&o.noJobs, "no-jobs", false, "leave out triggers, schedules, windows, tasks and messages")
	c.Flags().BoolVar(&o.users, "users", false, "fail unless the users can be saved, which needs an administrator")
	c.Flags().StringSliceVar(&o.leave, "exclude", nil, "keyspaces to exclude from a backup of all keyspaces: NAME,...")
	c.Flags().Float64Var(&o.rate, "rate", 0, "read rate limit of a full backup in MB per second; default: no limit")
	return keyspacesFlag(c)
}

// check checks those flags, and opens the repository.
func (o *backupOptions) check(cmd *cobra.Command, repository string) (*backup.Repository, error) {
	if o.keep < 0 || o.keep == 0 && cmd.Flag("keep").Changed {
		return nil, fmt.Errorf("--keep %d is less than 1", o.keep)
	}
	if cmd.Flag("rate").Changed && !(o.rate >= 0.001 && o.rate <= 1e6) {
		return nil, fmt.Errorf("--rate %v is not between 0.001 and 1000000 MB a second", o.rate)
	}
	return o.open(repository)
}

// keyspacesFlag gives a command a -k of its own, which names several keyspaces and may be repeated. Neither LOCUS_KEYSPACE nor
// the keyspace of the shell counts, because a backup that lacks the others would be noticed too late.
func keyspacesFlag(c *cobra.Command) (chosen func() []string) {
	lists := c.Flags().StringArrayP("keyspace", "k", nil, "only these keyspaces: NAME,...; default: all")
	return func() (names []string) {
		for _, list := range *lists {
			names = append(names, strings.Split(list, ",")...)
		}
		return names
	}
}

// BackupJSON describes a backup in --output json.
type BackupJSON struct {
	ID        string   `json:"id"`
	Cluster   string   `json:"cluster"`
	Time      string   `json:"time"` // of the data
	Timestamp string   `json:"timestamp,omitempty"`
	Complete  bool     `json:"complete"`
	Keyspaces []string `json:"keyspaces"`
	Dropped   []string `json:"dropped,omitempty"`
	Functions int      `json:"functions"`
	Records   int64    `json:"records"`
	Bytes     int64    `json:"bytes"`  // of keys and values
	Stored    int64    `json:"stored"` // size of the files
	Problem   string   `json:"problem,omitempty"`
	Seconds   float64  `json:"seconds,omitempty"` // how long the command took
	Deleted   []string `json:"deleted,omitempty"` // older backups, by --keep

	Users   bool              `json:"users,omitempty"`
	Jobs    []string          `json:"jobs,omitempty"`
	Omitted []backup.Omission `json:"omitted,omitempty"`

	// RestorableUntil is the timestamp up to which a continuous backup leads from this backup. Only "backup list" sets it.
	RestorableUntil string `json:"restorable_until,omitempty"`
	Segments        int    `json:"segments,omitempty"` // that "backup verify" has read
}

func toBackupJSON(i backup.Info) BackupJSON {
	out := BackupJSON{
		ID: i.ID, Cluster: i.Cluster, Time: i.Time.UTC().Format(time.RFC3339), Complete: i.Complete, Functions: i.Functions,
		Keyspaces: append([]string{}, i.Keyspaces...), Dropped: i.Dropped, Records: i.Records, Bytes: i.Bytes, Stored: i.Stored,
		Jobs: i.Jobs, Omitted: i.Omitted, Users: i.Users, Segments: i.Segments,
	}
	if i.Timestamp != 0 {
		out.Timestamp = i.Timestamp.String()
	}
	if i.Problem != nil {
		out.Problem = i.Problem.Error()
	}
	return out
}

func createBackup(ctx context.Context, env *cli.Env, db *client.DB, repo *backup.Repository, keyspaces []string, o backupOptions) error {
	at, err := o.at.Resolve(ctx, db)
	if err != nil {
		return err
	}
	begun, reporter := time.Now(), env.Progress()
	bar := &sizeBar{reporter: reporter, name: "backing up"}
	info, err := backup.Create(ctx, db, repo, backup.CreateOptions{
		At: at, Keyspaces: keyspaces, Exclude: o.leave, Resume: o.resume, Init: o.init, NoJobs: o.noJobs, Users: o.users,
		BytesPerSecond: int64(o.rate * 1e6), Progress: bar.set, Note: reporter.Note,
	})
	bar.done()
	if incomplete := (*backup.IncompleteError)(nil); errors.As(err, &incomplete) && incomplete.Resumable {
		reporter.Note(fmt.Sprintf("backup %s is incomplete; --resume %[1]s continues it within an hour", incomplete.ID))
		err = incomplete.Cause
	}
	if err != nil {
		return err
	}
	took := time.Since(begun)
	var deleted []string
	if o.keep > 0 {
		deleted, err = repo.Keep(ctx, info, o.keep)
		if unreadable := (*backup.UnreadableError)(nil); errors.As(err, &unreadable) {
			reporter.Note(unreadable.Error())
			err = nil
		}
		if err != nil {
			err = fmt.Errorf("backup %s is complete, but older ones could not be deleted: %w", info.ID, err)
		}
	}
	return errors.Join(printBackup(env, repo, info, deleted, took), err)
}

func printBackup(env *cli.Env, repo *backup.Repository, i backup.Info, deleted []string, took time.Duration) error {
	if env.JSON() {
		out := toBackupJSON(i)
		out.Seconds, out.Deleted = took.Seconds(), deleted
		return output.JSON(env.Out, out)
	}
	for _, name := range i.Dropped {
		fmt.Fprintf(env.Err, "keyspace %s was dropped meanwhile and is not in the backup\n", name)
	}
	if len(i.Jobs) > 0 {
		fmt.Fprintf(env.Err, "saved the definitions of jobs: %s\n", strings.Join(i.Jobs, ", "))
	}
	printOmitted(env, i.Omitted)
	if len(deleted) > 0 {
		fmt.Fprintf(env.Err, "deleted %s: %s\n", output.Quantity(int64(len(deleted)), "older backup"), strings.Join(deleted, ", "))
	}
	return env.Printf("backup %s of %s is complete: %s (%s) at timestamp %s, %s in %s, in %s: %s\n",
		i.ID, strings.Join(i.Keyspaces, ", "), output.Quantity(i.Records, "record"), output.Bytes(i.Bytes), i.Timestamp,
		output.Bytes(i.Stored), repo.Name(), output.Duration(took), speed(i.Bytes, took))
}

func printOmitted(env *cli.Env, all []backup.Omission) {
	for _, o := range all {
		fmt.Fprintf(env.Err, "left out %s\n", output.Printable([]byte(o.String())))
	}
}

// speed formats bytes per time.
func speed(n int64, took time.Duration) string {
	return output.Bytes(int64(float64(n)/max(took.Seconds(), 1e-3))) + "/s"
}

// sizeBar shows how many bytes of a total are done. The total is known once the work has begun.
type sizeBar struct {
	reporter *progress.Reporter
	name     string
	counts   bool     // it counts things, not bytes
	before   *sizeBar // is done when this one begins; may be nil
	begin    sync.Once
	step     *progress.Step
}

func (b *sizeBar) set(done, total int64) {
	b.begin.Do(func() {
		if b.before != nil {
			b.before.done()
		}
		unit := progress.Bytes
		if b.counts {
			unit = progress.Things
		}
		b.step = b.reporter.Step(b.name, total, unit)
	})
	b.step.Set(done)
}

// done removes the bar. No call of set may follow.
func (b *sizeBar) done() {
	if b.step != nil {
		b.step.Done()
	}
}
