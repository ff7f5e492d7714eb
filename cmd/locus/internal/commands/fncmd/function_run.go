package fncmd

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"iter"
	"os"
	"path/filepath"
	"time"

	"github.com/spf13/cobra"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/cmd/locus/internal/cli"
	"github.com/locuskv/locus/cmd/locus/internal/terminal/progress"
)

// runFlags holds the flags of "fn run".
type runFlags struct {
	cli.FunctionFlags
	part    cli.SpanFlags
	table   string // as RunSpan returns it
	stream  bool
	ordered bool
	hold    time.Duration
	resume  string
	explain bool
	at      cli.AtFlag
}

func functionRun(env *cli.Env) *cobra.Command {
	var f runFlags
	c := &cobra.Command{
		Use: "run NAME[@VERSION] [ARG]", Short: "Run a range or map function over a keyspace or a part of it",
		Long: "Run a range function over --keyspace, or a part of it, and print its result; or, with --stream, a map function,\n" +
			"and print its outputs as they arrive, one per line. It runs on the nodes that store the data, at one timestamp. The argument\n" +
			"is JSON; without one it is null, and \"-\" takes it from standard input.\n\n" +
			"With --resume FILE, the run stores its position in the file. If it is interrupted, the same command continues from there, at\n" +
			"the same timestamp, within an hour and as long as that timestamp can be read (--hold). Outputs of the last page may be\n" +
			"repeated. The file is removed at the end of the run.\n\n" +
			"--explain also prints on standard error: before the run its ranges, their leaseholders and an estimate from a sample;\n" +
			"after it the time and data of each range. With --output json, each of the two is one line.",
		Example: "  locus fn run flights-delays -k flights\n  locus fn run flights-delays -k flights --prefix LAS/ --explain\n" +
			"  locus fn run find '\"hello\"' --stream\n  locus fn run find '\"hello\"' --stream --resume find.run --hold 1h",
		Args: cli.NameAndArgument,
	}
	f.Register(c)
	f.part.RegisterWithTable(c)
	f.at.Register(c, "read the data as of this time")
	c.Flags().BoolVar(&f.stream, "stream", false, "run a map function, and print its outputs as they come")
	c.Flags().BoolVar(&f.ordered, "key-order", false, "print outputs in the order of the keys; with --stream")
	c.Flags().DurationVar(&f.hold, "hold", 0, "keep the run's timestamp readable for this long, at most 1h; 0: 10 minutes")
	c.Flags().StringVar(&f.resume, "resume", "", "store the position of the run in this file, and continue from there")
	c.Flags().BoolVar(&f.explain, "explain", false, "print what the run will read, and the time and data used per range")
	c.RunE = env.WithChosenDeadline(func(args []string) (cli.Action, error) {
		name, err0 := f.Name(args[0])
		argument, err1 := f.Argument(env, args[1:])
		span, table, err2 := f.part.RunSpan(env)
		f.table = table
		from, err3 := readContinuation(f.resume)
		var err4 error
		if f.ordered && !f.stream {
			err4 = errors.New("--key-order requires --stream")
		}
		return func(ctx context.Context, db *client.DB) error {
			at, err := f.at.Resolve(ctx, db)
			if err == nil {
				err = runFunction(ctx, env, &f, name, span(db.Keyspace(env.Keyspace)), at, argument, from)
			}
			return f.SuggestUse(ctx, env, db, name, err, func(kind string) string { return runHint(kind, f.stream) })
		}, cmp.Or(err0, err1, err2, err3, err4)
	})
	return c
}

// runFunction runs a function to its end, and then removes the file that held the continuation.
func runFunction(ctx context.Context, env *cli.Env, f *runFlags, name string, span client.Span, at client.Timestamp, argument []byte, from client.Continuation) error {
	reporter := env.Progress()
	opts := []client.RunOption{client.Hold(f.hold), client.Continue(from), client.AtTimestamp(at), printWarnings(reporter)}
	var unwritten error
	if f.resume != "" {
		opts = append(opts, client.OnContinuation(func(c client.Continuation) { unwritten = writeContinuation(f.resume, c) }))
	}
	if f.explain {
		opts = append(opts, Explain(env))
	}
	var err error
	if f.stream {
		if f.ordered {
			opts = append(opts, client.KeyOrder())
		}
		err = streamOver(ctx, env, f, name, span, argument, opts...)
	} else {
		var result []byte
		step := reporter.Step("running "+name, 0, progress.Things)
		opts = append(opts, client.OnProgress(func(p client.Progress) { step.Set(int64(p.Records)) }))
		result, err = runOver(ctx, f, name, span, argument, opts...)
		step.Done()
		if err == nil {
			err = printResult(env, result, f.Raw)
		}
	}
	if err != nil || f.resume == "" {
		return withLog(env, err)
	}
	if unwritten != nil {
		return unwritten
	}
	if err := os.Remove(f.resume); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// readContinuation reads the continuation that a run left in a file. It is nil if there is no such file, or if name is
// empty.
func readContinuation(name string) (client.Continuation, error) {
	if name == "" {
		return nil, nil
	}
	c, err := os.ReadFile(name)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err == nil && client.Continuation(c).Timestamp() == 0 {
		err = fmt.Errorf("%s is not a file written by --resume: choose another file, or remove it", name)
	}
	return c, err
}

// writeContinuation replaces the file atomically, so that it holds the old or the new continuation whenever the process
// ends.
func writeContinuation(name string, c client.Continuation) error {
	tmp, err := os.CreateTemp(filepath.Dir(name), filepath.Base(name)+".tmp*")
	if err != nil {
		return err
	}
	_, err = tmp.Write(c)
	if err = cmp.Or(err, tmp.Close()); err == nil {
		err = os.Rename(tmp.Name(), name)
	}
	if err != nil {
		_ = os.Remove(tmp.Name())
	}
	return err
}

// runOver runs a range function whose argument and result types are known only at run time.
func runOver(ctx context.Context, f *runFlags, name string, span client.Span, arg []byte, opts ...client.RunOption) ([]byte, error) {
	if f.Raw {
		return client.NewRangeFunc[[]byte, []byte](name, f.Options()...).InTable(f.table).Run(ctx, span, arg, opts...)
	}
	return client.NewRangeFunc[json.RawMessage, json.RawMessage](name, f.Options()...).InTable(f.table).Run(ctx, span, arg, opts...)
}

// streamOver runs a map function whose types are known only at run time, and prints its outputs as they arrive.
func streamOver(ctx context.Context, env *cli.Env, f *runFlags, name string, span client.Span, arg []byte, opts ...client.RunOption) error {
	if f.Raw {
		return printLines(env.Out, client.NewRangeFunc[[]byte, []byte](name, f.Options()...).InTable(f.table).Stream(ctx, span, arg, opts...))
	}
	return printLines(env.Out, client.NewRangeFunc[json.RawMessage, json.RawMessage](name, f.Options()...).InTable(f.table).Stream(ctx, span, arg, opts...))
}

func printLines[T ~[]byte](w io.Writer, outputs iter.Seq2[T, error]) error {
	for o, err := range outputs {
		if err == nil {
			_, err = fmt.Fprintf(w, "%s\n", o)
		}
		if err != nil {
			return err
		}
	}
	return nil
}
