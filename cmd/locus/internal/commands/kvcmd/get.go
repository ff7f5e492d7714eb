// Package kvcmd implements the commands that read and write keys: get, put, delete, scan and txn.
package kvcmd

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/cmd/locus/internal/cli"
	"github.com/locuskv/locus/cmd/locus/internal/terminal/output"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/text/recordtext"
)

// ItemJSON is a record in --output json.
type ItemJSON struct {
	Key       string `json:"key"`                  // as "scan" prints it
	KeyBase64 []byte `json:"key_base64,omitempty"` // if Key has escapes, or is hexadecimal or a tuple
	output.Value
	Timestamp string `json:"timestamp"`
	Expires   string `json:"expires,omitempty"`
}

func toItemJSON(env *cli.Env, i client.Item) ItemJSON {
	out := ItemJSON{Key: env.Keys().Text(i.Key), Value: output.NewValue(i.Value), Timestamp: i.Timestamp.String()}
	if out.Key != string(i.Key) {
		out.KeyBase64 = i.Key
	}
	if i.Expires != 0 {
		out.Expires = string(recordtext.AppendExpiry(nil, hlc.Timestamp(i.Expires)))
	}
	return out
}

// GetCommand returns "locus get".
func GetCommand(env *cli.Env) *cobra.Command {
	var (
		level consistencyFlag
		raw   bool
	)
	c := &cobra.Command{
		Use: "get KEY...", Short: "Print the values of keys",
		Long: "Print the value of a key, followed by a newline. With --raw, print only the value's bytes.\n\n" +
			"With several keys, the records are printed in the order of the arguments, as scan does: key, tab, value. They are read at one\n" +
			"timestamp. \"-\" stands for the keys on standard input, one per line, as scan writes them; up to 512 of them are read at one\n" +
			"timestamp. Keys that do not exist are reported on standard error, and the status is 3.",
		Example: "  locus get greeting\n" +
			"  locus get greeting --output json\n" +
			"  locus get greeting --consistency stale=2s\n" +
			"  locus get greeting --at -5m\n" +
			"  locus get logo --raw > logo.png\n" +
			"  locus get user/1 user/2 user/3\n" +
			"  cut -f1 wanted.tsv | locus get - -o csv",
		Args: atLeastOne,
	}
	level.register(c)
	c.Flags().BoolVar(&raw, "raw", false, "print the raw bytes of the values, without separators or a trailing newline")
	c.RunE = overKeys(env, func(args []string) (cli.Action, error) {
		if raw && env.Output != "text" {
			return nil, fmt.Errorf("--raw and --output %s cannot be combined", env.Output)
		}
		options, err := level.parse()
		one := len(args) == 1 && args[0] != cli.FromInput
		return func(ctx context.Context, db *client.DB) error {
			opts, err := options(ctx, db)
			if err != nil {
				return err
			}
			out := newRecords(env)
			out.raw, out.alone = raw, one
			return errors.Join(getAll(ctx, env, db.Keyspace(env.Keyspace), args, opts, out), out.flush())
		}, err
	})
	return cli.WithCSV(c)
}

// getAll prints the records of keys, and reports keys that do not exist.
func getAll(ctx context.Context, env *cli.Env, ks *client.Keyspace, args []string, opts []client.ReadOption, out *records) error {
	var missing error
	for list, err := range env.KeyLists(ctx, args) {
		if err != nil {
			return err
		}
		items, err := get(ctx, ks, list, opts)
		if err != nil {
			return err
		}
		for i, item := range items {
			if item.Value != nil {
				if err := out.write(item); err != nil {
					return err
				}
				continue
			}
			missing = cli.ErrKeyNotFound
			if !out.alone {
				fmt.Fprintf(env.Err, "%v: %s\n", cli.ErrKeyNotFound, env.Keys().Text(list[i]))
				missing = cli.Printed(cli.ErrKeyNotFound)
			}
		}
		if err := out.flush(); err != nil { // a program that sends one key at a time waits for the answer
			return err
		}
	}
	return missing
}

// get reads some keys. A single key is read without the extra round trip that finds one timestamp for several.
func get(ctx context.Context, ks *client.Keyspace, list [][]byte, opts []client.ReadOption) ([]client.Item, error) {
	if len(list) > 1 {
		return ks.GetMany(ctx, list, opts...)
	}
	item, err := ks.Get(ctx, list[0], opts...)
	if errors.Is(err, client.ErrNotFound) {
		return []client.Item{{Key: list[0]}}, nil
	}
	return []client.Item{item}, err
}

// keyArgument parses a key on the command line. An empty key is refused, because it is usually an unset variable of a
// script.
func keyArgument(notation output.Keys, arg string) ([]byte, error) {
	if arg == "" {
		return nil, errors.New("the key is empty")
	}
	return notation.Parse(arg)
}

// overKeys runs a command that takes keys: without a deadline if they come from standard input, else with one.
func overKeys(env *cli.Env, f cli.Prepare) cli.RunE {
	p := cli.Prepare(func(args []string) (cli.Action, error) {
		for _, arg := range args {
			if _, err := keyArgument(env.Keys(), arg); arg != cli.FromInput && err != nil {
				return nil, err
			}
		}
		return f(args)
	})
	return func(cmd *cobra.Command, args []string) error {
		if slices.Contains(args, cli.FromInput) {
			return env.WithoutDeadline(p)(cmd, args)
		}
		return env.WithDeadline(p)(cmd, args)
	}
}

// atLeastOne requires at least one argument.
func atLeastOne(cmd *cobra.Command, args []string) error {
	if len(args) > 0 {
		return nil
	}
	return fmt.Errorf("%s takes at least 1 argument, not 0: locus %s", cmd.CommandPath(), cli.UseLine(cmd))
}
