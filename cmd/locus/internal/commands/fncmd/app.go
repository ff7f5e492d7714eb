package fncmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/cmd/locus/internal/cli"
	"github.com/locuskv/locus/cmd/locus/internal/terminal/output"
	"github.com/locuskv/locus/internal/admin/appclient"
)

// AppCommand returns "locus app".
func AppCommand(env *cli.Env) *cobra.Command {
	list := &cobra.Command{Use: "list", Short: "List the apps", Example: "  locus app list", Args: cli.ExactArgs(0)}
	list.RunE = env.WithDeadline(cli.Plain(func(ctx context.Context, db *client.DB) error {
		return listApps(ctx, env, db)
	}))

	// verb returns a subcommand whose argument is an app. It also returns the command's cli.Prepare, for a guard.
	verb := func(
		name, short string, f func(context.Context, *cli.Env, *client.DB, string) error,
	) (*cobra.Command, cli.Prepare) {
		prepare := func(args []string) (cli.Action, error) {
			return func(ctx context.Context, db *client.DB) error { return f(ctx, env, db, args[0]) }, nil
		}
		return &cobra.Command{
			Use: name + " APP", Short: short, Example: "  locus app " + name + " tickets", Args: cli.ExactArgs(1),
			RunE: env.WithoutDeadline(prepare),
		}, prepare
	}

	show, _ := verb("show", "Show what an app has, and how its calls have run", showApp)
	resume, _ := verb("resume", "Resume an app's queues, triggers and schedules", resumeApp)
	drop, prepare := verb("drop", "Delete an app with its data, functions and jobs", dropApp)
	drop.RunE = env.Guard(drop, func(ctx context.Context, db *client.DB, args []string) (cli.Removal, error) {
		_, err := appclient.Read(ctx, db, args[0])
		return cli.Removal{Action: "drop", Keyspace: args[0], Span: db.Keyspace(args[0]).All()}, err
	}, env.WithoutDeadline, prepare)

	return cli.CommandGroup("app", "List, inspect and drop apps", show.Example, list, show, appLogs(env), resume, drop)
}

func resumeApp(ctx context.Context, env *cli.Env, db *client.DB, name string) error {
	plan, err := appclient.Resume(ctx, db, name)
	return reportPlan(env, plan, err, cmp.Or(strings.Join(plan.Steps, "\n"), "nothing was resumed"))
}

func dropApp(ctx context.Context, env *cli.Env, db *client.DB, name string) error {
	if err := appclient.Drop(ctx, db, name); err != nil {
		return err
	}
	return env.PrintResult(map[string]string{"dropped": name}, "dropped %s\n", name)
}

// listing collects rows both as a table and as JSON objects, whose members are named after the columns.
type listing struct {
	*output.Table
	columns []string
	objects []map[string]any
}

// newListing returns an empty listing. The names of the columns are separated by spaces.
func newListing(columns string) *listing {
	return &listing{
		output.NewTable(strings.Fields(strings.ToUpper(columns))...),
		strings.Fields(columns),
		[]map[string]any{},
	}
}

func (l *listing) add(values ...any) {
	object := make(map[string]any)
	cells := make([]string, len(values))
	for i, v := range values {
		object[l.columns[i]] = v
		cells[i] = fmt.Sprint(v)
		if _, isText := v.(string); !isText { // lists and maps need no brackets
			cells[i] = strings.TrimPrefix(strings.TrimPrefix(cells[i], "map"), "[")
			cells[i] = strings.TrimSuffix(cells[i], "]")
		}
	}
	l.objects = append(l.objects, object)
	l.Row(cells...)
}

// appStates names the state of an app, by its Record.Unfinished.
var appStates = map[bool]string{false: "deployed", true: "deploy unfinished"}

func listApps(ctx context.Context, env *cli.Env, db *client.DB) error {
	apps, err := appclient.List(ctx, db)
	if err != nil {
		return err
	}
	l := newListing("app state module")
	for _, name := range slices.Sorted(maps.Keys(apps)) {
		l.add(name, appStates[apps[name].Unfinished], apps[name].Hash)
	}
	return env.PrintResult(l.objects, "%s", l.Text(""))
}

func showApp(ctx context.Context, env *cli.Env, db *client.DB, name string) error {
	app, err := appclient.Describe(ctx, db, name)
	if err != nil {
		return err
	}
	functions, err := listCalls(ctx, db, app)
	if err != nil {
		return err
	}

	tables := newListing("table key partitioned indexes required ttl read_only fields")
	for _, table := range slices.Sorted(maps.Keys(app.Tables)) {
		t := app.Tables[table]
		indexes := make(map[string]any)
		for _, x := range t.Indexes {
			indexes[x.Name] = x.State
		}
		tables.add(name+":"+table, t.Key, !t.Colocated, indexes, t.Required, t.TTL, t.Moving, t.Schema)
	}

	queues := newListing("queue ready delayed in_flight dead paused")
	for _, q := range app.Queues {
		queues.add(q.Name, q.Ready, q.Delayed, q.InFlight, q.Dead, q.Paused)
	}

	jobs := newListing("job kind state version on")
	for _, j := range app.Jobs {
		jobs.add(j.ID, j.Kind, j.State, j.Version, output.Printable([]byte(cmp.Or(j.Cron, j.Where))))
	}

	// A user who may read the app may not be allowed to see the job of a migration.
	migrations, err := listMigrations(ctx, db, name)
	if errors.As(err, new(*client.DeniedError)) {
		fmt.Fprintln(env.Err, "the migrations are left out:", cli.ErrorLine(err))
	} else if err != nil {
		return err
	}

	// A user who may read the app may not be allowed to list its tasks either.
	stranded := newListing("removed_function waiting_calls")
	calls, err := app.StrandedCalls(ctx, db.Keyspace(name))
	if errors.As(err, new(*client.DeniedError)) {
		fmt.Fprintln(env.Err, "the waiting calls are left out:", cli.ErrorLine(err))
	} else if err != nil {
		return err
	}
	for _, function := range slices.Sorted(maps.Keys(calls)) {
		stranded.add(function, calls[function])
	}

	// In JSON, each listing is named by the plural of its first column. The text omits empty listings.
	text := fmt.Sprintf("%s: %s, module %.12s\n", name, appStates[app.Unfinished], app.Hash)
	object := map[string]any{"app": name, "state": appStates[app.Unfinished], "module": app.Hash}
	for _, l := range []*listing{tables, queues, jobs, migrations, stranded, functions} {
		object[l.columns[0]+"s"] = l.objects
		if len(l.objects) > 0 {
			text += "\n" + l.Text("")
		}
	}
	return env.PrintResult(object, "%s", text)
}

func listMigrations(ctx context.Context, db *client.DB, app string) (*listing, error) {
	all, err := appclient.Migrations(ctx, db, app)
	l := newListing("migration table state visited changed row error waits_for")
	for _, m := range all {
		l.add(m.Name, m.Table, m.State, m.Visited, m.Changed,
			escapedOnce(m.Row), escapedOnce(m.Error), escapedOnce(m.WaitsFor))
	}
	return l, err
}

// listCalls lists the active versions of an app's functions, each with its number of calls, the share of them that
// finished in one range, and the reasons why the others did not.
func listCalls(ctx context.Context, db *client.DB, app appclient.App) (*listing, error) {
	l := newListing("function kind version calls one_command others")
	report, err := db.FunctionStats(ctx, "")
	if err != nil {
		return nil, err
	}

	for _, f := range app.Functions {
		if !f.Active {
			continue
		}
		stats := client.FunctionStats{}
		share := ""
		for _, s := range report.Functions {
			if s.Name == f.Name && s.Version == f.Version && s.Calls > 0 {
				home := s.Calls
				for _, n := range s.LeftHome {
					home -= min(n, home)
				}
				stats = s
				share = fmt.Sprint(100*home/s.Calls, "%")
			}
		}
		l.add(f.Name, f.Kind, f.Version, stats.Calls, share, stats.LeftHome)
	}
	return l, nil
}
