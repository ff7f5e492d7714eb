package jobhost

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/version"
	"github.com/locuskv/locus/internal/text/cron"
	"github.com/locuskv/locus/server/events"
	"github.com/locuskv/locus/server/internal/compute/rangerun"
	"github.com/locuskv/locus/server/internal/peers/kvclient"
	"github.com/locuskv/locus/server/internal/peers/leaseholder"
	"github.com/locuskv/locus/server/jobs"
)

// Triggers, schedules, window jobs and sinks are continuous jobs: they go on until they are canceled.

// longestWindow keeps window times far from timestamp overflow.
const longestWindow = 100 * 365 * 24 * time.Hour

func invalid(format string, args ...any) error {
	return &api.InvalidArgumentError{Reason: fmt.Sprintf(format, args...)}
}

// checkContinuous checks the definition of a continuous job in a keyspace, and returns the version of the function that is to run.
func (h *Host) checkContinuous(ctx context.Context, w *locuspb.JobWork, l keys.Layout, wanted uint32) (uint32, error) {
	if err := h.Gate.Refuse(version.Events); err != nil {
		return 0, err
	}
	if w.Options.GetTrigger().GetExpiries() {
		if err := h.Gate.Refuse(version.Users); err != nil {
			return 0, err
		}
	}
	o, kinds := w.Options, 0
	for _, set := range []bool{o.Trigger != nil, o.Schedule != nil, o.Window != nil, o.Sink != nil, w.Delete, w.ExpireMs != 0, o.ByGroup, o.MaxErrors > 0} {
		if set {
			kinds++
		}
	}
	calls := o.Trigger != nil || o.Schedule != nil
	switch {
	case kinds > 1:
		return 0, invalid("a continuous job must be exactly one of trigger, schedule, window job or sink, without options of other job types")
	case calls != (o.Function != ""):
		return 0, invalid("triggers and schedules need a function, and window jobs and sinks have none")
	}
	_, err := rangerun.CompileFilter(o.Where, l)
	switch {
	case err != nil:
	case o.Trigger != nil && (w.Codec != uint32(locuspb.Codec_JSON) || len(w.Argument) > 0):
		err = invalid("the argument of a trigger's function is the change, in JSON")
	case o.Schedule != nil:
		err = checkSchedule(w, l)
	case o.Window != nil:
		err = h.checkWindow(ctx, o, l)
	}
	if err != nil || !calls {
		return 0, err
	}
	return h.checkJobFunction(ctx, w, wanted)
}

func checkSchedule(w *locuspb.JobWork, l keys.Layout) error {
	if span := api.SpanFromProto(w.Span); !span.Equal(keys.KeySpan(span.Start)) || w.Options.Where != "" {
		return invalid("a schedule calls its function on one key, and has no condition")
	}
	if err := l.CheckGlobalKey(w.Span.Start); err != nil {
		return err
	}
	_, err := events.DueTimes(w.Options.Schedule.Cron)
	return err
}

// checkNewSchedule refuses cron expressions that only stored and restored schedules may have.
func checkNewSchedule(req *locuspb.CreateJobRequest) error {
	if s := req.Work.Options.GetSchedule(); s != nil && req.Restored == nil {
		if err := cron.CheckDialect(s.Cron); err != nil {
			return invalid("%v", err)
		}
	}
	return nil
}

func (h *Host) checkWindow(ctx context.Context, o *locuspb.JobOptions, on keys.Layout) error {
	w := o.Window
	into, err := h.Layout(ctx, keys.KeyspacePrefix(ids.KeyspaceID(w.Into)))
	size, slide := time.Duration(w.SizeMs)*time.Millisecond, time.Duration(w.SlideMs)*time.Millisecond
	switch {
	case err != nil:
		return err
	case into.ID == kvclient.SystemKeyspace || h.Map.Own(into.ID):
		return api.ErrPermission
	case into.ID == on.ID:
		return invalid("the results of a window job need a keyspace other than its source")
	case max(w.SizeMs, w.SlideMs, w.LatenessMs) > longestWindow.Milliseconds() || min(w.SizeMs, w.SlideMs, w.LatenessMs) < 0:
		return invalid("the size, the slide and the lateness of a window must be between 0 and 100 years")
	case size == 0 || size%time.Second != 0 || slide%time.Second != 0:
		return invalid("the size and the slide of a window must be whole seconds, and the size at least 1s")
	case slide > size:
		return invalid("windows of %s that begin every %s would leave gaps", size, slide)
	case slide > 0 && w.SizeMs > events.MaxOverlap*w.SlideMs:
		return &api.LimitError{What: "windows that overlap (size / slide)", Limit: events.MaxOverlap, Got: (w.SizeMs + w.SlideMs - 1) / w.SlideMs}
	case w.Time == "" && w.LatenessMs > 0:
		return invalid("only windows by a field can have a lateness: no put is late by its commit time")
	}
	if n := len(strings.Join(w.Aggregates, ",")) + len(strings.Join(w.GroupBy, ",")); n > events.MaxAggregatesBytes {
		return &api.LimitError{What: "length of the groups and aggregates of a window", Limit: events.MaxAggregatesBytes, Got: int64(n)}
	}
	_, err = events.Windowing(o)
	return cmp.Or(err, h.Map.Protected(into.ID))
}

// checkResume refuses to resume a job that would pause again at once, or with options that would have no effect.
func (h *Host) checkResume(ctx context.Context, j *locuspb.Job, req *locuspb.ChangeJobRequest) error {
	if err := h.CheckOwner(ctx, j); err != nil {
		return err
	}
	o := j.Work.Options
	if o.GetWindow() != nil {
		if _, err := h.worker.results(ctx, o.Window); err != nil {
			return err
		}
	}
	if j.Restored == locuspb.Job_UNDECIDED {
		return checkFirstResume(j, req)
	}
	switch {
	case !req.Restart && isSink(j) && hasLostChanges(j):
		return invalid("sink %q has lost changes: clear the receiver's copy and resume it with --existing, which sends all records "+
			"but no deletes, or resume it with --from-now to send only new changes", j.Id)
	case !req.Restart:
		return nil
	case !api.ReadsChanges(j.Work) && !isSink(j):
		return invalid("only a trigger, a window job or a sink can lose changes, and be resumed without them")
	case req.RestartExisting && o.Window != nil:
		return invalid("a window job can't be resumed with the existing records: it would count some twice")
	case !hasLostChanges(j):
		return invalid("job %q has not reported lost changes: resume it without this option. To start over, cancel it and create it again%s", j.Id, skipAdvice(j))
	}
	return nil
}

// repeatsRestart reports whether a request may be the one that has just resumed the job. Clients repeat it until the job runs.
func (h *Host) repeatsRestart(j *locuspb.Job, req *locuspb.ChangeJobRequest) bool {
	return j.RestartExisting == req.RestartExisting && h.Clock.Now() < hlc.Timestamp(j.Restart).Add(time.Minute)
}

func skipAdvice(j *locuspb.Job) string {
	if !isSink(j) {
		return ""
	}
	return ". To leave out a change that the receiver refuses, restart the sink with --skip"
}

// awaitBeginning waits until a new job has begun in all of its ranges, so that it handles every later write (rule Y2).
func (h *Host) awaitBeginning(ctx context.Context, j *locuspb.Job) error {
	if !api.ReadsChanges(j.Work) {
		return nil
	}
	if j.Restored == locuspb.Job_UNDECIDED && j.Complete == 0 {
		return invalid("job %q %s", j.Id, restoredAdvice(j))
	}
	ctx, cancel := context.WithTimeout(ctx, JobAnswer)
	defer cancel()
	for backoff := leaseholder.NewBackoff(); ; {
		sum, waitsFor, _ := h.CountJob(ctx, j, h.Clock.Now())
		if sum.Begun {
			return nil
		}
		if j.State != locuspb.JobState_JOB_STATE_RUNNING {
			return invalid("job %q exists, and was paused before it had begun in all ranges: resume it", j.Id)
		}
		if backoff.Wait(ctx) != nil {
			return &api.UnavailableError{Reason: strings.Join(append([]string{"the job exists, but has not begun in all ranges yet"}, waitsFor...), ": ")}
		}
	}
}

// setContinuousProgress adds a job's progress to its record, from totals as of now.
func setContinuousProgress(j *locuspb.Job, sum jobs.Total, now hlc.Timestamp) {
	j.Frontier = uint64(sum.Frontier)
	if sum.Unread != 0 {
		j.LagMs = max(1, now.Sub(sum.Unread).Milliseconds())
	}
	if s := j.Work.Options.GetSchedule(); s != nil {
		if next, err := events.DueTimes(s.Cron); err == nil {
			j.Next = uint64(next(max(sum.Frontier, hlc.Timestamp(j.Created))))
		}
	}
}

// SurveyWindows asks all ranges of a window job for its watermark.
func (h *Host) SurveyWindows(ctx context.Context, name string) (watermark hlc.Timestamp, ended bool) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(h.life, cancel)()
	if h.worker.stillPaused(name) {
		return 0, false
	}
	id, _, _ := strings.Cut(name, "@")
	j, _, err := h.Records.Job(ctx, id)
	switch {
	case err != nil:
		return 0, false
	case j == nil || api.JobName(j) != name || jobs.Ended(j.State):
		return 0, true
	case j.State == locuspb.JobState_JOB_STATE_PAUSED:
		h.worker.notePaused(ctx, j)
		return 0, false // its windows keep asking, and each count would cost every range of the job an entry
	}
	sum, _, _ := h.CountJob(ctx, j, h.Clock.Now())
	return sum.Frontier, false
}
