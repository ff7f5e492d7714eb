package backupcmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/locuskv/locus/backup"
	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/cmd/locus/internal/cli"
	"github.com/locuskv/locus/cmd/locus/internal/terminal/output"
	"github.com/locuskv/locus/cmd/locus/internal/terminal/progress"
	"github.com/locuskv/locus/internal/admin/tableclient"
	"github.com/locuskv/locus/internal/base/lists"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/structures/tables"
	"github.com/locuskv/locus/internal/text/moment"
	"github.com/locuskv/locus/rewind"
)

// rewindFlags holds the flags of "rewind".
type rewindFlags struct {
	rewind.Options
	repositoryFlags
	repository  string
	backup, job string
	at          cli.AtFlag
	span        cli.SpanFlags
	apply       bool
	widenAccess bool
}

// RewindCommand returns "locus rewind".
func RewindCommand(env *cli.Env) *cobra.Command {
	var f rewindFlags
	c := &cobra.Command{
		Use: "rewind {--at TIME | --job ID | --backup ID}", Short: "Undo the recent changes of a keyspace, a span or a table, while it is in use",
		Long: `Put a keyspace, a span or a table back to an earlier time: deleted records are put back, changed ones are reverted, and
newer ones are deleted. Without --apply, the command only shows what it would change. With --only-missing, it keeps what has
been written since.

To undo a wrong "delete --prefix" or "delete --where", name its job, which "locus job list" shows. That stands for the job's
keyspace, span, condition and exact timestamp, and for --only-missing.

Applications can go on meanwhile. The rewind makes ordinary writes, which watchers and triggers see, and leaves a key alone if
another client writes it first. It is not atomic: after an interruption, run it again with the same absolute time.

The old records come from the cluster's history or, with --repository, from a continuous backup. With --backup and no
time, they come from that full backup.

Records keep their expiry times, and tables their present indexes. Locks are left alone, and queues are refused.
So are records that would violate a unique index: the command lists what it refuses, rewinds the rest, and exits with
status 1.

Do not rewind both a trigger's source and what the trigger maintains, because the trigger sees the rewind's writes.
--job also puts back the records of the job's span that applications have deleted since, as they were when the job began.`,
		Example: "  locus rewind --job 3f9c2a71d05be846 --apply\n" +
			"  locus rewind -k users --prefix eu/ --at -1h --only-missing\n" +
			"  locus rewind --table orders --at 2026-12-18T09:30:00Z --repository /mnt/backups/locus --apply",
		Args: cli.ExactArgs(0),
	}
	f.span.RegisterWithTable(c)
	f.at.Register(c, "the time to go back to")
	f.register(c)
	c.Flags().StringVar(&f.repository, "repository", "", "read the old records from this backup repository, not from the cluster's history")
	c.Flags().StringVar(&f.backup, "backup", "", "the id of the full backup to begin with, which may be of another cluster; default: the last before the time")
	c.Flags().StringVar(&f.job, "job", "", "put back the missing records that this delete job has selected")
	c.Flags().BoolVar(&f.apply, "apply", false, "make the changes, instead of showing them")
	c.Flags().Bool("dry-run", false, "only show the changes, which is the default")
	c.MarkFlagsMutuallyExclusive("apply", "dry-run")
	c.Flags().BoolVar(&f.OnlyMissing, "only-missing", false, "only put back deleted records; change and delete none")
	c.Flags().BoolVar(&f.widenAccess, "widen-access", false, "use the backup of another cluster or of a dropped keyspace without checking who can then reach its data")
	c.Flags().IntVar(&f.Rate, "rate", 0, "keys written per second; 0: no limit")
	c.RunE = env.WithoutDeadline(func([]string) (cli.Action, error) {
		if err := f.check(c); err != nil {
			return nil, err
		}
		bounds, err := f.span.BoundsToChange(env)
		if errors.Is(err, tables.ErrNotCreated) {
			err = cli.WithAdvice(err, tableclient.IfDropped(f.span.Table()))
		}
		f.Keyspace = env.Keyspace
		f.Table = f.span.Table()
		f.Start = bounds.Start
		f.End = bounds.End
		return func(ctx context.Context, db *client.DB) error { return f.run(ctx, env, db) }, err
	})
	return c
}

func (f *rewindFlags) check(c *cobra.Command) error {
	for _, name := range []string{"prefix", "start", "end"} {
		if given := c.Flag(name); given.Changed && given.Value.String() == "" { // as from a variable that is not set
			return fmt.Errorf("--%s is empty; to rewind without that bound, leave the flag out", name)
		}
	}
	switch {
	case f.job != "" && (f.at.Given() || f.span != cli.SpanFlags{}):
		return errors.New("--job stands for the job's time and keys, and can't be combined with --at, a span or a table")
	case f.job+f.backup == "" && !f.at.Given():
		return errors.New("--at is required: give a time just before the mistake, such as --at -15m, a delete with --job, or a full backup with --backup")
	case f.Rate < 0:
		return fmt.Errorf("--rate %d is negative", f.Rate)
	case f.keyFile+f.backup != "" && f.repository == "":
		return errors.New("--key-file and --backup need --repository")
	}
	return nil
}

// resolve completes the options from the cluster's clock or from the job. It returns the flag that selects the same time again.
func (f *rewindFlags) resolve(ctx context.Context, db *client.DB, reporter *progress.Reporter) (again string, err error) {
	if f.job == "" && !f.at.Given() {
		return "--backup " + f.backup, nil
	}
	if f.job == "" {
		f.At, err = f.at.Resolve(ctx, db)
		return "--at " + f.At.String(), err
	}
	j, err := db.Job(f.job).Status(ctx)
	if err != nil {
		return "", err
	}
	o, err := rewind.UndoDelete(j)
	if err == nil && j.State != client.JobSucceeded {
		reporter.Note(fmt.Sprintf("warning: job %s ended early, but records that others have deleted in the rest of its span come back too; "+
			"to rewind less, use --at %s --only-missing with --start and --end", j.ID, j.Timestamp))
	}
	o.Rate = f.Rate
	f.Options = o
	return "--job " + f.job, err
}

func (f *rewindFlags) run(ctx context.Context, env *cli.Env, db *client.DB) error {
	reporter := env.Progress()
	again, err := f.resolve(ctx, db, reporter)
	if err != nil {
		return err
	}
	do, name := rewind.Plan, "comparing keys"
	if f.apply {
		do, name = rewind.Apply, "rewinding keys"
	}
	if f.repository != "" {
		m, err := f.openMoment(ctx, db, reporter)
		if err != nil {
			return err
		}
		defer m.Close()
		f.Source, f.At = m, cmp.Or(f.At, m.Timestamp())
	}
	f.warnOfTriggers(ctx, db, reporter)
	step := reporter.Step(name, 0, progress.Things)
	f.Progress, f.Note = step.Set, reporter.Note
	report, err := do(ctx, db, f.Options)
	step.Done()
	if lost, ok := errors.AsType[*client.TimestampUnavailableError](err); ok && lost.Timestamp == f.At {
		err = cli.WithAdvice(err, "to read that time from a continuous backup, add --repository REPO; "+
			"to read a full backup, also replace the time by --backup ID")
	}
	written := report.PutBack.Records + report.Reverted.Records + report.Deleted.Records
	switch {
	case err == nil && !f.apply && written > 0:
		defer reporter.Note(fmt.Sprintf("nothing was changed; to make these changes, repeat the command with %s --apply", again))
	case err == nil || errors.Is(err, rewind.ErrIncomplete):
	case f.apply && written > 0:
		defer reporter.Note("the rewind is not finished; to continue it, repeat the command with " + again)
	default:
		return err
	}
	if report.Deleted.Records > 0 && report.Deleted.Records == written && report.Unchanged == 0 && !f.apply {
		reporter.Note("warning: all of the selected records are newer than that time")
	}
	return cmp.Or(err, f.print(env, report))
}

func (f *rewindFlags) openMoment(ctx context.Context, db *client.DB, reporter *progress.Reporter) (*backup.Moment, error) {
	repo, err := f.open(f.repository)
	if err != nil {
		return nil, err
	}
	status, err := db.Status(ctx)
	if err != nil {
		return nil, err
	}
	defer reporter.Step("reading the repository", 0, progress.Things).Done()
	m, err := repo.OpenMoment(ctx, backup.MomentOptions{At: f.At, Backup: f.backup, Cluster: status.ClusterID, Keyspaces: []string{f.Keyspace}})
	if refused, ok := errors.AsType[*backup.NotRestorableError](err); ok && refused.Other != "" {
		return nil, cli.WithAdvice(err, "add --backup "+refused.Other)
	}
	if err != nil {
		return nil, err
	}

	if f.backup == "" && m.Backup().Cluster != status.ClusterID {
		err = fmt.Errorf("the repository has only backups of another cluster, %s; if you mean those, add --backup %s", m.Backup().Cluster, m.Backup().ID)
	} else if !f.widenAccess {
		err = m.CheckAccess(ctx, db)
	}
	if errors.Is(err, client.ErrPermission) {
		err = cli.WithAdvice(err, "only an administrator can check who would reach the data of another cluster or keyspace; --widen-access skips that")
	}
	if err != nil {
		m.Close()
		return nil, err
	}
	return m, nil
}

// warnOfTriggers names the triggers that can spoil the result. It says nothing if the jobs cannot be listed.
func (f *rewindFlags) warnOfTriggers(ctx context.Context, db *client.DB, reporter *progress.Reporter) {
	jobs, _ := db.ListJobs(ctx, client.JobFilter{Unfinished: true, Brief: true})
	for _, j := range jobs {
		overlaps := j.Keyspace == f.Keyspace && (keys.Span{Start: f.Start, End: f.End}).Overlaps(keys.Span{Start: j.Start, End: j.End})
		if overlaps && j.Kind == client.JobTrigger {
			reporter.Note(fmt.Sprintf("warning: trigger %s runs for the writes of a rewind; do not also rewind what it maintains, such as a total", j.ID))
		}
	}
}

// TallyJSON is a number of records with some of their keys.
type TallyJSON struct {
	Records  int64    `json:"records"`
	Examples []string `json:"examples"`
}

// ProblemJSON says why a record was not rewound.
type ProblemJSON struct {
	Key     string `json:"key"`
	Message string `json:"message"`
}

func (f *rewindFlags) print(env *cli.Env, r rewind.Report) error {
	out := map[string]any{
		"keyspace": f.Keyspace, "time": moment.Format(f.At), "timestamp": f.At.String(), "applied": f.apply,
		"unchanged": r.Unchanged, "refused": r.Refused,
	}
	text := fmt.Sprintf("keyspace %q as of %s:\n", f.Keyspace, moment.Format(f.At))
	tense := func(would, did string) string { return map[bool]string{false: "would " + would, true: did}[f.apply] }
	for i, row := range []struct {
		rewind.Tally
		field, verb, why string
	}{
		{r.PutBack, "put_back", tense("put back", "put back"), ""},
		{r.Reverted, "reverted", tense("revert", "reverted"), ""},
		{r.Deleted, "deleted", tense("delete", "deleted"), ""},
		{r.Kept, "kept", tense("keep", "kept"), " written since (--only-missing)"},
		{r.Overtaken, "overtaken", tense("keep", "kept"), " written by others during the rewind"},
		{r.Expired, "expired", tense("leave out", "left out"), " that would have expired by now"},
		{r.Locks, "locks", tense("leave", "left"), " of locks alone"},
	} {
		examples := lists.Map(row.Examples, env.Keys().Text)
		out[row.field] = (TallyJSON{row.Records, examples})
		if row.Records > int64(len(examples)) {
			examples = append(examples, "...")
		}
		if i < 3 || row.Records > 0 {
			line := fmt.Sprintf("%s %s%s", row.verb, output.Quantity(row.Records, "record"), row.why)
			text += strings.Join(append([]string{line}, examples...), "\n  ") + "\n"
		}
	}
	if r.Refused > 0 {
		text += fmt.Sprintf("cannot rewind %s\n", output.Quantity(r.Refused, "record"))
	}
	problems := []ProblemJSON{}
	for _, p := range r.Problems {
		problems = append(problems, ProblemJSON{env.Keys().Text(p.Key), p.Err.Error()})
		text += fmt.Sprintf("  %s: %s\n", env.Keys().Text(p.Key), output.Printable([]byte(p.Err.Error())))
	}
	out["problems"] = problems
	if env.JSON() {
		return output.JSON(env.Out, out)
	}
	return env.Printf("%s%s unchanged\n", text, output.Quantity(r.Unchanged, "record"))
}
