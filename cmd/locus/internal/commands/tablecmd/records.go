package tablecmd

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/cmd/locus/internal/cli"
	"github.com/locuskv/locus/cmd/locus/internal/terminal/output"
	"github.com/locuskv/locus/cmd/locus/internal/terminal/progress"
	"github.com/locuskv/locus/internal/admin/tableclient"
	"github.com/locuskv/locus/internal/structures/tables"
	"github.com/locuskv/locus/internal/structures/txops"
	"github.com/locuskv/locus/tuple"
	"github.com/locuskv/locus/txn"
)

const keyHelp = `A key has one argument for each field, or is one tuple such as '("acme", 7)'.`

// values returns the values of a key, which is given as one tuple or as one argument for each field.
func values(args []string) (all []any) {
	if len(args) == 1 && strings.HasPrefix(args[0], "(") {
		if t, err := tuple.Parse(args[0]); err == nil {
			return t
		}
	}
	for _, arg := range args {
		all = append(all, arg)
	}
	return all
}

// writeRecord prints a record as one line of JSON.
func writeRecord(w io.Writer, record []byte) error {
	var line bytes.Buffer // a plain put may have stored several lines
	if err := json.Compact(&line, record); err != nil {
		return err
	}
	_, err := fmt.Fprintf(w, "%s\n", output.PlainJSON(line.Bytes()))
	return err
}

func ttlFlag(c *cobra.Command) *string {
	return c.Flags().String("ttl", "", "the record's time to live, such as 30m or 7d; default: that of the table")
}

func writeCommand(env *cli.Env, verb, short string) *cobra.Command {
	c := &cobra.Command{
		Use: verb + " TABLE RECORD...", Short: short, Args: cobra.MinimumNArgs(2),
		Long: short + " in one transaction. " +
			"An argument has JSON objects, or an array of them; \"-\" reads standard input.\n" +
			"If a key or a unique value is taken, nothing is written and the exit status is 4. " +
			"For many records, use locus table import.",
		Example: "  locus table " + verb + " people '{\"id\":1,\"email\":\"ann@example.com\"}'",
	}
	ttl := ttlFlag(c)
	c.RunE = env.WithDeadline(onTable(func(ctx context.Context, db *client.DB, t *tables.Table, args []string) error {
		var records []byte
		for _, arg := range args {
			given := []byte(arg)
			if arg == cli.FromInput {
				var err error
				given, err = cli.ReadInput(env.Input(ctx), "standard input", client.MaxBatchBytes, "transaction")
				if err != nil {
					return err
				}
			}
			records = append(append(records, given...), '\n')
		}
		op := txops.Op{Op: "table." + verb, Table: t.Name(), TTL: *ttl}
		return tableclient.WriteRecords(ctx, db, op, records)
	}))
	return c
}

func updateCommand(env *cli.Env) *cobra.Command {
	c := &cobra.Command{
		Use: "update TABLE KEY...", Short: "Change fields of a record, and print it", Args: cobra.MinimumNArgs(2),
		Long: "Change fields of a record, and print it. " + keyHelp,
		Example: "  locus table update people 1 --replace --set '{\"roles\":{\"editor\":true}}'\n" +
			"  locus table update people 1 --set '{\"address\":{\"city\":\"Oslo\"},\"phone\":null}'",
	}
	ttl := ttlFlag(c)
	set := c.Flags().String("set", "", "a JSON object that is merged into the record; null removes a field")
	replace := c.Flags().Bool("replace", false,
		"give each field exactly its value in --set, even null, without merging")
	c.MarkFlagsOneRequired("set")
	c.RunE = env.WithDeadline(onTable(func(ctx context.Context, db *client.DB, t *tables.Table, args []string) error {
		op := txops.Op{Op: "table.update", Table: t.Name(), Set: []byte(*set), TTL: *ttl}
		if *replace {
			op.Op = txops.ReplaceFields
		}
		record, err := tableclient.WriteKey(ctx, db, op, values(args))
		if err != nil {
			return err
		}
		return writeRecord(env.Out, record)
	}))
	return c
}

func getCommand(env *cli.Env) *cobra.Command {
	c := &cobra.Command{
		Use: "get TABLE KEY...", Short: "Print records by their keys", Args: cobra.MinimumNArgs(2),
		Long: "Print the record of each key, from one snapshot, and then fail if any is missing. " +
			"Several keys cannot be tuples.\n" + keyHelp,
		Example: "  locus table get box:seats acme A7\n  locus table get people 1 2 3\n" +
			"  locus table get people --index by-email ann@example.com",
	}
	index := c.Flags().String("index", "", "a unique index, whose values are given instead of the key")
	var asOf cli.AtFlag
	asOf.Register(c, "read the table as of this time")
	c.RunE = env.WithDeadline(onTable(func(ctx context.Context, db *client.DB, t *tables.Table, args []string) error {
		at, err := asOf.Resolve(ctx, db)
		if err != nil {
			return err
		}
		record, err := tableclient.GetAt(ctx, db, at, t, *index, values(args))
		if len(args) > 1 && errors.Is(err, tables.ErrInvalid) { // the arguments are not one key
			return tableclient.ReadAt(ctx, db, at, func(r txn.Reader) error {
				return printMany(env.Out, r, t, *index, args)
			})
		}
		if err != nil {
			return err
		}
		return writeRecord(env.Out, record)
	}))
	return c
}

// printMany prints the records of several keys, whose values follow each other in args.
func printMany(w io.Writer, r txn.Reader, t *tables.Table, index string, args []string) error {
	spec, err := t.Describe(r)
	if err != nil {
		return err
	}
	fields := spec.Key
	if i := slices.IndexFunc(spec.Indexes, func(x tables.Index) bool { return x.Name == index }); i >= 0 {
		fields = spec.Indexes[i].Fields
	}

	keys := slices.Collect(slices.Chunk(values(args), len(fields)))
	rows, err := t.GetMany(r, index, keys)
	if err != nil {
		return err
	}

	var missing []string
	for i, row := range rows {
		if row == nil {
			missing = append(missing, tuple.Tuple(keys[i]).String())
		} else if err := writeRecord(w, row.JSON); err != nil {
			return err
		}
	}
	if missing != nil {
		return t.Errorf(tables.ErrNotFound, "%s", strings.Join(missing, ", "))
	}
	return nil
}

// queryFlags registers the flags that select records. The function that it returns builds the query from those flags
// and from the values of the first fields.
func queryFlags(c *cobra.Command) func(args []string) tables.Query {
	index := c.Flags().String("index", "", "the index to use; default: the primary key")
	relations := map[string]string{"from": "at least", "after": "above", "through": "at most", "before": "below"}
	for name, relation := range relations {
		c.Flags().String(name, "", "only records in which the next field is "+relation+" this value")
	}

	bound := func(name string) any {
		if f := c.Flags().Lookup(name); f.Changed {
			return f.Value.String()
		}
		return nil
	}
	return func(args []string) tables.Query {
		return tables.Query{
			Index: *index, Equal: values(args),
			From: bound("from"), After: bound("after"), Through: bound("through"), Before: bound("before"),
		}
	}
}

// rowWarner returns a function that prints the warning of a row. Over all its calls, it prints only the first warning.
func rowWarner(env *cli.Env) func(...*tables.Row) {
	warned := false
	return func(rows ...*tables.Row) {
		for _, row := range rows {
			if row.Warning != "" && !warned {
				warn(env, []string{row.Warning})
				warned = true
			}
		}
	}
}

func scanCommand(env *cli.Env) *cobra.Command {
	c := &cobra.Command{
		Use:   "scan TABLE [VALUE...]",
		Short: "Print records in the order of the key or of an index",
		Args:  cobra.MinimumNArgs(1),
		Long: "Print records as JSON Lines, from one snapshot. " +
			"The values fix the first fields of the key or of the index, and the\n" +
			"flags can bound the next field. For other conditions, use locus query --table.",
		Example: "  locus table scan box:seats acme\n" +
			"  locus table scan orders --index by-customer ann --from 10 --reverse --limit 20",
	}
	query := queryFlags(c)
	reverse := c.Flags().Bool("reverse", false, "begin with the highest values")
	limit := c.Flags().Int("limit", 0, "maximum number of records; 0: all")
	offset := c.Flags().Int("offset", 0, "number of records to skip")
	return onSnapshot(env, c, func(r txn.Reader, t *tables.Table, args []string) error {
		q := query(args)
		q.Reverse = *reverse
		q.Limit = *limit
		q.Offset = *offset

		out := bufio.NewWriter(env.Out)
		warnOf := rowWarner(env)
		for row, err := range t.Scan(r, q) {
			if err == nil {
				warnOf(row)
				err = writeRecord(out, row.JSON)
			}
			if err != nil {
				return errors.Join(err, out.Flush())
			}
		}
		return out.Flush()
	})
}

func countCommand(env *cli.Env) *cobra.Command {
	c := &cobra.Command{
		Use:     "count TABLE [VALUE...]",
		Short:   "Print the number of records that a scan would print",
		Args:    cobra.MinimumNArgs(1),
		Example: "  locus table count orders --index by-customer ann",
	}
	query := queryFlags(c)
	return onSnapshot(env, c, func(r txn.Reader, t *tables.Table, args []string) error {
		n, err := t.Count(r, query(args))
		if err == nil {
			_, err = fmt.Fprintln(env.Out, n)
		}
		return err
	})
}

// onSnapshot adds the flag --at to a command, and makes the command call read on a snapshot at that time.
func onSnapshot(
	env *cli.Env, c *cobra.Command, read func(r txn.Reader, t *tables.Table, args []string) error,
) *cobra.Command {
	var asOf cli.AtFlag
	asOf.Register(c, "read the table as of this time")
	run := func(ctx context.Context, db *client.DB, t *tables.Table, args []string) error {
		at, err := asOf.Resolve(ctx, db)
		if err != nil {
			return err
		}
		return tableclient.ReadAt(ctx, db, at, func(r txn.Reader) error { return read(r, t, args) })
	}
	c.RunE = env.WithoutDeadline(onTable(run))
	return c
}

func deleteCommand(env *cli.Env) *cobra.Command {
	c := &cobra.Command{
		Use:   "delete TABLE [KEY...]",
		Short: "Delete a record, or all that a scan or a condition selects",
		Args:  cobra.MinimumNArgs(1),
		Long: "Delete a record. " + keyHelp +
			"\nWith --all, delete the records that locus table scan prints for the same values and flags, " +
			"in many transactions.\n" +
			"With --where, each transaction checks the condition again. If the command is interrupted, repeat it. " +
			"A condition about\n" +
			"which a query would warn is refused, " +
			"so write an optional field that perhaps no record has as value.pinned.",
		Example: "  locus table delete people 1\n  locus table delete box:seats acme --all\n" +
			"  locus table delete box:seats acme --where 'buyer == $b' --param b=ann",
	}

	query := queryFlags(c)
	all := c.Flags().Bool("all", false, "delete all records that the values and the other flags select")
	deletion := tableclient.Deletion{}
	c.Flags().Var(cli.ConditionFlag(&deletion.Where), "where",
		"delete the records for which this is true, as in \"locus query\"; KEY may be a partition")
	cli.RegisterParams(c, &deletion.Params)

	changed := func(flags ...string) bool { return slices.ContainsFunc(flags, c.Flags().Changed) }
	scanFlags := []string{"index", "from", "after", "through", "before"}

	// With --where or its parameters, the command deletes by a condition.
	describe := func(ctx context.Context, db *client.DB, _ []string) (cli.Removal, error) {
		deletion.DB = db
		span, where, err := deletion.Check(ctx)
		return cli.Removal{Action: "delete", Keyspace: deletion.Table.Keyspaces()[0], Span: span, Where: where}, err
	}
	byCondition := env.Guard(c, describe, env.WithChosenDeadline, func(args []string) (_ cli.Action, err error) {
		if len(args) > 2 || slices.Contains(args, "") || *all || changed(scanFlags...) || !changed("where") {
			return nil, errors.New(
				"parameters need --where, which takes a partition but no key, --all, --index or bounds")
		}

		// The first of these errors is returned with the action, which then does not run.
		deletion.Table, err = tables.Open(args[0])
		scope, scopeErr := env.Scope(args[0], strings.Join(args[1:], ""))
		deletion.Prefix = scope.Prefix
		return func(ctx context.Context, db *client.DB) error {
			deletion.DB = db
			return deleteMany(ctx, env, deletion.Run)
		}, cmp.Or(err, scopeErr)
	})

	// Otherwise it deletes one record, or with --all the records of a scan.
	deleteByKey := func(ctx context.Context, db *client.DB, t *tables.Table, args []string) error {
		onlyKey := len(args) > 0 && !changed(scanFlags...)
		switch {
		case !*all && !onlyKey:
			return cli.Usage(errors.New("give the record's key and no other flags, or add --all"))
		case cli.IsDryRun(c):
			return tableclient.ReadAt(ctx, db, 0, func(r txn.Reader) error {
				return previewDelete(env, r, t, query(args), *all)
			})
		case *all:
			return deleteAll(ctx, env, db, t, query(args))
		}

		found, err := tableclient.WriteKey(ctx, db, txops.Op{Op: "table.delete", Table: t.Name()}, values(args))
		if err == nil && string(found) != "true" {
			return t.Errorf(tables.ErrNotFound, "%s", strings.Join(args, " "))
		}
		return err
	}
	byKey := env.WithChosenDeadline(onTable(deleteByKey))

	c.RunE = func(c *cobra.Command, args []string) error {
		if changed("where", "param", "params") {
			return byCondition(c, args)
		}
		return byKey(c, args)
	}
	return c
}

// previewDelete prints how many records a query selects. Unless all is set, the query must have a whole primary key.
func previewDelete(env *cli.Env, r txn.Reader, t *tables.Table, q tables.Query, all bool) error {
	s, err := t.Describe(r)
	if err != nil {
		return err
	}
	if !all && len(q.Equal) != len(s.Key) {
		return cli.Usage(fmt.Errorf("give a value for each field of the key %s, or add --all", fieldsText(s.Key)))
	}

	n, err := t.Count(r, q)
	if err != nil {
		return err
	}
	return env.Would(fmt.Sprintf("delete %s of table %q", output.Quantity(n, "record"), t.Name()))
}

func deleteAll(ctx context.Context, env *cli.Env, db *client.DB, t *tables.Table, q tables.Query) error {
	if err := confirm(ctx, env, "would delete all records of "+t.Name()+" that the command selects"); err != nil {
		return err
	}
	warnOf := rowWarner(env)
	return deleteMany(ctx, env, func(ctx context.Context, count func(int64)) error {
		return tableclient.DeleteAll(ctx, db, t, q, func(rows []*tables.Row) {
			count(int64(len(rows)))
			warnOf(rows...)
		})
	})
}

// deleteMany runs a deletion, and shows its progress and its result. run reports the size of each deleted batch.
func deleteMany(ctx context.Context, env *cli.Env, run func(context.Context, func(int64)) error) error {
	deleted := int64(0)
	step := env.Progress().Step("delete", 0, progress.Things)
	err := run(ctx, func(n int64) {
		deleted += n
		step.Add(n)
	})
	step.Done()
	if err != nil {
		return fmt.Errorf("after %s: %w", output.Quantity(deleted, "record"), err)
	}
	return env.PrintResult(map[string]int64{"deleted": deleted}, "deleted %s\n", output.Quantity(deleted, "record"))
}
