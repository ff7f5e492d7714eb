// Package tablecmd has "locus table", which defines, reads, writes and maintains tables.
package tablecmd

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/cmd/locus/internal/cli"
	"github.com/locuskv/locus/cmd/locus/internal/terminal/output"
	"github.com/locuskv/locus/internal/admin/tableclient"
	"github.com/locuskv/locus/internal/base/lists"
	"github.com/locuskv/locus/internal/structures/tables"
	"github.com/locuskv/locus/internal/structures/txops"
)

// Command returns "locus table". Its subcommand import is that of package importcmd.
func Command(env *cli.Env, importCommand *cobra.Command) *cobra.Command {
	c := cli.CommandGroup("table", "Define, read and write tables of JSON records with indexes",
		"  locus table create people --key id:integer --index by-email=email:string,unique\n"+
			"  locus table insert people '{\"id\":1,\"email\":\"ann@example.com\"}'\n"+
			"  locus table get people --index by-email ann@example.com",
		createCommand(env), listCommand(env), showCommand(env), alterCommand(env), dropCommand(env),
		writeCommand(env, "insert", "Add records whose keys are new"), writeCommand(env, "put", "Add or replace records"),
		updateCommand(env), deleteCommand(env), getCommand(env), scanCommand(env), countCommand(env), importCommand,
		addIndexCommand(env), dropIndexCommand(env), protectCommand(env), unprotectCommand(env),
		checkCommand(env, "check", "Compare the records with the indexes", (*tables.Table).Check),
		repairCommand(env), quarantineCommand(env))
	names := env.CompleteNames(func(ctx context.Context, db *client.DB) (names []string, _ error) {
		all, err := tableclient.List(ctx, db, cli.CompletionLimit)
		for _, t := range all {
			names = append(names, t.Name)
		}
		return names, err
	})
	for _, verb := range c.Commands() {
		verb.ValidArgsFunction = func(cmd *cobra.Command, args []string, typed string) ([]cobra.Completion, cobra.ShellCompDirective) {
			if len(args) > 0 {
				return nil, cobra.ShellCompDirectiveDefault
			}
			return names(cmd, args, typed)
		}
	}
	return c
}

// action is the part of a command that needs the cluster. args are the arguments after the table's name.
type action func(ctx context.Context, db *client.DB, t *tables.Table, args []string) error

// onTable returns the cli.Prepare of a command whose first argument is a table.
func onTable(act action) cli.Prepare {
	return func(args []string) (cli.Action, error) {
		t, err := tables.Open(args[0])
		return func(ctx context.Context, db *client.DB) error {
			return withStatus(txops.Refuse(tableclient.Explain(t, act(ctx, db, t, args[1:]))))
		}, err
	}
}

func withStatus(err error) error {
	switch r, _ := errors.AsType[*txops.Refusal](err); {
	case r == nil:
	case r.Code == txops.CodeNotFound:
		return cli.WithStatus(err, cli.StatusNotFound)
	case r.Code == txops.CodeDuplicate:
		return cli.WithStatus(err, cli.StatusCondition)
	}
	return err
}

// text makes a user's text safe for a terminal.
func text(s string) string { return output.Printable([]byte(s)) }

func fieldsText(fields []tables.Field) string {
	parts := lists.Map(fields, tables.Field.String)
	return text(strings.Join(parts, ","))
}

func listCommand(env *cli.Env) *cobra.Command {
	return &cobra.Command{
		Use: "list", Short: "List the tables", Example: "  locus table list", Args: cli.ExactArgs(0),
		RunE: env.WithDeadline(cli.Plain(func(ctx context.Context, db *client.DB) error {
			all, err := tableclient.List(ctx, db, 0)
			if err != nil {
				return err
			}
			if env.JSON() {
				return output.JSON(env.Out, all)
			}
			out := output.NewTable("table", "key", ">indexes", "settings")
			for _, t := range all {
				out.Row(text(t.Name), fieldsText(t.Key), output.Count(len(t.Indexes)), settings(t.Spec))
			}
			return out.Write(env.Out, "")
		})),
	}
}

func settings(s tables.Spec) string {
	all := "protected"
	switch {
	case s.Key == nil:
		return "being dropped"
	case !s.Protected:
		all = "not protected"
	case s.TTL != "":
		all += ", ttl " + text(s.TTL)
	}
	if s.Moving {
		all += ", being partitioned"
	} else if s.Colocated {
		all += ", colocated"
	}
	if s.Schema != nil {
		all += ", fields " + text(fmt.Sprint(s.Schema))
	}
	if len(s.Required) > 0 {
		all += ", requires " + text(strings.Join(s.Required, ","))
	}
	return all
}

func showCommand(env *cli.Env) *cobra.Command {
	return &cobra.Command{
		Use: "show TABLE", Short: "Show a table's definition", Args: cli.ExactArgs(1),
		Example: "  locus table show people\n  locus table show people -o json > people.json",
		RunE: env.WithDeadline(onTable(func(ctx context.Context, db *client.DB, t *tables.Table, _ []string) error {
			return show(ctx, env, db, t)
		})),
	}
}

func show(ctx context.Context, env *cli.Env, db *client.DB, t *tables.Table) error {
	s, err := tableclient.Describe(ctx, db, t)
	if err != nil {
		return err
	}
	if env.JSON() {
		return output.JSON(env.Out, s)
	}
	if _, err := fmt.Fprintf(env.Out, "table     %s\nkey       %s\nsettings  %s\n", t.Name(), fieldsText(s.Key), settings(s)); err != nil {
		return err
	}
	for _, x := range s.Indexes {
		line := text(x.Name) + "=" + fieldsText(x.Fields)
		if x.Unique {
			line += ",unique"
		}
		if x.Sparse {
			line += ",sparse"
		}
		scope := map[bool]string{true: "local", false: "global"}[x.Local]
		if t.Partitioned() && !s.Colocated {
			line += "  " + scope
		}
		if x.State != tables.Ready {
			line += "  " + text(string(x.State))
		}
		if _, err := fmt.Fprintln(env.Out, "index    ", line); err != nil {
			return err
		}
	}
	return nil
}
