// Package cli holds what all commands of locus share: the streams and global flags (Env), the connection to the
// cluster, timeouts, exit statuses, completion, and flags that several groups of commands use. It defines no command.
package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/cmd/locus/internal/terminal/output"
	"github.com/locuskv/locus/cmd/locus/internal/terminal/progress"
	"github.com/locuskv/locus/cmd/locus/internal/terminal/secret"
)

// DefaultTimeout bounds a command that makes one request. It is longer than any failover takes.
const DefaultTimeout = 30 * time.Second

// Streams are the standard streams and the environment of a command.
type Streams struct {
	In       io.Reader
	Out, Err io.Writer
	Getenv   func(string) string
	// HintTime, if not zero, replaces the limits of WithHintTimeout and the interval of progress lines. Tests set it, so
	// that the output of a command does not depend on the speed of the machine.
	HintTime time.Duration
}

// Env is the state that all commands share: the streams and the flags of the root command. It serves one
// command line. The flags have their values only once a command runs, not while the command tree is being built.
type Env struct {
	Streams
	Version     string // of this binary
	Addrs       []string
	Keyspace    string
	Output      string
	Hex, Tuple  bool
	Timeout     time.Duration
	WaitForNode bool // wait up to --timeout for a node to start, instead of up to reachTime
	TLS         struct{ CA, Cert, Key string }
	TokenFile   string
	token       string // from LOCUS_TOKEN; TokenFile takes precedence
	Validated   bool   // the command line was parsed and is valid
	// escapeFormulas is the flag that WithCSV adds.
	escapeFormulas bool
	// consult runs a request besides the command's own. It is nil in a command that uses no cluster.
	consult func(Action) error
	answers map[string]answer
	// Confirm asks the user whether to proceed. Only the interactive shell sets it.
	Confirm func(ctx context.Context) bool
	// SharedClient returns a client that several commands share, and the function that releases it. If it is nil, each
	// command opens a client of its own.
	SharedClient func(ctx context.Context, env *Env) (db *client.DB, done func() error, err error)
}

// Execute runs a command line on a tree that Bind has prepared, and returns its exit status.
func (env *Env) Execute(ctx context.Context, root *cobra.Command, args []string) int {
	args, err := PrepareArgs(root, args)
	if err == nil {
		root.SetArgs(append([]string{}, args...)) // cobra takes nil for the arguments of the process
		err = root.ExecuteContext(ctx)
	}
	if !env.Validated {
		err = Usage(err)
	}
	if printed := (*PrintedError)(nil); err != nil && !errors.As(err, &printed) {
		fmt.Fprintln(env.Err, ErrorLine(err))
	}
	return ExitStatus(err)
}

// ErrorLine formats an error as one line, without repeated parts and without tokens.
func ErrorLine(err error) string {
	if errors.Is(err, ErrInterrupted) {
		return ErrInterrupted.Error()
	}
	var parts []string
	for line := range strings.SplitSeq(err.Error(), "\n") {
		if line = strings.TrimSpace(line); line != "" && !slices.Contains(parts, line) {
			parts = append(parts, line)
		}
	}
	return secret.Redact(strings.Join(parts, "; "))
}

// Bind gives a command tree the streams, the global flags and completion, and returns its root.
//
// REQUIRES: all commands have been added to root.
func (env *Env) Bind(root *cobra.Command) *cobra.Command {
	root.SilenceErrors, root.SilenceUsage = true, true
	root.Args = noArguments
	root.RunE = func(cmd *cobra.Command, _ []string) error { return cmd.Help() }
	root.PersistentPreRunE = func(cmd *cobra.Command, _ []string) error { return env.Validate(cmd) }
	root.SetIn(env.In)
	root.SetOut(env.Out)
	root.SetErr(env.Err)
	root.SetFlagErrorFunc(FlagError)
	env.rootFlags(root)
	takeSeconds(root)
	env.completions(root)
	return root
}

func (env *Env) rootFlags(root *cobra.Command) {
	f := root.PersistentFlags()
	f.StringSliceVar(&env.Addrs, "addr", []string{defaultAddress}, "nodes to connect to, HOST:PORT,... (LOCUS_ADDR)")
	f.StringVarP(&env.Keyspace, "keyspace", "k", "default", "keyspace of the keys (LOCUS_KEYSPACE)")
	f.StringVarP(&env.Output, "output", "o", "text", "output format: text, json or, for lists of records, csv")
	f.BoolVar(&env.Hex, "hex", false, "read and write keys in hexadecimal")
	f.BoolVar(&env.Tuple, "tuple", false, `read and write keys as tuples, such as ("acme", 7), also outside tables`)
	f.DurationVar(&env.Timeout, "timeout", DefaultTimeout, "timeout, such as 5 (seconds), 500ms or 2m; 0 disables it")
	f.StringVar(&env.TLS.CA, "tls-ca", "", "PEM file of the CA that signed the nodes' and clients' certificates (LOCUS_TLS_CA)")
	f.StringVar(&env.TLS.Cert, "tls-cert", "", "PEM file of this node's or client's certificate (LOCUS_TLS_CERT)")
	f.StringVar(&env.TLS.Key, "tls-key", "", "PEM file of this node's or client's key (LOCUS_TLS_KEY)")
	f.StringVar(&env.TokenFile, "token-file", "", "file with the token of a user (LOCUS_TOKEN_FILE, or the token itself in LOCUS_TOKEN)")
}

// environment takes values from environment variables for flags that are not given.
func (env *Env) environment(cmd *cobra.Command) {
	fallback := func(flag, name string, set func(string)) {
		if v := env.Getenv(name); v != "" && !cmd.Flags().Changed(flag) {
			set(v)
		}
	}
	fallback("addr", "LOCUS_ADDR", func(v string) { env.Addrs = strings.Split(v, ",") })
	fallback("keyspace", "LOCUS_KEYSPACE", func(v string) { env.Keyspace = v })
	fallback("tls-ca", "LOCUS_TLS_CA", func(v string) { env.TLS.CA = v })
	fallback("tls-cert", "LOCUS_TLS_CERT", func(v string) { env.TLS.Cert = v })
	fallback("tls-key", "LOCUS_TLS_KEY", func(v string) { env.TLS.Key = v })
	fallback("token-file", "LOCUS_TOKEN_FILE", func(v string) { env.TokenFile = v })
	fallback("token-file", "LOCUS_TOKEN", func(v string) { env.token = v })
}

// Validate completes and validates the flags that all commands share.
func (env *Env) Validate(cmd *cobra.Command) error {
	env.environment(cmd)
	switch env.Output {
	case "text", "json":
	case "csv":
		if _, ok := cmd.Annotations[AnswersCSV]; !ok {
			return fmt.Errorf("%s does not support --output csv: use text or json", cmd.CommandPath())
		}
	default:
		return fmt.Errorf("--output %q must be text, json or csv", env.Output)
	}
	if secret.In(env.TokenFile) {
		return errors.New("--token-file and LOCUS_TOKEN_FILE take the name of a file; put the token itself in LOCUS_TOKEN")
	}
	if env.Hex && env.Tuple {
		return errors.New("--hex and --tuple cannot be combined")
	}
	if env.Timeout < 0 {
		return fmt.Errorf("--timeout %s is negative", env.Timeout)
	}
	env.escapeFormulas, _ = cmd.Flags().GetBool("escape-formulas") // false if the command has no such flag
	env.Validated = true
	return nil
}

// JSON says whether --output json is given.
func (env *Env) JSON() bool { return env.Output == "json" }

// Printf writes to the standard output.
func (env *Env) Printf(format string, args ...any) error {
	_, err := fmt.Fprintf(env.Out, format, args...)
	return err
}

// Println writes a line to the standard output.
func (env *Env) Println(args ...any) error {
	_, err := fmt.Fprintln(env.Out, args...)
	return err
}

// PrintResultLine is PrintResult with the JSON on one line.
func (env *Env) PrintResultLine(value any, format string, args ...any) error {
	if env.JSON() {
		return output.JSONLine(env.Out, value)
	}
	return env.Printf(format, args...)
}

// PrintResult writes a value with --output json, and else a text.
func (env *Env) PrintResult(value any, format string, args ...any) error {
	if env.JSON() {
		return output.JSON(env.Out, value)
	}
	return env.Printf(format, args...)
}

// CSV says whether --output csv is given. validate refuses it for commands that are not marked by WithCSV.
func (env *Env) CSV() bool { return env.Output == "csv" }

// AnswersCSV is the cobra annotation of commands that support --output csv.
const AnswersCSV = "csv"

// WithCSV marks a command as supporting --output csv.
func WithCSV(c *cobra.Command) *cobra.Command {
	if c.Annotations == nil {
		c.Annotations = map[string]string{}
	}
	c.Annotations[AnswersCSV] = ""
	c.Flags().Bool("escape-formulas", false, "with --output csv, put an apostrophe before cells that a spreadsheet would run as formulas")
	return c
}

// NewCSV begins CSV on the standard output. It warns of formulas, or escapes them.
func (env *Env) NewCSV(headings ...string) *output.CSV {
	return output.NewCSV(env.Out, output.Formulas{Escape: env.escapeFormulas, Warn: env.Err}, headings...)
}

// CommandGroup returns a command that only groups others.
func CommandGroup(use, short, example string, verbs ...*cobra.Command) *cobra.Command {
	c := &cobra.Command{
		Use: use, Short: short, Example: example,
		Args: noArguments,
		RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	c.AddCommand(verbs...)
	return c
}

// noArguments is for commands that only group others: an argument there is a mistyped subcommand, or asks for help.
func noArguments(cmd *cobra.Command, args []string) error {
	if len(args) > 0 && args[0] != "help" {
		return UnknownCommand(cmd, args[0])
	}
	return nil
}

// ExactArgs requires n arguments. Its error shows the command's use line.
func ExactArgs(n int) cobra.PositionalArgs {
	return func(cmd *cobra.Command, args []string) error {
		if len(args) == n {
			return nil
		}
		wanted := fmt.Sprintf("%d arguments", n)
		switch n {
		case 0:
			wanted = "no arguments"
		case 1:
			wanted = "1 argument"
		}
		return fmt.Errorf("%s takes %s, not %d: locus %s", cmd.CommandPath(), wanted, len(args), UseLine(cmd))
	}
}

// UseLine returns the synopsis of a command, without "locus".
func UseLine(cmd *cobra.Command) string {
	path := strings.Fields(cmd.CommandPath())
	return strings.Join(append(path[1:len(path)-1], cmd.Use), " ")
}

// Progress returns a reporter for the error stream: progress bars on a terminal, lines elsewhere.
func (env *Env) Progress() *progress.Reporter {
	if f, ok := env.Err.(*os.File); ok {
		return progress.New(f)
	}
	return progress.Lines(env.Err).Every(env.HintTime)
}

// CompiledDirVariable is the environment variable with the directory of compiled functions, for nodes and for "fn
// test".
const CompiledDirVariable = "LOCUS_COMPILED_DIR"
