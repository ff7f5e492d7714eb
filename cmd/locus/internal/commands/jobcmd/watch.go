package jobcmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/cmd/locus/internal/cli"
	"github.com/locuskv/locus/cmd/locus/internal/commands/jobcmd/follower"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/text/duration"
	"github.com/locuskv/locus/internal/text/moment"
	"github.com/locuskv/locus/sink"
)

// expiriesFlag is --expiries. Unless it is given, a saved position or an existing trigger keeps its own setting.
type expiriesFlag struct {
	command *cobra.Command
	on      bool
}

func (f *expiriesFlag) register(c *cobra.Command, usage string) {
	f.command = c
	c.Flags().BoolVar(&f.on, "expiries", true, usage)
}

// given reports which value the command line has set, if any.
func (f *expiriesFlag) given() (on, off bool) {
	set := f.command.Flags().Changed("expiries")
	return set && f.on, set && !f.on
}

// feedFlags are the flags that "locus watch" and sinks share.
type feedFlags struct {
	part               cli.SpanFlags
	where              whereFlag
	existing, previous bool
	expiries           expiriesFlag
	resolved           time.Duration
}

func (f *feedFlags) register(c *cobra.Command) {
	f.part.RegisterWithTable(c)
	c.Flags().Var(&f.where, "where", "only records for which this is true, as in \"locus query\"; a record that stops matching is reported as a delete")
	c.PreRunE = f.where.registerParams(c)
	c.Flags().BoolVar(&f.existing, "existing", false, "at the first start, begin with a put for each existing record")
	c.Flags().BoolVar(&f.previous, "previous", false, "include the previous value with each change")
	f.expiries.register(c, "report expired records, as deletes that have the field \"expires\"; without this flag, a saved position keeps its setting")
	c.Flags().DurationVar(&f.resolved, "resolved", 0, "interval between resolved lines, which confirm that all changes up to their timestamp were delivered")
}

func (f *feedFlags) validate() error {
	switch {
	case f.where.Given && f.where.expression == "":
		return errors.New("--where is empty")
	case f.resolved != 0 && f.resolved < 100*time.Millisecond:
		return fmt.Errorf("--resolved %s is less than 100ms", f.resolved)
	}
	return nil
}

// watchFlags are the flags of "locus watch".
type watchFlags struct {
	feedFlags
	from, position string
	hold           time.Duration
	limit          int
}

// WatchCommand returns "locus watch".
func WatchCommand(env *cli.Env) *cobra.Command {
	var f watchFlags
	c := &cobra.Command{
		Use: "watch [KEY]", Short: "Print changes as they happen",
		Long: "Print the changes of a key, of a part of the keyspace or of all of it, one JSON object per line: kind (put, delete or\n" +
			"resolved), key, value, previous, timestamp and expires. Keys and values are written as by \"scan -o json\". Timestamps\n" +
			"compare as strings. The changes of a key come in order, and each comes once.\n\n" +
			"A line on standard error says when the watch has begun: every later write is printed. It runs until Ctrl-C or --limit;\n" +
			"--timeout applies only to its startup. With --position the next run resumes after the last line, if it starts within\n" +
			"the retention window (10 minutes by default) or within --hold. With both flags, FILE.hold names the hold, so\n" +
			"that the next run takes it over.\n\n" +
			"Give each watch its own position file. After kill -9 or a closed pipe, the next run may repeat the last lines. Lines\n" +
			"that were written to a pipe count as delivered, even if no program has read them.",
		Example: "  locus watch -k users --prefix eu/\n  locus watch config/mode --existing\n  locus watch -k users --from '5m ago' --previous\n" +
			"  locus watch -k orders --where 'total > 100' --position orders.position --hold 1h >> large.jsonl",
		Args: func(cmd *cobra.Command, args []string) error {
			if len(args) > 1 {
				return fmt.Errorf("locus watch takes at most 1 argument, not %d: locus %s", len(args), cli.UseLine(cmd))
			}
			return nil
		},
	}
	f.register(c)
	c.Flags().StringVar(&f.from, "from", "", "at the first start, begin after this timestamp, at a time (2026-01-02T15:04:05Z), or '5m ago'")
	c.Flags().StringVar(&f.position, "position", "", "save the position in this file, and resume from it")
	c.Flags().DurationVar(&f.hold, "hold", 0, "keep the position usable for this long, at most 1h")
	c.Flags().IntVar(&f.limit, "limit", 0, "exit after this many changes; 0: no limit")
	c.RunE = env.WithoutDeadline(func(args []string) (cli.Action, error) {
		for _, name := range []string{"from", "position"} { // as from a variable that is not set
			if flag := c.Flag(name); flag.Changed && flag.Value.String() == "" {
				return nil, fmt.Errorf("--%s is empty", name)
			}
		}
		span, err1 := f.span(env, args)
		o, err2 := f.options(env)
		return func(ctx context.Context, db *client.DB) error {
			ks := db.Keyspace(env.Keyspace)
			o.Format.TupleKeys = env.Tuple || env.RecordKeys().Show(true)
			advice := "clear the receiver's copy, and watch again with --existing"
			if f.position != "" {
				advice = "remove " + f.position + ", " + advice
			}
			return explainReplaced(ctx, db, follower.Run(ctx, ks, span(ks), env.Out, o), advice)
		}, cmp.Or(err1, err2)
	})
	return c
}

// explainReplaced rewords the error of a watch or sink whose keyspace is gone, if another keyspace has taken its name.
func explainReplaced(ctx context.Context, db *client.DB, err error, advice string) error {
	if gone, ok := errors.AsType[*client.KeyspaceNotFoundError](err); ok {
		if names, _ := cli.KeyspaceNames(ctx, db); slices.Contains(names, gone.Name) {
			return fmt.Errorf("keyspace %q was replaced: %s", gone.Name, advice)
		}
	}
	return err
}

func (f *watchFlags) span(env *cli.Env, args []string) (func(*client.Keyspace) client.Span, error) {
	switch {
	case len(args) == 0:
		return f.part.Span(env)
	case f.part != cli.SpanFlags{}:
		return nil, errors.New("a key cannot be combined with --prefix, --start or --end, nor with --table or --partition")
	case args[0] == "":
		return nil, errors.New("the key is empty")
	}
	key, err := env.Keys().Parse(args[0])
	return func(ks *client.Keyspace) client.Span { return ks.Span(key, append(key, 0)) }, err
}

func (f *watchFlags) options(env *cli.Env) (o follower.Options, err error) {
	switch err = f.validate(); {
	case err != nil:
		return o, err
	case f.limit < 0:
		return o, fmt.Errorf("--limit %d is negative", f.limit)
	case f.hold < 0 || f.hold > time.Hour:
		return o, fmt.Errorf("--hold %s is not between 0 and 1h", f.hold)
	}
	o = follower.Options{Hold: f.hold, Resolved: f.resolved, Limit: f.limit, Format: sink.Format{HexKeys: env.Hex}}
	o.NotHeld = func(err error) {
		fmt.Fprintf(env.Err, "warning: --hold has failed, and is tried again each minute: %s\n", strings.TrimPrefix(err.Error(), "locus: "))
	}
	if where := f.part.Where(f.where.expression); where != "" {
		warn := func(text string) { fmt.Fprintln(env.Err, "warning:", text) }
		o.Watch = append(o.Watch, client.Where(where), client.OnWarning(warn))
	}
	if f.existing {
		o.Watch = append(o.Watch, client.Existing())
	}
	if f.previous {
		o.Watch = append(o.Watch, client.Previous())
	}
	if on, off := f.expiries.given(); on {
		o.Watch = append(o.Watch, client.Expiries())
	} else if off {
		o.Watch = append(o.Watch, client.NoExpiries())
	}
	if f.from != "" {
		from, err := parseFrom(f.from, time.Now())
		if err != nil {
			return o, err
		}
		o.Watch = append(o.Watch, client.From(from))
	}
	if f.position != "" {
		o.File, err = follower.Open(f.position)
	}
	begun := "watching keyspace " + env.Keyspace
	if o.File.Exists() {
		begun += " from the position in " + f.position
		if f.existing || f.from != "" {
			begun += "; --existing and --from apply only to the first start"
		}
	}
	o.Begun = func() { fmt.Fprintln(env.Err, begun) }
	return o, err
}

// parseFrom returns the timestamp above which changes are printed. A time includes its own millisecond.
func parseFrom(text string, now time.Time) (client.Timestamp, error) {
	if ts, ok := hlc.Parse(text); ok {
		return client.Timestamp(ts), nil
	}
	at, err := time.Parse(time.RFC3339Nano, text) // unlike a moment, it may be any year, and an age may be 0
	if t, other := moment.Parse(text); other == nil && t.Ago > 0 {
		at, err = now.Add(-t.Ago), nil
	} else if other == nil {
		at, err = t.At.Time(), nil
	}
	if length, ok := strings.CutSuffix(text, " ago"); ok {
		var d time.Duration
		d, err = duration.Parse(length)
		at = now.Add(-d)
	}
	switch {
	case err != nil:
		return 0, fmt.Errorf("--from %q is not a timestamp (1767225600000.00001), a time (2026-01-02T15:04:05Z) or an age (-5m or '5m ago')", text)
	case at.After(now):
		return 0, fmt.Errorf("--from %q is in the future", text)
	}
	return client.Timestamp(max(hlc.FromTime(at), 2) - 1), nil
}
