package client

import (
	"cmp"
	"context"
	crand "crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"strings"
	"time"
	"unicode/utf8"

	"google.golang.org/protobuf/proto"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/nullparam"
)

// Job is a handle to a background job: an operation that visits every key of a span exactly once, a trigger, a
// schedule, a window job or a sink. The job outlives the process that started it. Making a handle does no I/O.
type Job struct {
	db *DB
	id string
	// name is how key records refer to a job that RestoreJob has returned.
	name string
}

// JobOption is an option of Func.Apply, DB.DeleteSpan, DB.ExpireSpan and DB.QueryInto.
type JobOption interface{ applyJob(*jobOptions) }

type jobOptionFunc func(*jobOptions)

func (f jobOptionFunc) applyJob(o *jobOptions) { f(o) }

type jobOptions struct {
	id        string
	named     bool // JobID was given
	rate      uint64
	where     []string
	byGroup   bool
	maxErrors int
}

// addTo adds the options that belong to a job's definition to its work.
func (o *jobOptions) addTo(w *locuspb.JobWork) error {
	where, err := oneCondition(o.where)
	wire := &locuspb.JobOptions{Where: where, ByGroup: o.byGroup, MaxErrors: uint64(o.maxErrors)}
	switch {
	case err != nil:
		return err
	case o.maxErrors < 0:
		return &InvalidArgumentError{Reason: "the number of errors that a job may skip must not be negative"}
	case proto.Size(wire) > 0:
		api.SetJobOptions(w, wire)
	}
	return nullparam.Check(where)
}

// JobID names a job. If a job with the same id and definition exists, it is returned instead of a new one, which makes
// starting a job idempotent. Ids have up to 100 letters, digits, '-', '_', '.' and ':'. Without the option the id is
// random. With permissions, each user has its own ids: see DB.Job. Only if another user's job has both the same id and
// the same definition, the error is an *InvalidArgumentError.
func JobID(id string) JobOption {
	return jobOptionFunc(func(o *jobOptions) { o.id, o.named = id, true })
}

// JobRate limits a job to approximately the given rate. Job.SetRate changes the limit later.
func JobRate(keysPerSecond uint64) JobOption {
	return jobOptionFunc(func(o *jobOptions) { o.rate = keysPerSecond })
}

// ByGroup lets Func.Apply call the function once for each group that has a record, with the group's prefix as its key.
// The function may write the whole group. The job's counts and rate then refer to groups. Its span must not divide a
// group.
func ByGroup() JobOption { return jobOptionFunc(func(o *jobOptions) { o.byGroup = true }) }

// MaxErrors lets Func.Apply skip about n keys on which the function fails, and pause only at the next one. Failed calls
// have no effect. The job may skip a tenth more, and one more for each node, because nodes work at the same time.
// JobStatus has the exact number, and the first 100 keys.
func MaxErrors(n int) JobOption { return jobOptionFunc(func(o *jobOptions) { o.maxErrors = n }) }

// JobState is the state of a job.
type JobState string

// The states of a job. The last three are final.
const (
	JobRunning   JobState = "running"
	JobPaused    JobState = "paused"
	JobSucceeded JobState = "succeeded"
	JobFailed    JobState = "failed"
	JobCanceled  JobState = "canceled"
)

var jobStates = map[locuspb.JobState]JobState{
	locuspb.JobState_JOB_STATE_RUNNING: JobRunning, locuspb.JobState_JOB_STATE_PAUSED: JobPaused,
	locuspb.JobState_JOB_STATE_SUCCEEDED: JobSucceeded, locuspb.JobState_JOB_STATE_FAILED: JobFailed, locuspb.JobState_JOB_STATE_CANCELED: JobCanceled,
}

// JobStatus describes a job and its progress.
type JobStatus struct {
	ID string // as DB.Job takes it
	// Owner is the user who has created the job. In a cluster without permissions it is "@" and the name of a certificate
	// or a host, and restricts nobody. It is empty for a job that was created before cluster version 13.
	Owner string
	// StoppedBy says in the same way who has paused or canceled the job.
	StoppedBy string
	Kind      JobKind
	Keyspace  string
	Work      string // "delete", "expire", the name of the function, what a window job or a query computes, or a sink's target
	Version   uint32 // of the function; 0: native, or there is none
	State     JobState
	Err       error  // why the job paused or failed by itself
	Key       []byte // key on which the function failed; nil: none
	// AwaitsResume says that the job was restored from a backup, and has been paused ever since.
	AwaitsResume bool
	// Restricted says that the user may not read the job's span. The counts, keys and details of errors are left out.
	Restricted bool
	Visited    uint64 // keys
	Changed    uint64 // of them, keys that were written or deleted
	Skipped    uint64 // of them, keys that were skipped because the function failed
	Total      uint64 // approximate number of keys in the ranges of the span; 0: not counted
	Rate       uint64 // most keys per second; 0: no limit
	Created    time.Time
	Ended      time.Time // zero: it has not ended
	// Timestamp is Created exactly. A job that deletes or expires a span acts on the records as of this timestamp, so a
	// rewind or a restore to it undoes the job.
	Timestamp Timestamp
	// WaitsFor names what the job can't reach at the moment, or what else holds it up, such as a full disk.
	WaitsFor []string
	// Where, ByGroup and MaxErrors are the options of these names.
	Where     string
	ByGroup   bool
	MaxErrors uint64
	// SkippedKeys are the first 100 keys that were skipped, in the order of a scan. DB.Jobs leaves them out.
	SkippedKeys []SkippedKey

	// Start and End bound the job's keys; nil means unbounded. For a schedule, Start is its key.
	Start, End []byte
	Argument   []byte   // of the function, encoded
	Into       string   // the keyspace of the results of a window job or a query; may be empty if it was dropped
	Options    []string // human-readable options of a trigger or a window job

	// Late counts the puts that arrived too late for their window. For a window job, Visited, Changed and Skipped count
	// puts: selected, aggregated, and invalid (SkippedKeys has a few per range). A put with an invalid time or a group
	// over 1 KiB is dropped, and one with a value of the wrong type is handled as if it lacked that value.
	// For a trigger they count changes: handled, causing a write or send, and turned into dead tasks. For a
	// schedule, Visited counts runs and Skipped failed runs.
	Late uint64
	// Lag is about the age of the oldest change that is not handled yet; 0: there is none. All changes up to Frontier are
	// handled. For a schedule that is the time of its last run.
	Lag      time.Duration
	Frontier Timestamp
	// Cron is the expression of a schedule, and Next when it is due, if it runs.
	Cron string
	Next time.Time
	// Query summarizes a query job once its rows are computed; DB.Jobs omits it. Total is then the exact number of
	// rows, and Visited the number written.
	Query *QueryResult
}

// SkippedKey is a key that a job has left as it was, because the function failed on it.
type SkippedKey struct {
	Key    []byte
	Reason string // the beginning of the error's text
}

// JobError is returned by Job.Wait for a job that has not succeeded.
type JobError struct {
	ID    string
	State JobState // paused, failed or canceled
	Key   []byte   // key on which the function failed; nil: none
	Cause error    // may be nil
}

func (e *JobError) Error() string {
	text := fmt.Sprintf("locus: job %q is %s", e.ID, e.State)
	if e.State == JobFailed {
		text = fmt.Sprintf("locus: job %q has failed", e.ID)
	}
	if e.Key != nil {
		text += " at key " + api.Quote(e.Key)
	}
	if e.Cause != nil {
		text += ": " + strings.TrimPrefix(e.Cause.Error(), "locus: ")
	}
	return text
}

func (e *JobError) Unwrap() error { return e.Cause }

// Apply begins a job that calls the function on every key of a span, with the same argument. Each key is visited
// exactly once, even if nodes fail: each call commits atomically with the job's progress. The function may read its
// key's group, but without ByGroup it may write only the key. Keys that are added where the job has already passed are
// not visited. A procedure has the key as its home, and must not create records that the job would visit.
//
// If the function fails, the job pauses, and Job.Status names the key. Job.Resume continues there, optionally with
// another version of the function. Options are JobID, JobRate, Where, ByGroup and MaxErrors. If another job has the id,
// the error is *JobExistsError. After an *AmbiguousError the job may have begun: ask the returned Job, or repeat the
// call with its JobID.
//
// Jobs need a cluster at version 2: until "locus upgrade finish" has ended, the error is an *InvalidArgumentError.
func (f Func[In, Out]) Apply(ctx context.Context, span Span, in In, opts ...JobOption) (*Job, error) {
	argument, err := encode(f.o.codec, in)
	if err = cmp.Or(err, checkFunction(f.name), checkArgument(f.name, argument)); err != nil {
		return nil, err
	}
	return beginJob(ctx, span, &locuspb.JobWork{Function: f.name, Version: f.o.version, Argument: argument, Codec: uint32(wireCodecs[f.o.codec])}, opts)
}

// DeleteSpan begins a job that deletes all records that exist in a span at the time of the call. Records written after
// it returns are kept, and concurrent writes may or may not be. Changes by other jobs, including ExpireSpan, count as
// writes. Options are JobID, JobRate and Where. Errors are those of Func.Apply.
func (db *DB) DeleteSpan(ctx context.Context, span Span, opts ...JobOption) (*Job, error) {
	return beginJob(ctx, span, &locuspb.JobWork{Delete: true}, opts)
}

// ExpireSpan begins a job that sets or replaces the time to live of all records that exist in a span at the time of the
// call. Records written after it returns are not affected. Options and errors are those of DeleteSpan.
//
// Each record is rewritten, so watchers, triggers and window jobs see it again.
func (db *DB) ExpireSpan(ctx context.Context, span Span, ttl time.Duration, opts ...JobOption) (*Job, error) {
	if ttl < time.Millisecond {
		return nil, &InvalidArgumentError{Reason: fmt.Sprintf("the time to live %s is less than a millisecond", ttl)}
	}
	return beginJob(ctx, span, &locuspb.JobWork{ExpireMs: ttl.Milliseconds()}, opts)
}

func beginJob(ctx context.Context, span Span, work *locuspb.JobWork, opts []JobOption) (*Job, error) {
	o, err := jobOptionsOf(opts)
	if err = cmp.Or(err, o.addTo(work)); err != nil {
		return nil, err
	}
	return createJob(ctx, span.ks, o.id, work, o.rate, span.in)
}

// jobOptionsOf collects options, and makes up an id if they have none.
func jobOptionsOf(opts []JobOption) (o jobOptions, err error) {
	o = *applyAll(opts, JobOption.applyJob)
	if o.named && o.id == "" {
		return o, &InvalidArgumentError{Reason: "the id of the job is empty"}
	}
	if !o.named {
		var id [8]byte
		_, _ = crand.Read(id[:]) // never fails (crypto/rand)
		o.id = hex.EncodeToString(id[:])
	}
	return o, nil
}

// createJob begins a job on the span that in returns for the keyspace's layout.
func createJob(ctx context.Context, ks *Keyspace, id string, work *locuspb.JobWork, rate uint64, in func(*keys.Layout) (keys.Span, error)) (*Job, error) {
	if ks == nil {
		return nil, errNoKeyspace
	}
	if !utf8.ValidString(id) {
		return nil, &InvalidArgumentError{Reason: "the id of the job is not UTF-8"}
	}
	db := ks.db
	ctx, cancel := db.limited(ctx)
	defer cancel()
	job := &Job{db: db, id: id}
	return job, ks.withLayout(ctx, func(l *keys.Layout) error {
		global, err := in(l)
		if err != nil {
			return err
		}
		if global.Empty() {
			return &InvalidArgumentError{Reason: "the span is empty"}
		}
		work.Span = api.SpanToProto(global)
		sent := false
		resp, err := callNew(ctx, db, "jobs", func(ctx context.Context, c service) (*locuspb.CreateJobResponse, error) {
			sent = sent || ctx.Err() == nil
			return c.CreateJob(ctx, &locuspb.CreateJobRequest{Id: id, Work: work, Rate: rate, Clock: max(uint64(db.Token()), uint64(tokenOf(ctx)))})
		})
		ks.invalidateLayout(err)
		job.id = cmp.Or(resp.GetJob().GetId(), id)
		return ambiguousIfEnded(ctx, sent, public(err, ks))
	})
}

// ambiguousIfEnded returns the error of a request that changes a job. Such requests are repeated until ctx ends, and any of the
// attempts may have taken effect, if one was sent.
func ambiguousIfEnded(ctx context.Context, sent bool, err error) error {
	if sent && (ctx.Err() != nil || errors.Is(err, ErrClosed)) && err != nil && !errors.As(err, new(*AmbiguousError)) {
		return &AmbiguousError{Cause: err}
	}
	return err
}

// Job returns a handle to the job with this id. If several users have a job with one name, the name means the caller's
// own, or else the only one that the caller may see. NAME/OWNER means that of a particular user.
func (db *DB) Job(id string) *Job { return &Job{db: db, id: id} }

func jobStatus(j *locuspb.Job) JobStatus {
	s := JobStatus{
		ID: j.Id, Owner: j.Owner, StoppedBy: j.StoppedBy, Keyspace: j.Keyspace, Work: api.JobFunction(j.Work), Version: j.Version, State: jobStates[j.State],
		Err: public(api.FromProto(j.Reason), nil), Restricted: j.Restricted, Key: j.FailedKey, Visited: j.Visited, Changed: j.Changed, Total: j.Total, Rate: j.Rate,
		Created: Timestamp(j.Created).Time(), Timestamp: Timestamp(j.Created), WaitsFor: j.WaitsFor, Skipped: j.Skipped,
	}
	o := j.GetWork().GetOptions()
	s.Where = o.GetWhere()
	s.ByGroup = o.GetByGroup()
	s.MaxErrors = o.GetMaxErrors()
	if errors.Is(s.Err, ErrNotOneGroup) && !errors.As(s.Err, new(*api.NotOneGroupError)) && !s.ByGroup {
		s.Err = notOwnKeyError{}
	}
	for _, k := range j.SkippedKeys {
		s.SkippedKeys = append(s.SkippedKeys, SkippedKey{Key: k.Key, Reason: k.Reason})
	}
	switch {
	case j.GetWork().GetDelete():
		s.Work = "delete"
	case j.GetWork().GetExpireMs() > 0:
		s.Work = "expire"
	}
	s.describe(j)

	// A restored schedule has no other mark than its reason.
	restoredSchedule := o.GetSchedule() != nil && api.Code(j.Reason.GetCode()) == api.CodeUnavailable
	s.AwaitsResume = s.State == JobPaused && (j.Restored == locuspb.Job_UNDECIDED || restoredSchedule)
	if len(s.Key) == 0 {
		s.Key = nil
	}
	if j.EndedMs != 0 {
		s.Ended = time.UnixMilli(j.EndedMs)
	}
	return s
}

// notOwnKeyError is the ErrNotOneGroup of a job's function that has stayed in the group, but has written another key.
type notOwnKeyError struct{}

func (notOwnKeyError) Error() string {
	return "locus: the function wrote a key other than the one it was called on, which is only allowed in a job that runs by group"
}
func (notOwnKeyError) Unwrap() error { return ErrNotOneGroup }

// ID returns the job's id.
func (j *Job) ID() string { return j.id }

// Status returns the job's state and progress. The error for an unknown id is *JobNotFoundError.
func (j *Job) Status(ctx context.Context) (JobStatus, error) {
	return j.status(ctx, &locuspb.ListJobsRequest{Id: j.id, Progress: true})
}

func (j *Job) status(ctx context.Context, req *locuspb.ListJobsRequest) (JobStatus, error) {
	resp, err := callNew(ctx, j.db, "jobs", rpc(service.ListJobs, req))
	if err != nil {
		return JobStatus{}, public(err, nil)
	}
	if len(resp.Jobs) == 0 || resp.Jobs[0].Id != j.id { // a request without an id lists all jobs
		return JobStatus{}, &JobNotFoundError{ID: j.id}
	}
	return jobStatus(resp.Jobs[0]), nil
}

// Wait waits until the job has succeeded. If it fails, is canceled, or pauses because of an error, Wait returns a
// *JobError. It keeps waiting if a user pauses the job.
func (j *Job) Wait(ctx context.Context) error {
	for {
		s, err := j.status(ctx, &locuspb.ListJobsRequest{Id: j.id, Wait: true})
		switch {
		case err != nil:
			return err
		case s.State == JobSucceeded:
			return nil
		case s.State == JobFailed, s.State == JobCanceled, s.State == JobPaused && s.Err != nil:
			return &JobError{ID: s.ID, State: s.State, Key: s.Key, Cause: s.Err}
		}
	}
}

// Pause stops the job until Resume. When it returns, no node works on the job. If a node does not answer, that takes
// 4 seconds for the function of an app, and otherwise up to 30.
func (j *Job) Pause(ctx context.Context) error {
	return j.change(ctx, &locuspb.ChangeJobRequest{Wanted: locuspb.JobState_JOB_STATE_PAUSED})
}

// Resume continues a paused job where it stopped. The option Version names another version of its function, which runs
// from there on. FromNow and FromExisting are for a job that has lost changes. A sink that has reported such a loss
// needs one of them, and so does a restored job that can't continue. One that can discards its backlog with them.
func (j *Job) Resume(ctx context.Context, opts ...FuncOption) error {
	o := funcOptionsOf(opts)
	return j.change(ctx, &locuspb.ChangeJobRequest{
		Wanted: locuspb.JobState_JOB_STATE_RUNNING, Version: o.version, Restart: o.restart != nil, RestartExisting: o.restart != nil && o.restart.existing,
	})
}

// Cancel ends the job. When it returns, no node works on it. Its changes are not rolled back. The waiting tasks of a
// schedule or trigger are canceled too, in an unavailable range only after its return. Dead tasks remain.
func (j *Job) Cancel(ctx context.Context) error {
	return j.change(ctx, &locuspb.ChangeJobRequest{Wanted: locuspb.JobState_JOB_STATE_CANCELED})
}

// Delete removes a job that has ended from the lists, and frees its id for a new job. It needs cluster version 13.
func (j *Job) Delete(ctx context.Context) error {
	ctx, cancel := j.db.limited(ctx)
	defer cancel()
	_, err := callNew(ctx, j.db, "deleting jobs", rpc(service.DeleteJob, &locuspb.DeleteJobRequest{Id: j.id}))
	return ambiguousIfEnded(ctx, true, public(err, nil))
}

// SetRate limits the job to approximately the given rate. 0 removes the limit.
func (j *Job) SetRate(ctx context.Context, keysPerSecond uint64) error {
	return j.change(ctx, &locuspb.ChangeJobRequest{Rate: proto.Uint64(keysPerSecond)})
}

// longestStop is how long it takes at most to stop a job while a node does not answer.
const longestStop = 31 * time.Second

// change asks for a change, and again until the job has the state: a node answers after some seconds at the latest.
func (j *Job) change(ctx context.Context, req *locuspb.ChangeJobRequest) error {
	ctx, cancel := j.db.limitedTo(ctx, min(j.db.o.Timeout, unlimited)+longestStop)
	defer cancel()
	req.Id = j.id
	sent := false
	for {
		resp, err := callNew(ctx, j.db, "jobs", func(ctx context.Context, c service) (*locuspb.ChangeJobResponse, error) {
			sent = sent || ctx.Err() == nil
			return c.ChangeJob(ctx, req)
		})
		if err != nil {
			return ambiguousIfEnded(ctx, sent, public(err, nil))
		}
		if resp.Done {
			return nil
		}
	}
}
