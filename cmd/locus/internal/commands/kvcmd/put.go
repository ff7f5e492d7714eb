package kvcmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/cmd/locus/internal/cli"
	"github.com/locuskv/locus/cmd/locus/internal/commands/jobcmd"
	"github.com/locuskv/locus/cmd/locus/internal/terminal/output"
	"github.com/locuskv/locus/internal/base/lists"
	"github.com/locuskv/locus/internal/hlc"
)

// WrittenJSON is the answer to a write, in --output json.
type WrittenJSON struct {
	Key       string `json:"key"`
	Timestamp string `json:"timestamp"`
}

func printWritten(env *cli.Env, key []byte, ts client.Timestamp) error {
	if !env.JSON() {
		return nil
	}
	return output.JSONLine(env.Out, WrittenJSON{env.Keys().Text(key), ts.String()})
}

// conditionFlags holds the flags that make a write conditional on the current state of its key.
type conditionFlags struct {
	absent, exists   bool
	value, timestamp string
}

// register adds the flags. A deletion gets no --if-absent, which would be useless there.
func (f *conditionFlags) register(c *cobra.Command, deletes bool) {
	if !deletes {
		c.Flags().BoolVar(&f.absent, "if-absent", false, "only if the key does not exist")
	}
	c.Flags().BoolVar(&f.exists, "if-exists", false, "only if the key exists")
	c.Flags().StringVar(&f.value, "if-value", "", "only if the key has this value")
	c.Flags().StringVar(&f.timestamp, "if-timestamp", "", "only if the key was last written at this timestamp, as \"get -o json\" prints it")
}

// options returns the write option for the condition, if there is one. --if-exists has none: see ifExists.
func (f *conditionFlags) options(c *cobra.Command) (opts []client.WriteOption, err error) {
	n := lists.Count([]string{"if-absent", "if-exists", "if-value", "if-timestamp"}, c.Flags().Changed)
	if n > 1 {
		return nil, errors.New("--if-absent, --if-exists, --if-value and --if-timestamp cannot be combined")
	}
	switch {
	case f.absent:
		opts = append(opts, client.IfAbsent())
	case c.Flags().Changed("if-value"):
		opts = append(opts, client.IfValue([]byte(f.value)))
	case c.Flags().Changed("if-timestamp"):
		ts, ok := hlc.Parse(f.timestamp)
		if !ok {
			return nil, fmt.Errorf("--if-timestamp %q is not a timestamp as \"get --output json\" prints it, such as 1767225600000.00001", f.timestamp)
		}
		opts = append(opts, client.IfTimestamp(client.Timestamp(ts)))
	}
	return opts, nil
}

// putFlags holds the flags of put, on the command line and in a transaction.
type putFlags struct {
	ttl  time.Duration
	file string
	raw  bool
	cond conditionFlags
}

func (f *putFlags) register(c *cobra.Command) {
	c.Flags().DurationVar(&f.ttl, "ttl", 0, "time to live of the key; 0 means no expiry")
	c.Flags().StringVar(&f.file, "file", "", "take the value from this file")
	c.Flags().BoolVar(&f.raw, "raw", false, "with \"put -\": read text literally, without escapes such as \\x09")
	f.cond.register(c, false)
}

// options returns the write options for the time to live and the condition.
func (f *putFlags) options(c *cobra.Command) (opts []client.WriteOption, conditional bool, err error) {
	opts, err = f.cond.options(c)
	conditional = len(opts) > 0 || f.cond.exists
	switch {
	case f.ttl < 0 || f.ttl > 0 && f.ttl < time.Millisecond:
		err = cmp.Or(err, fmt.Errorf("--ttl %s is less than a millisecond", f.ttl))
	case f.ttl > 0:
		opts = append(opts, client.TTL(f.ttl))
	}
	return opts, conditional, err
}

// PutCommand returns "locus put".
func PutCommand(env *cli.Env) *cobra.Command {
	var f putFlags
	c := &cobra.Command{
		Use: "put KEY VALUE", Short: "Write a key",
		Long: "Write a key. The value is an argument, the bytes of a file (--file), or with \"-\" those of standard input.\n" +
			"A condition that fails writes nothing, and ends the command with status 4.\n\n" +
			"\"put -\" alone writes the records on standard input, one per line, as scan and get write them: key, tab, value. They are written\n" +
			"many at a time and not atomically: after a failure some of them exist, and writing them again writes the rest.",
		Example: "  locus put greeting hello\n  locus put session/42 active --ttl 30m\n  locus put --hex 00ff value\n" +
			"  locus put logo --file logo.png\n  date | locus put now -\n  locus put lock/a $HOSTNAME --if-absent --ttl 30s\n" +
			"  locus scan --prefix user/ | locus put - -k copy\n" +
			`  jq -r '.[] | "\(.id)\t\(tojson)"' users.json | locus put - --raw`,
		Args: func(cmd *cobra.Command, args []string) error {
			if f.file != "" && len(args) != 1 {
				return fmt.Errorf("%s takes the value from --file, and 1 argument, not %d: locus put KEY --file FILE", cmd.CommandPath(), len(args))
			}
			if f.file != "" || isRecords(args) {
				return nil
			}
			return cli.ExactArgs(2)(cmd, args)
		},
	}
	f.register(c)
	records := env.WithoutDeadline(func([]string) (cli.Action, error) {
		opts, conditional, err := f.options(c)
		if conditional {
			err = cmp.Or(err, errors.New("\"put -\" takes no conditions: they apply to a single key"))
		}
		parse := parseText(env)
		if f.raw {
			parse = env.Keys().ParseRaw
		}
		return func(ctx context.Context, db *client.DB) error {
			return putRecords(ctx, env, db.Keyspace(env.Keyspace), parse, opts)
		}, err
	})
	one := env.WithDeadline(func(args []string) (cli.Action, error) {
		if f.raw {
			return nil, errors.New("--raw requires \"put -\": a single value is always taken literally")
		}
		key, err1 := keyArgument(env.Keys(), args[0])
		opts, _, err2 := f.options(c)
		if err := cmp.Or(err1, err2); err != nil {
			return nil, err // report this before standard input is read
		}
		value := []byte(nil)
		switch {
		case f.file != "":
			value, err1 = env.ReadValue(f.file)
		case args[1] == cli.FromInput:
			value, err1 = env.ReadValue(cli.FromInput)
		default:
			value = []byte(args[1])
		}
		return func(ctx context.Context, db *client.DB) error {
			ks := db.Keyspace(env.Keyspace)
			put := func(opts ...client.WriteOption) (client.Timestamp, error) { return ks.Put(ctx, key, value, opts...) }
			if f.cond.exists {
				put = ifExists(ctx, ks, key, put)
			}
			ts, err := put(opts...)
			if err != nil {
				return err
			}
			return printWritten(env, key, ts)
		}, err1
	})
	c.RunE = func(cmd *cobra.Command, args []string) error {
		if f.file == "" && isRecords(args) {
			return records(cmd, args)
		}
		return one(cmd, args)
	}
	return c
}

// write is a conditional write of one key.
type write func(opts ...client.WriteOption) (client.Timestamp, error)

// ifExists wraps a write so that it happens only if the key exists. It reads the key, writes on the condition that the
// key has not changed since, and tries again if it has.
func ifExists(ctx context.Context, ks *client.Keyspace, key []byte, w write) write {
	return func(opts ...client.WriteOption) (client.Timestamp, error) {
		for {
			item, err := ks.Get(ctx, key)
			if errors.Is(err, client.ErrNotFound) {
				return 0, &client.ConditionError{Key: key}
			}
			if err != nil {
				return 0, err
			}
			ts, err := w(append(slices.Clone(opts), client.IfTimestamp(item.Timestamp))...)
			if changed := (*client.ConditionError)(nil); !errors.As(err, &changed) {
				return ts, err
			}
		}
	}
}

// DeleteCommand returns "locus delete".
func DeleteCommand(env *cli.Env) *cobra.Command {
	var cond conditionFlags
	var part cli.SpanFlags
	var job jobcmd.Flags
	asJob := func() bool { return part != (cli.SpanFlags{}) || job.Where.Given }
	c := &cobra.Command{
		Use: "delete KEY...", Short: "Delete keys; a missing key is not an error", Annotations: map[string]string{cli.DeletesKeys: ""},
		Long: "Delete keys; a missing key is not an error. \"-\" stands for the keys on standard input, one per line, as scan writes them.\n" +
			"Each key is deleted separately: after a failure some are gone, and deleting again deletes the rest.\n\n" +
			"With --prefix, or --start and --end, and no key, all records currently in that span are deleted by a job,\n" +
			"which continues if the command is interrupted. Records that are written later are kept. --where selects among\n" +
			"the records of the span, or of the whole keyspace.",
		Example: "  locus delete greeting\n  locus delete -k users --prefix tmp/\n  locus delete -k users --where 'status == \"old\"'\n  locus delete a b c\n  locus delete job/7 --if-exists && echo it is mine\n  locus scan --prefix session/ --keys-only | locus delete -",
		Args: func(cmd *cobra.Command, args []string) error {
			if asJob() && len(args) > 0 {
				return errors.New("delete takes either keys, or --prefix, --start, --end and --where")
			}
			if asJob() {
				return nil
			}
			return atLeastOne(cmd, args)
		},
	}
	cond.register(c, true)
	part.Register(c)
	job.Register(c)
	span := jobcmd.DeleteSpan(env, c, &part, &job)
	list := overKeys(env, func(args []string) (cli.Action, error) {
		opts, err := cond.options(c)
		if err == nil && cli.IsDryRun(c) && (len(opts) > 0 || cond.exists) {
			err = errors.New("--dry-run cannot be combined with a condition")
		}
		return func(ctx context.Context, db *client.DB) error {
			if cli.IsDryRun(c) {
				return previewKeys(ctx, env, db.Keyspace(env.Keyspace), args)
			}
			for list, err := range env.KeyLists(ctx, args) {
				if err != nil {
					return err
				}
				if err := deleteKeys(ctx, env, db.Keyspace(env.Keyspace), list, cond.exists, opts); err != nil {
					return err
				}
			}
			return nil
		}, err
	})
	c.RunE = func(cmd *cobra.Command, args []string) error {
		switch {
		case !asJob() && job != (jobcmd.Flags{}):
			return cli.Usage(errors.New("--job, --rate and --detach require --prefix, --start, --end or --where"))
		case !asJob():
			return list(cmd, args)
		}
		if opts, err := cond.options(c); err != nil || len(opts) > 0 || cond.exists {
			return cli.Usage(cmp.Or(err, errors.New("conditions require keys and cannot be combined with --prefix, --start, --end or --where")))
		}
		return span(cmd, args)
	}
	return c
}

// previewKeys prints how many of the keys exist. A repeated key counts once.
func previewKeys(ctx context.Context, env *cli.Env, ks *client.Keyspace, args []string) error {
	if info, err := ks.Info(ctx); err == nil && info.Protected { // the reads below report any error
		return fmt.Errorf("the delete would be refused, because keyspace %q is protected; use \"locus table delete\"", ks.Name())
	}
	found := map[string]bool{}
	for list, err := range env.KeyLists(ctx, args) {
		if err != nil {
			return err
		}
		items, err := ks.GetMany(ctx, list)
		if err != nil {
			return err
		}
		for i, item := range items {
			if item.Value != nil {
				found[string(list[i])] = true
			}
		}
	}
	return env.Would(fmt.Sprintf("delete %s in keyspace %q", output.Quantity(len(found), "record"), ks.Name()))
}

// deleteKeys deletes some keys concurrently, and reports on them in their order. If existing is set, a key that does not
// exist is a failed condition.
func deleteKeys(ctx context.Context, env *cli.Env, ks *client.Keyspace, list [][]byte, existing bool, opts []client.WriteOption) error {
	at, errs := make([]client.Timestamp, len(list)), make([]error, len(list))
	var all sync.WaitGroup
	for i, key := range list {
		del := func(opts ...client.WriteOption) (client.Timestamp, error) { return ks.Delete(ctx, key, opts...) }
		if existing {
			del = ifExists(ctx, ks, key, del)
		}
		all.Go(func() { at[i], errs[i] = del(opts...) })
	}
	all.Wait()
	for i, err := range errs {
		if err != nil && len(list) > 1 {
			return fmt.Errorf("key %s: %w", env.Keys().Text(list[i]), err)
		}
		if err != nil {
			return err
		}
		if err := printWritten(env, list[i], at[i]); err != nil {
			return err
		}
	}
	return nil
}
