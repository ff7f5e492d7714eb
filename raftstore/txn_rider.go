package raftstore

import (
	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/base/timeline"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/protocol/message"
	"github.com/locuskv/locus/internal/structures/appfmt"
	"github.com/locuskv/locus/raftstore/internal/jobeval"
	"github.com/locuskv/locus/raftstore/internal/storefmt"
)

// Rider is the step of a task, a trigger or a job that commits together with the transaction of its procedure.
//
// Rule T33: A procedure in the background commits with the step that ends its work.
// The key of the task, change or record is the procedure's home, so its range is the anchor (rule T24). The commit has a
// rider in place of a session. The anchor evaluates the rider after all other checks, and writes it in the commit's
// entry: it ends the task, or moves the progress over the changes or records. If the work is not waiting any more, or the
// job lease has expired (rule R12), nothing commits. If the procedure fails, an ordinary step counts the attempt.
//
//	locks in other ranges  ->  one entry: own writes, messages for the locks, and the task's end or the new progress
//
// All writes have the rider's cause, also those that reach other ranges (rule Y6).
//
// Without it: the leaseholder fails after the commit and before the step, and the next one runs the procedure again.
//
// Tests: TestT33…, TestBackgroundProceduresRunOnce, TestLoopsOfProceduresEnd.
type Rider struct {
	by   jobeval.Cause
	own  bool // selects the limit for its messages (rule Q4)
	step func(jobEval) error
}

// ProcedureCall is a call of a procedure for background work, with its home as Key, its ID and its Argument, and for a
// job the Target that it visits. See [jobeval.ProcedureCall].
type ProcedureCall = jobeval.ProcedureCall

// Ran says how many Calls a transaction has made, how many of them have Changed something, and the Result of the last.
// See [jobeval.Ran].
type Ran = jobeval.Ran

// NextCalls returns the next calls of a trigger's procedure, and the function that makes the rider for the first of
// them. That rider sets out, which is valid once the commit has succeeded. If there are no calls, Store.Follow handles
// the next change. REQUIRES: f.Calls is not nil.
func (f *Follow) NextCalls(out *Followed) ([]ProcedureCall, func(Ran) *Rider) {
	calls, by := (*jobeval.Calls)(f.Calls).Next(f.Job)
	return calls, func(ran Ran) *Rider {
		in := f.internal()
		return &Rider{by: by, step: func(e jobEval) error {
			passed, err := e.PassChanges(in, ran)
			*out = followedOf(passed)
			return err
		}}
	}
}

// Rider returns the rider for the first of the calls in a StepResult. It sets out as that of Follow.NextCalls does.
func (s *Step) Rider(calls []ProcedureCall, ran Ran, out *StepResult) *Rider {
	in := s.internal()
	return &Rider{step: func(e jobEval) error {
		passed, err := e.PassRecords(in, calls, ran)
		*out = stepResultOf(passed)
		return err
	}}
}

// ProcedureTask is one attempt of a task whose function is a procedure.
type ProcedureTask struct {
	Request *locuspb.Request // the admitted call
	Task    *locuspb.Task    // must not be modified
	Rider   func(Ran) *Rider
}

// runProcedure makes an attempt of a task, and calls done with the error that has prevented it, if any.
func (s *Store) runProcedure(r *Replica, req *locuspb.Request, run *taskRun, done func(error)) {
	if !run.task.Procedure { // the function has become a procedure, so the task has to change its lane (rule Q6)
		run.task.Procedure = true
		r.submitJob(func(e jobEval) error { return e.postponeTask(run, 0) }, done)
		return
	}
	rider := func(ran Ran) *Rider {
		return &Rider{by: causeOf(run.task), own: true, step: func(e jobEval) error {
			if rec := e.dueNow(&run.dueRecord); rec == nil || rec.Due > e.TS {
				return jobeval.ErrOutdated
			}
			if err := e.checkNotCanceled(run); err != nil {
				return err
			}
			if err := checkTaskResult(run.task, ran.Result); err != nil {
				return err
			}
			return e.endTask(run, ran.Result, jobeval.Effects{}, nil)
		}}
	}
	s.opts.RunProcedure(ProcedureTask{Request: req, Task: run.task, Rider: rider}, func(failure error) {
		if failure == nil {
			done(nil)
			return
		}
		r.submitJob(func(e jobEval) error { return e.failProcedure(run, failure) }, done)
	})
}

// failProcedure ends a run that has not committed. It deletes a canceled task, because the message that would do so may
// be waiting for the room that the task takes.
func (e jobEval) failProcedure(run *taskRun, failure error) error {
	rec := e.dueNow(&run.dueRecord)
	if rec == nil {
		return nil
	}
	_, canceled, err := e.b.reader.get(appfmt.CancelMark(run.key, run.id))
	switch {
	case err != nil:
		return e.Fail(err)
	case canceled:
		e.DropRecord(rec)
		return nil
	case api.CodeOf(failure) == api.CodeUnavailable: // it is no attempt (rule Q1), but may last, so users get to see it
		run.task.Error = jobeval.ShortError(failure)
		return e.postponeTask(run, e.TS.Add(blockedTaskPause))
	}
	return e.endTask(run, nil, jobeval.Effects{}, failure)
}

// checkNotCanceled refuses the commit of a task whose mark exists or is locked (rule Q12). It does not wait for the lock,
// because the commit may hold locks that the canceling transaction needs.
func (e jobEval) checkNotCanceled(run *taskRun) error {
	mark := appfmt.CancelMark(run.key, run.id)
	_, marked, err := e.b.reader.get(mark)
	if err != nil {
		return e.Fail(err)
	}
	if marked || e.b.q.locks.Exclusive(mark) != nil {
		return jobeval.ErrOutdated
	}
	return nil
}

// postponeTask stores the task of a run that was no attempt, and lets it wait at least until a timestamp.
func (e jobEval) postponeTask(run *taskRun, until hlc.Timestamp) error {
	if rec := e.dueNow(&run.dueRecord); rec != nil {
		rec.Due = max(rec.Due, until)
		rec.Revision = rec.Revision + 1
		rec.Body = storefmt.MustMarshal(run.task)
		e.SetRecord(rec)
	}
	return nil
}

// admitWithRider passes a commit to admission control. Its coordinator checks its route.
func (r *Replica) admitWithRider(req *locuspb.Request, rider *Rider, tl *timeline.Timeline, reply func(*locuspb.Response)) {
	size, err := commandSize(req, r.store.opts.MaxCommandBytes)
	if err != nil {
		reply(&locuspb.Response{Error: api.ToProto(err)})
		return
	}
	r.admit(r.snapshot().desc, req, attached{rider: rider}, size, tl, reply)
}

// cause returns that of a command's writes.
func (c *command) cause() jobeval.Cause {
	if c.try == nil {
		return causeOfCommit(c.req, nil)
	}
	return causeOfCommit(c.try.req, c.try.rider)
}

// causeOfCommit returns the cause that a rider gives the writes of a request, or that of a table's move (rule T61).
func causeOfCommit(req *locuspb.Request, rider *Rider) jobeval.Cause {
	if rider != nil {
		return rider.by
	}
	if message.IsMove(req.GetTransact()) {
		return jobeval.Cause{Job: appfmt.MoveCause}
	}
	return jobeval.Cause{}
}
