package kvcmd

import (
	"bufio"
	"cmp"
	"context"
	"fmt"
	"iter"
	"os"

	"github.com/spf13/cobra"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/cmd/locus/internal/cli"
	"github.com/locuskv/locus/cmd/locus/internal/terminal/output"
)

// ScanCommand returns "locus scan".
func ScanCommand(env *cli.Env) *cobra.Command {
	var (
		part     cli.SpanFlags
		level    consistencyFlag
		reverse  bool
		keysOnly bool
		limit    int
		after    string
	)
	c := &cobra.Command{
		Use: "scan", Short: "Print keys and values in key order",
		Long: "Print keys and values in key order, one record per line: key, tab, value. All of them are read at one timestamp,\n" +
			"unless --consistency stale or eventual lets each part be read at a different time. With --output json: one JSON object per line.\n\n" +
			"Text is printed as stored, except for bytes that would break the line: control characters and invalid UTF-8 are written as\n" +
			"\\x and two digits, a tab as \\x09. \"get -\" and \"delete -\" read keys in that form. A scan at one timestamp can take up to an hour.",
		Example: "  locus scan --prefix session/\n  locus scan --start a --end b --limit 10\n  locus scan --reverse --limit 1\n" +
			"  locus scan --prefix user/ --after user/100 --limit 100\n" +
			"  locus scan --prefix user/ --at -5m\n" +
			"  locus scan --prefix session/ --keys-only | locus delete -",
		Args: cli.ExactArgs(0),
	}
	part.RegisterWithTable(c)
	level.register(c)
	c.Flags().BoolVar(&reverse, "reverse", false, "from the last key to the first")
	c.Flags().BoolVar(&keysOnly, "keys-only", false, "print only the keys")
	c.Flags().IntVar(&limit, "limit", 0, "maximum number of records; 0 means no limit")
	c.Flags().StringVar(&after, "after", "", "resume after this key, the last one of a previous scan; also works with --reverse")
	c.RunE = env.WithoutDeadline(func([]string) (cli.Action, error) {
		if limit < 0 {
			return nil, fmt.Errorf("--limit %d is negative", limit)
		}
		span, err1 := part.Span(env)
		last, err3 := env.Keys().Parse(after)
		options, err2 := level.parse()
		return func(ctx context.Context, db *client.DB) error {
			opts, err := options(ctx, db)
			if err != nil {
				return err
			}
			if reverse {
				opts = append(opts, client.Reverse())
			}
			if limit > 0 && part.Where("") == "" {
				opts = append(opts, client.Limit(limit))
			}
			if keysOnly {
				opts = append(opts, client.KeysOnly())
			}
			ks, out := db.Keyspace(env.Keyspace), newRecords(env)
			out.keysOnly = keysOnly
			of := span(ks)
			switch {
			case after != "" && reverse:
				of = of.Before(last)
			case after != "":
				of = of.After(last)
			}
			return out.scan(ks.Scan(ctx, of, opts...), part.Selects(), limit)
		}, cmp.Or(err1, err2, err3)
	})
	return cli.WithCSV(c)
}

// records prints records in the format of --output.
type records struct {
	*cli.Env
	alone    bool // print a single value and a line feed, without its key
	raw      bool // print the values' bytes unchanged
	keysOnly bool
	expiring bool // a record with an expiry time was printed as text
	keys     output.Keys
	text     *bufio.Writer
	table    *output.CSV // nil before the first record
}

func newRecords(env *cli.Env) *records {
	return &records{Env: env, keys: env.RecordKeys(), text: bufio.NewWriterSize(env.Out, 64<<10)}
}

// scan prints the selected records as they arrive, up to a limit unless that is 0.
func (r *records) scan(items iter.Seq2[client.Item, error], selects func(key []byte) bool, limit int) error {
	printed := 0
	for item, err := range items {
		if err == nil && selects(item.Key) {
			if err, printed = r.write(item), printed+1; err == nil && printed == limit {
				break
			}
		}
		if err != nil {
			// The records before the failure are valid, so they are printed before the error.
			_ = r.flush()
			return err
		}
	}
	return r.flush()
}

func (r *records) write(item client.Item) (err error) {
	switch {
	case r.JSON():
		line := toItemJSON(r.Env, item)
		if r.keysOnly {
			line.Value = output.Value{}
		}
		return output.JSONLine(r.text, line)
	case r.CSV():
		return r.row(item)
	case r.raw:
		_, err = r.text.Write(item.Value)
	case r.alone:
		_, err = fmt.Fprintf(r.text, "%s\n", item.Value)
	case r.keysOnly:
		_, err = fmt.Fprintln(r.text, r.keys.Text(item.Key))
	default:
		r.noteExpiry(item)
		_, err = fmt.Fprintf(r.text, "%s\t%s\n", r.keys.Text(item.Key), output.Printable(item.Value))
	}
	return err
}

// noteExpiry warns once that text lacks expiry times, because "put -" cannot know that. It does so only if the output is
// redirected to another place than the warning.
func (r *records) noteExpiry(item client.Item) {
	if item.Expires == 0 || r.expiring {
		return
	}
	r.expiring = true
	stdout, _ := r.Out.(*os.File) // Stat fails if it is nil
	stderr, _ := r.Err.(*os.File)
	out, err1 := stdout.Stat()
	notes, err2 := stderr.Stat()
	if err1 == nil && err2 == nil && !os.SameFile(out, notes) {
		fmt.Fprintln(r.Err, "warning: this output omits the records' expiry times; to copy them too, use locus export and locus import")
	}
}

// row writes a record as CSV. Its bytes stay unchanged, because CSV can quote them.
func (r *records) row(item client.Item) error {
	key := string(item.Key)
	if r.Hex || r.Tuple {
		key = r.keys.Text(item.Key)
	}
	r.begin()
	if r.keysOnly {
		return r.table.Row(key)
	}
	return r.table.Row(key, string(item.Value))
}

// begin writes the header of CSV, which is there even if no record follows.
func (r *records) begin() {
	switch {
	case r.table != nil:
	case r.keysOnly:
		r.table = r.NewCSV("key")
	default:
		r.table = r.NewCSV("key", "value")
	}
}

func (r *records) flush() error {
	if r.CSV() {
		r.begin()
		return r.table.Flush()
	}
	return r.text.Flush()
}
