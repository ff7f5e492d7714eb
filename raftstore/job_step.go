package raftstore

import (
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/raftstore/internal/jobeval"
	"github.com/locuskv/locus/raftstore/internal/overlay"
)

// This file queues the steps of jobs on a range's sequencer, and reads their progress. Package jobeval evaluates them.

const (
	// stepShare is the share of a range's time that the steps of jobs get while other commands arrive: one in stepShare.
	stepShare = 4
	// followShare replaces it for triggers, schedules and window jobs. With less they would fall behind the commands whose
	// changes they handle.
	followShare = 2
	// A window whose job is behind asks for the watermark again after a quarter of the time that it has waited, within these
	// bounds.
	leastWindowPause   = 100 * time.Millisecond
	longestWindowPause = 2 * time.Second
)

// Step takes one step of a job. It calls done exactly once, on an arbitrary worker: with the result once the step is
// applied, or with an error. After an error the step may still be applied later, which the next step finds out.
func (s *Store) Step(id ids.RangeID, step *Step, done func(StepResult, error)) {
	r := s.replica(id)
	if r == nil || s.stopped() {
		done(StepResult{}, &api.RangeNotFoundError{Range: id})
		return
	}
	c := jobCommand(func(e jobEval) (StepResult, error) {
		return e.step(step, &r.seq.steps.pace, time.Duration(s.lastCommand.Load()))
	}, done)
	c.share = stepShare
	s.exec.Go(QueueRead, func() {
		r.readAhead(step)
		r.seq.submitStep(c)
	})
}

// readAhead reads what a step is going to read, so that the sequencer rarely waits for the disk, or walks past many
// deleted records. An error is found again by the step.
func (r *Replica) readAhead(step *Step) {
	st := r.snapshot()
	if st.desc == nil || step.Seen.Next == nil || step.Rows != nil {
		return
	}
	v, err := r.acquireReadPoint(st.desc.Epoch.Bounds, 0)
	if err != nil {
		return
	}
	defer v.release()
	ahead := &evalReader{store: r.store, seq: v.seq, overlay: &overlay.Overlay{}, at: v.at, logged: v.at}
	r.seq.steps.pace.ReadAhead(jobReader{ahead}, keys.Span{Start: step.Seen.Next, End: step.Span.End}.Intersect(v.desc.Span))
}

// Follow takes one step of a trigger or a window job. It calls done as Step does.
func (s *Store) Follow(id ids.RangeID, f *Follow, done func(Followed, error)) {
	submit := func(f *Follow, a *attempt) {
		submitJobStep(s, id, followShare, func(e jobEval) (Followed, error) { return e.follow(f, a) }, done)
	}
	if f.Calls == nil || !f.Calls.Call.Optimistic {
		submit(f, nil)
		return
	}
	s.exec.Go(QueueCall, func() {
		a, err := s.attemptCall(id, f.Job, f.Calls)
		if err != nil {
			done(Followed{}, err)
			return
		}
		step, calls := *f, *f.Calls
		step.Calls, calls.Most = &calls, 1
		submit(&step, a)
	})
}

// attemptCall runs the next call of an optimistic trigger beside the sequencer (rule A7).
func (s *Store) attemptCall(id ids.RangeID, job []byte, calls *Calls) (*attempt, error) {
	r := s.replica(id)
	if r == nil || r.snapshot().desc == nil {
		return nil, &api.RangeNotFoundError{Range: id}
	}
	change, call := calls.Page.Changes[calls.Taken], proto.CloneOf(calls.Call)
	call.Key, call.Argument = change.Key, calls.Argument(change)
	a, _, err := s.attempt(r, &locuspb.Request{
		BoundsEpoch: r.snapshot().desc.Epoch.Bounds, Session: sessionOfTask(jobeval.ChangeCallID(job, change)),
		Op: &locuspb.Request_Call{Call: call},
	})
	if api.CodeOf(err) == api.CodeLimit { // the function has read too much, which is its own error
		a, err = &attempt{err: err}, nil
	}
	if asksForRetry(err) { // from a step that error would say that it may still be applied
		err = &api.UnavailableError{Reason: err.Error()}
	}
	return a, err
}

// Fire takes one step of a schedule. It calls done as Step does. The schedule is next due at the first time after last.
func (s *Store) Fire(id ids.RangeID, t *Tick, done func(last hlc.Timestamp, err error)) {
	submitJobStep(s, id, followShare, func(e jobEval) (hlc.Timestamp, error) { return e.Fire((*jobeval.Tick)(t)) }, done)
}

// submitJobStep queues a step that act evaluates, and calls done with its result once it is applied.
func submitJobStep[T any](s *Store, id ids.RangeID, share int, act func(jobEval) (T, error), done func(T, error)) {
	r := s.replica(id)
	if r == nil || s.stopped() {
		var none T
		done(none, &api.RangeNotFoundError{Range: id})
		return
	}
	c := jobCommand(act, done)
	c.share = share
	r.seq.submitStep(c)
}

// Progress reads how far a job has come in the part of span that lies in a range, as of ts. So the progress that was read
// at one timestamp in several ranges counts each visited key once, whatever was split or merged meanwhile (rule J3).
func (s *Store) Progress(id ids.RangeID, job []byte, span keys.Span, ts hlc.Timestamp, done func(Progress, error)) {
	r := s.replica(id)
	if r == nil || s.stopped() {
		done(Progress{}, &api.RangeNotFoundError{Range: id})
		return
	}
	if err := s.observeToken(ts); err != nil {
		done(Progress{}, err)
		return
	}
	r.whenClosed(ts, func(err error) {
		if err != nil {
			done(Progress{}, err)
			return
		}
		s.exec.Go(QueueRead, func() { done(r.progressAt(job, span, ts)) })
	})
}

func (r *Replica) progressAt(job []byte, span keys.Span, ts hlc.Timestamp) (Progress, error) {
	st := r.snapshot()
	if st.desc == nil {
		return Progress{}, &api.RangeNotFoundError{Range: r.id}
	}
	v, err := r.acquireReadPoint(st.desc.Epoch.Bounds, ts)
	if err != nil {
		return Progress{}, err
	}
	defer v.release()
	part := span.Intersect(v.desc.Span)
	if part.Empty() {
		return Progress{}, &api.RangeNotFoundError{Range: r.id}
	}
	out, err := jobeval.ReadProgress(jobReader{r.store.storedReader(v.seq)}, job, part)
	if err == nil && out.Frontier != nil {
		out.Undelivered, err = r.undeliveredParts(v.seq, job, part)
	}
	if err != nil {
		r.store.fatal(err)
		return Progress{}, err
	}
	return Progress(out), nil
}

// Forget removes a job's progress from a range, unless the last deadline of its grants has yet to pass (rule R13). The
// result is the part of span that lies in the range.
func (s *Store) Forget(id ids.RangeID, job []byte, span keys.Span, deadline hlc.Timestamp, done func(keys.Span, error)) {
	r := s.replica(id)
	if r == nil || s.stopped() {
		done(keys.Span{}, &api.RangeNotFoundError{Range: id})
		return
	}
	more := false
	r.seq.submit(jobCommand(func(e jobEval) (part keys.Span, err error) {
		part, more, err = e.Forget(job, span, deadline)
		return part, err
	}, func(part keys.Span, err error) {
		if err != nil || !more {
			done(part, err)
			return
		}
		s.exec.Go(QueueRead, func() { s.Forget(id, job, span, deadline, done) })
	}))
}

// actOnWindow is the dueHandler of windows.
func (s *Store) actOnWindow(r *Replica, d dueRecord, done func(hlc.Timestamp)) {
	rec, _ := r.loadDue(&d, undeliveredPause, done)
	if rec == nil {
		return
	}
	job, wanted, err := jobeval.Awaited(rec)
	if err != nil {
		s.fatal(err)
		return
	}
	s.opts.Windows.Watermark(job, wanted, func(watermark hlc.Timestamp, ended bool) {
		now := s.clock.Now()
		if watermark < wanted && !ended {
			done(now.Add(min(max(now.Sub(wanted)/4, leastWindowPause), longestWindowPause)))
			return
		}
		r.submitJob(func(e jobEval) error {
			if rec := e.dueNow(&d); rec != nil {
				return e.ShowWindow(rec, watermark, ended)
			}
			return e.Failure()
		}, func(err error) {
			if err != nil {
				done(now.Add(undeliveredPause))
				return
			}
			done(0)
		})
	})
}
