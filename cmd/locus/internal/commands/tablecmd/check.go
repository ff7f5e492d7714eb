package tablecmd

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/cmd/locus/internal/cli"
	"github.com/locuskv/locus/cmd/locus/internal/terminal/output"
	"github.com/locuskv/locus/internal/admin/tableclient"
	"github.com/locuskv/locus/internal/structures/tables"
	"github.com/locuskv/locus/txn"
)

func checkCommand(env *cli.Env, verb, short string, survey func(*tables.Table, context.Context, tables.Runner, func(tables.Problem)) error) *cobra.Command {
	return &cobra.Command{
		Use: verb + " TABLE", Short: short, Args: cli.ExactArgs(1), Example: "  locus table " + verb + " people",
		Long: short + ". The table can be in use. Each problem is printed on one line; if check finds any,\n" +
			"its exit status is 1. Run check first: repair moves every record that does not fit the definition to the quarantine.",
		RunE: env.WithoutDeadline(onTable(func(ctx context.Context, db *client.DB, t *tables.Table, _ []string) error {
			s, err := tableclient.Describe(ctx, db, t)
			if err != nil {
				return err
			}
			warnings, err := t.Warnings(ctx, tableclient.Runner(db), s.Key, s.Indexes...)
			if err != nil {
				return err
			}
			warn(env, slices.DeleteFunc(warnings, func(w string) bool { return w == tables.ArrayWarning }))
			run, done := counting(env, db, "checking")
			defer done()
			var failed error
			problems, quarantined := 0, 0
			err = survey(t, ctx, run, func(p tables.Problem) {
				problems++
				if p.Quarantined {
					quarantined++
				}
				if env.JSON() {
					failed = cmp.Or(failed, output.JSONLine(env.Out, p))
				} else {
					_, err := fmt.Fprintln(env.Out, text(p.String()))
					if failed == nil {
						failed = err
					}
				}
			})
			done()
			switch {
			case err != nil || failed != nil:
				return cmp.Or(err, failed)
			case problems == 0:
				fmt.Fprintln(env.Err, "no problems")
			case verb == "check":
				return fmt.Errorf("%s; locus table repair %s corrects them", output.Quantity(problems, "problem"), t.Name())
			default:
				fmt.Fprintf(env.Err, "corrected %s, and moved %s to the quarantine\n", output.Quantity(problems, "problem"), output.Quantity(quarantined, "record"))
			}
			return nil
		})),
	}
}

func repairCommand(env *cli.Env) *cobra.Command {
	c := checkCommand(env, "repair", "Correct the indexes, and quarantine bad records", (*tables.Table).Repair)
	dry, repair := c.Flags().Bool("dry-run", false, `run "table check" instead; change nothing`), c.RunE
	c.RunE = func(c *cobra.Command, args []string) error {
		if *dry {
			return checkCommand(env, "check", "", (*tables.Table).Check).RunE(c, args)
		}
		return repair(c, args)
	}
	return c
}

func quarantineCommand(env *cli.Env) *cobra.Command {
	c := &cobra.Command{
		Use: "quarantine TABLE", Short: "Print the records that a repair has moved out of a table", Args: cli.ExactArgs(1),
		Example: "  locus table quarantine people\n  locus table quarantine people --discard > removed.jsonl",
	}
	discard := c.Flags().Bool("discard", false, "delete each record for good after printing it")
	dry := cli.DryRunFlag(c)
	c.RunE = env.WithoutDeadline(onTable(func(ctx context.Context, db *client.DB, t *tables.Table, _ []string) error {
		run := tableclient.Runner(db)
		return run.View(ctx, func(r txn.Reader) error {
			for record, err := range t.Quarantined(r) {
				if err == nil {
					err = output.JSONLine(env.Out, struct {
						Key string `json:"key"`
						output.Value
					}{tables.FormatKey(record.Key), output.NewValue(record.Value)})
				}
				if err == nil && *discard && !*dry {
					err = run.Transact(ctx, func(tx txn.Tx) error { return t.Discard(tx, record) })
				}
				if err != nil {
					return err
				}
			}
			return nil
		})
	}))
	return c
}
