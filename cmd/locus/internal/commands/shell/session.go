package shell

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/cmd/locus/internal/cli"
	"github.com/locuskv/locus/cmd/locus/internal/terminal/output"
	"github.com/locuskv/locus/cmd/locus/internal/terminal/prompt"
)

// session runs command lines one after another. Each line gets a new command tree, because cobra's commands keep the
// flags of the line that they have parsed. The state that outlives a line is here.
type session struct {
	env        *cli.Env
	newRoot    func(*cli.Env) *cobra.Command
	flags      *pflag.FlagSet // defaults of the commands' flags
	timing     bool           // print how long each command took
	toTerminal bool           // answers go to a terminal
	connection connection
}

func newSession(env *cli.Env, flags *pflag.FlagSet, newRoot func(*cli.Env) *cobra.Command) *session {
	return &session{env: env, flags: flags, newRoot: newRoot}
}

// errExit ends a session.
var errExit = errors.New("exit")

// scriptError reports the failures of a script that ran with --keep-going.
type scriptError struct {
	count int
	first error
}

func (e *scriptError) Error() string {
	if e.count == 1 {
		return "1 command failed"
	}
	return fmt.Sprintf("%d commands failed", e.count)
}

func (e *scriptError) Unwrap() error { return e.first }

// prompt returns the text of the prompt: the keyspace that commands use.
func (p *session) prompt() string {
	name := []rune(output.Printable([]byte(p.flags.Lookup("keyspace").Value.String())))
	if len(name) > maxPromptName {
		name = append(name[:maxPromptName-1], '…')
	}
	return string(name) + "> "
}

// maxPromptName bounds the prompt, so that a narrow terminal has room for a command.
const maxPromptName = 24

// execute runs one command line, and writes its answer to out.
func (p *session) execute(ctx context.Context, words []string, out io.Writer) error {
	env, root := p.tree(out)
	words, err := normalizeCommand(root, words)
	if err != nil {
		return cli.Usage(err)
	}
	if c, _, err := root.Find(words); err == nil && env.CSV() {
		if _, ok := c.Annotations[cli.AnswersCSV]; !ok {
			env.Output = "text" // a command without CSV ignores "set output csv", but refuses its own --output csv
		}
	}
	if words, err = cli.PrepareArgs(root, words); err != nil {
		return err
	}
	root.SetArgs(words)
	err = cli.Interruptible(ctx, cleanupTime, root.ExecuteContext)
	switch {
	case err != nil && errors.Is(ctx.Err(), context.Canceled):
		return cli.ErrInterrupted
	case errors.Is(err, cli.ErrInterrupted): // the command may still be running, so its state must not be read
		return err
	case !env.Validated:
		return cli.Usage(err)
	}
	return err
}

// cleanupTime is how long an interrupted command may take to end the processes that it started. A second Ctrl-C returns
// to the prompt at once.
const cleanupTime = time.Minute

// tree returns a new command tree for one line, and the state that its commands share.
func (p *session) tree(out io.Writer) (*cli.Env, *cobra.Command) {
	env := &cli.Env{Streams: p.env.Streams, SharedClient: p.connection.client, Confirm: p.env.Confirm}
	env.In, env.Out = noInput{}, out
	root := p.newRoot(env)
	p.copySettings(root.PersistentFlags())
	for _, c := range root.Commands() {
		if why := notInShell[c.Name()]; why != "" {
			disable(c, why)
		}
	}
	completion := &cobra.Command{Use: "completion"}
	disable(completion, notInShell["completion"])
	root.AddCommand(completion, p.useCommand(env), p.setCommand(env), exitCommand())
	help := root.HelpFunc()
	root.SetHelpFunc(func(cmd *cobra.Command, args []string) {
		if cmd != root {
			help(cmd, args)
			return
		}
		_ = overview(root, out) // if the terminal is gone, the next read ends the session
	})
	return env, root
}

// noInput is the standard input of the session's commands. It fails every read, because the session reads its commands
// there.
type noInput struct{}

func (noInput) Read([]byte) (int, error) {
	return 0, errors.New("the shell reads its commands from standard input; name a file instead")
}

// notInShell lists the commands that are not available in a session, and why.
var notInShell = map[string]string{
	"start":      "a node runs until it is stopped: start it in a terminal of its own",
	"demo":       "the demo runs its own nodes: start it in a terminal of its own",
	"lock":       "the command that it runs needs the terminal: start it in a terminal of its own",
	"sink":       "a sink runs until it is stopped: start it in a terminal of its own",
	"shell":      "already in the shell",
	"completion": "tab completion is built in; the scripts are for other shells",
}

func disable(c *cobra.Command, why string) {
	name := c.Name()
	c.Hidden = true
	c.Args = cobra.ArbitraryArgs
	c.FParseErrWhitelist.UnknownFlags = true
	c.RunE = func(*cobra.Command, []string) error {
		if name == "shell" || name == "completion" {
			return errors.New(why)
		}
		return fmt.Errorf("%s, with \"locus %s\"", why, name)
	}
}

// promptSynonyms maps commands of other stores' prompts to those of this one.
var promptSynonyms = map[string]string{
	".tables": "keyspace list", "dt": "keyspace list", "d": "keyspace list", "l": "keyspace list", "show": "keyspace list",
	"c": "use", "select": "query", "info": "status", "ping": "status", ".import": "import", ".mode": "set output", ".timer": "set timing",
}

// normalizeCommand normalizes the name of a command: it drops a leading "locus", and accepts upper case and "?". If the
// command is unknown, the error suggests one.
func normalizeCommand(root *cobra.Command, words []string) ([]string, error) {
	if words[0] == "locus" && len(words) > 1 { // as in the examples of the documentation
		words = words[1:]
	}
	name := words[0]
	if strings.HasPrefix(name, "-") {
		return words, nil
	}
	if name == "?" || name == ".help" {
		name = "help"
	}
	known := func(name string) bool {
		return name == "help" || slices.ContainsFunc(root.Commands(), func(c *cobra.Command) bool {
			return c.Name() == name || c.HasAlias(name)
		})
	}
	if lower := strings.ToLower(name); !known(name) && known(lower) {
		name = lower
	}
	if known(name) {
		return append([]string{name}, words[1:]...), nil
	}
	if here := promptSynonyms[strings.ToLower(name)]; here != "" {
		return nil, fmt.Errorf("unknown command %q; did you mean %q?", name, here)
	}
	return nil, cli.UnknownCommand(root, name)
}

// copySettings copies the session's settings into a command's flags, as their defaults.
func (p *session) copySettings(to *pflag.FlagSet) {
	p.flags.VisitAll(func(f *pflag.Flag) {
		g := to.Lookup(f.Name)
		if g == nil {
			return // --help, which cobra adds when it parses a line
		}
		if err := copyValue(g.Value, f.Value); err != nil {
			panic(fmt.Sprintf("--%s rejects its own value: %v", f.Name, err))
		}
		g.DefValue, g.Changed = f.Value.String(), f.Changed
	})
}

// copyValue replaces a value. Lists are replaced as a whole, so that a flag on the line replaces the session's list
// instead of adding to it.
func copyValue(to, from pflag.Value) error {
	if list, ok := from.(pflag.SliceValue); ok {
		return to.(pflag.SliceValue).Replace(list.GetSlice())
	}
	return to.Set(from.String())
}

// overview prints the list of all commands.
func overview(root *cobra.Command, w io.Writer) error {
	t := output.NewTable("command", "")
	for _, c := range root.Commands() {
		if c.IsAvailableCommand() && c.Name() != "help" {
			t.Row(c.Name(), c.Short)
		}
	}
	if err := t.Write(w, "  "); err != nil {
		return err
	}
	_, err := fmt.Fprint(w, `
"help COMMAND" or "COMMAND --help" shows details.
Words with spaces are quoted: put greeting 'hello world'
Output can be piped to a program: scan | less
`)
	return err
}

func exitCommand() *cobra.Command {
	return &cobra.Command{
		Use: "exit", Aliases: []string{"quit", "q", ".quit", ".exit", "exit;", "quit;"}, Short: "Exit the shell, as Ctrl-D does",
		Args: cli.ExactArgs(0), PersistentPreRunE: skipValidation, RunE: func(*cobra.Command, []string) error { return errExit },
	}
}

// skipValidation replaces the check of the shared flags for commands that do not use them.
func skipValidation(*cobra.Command, []string) error { return nil }

// settingError is a failure of "use" or "set".
type settingError struct{ error }

func (e *settingError) Unwrap() error { return e.error }

// changingSettings marks the errors of a command as those of a setting.
func changingSettings(run cli.RunE) cli.RunE {
	return func(cmd *cobra.Command, args []string) error {
		if err := run(cmd, args); err != nil {
			return &settingError{err}
		}
		return nil
	}
}

func (p *session) useCommand(env *cli.Env) *cobra.Command {
	c := &cobra.Command{
		Use: "use KEYSPACE", Short: "Choose the keyspace of the next commands", Example: "  use flights", Args: cli.ExactArgs(1),
		ValidArgsFunction: env.CompleteNames(cli.KeyspaceNames),
	}
	c.RunE = changingSettings(env.WithDeadline(cli.Named(func(ctx context.Context, db *client.DB, name string) error {
		if _, err := db.Keyspace(name).Info(ctx); err != nil {
			return err
		}
		return p.flags.Set("keyspace", name)
	})))
	return c
}

// timingSetting is the only setting that is not a flag.
const timingSetting = "timing"

func (p *session) setCommand(env *cli.Env) *cobra.Command {
	return &cobra.Command{
		Use: "set [NAME VALUE]", Short: "Print or change the defaults of the shared flags",
		Long: "Print or change the defaults of the flags that all commands share, and whether the shell prints how long each command took.\n" +
			"A flag on a command's own line overrides its default.",
		Example: "  set\n  set output json\n  set timeout 5s\n  set timing on",
		Args: func(_ *cobra.Command, args []string) error {
			if len(args) == 1 || len(args) > 2 {
				return errors.New("set takes a name and a value, or nothing")
			}
			return nil
		},
		ValidArgsFunction: p.completeSetting,
		PersistentPreRunE: skipValidation,
		RunE: changingSettings(func(_ *cobra.Command, args []string) error {
			if len(args) == 0 {
				return p.settings(env.Out)
			}
			return p.set(strings.TrimLeft(args[0], "-"), args[1])
		}),
	}
}

// completeSetting completes the names of settings, and their values.
func (p *session) completeSetting(cmd *cobra.Command, args []string, typed string) ([]cobra.Completion, cobra.ShellCompDirective) {
	switch {
	case len(args) == 0:
		names := []cobra.Completion{timingSetting}
		p.flags.VisitAll(func(f *pflag.Flag) { names = append(names, f.Name) })
		return names, cobra.ShellCompDirectiveNoFileComp
	case len(args) == 1 && (args[0] == timingSetting || args[0] == "hex" || args[0] == "tuple"):
		return []cobra.Completion{"on", "off"}, cobra.ShellCompDirectiveNoFileComp
	case len(args) == 1:
		if complete, ok := cmd.GetFlagCompletionFunc(args[0]); ok {
			return complete(cmd, nil, typed)
		}
	}
	return nil, cobra.ShellCompDirectiveNoFileComp
}

func (p *session) settings(w io.Writer) error {
	t := output.NewTable("name", "value", "")
	p.flags.VisitAll(func(f *pflag.Flag) {
		if f.Name != "help" {
			t.Row(f.Name, strings.Trim(f.Value.String(), "[]"), f.Usage)
		}
	})
	t.Row(timingSetting, strconv.FormatBool(p.timing), "print how long each command took")
	return t.Write(w, "")
}

// set changes a setting. If the value is not valid, it returns an error and changes nothing.
func (p *session) set(name, value string) error {
	switch value { // as in psql and sqlite3
	case "on":
		value = "true"
	case "off":
		value = "false"
	}
	if name == timingSetting {
		on, err := strconv.ParseBool(value)
		if err != nil {
			return fmt.Errorf("%s must be on or off, not %q", name, value)
		}
		p.timing = on
		return nil
	}
	f := p.flags.Lookup(name)
	if f == nil || name == "help" {
		return fmt.Errorf("%q is not a setting (\"set\" lists them); to write a key: put %s %s", name, prompt.Quote(name), prompt.Quote(value))
	}
	// The value is first tried on a separate command tree, so that a wrong one is reported here and not by every later
	// command.
	trial := &cli.Env{Streams: cli.Streams{Getenv: func(string) string { return "" }}}
	root := p.newRoot(trial)
	p.copySettings(root.PersistentFlags())
	err := root.PersistentFlags().Set(name, value)
	if err := cmp.Or(err, trial.Validate(cli.WithCSV(&cobra.Command{Use: "set"}))); err != nil {
		return err
	}
	if err := copyValue(f.Value, root.PersistentFlags().Lookup(name).Value); err != nil {
		return err
	}
	f.Changed = true
	return nil
}
