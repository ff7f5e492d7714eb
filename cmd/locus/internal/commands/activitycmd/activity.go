// Package activitycmd has "locus activity", which shows who uses a cluster, and ends what is running.
package activitycmd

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
	"github.com/locuskv/locus/cmd/locus/internal/terminal/output"
	"github.com/locuskv/locus/internal/base/lists"
)

// filterFlags registers --user and --kind.
func filterFlags(c *cobra.Command, f *client.ActivityFilter) {
	c.Flags().StringVar(&f.Owner, "user", "", "only the activities of this owner: a user or, without permissions, @HOST or @CERTIFICATE")
	c.Flags().StringVar((*string)(&f.Kind), "kind", "", "only one kind: query, call, watch, subscription, hold, job or connection")
}

// Command returns "locus activity".
func Command(env *cli.Env) *cobra.Command {
	var f client.ActivityFilter
	c := &cobra.Command{
		Use: "activity", Short: "Show who uses the cluster and what is running",
		Long: "Show what each owner has, and list the running queries, calls, watches, holds, jobs and connections, the oldest first.\n" +
			"With permissions, a user sees its own, and an administrator or a user who monitors the cluster sees all.",
		Example: "  locus activity\n  locus activity --user shop --kind watch\n  locus activity end query-5f0c2a91d3e47b68", Args: cli.ExactArgs(0),
	}
	filterFlags(c, &f)
	c.Flags().IntVar(&f.Limit, "limit", 100, "maximum number of activities, up to 5,000")
	c.RunE = env.WithDeadline(func([]string) (cli.Action, error) {
		if f.Limit < 1 {
			return nil, errors.New("--limit must be at least 1")
		}
		return func(ctx context.Context, db *client.DB) error {
			r, err := list(ctx, env, db, f)
			switch {
			case err != nil:
				return err
			case env.JSON():
				return output.JSON(env.Out, r)
			}
			return write(env, r)
		}, nil
	})
	c.AddCommand(endCommand(env))
	return c
}

// list gets a report, and warns of what it lacks.
func list(ctx context.Context, env *cli.Env, db *client.DB, f client.ActivityFilter) (client.ActivityReport, error) {
	r, err := db.Activities(ctx, f)
	for _, missing := range r.Missing {
		fmt.Fprintln(env.Err, "warning:", text(missing))
	}
	return r, err
}

// text makes a user's text safe for a terminal.
func text(s string) string { return cmp.Or(output.Printable([]byte(s)), "-") }

func write(env *cli.Env, r client.ActivityReport) error {
	owners := output.NewTable("owner", ">connections", ">requests/s", ">queries", ">calls", ">watches", ">holds", ">jobs")
	for _, o := range r.Owners {
		owners.Row(text(o.Name), output.Count(o.Connections), output.Count(uint64(o.RequestsPerSecond+0.5)), output.Count(o.Queries),
			output.Count(o.Calls), output.Count(o.Watches), output.Count(o.Holds), output.Count(o.Jobs))
	}
	if err := owners.Write(env.Out, ""); err != nil || len(r.Activities) == 0 {
		return err
	}
	t := output.NewTable("id", "owner", ">age", "from", "keyspace", "what")
	for _, a := range r.Activities {
		t.Row(text(a.ID), text(a.Owner), output.Duration(max(0, time.Since(a.Started))), text(a.Address), text(a.Keyspace), text(describe(a)))
	}
	fmt.Fprintln(env.Out)
	err := t.Write(env.Out, "")
	if r.Truncated {
		fmt.Fprintf(env.Err, "only the first %s are listed: choose some with --user and --kind, or raise --limit\n", output.Count(len(r.Activities)))
	}
	return err
}

func describe(a client.Activity) string {
	what := strings.TrimSpace(fmt.Sprintf("%s %.80s", a.What, a.Detail))
	switch a.Kind {
	case client.ActivityConnection:
		return fmt.Sprintf("%s to s%d, %s", what, a.Store, output.Quantity(a.Requests, "request"))
	case client.ActivityHold:
		if a.Until.IsZero() {
			return fmt.Sprintf("%s, from %s", what, a.Holds.Format(time.RFC3339))
		}
		return fmt.Sprintf("%s, from %s until %s", what, a.Holds.Format(time.RFC3339), a.Until.Format(time.RFC3339))
	}
	return what
}

func endCommand(env *cli.Env) *cobra.Command {
	var f client.ActivityFilter
	c := &cobra.Command{
		Use: "end [ID...]", Short: "End queries, calls, watches, holds, jobs or connections",
		Long: "End the activities with the given ids, or all that have both the --user and the --kind. Only the owner or an\n" +
			"administrator can. A query, a call or a watch fails with an error that says who has ended it, a hold is released, a\n" +
			"job is canceled, and a connection is closed. The owner can begin others: to prevent that, revoke its token or grants.",
		Example: "  locus activity end query-5f0c2a91d3e47b68\n  locus activity end --user shop --kind hold",
	}
	filterFlags(c, &f)
	c.RunE = env.WithoutDeadline(func(ids []string) (cli.Action, error) {
		if len(ids) > 0 && f != (client.ActivityFilter{}) || len(ids) == 0 && (f.Owner == "" || f.Kind == "") {
			return nil, errors.New("give either ids, or both --user and --kind")
		}
		return func(ctx context.Context, db *client.DB) error {
			if len(ids) == 0 {
				return endAll(ctx, env, db, f)
			}
			ended, err := end(ctx, env, db, ids)
			if left := slices.DeleteFunc(ids, func(id string) bool { return slices.Contains(ended, id) }); err == nil && len(left) > 0 {
				err = fmt.Errorf("%s was not found: it is over, or belongs to another user", text(strings.Join(left, ", ")))
			}
			return err
		}, nil
	})
	return c
}

func endAll(ctx context.Context, env *cli.Env, db *client.DB, f client.ActivityFilter) error {
	f.Limit, f.NoJobs = client.MaxActivities, f.Kind != client.ActivityJob
	r, err := list(ctx, env, db, f)
	if err != nil {
		return err
	}
	ids := lists.Map(r.Activities, func(a client.Activity) string { return a.ID })
	if _, err = end(ctx, env, db, ids); err == nil && (r.Truncated || len(r.Missing) > 0) {
		err = errors.New("the list was not complete, so some may be left: run the command again")
	}
	return err
}

// end ends activities, and prints the result.
func end(ctx context.Context, env *cli.Env, db *client.DB, ids []string) (ended []string, _ error) {
	r, err := db.EndActivities(ctx, ids...)
	for _, store := range r.Silent {
		fmt.Fprintf(env.Err, "warning: the node of store s%d did not answer, and has ended nothing\n", store)
	}
	if env.JSON() {
		return r.Ended, cmp.Or(err, output.JSON(env.Out, r))
	}
	fmt.Fprintf(env.Out, "ended %s of %s\n", output.Count(len(r.Ended)), output.Count(len(ids)))
	return r.Ended, err
}
