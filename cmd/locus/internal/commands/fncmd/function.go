// Package fncmd implements "locus fn", which creates, builds, tests, registers, calls and inspects functions.
package fncmd

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/cmd/locus/internal/cli"
	"github.com/locuskv/locus/cmd/locus/internal/commands/jobcmd"
	"github.com/locuskv/locus/cmd/locus/internal/terminal/output"
	"github.com/locuskv/locus/cmd/locus/internal/terminal/progress"
)

// FunctionCommand returns "locus fn".
func FunctionCommand(env *cli.Env) *cobra.Command {
	return cli.CommandGroup("fn", "Create, test and call procedures, views and other functions",
		"  locus fn new --app --lang ts shop && cd shop && npm install\n  locus fn test\n  locus deploy\n  locus fn call shop:NAME ARG",
		functionNew(env), functionBuild(env), FunctionTest(env), functionDev(env), functionRegister(env),
		functionCall(env), functionSubscribe(env), functionRun(env), jobcmd.FunctionApply(env), functionLogs(env), functionStats(env),
		functionList(env), functionDescribe(env), functionActivate(env), functionRollback(env), functionRemove(env))
}

func functionCall(env *cli.Env) *cobra.Command {
	var (
		f    cli.FunctionFlags
		on   keysFlag
		home string
		dry  bool
		opt  bool
	)
	c := &cobra.Command{
		Use: "call NAME[@VERSION] [ARG]", Short: "Call a procedure, a view or another function",
		Long: "Call a function and print its result. A procedure or view of an app is called as APP:NAME, without further flags.\n\n" +
			"Any other function cannot access keys without --key, and any node runs it. With --key\n" +
			"it reads and writes that key's group, atomically and exactly once. The argument is JSON; without one it is null.\n" +
			"\"-\" takes it from standard input.\n\n" +
			"With --key more than once the call is a transaction: the function gets, puts and deletes exactly these keys, in whatever\n" +
			"ranges they are. Name the busiest key first.\n\n" +
			"A procedure outside an app needs --home instead. It runs on the leaseholder of that key, as a transaction over its keyspaces.\n" +
			"A view reads one snapshot of its keyspaces. It takes no --key, and --home is optional.",
		Example: "  locus fn call shop:hold '{\"id\":7}'\n  locus fn call square 5\n  locus fn call counter --key visits 1\n  locus fn call counter@3 --key visits 1\n" +
			"  locus fn call transfer --key accounts/ann --key accounts/bob --raw 5\n" +
			"  locus fn call checkout -k carts --home ann --raw",
		Args: cli.NameAndArgument,
	}
	f.Register(c)
	c.Flags().Var(&on, "key", "the key, in --keyspace, that the function is called on, or the prefix that names a group; repeat it for several keys")
	c.Flags().StringVar(&home, "home", "", "the home key of a procedure, in --keyspace")
	c.Flags().StringVar(&home, "partition", "", "instead of --home: the value of the partition in which a procedure is at home")
	c.MarkFlagsMutuallyExclusive("home", "partition")
	c.Flags().BoolVar(&dry, "dry-run", false, "print what the function would write, and write nothing")
	c.Flags().BoolVar(&opt, "optimistic", false, "run concurrently with other writes, and retry on a conflict; for long-running calls")
	c.RunE = env.WithDeadline(func(args []string) (cli.Action, error) {
		name, err0 := f.Name(args[0])
		argument, err1 := f.Argument(env, args[1:])
		list, err2 := on.parse(env)
		if len(on) > 1 && (dry || opt) {
			err2 = errors.New("--dry-run and --optimistic cannot be used with more than one --key")
		}
		homeKey, err3 := parseHome(env, c, home)
		if home != "" && (len(on) > 0 || opt) {
			err3 = errors.New("--home cannot be used with --key or --optimistic")
		}
		opts := []client.CallOption{printWarnings(env.Progress())}
		if dry {
			opts = append(opts, client.DryRun())
		}
		if opt {
			opts = append(opts, client.Optimistic())
		}
		return func(ctx context.Context, db *client.DB) error {
			var target client.Target = db
			ks := db.Keyspace(env.Keyspace)
			switch {
			case home != "":
				target = ks.Home(homeKey)
			case len(list) == 1:
				target = ks.Key(list[0])
			case len(list) > 1:
				target = ks.Keys(list...)
			}
			if target != db { // otherwise the client knows whether the call can have an effect
				switch f.Lookup(ctx, env, db, name).Kind {
				case "pure", "read-only", "view":
					opts = append(opts, client.ReadOnly())
				}
			}
			r, err := call(ctx, &f, name, target, argument, opts)
			if err != nil {
				return f.SuggestUse(ctx, env, db, name, withLog(env, err), func(kind string) string { return callHint(name, kind, home, on) })
			}
			if dry {
				return printDryRun(env, r, f.Raw)
			}
			return printResult(env, r.Value, f.Raw)
		}, cmp.Or(err0, err1, err2, err3)
	})
	return c
}

func printWarnings(to *progress.Reporter) client.OnWarning {
	return func(text string) { to.Note("warning: " + text) }
}

// parseHome parses the value of a command's flag --home, or of --partition in its place.
func parseHome(env *cli.Env, c *cobra.Command, home string) ([]byte, error) {
	if home == "" && c.Flags().Changed("home") {
		return nil, errors.New("--home is empty: it must name a key, which does not have to exist")
	}
	if !c.Flags().Changed("partition") {
		return env.Keys().Parse(home)
	}
	if home == "" {
		return nil, errors.New("--partition is empty")
	}
	scope, err := env.Scope(env.Keyspace, home)
	return scope.Prefix, err
}

// keysFlag is a flag that may be given several times, with a key each time. Commas are part of the key.
type keysFlag []string

func (f *keysFlag) Type() string   { return "string" }
func (f *keysFlag) String() string { return strings.Join(*f, " ") }

func (f *keysFlag) Set(key string) error {
	*f = append(*f, key)
	return nil
}

func (f *keysFlag) parse(env *cli.Env) (list [][]byte, err error) {
	for _, text := range *f {
		key, err := env.Keys().Parse(text)
		if err != nil {
			return nil, err
		}
		list = append(list, key)
	}
	return list, nil
}

// call calls a function whose argument and result types are known only at run time.
func call(ctx context.Context, f *cli.FunctionFlags, name string, t client.Target, arg []byte, opts []client.CallOption) (client.Result[[]byte], error) {
	if f.Raw {
		return client.NewFunc[[]byte, []byte](name, f.Options()...).Do(ctx, t, arg, opts...)
	}
	r, err := client.NewFunc[json.RawMessage, json.RawMessage](name, f.Options()...).Do(ctx, t, arg, opts...)
	return client.Result[[]byte]{Value: r.Value, Timestamp: r.Timestamp, Fuel: r.Fuel, Version: r.Version, Writes: r.Writes, Messages: r.Messages}, err
}

// writeJSON is one write of a call, in --output json.
type writeJSON struct {
	Keyspace string `json:"keyspace,omitempty"` // only for procedures
	Key      string `json:"key"`
	Delete   bool   `json:"delete,omitempty"`
	*output.Value
	TTL float64 `json:"ttl_seconds,omitempty"`
}

func toWriteJSON(keyspace, key string, value []byte, del bool, ttl time.Duration) writeJSON {
	out := writeJSON{Keyspace: keyspace, Key: key, Delete: del, TTL: ttl.Seconds()}
	if !del {
		out.Value = new(output.NewValue(value))
	}
	return out
}

// printDryRun prints the result of a call, followed by the writes and messages that it would make, one a line. Those of a
// procedure have their keyspace before the key.
func printDryRun(env *cli.Env, r client.Result[[]byte], raw bool) error {
	if env.JSON() {
		writes := make([]writeJSON, 0, len(r.Writes))
		for _, w := range r.Writes {
			writes = append(writes, toWriteJSON(w.Keyspace, env.Keys().Text(w.Key), w.Value, w.Delete, w.TTL))
		}
		var sent []sentJSON
		for _, m := range r.Messages {
			sent = append(sent, sentJSON{m.Keyspace, env.Keys().Text(m.Key), m.Function, output.Printable(m.Argument)})
		}
		var result any = json.RawMessage(r.Value)
		if raw {
			result = output.NewValue(r.Value)
		}
		return output.JSON(env.Out, struct {
			Result  any         `json:"result"`
			Version uint32      `json:"version"`
			Fuel    uint64      `json:"fuel"`
			Writes  []writeJSON `json:"writes"`
			Sent    []sentJSON  `json:"sent,omitempty"`
		}{result, r.Version, r.Fuel, writes, sent})
	}
	if err := printResult(env, r.Value, raw); err != nil {
		return err
	}
	for _, w := range r.Writes {
		key := env.Keys().Text(w.Key)
		if w.Keyspace != "" {
			key = w.Keyspace + "\t" + key
		}
		line := "put\t" + key + "\t" + output.Printable(w.Value)
		switch {
		case w.Delete:
			line = "delete\t" + key
		case w.TTL > 0:
			line += "\texpires in " + output.Duration(w.TTL)
		}
		if _, err := fmt.Fprintln(env.Out, line); err != nil {
			return err
		}
	}
	for _, m := range r.Messages {
		_, err := fmt.Fprintf(env.Out, "send\t%s\t%s\t%s\t%s\n", m.Keyspace, env.Keys().Text(m.Key), output.Printable([]byte(m.Function)), output.Printable(m.Argument))
		if err != nil {
			return err
		}
	}
	return nil
}

// printResult prints a result: JSON on a line of its own, raw bytes unchanged.
func printResult(env *cli.Env, result []byte, raw bool) error {
	if raw {
		_, err := env.Out.Write(result)
		return err
	}
	return env.Printf("%s\n", output.PlainJSON(result))
}
