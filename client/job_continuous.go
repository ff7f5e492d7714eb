package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/nullparam"
)

// Trigger calls a function for each change of a span: exactly once, and in order for each key.
//
// The function is a read-write function whose argument is a udf.Change, in JSON. It runs on the changed key, and sees and writes
// that key's group as it is by then. It reaches other keys by udf.Send. Its writes and the trigger's progress commit together.
// It can also be a procedure, whose home is the changed key, and which writes any of its keyspaces in the same commit.
//
// A change on which the function fails is tried three times, a second apart, while the later changes of its range wait. Then it
// becomes a dead task (Keyspace.Tasks), and the trigger goes on.
type Trigger struct {
	On      Span
	Run     string // the name of a read-write function or a procedure
	Version uint32 // of the function; 0: the one that is active now. Job.Resume can name another.
	// Where selects records as the option Where does for a watch. Empty: all.
	Where string
	// Previous sets udf.Change.Previous.
	Previous bool
	// A new trigger also runs the function when an expired record is removed (see udf.Change.Expired), unless NoExpiries is set.
	// A trigger that exists without expiries keeps running so. With Expiries, it counts as another definition instead.
	Expiries, NoExpiries bool
	// Existing runs the function first for each existing record.
	Existing bool
	// Recursive runs the function for its own writes, too. A chain of more than 16 calls ends in a dead task.
	Recursive bool
	// Optimistic runs a slow function concurrently with the range's other commands, like the option Optimistic. Each
	// change then gets its own Raft entry, and is retried if the data that the function read has changed.
	Optimistic bool
}

// CreateTrigger begins a trigger, which handles every write that begins after CreateTrigger has returned. The trigger is a job
// whose id is its name, and goes on until it is canceled.
//
// If the user's job with this name has the same definition and has not ended, it is returned. So a program can create its triggers at
// each start. If it has another definition, the error is *JobExistsError: cancel it first. After an *AmbiguousError, repeat the
// call. One owner can have 68 triggers, schedules, window jobs and sinks in a keyspace. They need a cluster at version 3.
func (db *DB) CreateTrigger(ctx context.Context, name string, t Trigger) (*Job, error) {
	if err := cmp.Or(db.owns(t.On), checkFunction(t.Run), checkTexts(t.Where), nullparam.Check(t.Where)); err != nil {
		return nil, err
	}
	w := &locuspb.JobWork{Function: t.Run, Version: t.Version, Codec: uint32(locuspb.Codec_JSON)}
	api.SetJobOptions(w, &locuspb.JobOptions{Where: t.Where, Trigger: &locuspb.Trigger{
		Previous: t.Previous, Existing: t.Existing, Recursive: t.Recursive, Optimistic: t.Optimistic, Expiries: !t.NoExpiries,
	}})
	job, err := createJob(ctx, t.On.ks, name, w, 0, t.On.in)
	if !t.Expiries && !t.NoExpiries && errors.As(err, new(*JobExistsError)) {
		t.NoExpiries = true
		return db.CreateTrigger(ctx, name, t)
	}
	return job, err
}

// Schedule calls a function on a key at the times of a cron expression, once for each time. After an outage or a pause it runs
// once for all the times that it has missed. Each call is a task, which is repeated if it fails (see Func.Later).
type Schedule struct {
	// Cron has five fields, "0 3 * * mon-fri", or six with seconds first, or is "@hourly", "@daily", "@every 10s" and the like.
	// Times are UTC unless it begins with a zone: "CRON_TZ=Europe/Berlin 30 2 * * *". A time that daylight saving skips is due
	// right after the gap. One that occurs twice is due once.
	Cron    string
	Run     string // the name of a read-write function or a procedure
	Version uint32 // as in Trigger
	Key     Key
	// Argument is passed to each call, encoded by Codec; JSON by default.
	Argument any
	Codec    Codec
}

// CreateSchedule begins a schedule. Its name and its errors are as for CreateTrigger.
func (db *DB) CreateSchedule(ctx context.Context, name string, s Schedule) (*Job, error) {
	if s.Key.ks == nil || s.Key.ks.db != db {
		return nil, &InvalidArgumentError{Reason: "the schedule needs a key from this DB: make it with Keyspace.Key"}
	}
	argument, err := encode(s.Codec, s.Argument)
	if err = cmp.Or(err, checkFunction(s.Run), checkKey(s.Key.key), checkTexts(s.Cron)); err != nil {
		return nil, err
	}
	w := &locuspb.JobWork{Function: s.Run, Version: s.Version, Argument: argument, Codec: uint32(wireCodecs[s.Codec])}
	api.SetJobOptions(w, &locuspb.JobOptions{Schedule: &locuspb.Schedule{Cron: s.Cron}})
	return createJob(ctx, s.Key.ks, name, w, 0, func(l *keys.Layout) (keys.Span, error) { return keys.KeySpan(l.Encode(s.Key.key)), nil })
}

// Window groups the puts of a span by time, and writes the aggregates of each group and window into another keyspace.
// Each put counts exactly once, even if it replaces a record. Deletes don't count.
//
// A result is put about a second after the end of its window, as a JSON object with the groups, window_start, window_end and the
// aggregates. Its key is the group's values and the window's start, in UTC: "shop-7/2026-01-02T15:00:00Z".
type Window struct {
	On Span
	// Query has the condition, the groups and the aggregates. Its other fields must be empty.
	Query Query
	// Size is the length of a window, in whole seconds. Windows begin at its multiples since 1970, or at those of Slide if that
	// is set. Then they overlap, and a put counts in up to 60 of them.
	Size, Slide time.Duration
	// Time is the field that has a put's time: a string such as "2026-01-02T15:04:05Z", or a Unix time of the years
	// 1990 to 2199 in seconds, milliseconds, microseconds or nanoseconds. Empty: the time is that of the put's commit.
	// A put without a valid time is left out, and counted in JobStatus.Skipped.
	Time string
	// Lateness is for windows with Time. A put that is committed at most this long after the end of its window corrects
	// the result. A later one is left out, and counted in JobStatus.Late. 0: an hour.
	Lateness time.Duration
	Into     *Keyspace
	// Existing also counts the existing records, each as a put at the time of its write.
	Existing bool
}

// defaultLateness is the default of Window.Lateness.
const defaultLateness = time.Hour

// CreateWindow begins a window job, which counts every put that begins after CreateWindow has returned. Its name and its errors
// are as for CreateTrigger. Once it is canceled, the windows that have not ended get no result.
func (db *DB) CreateWindow(ctx context.Context, name string, w Window) (*Job, error) {
	q, err := w.Query.bound()
	err = cmp.Or(err, nullparam.Check(q.Where))
	switch {
	case err != nil:
		return nil, err
	case w.Into == nil || w.Into.db != db:
		return nil, &InvalidArgumentError{Reason: "the window job needs a keyspace from this DB for its results"}
	case !reflect.DeepEqual(q, Query{Where: q.Where, GroupBy: q.GroupBy, Aggregates: q.Aggregates}):
		return nil, &InvalidArgumentError{Reason: "the query of a window job may have only a condition, groups and aggregates; parts of keys are key[0], key[1] and so on"}
	case w.Size%time.Second != 0 || w.Slide%time.Second != 0:
		return nil, &InvalidArgumentError{Reason: fmt.Sprintf("the size and the slide of a window must be whole seconds, not %s and %s", w.Size, w.Slide)}
	case w.Time != "" && w.Lateness == 0:
		w.Lateness = defaultLateness
	}
	if err := cmp.Or(db.owns(w.On), checkTexts(slices.Concat(q.GroupBy, q.Aggregates, []string{q.Where, w.Time})...)); err != nil {
		return nil, err
	}
	into, err := w.Into.lookup(ctx, nil)
	if err != nil {
		return nil, public(err, w.Into)
	}
	work := &locuspb.JobWork{}
	api.SetJobOptions(work, &locuspb.JobOptions{Where: q.Where, Window: &locuspb.Window{
		SizeMs: w.Size.Milliseconds(), SlideMs: w.Slide.Milliseconds(), Time: w.Time, LatenessMs: w.Lateness.Milliseconds(), Into: into.Id,
		GroupBy: q.GroupBy, Aggregates: q.Aggregates, Existing: w.Existing,
	}})
	return createJob(ctx, w.On.ks, name, work, 0, w.On.in)
}

// checkTexts refuses expressions that a request could not carry.
func checkTexts(texts ...string) error {
	for _, text := range texts {
		if !utf8.ValidString(text) {
			return &InvalidArgumentError{Reason: "the expression " + api.Quote([]byte(text)) + " is not UTF-8"}
		}
	}
	return nil
}

// FromNow is an option of Job.Resume for a trigger or a window job that has paused with a *TimestampUnavailableError,
// because unread changes have been garbage collected. The job skips the lost changes in the affected ranges, and
// continues normally in the others. A job from a backup needs this option or FromExisting when it is first resumed.
// For any other job the option is an *InvalidArgumentError.
func FromNow() FuncOption { return restartOption{} }

// FromExisting is FromNow for a trigger that first runs for all records of those ranges.
func FromExisting() FuncOption { return restartOption{existing: true} }

type restartOption struct{ existing bool }

func (r restartOption) applyFunc(o *funcOptions) { o.restart = &r }

// JobKind says what a job is.
type JobKind string

// The kinds of jobs. All but JobOnKeys and JobQuery go on until they are canceled.
const (
	JobOnKeys   JobKind = "keys" // it visits each key of a span once
	JobTrigger  JobKind = "trigger"
	JobSchedule JobKind = "schedule"
	JobWindow   JobKind = "window"
	JobSink     JobKind = "sink"
	JobQuery    JobKind = "query" // it writes the rows of a query into a keyspace
)

// describe adds what a job's kind has to its status.
func (s *JobStatus) describe(j *locuspb.Job) {
	s.Kind = JobOnKeys
	s.Late = j.Late
	s.Lag = time.Duration(j.LagMs) * time.Millisecond
	s.Frontier = Timestamp(j.Frontier)
	s.Start = cursor(j.Keys.GetStart())
	s.End = cursor(j.Keys.GetEnd())
	s.Argument = j.GetWork().GetArgument()
	s.Into = j.Into
	option := func(set bool, name string) {
		if set {
			s.Options = append(s.Options, name)
		}
	}
	switch o := j.GetWork().GetOptions(); {
	case o.GetTrigger() != nil:
		s.Kind = JobTrigger
		option(o.Trigger.Previous, "previous")
		option(o.Trigger.Expiries, "expiries")
		option(o.Trigger.Existing, "existing")
		option(o.Trigger.Recursive, "recursive")
		option(o.Trigger.Optimistic, "optimistic")
	case o.GetSchedule() != nil:
		s.Kind, s.Cron = JobSchedule, o.Schedule.Cron
		if j.Next != 0 && s.State == JobRunning {
			s.Next = Timestamp(j.Next).Time()
		}
	case o.GetWindow() != nil:
		s.Kind, s.Work = JobWindow, describeWindow(o.Window)
		option(o.Window.Existing, "existing")
		option(o.Window.LatenessMs > 0, "lateness "+(time.Duration(o.Window.LatenessMs)*time.Millisecond).String())
	case o.GetSink() != nil:
		s.Kind, s.Work = JobSink, o.Sink.Target
	case o.GetPipeline() != nil:
		p := o.Pipeline
		s.Kind = JobQuery
		s.Work = describePipeline(p)
		s.Where = p.GetSource().GetWhere()
		s.Argument = p.MapArgument
		for _, join := range p.Joins {
			option(true, "join "+join.As+" on "+join.On)
		}
		option(p.Having != "", "having "+p.Having)
		option(p.Top > 0, fmt.Sprint("top ", p.Top))
		option(p.Offset > 0, fmt.Sprint("offset ", p.Offset))
		option(true, "key "+p.IntoKey)
		s.Query, _ = summaryOf(j.Summary, j.Created) // there may be none yet
	}
}

// describeWindow says in a few words what a window job computes: "sum(total) by shop over 1h0m0s".
func describeWindow(w *locuspb.Window) string {
	text := cmp.Or(strings.Join(w.Aggregates, ", "), "count()")
	if len(w.GroupBy) > 0 {
		text += " by " + strings.Join(w.GroupBy, ", ")
	}
	text += " over " + (time.Duration(w.SizeMs) * time.Millisecond).String()
	if w.Time != "" {
		text += " of " + w.Time
	}
	if w.SlideMs > 0 {
		text += ", every " + (time.Duration(w.SlideMs) * time.Millisecond).String()
	}
	return text
}
