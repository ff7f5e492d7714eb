package fncmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/cmd/locus/internal/cli"
	"github.com/locuskv/locus/cmd/locus/internal/terminal/output"
	"github.com/locuskv/locus/internal/admin/appclient"
	"github.com/locuskv/locus/udf/wasm"
)

// DeployCommand returns "locus deploy".
func DeployCommand(env *cli.Env) *cobra.Command {
	c := &cobra.Command{
		Use:   "deploy [DIR|FILE]",
		Short: "Build an app, and bring the cluster up to date with its code",
		Args:  oneProject,
		Long: `Build a project as "locus fn build" does, or read a .wasm file. Then create what the code declares, and activate its
functions. If a deploy stops early, run it again. To roll back, deploy the earlier code.`,
		Example: "  locus deploy\n  locus deploy tickets.wasm --app tickets-staging --dry-run",
	}

	var o appclient.Options
	name := appFlag(c)
	c.Flags().BoolVar(&o.DryRun, "dry-run", false, "show the plan; change nothing")
	c.Flags().BoolVar(&o.Prune, "prune", false, "remove what the code does not declare, with its data")

	c.RunE = env.WithoutDeadline(func(args []string) (cli.Action, error) {
		return func(ctx context.Context, db *client.DB) error {
			file, code, err := moduleOf(ctx, env, args)
			if err != nil {
				return err
			}
			app := appName(*name, file)
			m := appclient.Module{Code: code}
			if m.Definition, err = wasm.Definition(ctx, code); err != nil {
				return err
			}

			// Pruning deletes data, so an interactive user first sees the plan and confirms it.
			if o.Prune && !o.DryRun && env.Confirm != nil {
				err := deploy(ctx, toStderr(env), db, app, m, appclient.Options{DryRun: true, Prune: true})
				if err != nil {
					return err
				}
				if !env.Confirm(ctx) {
					return errors.New("canceled; nothing was changed")
				}
			}
			return deploy(ctx, env, db, app, m, o)
		}, nil
	})
	return c
}

func appFlag(c *cobra.Command) *string {
	return c.Flags().String("app", "",
		"the name of the app; default: that of the project's directory, or of the .wasm file")
}

func appName(flag, file string) string {
	return cmp.Or(flag, strings.TrimSuffix(filepath.Base(file), ".wasm"))
}

// toStderr returns a copy of env that prints its results on the error stream.
func toStderr(env *cli.Env) *cli.Env {
	changed := *env
	changed.Out = env.Err
	return &changed
}

// moduleOf reads the .wasm file that the arguments name, or else builds their project.
func moduleOf(ctx context.Context, env *cli.Env, args []string) (file string, code []byte, err error) {
	if len(args) == 1 && filepath.Ext(args[0]) == ".wasm" {
		code, err = os.ReadFile(args[0])
		return args[0], code, err
	}
	p, err := openProject(env, args)
	if err != nil {
		return "", nil, err
	}
	code, err = build(ctx, env, p)
	return p.Output, code, err
}

func deploy(
	ctx context.Context, env *cli.Env, db *client.DB, app string, m appclient.Module, o appclient.Options,
) error {
	if !env.JSON() {
		o.OnStep = func(step string) { fmt.Fprintln(env.Out, step) }
	}

	// In each case, reportPlan prints the warnings and then returns err if there is one.
	plan, err := appclient.Deploy(ctx, db, app, m, o)
	switch {
	case len(plan.Steps) == 0:
		return reportPlan(env, plan, err, app+" is up to date")
	case o.DryRun:
		return reportPlan(env, plan, err, append(plan.Steps, "dry run: "+app+" was not changed")...)
	}
	return reportPlan(env, plan, err, "deployed "+app)
}

// reportPlan prints the warnings of a plan and, unless it has failed, the lines of its result.
func reportPlan(env *cli.Env, plan appclient.Plan, err error, lines ...string) error {
	for _, warning := range plan.Warnings {
		fmt.Fprintln(env.Err, "warning:", warning)
	}
	if err != nil {
		return err
	}

	if len(plan.Unused) > 0 {
		lines = append(lines,
			`not in the code, and kept until "locus deploy --prune": `+strings.Join(plan.Unused, ", "))
	}
	return env.PrintResult(plan, "%s\n", strings.Join(lines, "\n"))
}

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

	return cli.CommandGroup("app", "List, inspect and drop apps", show.Example, list, show, resume, drop)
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
			cells[i] = strings.Trim(strings.TrimPrefix(cells[i], "map"), "[]")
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

	tables := newListing("table key partitioned indexes required ttl read_only")
	for _, table := range slices.Sorted(maps.Keys(app.Tables)) {
		t := app.Tables[table]
		indexes := make(map[string]any)
		for _, x := range t.Indexes {
			indexes[x.Name] = x.State
		}
		tables.add(name+":"+table, t.Key, !t.Colocated, indexes, t.Required, t.TTL, t.Moving)
	}

	queues := newListing("queue ready delayed in_flight dead paused")
	for _, q := range app.Queues {
		queues.add(q.Name, q.Ready, q.Delayed, q.InFlight, q.Dead, q.Paused)
	}

	jobs := newListing("job kind state version on")
	for _, j := range app.Jobs {
		jobs.add(j.ID, j.Kind, j.State, j.Version, output.Printable([]byte(cmp.Or(j.Cron, j.Where))))
	}

	// In JSON, each listing is named by the plural of its first column. The text omits empty listings.
	text := fmt.Sprintf("%s: %s, module %.12s\n", name, appStates[app.Unfinished], app.Hash)
	object := map[string]any{"app": name, "state": appStates[app.Unfinished], "module": app.Hash}
	for _, l := range []*listing{tables, queues, jobs, functions} {
		object[l.columns[0]+"s"] = l.objects
		if len(l.objects) > 0 {
			text += "\n" + l.Text("")
		}
	}
	return env.PrintResult(object, "%s", text)
}

// listCalls lists the active versions of an app's functions, each with its number of calls, the share of them that
// finished in one range, and the reasons why the others did not.
func listCalls(ctx context.Context, db *client.DB, app appclient.App) (*listing, error) {
	l := newListing("function kind version calls one_command others")
	report, err := db.FunctionStats(ctx, "")
	if err != nil {
		return nil, err
	}

	for _, f := range slices.DeleteFunc(app.Functions, func(f client.FunctionInfo) bool { return !f.Active }) {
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
