package jobcmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/cmd/locus/internal/cli"
)

// standingGroup returns the command for a kind of job that never ends. Everything but its creation is done by "locus job".
func standingGroup(use, short string, create *cobra.Command) *cobra.Command {
	c := cli.CommandGroup(use, short, create.Example, create)
	c.Long = short + ".\n\nIt is a job whose id is its name: \"locus job list|show|pause|resume|cancel\" work on it."
	create.Long += "\n\nRepeating the command has no effect. To change the definition under the same name, run \"locus job cancel NAME\" first."
	return c
}

// createStanding creates a job that never ends, and prints it.
func createStanding(env *cli.Env, create func(context.Context, *client.DB) (*client.Job, error)) cli.Action {
	return func(ctx context.Context, db *client.DB) error {
		job, err := create(ctx, db)
		switch {
		case errors.As(err, new(*client.AmbiguousError)):
			return cli.WithAdvice(err, "repeat the command to continue; it never creates a duplicate")
		case errors.As(err, new(*client.JobExistsError)):
			return cli.WithAdvice(err, fmt.Sprintf(`see "locus job show %[1]s"; "locus job cancel %[1]s" frees the name of a trigger, schedule or window`, job.ID()))
		case err != nil:
			return err
		}
		warnOfOverlaps(ctx, env, db, job.ID())
		return showJob(ctx, env, job)
	}
}

// changeFlags say which changes a trigger or a window job handles.
type changeFlags struct {
	cli.SpanFlags
	where    whereFlag
	existing bool
}

func (f *changeFlags) register(c *cobra.Command) {
	f.RegisterWithTable(c)
	registerWhere(c, &f.where)
	c.Flags().BoolVar(&f.existing, "existing", false, "process the existing records first")
}

func (f *changeFlags) check() error {
	if f.where.Given && f.where.expression == "" {
		return errors.New("--where is empty: omit it to match all records")
	}
	return nil
}

// TriggerCommand returns "locus trigger".
func TriggerCommand(env *cli.Env) *cobra.Command {
	var on changeFlags
	var t client.Trigger
	var expiries expiriesFlag
	c := &cobra.Command{
		Use: "create NAME FUNCTION[@VERSION]", Short: "Call a function for each change of a keyspace or a part of it",
		Long: "Call a read-write function for each change of --keyspace, or a part of it, from now on: exactly once, and in order for each\n" +
			"key. Its argument is the change. It may write the group of the changed key, and send calls to other keys. A procedure\n" +
			"gets the key as its home, and may write all its keyspaces. A change on which the function fails three times becomes\n" +
			"a dead task (\"locus task list --dead\"). The trigger ignores its own writes unless it is --recursive, but sees those of the\n" +
			"messages that it sends. In a loop of triggers and messages, the 17th call fails.",
		Example: "  locus trigger create by-email index -k users --previous\n  locus trigger create stock reserve@2 -k orders --where 'status == \"new\"'",
		Args:    cli.ExactArgs(2),
	}
	on.register(c)
	expiries.register(c, "call the function when an expired record is removed; without this flag, an existing trigger keeps its setting")
	c.Flags().BoolVar(&t.Previous, "previous", false, "pass the previous value with each change")
	c.Flags().BoolVar(&t.Recursive, "recursive", false, "call the function for its own writes, too")
	c.Flags().BoolVar(&t.Optimistic, "optimistic", false, "run the function concurrently with the range's other commands; for long-running functions")
	c.RunE = env.WithDeadline(func(args []string) (cli.Action, error) {
		span, err0 := on.Span(env)
		name, version, err1 := cli.NameAndVersion(args[1])
		return createStanding(env, func(ctx context.Context, db *client.DB) (*client.Job, error) {
			t.On = span(db.Keyspace(env.Keyspace))
			t.Run = name
			t.Expiries, t.NoExpiries = expiries.given()
			t.Version = version
			t.Where = on.Where(on.where.expression)
			t.Existing = on.existing
			return db.CreateTrigger(ctx, args[0], t)
		}), cmp.Or(err0, err1, on.check())
	})
	return standingGroup("trigger", "Run a function on changes", c)
}

// ScheduleCommand returns "locus schedule".
func ScheduleCommand(env *cli.Env) *cobra.Command {
	var f cli.FunctionFlags
	var cron, key string
	c := &cobra.Command{
		Use: "create NAME FUNCTION[@VERSION] [ARG]", Short: "Call a function on a key at the times of a cron expression",
		Long: "Call a read-write function or a procedure on --key once at each time that matches --cron. After an outage it runs once\n" +
			"for all the times that it has missed. Times are UTC, unless the expression begins with a time zone.\n\n" +
			"An expression with six fields begins with the second. Only one of the two day fields has to match, unless one begins with *.\n" +
			"A time that daylight saving skips is due right after the gap, and one that occurs twice is due only once. So */5 * * * *\n" +
			"pauses for an hour each autumn in such a zone, while @every 5m does not.",
		Example: "  locus schedule create ticks counter 1 --key ticks --cron '@every 10s'\n" +
			"  locus schedule create nightly tidy -k users --key tidy --cron 'CRON_TZ=Europe/Berlin 30 2 * * *'",
		Args: func(c *cobra.Command, args []string) error {
			if len(args) == 3 {
				return nil
			}
			return cli.ExactArgs(2)(c, args)
		},
	}
	f.Register(c)
	c.Flags().StringVar(&cron, "cron", "", "minute, hour, day, month and weekday, in quotes: '0 3 * * mon-fri'; or @hourly, '@every 10s'")
	c.Flags().StringVar(&key, "key", "", "key that the function is called on")
	c.RunE = env.WithDeadline(func(args []string) (cli.Action, error) {
		if cron == "" || key == "" {
			return nil, errors.New("a schedule needs --cron and --key")
		}
		name, err0 := f.Name(args[1])
		argument, err1 := f.Argument(env, args[2:])
		target, err2 := env.Keys().Parse(key)
		return createStanding(env, func(ctx context.Context, db *client.DB) (*client.Job, error) {
			schedule := client.Schedule{Cron: cron, Run: name, Version: f.Version, Key: db.Keyspace(env.Keyspace).Key(target), Argument: argument}
			if f.Raw {
				schedule.Argument, schedule.Codec = []byte(argument), client.Raw
			}
			return db.CreateSchedule(ctx, args[0], schedule)
		}), cmp.Or(err0, err1, err2)
	})
	return standingGroup("schedule", "Run a function at set times", c)
}

// WindowCommand returns "locus window".
func WindowCommand(env *cli.Env) *cobra.Command {
	var on changeFlags
	var w client.Window
	var into string
	c := &cobra.Command{
		Use: "create NAME", Short: "Aggregate the puts of a keyspace over windows of time, into another keyspace",
		Long: "Group the puts of --keyspace, or a part of it, by --group and by time, and put the aggregates of each group and window into\n" +
			"--into, about a second after the window's end: as JSON, under a key like shop-7/2026-01-02T15:00:00Z. A put's time is that\n" +
			"of its commit, or the field --time. The command warns if another job writes to --into.\n\n" +
			"Values that print the same, such as \"7\" and 7, form one group, and a missing value is null. In a key, / becomes %2F and % becomes\n" +
			"%25. A value of the wrong type counts as missing, and \"locus job show\" lists its put as invalid. A put is skipped if its group\n" +
			"exceeds 1 KiB, or if its time is missing or more than a year ahead. It counts in at most 60 sliding windows. A window has no\n" +
			"result if it has no puts or is open when the job is canceled, and one with \"error\" if its state exceeds 256 KiB.\n\n" +
			"To backfill old data, choose a --lateness that covers it, and write in time order. Recreate such a job with --existing, or a\n" +
			"late put replaces an earlier job's result with one computed from that put alone.",
		Example: "  locus window create sales -k orders --into stats --size 1m --group shop --agg 'count(), sum(total)'\n" +
			"  locus window create delays -k flights --into hourly --size 1h --time date --lateness 36500d --agg 'mean(delay)' --existing",
		Args: cli.ExactArgs(1),
	}
	on.register(c)
	flags := c.Flags()
	flags.StringVar(&into, "into", "", "keyspace of the results")
	flags.StringArrayVar(&w.Query.GroupBy, "group", nil, "expressions to group by, as in \"locus query\"")
	flags.StringArrayVar(&w.Query.Aggregates, "agg", nil, "aggregates, as in \"locus query\"; without any, count()")
	flags.DurationVar(&w.Size, "size", 0, "length of a window: 30 (seconds), 5m, 1d")
	flags.DurationVar(&w.Slide, "slide", 0, "interval between the starts of overlapping windows; 0: same as --size")
	flags.StringVar(&w.Time, "time", "", "field with a put's time: 2026-01-02T15:04:05Z, or seconds or milliseconds since 1970")
	flags.DurationVar(&w.Lateness, "lateness", 0, "with --time: how long after the end of its window a late put is still counted; default: 1h")
	c.RunE = env.WithDeadline(func(args []string) (cli.Action, error) {
		span, err := on.Span(env)
		if into == "" || w.Size == 0 {
			err = errors.New("a window job needs --into and --size")
		}
		if flags.Changed("lateness") && w.Time != "" {
			w.Lateness = cmp.Or(w.Lateness, time.Millisecond) // the least; for the client 0 means the default
		}
		return createStanding(env, func(ctx context.Context, db *client.DB) (*client.Job, error) {
			w.On = span(db.Keyspace(env.Keyspace))
			w.Into = db.Keyspace(into)
			w.Query.Where = on.Where(on.where.expression)
			w.Existing = on.existing
			job, err := db.CreateWindow(ctx, args[0], w)
			if err == nil {
				explainWindow(ctx, env, db, w)
			}
			return job, err
		}), cmp.Or(err, on.check())
	})
	return standingGroup("window", "Aggregate puts over windows of time", c)
}

// windowExplainTime bounds each of the queries of explainWindow.
const windowExplainTime = time.Second

// explainWindow tries the expressions of a window job on the records that are there. A misspelt field would otherwise show only as
// results that are null. The groups are tried as a projection, which needs no memory for them.
func explainWindow(ctx context.Context, env *cli.Env, db *client.DB, w client.Window) {
	_ = env.ExplainQuery(ctx, db, client.Query{Where: w.Query.Where, Aggregates: w.Query.Aggregates}, w.On, windowExplainTime, nil)
	fields := w.Query.GroupBy
	if w.Time != "" {
		fields = append([]string{w.Time}, fields...)
	}
	if len(fields) > 0 {
		_ = env.ExplainQuery(ctx, db, client.Query{Select: fields}, w.On, windowExplainTime, nil)
	}
}
