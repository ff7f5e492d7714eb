package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/cmd/locus/internal/output"
)

// defaultTimeout bounds a command that makes one request. It is longer than any failover takes.
const defaultTimeout = 30 * time.Second

// streams are the standard streams and the environment of a command.
type streams struct {
	in       io.Reader
	out, err io.Writer
	getenv   func(string) string
}

// app is the state that all commands share: the streams and the flags of the root command.
type app struct {
	streams
	addrs       []string
	keyspace    string
	output      string
	hex         bool
	timeout     time.Duration
	waitForNode bool // wait up to --timeout for a node to start, instead of up to reachTime
	tls         struct{ ca, cert, key string }
	validated   bool // the command line was parsed and is valid
	// sharedClient returns a client that several commands share, and the function that releases it. If it is nil, each
	// command opens a client of its own.
	sharedClient func(ctx context.Context, s *app) (db *client.DB, done func() error, err error)
}

// run executes one command line and returns its exit status. A failure prints one line on the error stream.
func run(ctx context.Context, args []string, streams streams) int {
	s := &app{streams: streams}
	root := newRoot(s)
	args, err := prepareArgs(root, args)
	if err == nil {
		root.SetArgs(append([]string{}, args...)) // cobra takes nil for the arguments of the process
		err = root.ExecuteContext(ctx)
	}
	if !s.validated {
		err = wrongUse(err)
	}
	if printed := (*printedError)(nil); err != nil && !errors.As(err, &printed) {
		fmt.Fprintln(s.err, failure(err))
	}
	return exitStatus(err)
}

// failure formats an error as one line, without repeated parts.
func failure(err error) string {
	if errors.Is(err, errInterrupted) {
		return errInterrupted.Error()
	}
	var parts []string
	for line := range strings.SplitSeq(err.Error(), "\n") {
		if line = strings.TrimSpace(line); line != "" && !slices.Contains(parts, line) {
			parts = append(parts, line)
		}
	}
	return strings.Join(parts, "; ")
}

func newRoot(s *app) *cobra.Command {
	root := &cobra.Command{
		Use:   "locus",
		Short: "A distributed ordered key-value store that runs functions where the data lives",
		Long: "Locus is a distributed ordered key-value store that runs functions where the data lives.\n" +
			"Begin with \"locus demo\", or with \"locus start --insecure\" and \"locus put hello world\".\n\n" +
			"Answers are on standard output, everything else is on standard error. For names and flags on Tab, run\n" +
			"  source <(locus completion bash)      or see locus completion --help for zsh, fish and PowerShell\n\n" + exitHelp,
		Example:       "  locus demo\n  locus start --insecure\n  locus put greeting hello && locus get greeting",
		Version:       version().line(),
		SilenceErrors: true,
		SilenceUsage:  true,
		Args:          noArguments,
		RunE:          func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
		PersistentPreRunE: func(cmd *cobra.Command, _ []string) error {
			return s.validate(cmd)
		},
	}
	root.SetVersionTemplate("locus {{.Version}}\n")
	root.SetIn(s.in)
	root.SetOut(s.out)
	root.SetErr(s.err)
	root.SetFlagErrorFunc(flagError)
	s.rootFlags(root)
	root.AddCommand(
		s.startCommand(), s.demoCommand(), s.statusCommand(), s.versionCommand(), s.simCommand(), s.checkCommand(),
		s.putCommand(), s.getCommand(), s.deleteCommand(), s.txnCommand(), s.scanCommand(), s.importCommand(), s.exportCommand(), s.queryCommand(),
		s.keyspaceCommand(), s.backupCommand(), s.restoreCommand(), s.rangeCommand(), s.nodeCommand(), s.functionCommand(), s.benchCommand(),
		s.certCommand(), s.taskCommand(), s.jobCommand(), s.expireCommand(), s.upgradeCommand(),
		s.watchCommand(), s.sinkCommand(), s.placementCommand(),
	)
	root.AddCommand(s.triggerCommand(), s.scheduleCommand(), s.windowCommand(), s.shellCommand())
	takeSeconds(root)
	s.completions(root)
	return root
}

func (s *app) rootFlags(root *cobra.Command) {
	f := root.PersistentFlags()
	f.StringSliceVar(&s.addrs, "addr", []string{defaultAddress}, "nodes to talk to, HOST:PORT,... (LOCUS_ADDR)")
	f.StringVarP(&s.keyspace, "keyspace", "k", "default", "keyspace of the keys (LOCUS_KEYSPACE)")
	f.StringVarP(&s.output, "output", "o", "text", "form of the answer: text, json or, where it is a list of records, csv")
	f.BoolVar(&s.hex, "hex", false, "read and write keys in hexadecimal")
	f.DurationVar(&s.timeout, "timeout", defaultTimeout, "give up after this long: 5 (seconds), 500ms, 2m; 0 never")
	f.StringVar(&s.tls.ca, "tls-ca", "", "PEM file of the authority that signed the nodes' and clients' certificates (LOCUS_TLS_CA)")
	f.StringVar(&s.tls.cert, "tls-cert", "", "PEM file of this node's or client's certificate (LOCUS_TLS_CERT)")
	f.StringVar(&s.tls.key, "tls-key", "", "PEM file of this node's or client's key (LOCUS_TLS_KEY)")
}

// environment takes values from environment variables for flags that are not given.
func (s *app) environment(cmd *cobra.Command) {
	env := func(flag, name string, set func(string)) {
		if v := s.getenv(name); v != "" && !cmd.Flags().Changed(flag) {
			set(v)
		}
	}
	env("addr", "LOCUS_ADDR", func(v string) { s.addrs = strings.Split(v, ",") })
	env("keyspace", "LOCUS_KEYSPACE", func(v string) { s.keyspace = v })
	env("tls-ca", "LOCUS_TLS_CA", func(v string) { s.tls.ca = v })
	env("tls-cert", "LOCUS_TLS_CERT", func(v string) { s.tls.cert = v })
	env("tls-key", "LOCUS_TLS_KEY", func(v string) { s.tls.key = v })
}

// validate completes and validates the flags that all commands share.
func (s *app) validate(cmd *cobra.Command) error {
	s.environment(cmd)
	switch s.output {
	case "text", "json":
	case "csv":
		if _, ok := cmd.Annotations[answersCSV]; !ok {
			return fmt.Errorf("%s has no --output csv: there are text and json", cmd.CommandPath())
		}
	default:
		return fmt.Errorf("--output %q is none of text, json and csv", s.output)
	}
	if s.timeout < 0 {
		return fmt.Errorf("--timeout %s is negative", s.timeout)
	}
	s.validated = true
	return nil
}

// json says whether --output json is given.
func (s *app) json() bool { return s.output == "json" }

// csv says whether --output csv is given. validate refuses it for commands that are not marked by withCSV.
func (s *app) csv() bool { return s.output == "csv" }

// answersCSV is the cobra annotation of commands that support --output csv.
const answersCSV = "csv"

// withCSV marks a command as supporting --output csv.
func withCSV(c *cobra.Command) *cobra.Command {
	if c.Annotations == nil {
		c.Annotations = map[string]string{}
	}
	c.Annotations[answersCSV] = ""
	return c
}

func (s *app) keys() output.Keys { return output.Keys{Hex: s.hex} }

// commandGroup returns a command that only groups others.
func commandGroup(use, short, example string, verbs ...*cobra.Command) *cobra.Command {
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
		return unknownCommand(cmd, args[0])
	}
	return nil
}

// exactly requires n arguments. Its error shows the command's use line.
func exactly(n int) cobra.PositionalArgs {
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
		return fmt.Errorf("%s takes %s, not %d: locus %s", cmd.CommandPath(), wanted, len(args), useLine(cmd))
	}
}

func useLine(cmd *cobra.Command) string {
	path := strings.Fields(cmd.CommandPath())
	return strings.Join(append(path[1:len(path)-1], cmd.Use), " ")
}
