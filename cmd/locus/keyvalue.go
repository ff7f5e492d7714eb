package main

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/cmd/locus/internal/output"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/recordtext"
)

// errKeyNotFound reports that a key does not exist.
var errKeyNotFound = errors.New("key not found")

// itemJSON is a record in --output json.
type itemJSON struct {
	Key       string `json:"key"`                  // as "scan" prints it
	KeyBase64 []byte `json:"key_base64,omitempty"` // if Key has escapes, or is hexadecimal
	output.Value
	Timestamp string `json:"timestamp"`
	Expires   string `json:"expires,omitempty"`
}

func (s *app) itemJSON(i client.Item) itemJSON {
	out := itemJSON{Key: s.keys().Text(i.Key), Value: output.NewValue(i.Value), Timestamp: i.Timestamp.String()}
	if out.Key != string(i.Key) {
		out.KeyBase64 = i.Key
	}
	if i.Expires != 0 {
		out.Expires = string(recordtext.AppendExpiry(nil, hlc.Timestamp(i.Expires)))
	}
	return out
}

func (s *app) getCommand() *cobra.Command {
	var (
		level consistencyFlag
		raw   bool
	)
	c := &cobra.Command{
		Use: "get KEY...", Short: "Print the values of keys",
		Long: "Print the value of a key, alone, and a line feed; with --raw the value's bytes and nothing else.\n\n" +
			"Of several keys the records are printed in the order of the arguments, as scan does: key, tab, value. They are read at one\n" +
			"timestamp. \"-\" stands for the keys on standard input, one a line, as scan writes them; up to 512 of them are read at one\n" +
			"timestamp. Keys that do not exist are reported on standard error, and the status is 3.",
		Example: "  locus get greeting\n" +
			"  locus get greeting --output json\n" +
			"  locus get greeting --consistency stale=2s\n" +
			"  locus get logo --raw > logo.png\n" +
			"  locus get user/1 user/2 user/3\n" +
			"  cut -f1 wanted.tsv | locus get - -o csv",
		Args: atLeastOne,
	}
	level.register(c)
	c.Flags().BoolVar(&raw, "raw", false, "print the values' bytes as they are, and nothing between or behind them")
	c.RunE = s.overKeys(func(args []string) (action, error) {
		if raw && s.output != "text" {
			return nil, fmt.Errorf("--raw and --output %s don't go together", s.output)
		}
		options, err := level.parse()
		one := len(args) == 1 && args[0] != fromInput
		return func(ctx context.Context, db *client.DB) error {
			opts, err := options(ctx, db)
			if err != nil {
				return err
			}
			out := s.records()
			out.raw, out.alone = raw, one
			return errors.Join(s.getAll(ctx, db.Keyspace(s.keyspace), args, opts, out), out.flush())
		}, err
	})
	return withCSV(c)
}

// getAll prints the records of keys, and reports keys that do not exist.
func (s *app) getAll(ctx context.Context, ks *client.Keyspace, args []string, opts []client.ReadOption, out *records) error {
	var missing error
	for list, err := range s.keyLists(ctx, args) {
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
			missing = errKeyNotFound
			if !out.alone {
				fmt.Fprintf(s.err, "%v: %s\n", errKeyNotFound, s.keys().Text(list[i]))
				missing = &printedError{errKeyNotFound}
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
func (s *app) keyArgument(arg string) ([]byte, error) {
	if arg == "" {
		return nil, errors.New("the key is empty")
	}
	return s.keys().Parse(arg)
}

// overKeys runs a command that takes keys: without a deadline if they come from standard input, else with one.
func (s *app) overKeys(f prepare) runE {
	p := prepare(func(args []string) (action, error) {
		for _, arg := range args {
			if _, err := s.keyArgument(arg); arg != fromInput && err != nil {
				return nil, err
			}
		}
		return f(args)
	})
	return func(cmd *cobra.Command, args []string) error {
		if slices.Contains(args, fromInput) {
			return s.withoutDeadline(p)(cmd, args)
		}
		return s.withDeadline(p)(cmd, args)
	}
}

// atLeastOne requires at least one argument.
func atLeastOne(cmd *cobra.Command, args []string) error {
	if len(args) > 0 {
		return nil
	}
	return fmt.Errorf("%s takes at least 1 argument, not 0: locus %s", cmd.CommandPath(), useLine(cmd))
}

// spanFlags holds the flags that select a part of a keyspace.
type spanFlags struct{ prefix, start, end string }

func (f *spanFlags) register(c *cobra.Command) {
	c.Flags().StringVar(&f.prefix, "prefix", "", "only keys that begin with this")
	c.Flags().StringVar(&f.start, "start", "", "only keys from this one on")
	c.Flags().StringVar(&f.end, "end", "", "only keys before this one")
}

// span returns the selected part of a keyspace. Without any flag that is all of it.
func (f *spanFlags) span(s *app) (func(*client.Keyspace) client.Span, error) {
	prefix, bounds, err := f.parse(s)
	return func(ks *client.Keyspace) client.Span {
		if prefix != nil {
			return ks.Prefix(prefix)
		}
		return ks.Span(bounds.Start, bounds.End)
	}, err
}

// spanToChange is span for jobs that change or delete records. A typographic quote sorts behind all of ASCII, so --end “b” would
// select almost every key.
func (f *spanFlags) spanToChange(s *app) (func(*client.Keyspace) client.Span, error) {
	span, err := f.span(s)
	cure := func(text string) string {
		key, _ := s.keys().Parse(text) // an error is in err
		return fmt.Sprintf("add --hex and write all bounds in hexadecimal, this one as %x", key)
	}
	return span, cmp.Or(err, checkPasted([]string{f.prefix, f.start, f.end}, cure))
}

// parse returns the prefix, if there is one, and the bounds of the selected keys.
func (f *spanFlags) parse(s *app) (prefix []byte, bounds keys.Span, err error) {
	parse := func(text string) ([]byte, error) {
		if text == "" {
			return nil, nil
		}
		return s.keys().Parse(text)
	}
	if f.prefix != "" && (f.start != "" || f.end != "") {
		return nil, bounds, errors.New("--prefix goes with neither --start nor --end")
	}
	prefix, err1 := parse(f.prefix)
	start, err2 := parse(f.start)
	end, err3 := parse(f.end)
	err = cmp.Or(err1, err2, err3)
	if err == nil && end != nil && bytes.Compare(start, end) >= 0 {
		err = fmt.Errorf("--start %s is not before --end %s", f.start, f.end)
	}
	if prefix != nil {
		return prefix, keys.PrefixSpan(prefix), err
	}
	return nil, keys.Span{Start: start, End: end}, err
}
