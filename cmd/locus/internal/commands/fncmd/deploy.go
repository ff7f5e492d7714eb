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
	"github.com/spf13/pflag"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/cmd/locus/internal/build/project"
	"github.com/locuskv/locus/cmd/locus/internal/cli"
	"github.com/locuskv/locus/cmd/locus/internal/terminal/output"
	"github.com/locuskv/locus/cmd/locus/internal/terminal/progress"
	"github.com/locuskv/locus/internal/admin/appclient"
	"github.com/locuskv/locus/udf/wasm"
)

// DeployCommand returns "locus deploy".
func DeployCommand(env *cli.Env) *cobra.Command {
	c := &cobra.Command{
		Use:   "deploy [DIR|FILE]",
		Short: "Build an app, and bring the cluster up to date with its code",
		Args:  oneProject,
		Long: `Build a project as "locus fn build" does, or read a .wasm file. Then give the app exactly the functions, indexes,
triggers and schedules that the code declares, and run its new migrations. All data is kept. The later calls of a
removed function wait for its return, and "locus app show" counts them.

If a deploy stops early, run it again. To roll back, deploy the earlier code.`,
		Example: "  locus deploy\n  locus deploy tickets.wasm --app tickets-staging --dry-run",
	}

	var o appclient.Options
	name := appFlag(c)
	c.Flags().BoolVar(&o.DryRun, "dry-run", false,
		"show the plan, and count the rows that it would refuse or remove; change nothing")
	c.Flags().BoolVar(&o.AllowUnmigrated, "allow-unmigrated", false,
		"activate the code although rows break its fields until its migrations have run, or a migration has missed rows")
	c.Flags().BoolVar(&o.Prune, "prune", false,
		"also delete the tables, queues and counters that the code does not declare, with their data")
	c.SetFlagErrorFunc(func(c *cobra.Command, err error) error {
		if unknown, ok := errors.AsType[*pflag.NotExistError](err); ok && unknown.GetSpecifiedName() == "withdraw" {
			return errors.New("leave out --withdraw: every deploy removes the functions and indexes that its code lacks")
		}
		return cli.FlagError(c, err)
	})

	c.RunE = env.WithoutDeadline(func(args []string) (cli.Action, error) {
		return func(ctx context.Context, db *client.DB) error {
			app, code, err := moduleOf(ctx, env, db, *name, args)
			if err != nil {
				return err
			}
			m := appclient.Module{Code: code}
			if m.Definition, err = wasm.Definition(ctx, code); err != nil {
				return err
			}

			// Pruning deletes data, so an interactive user first sees the plan and confirms it.
			if o.Prune && !o.DryRun && env.Confirm != nil {
				preview := o
				preview.DryRun = true
				err := deploy(ctx, toStderr(env), db, app, m, preview)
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
		"the name of the app; default: that in locus.json or of the project's directory, also for a module built there")
}

// appName returns the name of a project's app: that of the flag, of its settings, or of its directory.
func appName(flag string, p *project.Project) (string, error) {
	own, err := p.App()
	return cmp.Or(flag, own), err
}

func moduleName(file string) string { return strings.TrimSuffix(filepath.Base(file), ".wasm") }

// toStderr returns a copy of env that prints its results on the error stream.
func toStderr(env *cli.Env) *cli.Env {
	changed := *env
	changed.Out = env.Err
	return &changed
}

// moduleOf reads the .wasm file that the arguments name, or else builds their project. It also names the app.
func moduleOf(
	ctx context.Context, env *cli.Env, db *client.DB, flag string, args []string,
) (app string, code []byte, err error) {
	if len(args) == 1 && filepath.Ext(args[0]) == ".wasm" {
		code, err = os.ReadFile(args[0])
		if err != nil || flag != "" {
			return flag, code, err
		}
		app, err = appOfFile(ctx, db, args[0], code)
		return app, code, err
	}
	p, err := openProject(env, args)
	if err == nil {
		app, err = appName(flag, p)
	}
	if err != nil {
		return "", nil, err
	}
	code, err = build(ctx, env, p)
	return app, code, err
}

// appOfFile returns the app for which a module was built. A module that names none goes to the app with the name of
// its file. It is an error if the user may have meant another app.
func appOfFile(ctx context.Context, db *client.DB, file string, module []byte) (string, error) {
	const ambiguous = "%s could be meant for the app %s or for %s; choose one with --app"
	named := moduleName(file)
	_, built := project.CutLabel(module)

	if built == named {
		return named, nil
	}
	apps, err := appclient.List(ctx, db)
	_, exists := apps[named]
	switch {
	case err != nil:
		return "", err
	case built != "" && exists:
		return "", fmt.Errorf(ambiguous, file, built, named)
	case built != "":
		return built, nil
	}

	for _, dir := range []string{".", filepath.Dir(file)} {
		nearby, err := project.AppIn(dir)
		if err != nil {
			return "", err
		}
		if nearby != "" && nearby != named {
			return "", fmt.Errorf(ambiguous, file, nearby, named)
		}
	}
	if !exists && len(apps) > 0 {
		return "", fmt.Errorf(ambiguous, file, slices.Min(slices.Collect(maps.Keys(apps))), "a new app "+named)
	}
	return named, nil
}

func deploy(
	ctx context.Context, env *cli.Env, db *client.DB, app string, m appclient.Module, o appclient.Options,
) error {
	m.Code, _ = project.CutLabel(m.Code) // the same code is up to date, wherever it was built
	if !env.JSON() {
		o.OnStep = func(step string) { fmt.Fprintln(env.Out, step) }
	}
	o.OnMigration = func(name string, rows int64) (func(int64, string), func()) {
		bar := env.Progress().Step(name, rows, progress.Things)
		report := func(visited int64, waitsFor string) {
			if waitsFor != "" {
				waitsFor = "waits: " + output.Printable([]byte(waitsFor))
			}
			bar.Report(visited, waitsFor)
		}
		return report, func() {
			bar.Done()
			if ctx.Err() != nil { // the error of an interrupted command is not printed
				env.Progress().Note(`the new code is active, and the migration continues; run "locus deploy" again to finish`)
			}
		}
	}

	// In each case, reportPlan prints the warnings and then returns err if there is one.
	plan, err := appclient.Deploy(ctx, db, app, m, o)
	switch {
	case len(plan.Steps) == 0:
		return reportPlan(env, plan, err, append(plan.Findings, app+" is up to date")...)
	case o.DryRun:
		lines := slices.Concat(plan.Steps, plan.Findings, plan.Obstacles, []string{"dry run: " + app + " was not changed"})
		if errors.Is(err, appclient.ErrWouldFail) {
			return cmp.Or(reportPlan(env, plan, nil, lines...), err)
		}
		return reportPlan(env, plan, err, lines...)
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
