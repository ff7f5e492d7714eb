package fncmd

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/locuskv/locus/cmd/locus/internal/build/project"
	"github.com/locuskv/locus/cmd/locus/internal/cli"
	"github.com/locuskv/locus/cmd/locus/internal/terminal/output"
	"github.com/locuskv/locus/cmd/locus/internal/terminal/prompt"
	"github.com/locuskv/locus/internal/text/exactjson"
	"github.com/locuskv/locus/udf/local"
)

// tryProject builds a project, and calls the function that the arguments name, or else runs the project's tests.
func tryProject(env *cli.Env, cmd *cobra.Command, o Trial, args []string) error {
	p, err := openProject(env, args)
	if err != nil {
		return err
	}
	var module []byte
	var passed []string
	err = cli.CancelOnSignal(cmd.Context(), func(ctx context.Context) (err error) {
		if module, err = build(ctx, env, p); err == nil && len(args) < 2 {
			passed, err = testProject(ctx, env, p, module)
		}
		return err
	})
	switch {
	case err != nil:
		return err
	case len(args) > 1:
		o.function = args[1]
		return tryFunction(cmd.Context(), env, cmd, o, module, args[2:])
	case len(passed) == 0:
		return fmt.Errorf(`the project has no tests; "locus fn test --help" shows how to write %s`, project.TestsFile)
	}
	return env.PrintResult(map[string]any{"passed": passed}, "passed %s\n", strings.Join(passed, " and "))
}

// testProject runs the calls in a project's file of tests, and then its test program. It prints each call that fails,
// and returns descriptions of what has passed.
func testProject(ctx context.Context, env *cli.Env, p *project.Project, module []byte) (passed []string, err error) {
	file := filepath.Join(p.Dir, project.TestsFile)
	calls, err := readCalls(file)
	if err != nil {
		return nil, err
	}
	app, _ := local.OpenApp(ctx, module, p.CacheDir) // after an error, each call fails
	name, err := p.App()
	if app != nil && name != "" {
		err = app.Rename(name)
	}
	if err != nil {
		return nil, err
	}
	failed := 0
	for _, c := range calls {
		got := c.output(ctx, env, Trial{dir: p.Dir, app: app}, module)
		if ctx.Err() != nil {
			return nil, ctx.Err()
		}
		if want := c.unmet(got); want != "" {
			failed++
			fmt.Fprintf(env.Err, "%s:%d: %s\n  want  %s\n  got   %s\n", file, c.line, c.command, want, strings.Join(got, "\n        "))
		}
	}
	all := output.Quantity(int64(len(calls)), "call") + " in " + file
	if failed > 0 {
		return nil, fmt.Errorf("%d of %s failed", failed, all)
	} else if len(calls) > 0 {
		passed = append(passed, all)
	}
	program, err := p.Test(ctx)
	if program != "" {
		passed = append(passed, program)
	}
	return passed, err
}

// testCall is a call in a file of tests, with the lines that its output must have.
type testCall struct {
	line    int
	command string
	want    []string
}

// readCalls reads a file of tests. A missing file has none.
func readCalls(file string) (calls []testCall, err error) {
	text, err := os.ReadFile(file)
	if errors.Is(err, os.ErrNotExist) {
		return nil, nil
	}
	for i, line := range strings.Split(strings.TrimPrefix(string(text), "\ufeff"), "\n") {
		last := len(calls) - 1
		switch line = strings.TrimSpace(line); {
		case line == "" || line[0] == '#':
		case line[0] == '$':
			calls = append(calls, testCall{line: i + 1, command: strings.TrimSpace(line[1:])})
		case last < 0:
			return nil, fmt.Errorf(`%s:%d: a test must begin with "$ FUNCTION"`, file, i+1)
		case prompt.Split(calls[last].command).Open: // after a backslash, or inside quotes
			calls[last].command += "\n" + line
		default:
			calls[last].want = append(calls[last].want, line)
		}
	}
	return calls, err
}

// output returns the lines that "fn test" prints for the call. An error is the last one.
func (c testCall) output(ctx context.Context, env *cli.Env, o Trial, module []byte) []string {
	var out strings.Builder
	streams := cli.Streams{In: strings.NewReader(""), Out: &out, Err: &out, Getenv: env.Getenv}
	if err := c.run(ctx, &cli.Env{Streams: streams, Output: "text"}, o, module); err != nil {
		out.WriteString("error    " + cli.ErrorLine(err))
	}
	return strings.Split(strings.TrimSuffix(out.String(), "\n"), "\n")
}

func (c testCall) run(ctx context.Context, env *cli.Env, o Trial, module []byte) error {
	line := prompt.Split(c.command)
	if line.Open || line.HasPipe || line.Operator != "" {
		return errors.New("the call has an unclosed quote, or an operator of a shell")
	}
	if o.app != nil && strings.HasPrefix(c.command, ".") {
		report, err := o.app.Step(ctx, line.Words[0], line.Words[1:]...)
		return errors.Join(err, printTrial(env, report))
	}
	cmd := &cobra.Command{Use: "test"}
	o.addFlags(cmd)
	cmd.Flags().StringVarP(&env.Keyspace, "keyspace", "k", "default", "")
	cmd.Flags().BoolVar(&env.Hex, "hex", false, "")
	cmd.Flags().BoolVar(&env.Tuple, "tuple", false, "")
	args, err := cli.PrepareArgs(cmd, line.Words)
	if err := errors.Join(err, cmd.ParseFlags(args), o.check()); err != nil {
		return err
	}
	if args = cmd.Flags().Args(); len(args) < 1 || len(args) > 2 {
		return errors.New("a call has the name of a function and at most one argument; put JSON in single quotes")
	}
	o.function = args[0]
	return tryFunction(ctx, env, cmd, o, module, args[1:])
}

// unmet returns the first expectation that the output does not meet, or "".
func (c testCall) unmet(got []string) string {
	for _, want := range c.want {
		i := slices.IndexFunc(got, func(line string) bool { return matches(line, want) })
		if i < 0 {
			return want
		}
		got = slices.Concat(got[:i], got[i+1:])
	}
	if slices.ContainsFunc(got, func(line string) bool { return matches(line, "error") }) {
		return "no error"
	}
	return ""
}

// matches reports whether a line of output has the wanted label and text. Of an error, a part of the text is enough.
func matches(line, want string) bool {
	label, text, _ := strings.Cut(line, " ")
	wantLabel, wantText, _ := strings.Cut(want, " ")
	text, wantText = strings.TrimSpace(text), strings.TrimSpace(wantText)
	var got, wanted any // the order of an object's fields does not matter
	isJSON := exactjson.Unmarshal([]byte(text), &got) == nil && exactjson.Unmarshal([]byte(wantText), &wanted) == nil
	same := text == wantText || isJSON && strings.Contains(text, "{") && reflect.DeepEqual(got, wanted)
	return label == wantLabel && (same || label == "error" && strings.Contains(text, wantText))
}
