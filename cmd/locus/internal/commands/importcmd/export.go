package importcmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/cmd/locus/internal/cli"
	"github.com/locuskv/locus/cmd/locus/internal/files/exporter"
	"github.com/locuskv/locus/cmd/locus/internal/terminal/output"
	"github.com/locuskv/locus/cmd/locus/internal/terminal/progress"
	"github.com/locuskv/locus/internal/protocol/rawclient"
)

// ExportCommand returns "locus export".
func ExportCommand(env *cli.Env) *cobra.Command {
	var (
		part    cli.SpanFlags
		replace bool
		named   string
		at      cli.AtFlag
	)
	c := &cobra.Command{
		Use: "export FILE", Short: "Write a keyspace, or a part of it, to a file that import reads",
		Long: `Write a keyspace, or a part of it, to a file, as it was at one timestamp: one record a line, a JSON object as
"scan --output json" prints it. "locus import FILE" writes the same keys and values, byte for byte, with the same
expiry times.

A name that ends in .parquet, or --format parquet, makes a Parquet file instead. It has a column for the key and a typed
column for each field of the JSON values, and "locus import FILE" restores it in the same way.

A name that ends in .gz or .zst makes a compressed file. "-" is standard output. The file gets its name when it is
complete and on the disk. An existing file is refused, or with --replace kept until then. An export can take up to an
hour.`,
		Example: "  locus export orders.jsonl.gz -k orders\n" +
			"  locus export orders.parquet -k orders\n" +
			"  locus export sessions.jsonl --prefix session/ --replace\n" +
			"  locus export - -k orders | locus import - -k copy",
		Args: cli.ExactArgs(1),
	}
	part.RegisterWithTable(c)
	at.Register(c, "export the data as of this time")
	c.Flags().BoolVar(&replace, "replace", false, "replace FILE if it exists")
	c.Flags().StringVar(&named, "format", "", "json or parquet; default: parquet if FILE ends in .parquet, otherwise json")
	run := env.WithoutDeadline(func(args []string) (cli.Action, error) {
		format, err := exporter.FormatOf(named, args[0])
		if err != nil {
			return nil, err
		}
		span, err := part.Span(env)
		if err == nil && args[0] != toOutput {
			err = exporter.Check(args[0], replace)
		}
		return func(ctx context.Context, db *client.DB) (err error) {
			defer rawclient.Of(db).Audit(ctx, "export", args[0], env.Keyspace)(&err)
			ts, err := at.Resolve(ctx, db)
			if err != nil {
				return err
			}
			ks := db.Keyspace(env.Keyspace)
			return export(ctx, env, ks, span(ks), ts, part.Selects(), args[0], format, replace)
		}, err
	})
	c.RunE = func(cmd *cobra.Command, args []string) error {
		err := run(cmd, args)
		if args[0] == toOutput && err != nil && !errors.As(err, new(*exporter.IncompleteError)) && cli.ExitStatus(err) != cli.StatusUsage {
			exporter.Stream(env.Out).Fail(err) // an import behind the pipe would take no output for an empty keyspace
		}
		return err
	}
	return c
}

// toOutput stands for standard output in place of a file.
const toOutput = "-"

// ExportedJSON is the result of an export.
type ExportedJSON struct {
	Records   int64   `json:"records"`
	Bytes     int64   `json:"bytes"`     // of keys and values
	Timestamp string  `json:"timestamp"` // of the data
	Seconds   float64 `json:"seconds"`
	Rate      float64 `json:"records_per_second"`
}

// export writes the records of a span to a file, and prints what it has done: on standard output, unless the records
// are there.
func export(ctx context.Context, env *cli.Env, ks *client.Keyspace, span client.Span, at client.Timestamp, selects func(key []byte) bool, name string, format exporter.Format, replace bool) error {
	begun, reporter := time.Now(), env.Progress()
	open := func() (*exporter.File, error) { return exporter.Stream(env.Out), nil }
	answer, to := env.Err, ""
	var seen func(int64)
	done := func() {}
	if name != toOutput {
		open = func() (*exporter.File, error) { return exporter.Create(name, replace) }
		answer, to = env.Out, " to "+name
		step := reporter.Step("exporting", 0, progress.Things)
		seen, done = step.Add, step.Done
	}
	r, err := exporter.Run(ctx, ks, span, at, selects, format, open, seen)
	done()
	if incomplete := (*exporter.IncompleteError)(nil); errors.As(err, &incomplete) && ctx.Err() != nil {
		reporter.Note(fmt.Sprintf("stopped after %s: %s", output.Quantity(r.Records, "record"), incomplete.What())) // the error is not printed
	}
	if err != nil {
		return err
	}
	if r.Note != "" {
		reporter.Note(r.Note)
	}
	return printExported(env, answer, r, time.Since(begun), ks.Name()+to)
}

func printExported(env *cli.Env, w io.Writer, r exporter.Result, took time.Duration, what string) error {
	if env.JSON() {
		return output.JSON(w, ExportedJSON{r.Records, r.Bytes, r.Timestamp.String(), took.Seconds(), float64(r.Records) / took.Seconds()})
	}
	_, err := fmt.Fprintf(w, "exported %s (%s) of %s at timestamp %s in %s: %s\n",
		output.Quantity(r.Records, "record"), output.Bytes(r.Bytes), what, r.Timestamp, output.Duration(took), output.Rate(r.Records, took))
	return err
}
