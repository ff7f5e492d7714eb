package fncmd

import (
	"context"
	"fmt"
	"os"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/cmd/locus/internal/cli"
	"github.com/locuskv/locus/cmd/locus/internal/terminal/output"
	"github.com/locuskv/locus/cmd/locus/internal/terminal/progress"
	"github.com/locuskv/locus/internal/base/lists"
)

// registerTimeout bounds "fn register". A module has up to 8 MiB, and waits with the other writes of a busy cluster.
const registerTimeout = 3 * time.Minute

func functionRegister(env *cli.Env) *cobra.Command {
	var inactive bool
	c := &cobra.Command{
		Use: "register [NAME] FILE.wasm", Short: "Store a WebAssembly module as the next version of its functions",
		Long: "Store a WebAssembly module as the next version of all its functions, and activate them together: calls that begin\n" +
			"afterwards run them, on every node. With NAME, register only that function, or give that name to the module's only one.\n" +
			"Registering a module again adds no version, but activates those that it has, which rolls a deployment back.\n" +
			"For an app, use \"locus deploy\" instead.\n\n" +
			"Versions before the latest ten are pruned, unless they are active, are needed for a rollback or a job, or have run in the last\n" +
			"hour. Those that a task, trigger or schedule has named stay until \"locus fn remove\".",
		Example: "  locus fn register app.wasm\n  locus fn register --inactive total total.wasm && locus fn run total@2 && locus fn activate total 2",
		Args: func(cmd *cobra.Command, args []string) error {
			if len(args) == 1 || len(args) == 2 {
				return nil
			}
			return fmt.Errorf("%s takes 1 or 2 arguments, not %d: locus %s", cmd.CommandPath(), len(args), cli.UseLine(cmd))
		},
	}
	c.Flags().BoolVar(&inactive, "inactive", false, "keep the active versions; the new ones run only for calls that name them")
	c.RunE = env.WithAtLeast(registerTimeout, func(args []string) (cli.Action, error) {
		module, err := os.ReadFile(args[len(args)-1])
		var opts []client.RegisterOption
		if inactive {
			opts = append(opts, client.Inactive())
		}
		return func(ctx context.Context, db *client.DB) error {
			before, _ := db.Functions(ctx) // the lists are only for warnings
			registered, err := register(ctx, env.Progress(), db, args, module, opts)
			if err != nil {
				return err
			}
			after, _ := db.Functions(ctx)
			for _, f := range registered {
				if !inactive {
					warnOfKind(env, activeVersion(versionsOf(before, f.Name)), f)
				}
				notePruned(env, versionsOf(before, f.Name), versionsOf(after, f.Name))
			}
			if !inactive {
				noteJobs(ctx, env, db, registered)
			}
			if len(args) == 1 && !inactive {
				noteLeftBehind(env, before, registered)
			}
			switch {
			case env.JSON() && len(args) == 2:
				return output.JSON(env.Out, toFunctionJSON(registered[0]))
			case env.JSON():
				return output.JSON(env.Out, lists.Map(registered, toFunctionJSON))
			}
			for _, f := range registered {
				if _, err := fmt.Fprintf(env.Out, "registered %s version %d (%s, %s)\n", f.Name, f.Version, f.Kind, output.Bytes(f.Size)); err != nil {
					return err
				}
			}
			return nil
		}, err
	})
	return c
}

// register registers the function that args name, or else the whole module, and shows what it waits for.
func register(ctx context.Context, r *progress.Reporter, db *client.DB, args []string, module []byte, opts []client.RegisterOption) ([]client.FunctionInfo, error) {
	step := r.Step("registering", 0, progress.Things)
	defer func() { step.Done() }()
	if len(args) == 2 {
		f, err := db.RegisterFunction(ctx, args[0], module, opts...)
		return []client.FunctionInfo{f}, err
	}
	return db.RegisterModule(ctx, module, append(opts, client.OnRegisterStage(func(stage string) {
		step.Done()
		step = r.Step(stage, 0, progress.Things)
	}))...)
}

// notePruned names the versions of a function that a registration has removed.
func notePruned(env *cli.Env, before, after []client.FunctionInfo) {
	for _, f := range before {
		if len(after) > 0 && !slices.ContainsFunc(after, func(kept client.FunctionInfo) bool { return kept.Version == f.Version }) {
			fmt.Fprintf(env.Err, "pruned %s version %d, which was old and unused\n", f.Name, f.Version)
		}
	}
}

// noteJobs names the jobs that keep running another version of a function, since a job does not follow the active one.
func noteJobs(ctx context.Context, env *cli.Env, db *client.DB, registered []client.FunctionInfo) {
	ctx, cancel := env.WithHintTimeout(ctx, 2*time.Second)
	defer cancel()
	jobs, _ := db.ListJobs(ctx, client.JobFilter{Unfinished: true, Brief: true})
	for _, j := range jobs {
		for _, f := range registered {
			id := output.Printable([]byte(j.ID))
			if j.Work == f.Name && j.Version != 0 && j.Version != f.Version {
				fmt.Fprintf(env.Err, "warning: %s %s still runs %s version %d; to change that: locus job pause %[2]s; locus job resume %[2]s --version %[5]d\n",
					j.Kind, id, f.Name, j.Version, f.Version)
			}
		}
	}
}

// noteLeftBehind names the functions that still run a module which the registration has replaced for others.
func noteLeftBehind(env *cli.Env, before, registered []client.FunctionInfo) {
	declared, replaced := make(map[string]bool), make(map[string]bool)
	for _, f := range registered {
		declared[f.Name] = true
		if was := activeVersion(versionsOf(before, f.Name)); was.Version != 0 && was.Hash != f.Hash {
			replaced[was.Hash] = true
		}
	}
	for _, f := range before {
		if f.Active && replaced[f.Hash] && !declared[f.Name] {
			fmt.Fprintf(env.Err, "warning: the module has no function %q, which still runs version %d; \"locus fn remove %s\" removes it\n", f.Name, f.Version, f.Name)
		}
	}
}
