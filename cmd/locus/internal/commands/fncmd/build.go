package fncmd

import (
	"bytes"
	"cmp"
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/locuskv/locus/cmd/locus/internal/build/project"
	"github.com/locuskv/locus/cmd/locus/internal/build/scaffold"
	"github.com/locuskv/locus/cmd/locus/internal/cli"
	"github.com/locuskv/locus/cmd/locus/internal/terminal/output"
	"github.com/locuskv/locus/udf/local"
)

func functionBuild(env *cli.Env) *cobra.Command {
	var to string
	c := &cobra.Command{
		Use: "build [DIR|FILE]", Short: "Build a TypeScript, JavaScript, Go, Rust or C project",
		Long: `Build the project in DIR, or in the current directory, into the module DIR/DIRNAME.wasm. The first of these applies:

  main.ts or main.js  is bundled with the JavaScript engine that "npm install" has fetched; FILE names another entry file
  build.sh            is run; the Go, Rust and C projects of "locus fn new" have one, with the compiler's options
  Go files            are compiled with "go build"`,
		Example: "  locus fn build\n  locus fn build shop/orders.ts --to orders.wasm",
		Args:    oneProject,
	}
	c.Flags().StringVar(&to, "to", "", "the file to write; default: DIR/DIRNAME.wasm")
	_ = c.RegisterFlagCompletionFunc("to", cobra.FixedCompletions(nil, cobra.ShellCompDirectiveDefault)) // the flag exists
	c.RunE = func(cmd *cobra.Command, args []string) error {
		p, err := openProject(env, args)
		if err != nil {
			return err
		}
		p.Output = cmp.Or(to, p.Output)
		return cli.CancelOnSignal(cmd.Context(), func(ctx context.Context) error {
			module, err := build(ctx, env, p)
			if err != nil {
				return err
			}
			return env.PrintResult(map[string]any{"file": p.Output, "size": len(module)}, "built %s (%s)\n", p.Output, output.Bytes(len(module)))
		})
	}
	return c
}

func oneProject(cmd *cobra.Command, args []string) error {
	if len(args) > 1 {
		return fmt.Errorf("%s takes at most 1 argument, not %d: locus %s", cmd.CommandPath(), len(args), cli.UseLine(cmd))
	}
	return nil
}

// openProject opens the project that the first argument names, or else that in the current directory.
func openProject(env *cli.Env, args []string) (*project.Project, error) {
	path := "."
	if len(args) > 0 {
		path = args[0]
	}
	p, err := project.Open(path)
	if err != nil {
		return nil, err
	}
	if p.Log, p.CacheDir = env.Err, env.Getenv(cli.CompiledDirVariable); p.CacheDir == "" {
		p.CacheDir = userCompiledDir()
	}
	if scaffold.HasOtherSDK(p.Dir) {
		fmt.Fprintln(env.Err, "warning: the project's SDK is not that of this release, so it may lack corrections; "+
			`replace it with the one in a new project from "locus fn new"`)
	}
	return p, nil
}

// build builds a project. It prints an error itself, because a compiler's message must keep its lines.
func build(ctx context.Context, env *cli.Env, p *project.Project) ([]byte, error) {
	module, err := p.Build(ctx)
	if err == nil && bytes.Contains(module, []byte("tx_")) { // without the imports of procedures, it is not worth compiling
		var app *local.App
		app, err = local.OpenApp(ctx, module, p.CacheDir) // this checks the definition
		if err == nil && app != nil {
			module, err = p.Label(module)
		}
	}
	if err != nil && ctx.Err() == nil {
		fmt.Fprintln(env.Err, err)
		return nil, cli.Printed(err)
	}
	return module, err
}
