// Package shell implements "locus shell", which runs commands from a terminal or a script over one connection.
package shell

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"runtime"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/term"

	"github.com/locuskv/locus/cmd/locus/internal/cli"
	"github.com/locuskv/locus/cmd/locus/internal/terminal/output"
	"github.com/locuskv/locus/cmd/locus/internal/terminal/prompt"
)

// Command returns "locus shell". The shell calls newRoot to build the command tree for each line.
func Command(env *cli.Env, newRoot func(*cli.Env) *cobra.Command) *cobra.Command {
	var keepGoing bool
	c := &cobra.Command{
		Use: "shell", Short: "Run commands at a prompt, with history, completion and help",
		Long: `Run the commands of locus at a prompt, without "locus" in front, over one connection. The prompt shows the current keyspace:
"use NAME" chooses another one, and "set" changes the defaults of --output, --timeout and the other shared flags.
"set timing on" shows how long commands take. Commands cannot read standard input, so pass a file instead of "-".

Words are quoted as in a POSIX shell, but nothing in them is expanded. "scan | less" sends the output to another program. A "#"
begins a comment. Other operators of shells, such as ";" and ">", are errors unless they are quoted, and so are O'Brien, {"a":1}, C:\new,
invisible characters, and typographic quotes or dashes. A quoted value can span 1,000 lines, none of which may look like a command.

Tab completes, Ctrl-R searches the history, Ctrl-C ends a command, Ctrl-D ends the shell. The history omits lines that begin with a space
or contain a token. It is in $XDG_STATE_HOME/locus (~/.local/state/locus), or on macOS in ~/Library/Application Support/locus.

At a terminal, deleting or expiring a span and dropping a keyspace show a preview and ask for confirmation.

Without a terminal, the commands are read from standard input. The first one that fails ends the shell with its message and its
status, unless --keep-going is given.`,
		Example: "  locus shell\n  locus shell --keyspace flights\n  locus shell < commands.txt\n  echo 'get greeting' | locus shell",
		Args:    cli.ExactArgs(0),
	}
	c.Flags().BoolVar(&keepGoing, "keep-going", false, "without a terminal: continue after a command that failed")
	c.RunE = func(cmd *cobra.Command, _ []string) (err error) {
		p := newSession(env, cmd.Root().PersistentFlags(), newRoot)
		defer func() { err = errors.Join(err, p.connection.Close()) }()
		if env.In == io.Reader(os.Stdin) && term.IsTerminal(int(os.Stdin.Fd())) {
			return p.interactive(cmd.Context())
		}
		return p.script(cmd.Context(), keepGoing)
	}
	return c
}

// interactive reads commands from a terminal and runs them.
func (p *session) interactive(ctx context.Context) (err error) {
	ctx, stop := signal.NotifyContext(ctx, syscall.SIGTERM, syscall.SIGHUP)
	defer stop()
	var in *prompt.Input
	if p.env.Out == io.Writer(os.Stdout) && term.IsTerminal(int(os.Stdout.Fd())) {
		state := prompt.StateDir(p.env.Getenv, "locus")
		in = prompt.NewEditor(prompt.NewHistory(state), p.complete)
		p.toTerminal = true
	} else {
		in = prompt.NewTyped(os.Stdin, p.env.Err)
	}
	defer func() { err = errors.Join(err, in.Close()) }()
	p.env.Confirm = func(ctx context.Context) bool { return p.confirm(ctx, in) }
	p.greet(ctx)
	for {
		line, err := p.read(ctx, in)
		switch {
		case errors.Is(err, prompt.ErrAborted):
			continue
		case errors.Is(err, io.EOF):
			_, err = fmt.Fprintln(p.env.Err) // so that the prompt of the user's own shell begins on a new line
			return err
		case err != nil:
			return err
		}
		begun := time.Now()
		err = p.run(ctx, line)
		if errors.Is(err, errExit) {
			return nil
		}
		if errors.Is(err, cli.ErrInterrupted) {
			_, _ = fmt.Fprintln(p.env.Err) // end the line on which the terminal has echoed ^C
		}
		if printed := (*cli.PrintedError)(nil); err != nil && !errors.As(err, &printed) {
			_, _ = fmt.Fprintf(p.env.Err, "%s\n", prompt.Text([]byte(cli.ErrorLine(err)))) // if it fails, so does the next read
		}
		if p.timing && len(line.Words) > 0 {
			_, _ = fmt.Fprintf(p.env.Err, "(%s)\n", output.Duration(time.Since(begun)))
		}
		if ctx.Err() != nil {
			return cli.ErrInterrupted
		}
	}
}

// confirm asks until the answer is yes or no. Any other line is probably the next command of a pasted block. If it were
// taken for a no, the rest of the block would run without it, for example in the wrong keyspace.
func (p *session) confirm(ctx context.Context, in *prompt.Input) bool {
	for question, first := "Proceed? [y/N] ", true; ; question, first = "Type y or n: ", false {
		line, err := in.Line(ctx, question)
		if errors.Is(err, io.EOF) {
			_, _ = fmt.Fprintln(p.env.Err) // Ctrl-D does not end the line
		}
		switch answer := strings.ToLower(strings.TrimSpace(line)); {
		case err != nil, answer == "n", answer == "no", answer == "" && first:
			return false
		case answer == "y", answer == "yes":
			return true
		case answer != "":
			_, _ = fmt.Fprintf(p.env.Err, "%.60q was not run\n", line)
		}
	}
}

// greet prints the addresses that the session uses, and a warning if no node runs there.
func (p *session) greet(ctx context.Context) {
	_, _ = fmt.Fprintf(p.env.Err, "locus %s at %s (\"help\" for help, Ctrl-D to end)\n",
		p.env.Version, strings.Join(p.env.Addrs, ", "))
	ctx, cancel := context.WithTimeout(ctx, greetTime)
	defer cancel()
	if err := p.env.Reach(ctx); err != nil {
		_, _ = fmt.Fprintf(p.env.Err, "%s; each command tries again\n", cli.ErrorLine(err))
	}
}

// greetTime is how long the first prompt may be delayed by nodes that refuse connections.
const greetTime = 300 * time.Millisecond

// read reads lines until they form a complete command.
func (p *session) read(ctx context.Context, in *prompt.Input) (prompt.Line, error) {
	text, err := in.Line(ctx, p.prompt())
	if err != nil {
		return prompt.Line{}, err
	}
	in.Remember(text)
	secret := !prompt.Kept(text)
	line := prompt.Split(text)
	for line.Open {
		more, err := in.Line(ctx, "...> ")
		if err != nil {
			return prompt.Line{}, err
		}
		if !secret {
			in.Remember(more)
		}
		text += "\n" + more
		line = prompt.Split(text)
	}
	return line, nil
}

// script runs the commands on standard input.
func (p *session) script(ctx context.Context, keepGoing bool) error {
	in := prompt.NewScript(p.env.In)
	var failed error
	for number := 0; ; {
		begun := number + 1
		line, err := cli.ReadCommand(func() (string, error) {
			number++
			return in.Line(ctx, "")
		})
		if errors.Is(err, io.EOF) {
			return failed
		}
		unreadable := err != nil
		if !unreadable {
			err = p.run(ctx, line)
		}
		if errors.Is(err, errExit) {
			return failed
		}
		if err == nil {
			continue
		}
		if printed := (*cli.PrintedError)(nil); errors.As(err, &printed) {
			err = printed.Unwrap() // the printed message did not name the line
		}
		err = fmt.Errorf("line %d: %w", begun, err)
		if !keepGoing || errors.Is(err, cli.ErrInterrupted) {
			return err
		}
		if _, err := fmt.Fprintln(p.env.Err, cli.ErrorLine(err)); err != nil {
			return err
		}
		if failed == nil {
			failed = &scriptError{first: err}
		}
		// After a failed "use" the next lines would run in the wrong keyspace, and any wrong line may have been meant as one.
		mustEnd := unreadable || cli.ExitStatus(err) == cli.StatusUsage || errors.As(err, new(*settingError))
		failed.(*scriptError).count++
		if mustEnd {
			return fmt.Errorf("%w; the lines after line %d were not run", failed, begun)
		}
	}
}

// run runs one line. An interruption ends the command, not the session.
func (p *session) run(ctx context.Context, line prompt.Line) error {
	if len(line.Words) == 0 {
		if line.HasPipe {
			return errors.New(`there is no command before "|"`)
		}
		return nil
	}
	if err := cli.CheckWords(line); err != nil {
		return err
	}
	switch {
	case line.Operator != "":
		return cli.OperatorError(line.Operator)
	case line.HasPipe:
		return p.pipe(ctx, line)
	case p.toTerminal:
		w := prompt.NewWriter(p.env.Out)
		return errors.Join(p.execute(ctx, line.Words, w), w.End())
	}
	return p.execute(ctx, line.Words, p.env.Out)
}

// pipe runs a command and sends its answer to the standard input of a program.
func (p *session) pipe(ctx context.Context, line prompt.Line) error {
	if line.Pipe == "" {
		return errors.New(`there is no program after "|"; to pass it as text, quote it: '|'`)
	}
	interpreter, flag := "sh", "-c"
	if runtime.GOOS == "windows" {
		interpreter, flag = "cmd", "/c"
	}
	program := exec.Command(interpreter, flag, line.Pipe)
	program.Stdout, program.Stderr = p.env.Out, p.env.Err
	w, err := program.StdinPipe()
	if err != nil {
		return err
	}
	if err := program.Start(); err != nil {
		return err
	}
	err = p.execute(ctx, line.Words, w)
	if errors.Is(err, syscall.EPIPE) {
		err = nil // the program has closed its input, as head does
	}
	_ = w.Close()
	var exit *exec.ExitError
	if ended := program.Wait(); ended != nil && !errors.As(ended, &exit) { // a program that fails reports that itself
		err = errors.Join(err, ended)
	}
	return err
}
