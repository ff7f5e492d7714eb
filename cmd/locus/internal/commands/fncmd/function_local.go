package fncmd

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/cmd/locus/internal/build/project"
	"github.com/locuskv/locus/cmd/locus/internal/build/scaffold"
	"github.com/locuskv/locus/cmd/locus/internal/cli"
	"github.com/locuskv/locus/cmd/locus/internal/terminal/output"
	"github.com/locuskv/locus/udf"
	"github.com/locuskv/locus/udf/local"
)

func functionNew(env *cli.Env) *cobra.Command {
	var language string
	c := &cobra.Command{
		Use: "new NAME", Short: "Create a project for an app or a function",
		Long: "Create a folder NAME with the source of a function in TypeScript, Go, Rust or C, its tests, the SDK, and a README.\n" +
			"A TypeScript project needs \"npm install\" once. Apart from that, \"locus fn build\" needs no network.",
		Example: "  locus fn new --app --lang ts shop\n  locus fn new --lang c counter && locus fn test counter",
		Args:    cli.ExactArgs(1),
	}
	c.Flags().StringVar(&language, "lang", "", "ts, go, rust or c (required)")
	app := c.Flags().Bool("app", false, "create an app in TypeScript or Go, with a table and a queue")
	c.RunE = func(_ *cobra.Command, args []string) error {
		if language == "" {
			return errors.New("--lang is required: ts, go, rust or c")
		}
		if language == "typescript" {
			language = "ts"
		}
		if *app && language != "ts" && language != "go" {
			return errors.New("--app needs --lang ts or --lang go")
		} else if *app {
			language += "-app"
		}
		files, err := scaffold.Write(args[0], language, args[0])
		if err != nil {
			return err
		}
		if env.JSON() {
			return output.JSON(env.Out, struct {
				Folder string   `json:"folder"`
				Files  []string `json:"files"`
			}{args[0], files})
		}
		steps := "  locus fn test\n  locus fn dev\n"
		if strings.HasPrefix(language, "ts") {
			steps = "  npm install\n" + steps
		}
		return env.Printf("made %s: %d files; see %[1]s/README.md\n  cd %[1]s\n%[3]s", args[0], len(files), steps)
	}
	return c
}

// Trial holds the flags of "fn test".
type Trial struct {
	Data                                string
	function, dataKey, format, encoding string
	keys                                keysFlag
	tables, queues                      []string
	group, home, caller                 string
	ranges                              int
	dir                                 string // the directory that the names of files are relative to, if not the current one
	app                                 *local.App
}

func FunctionTest(env *cli.Env) *cobra.Command {
	var o Trial
	c := &cobra.Command{
		Use: "test [DIR [FUNCTION]|FILE.wasm] [ARG]", Short: "Run the tests of a project, or one function, without a cluster",
		Long: `With DIR alone, or in a project's directory, build the project and run its tests: the calls in tests.txt, and then "npm test"
or "go test" if it has them. A call is a function with this command's flags and argument, and begins with fresh data. The lines
after it must be in its output. It must succeed, unless a line has "error" and a part of the message:

  $ add --key visits --data data.jsonl 5
  result 42
  $ add --key visits '"five"'
  error must be a number

The calls of an app share data and a clock, which starts at 2030-01-01T00:00Z. Triggers run after each step. The line "data JSON"
expects the data of an error. Further steps are "$ .put TABLE RECORD...", "$ .rows TABLE", "$ .jobs QUEUE", "$ .reset", and
"$ .advance 10m", which runs later calls and schedules, and expires records. "$ .migrate NAME RECORD..." stores records
as earlier code has written them, and runs a migration.

With FUNCTION or FILE.wasm, run one function with the same limits and capabilities as on a node. The command prints
the function's result, its writes and log lines, and the fuel that it used. Nothing is stored.

A function on a key needs --key, or --group with the prefix of a group. Range and map functions get all records. The compiled
module is cached, so that the next run starts sooner: in the directory that LOCUS_COMPILED_DIR names, or else in the user's
cache (locus/compiled), where the oldest are deleted beyond 512 MiB.

The records come from --data: any file that "locus import" reads; "-" is standard input.
With --data-key, records are made as "locus import" makes them. Without it, they are records of "locus scan --output json", or
any others with a field "key" and a field "value". The value is the text of a JSON string, or any other JSON as it is written.
Binary data is in "key_hex" and "value_hex", or "key_base64" and "value_base64".

A procedure needs --home. For it and for a view, each record belongs to the keyspace in its field "keyspace", or else to
--keyspace. A record such as {"table":"orders","record":{"id":7}} is put into a table, which --table must define.

The argument is JSON, and null if it is missing. For a function with another codec it is passed as raw bytes.`,
		Example: "  locus fn test\n  locus fn test . add --key visits 5\n  locus fn test square.wasm 5\n" +
			"  locus fn test counter.wasm --key visits --data records.jsonl 5\n" +
			"  locus fn test flights.wasm --data flights.csv.gz --data-key origin/date:10/seq",
		Args: trialArguments,
	}
	c.Flags().StringVar(&o.function, "function", "", "name of the function, if FILE.wasm has several")
	o.addFlags(c)
	c.RunE = func(cmd *cobra.Command, args []string) error {
		if err := o.check(); err != nil {
			return err
		}
		if namesProject(args) {
			return tryProject(env, cmd, o, args)
		}
		// Files are usually named after their function.
		if name := strings.TrimSuffix(filepath.Base(args[0]), ".wasm"); !strings.ContainsFunc(name, notInName) {
			o.function = cmp.Or(o.function, name)
		}
		module, err := os.ReadFile(args[0])
		if err != nil {
			return err
		}
		return tryFunction(cmd.Context(), env, cmd, o, module, args[1:])
	}
	return c
}

// namesProject reports whether the arguments of "fn test" name a project, and not a module.
func namesProject(args []string) bool {
	if len(args) == 0 {
		return true
	}
	info, err := os.Stat(args[0])
	if err != nil { // both forms report the missing file, if they accept the arguments
		return len(args) > 2 && filepath.Ext(args[0]) != ".wasm"
	}
	return info.IsDir() || project.IsScript(args[0])
}

func trialArguments(cmd *cobra.Command, args []string) (err error) {
	isProject := namesProject(args)
	if len(args) > 3 || len(args) > 2 && !isProject {
		return fmt.Errorf("%s passes at most one argument to the function: locus %s", cmd.CommandPath(), cli.UseLine(cmd))
	}
	cmd.LocalFlags().VisitAll(func(f *pflag.Flag) {
		if isProject && f.Changed && (len(args) < 2 || f.Name == "function") {
			err = fmt.Errorf("--%s needs FILE.wasm; to call a function of a project: locus fn test DIR FUNCTION [ARG]", f.Name)
		}
	})
	return err
}

// addFlags adds the flags that describe a call.
func (o *Trial) addFlags(c *cobra.Command) {
	f := c.Flags()
	f.Var(&o.keys, "key", "the key that the function is called on; repeat it for several keys")
	f.StringVar(&o.group, "group", "", "the prefix of a group that the function is called on")
	f.StringVar(&o.home, "home", "", "the home key of a procedure")
	f.StringVar(&o.caller, "caller", "", "the name of the user who calls a procedure; no grants are checked")
	f.StringArrayVar(&o.tables, "table", nil, "NAME=FILE: create a table for a procedure or view from the JSON definition in FILE; can be repeated")
	f.StringArrayVar(&o.queues, "queue", nil, "KEYSPACE/NAME: open a queue for a procedure; can be repeated")
	f.StringVar(&o.Data, "data", "", "file of records")
	f.StringVar(&o.dataKey, "data-key", "", "the fields that form a record's key, like --key of import")
	f.StringVar(&o.format, "format", "", "csv, json or lines; default: detected from the start of the file")
	f.StringVar(&o.encoding, "encoding", "", "character encoding of --data, for example windows-1252; default: detect UTF-8 or UTF-16")
	f.IntVar(&o.ranges, "ranges", 3, "number of ranges to split the records into, for a range function")
}

func (o *Trial) check() error {
	if o.ranges < 1 {
		return fmt.Errorf("--ranges %d is less than 1", o.ranges)
	}
	if len(o.keys) > 0 && o.group != "" {
		return errors.New("--key and --group cannot be used together")
	}
	return nil
}

func (o *Trial) path(file string) string {
	if o.dir == "" || filepath.IsAbs(file) {
		return file
	}
	return filepath.Join(o.dir, file)
}

// tryFunction runs a function and prints its report. args has its argument, if there is one.
func tryFunction(ctx context.Context, env *cli.Env, cmd *cobra.Command, o Trial, module []byte, args []string) error {
	env.Tuple = env.Tuple || cmd.Flags().Changed("table") && !env.Hex // no cluster can say that the keyspace has tables
	list, err1 := o.keys.parse(env)
	group, err2 := env.Keys().Parse(o.group)
	home, err3 := parseHome(env, cmd, o.home)
	if err := cmp.Or(err1, err2, err3); err != nil {
		return err
	}
	var key []byte
	if len(list) == 1 {
		key, list = list[0], nil
	}
	data, err := TrialRecords(env, o)
	if err != nil {
		return err
	}
	var argument []byte
	if len(args) > 0 {
		argument = []byte(args[0])
	}
	if cmd.Flags().Changed("timeout") { // otherwise the amount of data bounds the run, and fuel bounds the function
		limited, cancel := env.WithTimeout(ctx)
		defer cancel()
		ctx = limited
	}
	report, err := runTrial(ctx, env, o.app, module, local.Options{
		Function: o.function, Key: key, Keys: list, Group: group, Argument: argument,
		Records: data.Records, Expires: data.expires, Parts: o.ranges, Home: home, Keyspaces: data.keyspaces,
		Tables: data.tables, Queues: data.queues, Caller: o.caller,
	})
	if err != nil {
		printLog(env, report.Logs)
		if failed, ok := errors.AsType[*client.FunctionError](err); ok && failed.Data != "" {
			fmt.Fprintln(env.Err, "data    ", shown(udf.CodecJSON, []byte(failed.Data)))
		}
		if errors.Is(err, context.DeadlineExceeded) && ctx.Err() != nil {
			return fmt.Errorf("%s did not finish within --timeout %s", cmd.CommandPath(), env.Timeout)
		}
		if report.Kind == udf.KindProcedure && o.home == "" && !strings.Contains(report.Function, ":") {
			return fmt.Errorf("%w; use --home", err)
		}
		return err
	}
	if env.JSON() {
		return output.JSON(env.Out, newTrialJSON(report))
	}
	return printTrial(env, report)
}

// notInName says whether a character is not allowed in the name of a function. It may reject some that are allowed.
func notInName(r rune) bool {
	return !(r >= 'a' && r <= 'z' || r >= 'A' && r <= 'Z' || r >= '0' && r <= '9' || r == '-' || r == '_')
}

// trialJSON is a report in --output json.
type trialJSON struct {
	Function string         `json:"function"`
	Kind     string         `json:"kind"`
	Codec    string         `json:"codec"`
	Result   *string        `json:"result,omitempty"`
	Base64   []byte         `json:"result_base64,omitempty"`
	Outputs  []output.Value `json:"outputs,omitempty"`
	Writes   []writeJSON    `json:"writes"`
	Sent     []sentJSON     `json:"sent,omitempty"`
	Logs     []string       `json:"logs"`
	Records  int            `json:"records"`
	Fuel     uint64         `json:"fuel"`
}

// sentJSON is a call that the function has sent to another key.
type sentJSON struct {
	Keyspace string `json:"keyspace"`
	Key      string `json:"key"`
	Function string `json:"function"`
	Argument string `json:"argument"`
}

func newTrialJSON(r *local.Report) trialJSON {
	result := output.NewValue(r.Result)
	out := trialJSON{
		Function: r.Function, Kind: r.Kind.String(), Codec: r.Codec.String(), Result: result.Text, Base64: result.Base64,
		Writes: []writeJSON{}, Logs: append([]string{}, r.Logs...), Records: r.Records, Fuel: r.Fuel,
	}
	if r.Kind == udf.KindMap {
		out.Result = nil
	}
	for _, o := range r.Outputs {
		out.Outputs = append(out.Outputs, output.NewValue(o))
	}
	for _, w := range r.Writes {
		out.Writes = append(out.Writes, toWriteJSON(w.Keyspace, output.Printable(w.Key), w.Value, w.Deleted, w.TTL))
	}
	for _, m := range r.Sent {
		out.Sent = append(out.Sent, sentJSON{m.Keyspace, output.Printable(m.Key), m.Function, shown(m.Codec, m.Argument)})
	}
	return out
}

// printTrial prints a report as text: one item a line, after its name.
func printTrial(env *cli.Env, r *local.Report) error {
	var lines []string
	line := func(name, format string, args ...any) {
		lines = append(lines, fmt.Sprintf("%-8s ", name)+fmt.Sprintf(format, args...))
	}
	if r.Kind != udf.KindMap {
		line("result", "%s", shown(r.Codec, r.Result))
	}
	for _, o := range r.Outputs {
		line("output", "%s", shown(r.Codec, o))
	}
	for _, w := range r.Writes {
		key := env.Keys().Text(w.Key)
		if w.Keyspace != "" {
			key = output.Printable([]byte(w.Keyspace)) + ": " + key
		}
		switch {
		case w.Deleted:
			line("deleted", "%s", key)
		case w.TTL > 0:
			line("wrote", "%s = %s, expires after %s", key, output.Printable(w.Value), w.TTL.Round(time.Millisecond))
		default:
			line("wrote", "%s = %s", key, output.Printable(w.Value))
		}
	}
	for _, m := range r.Sent {
		line("sent", "%s of %s/%s: %s", output.Printable([]byte(m.Function)), output.Printable([]byte(m.Keyspace)), env.Keys().Text(m.Key), shown(m.Codec, m.Argument))
	}
	for _, l := range r.Logs {
		line("log", "%s", escapedOnce(l))
	}
	if r.Kind == udf.KindRange || r.Kind == udf.KindMap {
		line("records", "%s (%s)", output.Count(r.Records), output.Bytes(r.Bytes))
	}
	line("fuel", "%s", output.Count(r.Fuel))
	return env.Println(strings.Join(lines, "\n"))
}

// shown formats a result as one line.
func shown(codec udf.Codec, b []byte) string {
	if codec == udf.CodecJSON && json.Valid(b) {
		return string(output.PlainJSON(b))
	}
	return output.Printable(b)
}
