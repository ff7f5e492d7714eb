package jobeval

import (
	"bytes"
	"slices"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/record/keyrecord"
)

// A procedure runs outside the sequencer. This file selects its calls for triggers and jobs, and evaluates the steps that
// commit together with them (rule T33). Such a step either returns an error and writes nothing, or passes all the calls.

// maxBatch bounds the calls that share a transaction.
const maxBatch = 64

// ErrOutdated refuses a commit whose task, changes or records are not waiting for it any more.
var ErrOutdated = &api.UnavailableError{Reason: "the work changed while its procedure was running"}

// ProcedureCall is a call of a procedure for a task, a change or a record.
type ProcedureCall struct {
	Key      []byte // the home, as a global key
	ID       []byte // of CallIDLen bytes; it is the same if the call has to run again
	Argument []byte
	// Target is the record or the group that a job visits. It is empty for tasks and changes.
	Target keys.Span

	// before is the progress of the job's piece when the step reached the target.
	before keyrecord.Frontier
}

// Ran describes the calls that a transaction has made.
type Ran struct {
	Calls   int    // the first so many of those that it was given
	Changed int    // of these, those that have written or sent something
	Result  []byte // of the last one
}

// Next returns the next calls of a trigger's procedure, which all have the same cause. There are none if the next change
// fails without a call.
func (c *Calls) Next(job []byte) (calls []ProcedureCall, by Cause) {
	changes := c.Page.Changes[c.Taken:]
	by = Cause{Job: string(job), Depth: changes[0].Depth + 1}
	for _, change := range changes[:min(len(changes), maxBatch)] {
		if c.Most > 0 && len(calls) == c.Most || change.Depth+1 != by.Depth || c.check(change, by.Depth) != nil {
			break
		}
		calls = append(calls, ProcedureCall{Key: change.Key, ID: ChangeCallID(job, change), Argument: c.Argument(change)})
	}
	return calls, by
}

// PassChanges moves a trigger's frontier over the changes for which its procedure has run.
func (e Eval) PassChanges(f *Follow, ran Ran) (Followed, error) {
	p, err := e.progressFor(f.Job, f.Span, f.Deadline)
	if err != nil {
		return Followed{}, err
	}
	if p.outdates(f) {
		return Followed{}, ErrOutdated
	}
	if err := checkFrontier(f.Done); err != nil {
		return Followed{}, err
	}
	taken := f.Calls.Taken + ran.Calls
	p.advance(e.pass(f, taken), FollowCounts{Visited: uint64(ran.Calls), Changed: uint64(ran.Changed)})
	e.saveProgress(p)
	return Followed{Progress: p.public(), Taken: taken}, nil
}

// selectCall is the visit of a target for which a job has to call a procedure. The step goes on to find further calls,
// and then takes its progress back to the first.
func (v *visit) selectCall(p *progressPiece, target keys.Span) {
	switch s := v.step; {
	case s.Failure != nil && bytes.Equal(s.Failed, target.Start):
		v.fail(p, target.Start, s.Failure)
	case len(v.calls) == maxBatch:
		v.ended = true
	default:
		v.calls = append(v.calls, ProcedureCall{
			Key: target.Start, ID: callID(s.Job, target.Start), Argument: s.Call.Argument, Target: target, before: p.Frontier,
		})
	}
}

// PassRecords moves a job's progress over the calls that a Step has returned, as far as its procedure has run. Their
// records must still exist and match the job's condition.
func (e Eval) PassRecords(s *Step, calls []ProcedureCall, ran Ran) (StepResult, error) {
	p, err := e.progressFor(s.Job, s.Span, s.Deadline)
	if err != nil {
		return StepResult{}, err
	}
	first, last := calls[0], calls[ran.Calls-1]
	i := slices.IndexFunc(p.pieces, func(piece progressPiece) bool { return bytes.Equal(piece.Next, first.before.Next) })
	if i < 0 || !p.pieces[i].span.Contains(last.Key) {
		return StepResult{}, ErrOutdated
	}
	for _, c := range calls[:ran.Calls] {
		matches := false
		err := e.Scan(c.Target, func(r Record) bool {
			matches = true
			if s.Filter != nil {
				matches, _ = s.Filter(r.Key, r.Value) // the next Step reports an error
			}
			return false
		})
		if err != nil {
			return StepResult{}, e.Fail(err)
		}
		if !matches {
			return StepResult{}, ErrOutdated
		}
	}
	piece, visited := &p.pieces[i], last.before.Visited-first.before.Visited+1
	piece.Visited += visited
	piece.Changed += uint64(ran.Changed)
	if piece.Next = last.Target.End; piece.Next != nil && !piece.span.Contains(piece.Next) {
		piece.Next = nil
	}
	e.saveProgress(p)
	return StepResult{Progress: p.public(), Keys: int(visited)}, nil
}
