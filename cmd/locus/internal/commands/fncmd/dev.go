package fncmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os/signal"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/sync/errgroup"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/cmd/locus/internal/build/project"
	"github.com/locuskv/locus/cmd/locus/internal/cli"
	"github.com/locuskv/locus/internal/admin/appclient"
	"github.com/locuskv/locus/internal/base/lists"
	"github.com/locuskv/locus/internal/base/retry"
	"github.com/locuskv/locus/udf/wasm"
)

// keptDevVersions is how many of a function's latest versions "fn dev" keeps, as the cluster's own pruning does.
const keptDevVersions = 10

func functionDev(env *cli.Env) *cobra.Command {
	c := &cobra.Command{
		Use: "dev [DIR|FILE]", Short: "Build, test and register a project on each save, and follow its logs",
		Long: `Whenever a source file is saved, build and test the project as "locus fn test" does, and register its module if the tests
pass. An app is deployed. The logs of its functions go to standard output. Errors do not end the command; Ctrl-C does.

Use it with a cluster for development: it removes the versions that it has added itself once there are ten newer ones,
unless an unfinished job, a trigger or a schedule runs them.`,
		Example: "  locus fn dev\n  locus fn dev shop --addr 127.0.0.1:7400",
		Args:    oneProject,
	}
	name := appFlag(c)
	c.RunE = env.WithoutDeadline(func(args []string) (cli.Action, error) {
		shared, mu := *env, new(sync.Mutex)
		shared.Out, shared.Err = lockedWriter{mu, env.Out}, lockedWriter{mu, env.Err}
		p, err := openProject(&shared, args)
		return func(ctx context.Context, db *client.DB) error {
			ctx, stop := signal.NotifyContext(ctx, cli.EndingSignals()...) // also when the terminal is closed
			defer stop()
			d := &devLoop{
				env: &shared, db: db, project: p, app: *name, began: time.Now(),
				added: make(map[versionID]bool), followed: make(map[string]context.CancelFunc),
			}
			p.Watch(ctx, func(round context.Context) { d.round(ctx, round) })
			return d.followers.Wait()
		}, err
	})
	return c
}

// devLoop is the state of "fn dev". Only rounds change it, and they never overlap.
type devLoop struct {
	env       *cli.Env
	db        *client.DB
	project   *project.Project
	app       string // the flag
	began     time.Time
	added     map[versionID]bool            // for each version in the cluster, whether this command has added it
	followed  map[string]context.CancelFunc // ends the follower of a function's log
	followers errgroup.Group
}

type versionID struct {
	name, hash string
	version    uint32
}

func idOf(f client.FunctionInfo) versionID { return versionID{f.Name, f.Hash, f.Version} }

// round builds, tests and registers the project. The next save ends the context round. That does not end a registration
// which is under way, because it could then take effect after that of the newer module.
func (d *devLoop) round(ctx, round context.Context) {
	began := time.Now()
	fmt.Fprintf(d.env.Err, "%s building %s\n", began.Format(time.TimeOnly), d.project.Output)
	module, err := build(round, d.env, d.project)
	if err == nil {
		var passed []string
		if passed, err = testProject(round, d.env, d.project, module); err == nil && len(passed) > 0 {
			fmt.Fprintln(d.env.Err, "passed", strings.Join(passed, " and "))
		}
	}
	for warned := false; err == nil && round.Err() == nil; warned = true {
		err = d.register(ctx, module, began)
		if status := cli.ExitStatus(err); status != cli.StatusUnavailable && status != cli.StatusUnknown {
			break
		}
		if !warned && round.Err() == nil {
			fmt.Fprintf(d.env.Err, "%s; trying again\n", cli.ErrorLine(err))
		}
		err = retry.Sleep(round, followPause)
	}
	if err != nil && round.Err() == nil {
		if !errors.As(err, new(*cli.PrintedError)) {
			fmt.Fprintln(d.env.Err, cli.ErrorLine(err))
		}
		fmt.Fprintln(d.env.Err, "not registered; waiting for the next save")
	}
}

func (d *devLoop) register(ctx context.Context, module []byte, began time.Time) error {
	if err := d.env.Reach(ctx); err != nil {
		return err
	}
	if definition, err := wasm.Definition(ctx, module); err != nil {
		return err
	} else if definition != "" {
		return d.deploy(ctx, appclient.Module{Code: module, Definition: definition})
	}
	before, err := d.db.Functions(ctx)
	if err != nil {
		return err
	}
	limited, cancel := context.WithTimeout(ctx, registerTimeout)
	defer cancel()
	registered, err := d.db.RegisterModule(limited, module)
	if err != nil {
		return err
	}
	names := lists.Map(registered, func(f client.FunctionInfo) string { return fmt.Sprintf("%s@%d", f.Name, f.Version) })
	fmt.Fprintf(d.env.Err, "registered %s after %.1f s\n", strings.Join(names, ", "), time.Since(began).Seconds())
	d.follow(ctx, registered)
	noteJobs(ctx, d.env, d.db, registered)
	noteLeftBehind(d.env, before, registered)
	if err := d.prune(ctx, before, registered); err != nil && ctx.Err() == nil {
		fmt.Fprintf(d.env.Err, "warning: old versions stay until the next registration: %s\n", cli.ErrorLine(err))
	}
	return nil
}

func (d *devLoop) deploy(ctx context.Context, m appclient.Module) error {
	name, err := appName(d.app, d.project)
	if err != nil {
		return err
	}
	err = deploy(ctx, toStderr(d.env), d.db, name, m, appclient.Options{})

	// An app can have hundreds of functions, so one reader follows them all, unless the node is of an earlier release.
	if _, err := d.db.AppErrors(ctx, name); err == nil {
		d.follow(ctx, []client.FunctionInfo{{Name: name + ":*"}})
	} else if app, err := appclient.Describe(ctx, d.db, name); err == nil {
		d.follow(ctx, app.Functions)
	}
	return err
}

// follow prints the logs of these functions from now on, and of no others.
func (d *devLoop) follow(ctx context.Context, functions []client.FunctionInfo) {
	for name, stop := range d.followed {
		if !slices.ContainsFunc(functions, func(f client.FunctionInfo) bool { return f.Name == name }) {
			stop()
			delete(d.followed, name)
		}
	}
	for _, f := range functions {
		if d.followed[f.Name] == nil {
			ctx, stop := context.WithCancel(ctx)
			d.followed[f.Name] = stop
			// With a last answer, the reader retries even its first request.
			l := &logReader{Env: d.env, name: f.Name, label: f.Name, since: d.began, last: &client.FunctionLog{}}
			d.followers.Go(func() error { return l.follow(ctx, d.db) })
		}
	}
}

// prune removes the old versions that this command has added. The cluster would keep each one for an hour after its last
// call, in which a module with many functions can use up all versions.
func (d *devLoop) prune(ctx context.Context, before, registered []client.FunctionInfo) error {
	added := make(map[versionID]bool)
	for _, f := range registered {
		added[idOf(f)] = true
	}
	for _, f := range before {
		added[idOf(f)] = d.added[idOf(f)]
	}
	d.added = added
	jobs, err := d.db.ListJobs(ctx, client.JobFilter{Unfinished: true, Brief: true})
	if err != nil {
		return err
	}
	var removals errgroup.Group // each one waits for all nodes
	for _, latest := range registered {
		for _, f := range versionsOf(before, latest.Name) {
			// The version alone is compared, because the Work of a pipeline is not the name of its function.
			used := f.Active || slices.ContainsFunc(jobs, func(j client.JobStatus) bool { return j.Version == f.Version })
			if !added[idOf(f)] || used || f.Version+keptDevVersions > latest.Version {
				continue
			}
			removals.Go(func() error {
				if err := d.db.RemoveFunctionVersion(ctx, f.Name, f.Version); !errors.As(err, new(*client.FunctionNotFoundError)) {
					return err
				}
				return nil // the registration has pruned it
			})
		}
	}
	return removals.Wait()
}

// lockedWriter lets goroutines share a stream.
type lockedWriter struct {
	mu *sync.Mutex
	w  io.Writer
}

func (l lockedWriter) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.w.Write(p)
}
