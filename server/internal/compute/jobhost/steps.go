package jobhost

import (
	"context"
	"time"

	"golang.org/x/time/rate"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/protocol/message"
	"github.com/locuskv/locus/raftstore"
	"github.com/locuskv/locus/server/jobs"
)

// visit runs job steps in one range until nothing is left to do there, or until another node leads it.
func (r *jobRun) visit(i raftstore.RangeInfo) {
	id := i.Descriptor.ID
	work, err := workOf(r.job, r.layout)
	if err != nil {
		r.fail(nil, err)
		return
	}
	work.Procedure = r.function.IsProcedure()
	rowsFrom := r.rowsFor(i)
	var seen raftstore.Progress
	failing := false // the function has failed on the next key
	unspent := 0     // keys that the rate has allowed, and that no step has visited yet
	for !r.over() {
		most, ok := r.admit(id, unspent)
		if !ok {
			continue
		}
		if rowsFrom != nil {
			if work.Rows, ok = rowsFrom(seen.Next); !ok {
				return
			}
		}
		r.w.Functions.Audit.Count(r.job.Owner, "job", r.layout.ID)
		deadline := r.stepDeadline()
		step := raftstore.Step{Job: r.name, Span: r.span, Deadline: deadline, Seen: seen, MaxKeys: most, Work: work}
		out, err := r.stepOrSkip(id, step, failing)
		unspent = max(0, most-out.Keys)
		// The job pauses only if a step that asked for the budget of errors has not got past its first key.
		mayHaveErrorsLeft := r.skips.most > 0 && (!failing || out.Revision != seen.Revision)
		failing = out.Err != nil && !message.Retryable(out.Err)
		switch {
		case err != nil:
			r.stepFailed(err, deadline)
			r.pause(id, jobPause, err)
			return
		case failing && mayHaveErrorsLeft:
		case failing:
			r.fail(out.Failed, out.Err)
			return
		case out.Err != nil:
			r.pause(id, jobPause, out.Err)
		case out.Next == nil:
			r.change(func() {
				r.mu.done = append(r.mu.done, &locuspb.JobPart{Span: api.SpanToProto(out.Span)})
				r.mu.covered.Add(out.Span)
			})
			return
		}
		seen = out.Progress
	}
}

// deadline returns the latest deadline that a step can have got.
func (r *jobRun) deadline() hlc.Timestamp {
	r.mu.Lock()
	defer r.mu.Unlock()
	if jobs.Checked(r.job) {
		return min(r.mu.deadline, hlc.Timestamp(r.checked.Load()).Add(jobs.CheckTime))
	}
	return r.mu.deadline
}

// stepDeadline returns the deadline for a step, after it has read the job's record if rule J8 requires that. If the
// read fails or the job is being stopped, the deadline stays, and the range refuses steps once it has passed.
func (r *jobRun) stepDeadline() hlc.Timestamp {
	if !jobs.Checked(r.job) {
		return r.deadline()
	}
	r.checking.Lock()
	defer r.checking.Unlock()
	if now := r.w.Clock.Now(); now > hlc.Timestamp(r.checked.Load()).Add(checkEvery) {
		ctx, cancel := context.WithTimeout(r.ctx, jobs.CheckTime)
		defer cancel()
		j, _, err := r.w.records.Job(ctx, r.job.Id)
		same := err == nil && j.GetCreated() == r.job.Created && sameSettings(j, r.job)
		// A resume counts only once the coordinator has acted on it, because until then a pause waits for no node.
		if same && j.Wanted == locuspb.JobState_JOB_STATE_RUNNING && j.State == j.Wanted {
			r.checked.Store(uint64(now))
		}
	}
	return r.deadline()
}

// stepFailed notes if a step that has failed may still be applied (rule R12).
func (r *jobRun) stepFailed(err error, deadline hlc.Timestamp) {
	if api.CodeOf(err) == api.CodeRetry {
		r.g.mu.Lock()
		r.g.unsure = max(r.g.unsure, deadline)
		r.g.mu.Unlock()
	}
}

// admit waits until the job may visit more keys, and returns how many; 0: there is no limit. It first hands out again those
// that the last step has left unspent.
func (r *jobRun) admit(id ids.RangeID, unspent int) (most int, ok bool) {
	if err := r.checkFunction(); message.Retryable(err) {
		r.pause(id, time.Second, err)
		return 0, false
	} else if err != nil {
		r.fail(nil, err)
		return 0, false
	}
	// The store judges the steps of triggers and window jobs by what they write (rule A9).
	if o := r.job.Work.Options; !r.job.Work.Delete && o.GetTrigger() == nil && o.GetWindow() == nil {
		if err := r.w.Disk.Check(id); err != nil {
			r.pause(id, time.Second, err)
			return 0, false
		}
	}
	if r.limiter.Limit() == rate.Inf {
		return 0, true
	}
	most = r.limiter.Burst()
	if unspent > 0 {
		return min(unspent, most), true // the rate may have been lowered since
	}
	return most, r.limiter.WaitN(r.ctx, most) == nil
}

// checkFunction returns an error if the job's version of its function was removed. The run keeps the code in memory, and would
// go on with it.
func (r *jobRun) checkFunction() error {
	if r.job.Version == 0 || api.JobPipeline(r.job.Work) != nil { // a native function, or none that steps call
		return nil
	}
	f, err := r.w.Functions.Resolve(r.ctx, api.JobFunction(r.job.Work), r.job.Version)
	if err == nil {
		f.Release()
	} else if api.CodeOf(err) != api.CodeFunctionNotFound {
		err = &api.UnavailableError{Reason: "it is not known whether the job's function still exists: " + err.Error()}
	}
	return err
}

// stepOrSkip runs several steps. If it starts at a key on which the function has failed, it runs one, which may skip keys.
func (r *jobRun) stepOrSkip(id ids.RangeID, s raftstore.Step, failing bool) (raftstore.StepResult, error) {
	switch {
	case failing:
		return r.skips.spend(r.ctx, func(most uint64) (raftstore.StepResult, error) {
			s.MaxSkipped = most
			return r.step(id, s)
		})
	case s.MaxKeys > 0, s.Procedure: // the rate has admitted one step, or a commit has to follow it
		return r.step(id, s)
	}
	return r.steps(id, s, stepsInARow)
}

func (r *jobRun) step(id ids.RangeID, s raftstore.Step) (raftstore.StepResult, error) {
	if s.Procedure {
		return r.stepWithProcedure(id, s)
	}
	return r.steps(id, s, 1)
}

// stepsInARow bounds the steps that run without rechecking the job lease, the rate limit and the disk.
const stepsInARow = 32

// stepAnswer is the outcome of a step.
type stepAnswer struct {
	out raftstore.StepResult
	err error
}

// steps runs up to most steps, and returns the result of the last one. Where the store allows it, a step is evaluated
// while the one before it is replicated and applied. steps waits for all outcomes, even after the run was canceled
// (rule R12).
func (r *jobRun) steps(id ids.RangeID, next raftstore.Step, most int) (raftstore.StepResult, error) {
	var before chan stepAnswer // of the step before the newest
	for taken := 1; ; taken++ {
		s := next
		answered := make(chan stepAnswer, 1)
		ahead := make(chan raftstore.Progress, 1)
		if taken < most {
			s.Ahead = func(p raftstore.Progress) { ahead <- p }
		}
		r.w.Store.Step(id, &s, func(out raftstore.StepResult, err error) { answered <- stepAnswer{out, err} })
		if before != nil {
			if failed := r.await(before).err; failed != nil {
				if err := r.await(answered).err; api.CodeOf(err) == api.CodeRetry {
					failed = err // it says that a step may still be applied
				}
				return raftstore.StepResult{}, failed
			}
		}
		var a stepAnswer
		select {
		case next.Seen = <-ahead:
			before = answered
			if !r.over() {
				continue
			}
			a = r.await(answered)
		case a = <-answered:
		case <-r.w.life.Done():
			a.err = r.w.life.Err()
		}
		return a.out, a.err
	}
}

func (r *jobRun) await(answered <-chan stepAnswer) stepAnswer {
	select {
	case a := <-answered:
		return a
	case <-r.w.life.Done():
		return stepAnswer{err: r.w.life.Err()}
	}
}
