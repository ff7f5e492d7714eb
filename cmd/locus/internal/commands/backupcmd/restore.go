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
	"github.com/locuskv/locus/internal/text/moment"
)

// restoreFlags holds the flags of "restore".
type restoreFlags struct {
	repositoryFlags
	backup.RestoreOptions
	as string
	at momentFlag
}

// momentFlag is a time, or "newest".
type momentFlag struct {
	cli.AtFlag
	newest bool
}

func (f *momentFlag) Set(text string) error {
	if f.newest = text == "newest"; f.newest {
		return nil
	}
	return f.AtFlag.Set(text)
}

// RestoreCommand returns "locus restore".
func RestoreCommand(env *cli.Env) *cobra.Command {
	var f restoreFlags
	c := &cobra.Command{
		Use: "restore REPO [ID]", Short: "Restore the keyspaces of a backup to this cluster",
		Long: `Restore the keyspaces of a backup to this cluster, which may differ from the one that was backed up: all, or with -k one
or several. Without an ID, the newest moment that the repository has is restored. --at names an earlier one, which
"locus backup follow" must have covered; "locus backup list" shows those times. With an ID it is that full backup alone,
unless --at is given. The changes are sorted in $TMPDIR.

A keyspace gets its name when all of its records are there and were read back. --as gives it another one: try a backup with
-k orders --as orders-test. A name that is taken is refused, before anything is written. With --replace the restored keyspace
takes the name, and the one that had it is dropped at the same moment.

Locks that are held stay held, and those in the backup are left out. If the cluster was rebuilt, or the old keyspace is
unavailable, nobody knows its locks: stop the programs that hold one first.

Records that have expired since the backup are left out. Without -k the active version of each function is restored, if
the cluster has none of its name; it gets a new number.

If the keyspaces have triggers, schedules or windows, a choice is required. --resume-jobs continues them exactly once.
--pause-jobs leaves that to "locus job resume", and "locus status --check" fails until then. Sinks and other jobs are not in
a backup, and the restore names those that the keyspaces had. Unless --no-jobs is given, tasks and undelivered messages
continue at once, except in a keyspace that gets another name.

A restore is refused if somebody could then reach data that was closed to them. A restore of all keyspaces of another cluster
creates the users that this one has never had, without tokens, and without grants that would reach other keyspaces. It
changes no other user.

To undo changes within a keyspace, see "locus rewind". For ranges that have lost their majority, see "locus recover".`,
		Example: "  locus restore /mnt/backups/locus --resume-jobs\n" +
			"  locus restore /mnt/backups/locus --at 2026-12-18T09:41:00Z --replace --resume-jobs\n" +
			"  locus restore s3://backups/locus 20261218T035700Z-7c1e09ab -k orders --replace\n" +
			"  locus restore /mnt/backups/locus -k orders --as orders-test --pause-jobs",
		Args: repositoryAndBackup,
	}
	f.register(c)
	chosen := keyspacesFlag(c)
	c.Flags().Var(&f.at, "at", `restore the data as of this time: -15m, 2026-01-01T00:00:00Z, a timestamp, or "newest"`)
	c.Flags().StringVar(&f.as, "as", "", "new names for the keyspaces of -k, NAME,...")
	c.Flags().StringSliceVar(&f.Exclude, "exclude", nil, "keyspaces to exclude from a restore of all keyspaces: NAME,...")
	c.Flags().BoolVar(&f.Replace, "replace", false, "drop existing keyspaces with the same names")
	c.Flags().BoolVar(&f.NoRules, "no-rules", false, "ignore the placement rules in the backup, also strict ones")
	c.Flags().BoolVar(&f.NoJobs, "no-jobs", false, "leave out triggers, schedules, windows, tasks and messages")
	c.Flags().BoolVar(&f.ResumeJobs, "resume-jobs", false, "resume the triggers, schedules and windows that were running and can continue")
	c.Flags().BoolVar(&f.PauseJobs, "pause-jobs", false, "leave triggers, schedules and windows paused, as for a drill")
	c.Flags().BoolVar(&f.Users, "users", false, "create the backup's users also with -k, or if removals are not known")
	c.Flags().BoolVar(&f.WidenAccess, "widen-access", false, "restore even if that opens data that was closed")
	c.RunE = env.WithoutDeadline(func(args []string) (cli.Action, error) {
		o, err := f.options(chosen())
		if err != nil {
			return nil, err
		}
		repo, err := f.open(args[0])
		id := strings.Join(args[1:], "")
		return func(ctx context.Context, db *client.DB) (err error) {
			if o.At, err = f.at.Resolve(ctx, db); err != nil {
				return err
			}
			if f.at.newest {
				o.At = backup.Newest
			}
			return restore(ctx, env, db, repo, id, o)
		}, err
	})
	return c
}

func (f *restoreFlags) options(keyspaces []string) (backup.RestoreOptions, error) {
	o := f.RestoreOptions
	o.Keyspaces = keyspaces
	o.As = map[string]string{}
	if f.as == "" {
		return o, nil
	}
	names := strings.Split(f.as, ",")
	if len(names) != len(keyspaces) {
		return o, errors.New("--as needs -k, with as many keyspaces as there are new names")
	}
	for i, name := range names {
		o.As[keyspaces[i]] = name
	}
	return o, nil
}

// RestoredJSON is the result of a restore.
type RestoredJSON struct {
	Backup    string                 `json:"backup"`
	Time      string                 `json:"time"` // of the data
	Timestamp string                 `json:"timestamp"`
	Keyspaces []RestoredKeyspaceJSON `json:"keyspaces"`
	Functions []string               `json:"functions,omitempty"` // that were registered
	Seconds   float64                `json:"seconds"`
	Jobs      []backup.RestoredJob   `json:"jobs,omitempty"`
	Users     []string               `json:"users,omitempty"`
	Omitted   []backup.Omission      `json:"omitted,omitempty"`
}

type RestoredKeyspaceJSON struct {
	Name    string `json:"name"`
	From    string `json:"from"` // its name in the backup
	Records int64  `json:"records"`
	Bytes   int64  `json:"bytes"` // of keys and values
	Expired int64  `json:"expired,omitempty"`

	Tasks    int64 `json:"tasks,omitempty"`    // that were waiting or dead
	Messages int64 `json:"messages,omitempty"` // to the keyspace that had not been delivered
	Paused   bool  `json:"paused,omitempty"`
}

func restore(ctx context.Context, env *cli.Env, db *client.DB, repo *backup.Repository, id string, o backup.RestoreOptions) error {
	begun, reporter := time.Now(), env.Progress()
	sorting := &sizeBar{reporter: reporter, name: "sorting changes", counts: true}
	writing := &sizeBar{reporter: reporter, name: "restoring", before: sorting}
	checking := &sizeBar{reporter: reporter, name: "reading back", before: writing}
	o.Sorted = sorting.set
	o.Progress = writing.set
	o.Checked = checking.set
	var jobs []client.JobStatus
	if o.Replace {
		jobs, _ = db.ListJobs(ctx, client.JobFilter{Unfinished: true, Brief: true}) // they are only named, and version 1 has none
	}
	done, err := backup.Restore(ctx, db, repo, id, o)
	sorting.done()
	writing.done()
	checking.done()
	for _, j := range jobs {
		if slices.ContainsFunc(done.Jobs, func(r backup.RestoredJob) bool { return r.ID == j.ID }) {
			continue
		}
		if slices.ContainsFunc(done.Keyspaces, func(k backup.RestoredKeyspace) bool { return k.Name == j.Keyspace || k.Name == j.Into }) {
			advice := "cancel it if it has not ended, and create it again"
			if j.Kind == client.JobSink {
				advice = "restart its process, and resume it with --existing or --from-now"
			}
			reporter.Note(fmt.Sprintf(`job %[1]s does not continue with a restored keyspace: see "locus job show %[1]s", %s`, j.ID, advice))
		}
	}
	printOmitted(env, done.Omitted)
	if pairs := unnamedPairs(err); len(pairs) > 2 || len(pairs) > 0 && ctx.Err() != nil { // an interruption hides the error
		reporter.Note("the restored keyspaces are complete, but lack their names. Drop them, or name them in one step: " +
			"locus keyspace rename " + strings.Join(pairs, " ") + " --replace")
	}
	if len(done.Users) > 0 {
		reporter.Note(`backups have no tokens: make new ones with "locus token create"`)
	}
	if len(done.Pending) > 0 {
		reporter.Note(fmt.Sprintf("the users are pending on the stores %v, until their nodes reach the placement driver", done.Pending))
	}
	if len(done.Keyspaces) > 0 || len(done.Jobs) > 0 || len(done.Users) > 0 {
		err = errors.Join(printRestored(env, done, time.Since(begun)), err)
	} else if err == nil {
		reporter.Note(fmt.Sprintf(`backup %s has no records; "locus backup list" shows the ids of others, also those of other clusters`, done.Backup.ID))
	}
	return err
}

func printRestored(env *cli.Env, r backup.Restored, took time.Duration) error {
	out := RestoredJSON{Backup: r.Backup.ID, Time: r.At.Time().UTC().Format(time.RFC3339), Timestamp: r.At.String(), Functions: r.Functions, Seconds: took.Seconds()}
	out.Jobs = r.Jobs
	out.Omitted = r.Omitted
	out.Users = r.Users
	for _, k := range r.Keyspaces {
		out.Keyspaces = append(out.Keyspaces, RestoredKeyspaceJSON(k))
	}
	if env.JSON() {
		return output.JSON(env.Out, out)
	}
	for _, k := range r.Keyspaces {
		text := fmt.Sprintf("restored %s: %s (%s)", k.Name, output.Quantity(k.Records, "record"), output.Bytes(k.Bytes))
		if k.Expired > 0 {
			text += fmt.Sprintf("; left out %s that had expired", output.Count(k.Expired))
		}
		if k.Tasks+k.Messages > 0 {
			text += fmt.Sprintf("; brought back %s and %s", output.Quantity(k.Tasks, "task"), output.Quantity(k.Messages, "undelivered message"))
		}
		if k.Paused {
			text += `; its queues and schedules are paused until "locus app resume ` + k.Name + `"`
		}
		if _, err := fmt.Fprintln(env.Out, text); err != nil {
			return err
		}
	}
	if len(r.Functions) > 0 {
		if _, err := fmt.Fprintf(env.Out, "registered functions: %s\n", strings.Join(r.Functions, ", ")); err != nil {
			return err
		}
	}
	if len(r.Users) > 0 {
		if _, err := fmt.Fprintf(env.Out, "restored users: %s\n", strings.Join(r.Users, ", ")); err != nil {
			return err
		}
	}
	for _, j := range r.Jobs {
		if _, err := fmt.Fprintln(env.Out, jobText(j)); err != nil {
			return err
		}
	}
	from := out.Backup
	if r.At > r.Backup.Timestamp {
		out.Time, from = moment.Format(r.At), from+" and the changes since"
	}
	return env.Printf("the data is of %s, from backup %s; took %s\n", out.Time, from, output.Duration(took))
}

// resumeAdvice says how a restored job of each kind is resumed if it can't continue, and what it then misses.
var resumeAdvice = map[client.JobKind]string{
	client.JobSchedule: `"locus job resume %s" starts it; runs that were due before the restore are not made up`,
	client.JobTrigger:  `"locus job resume %s --from-now" skips the changes until then, and --existing runs it for all records first`,
	client.JobWindow:   `"locus job resume %s --from-now" starts it; open windows lack the puts until then`,
}

func jobText(j backup.RestoredJob) string {
	text, from := fmt.Sprintf("restored %s %s on %s, ", j.Kind, j.ID, j.Keyspace), "where it was"
	if j.Backlog > 0 {
		from += ", with a backlog of " + output.Quantity(j.Backlog, "change")
	} else if !j.Continues {
		from = "from now"
	}
	switch {
	case j.Resumed:
		text += "running: it continues " + from
	case j.Continues && j.Kind == client.JobSchedule:
		text += fmt.Sprintf(`paused: "locus job resume %s" continues it, with one run for all times that it has missed`, j.ID)
	case j.Continues:
		text += fmt.Sprintf(`paused: "locus job resume %s" continues %s`, j.ID, from)
	default:
		text += "paused: " + fmt.Sprintf(resumeAdvice[j.Kind], j.ID)
	}
	return strings.Join(append([]string{text}, j.Notes...), "\n  ")
}

// unnamedPairs returns the present and the intended name of each keyspace that a restore could not rename.
func unnamedPairs(err error) (pairs []string) {
	switch e := err.(type) {
	case *backup.UnnamedError:
		return []string{e.Keyspace, e.Name}
	case interface{ Unwrap() []error }:
		for _, part := range e.Unwrap() {
			pairs = append(pairs, unnamedPairs(part)...)
		}
	}
	return pairs
}
