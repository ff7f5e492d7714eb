package jobcmd

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/cmd/locus/internal/cli"
	"github.com/locuskv/locus/cmd/locus/internal/terminal/output"
	"github.com/locuskv/locus/internal/keys"
)

// JobJSON is a job in --output json.
type JobJSON struct {
	ID         string   `json:"id"`
	Owner      string   `json:"owner,omitempty"`
	StoppedBy  string   `json:"stopped_by,omitempty"`
	Kind       string   `json:"kind"`
	Keyspace   string   `json:"keyspace"`
	Work       string   `json:"work"`
	Version    uint32   `json:"version,omitempty"`
	State      string   `json:"state"`
	Restricted bool     `json:"restricted,omitempty"` // the counts are hidden
	Visited    uint64   `json:"visited"`
	Changed    uint64   `json:"changed"`
	Spared     uint64   `json:"spared,omitempty"`
	Total      uint64   `json:"total,omitempty"`
	Left       float64  `json:"left_seconds,omitempty"`
	Rate       uint64   `json:"rate,omitempty"`
	Created    string   `json:"created"`
	Timestamp  string   `json:"timestamp"` // of its creation
	Ended      string   `json:"ended,omitempty"`
	Key        string   `json:"key,omitempty"`
	Error      string   `json:"error,omitempty"`
	WaitsFor   []string `json:"waits_for,omitempty"`

	Where       string           `json:"where,omitempty"`
	ByGroup     bool             `json:"by_group,omitempty"`
	MaxErrors   uint64           `json:"max_errors,omitempty"`
	Skipped     uint64           `json:"skipped,omitempty"`
	SkippedKeys []skippedKeyJSON `json:"skipped_keys,omitempty"`

	Start    string   `json:"start,omitempty"`
	End      string   `json:"end,omitempty"`
	Argument string   `json:"argument,omitempty"`
	Into     string   `json:"into,omitempty"`
	Options  []string `json:"options,omitempty"`
	Notes    []string `json:"notes,omitempty"`

	Late uint64 `json:"late,omitempty"`
	// Lag is there for the jobs that read changes, also if it is 0.
	Lag  *float64 `json:"lag_seconds,omitempty"`
	Cron string   `json:"cron,omitempty"`
	Next string   `json:"next,omitempty"`
}

type skippedKeyJSON struct {
	Key   string `json:"key"`
	Error string `json:"error"`
}

func toJobJSON(j client.JobStatus, form output.Keys) JobJSON {
	out := JobJSON{
		ID: j.ID, Keyspace: j.Keyspace, Work: j.Work, Version: j.Version, State: string(j.State), Restricted: j.Restricted, Visited: j.Visited, Changed: j.Changed, Spared: spared(j), Total: j.Total,
		Left: timeLeft(j, time.Now()).Seconds(), Rate: j.Rate, Created: j.Created.UTC().Format(time.RFC3339), WaitsFor: j.WaitsFor,
		Where: j.Where, ByGroup: j.ByGroup, MaxErrors: j.MaxErrors, Skipped: j.Skipped, Kind: string(j.Kind), Late: j.Late, Cron: j.Cron,
		Owner: j.Owner, StoppedBy: j.StoppedBy, Timestamp: j.Timestamp.String(),
		Start: form.Text(j.Start), End: form.Text(j.End), Argument: argumentText(j), Into: j.Into, Options: j.Options, Notes: cli.ProblemNotes(j.Query),
	}
	if hasLag(j) {
		out.Lag = new(j.Lag.Seconds())
	}
	if !j.Next.IsZero() {
		out.Next = j.Next.UTC().Format(time.RFC3339)
	}
	for _, k := range j.SkippedKeys {
		out.SkippedKeys = append(out.SkippedKeys, skippedKeyJSON{Key: form.Text(k.Key), Error: k.Reason})
	}
	if !j.Ended.IsZero() {
		out.Ended = j.Ended.UTC().Format(time.RFC3339)
	}
	if j.Key != nil {
		out.Key = form.Text(j.Key)
	}
	if j.Err != nil {
		out.Error = j.Err.Error()
	}
	return out
}

// timeLeft estimates the rest of a job's time from its speed so far; 0: it is not known.
func timeLeft(j client.JobStatus, now time.Time) time.Duration {
	if j.State != client.JobRunning || len(j.WaitsFor) > 0 || j.Visited == 0 || j.Total <= j.Visited {
		return 0
	}
	perKey := now.Sub(j.Created).Seconds() / float64(j.Visited)
	return time.Duration(perKey * float64(j.Total-j.Visited) * float64(time.Second)).Round(time.Second)
}

func jobList(env *cli.Env) *cobra.Command {
	c := &cobra.Command{
		Use: "list", Short: "List the jobs that have not ended, and those of the last 7 days",
		Example: "  locus job list\n  locus job list --unfinished --owner shop", Args: cli.ExactArgs(0),
	}
	filter := client.JobFilter{Progress: true}
	c.Flags().StringVar(&filter.Owner, "owner", "", "only the jobs of this owner")
	c.Flags().BoolVar(&filter.Unfinished, "unfinished", false, "only the jobs that have not ended")
	c.RunE = env.WithDeadline(cli.Plain(func(ctx context.Context, db *client.DB) error {
		filter.Brief = !env.JSON()
		list, err := db.ListJobs(ctx, filter)
		if err != nil {
			return err
		}
		out := make([]JobJSON, len(list))
		t := output.NewTable("id", "keyspace", "work", "state", "visited", "left", "owner", "created")
		for i, j := range list {
			out[i] = toJobJSON(j, env.Keys())
			visited := output.Count(j.Visited)
			if j.Kind == client.JobSink || j.Restricted { // the process of a sink counts nothing
				visited = ""
			}
			t.Row(j.ID, j.Keyspace, workText(j), string(j.State), visited, leftText(j), output.Printable([]byte(j.Owner)), out[i].Created)
		}
		if env.JSON() {
			return output.JSON(env.Out, out)
		}
		return t.Write(env.Out, "")
	}))
	return c
}

// hasLag reports whether a job reads changes, and has not ended.
func hasLag(j client.JobStatus) bool {
	return j.Kind != client.JobOnKeys && j.Kind != client.JobSchedule && j.Kind != client.JobQuery && j.Ended.IsZero()
}

// leftText says how much is left to do: the time to the end of a job, or how far it is behind the changes.
func leftText(j client.JobStatus) string {
	switch left := timeLeft(j, time.Now()); {
	case left > 0:
		return left.String()
	case j.Lag > 0:
		return j.Lag.String() + " behind"
	}
	return ""
}

// workText says what a job does.
func workText(j client.JobStatus) string {
	if j.Kind == client.JobOnKeys {
		return j.Work
	}
	return string(j.Kind) + ": " + output.Printable([]byte(j.Work))
}

// countNames has, for each kind of job, what its visited, changed and skipped keys or changes are called; "": it has none.
var countNames = map[client.JobKind][3]string{
	client.JobOnKeys:   {"visited", "changed", "skipped"},
	client.JobTrigger:  {"changes", "effective", "failed"},
	client.JobSchedule: {"runs", "", "failing"},
	client.JobWindow:   {"puts", "counted", "invalid"},
	client.JobQuery:    {"written", "", ""},
}

// jobLines has the lines of "locus job show".
type jobLines struct{ strings.Builder }

// add adds a line, unless it has no text.
func (l *jobLines) add(name, text string) {
	if text != "" {
		fmt.Fprintf(l, "%-9s %s\n", name, text)
	}
}

// showJob prints one job.
func showJob(ctx context.Context, env *cli.Env, job *client.Job) error {
	j, err := job.Status(ctx)
	if err != nil {
		return err
	}
	if env.JSON() {
		return output.JSON(env.Out, toJobJSON(j, env.Keys()))
	}
	var l jobLines
	work := workText(j)
	if j.Version > 0 {
		work += fmt.Sprintf("@%d", j.Version)
	}
	if j.ByGroup {
		work += ", by group"
	}
	l.add("job", j.ID)
	l.add("owner", output.Printable([]byte(j.Owner)))
	l.add("keyspace", j.Keyspace)
	l.addSpan(j, env.Keys())
	l.add("work", work)
	l.add("argument", argumentText(j))
	l.add("into", j.Into)
	l.add("options", output.Printable([]byte(strings.Join(j.Options, ", "))))
	l.add("where", output.Printable([]byte(j.Where)))
	l.add("cron", output.Printable([]byte(j.Cron)))
	l.add("state", string(j.State))
	if j.State == client.JobPaused || j.State == client.JobCanceled {
		l.add("by", output.Printable([]byte(j.StoppedBy)))
	}
	l.addCounts(j, env.Keys())
	if !j.Next.IsZero() {
		l.add("next", j.Next.UTC().Format(time.RFC3339))
	}
	if hasLag(j) {
		l.add("lag", j.Lag.String())
	} else {
		l.add("left", leftText(j))
	}
	if j.Rate > 0 && j.Ended.IsZero() {
		l.add("rate", output.Count(j.Rate)+" keys a second")
	}
	if j.Key != nil {
		l.add("key", env.Keys().Text(j.Key))
	}
	if errors.As(j.Err, new(*client.KeyspaceNotFoundError)) {
		l.add("error", "the job's keyspace was dropped or replaced")
	} else if j.Err != nil {
		l.add("error", output.Printable([]byte(j.Err.Error())))
	}
	for _, note := range cli.ProblemNotes(j.Query) {
		l.add("note", note)
	}
	for _, w := range j.WaitsFor {
		l.add("waits", output.Printable([]byte(w)))
	}
	return env.Printf("%s", l.String())
}

// argumentText returns a job's argument; "" if it has none. A long one is cut, unless it is needed to create a schedule again.
func argumentText(j client.JobStatus) string {
	const most = 200
	switch {
	case string(j.Argument) == "null":
		return ""
	case len(j.Argument) > most && j.Kind != client.JobSchedule:
		return output.Printable(j.Argument[:most]) + "..."
	}
	return output.Printable(j.Argument)
}

func (l *jobLines) addSpan(j client.JobStatus, form output.Keys) {
	switch {
	case j.Kind == client.JobSchedule:
		l.add("on", form.Text(j.Start))
	case j.Start != nil && bytes.Equal(j.End, keys.PrefixEnd(j.Start)):
		l.add("prefix", form.Text(j.Start))
	default:
		l.add("start", form.Text(j.Start))
		l.add("end", form.Text(j.End))
	}
}

func (l *jobLines) addCounts(j client.JobStatus, form output.Keys) {
	if j.Restricted {
		l.add("counts", "hidden, because the user may not read the keys")
		return
	}
	names := countNames[j.Kind]
	visited, skipped := output.Count(j.Visited), output.Count(j.Skipped)
	if j.Query != nil {
		l.add("read", cli.ReadText(j.Query))
		visited += " of " + output.Count(j.Total) + " rows"
	} else if j.Total > 0 {
		visited += " of about " + output.Count(j.Total)
	}
	switch {
	case j.MaxErrors > 0:
		skipped += fmt.Sprintf(" (--max-errors %d)", j.MaxErrors)
	case j.Skipped == 0:
		skipped = ""
	case j.Kind == client.JobTrigger:
		skipped += fmt.Sprintf(` in all ("locus task list -k %s --dead" has those that are left)`, j.Keyspace)
	case j.Kind == client.JobSchedule:
		skipped += fmt.Sprintf(` (see "locus task list -k %s")`, j.Keyspace)
	}
	for i, text := range []string{visited, output.Count(j.Changed), skipped} {
		if names[i] != "" {
			l.add(names[i], text)
		}
	}
	if n := spared(j); n > 0 {
		l.add("spared", output.Count(n)+" (they were written after the job began, perhaps by another job)")
	}
	if j.Late > 0 {
		l.add("late", output.Count(j.Late)+" (they were written after the end of their window and its lateness; old data needs a longer one)")
	}
	for _, k := range j.SkippedKeys {
		l.add("", form.Text(k.Key)+": "+output.Printable([]byte(k.Reason)))
	}
	if more := j.Skipped - uint64(len(j.SkippedKeys)); more > 0 && len(j.SkippedKeys) > 0 && j.Kind != client.JobSchedule {
		l.add("", "and "+output.Count(more)+" more")
	}
}
