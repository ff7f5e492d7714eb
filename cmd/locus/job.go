package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strconv"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/cmd/locus/internal/output"
	"github.com/locuskv/locus/cmd/locus/internal/progress"
)

// jobFlags are the flags of commands that begin a job.
type jobFlags struct {
	id     string
	rate   uint64
	detach bool
	where  whereFlag
}

// whereFlag is --where. It tells an empty expression, which is refused, from none, which selects all records.
type whereFlag struct {
	expression string
	set        bool
}

func (f *whereFlag) String() string { return f.expression }
func (f *whereFlag) Type() string   { return "string" }

func (f *whereFlag) Set(expression string) error {
	f.expression, f.set = expression, true
	return nil
}

func (f *jobFlags) register(c *cobra.Command) {
	f.registerWithoutWhere(c)
	registerWhere(c, &f.where)
}

func (f *jobFlags) registerWithoutWhere(c *cobra.Command) {
	c.Flags().StringVar(&f.id, "job", "", "id of the job: the same command with the same id begins it only once")
	c.Flags().Uint64Var(&f.rate, "rate", 0, "keys per second; 0: no limit (\"locus job rate\" changes it)")
	c.Flags().BoolVar(&f.detach, "detach", false, "print the job's id, and don't wait for its end")
}

// registerWhere adds --where to a command that begins a job, and has the flags of a span. None of these may be repeated or empty.
func registerWhere(c *cobra.Command, where *whereFlag) {
	c.Flags().Var(where, "where", "only records for which this is true, as in \"locus query\": 'status == \"old\"'")
	for _, name := range []string{"prefix", "start", "end", "where"} {
		f := c.Flags().Lookup(name)
		f.Value = &onceValue{Value: f.Value}
	}
	c.PreRunE = refuseEmptyFlags
}

// onceValue is the value of a flag that must not be repeated. Usually the last one counts, but a job that ignored the others
// would change more records than were meant.
type onceValue struct {
	pflag.Value
	set bool
}

func (v *onceValue) Set(text string) error {
	if v.set {
		return errors.New("it is given twice, and a job takes one")
	}
	v.set = true
	return v.Value.Set(text)
}

// refuseEmptyFlags refuses a bound or an id of a job that was given and is empty, as with a variable that is not set. The job
// would change more records than were meant, or change them twice.
func refuseEmptyFlags(c *cobra.Command, _ []string) error {
	for _, name := range []string{"prefix", "start", "end", "job"} {
		if f := c.Flags().Lookup(name); f != nil && f.Changed && f.Value.String() == "" {
			return wrongUse(fmt.Errorf("--%s is empty: leave it out if the job needs none", name))
		}
	}
	return nil
}

func (f *jobFlags) options() []client.JobOption {
	opts := []client.JobOption{client.JobRate(f.rate)}
	if f.id != "" {
		opts = append(opts, client.JobID(f.id))
	}
	if f.where.set {
		opts = append(opts, client.Where(f.where.expression))
	}
	return opts
}

func (s *app) functionApply() *cobra.Command {
	var f functionFlags
	var part spanFlags
	var j jobFlags
	var byGroup bool
	var maxErrors int
	c := &cobra.Command{
		Use: "apply NAME[@VERSION] [ARG]", Short: "Call a function on every key of a keyspace or a part of it, as a job",
		Long: "Call a function on every key of --keyspace, or a part of it, each exactly once, also if nodes fail. The function may read\n" +
			"the key's group, and write only the key. With --by-group it is called once for each group, and may write all of it.\n\n" +
			"The command waits for the end of the job, which goes on if the command is interrupted. If the function fails, the job\n" +
			"pauses at that key, and \"locus job resume\" goes on there. With --max-errors it first skips about so many keys.",
		Example: "  locus fn apply migrate -k users --prefix eu/ --job users-v2\n  locus fn apply migrate -k users --where 'format == 1' --max-errors 100",
		Args:    nameAndArgument,
	}
	f.register(c)
	part.register(c)
	j.register(c)
	c.Flags().BoolVar(&byGroup, "by-group", false, "call the function once for each group, with the group's prefix as its key")
	c.Flags().IntVar(&maxErrors, "max-errors", 0, "skip about so many keys on which the function fails before the job pauses")
	c.RunE = s.withChosenDeadline(func(args []string) (action, error) {
		name, err0 := f.name(args[0])
		argument, err1 := f.argument(s, args[1:])
		span, err2 := part.spanToChange(s)
		return func(ctx context.Context, db *client.DB) error {
			return s.watchJob(ctx, db, &j, func(opts ...client.JobOption) (*client.Job, error) {
				where := span(db.Keyspace(s.keyspace))
				if opts = append(opts, client.MaxErrors(maxErrors)); byGroup {
					opts = append(opts, client.ByGroup())
				}
				if f.raw {
					return client.NewFunc[[]byte, []byte](name, f.options()...).Apply(ctx, where, argument, opts...)
				}
				return client.NewFunc[any, any](name, f.options()...).Apply(ctx, where, argument, opts...)
			})
		}, cmp.Or(err0, err1, err2)
	})
	return c
}

func (s *app) expireCommand() *cobra.Command {
	var part spanFlags
	var j jobFlags
	var ttl time.Duration
	var force bool
	c := &cobra.Command{
		Use: "expire", Short: "Let the records of a keyspace or a part of it expire, as a job",
		Long: "Let all records that --keyspace, or a part of it, has now expire after --ttl, which replaces the time that they have.\n" +
			"Records that are written later are spared. The job goes on if the command is interrupted.\n\n" +
			"Each record is put again. If triggers or window jobs would handle it once more, that needs --force.",
		Example: "  locus expire -k sessions --prefix eu/ --ttl 24h\n  locus expire -k sessions --where 'user == null' --ttl 1h", Args: exactly(0),
	}
	part.register(c)
	j.register(c)
	c.Flags().DurationVar(&ttl, "ttl", 0, "time to live from now on: 30 (seconds), 5m, 7d")
	c.Flags().BoolVar(&force, "force", false, "even if triggers run for the records again, and window jobs count them again")
	c.RunE = s.withChosenDeadline(func([]string) (action, error) {
		span, err := part.spanToChange(s)
		if err == nil && ttl <= 0 {
			err = errors.New("expire needs a --ttl above 0")
		}
		return func(ctx context.Context, db *client.DB) error {
			if !force {
				if err := s.refuseHandlingAgain(ctx, db, &part); err != nil {
					return err
				}
			}
			return s.watchJob(ctx, db, &j, func(opts ...client.JobOption) (*client.Job, error) {
				return db.ExpireSpan(ctx, span(db.Keyspace(s.keyspace)), ttl, opts...)
			})
		}, err
	})
	return c
}

// deleteSpan is "locus delete" with --prefix or --where instead of keys.
func (s *app) deleteSpan(part *spanFlags, j *jobFlags) runE {
	return s.withChosenDeadline(func([]string) (action, error) {
		span, err := part.spanToChange(s)
		return func(ctx context.Context, db *client.DB) error {
			return s.watchJob(ctx, db, j, func(opts ...client.JobOption) (*client.Job, error) {
				return db.DeleteSpan(ctx, span(db.Keyspace(s.keyspace)), opts...)
			})
		}, err
	})
}

// watchJob begins a job and shows its progress until it has ended.
func (s *app) watchJob(ctx context.Context, db *client.DB, f *jobFlags, begin func(...client.JobOption) (*client.Job, error)) error {
	job, err := begin(f.options()...)
	if errors.As(err, new(*client.AmbiguousError)) {
		return &advisedError{err, fmt.Sprintf(`"locus job show %s" says whether the job has begun`, job.ID())}
	}
	if err != nil {
		return err
	}
	s.warnOfOverlaps(ctx, db, job.ID())
	if f.detach {
		if j, err := job.Status(ctx); err == nil && !j.Ended.IsZero() && j.State != client.JobSucceeded {
			return job.Wait(ctx) // the id is that of a job that was canceled or has failed
		}
		if s.json() {
			return output.JSON(s.out, map[string]string{"id": job.ID()})
		}
		_, err := fmt.Fprintln(s.out, job.ID())
		return err
	}
	if err = s.awaitJob(ctx, job); err == nil {
		return s.showJob(ctx, job)
	}
	if errors.As(err, new(*client.JobError)) {
		return err
	}
	advice := fmt.Sprintf(`the job goes on: see "locus job show %[1]s", or "locus job cancel %[1]s"`, job.ID())
	if errors.Is(ctx.Err(), context.Canceled) {
		s.progress().Note(advice) // the error of an interrupted command is not printed
		return err
	}
	return &advisedError{&client.AmbiguousError{Cause: err}, advice} // a second command would begin a second job
}

// awaitJob shows the progress of a job until it has ended.
func (s *app) awaitJob(ctx context.Context, job *client.Job) error {
	status, err := job.Status(ctx)
	if err != nil {
		return err
	}
	step := s.progress().Step("job "+job.ID(), int64(status.Total), progress.Things)
	defer step.Done()
	watched, stop := context.WithCancel(ctx)
	defer stop()
	go func() {
		for watched.Err() == nil {
			if now, err := job.Status(watched); err == nil {
				step.Set(int64(now.Visited))
			}
			select {
			case <-watched.Done():
			case <-time.After(time.Second):
			}
		}
	}()
	return job.Wait(ctx)
}

func (s *app) jobCommand() *cobra.Command {
	simple := func(use, short string, change func(*client.Job, context.Context) error) *cobra.Command {
		c := &cobra.Command{Use: use + " ID", Short: short, Example: "  locus job " + use + " users-v2", Args: exactly(1)}
		c.RunE = s.withDeadline(func(args []string) (action, error) {
			return func(ctx context.Context, db *client.DB) error { return change(db.Job(args[0]), ctx) }, nil
		})
		return c
	}
	return commandGroup("job", "List, pause, resume and cancel jobs",
		"  locus job list\n  locus job resume users-v2 --version 3",
		s.jobList(),
		simple("show", "Print what a job does and how far it is", func(j *client.Job, ctx context.Context) error { return s.showJob(ctx, j) }),
		simple("pause", "Stop a job until it is resumed", func(j *client.Job, ctx context.Context) error { return j.Pause(ctx) }),
		s.jobResume(),
		simple("cancel", "End a job; what it has done stays", func(j *client.Job, ctx context.Context) error { return j.Cancel(ctx) }),
		s.jobRate())
}

func (s *app) jobResume() *cobra.Command {
	var version uint32
	var fromNow, existing bool
	c := &cobra.Command{
		Use: "resume ID", Short: "Let a paused job go on where it stopped",
		Long: "Let a paused job go on where it stopped.\n\n" +
			"The changes that a trigger, a window job or a sink has not read are kept for an hour. After that it needs --from-now or\n" +
			"--existing. A trigger or a window job applies them only in the ranges where changes were lost.",
		Example: "  locus job resume users-v2\n  locus job resume users-v2 --version 3", Args: exactly(1),
	}
	c.Flags().Uint32Var(&version, "version", 0, "version of the function from here on; 0 the one that the job has")
	c.Flags().BoolVar(&fromNow, "from-now", false, "go on without the changes that were lost")
	c.Flags().BoolVar(&existing, "existing", false, "handle all records in place of the changes that were lost")
	c.RunE = s.withDeadline(func(args []string) (action, error) {
		opts := []client.FuncOption{client.Version(version)}
		switch {
		case fromNow && existing:
			return nil, errors.New("--from-now and --existing exclude each other")
		case fromNow:
			opts = append(opts, client.FromNow())
		case existing:
			opts = append(opts, client.FromExisting())
		}
		return func(ctx context.Context, db *client.DB) error { return db.Job(args[0]).Resume(ctx, opts...) }, nil
	})
	return c
}

func (s *app) jobRate() *cobra.Command {
	c := &cobra.Command{
		Use: "rate ID KEYS_PER_SECOND", Short: "Limit the speed of a job; 0 removes the limit",
		Example: "  locus job rate users-v2 5000", Args: exactly(2),
	}
	c.RunE = s.withDeadline(func(args []string) (action, error) {
		rate, err := strconv.ParseUint(args[1], 10, 32)
		if err != nil {
			err = fmt.Errorf("%q is not a number of keys per second", args[1])
		}
		return func(ctx context.Context, db *client.DB) error { return db.Job(args[0]).SetRate(ctx, rate) }, err
	})
	return c
}
