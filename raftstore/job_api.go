package raftstore

import (
	"bytes"
	"iter"
	"slices"
	"time"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/frontier"
	"github.com/locuskv/locus/raftstore/internal/jobeval"
)

// This file has the arguments and results of the steps of jobs. They are part of the released API, so they are defined
// in this package, and converted for package jobeval.

// Step is one step of a job in one range. A job visits every key of a span, in any number of ranges. In each range it
// advances by steps, one after another. A step calls a function on key after key.
type Step struct {
	// Job identifies the job. No other job ever has the same id.
	Job []byte
	// Span has the keys that the job visits in the whole cluster.
	Span keys.Span
	// Deadline is the end of the grant under which the step is taken. An entry above it refuses the step (rule R12).
	Deadline hlc.Timestamp
	// Seen is the job's progress in this range as the last step returned it. If it is not the newest, the step does
	// nothing but return the newest (rule R8).
	Seen Progress
	// MaxKeys bounds the keys that the step visits; 0: 1,000.
	MaxKeys int
	// MaxSkipped is the number of keys on which the function fails that the step may skip. It ends at the next one.
	MaxSkipped uint64
	// Ahead, if set, is called with the progress that the step will make, if the next step may follow it before it is
	// applied: keys or rows are left, none has failed, and the store has no commands of clients. It runs on the sequencer.
	Ahead func(Progress)
	// Failure, if set, is the error of the procedure on the key Failed, which the step handles as that of a function.
	Failed  []byte
	Failure error
	Work
}

// Work is what a job does with each key.
type Work struct {
	// Call is the call of a function on each key. Its own key is not used. The function may read the key's group, and
	// write only the key (rule J1).
	Call *locuspb.CallRequest
	// Procedure says that the function is one. A step then ends before the first key that needs a call, and returns Calls.
	Procedure bool
	// Group returns the span of a key's group. If it is set, the function is called once for each group that has a record,
	// on the start of this span, and may write all of it. A group then counts as one key. REQUIRES: neither the job's span nor
	// a range divides a group.
	Group func(key []byte) keys.Span
	// Filter spares the records for which it returns false. Its error counts as that of a call. It runs on the sequencer.
	// nil: none is spared.
	Filter func(key, value []byte) (bool, error)
	// Delete deletes the record.
	Delete bool
	// Expires gives the record a new expiry.
	Expires hlc.Timestamp
	// Until spares records with a later timestamp (rule J2). 0: none is spared.
	Until hlc.Timestamp
	// Rows, if not nil, are what the job writes. It then visits no records, and the other fields are not used.
	Rows *Rows
}

// StepResult is the outcome of a step.
type StepResult struct {
	Progress
	// Err is the error of the call on the key Failed, which the step did not get past.
	Err    error
	Failed []byte
	// Keys is the number of keys that this step has visited, and Skips that of those which it has skipped.
	Keys  int
	Skips uint64
	// Calls are the next ones of a procedure. Step.Rider passes them.
	Calls []ProcedureCall
}

// Rows are records that a job writes, each exactly once (rule H6), instead of visiting those that are there.
type Rows struct {
	// Span is a part of the job's span. A step does nothing where the job's next key lies outside of it.
	Span keys.Span
	// List has all rows that the job has in Span, in the order of their keys. It is not changed.
	List []Row
}

// Row is a record that a job writes. Its key is global.
type Row struct{ Key, Value []byte }

// from returns the keys and values of the rows that are at or above a key.
func (r *Rows) from(key []byte) iter.Seq2[[]byte, []byte] {
	first, _ := slices.BinarySearchFunc(r.List, key, func(r Row, key []byte) int { return bytes.Compare(r.Key, key) })
	return func(yield func(key, value []byte) bool) {
		for i := first; i < len(r.List) && yield(r.List[i].Key, r.List[i].Value); i++ {
		}
	}
}

// Progress says how far a job has come in a Span: up to the key Next, or for a trigger or a window job up to a
// Frontier. It has the Revision of its record and the counts Visited, Changed, Skipped and Late. Only [Store.Progress]
// sets SkippedKeys, Undelivered and Ran. See [jobeval.Progress].
type Progress jobeval.Progress

// Follow is one step of a trigger or a window job in one range. Such a job follows the changes of a span, and its
// progress in each range is a frontier. The leaseholder's node reads pages above the frontier, and takes steps.
type Follow struct {
	// Job, Span and Deadline are as in Step.
	Job      []byte
	Span     keys.Span
	Deadline hlc.Timestamp
	// Revision is that of the progress that the last step returned. If there is another, the step only returns that (rule R8).
	Revision uint64
	// A job begins where it has no progress, or anew with Restart: at the step's own entry, and with Existing first with the
	// records that are there (rule Y2).
	Restart, Existing bool
	// Done is the frontier up to which no change needs a call; only Parts remain to be sent. It is at or above the progress.
	Done frontier.Frontier
	// Parts are those of a window job, and Counts says of how many puts they were made.
	Parts  []Part
	Counts FollowCounts
	// Calls are those of a trigger, for the changes behind Done; nil: there are none.
	Calls *Calls
	// Backlog makes it a step for the backlog of a restored job (rule Y8). Folded are the changes of a backlog that Done has passed.
	Backlog BacklogAction
	Folded  []*locuspb.Change
}

// BacklogAction says what a step does with a backlog. See [jobeval.BacklogAction].
type BacklogAction = jobeval.BacklogAction

const (
	// ReadBacklog only returns the page behind Follow.Done, which must have a backlog.
	ReadBacklog = jobeval.ReadBacklog
	// DiscardBacklog deletes some of the backlog. Once none is left, the job begins anew where it had one.
	DiscardBacklog = jobeval.DiscardBacklog
)

// Followed is the outcome of a Follow.
type Followed struct {
	Progress
	// Stale: the step has handled nothing, because it was made for other progress. The caller goes on from Progress.
	Stale bool
	// Taken is the number of the page's changes that are handled by now. Err is the error of the call for the next one.
	Taken int
	Err   error
	// Burying is Calls.Bury for the next step.
	Burying bool
	// Backlog is the page that ReadBacklog has asked for.
	Backlog *locuspb.ChangesResponse
}

// FollowCounts has the numbers of changes that were Visited, Changed, Failed and Late. Its method Fail counts a change
// that has failed, and keeps the errors of the first ones. See [jobeval.FollowCounts].
type FollowCounts jobeval.FollowCounts

// Fail counts a change that has failed.
func (c *FollowCounts) Fail(key []byte, err error) { (*jobeval.FollowCounts)(c).Fail(key, err) }

// Calls describes the Call of a trigger's function for each change of a Page after the first Taken. With Bury, a change
// whose call fails becomes a dead task; otherwise the step ends before it. See [jobeval.Calls].
type Calls jobeval.Calls

// Tick is the argument of [Store.Fire]: one step of a schedule, which creates the Task on the Key if the due time that
// Next returns has passed. See [jobeval.Tick].
type Tick jobeval.Tick

// Part is the partial aggregate that a step sends From a key of its range To the key of a window's result. See
// [jobeval.Part].
type Part jobeval.Part

// Size returns about how much the part adds to an entry.
func (p *Part) Size() int { return (*jobeval.Part)(p).Size() }

// Windows is what a store needs for the results of window jobs.
type Windows interface {
	// Merge adds a part to the state of its window. It never fails: an error becomes the state. It runs on the sequencer.
	Merge(state, part *locuspb.WindowPart)
	// Result returns the value that is put for a window, at most keys.MaxValueLen long. It runs on the sequencer.
	Result(state *locuspb.WindowPart) []byte
	// Watermark calls done once with a timestamp up to which all puts of a job have reached their windows, and tries for one
	// that is at least wanted. It must not wait. ended: the job does not exist any more.
	Watermark(job []byte, wanted hlc.Timestamp, done func(watermark hlc.Timestamp, ended bool))
}

const (
	// TriggerAttempts is how often a trigger's function is called for a change before that becomes a dead task.
	TriggerAttempts = jobeval.TriggerAttempts
	// MaxWindowBytes bounds the accumulator of a part or a window.
	MaxWindowBytes = jobeval.MaxWindowBytes
	// MaxPartsBytes bounds the sum of Part.Size over the parts of one step.
	MaxPartsBytes = jobeval.MaxPartsBytes
)

var (
	// ErrGrantEnded refuses a step after the deadline of its grant.
	ErrGrantEnded = jobeval.ErrGrantEnded
	// ErrConflict ends a step of an optimistic trigger before a change: others have written what its call had read.
	ErrConflict = jobeval.ErrConflict
)

// step evaluates a Step.
func (e jobEval) step(s *Step, pace *jobeval.Pace, lastCommand time.Duration) (StepResult, error) {
	out, err := e.Step(s.internal(), pace, lastCommand)
	return stepResultOf(out), err
}

func (s *Step) internal() *jobeval.Step {
	in := &jobeval.Step{
		Job: s.Job, Span: s.Span, Deadline: s.Deadline, Revision: s.Seen.Revision, MaxKeys: s.MaxKeys, MaxSkipped: s.MaxSkipped,
		Call: s.Call, Group: s.Group, Filter: s.Filter, Delete: s.Delete, Expires: s.Expires, Until: s.Until,
		Procedure: s.Procedure, Failed: s.Failed, Failure: s.Failure,
	}
	if s.Ahead != nil {
		in.Ahead = func(p jobeval.Progress) { s.Ahead(Progress(p)) }
	}
	if s.Rows != nil {
		in.Rows = &jobeval.Rows{Span: s.Rows.Span, From: s.Rows.from}
	}
	return in
}

func stepResultOf(out jobeval.StepResult) StepResult {
	return StepResult{Progress: Progress(out.Progress), Err: out.Err, Failed: out.Failed, Keys: out.Keys, Skips: out.Skips, Calls: out.Calls}
}

// follow evaluates a Follow. If a is not nil, it is the run of the step's only call.
func (e jobEval) follow(f *Follow, a *attempt) (Followed, error) {
	in, until := f.internal(), e.Elapsed()+jobeval.StepTime
	out, err := e.Follow(in, e.attempted(a))

	// A call that needs a key which an earlier call has written goes into the entry's next part (rule A5).
	for err == nil && out.Stopped && !e.Full() && e.Size() < jobeval.StepBytes && e.Elapsed() < until && e.b.nextPart() {
		in = in.Rest(out)
		rest, refused := e.b.jobs().Follow(in, nil)
		if refused != nil {
			break // the next step meets the same error
		}
		out = rest
	}
	return followedOf(out), err
}

func (f *Follow) internal() *jobeval.Follow {
	in := &jobeval.Follow{
		Job: f.Job, Span: f.Span, Deadline: f.Deadline, Revision: f.Revision, Restart: f.Restart, Existing: f.Existing, Done: f.Done,
		Parts: make([]jobeval.Part, len(f.Parts)), Counts: jobeval.FollowCounts(f.Counts), Calls: (*jobeval.Calls)(f.Calls),
		Backlog: f.Backlog, Folded: f.Folded,
	}
	for i, p := range f.Parts {
		in.Parts[i] = jobeval.Part(p)
	}
	return in
}

func followedOf(out jobeval.Followed) Followed {
	return Followed{Progress: Progress(out.Progress), Stale: out.Stale, Taken: out.Taken, Err: out.Err, Burying: out.Burying, Backlog: out.Backlog}
}
