package jobhost

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/share"
	"github.com/locuskv/locus/internal/protocol/version"
	"github.com/locuskv/locus/server/internal/compute/jobcatalog"
	"github.com/locuskv/locus/server/internal/peers/kvclient"
	"github.com/locuskv/locus/server/internal/peers/leaseholder"
	"github.com/locuskv/locus/server/jobs"
	"github.com/locuskv/locus/udf"
	"github.com/locuskv/locus/udf/operators"
)

// MaxJobWork bounds the definition of a job, which is mostly its argument. The job's record is one value, and needs room for
// an error and the skipped keys: otherwise the job could never pause or end.
const MaxJobWork = keys.MaxValueLen / 2

// maxJobID is the length of the longest id of a job.
const maxJobID = 100

// CreateJob begins a job. If a job with the id and the same definition exists, it returns that one. Jobs that delete or
// expire records are returned only when no record can get a timestamp below theirs any more (rule J2).
func (h *Host) CreateJob(ctx context.Context, by jobcatalog.Caller, req *locuspb.CreateJobRequest) (*locuspb.CreateJobResponse, error) {
	if err := h.Gate.Refuse(version.Records); err != nil {
		return nil, err
	}
	if err := h.Clock.Update(hlc.Timestamp(req.Clock)); err != nil {
		return nil, err
	}
	if err := h.admitRestored(req); err != nil {
		return nil, err
	}
	if err := h.EnsureJobKeyspace(ctx); err != nil {
		return nil, err
	}
	job, err := h.createJob(ctx, h.creator(by, req), req)
	if err != nil {
		return nil, err
	}
	switch {
	case req.Restored != nil: // it begins when it is resumed
	case api.Standing(job.Work):
		if err := h.awaitBeginning(ctx, job); err != nil {
			return nil, err
		}
	case api.JobPipeline(job.Work) == nil && api.JobFunction(job.Work) == "" && !jobs.Ended(job.State):
		ctx, cancel := context.WithTimeout(ctx, JobAnswer)
		defer cancel()
		if _, _, err := h.CountJob(ctx, job, hlc.Timestamp(job.Created)); err != nil {
			return nil, &api.UnavailableError{Reason: "the job has begun, but what is written now may still be affected: " + err.Error()}
		}
	}
	job.Name = api.JobName(job)
	if job.Id, err = h.shownID(ctx, by, job); err != nil {
		return nil, err
	}
	return &locuspb.CreateJobResponse{Job: job, Clock: uint64(h.Clock.Hint())}, nil
}

func (h *Host) createJob(ctx context.Context, by jobcatalog.Caller, req *locuspb.CreateJobRequest) (*locuspb.Job, error) {
	version, err := h.checkWork(ctx, req)
	if err != nil {
		return nil, err
	}
	for {
		old, at, err := h.placeJob(ctx, by, req)
		if old != nil || err != nil {
			return old, err
		}
		job, err := h.newJob(ctx, by.Claimant, req)
		if err != nil {
			return nil, err
		}
		job.Id, job.Version = at.id, version
		if err := h.writeNewJob(ctx, job, at); !errors.As(err, new(*api.ConditionError)) {
			return job, err
		}
	}
}

// newJob returns the first record of a job, without its id and version, if there is room for it.
func (h *Host) newJob(ctx context.Context, by share.Claimant, req *locuspb.CreateJobRequest) (*locuspb.Job, error) {
	if err := checkNewSchedule(req); err != nil {
		return nil, err
	}
	if err := h.refreshCatalog(ctx); err != nil {
		return nil, err
	}
	if err := h.catalog.Admits(by, req.Work); err != nil {
		return nil, err
	}
	id, _ := keys.KeyspaceOf(req.Work.Span.Start)
	created, err := h.Fresh(ctx, api.SpanFromProto(req.Work.Span), hlc.Timestamp(req.Clock))
	if def := api.JobPipeline(req.Work); def != nil && err == nil {
		created, err = h.Pipelines.fresh(ctx, def, created)
	}
	if err == nil && req.Restored == nil {
		err = h.checkCondition(ctx, req.Work, created)
	}
	if err != nil {
		return nil, err
	}
	job := &locuspb.Job{
		Owner: by.Owner, Created: uint64(created), Work: req.Work, Revision: 1, Keyspace: h.Map.NameOf(id), Rate: req.Rate,
		Wanted: locuspb.JobState_JOB_STATE_RUNNING, State: locuspb.JobState_JOB_STATE_RUNNING,
	}
	h.nameKeys(job)
	if req.Restored != nil {
		job.FormerNames = req.RestoredNames
		pauseRestored(job)
	}
	return job, nil
}

// writeNewJob returns an *api.ConditionError if the records have changed since the place was chosen.
func (h *Host) writeNewJob(ctx context.Context, job *locuspb.Job, at place) error {
	if ended := at.ended; ended != nil {
		if err := h.Records.setAside(ctx, ended, at.values[at.id]); err != nil {
			return err
		}
		job.Revision, job.Run = ended.Revision+1, ended.Run+1 // so the old job's coordinator ends
		inheritGap(job, ended)
	}
	raw, err := jobs.Encode(job)
	if err != nil {
		return err
	}
	other, err := h.Records.Key(at.other)
	if err != nil {
		return err
	}
	w := &locuspb.WriteRequest{Conditions: []*locuspb.Condition{hasValue(other, at.values[at.other])}}
	if at.guard != nil {
		w.Conditions = append(w.Conditions, at.guard)
		w.Mutations = append(w.Mutations, &locuspb.Mutation{Key: at.guard.Key, Value: []byte(api.JobName(job))})
	}
	return h.Records.replaceWith(ctx, at.id, at.values[at.id], raw, w)
}

// checkWork checks a job's definition, and returns the version of the function that is to run.
func (h *Host) checkWork(ctx context.Context, req *locuspb.CreateJobRequest) (version uint32, err error) {
	if err := checkJobID(req.Id); err != nil {
		return 0, err
	}
	w := req.GetWork()
	if size := proto.Size(w); size > MaxJobWork {
		return 0, &api.LimitError{What: "size of a job's argument and condition", Limit: MaxJobWork, Got: int64(size)}
	}
	l, err := h.userLayout(ctx, api.SpanFromProto(w.GetSpan()), "job")
	if err != nil {
		return 0, err
	}
	if err := checkKnownWork(w); err != nil {
		return 0, err
	}
	if api.JobPipeline(w) != nil || w.Delete || w.ExpireMs > 0 { // a function is judged by what it writes (rule A12)
		if err := h.Map.Protected(l.ID); err != nil {
			return 0, err
		}
	}
	if api.JobPipeline(w) != nil {
		return h.checkPipelineJob(ctx, w, l)
	}
	if err := h.admitExpressions(ctx, req); err != nil {
		return 0, err
	}
	if api.Standing(w) {
		return h.checkContinuous(ctx, w, l, wantedVersion(req))
	}
	kinds, function := 0, api.JobFunction(w)
	for _, set := range []bool{function != "", w.Delete, w.ExpireMs > 0} {
		if set {
			kinds++
		}
	}
	if kinds != 1 || w.ExpireMs < 0 {
		return 0, &api.InvalidArgumentError{Reason: "a job must call a function, delete records, or give them a positive time to live"}
	}
	if err := checkJobOptions(w, l); err != nil || function == "" {
		return 0, err
	}
	return h.checkJobFunction(ctx, w, w.Version)
}

// admitExpressions refuses a job with expressions that some nodes would not understand. It adds the declared types of
// a table to the condition, except that a restored job keeps those that it has, and a sink has them in its position.
func (h *Host) admitExpressions(ctx context.Context, req *locuspb.CreateJobRequest) error {
	o := req.Work.Options
	if err := h.ExpressionGate().AdmitJob(o); err != nil || o == nil || o.Sink != nil {
		return err
	}
	if req.Restored != nil {
		if o.Where == operators.WithTypes(o.Where, nil) {
			return nil
		}
		return h.Gate.Refuse(version.Answers)
	}
	q := api.Query{Where: o.Where, GroupBy: append([]string{o.Window.GetTime()}, o.Window.GetGroupBy()...), Aggregates: o.Window.GetAggregates()}
	types, err := h.Planner.Admit(ctx, api.SpanFromProto(req.Work.Span), &q)
	o.Where = operators.WithTypes(o.Where, types)
	return err
}

// ExpressionGate says which parts of the query language some nodes would not understand.
func (h *Host) ExpressionGate() operators.Gate {
	return operators.Gate{Queries: h.Gate.Refuse(version.Queries), Tables: h.Gate.Refuse(version.Applications)}
}

// userLayout returns the layout of the span of a job or a query, which must lie in one keyspace of a user.
func (h *Host) userLayout(ctx context.Context, span keys.Span, of string) (keys.Layout, error) {
	id, ok := keys.KeyspaceOf(span.Start)
	if !ok || span.Empty() || !keys.KeyspaceSpan(id).ContainsSpan(span) {
		return keys.Layout{}, &api.InvalidArgumentError{Reason: "the span of a " + of + " is empty, or not inside one keyspace"}
	}
	l, err := h.Layout(ctx, span.Start)
	if err == nil && (id == kvclient.SystemKeyspace || h.Map.Own(id)) {
		err = api.ErrPermission
	}
	return l, err
}

func (h *Host) checkJobFunction(ctx context.Context, w *locuspb.JobWork, wanted uint32) (uint32, error) {
	f, err := h.Functions.Resolve(ctx, api.JobFunction(w), wanted)
	if err != nil {
		return 0, err
	}
	defer f.Release()
	kind := f.Runnable.Kind()
	switch {
	case kind == udf.KindReadWrite:
	case kind != udf.KindProcedure:
		err = invalid("function %q is a %s function: a job needs one that writes a key, or a procedure", api.JobFunction(w), kind)
	case w.Options.GetTrigger().GetOptimistic():
		err = invalid("a trigger whose function is a procedure cannot be optimistic: procedures never block their range")
	default:
		err = h.Gate.Refuse(version.Applications)
	}
	err = cmp.Or(err, udf.CheckCall(f.Runnable, kind, udf.Codec(w.Codec)), h.Functions.CheckKey(api.JobFunction(w), w.Span.Start))
	if err == nil && api.Standing(w) { // its tasks name the version, and can outlive it
		err = h.Functions.Keep(ctx, api.JobFunction(w), wanted)
	}
	return f.Version, err
}

func checkJobID(id string) error {
	switch {
	case id == "":
		return &api.InvalidArgumentError{Reason: "the job has no id or name"}
	case len(id) > maxJobID:
		return &api.LimitError{What: "length of a job's id", Limit: maxJobID, Got: int64(len(id))}
	case strings.IndexFunc(id, func(c rune) bool { return !strings.ContainsRune("-_.:", c) && !isLetterOrDigit(c) }) >= 0:
		return &api.InvalidArgumentError{Reason: fmt.Sprintf("the job id %q has a character other than letters, digits, '-', '_', '.' and ':'", id)}
	}
	return nil
}

func isLetterOrDigit(c rune) bool {
	return c >= 'a' && c <= 'z' || c >= 'A' && c <= 'Z' || c >= '0' && c <= '9'
}

// present adds the name of the job's keyspace, and turns the keys on which it failed into keys of the keyspace.
func (h *Host) present(j *locuspb.Job) {
	id, _ := keys.KeyspaceOf(j.Work.Span.Start)
	if name := h.Map.NameOf(id); name != "" { // it may have been renamed since, or dropped
		j.Keyspace = name
	}
	h.nameKeys(j)
	h.explainGone(j)
	if def := api.JobPipeline(j.Work); def != nil {
		defer h.presentPipeline(j, def)
	}
	l, ok := h.Map.Layout(id)
	if !ok {
		j.SkippedKeys = nil // they are gone with their keyspace
		return
	}
	if user, err := l.Decode(j.FailedKey); err == nil {
		j.FailedKey = user
	}
	for _, k := range j.SkippedKeys {
		if user, err := l.Decode(k.Key); err == nil {
			k.Key = user
		}
	}
}

// explainGone makes the reason of a job that has lost its keyspace say so if another keyspace has the name. That is not
// stored, because the name may be taken after the job has failed.
func (h *Host) explainGone(j *locuspb.Job) {
	id, _ := keys.KeyspaceOf(j.Work.Span.Start)
	if api.Code(j.Reason.GetCode()) == api.CodeKeyspaceNotFound && h.Map.Gone(id) {
		_, taken := h.Map.Keyspace(j.Keyspace)
		j.Reason = api.ToProto(&api.KeyspaceNotFoundError{Name: j.Keyspace, Replaced: taken})
	}
}

// nameKeys sets the parts of a job's definition that only its keyspaces can explain. After those are dropped, the values
// that were stored with the job remain.
func (h *Host) nameKeys(j *locuspb.Job) {
	if w := j.Work.Options.GetWindow(); w != nil {
		j.Into = cmp.Or(h.Map.NameOf(ids.KeyspaceID(w.Into)), j.Into)
	}
	id, _ := keys.KeyspaceOf(j.Work.Span.Start)
	if l, ok := h.Map.Layout(id); ok {
		j.Keys = userBounds(l, j.Work.Span)
	}
}

// userBounds returns a span in keys of its keyspace. A bound of the keyspace itself is left out.
func userBounds(l keys.Layout, span *locuspb.Span) *locuspb.Span {
	start, _ := l.Decode(span.Start)
	end, _ := l.Decode(span.End)
	return &locuspb.Span{Start: start, End: end}
}

// progressWait is how long a progress request waits for ranges that have no leaseholder.
const progressWait = 2 * time.Second

// addProgress adds what a job has done by now, as far as its ranges answer before ctx ends.
func (h *Host) addProgress(ctx context.Context, j *locuspb.Job) {
	if j.Work.Options.GetSink() != nil {
		h.addSinkProgress(ctx, j)
		return
	}
	now := h.Clock.Now()
	sum, waitsFor, err := h.CountJob(ctx, j, now)
	sum.SetCounts(j)
	j.WaitsFor = waitsFor
	setContinuousProgress(j, sum, now)
	span := api.SpanFromProto(j.Work.Span)
	// It is not known how many keys a part of a keyspace has, nor how many groups there are.
	if id, _ := keys.KeyspaceOf(span.Start); span.Equal(keys.KeyspaceSpan(id)) && !j.Work.Options.GetByGroup() && !api.Standing(j.Work) {
		j.Total = max(sum.Keys, sum.Visited)
	}
	if lost := (*api.SpanUnavailableError)(nil); errors.As(err, &lost) {
		err = lost.Cause // the span is in global keys
	}
	if err != nil {
		j.WaitsFor = append(j.WaitsFor, "the counts are incomplete: "+strings.TrimPrefix(err.Error(), "locus: "))
	}
}

// CountJob counts what a job has done as of a timestamp, and says what the nodes that work on it wait for. It waits for ranges
// that don't answer until ctx ends.
func (h *Host) CountJob(ctx context.Context, j *locuspb.Job, ts hlc.Timestamp) (_ jobs.Total, waitsFor []string, _ error) {
	return countJob(ctx, h.Cluster(), j, ts)
}

func countJob(ctx context.Context, cluster jobs.Cluster, j *locuspb.Job, ts hlc.Timestamp) (_ jobs.Total, waitsFor []string, _ error) {
	j = proto.CloneOf(j) // orders to slow nodes outlive this call, and the caller may change its record
	order := &locuspb.JobOrder{Kind: locuspb.JobOrder_COUNT, Job: j, Span: j.Work.Span, Timestamp: uint64(ts)}
	backoff := leaseholder.NewBackoff()
	var parts []*locuspb.JobPart
	for {
		var last error
		type answer struct {
			report *locuspb.JobReport
			err    error
		}
		nodes := cluster.Nodes()
		answers := make(chan answer, len(nodes))
		for _, to := range nodes {
			go func() {
				r, err := cluster.Order(ctx, to, order)
				answers <- answer{r, err}
			}()
		}
		for range nodes {
			a := <-answers
			if a.err != nil {
				last = a.err
				continue
			}
			if a.report.Error != nil {
				return jobs.Total{}, waitsFor, api.FromProto(a.report.Error)
			}
			parts = append(parts, a.report.Parts...)
			if why := a.report.WaitsFor; why != "" && !slices.Contains(waitsFor, why) {
				waitsFor = append(waitsFor, why)
			}
			if sum := jobs.Sum(parts, api.SpanFromProto(j.Work.Span)); sum.Rest.Empty() {
				return sum, waitsFor, nil
			}
		}
		sum := jobs.Sum(parts, api.SpanFromProto(j.Work.Span))
		if last == nil {
			last = &api.UnavailableError{Reason: "a range has no leaseholder at the moment"}
		}
		if backoff.Wait(ctx) != nil {
			return sum, waitsFor, &api.SpanUnavailableError{Span: sum.Rest, Cause: last}
		}
	}
}

// JobAnswer is how long a client waits for an answer about a job. Then it asks again.
const JobAnswer = 2 * time.Second

// ChangeJob sets a job's desired state, and waits up to JobAnswer for the job to reach it.
func (h *Host) ChangeJob(ctx context.Context, by jobcatalog.Caller, req *locuspb.ChangeJobRequest) (*locuspb.ChangeJobResponse, error) {
	records, began := h.Records, time.Now()
	for written := false; ; {
		j, raw, err := h.findToChange(ctx, by, req.Id, 0)
		if err == nil && j.Deleted {
			err = &api.JobNotFoundError{ID: req.Id}
		}
		if err != nil {
			return nil, err
		}
		// The job may have ended by itself since the change, or have failed again after it was resumed.
		if written && (jobs.Ended(j.State) || req.Wanted == locuspb.JobState_JOB_STATE_RUNNING && j.Wanted != req.Wanted) {
			return &locuspb.ChangeJobResponse{Job: j, Done: true}, nil
		}
		next, err := h.changed(ctx, j, req)
		switch {
		case err != nil:
			return nil, err
		case next != nil:
			next.Revision++
			if next.Wanted == locuspb.JobState_JOB_STATE_RUNNING {
				next.StoppedBy = ""
			} else if next.Wanted != j.Wanted {
				next.StoppedBy = h.recordedOwner(by)
			}
			value, err := jobs.Encode(next)
			if err != nil {
				return nil, err
			}
			err = records.Replace(ctx, j.Id, raw, value)
			if other := (*api.ConditionError)(nil); err != nil && !errors.As(err, &other) {
				return nil, err
			}
			written = written || err == nil
			continue
		case req.Wanted == 0 || j.State == req.Wanted && j.Wanted == req.Wanted || jobs.Ended(j.State):
			begins := req.Restart && j.Restored != locuspb.Job_NOT_RESTORED && j.State == locuspb.JobState_JOB_STATE_RUNNING
			return &locuspb.ChangeJobResponse{Job: j, Done: !begins || h.awaitBeginning(ctx, j) == nil}, nil
		case time.Since(began) > JobAnswer:
			return &locuspb.ChangeJobResponse{Job: j}, nil
		}
		select { // the coordinator has to do its part
		case <-ctx.Done():
			return nil, ctx.Err()
		case <-time.After(jobScan / 2):
		}
	}
}

// changed returns the record that a request leads to; nil if there is nothing to write now.
func (h *Host) changed(ctx context.Context, j *locuspb.Job, req *locuspb.ChangeJobRequest) (*locuspb.Job, error) {
	const paused, running = locuspb.JobState_JOB_STATE_PAUSED, locuspb.JobState_JOB_STATE_RUNNING
	next := proto.CloneOf(j)
	if req.Rate != nil {
		next.Rate = *req.Rate
	}
	switch {
	case jobs.Ended(j.State):
		if req.Wanted == j.State {
			return nil, nil
		}
		if req.Wanted == running && isSink(j) && j.State == locuspb.JobState_JOB_STATE_FAILED {
			return nil, invalid("job %q has ended, because its keyspace was dropped or replaced: "+
				"restart the sink's process, and then resume it with --existing or --from-now", j.Id)
		}
		return nil, &api.InvalidArgumentError{Reason: fmt.Sprintf("job %q has ended", j.Id)}
	case req.Complete != 0:
		if err := h.completeRestored(next, hlc.Timestamp(req.Complete)); err != nil {
			return nil, err
		}
	case req.Wanted == 0:
	case req.Wanted == running && j.State == running && j.Wanted == running:
		if req.Restart && !h.repeatsRestart(j, req) {
			return nil, invalid("job %q is running and has not reported lost changes, so --from-now and --existing do not apply. "+
				"A job pauses when it notices a loss, for which a sink needs a running process%s", j.Id, skipAdvice(j))
		}
		if req.Version != 0 && req.Version != j.Version {
			return nil, &api.InvalidArgumentError{Reason: fmt.Sprintf("job %q is running: pause it before changing its function version", j.Id)}
		}
	case req.Wanted == running && j.State == running:
		return nil, nil // the pause comes first (rule R12)
	case req.Wanted == running:
		if j.Wanted == running {
			break
		}
		// Permission to skip changes applies to one Resume only. An idle range's frontier is below the time of an earlier Resume.
		next.Wanted = running
		next.Restart = 0
		next.RestartExisting = false
		if err := h.checkResume(ctx, j, req); err != nil {
			return nil, err
		}
		if req.Restart {
			next.Restart, next.RestartExisting = uint64(h.Clock.Now()), req.RestartExisting
		}
		decideBeginning(next)
		if req.Version != 0 {
			if api.JobFunction(j.Work) == "" {
				return nil, &api.InvalidArgumentError{Reason: fmt.Sprintf("job %q runs no function whose version can change", j.Id)}
			}
			version, err := h.checkJobFunction(ctx, j.Work, req.Version)
			if err != nil {
				return nil, err
			}
			next.Version = version
		}
	case req.Wanted == paused && j.Wanted == running, req.Wanted == locuspb.JobState_JOB_STATE_CANCELED:
		next.Wanted = req.Wanted
	case req.Wanted != paused:
		return nil, &api.InvalidArgumentError{Reason: "a job can be paused, resumed or canceled"}
	}
	if proto.Equal(next, j) {
		return nil, nil
	}
	return next, nil
}
