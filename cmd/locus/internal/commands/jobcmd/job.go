// Package jobcmd implements the commands for jobs and change feeds: job, expire, trigger, schedule, window, task,
// watch and sink. Commands of other packages that start a job use Flags and WatchJob.
package jobcmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/cmd/locus/internal/cli"
	"github.com/locuskv/locus/cmd/locus/internal/terminal/output"
	"github.com/locuskv/locus/cmd/locus/internal/terminal/progress"
	"github.com/locuskv/locus/internal/admin/tableclient"
	"github.com/locuskv/locus/internal/base/retry"
	"github.com/locuskv/locus/internal/protocol/nullparam"
	"github.com/locuskv/locus/internal/protocol/wherecheck"
)

// Flags are the flags of commands that begin a job.
type Flags struct {
	id     string
	rate   uint64
	detach bool
	Where  whereFlag
}

// whereFlag is --where. It tells an empty expression, which is refused, from none, which selects all records.
type whereFlag struct {
	expression string
	Given      bool
}

func (f *whereFlag) String() string { return f.expression }
func (f *whereFlag) Type() string   { return "string" }

func (f *whereFlag) Set(expression string) error {
	f.Given = true
	return cli.ConditionFlag(&f.expression).Set(expression)
}

// registerParams adds the flags of parameters, and returns the PreRunE that binds them.
func (f *whereFlag) registerParams(c *cobra.Command) cli.RunE {
	var params client.Params
	cli.RegisterParams(c, &params)
	return func(*cobra.Command, []string) (err error) {
		f.expression, err = params.Bind(f.expression)
		return cli.Usage(err)
	}
}

func (f *Flags) Register(c *cobra.Command) {
	f.RegisterWithoutWhere(c)
	registerWhere(c, &f.Where)
}

func (f *Flags) RegisterWithoutWhere(c *cobra.Command) {
	c.Flags().StringVar(&f.id, "job", "", "job id; repeating a command with the same id starts the job only once")
	c.Flags().Uint64Var(&f.rate, "rate", 0, "keys per second; 0: no limit (\"locus job rate\" changes it)")
	c.Flags().BoolVar(&f.detach, "detach", false, "print the job's id without waiting for the job to finish")
}

// registerWhere adds --where to a command that begins a job, and has the flags of a span. None of these may be repeated or empty.
func registerWhere(c *cobra.Command, where *whereFlag) {
	c.Flags().Var(where, "where", "only records for which this is true, as in \"locus query\": 'status == \"old\"'")
	for _, name := range []string{"prefix", "start", "end", "where"} {
		f := c.Flags().Lookup(name)
		f.Value = &onceValue{Value: f.Value}
	}
	bind := where.registerParams(c)
	c.PreRunE = func(c *cobra.Command, args []string) error {
		if err := cmp.Or(refuseEmptyFlags(c, args), bind(c, args)); err != nil {
			return err
		}
		return cli.Usage(nullparam.Check(where.expression)) // before a dry run or a confirmation counts the records
	}
}

// onceValue is the value of a flag that must not be repeated. Usually the last one counts, but a job that ignored the others
// would change more records than were meant.
type onceValue struct {
	pflag.Value
	set bool
}

func (v *onceValue) Set(text string) error {
	if v.set {
		return errors.New("the flag is given twice, but a job accepts only one")
	}
	v.set = true
	return v.Value.Set(text)
}

// refuseEmptyFlags refuses a bound or an id of a job that was given and is empty, as with a variable that is not set.
// The command would change more records or tasks than were meant, or change them twice.
func refuseEmptyFlags(c *cobra.Command, _ []string) error {
	for _, name := range []string{"prefix", "start", "end", "job"} {
		if f := c.Flags().Lookup(name); f != nil && f.Changed && f.Value.String() == "" {
			return cli.Usage(fmt.Errorf("--%s is empty: omit it if you do not need it", name))
		}
	}
	return nil
}

func (f *Flags) options() []client.JobOption {
	opts := []client.JobOption{client.JobRate(f.rate)}
	if f.id != "" {
		opts = append(opts, client.JobID(f.id))
	}
	if f.Where.Given {
		opts = append(opts, client.Where(f.Where.expression))
	}
	return opts
}

// removal describes the records that a job with these flags would remove, and refuses a condition as the job would.
func (f *Flags) removal(
	ctx context.Context, env *cli.Env, db *client.DB, action string, part *cli.SpanFlags,
) (cli.Removal, error) {
	span, err := part.Span(env)
	where := strings.TrimSpace(f.Where.expression)
	r := cli.Removal{Action: action, Keyspace: env.Keyspace, Span: span(db.Keyspace(env.Keyspace)), Where: where}
	if err != nil || !f.Where.Given {
		return r, err
	}
	if where == "" { // a query would select all records, but the job is rejected
		return r, errors.New("--where is empty")
	}

	all, err := db.Query(ctx, r.Span, client.Query{Where: where})
	if err != nil {
		return r, err
	}
	condition := wherecheck.Condition{Where: where, Exists: tableclient.Exists(ctx, db, r.Span, tableclient.Scope{})}
	refusal, err := condition.Check(tableclient.MissingOf(all), nil)
	if refusal != "" {
		err = &client.InvalidArgumentError{Reason: refusal}
	}
	return r, err
}

// FunctionApply returns "locus fn apply".
func FunctionApply(env *cli.Env) *cobra.Command {
	var f cli.FunctionFlags
	var part cli.SpanFlags
	var j Flags
	var byGroup bool
	var maxErrors int
	c := &cobra.Command{
		Use: "apply NAME[@VERSION] [ARG]", Short: "Call a function on every key of a keyspace or a part of it, as a job",
		Long: "Call a function on every key of --keyspace, or a part of it, each exactly once, even if nodes fail. The function may read\n" +
			"the key's group, and write only the key. With --by-group it is called once for each group, and may write all of it.\n" +
			"A procedure gets the key as its home, and may write all its keyspaces, but must not create records that the job would visit.\n\n" +
			"The command waits for the end of the job, which continues if the command is interrupted. If the function fails, the job\n" +
			"pauses at that key, and \"locus job resume\" continues from there. With --max-errors it first skips about that many keys.",
		Example: "  locus fn apply migrate -k users --prefix eu/ --job users-v2\n  locus fn apply migrate -k users --where 'format == 1' --max-errors 100",
		Args:    cli.NameAndArgument,
	}
	f.Register(c)
	part.RegisterWithTable(c)
	j.Register(c)
	c.Flags().BoolVar(&byGroup, "by-group", false, "call the function once for each group, with the group's prefix as its key")
	c.Flags().IntVar(&maxErrors, "max-errors", 0, "approximate number of failing keys to skip before the job pauses")
	c.RunE = env.WithChosenDeadline(func(args []string) (cli.Action, error) {
		name, err0 := f.Name(args[0])
		argument, err1 := f.Argument(env, args[1:])
		span, err2 := part.SpanToChange(env)
		if !j.Where.Given || strings.TrimSpace(j.Where.expression) != "" { // an empty one is refused
			j.Where.expression = part.Where(j.Where.expression)
			j.Where.Given = j.Where.expression != ""
		}
		return func(ctx context.Context, db *client.DB) error {
			return WatchJob(ctx, env, db, &j, func(opts ...client.JobOption) (*client.Job, error) {
				where := span(db.Keyspace(env.Keyspace))
				opts = append(opts, client.MaxErrors(maxErrors))
				if byGroup {
					opts = append(opts, client.ByGroup())
				}
				if f.Raw {
					return client.NewFunc[[]byte, []byte](name, f.Options()...).Apply(ctx, where, argument, opts...)
				}
				return client.NewFunc[any, any](name, f.Options()...).Apply(ctx, where, argument, opts...)
			})
		}, cmp.Or(err0, err1, err2)
	})
	return c
}

// ExpireCommand returns "locus expire".
func ExpireCommand(env *cli.Env) *cobra.Command {
	var part cli.SpanFlags
	var j Flags
	var ttl time.Duration
	var force bool
	c := &cobra.Command{
		Use: "expire", Short: "Set a TTL on the records of a keyspace or a part of it, as a job",
		Long: "Make all existing records of --keyspace, or a part of it, expire after --ttl, replacing their current expiry time.\n" +
			"Records that are written later are not affected. The job continues if the command is interrupted.\n\n" +
			"Each record is rewritten. If triggers or window jobs would process it again, --force is required.",
		Example: "  locus expire -k sessions --prefix eu/ --ttl 24h\n  locus expire -k sessions --where 'value.user == null' --ttl 1h", Args: cli.ExactArgs(0),
	}
	part.Register(c)
	j.Register(c)
	c.Flags().DurationVar(&ttl, "ttl", 0, "time to live from now on: 30 (seconds), 5m, 7d")
	c.Flags().BoolVar(&force, "force", false, "proceed even if triggers run for the records again, and window jobs count them again")
	describe := func(ctx context.Context, db *client.DB, _ []string) (cli.Removal, error) {
		r, err := j.removal(ctx, env, db, "expire", &part)
		if err == nil && !force {
			err = refuseHandlingAgain(ctx, env, db, &part)
		}
		return r, err
	}
	c.RunE = env.Guard(c, describe, env.WithChosenDeadline, func([]string) (cli.Action, error) {
		span, err := part.SpanToChange(env)
		if err == nil && ttl <= 0 {
			err = errors.New("expire needs a --ttl above 0")
		}
		return func(ctx context.Context, db *client.DB) error {
			if !force {
				if err := refuseHandlingAgain(ctx, env, db, &part); err != nil {
					return err
				}
			}
			return WatchJob(ctx, env, db, &j, func(opts ...client.JobOption) (*client.Job, error) {
				return db.ExpireSpan(ctx, span(db.Keyspace(env.Keyspace)), ttl, opts...)
			})
		}, err
	})
	return c
}

// DeleteSpan is "locus delete" with --prefix or --where instead of keys.
func DeleteSpan(env *cli.Env, c *cobra.Command, part *cli.SpanFlags, j *Flags) cli.RunE {
	describe := func(ctx context.Context, db *client.DB, _ []string) (cli.Removal, error) {
		return j.removal(ctx, env, db, "delete", part)
	}
	return env.Guard(c, describe, env.WithChosenDeadline, func([]string) (cli.Action, error) {
		span, err := part.SpanToChange(env)
		return func(ctx context.Context, db *client.DB) error {
			return WatchJob(ctx, env, db, j, func(opts ...client.JobOption) (*client.Job, error) {
				return db.DeleteSpan(ctx, span(db.Keyspace(env.Keyspace)), opts...)
			})
		}, err
	})
}

// WatchJob begins a job and shows its progress until it has ended.
func WatchJob(ctx context.Context, env *cli.Env, db *client.DB, f *Flags, begin func(...client.JobOption) (*client.Job, error)) error {
	job, err := begin(f.options()...)
	if errors.As(err, new(*client.AmbiguousError)) {
		return cli.WithAdvice(err, fmt.Sprintf(`"locus job show %s" shows whether the job has started`, job.ID()))
	}
	if err != nil {
		return err
	}
	warnOfOverlaps(ctx, env, db, job.ID())
	if f.detach {
		if j, err := job.Status(ctx); err == nil && !j.Ended.IsZero() && j.State != client.JobSucceeded {
			return job.Wait(ctx) // the id is that of a job that was canceled or has failed
		}
		return env.PrintResult(map[string]string{"id": job.ID()}, "%s\n", job.ID())
	}
	if err = awaitJob(ctx, env, job); err == nil {
		return showJob(ctx, env, job)
	}
	if errors.As(err, new(*client.JobError)) {
		return err
	}
	advice := fmt.Sprintf(`the job is still running: see "locus job show %[1]s", or "locus job cancel %[1]s"`, job.ID())
	if errors.Is(ctx.Err(), context.Canceled) {
		env.Progress().Note(advice) // the error of an interrupted command is not printed
		return err
	}
	return cli.WithAdvice(&client.AmbiguousError{Cause: err}, advice) // a second command would begin a second job
}

// awaitJob shows the progress of a job, and why it makes none, until it has ended.
func awaitJob(ctx context.Context, env *cli.Env, job *client.Job) error {
	status, err := job.Status(ctx)
	if err != nil {
		return err
	}
	step := env.Progress().Step("job "+job.ID(), int64(status.Total), progress.Things)
	defer step.Done()
	step.Set(int64(status.Visited))
	watched, stop := context.WithCancel(ctx)
	var watcher sync.WaitGroup
	defer watcher.Wait()
	defer stop()
	watcher.Go(func() {
		for retry.Sleep(watched, time.Second) == nil {
			if now, err := job.Status(watched); err == nil {
				step.Report(int64(now.Visited), holdUp(now))
			}
		}
	})
	return job.Wait(ctx)
}

// holdUp says what keeps a job from going on; "": nothing does.
func holdUp(j client.JobStatus) string {
	switch {
	case j.State == client.JobPaused && j.Err == nil:
		return fmt.Sprintf(`is paused until "locus job resume %s"`, j.ID)
	case j.State == client.JobRunning && len(j.WaitsFor) > 0:
		return "waits: " + output.Printable([]byte(strings.Join(j.WaitsFor, "; ")))
	}
	return ""
}

// JobCommand returns "locus job".
func JobCommand(env *cli.Env) *cobra.Command {
	simple := func(use, short string, change func(*client.Job, context.Context) error) *cobra.Command {
		c := &cobra.Command{Use: use + " ID", Short: short, Example: "  locus job " + use + " users-v2", Args: cli.ExactArgs(1)}
		c.RunE = env.WithDeadline(func(args []string) (cli.Action, error) {
			return func(ctx context.Context, db *client.DB) error { return change(db.Job(args[0]), ctx) }, nil
		})
		return c
	}
	return cli.CommandGroup("job", "List, pause, resume and cancel background jobs (for the jobs of a queue, see queue)",
		"  locus job list\n  locus job resume users-v2 --version 3",
		jobList(env),
		simple("show", "Print a job's definition and progress", func(j *client.Job, ctx context.Context) error { return showJob(ctx, env, j) }),
		simple("pause", "Stop a job until it is resumed", func(j *client.Job, ctx context.Context) error { return j.Pause(ctx) }),
		jobResume(env),
		simple("cancel", "Cancel a job; its completed work is not undone", func(j *client.Job, ctx context.Context) error { return j.Cancel(ctx) }),
		jobDelete(env),
		jobRate(env))
}

func jobDelete(env *cli.Env) *cobra.Command {
	c := &cobra.Command{
		Use: "delete ID...", Short: "Remove jobs that have ended, and free their ids",
		Example: "  locus job delete users-v2", Args: cobra.MinimumNArgs(1),
	}
	c.RunE = env.WithDeadline(func(args []string) (cli.Action, error) {
		return func(ctx context.Context, db *client.DB) error {
			for _, id := range args {
				if err := db.Job(id).Delete(ctx); err != nil {
					return err
				}
			}
			return nil
		}, nil
	})
	return c
}

func jobResume(env *cli.Env) *cobra.Command {
	var version uint32
	var fromNow, existing bool
	c := &cobra.Command{
		Use: "resume ID", Short: "Resume a paused job from where it stopped",
		Long: "Resume a paused job from where it stopped.\n\n" +
			"A trigger, a window job or a sink whose unread changes have exceeded the nodes' budget needs --from-now or\n" +
			"--existing. A trigger or a window job applies these flags only in the ranges where changes were lost. A sink also needs\n" +
			"one of them after its keyspace was replaced. For a job that has lost no changes, they are an error.",
		Example: "  locus job resume users-v2\n  locus job resume users-v2 --version 3", Args: cli.ExactArgs(1),
	}
	c.Flags().Uint32Var(&version, "version", 0, "function version to use from now on; 0 keeps the current one")
	c.Flags().BoolVar(&fromNow, "from-now", false, "skip the changes that were lost")
	c.Flags().BoolVar(&existing, "existing", false, "process all existing records to make up for the changes that were lost")
	c.RunE = env.WithDeadline(func(args []string) (cli.Action, error) {
		opts := []client.FuncOption{client.Version(version)}
		switch {
		case fromNow && existing:
			return nil, errors.New("--from-now and --existing cannot be used together")
		case fromNow:
			opts = append(opts, client.FromNow())
		case existing:
			opts = append(opts, client.FromExisting())
		}
		return func(ctx context.Context, db *client.DB) error { return db.Job(args[0]).Resume(ctx, opts...) }, nil
	})
	return c
}

func jobRate(env *cli.Env) *cobra.Command {
	c := &cobra.Command{
		Use: "rate ID KEYS_PER_SECOND", Short: "Limit the speed of a job; 0 removes the limit",
		Example: "  locus job rate users-v2 5000", Args: cli.ExactArgs(2),
	}
	c.RunE = env.WithDeadline(func(args []string) (cli.Action, error) {
		rate, err := strconv.ParseUint(args[1], 10, 32)
		if err != nil {
			err = fmt.Errorf("%q is not a number of keys per second", args[1])
		}
		return func(ctx context.Context, db *client.DB) error { return db.Job(args[0]).SetRate(ctx, rate) }, err
	})
	return c
}
