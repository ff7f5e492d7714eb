package tablecmd

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/cmd/locus/internal/cli"
	"github.com/locuskv/locus/cmd/locus/internal/terminal/output"
	"github.com/locuskv/locus/cmd/locus/internal/terminal/progress"
	"github.com/locuskv/locus/internal/admin/tableclient"
	"github.com/locuskv/locus/internal/structures/tables"
	"github.com/locuskv/locus/txn"
)

const (
	indexHelp = `An index is NAME=FIELD,... and may end with ",unique" and ",sparse". A field is NAME:TYPE, or only the name of a field of
the key; a nested one is written address.city. The types are string, integer, float64, float32, bool, time, uuid and
bytes. A missing field counts as the zero value, or as null if its type ends with "?". With "??", it is null only if the
object around it is missing, like a Go field behind a pointer. A sparse index leaves out the records in which a field
is missing or null and, unless the type ends with "?", those in which it is zero.
One field can be an array, as in tags[]:string. A record has an entry for each of its up to 256 distinct elements.`
	ttlHelp = `the time to live that each write gives a record, or "per-record" to let only writes with --ttl do that`
)

func parseFields(words []string) ([]tables.Field, error) {
	fields := make([]tables.Field, len(words))
	for i, word := range words {
		if err := fields[i].UnmarshalText([]byte(word)); err != nil {
			return nil, err
		}
	}
	return fields, nil
}

func parseIndex(arg string, key []tables.Field) (x tables.Index, err error) {
	name, list, ok := strings.Cut(arg, "=")
	if !ok {
		return x, fmt.Errorf("the index %q must be written NAME=FIELD,..., as in by-email=email:string,unique", arg)
	}
	words := strings.Split(list, ",")
	for n := len(words); n > 1 && (words[n-1] == "unique" || words[n-1] == "sparse"); n-- {
		x.Unique = x.Unique || words[n-1] == "unique"
		x.Sparse = x.Sparse || words[n-1] == "sparse"
		words = words[:n-1]
	}
	x.Name = name
	x.Fields, err = parseFields(words)
	return x.WithKeyTypes(key), err
}

// definitionFlags are the flags of "table create".
type definitionFlags struct {
	key, indexes, required []string
	ttl, file              string
	unprotected            bool
}

func (f *definitionFlags) spec(env *cli.Env) (s tables.Spec, err error) {
	if f.file != "" {
		definition, err := env.ReadValue(f.file)
		if err != nil {
			return s, err
		}
		return tables.ParseSpec(definition)
	}
	s = tables.Spec{TTL: f.ttl, Protected: !f.unprotected, Required: f.required}
	s.Key, err = parseFields(f.key)
	for i := 0; err == nil && i < len(f.indexes); i++ {
		var x tables.Index
		x, err = parseIndex(f.indexes[i], s.Key)
		s.Indexes = append(s.Indexes, x)
	}
	return s, err
}

func createCommand(env *cli.Env) *cobra.Command {
	var f definitionFlags
	c := &cobra.Command{
		Use: "create TABLE", Short: "Create a table", Args: cli.ExactArgs(1),
		Long: "Create a table and its keyspaces. If the table exists with the same key, add the indexes and required fields that it lacks.\n" +
			"A name such as box:seats creates a partitioned table: all tables of box keep the records with the same first key field\n" +
			"in one range, together with the indexes that begin with that field.\n\n" + indexHelp,
		Example: "  locus table create people --key id:integer --index by-email=email:string,unique\n" +
			"  locus table create box:seats --key tenant:string,seat:string --index 'by-buyer=tenant,buyer:string?,sparse'\n" +
			"  locus table create people --file people.json",
	}
	c.Flags().StringSliceVar(&f.key, "key", nil, "the fields of the primary key: NAME:TYPE,...")
	c.Flags().StringArrayVar(&f.indexes, "index", nil, "an index: NAME=FIELD,...[,unique][,sparse]; can be repeated")
	c.Flags().StringSliceVar(&f.required, "required", nil, "the fields that must not be missing or null: NAME,...")
	c.Flags().StringVar(&f.ttl, "ttl", "", ttlHelp)
	c.Flags().BoolVar(&f.unprotected, "unprotected", false, "also accept plain writes, which bypass the indexes")
	c.Flags().StringVar(&f.file, "file", "", `a file with the definition as "table show -o json" prints it, instead of the other flags`)
	c.MarkFlagsOneRequired("key", "file")
	for _, other := range []string{"key", "index", "required", "ttl", "unprotected"} {
		c.MarkFlagsMutuallyExclusive("file", other)
	}
	c.RunE = env.WithoutDeadline(func(args []string) (cli.Action, error) {
		s, err := f.spec(env)
		if err != nil {
			return nil, err
		}
		return onTable(func(ctx context.Context, db *client.DB, t *tables.Table, _ []string) error {
			t, run, done := indexing(env, db, t)
			defer done()
			warnings, err := tableclient.Declare(ctx, db, run, t, s)
			if err != nil {
				return err
			}
			done()
			warn(env, warnings)
			return show(ctx, env, db, t)
		})(args)
	})
	return c
}

func warn(env *cli.Env, warnings []string) {
	for _, w := range warnings {
		fmt.Fprintln(env.Err, "warning:", w)
	}
}

// indexing returns a handle that shows how many records it has indexed, until done is called.
func indexing(env *cli.Env, db *client.DB, t *tables.Table) (_ *tables.Table, _ tables.Runner, done func()) {
	step := env.Progress().Step("indexing records", 0, progress.Things)
	return t.WithProgress(step.Add), tableclient.Runner(db), step.Done
}

// counting returns a runner that shows how many transactions and snapshots it has run, until done is called.
func counting(env *cli.Env, db *client.DB, what string) (_ tables.Runner, done func()) {
	step, run := env.Progress().Step(what+", in batches", 0, progress.Things), tableclient.Runner(db)
	return tables.Runner{
		Transact: func(ctx context.Context, f func(txn.Tx) error) error {
			defer step.Add(1)
			return run.Transact(ctx, f)
		},
		View: func(ctx context.Context, f func(txn.Reader) error) error {
			defer step.Add(1)
			return run.View(ctx, f)
		},
	}, step.Done
}

func addIndexCommand(env *cli.Env) *cobra.Command {
	return &cobra.Command{
		Use: "add-index TABLE INDEX=FIELD,...", Short: "Add an index to a table that is in use", Args: cli.ExactArgs(2),
		Long: "Add an index, and wait until it has all records. If a record does not fit, the index is removed. After any other\n" +
			"error, run the command again to continue.\n\n" + indexHelp,
		Example: "  locus table add-index people 'by-city=address.city:string?,id'",
		RunE: env.WithoutDeadline(onTable(func(ctx context.Context, db *client.DB, t *tables.Table, args []string) error {
			s, err := tableclient.Describe(ctx, db, t)
			if err != nil {
				return err
			}
			x, err := parseIndex(args[0], s.Key)
			if err != nil {
				return cli.Usage(err)
			}
			if t.Partitioned() && !s.Colocated && x.Fields[0] != s.Key[0] {
				fmt.Fprintf(env.Err, "note: the index does not begin with %s, so it is global: writes span several ranges, and their users "+
					"need read and write on the keyspace %s\n", text(s.Key[0].Name), t.Keyspaces()[1])
			}
			t, run, done := indexing(env, db, t)
			defer done()
			if err := t.AddIndex(ctx, run, x); err != nil {
				return err
			}
			warnings, err := t.Warnings(ctx, run, s.Key, x)
			if err != nil {
				return err
			}
			done()
			warn(env, warnings)
			return show(ctx, env, db, t)
		})),
	}
}

// changeCommand returns a command that changes a table, and then shows it.
func changeCommand(env *cli.Env, use, short, example string, change action) *cobra.Command {
	return &cobra.Command{
		Use: use, Short: short, Example: "  locus table " + example, Args: cli.ExactArgs(len(strings.Fields(use)) - 1),
		RunE: env.WithoutDeadline(onTable(func(ctx context.Context, db *client.DB, t *tables.Table, args []string) error {
			if err := change(ctx, db, t, args); err != nil {
				return err
			}
			return show(ctx, env, db, t)
		})),
	}
}

func dropIndexCommand(env *cli.Env) *cobra.Command {
	c := &cobra.Command{
		Use: "drop-index TABLE INDEX", Short: "Remove an index", Example: "  locus table drop-index people by-city", Args: cli.ExactArgs(2),
	}
	dry := cli.DryRunFlag(c)
	c.RunE = env.WithoutDeadline(onTable(func(ctx context.Context, db *client.DB, t *tables.Table, args []string) error {
		if *dry {
			s, err := tableclient.Describe(ctx, db, t)
			if err != nil {
				return err
			} else if !slices.ContainsFunc(s.Indexes, func(x tables.Index) bool { return x.Name == args[0] }) {
				return env.Would()
			}
			return env.Would(fmt.Sprintf("drop index %q of table %q", args[0], t.Name()))
		}
		run, done := counting(env, db, "deleting entries")
		err := t.DropIndex(ctx, run, args[0])
		done()
		if err != nil {
			return err
		}
		return show(ctx, env, db, t)
	}))
	return c
}

func protectCommand(env *cli.Env) *cobra.Command {
	return changeCommand(env, "protect TABLE", "Refuse writes that bypass the indexes, including those of earlier releases", "protect people",
		func(ctx context.Context, db *client.DB, t *tables.Table, _ []string) error {
			return tableclient.Protect(ctx, db, t)
		})
}

func unprotectCommand(env *cli.Env) *cobra.Command {
	return changeCommand(env, "unprotect TABLE", "Accept plain writes, after which the table needs a repair", "unprotect people",
		func(ctx context.Context, db *client.DB, t *tables.Table, _ []string) error {
			return tableclient.Unprotect(ctx, db, t)
		})
}

func alterCommand(env *cli.Env) *cobra.Command {
	var ttl string
	var required []string // nil without the flag
	c := changeCommand(env, "alter TABLE", "Change the required fields, or the time to live of later writes", "alter logins --ttl 24h",
		func(ctx context.Context, db *client.DB, t *tables.Table, _ []string) error {
			if required != nil {
				return tableclient.Require(ctx, db, t, required)
			}
			return tableclient.SetTTL(ctx, db, t, ttl)
		})
	c.Flags().StringVar(&ttl, "ttl", "", ttlHelp)
	c.Flags().StringSliceVar(&required, "required", nil, "all required fields: NAME,..., or '' for none")
	c.MarkFlagsOneRequired("ttl", "required")
	c.MarkFlagsMutuallyExclusive("ttl", "required")
	return c
}

func dropCommand(env *cli.Env) *cobra.Command {
	c := &cobra.Command{
		Use: "drop TABLE", Short: "Delete a table with its records", Args: cli.ExactArgs(1),
		Long: "Delete a table with its records. After an error, run the command again to continue. A partitioned table is deleted\n" +
			"record by record. The name box:* stands for all tables of box, which are deleted at once with their keyspaces.",
		Example: "  locus table drop people --dry-run\n  locus table drop 'box:*'",
	}
	dry := cli.DryRunFlag(c)
	c.RunE = env.WithoutDeadline(cli.Named(func(ctx context.Context, db *client.DB, name string) error {
		if *dry {
			return tableclient.ReadAt(ctx, db, 0, func(r txn.Reader) error { return previewDrop(env, r, name) })
		}
		if err := confirm(ctx, env, "would drop "+text(name)+" with all its records"); err != nil {
			return err
		}
		return tableclient.DropNamed(ctx, db, name)
	}))
	return c
}

// previewDrop prints the tables that a name stands for, with their numbers of records.
func previewDrop(env *cli.Env, r txn.Reader, name string) error {
	t, err := tables.Open(name)
	listed, steps := []tables.Listed{{Table: t}}, []string{}
	if keyspace, all := strings.CutSuffix(name, ":*"); all {
		if listed, err = tables.PartitionedTables(r, keyspace); err == nil && len(listed) == 0 {
			err = fmt.Errorf("keyspace %q has no partitioned tables", keyspace)
		}
		steps = append(steps, fmt.Sprintf("drop keyspace %q with its indexes", keyspace))
	}
	if err != nil {
		return err
	}
	for _, t := range listed {
		n, err := t.Count(r, tables.Query{})
		if err != nil {
			return tableclient.Explain(t.Table, err)
		}
		steps = append(steps, fmt.Sprintf("drop table %q with %s", t.Name(), output.Quantity(n, "record")))
	}
	return env.Would(steps...)
}

// confirm asks the user of the interactive shell.
func confirm(ctx context.Context, env *cli.Env, what string) error {
	if env.Confirm == nil {
		return nil
	}
	fmt.Fprintln(env.Err, what)
	if !env.Confirm(ctx) {
		return errors.New("canceled; nothing was changed")
	}
	return nil
}
