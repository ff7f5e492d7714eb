package fncmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/cmd/locus/internal/cli"
	"github.com/locuskv/locus/cmd/locus/internal/terminal/output"
	"github.com/locuskv/locus/internal/admin/appclient"
	"github.com/locuskv/locus/internal/base/retry"
	"github.com/locuskv/locus/internal/structures/appfmt"
)

const (
	// followPause is the time between two polls of a log that is followed.
	followPause = 500 * time.Millisecond
	// maxSortedCalls bounds the calls that wait to be sorted. Three nodes keep at most so many.
	maxSortedCalls = 100_000
)

func functionLogs(env *cli.Env) *cobra.Command {
	c := &cobra.Command{
		Use: "logs NAME[@VERSION]", Short: "Print what the latest calls of a function have logged, on all nodes",
		Long: "Print what the latest calls of a function have logged, on all nodes: for each line the time, the node's store, the version,\n" +
			"the keyspace and key that it was called on, or the range that a part of a run was on, and the call's id. A call that\n" +
			"failed ends with its error, and is listed even if it logged nothing. Each node keeps the latest 256 KiB of each\n" +
			"function, in memory, until it stops; frequent outcomes, such as its own errors, do not push out rare ones.",
		Example: "  locus fn logs transfer\n  locus fn logs transfer@3 --follow\n  locus fn logs transfer --output json",
		Args:    cli.ExactArgs(1),
	}
	return logCommand(env, c, func(arg string) (*logReader, error) {
		name, version, err := cli.NameAndVersion(arg)
		return &logReader{name: name, version: version}, err
	})
}

func appLogs(env *cli.Env) *cobra.Command {
	c := &cobra.Command{
		Use: "logs APP", Short: "Print the errors, stacks and logs of all functions of an app, from all nodes",
		Long: "Print the errors, stacks and logs of all functions of an app, from all nodes, in the order of time.\n" +
			"This includes later calls, triggers, schedules, jobs and removed functions. The lines are those of\n" +
			"\"locus fn logs\", with the function after the node's store.",
		Example: "  locus app logs tickets --follow\n  locus app logs tickets --crashed",
		Args:    cli.ExactArgs(1),
	}
	return logCommand(env, c, func(app string) (*logReader, error) { return &logReader{app: app}, nil })
}

// logCommand completes a command that prints a log. choose returns a reader that names the log of an argument.
func logCommand(env *cli.Env, c *cobra.Command, choose func(arg string) (*logReader, error)) *cobra.Command {
	var follow, failed, crashed bool
	c.Flags().BoolVar(&failed, "failed", false, "only calls that failed, for any reason")
	c.Flags().BoolVar(&crashed, "crashed", false, "only calls that panicked, trapped or exceeded a limit, and not errors that the function returned")
	c.Flags().BoolVarP(&follow, "follow", "f", false, "keep printing new log lines until Ctrl-C")
	c.RunE = env.WithoutDeadline(func(args []string) (cli.Action, error) {
		l, err := choose(args[0])
		l.Env = env
		l.failed, l.crashed = failed || crashed, crashed
		return func(ctx context.Context, db *client.DB) error {
			if !follow {
				return l.readOnce(ctx, db)
			}
			return l.follow(ctx, db)
		}, err
	})
	return c
}

// withLog prints the log of a failed call, if err has one, and returns err with the data that the function has attached.
func withLog(env *cli.Env, err error) error {
	if log := api.LogOf(err); log != "" {
		printLog(env, strings.Split(log, "\n"))
	}
	if failed, ok := errors.AsType[*client.FunctionError](err); ok && failed.Data != "" {
		return fmt.Errorf("%w; data: %s", err, output.Printable([]byte(failed.Data)))
	}
	return err
}

// printLog prints log lines on the error stream.
func printLog(env *cli.Env, lines []string) {
	for _, line := range lines {
		fmt.Fprintf(env.Err, "log: %s\n", logLine(line))
	}
}

// logLine makes a log line safe to print on a terminal.
func logLine(line string) string { return escapedOnce(strings.ReplaceAll(line, "\t", "    ")) }

// escapedOnce escapes control characters as output.Printable does, but leaves backslashes: log lines come from the
// function's host with escapes, and errors have them in quoted keys.
func escapedOnce(text string) string {
	parts := strings.Split(text, `\`)
	for i, part := range parts {
		parts[i] = output.Printable([]byte(part))
	}
	return strings.Join(parts, `\`)
}

// logReader prints the log of a function, or that of an app.
type logReader struct {
	*cli.Env
	app      string // if set, name is not
	name     string
	label    string    // names the function in the output, if that has the logs of several
	since    time.Time // leave out earlier calls
	version  uint32    // 0: all
	failed   bool      // leave out calls that succeeded
	crashed  bool      // also leave out those that are known to have failed without a crash
	last     *client.FunctionLog
	known    bool   // the app exists, or the function has or had this version
	failures int    // failed calls that were printed
	warned   string // the latest warning that was printed
}

// readOnce prints the log as it is now. For an app it then points out the failures, which other lines may have pushed
// off the screen.
func (l *logReader) readOnce(ctx context.Context, db *client.DB) error {
	err := l.read(ctx, db)
	if l.app != "" && l.failures > 0 && !l.failed && !l.JSON() {
		fmt.Fprintf(l.Err, "%d of these calls failed; --failed lists only those\n", l.failures)
	}
	return err
}

// read prints the entries that are newer than the last answer.
func (l *logReader) read(ctx context.Context, db *client.DB) error {
	for {
		log, err := l.fetch(ctx, db)
		if err != nil {
			return err
		}
		l.last = log
		for _, c := range log.Calls {
			if (l.version == 0 || c.Version == l.version) && !c.Time.Before(l.since) {
				l.known = true
				if err := l.print(c); err != nil {
					return &brokenOutput{err}
				}
			}
		}
		_, silent := cli.StoreList(log.Silent, "results are missing from unresponsive nodes:%s")
		l.warn(silent)
		if !log.More {
			return l.checkExists(ctx, db)
		}
	}
}

// fetch returns the next calls, sorted by time. It joins the answers that are available now, because each node ends its
// part of an answer at a different time.
func (l *logReader) fetch(ctx context.Context, db *client.DB) (*client.FunctionLog, error) {
	var calls []client.LoggedCall
	for log := l.last; ; {
		var err error
		if l.app != "" {
			log, err = db.AppLog(ctx, l.app, log)
		} else {
			log, err = db.FunctionLog(ctx, l.name, log)
		}
		if err != nil {
			return nil, err
		}

		calls = append(calls, log.Calls...)
		if !log.More || len(calls) > maxSortedCalls {
			slices.SortStableFunc(calls, func(a, b client.LoggedCall) int { return a.Time.Compare(b.Time) })
			log.Calls = calls
			return log, nil
		}
	}
}

// checkExists fails if the log is empty because the app or the version never existed. One that was removed may still
// have a log.
func (l *logReader) checkExists(ctx context.Context, db *client.DB) error {
	if !l.known && l.app != "" {
		// Other errors are ignored, because the log can be read without the app's data.
		if _, err := appclient.Read(ctx, db, l.app); errors.Is(err, appclient.ErrNoApp) {
			l.last = nil // which ends a log that is followed
			return err
		}
		l.known = true
	}
	if l.known || l.version == 0 {
		return nil
	}
	f, err := db.DescribeFunction(ctx, l.name)
	if err != nil {
		return err
	}
	l.known = slices.ContainsFunc(f.Versions, func(v client.FunctionInfo) bool { return v.Version == l.version })
	if !l.known {
		return &client.FunctionNotFoundError{Name: l.name, Version: l.version}
	}
	return nil
}

// brokenOutput is a failed write to standard output. It ends a log that is followed, because nobody can read it.
type brokenOutput struct{ error }

func (b *brokenOutput) Unwrap() error { return b.error }

// follow prints new entries until the user ends it by a signal, which is not a failure. Errors of nodes are retried,
// because nodes may be away for a while.
func (l *logReader) follow(ctx context.Context, db *client.DB) error {
	for {
		err := l.read(ctx, db)
		var broken *brokenOutput
		switch {
		case ctx.Err() != nil:
			return nil
		case err != nil && (l.last == nil || errors.As(err, &broken)):
			return err
		case err != nil:
			l.warn(cli.ErrorLine(err) + "; trying again")
		}
		if retry.Sleep(ctx, followPause) != nil {
			return nil
		}
	}
}

// warn prints a warning on the error stream, and does not repeat it while it stays the same.
func (l *logReader) warn(text string) {
	if text != "" && text != l.warned {
		fmt.Fprintln(l.Err, text)
	}
	l.warned = text
}

// LoggedJSON is the log of one call, in --output json.
type LoggedJSON struct {
	Time     time.Time `json:"time"`
	Node     uint64    `json:"store"`
	Version  uint32    `json:"version"`
	Range    uint64    `json:"range,omitempty"`
	Keyspace string    `json:"keyspace,omitempty"`
	Key      string    `json:"key,omitempty"`
	Call     string    `json:"call,omitempty"`
	Lines    []string  `json:"lines"`
	Error    string    `json:"error,omitempty"`
	Failure  string    `json:"failure,omitempty"`
	Missing  uint64    `json:"missing,omitempty"`
	Function string    `json:"function,omitempty"`
}

func (l *logReader) print(c client.LoggedCall) error {
	outcome := "failed: "
	if c.Failure == "trap" || c.Failure == "fuel" || c.Failure == "limit" {
		outcome = "crashed: "
	} else if l.failed && c.Error == "" || l.crashed && c.Failure != "" { // nodes of earlier releases don't name the kind
		return nil
	}
	if c.Error != "" {
		l.failures++
	}
	label := l.label
	if l.app != "" || label != "" {
		label = cmp.Or(c.Function, label)
	}
	key := ""
	if c.ID != "" {
		key = l.Keys().Text(c.Key)
	}
	if l.JSON() {
		return output.JSONLine(l.Out, LoggedJSON{
			c.Time.UTC(), uint64(c.Node), c.Version, uint64(c.Range), c.Keyspace, key, c.ID,
			c.Lines, c.Error, c.Failure, c.Missing, label,
		})
	}
	where := "-"
	switch {
	case l.app != "" && string(c.Key) == appfmt.Reserved: // the home of all calls without a partition says nothing
		where = shortCall(c.ID)
	case c.ID != "" && c.Keyspace+key != "":
		where = c.Keyspace + "/" + key + " " + shortCall(c.ID)
	case c.Range != 0:
		where = fmt.Sprintf("r%d", c.Range)
	}
	version := "native"
	if c.Version != 0 {
		version = "v" + strconv.FormatUint(uint64(c.Version), 10)
	}
	if label != "" {
		version = label + " " + version
	}
	head := fmt.Sprintf("%s s%d %s %s: ", c.Time.UTC().Format("2006-01-02T15:04:05.000Z"), c.Node, version, where)
	var text strings.Builder
	if c.Missing > 0 {
		fmt.Fprintf(&text, "%s(%s earlier calls are not kept any more)\n", head, output.Count(c.Missing))
	}
	for _, line := range c.Lines {
		text.WriteString(head + logLine(line) + "\n")
	}
	if c.Error != "" {
		text.WriteString(head + outcome + escapedOnce(cli.ErrorLine(errors.New(c.Error))) + "\n")
	}
	_, err := l.Out.Write([]byte(text.String()))
	return err
}

// shortCall shortens the id of a call for the text output: the first 8 digits of its session, and its number in that
// session.
func shortCall(id string) string {
	if len(id) != 48 {
		return id
	}
	number, err := strconv.ParseUint(id[32:], 16, 64)
	if err != nil {
		return id
	}
	return id[:8] + "-" + strconv.FormatUint(number, 10)
}
