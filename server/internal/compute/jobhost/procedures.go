package jobhost

import (
	"fmt"
	"slices"
	"strings"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/raftstore"
	"github.com/locuskv/locus/server/internal/compute/procedure"
)

// This file takes the steps of jobs and triggers whose function is a procedure. A step that succeeds is the rider of the
// procedure's commit (rule T33). After a failure, an ordinary step handles the error like that of a function.

// runProcedure makes some of the calls in a range, and waits for the outcome of their commit even if the run is canceled
// (rule R12).
func (r *jobRun) runProcedure(id ids.RangeID, call *locuspb.CallRequest, calls []raftstore.ProcedureCall, rider procedure.RiderFunc) error {
	i, ok := r.w.Store.Range(id)
	if !ok {
		return &api.RangeNotFoundError{Range: id}
	}
	ended := make(chan error, 1)
	r.w.Procedures.StartWork(r.ctx, &procedure.Work{
		Range: id, Bounds: i.Descriptor.Epoch.Bounds, Function: r.function, Codec: call.Codec, Caller: r.job.Owner,
		Origin: originOf(r.job), Calls: calls, Rider: rider, Limit: &r.batchLimit, ShowsRecords: true,
	}, func(err error) { ended <- err })
	err := <-ended
	r.stepFailed(err, r.deadline())
	return err
}

// followWithProcedure runs a trigger's procedure for the next changes. If that does not pass any, it makes f the step
// that handles the failure of the first.
func (r *jobRun) followWithProcedure(id ids.RangeID, f *raftstore.Follow) (_ raftstore.Followed, passed bool) {
	var out raftstore.Followed
	if calls, rider := f.NextCalls(&out); len(calls) > 0 {
		failure := r.runProcedure(id, f.Calls.Call, calls, func(_ *locuspb.TransactRequest, ran raftstore.Ran) (*raftstore.Rider, error) {
			f.Deadline = r.awaitLease()
			return rider(ran), nil
		})
		if failure == nil {
			return out, true
		}
		f.Calls.Check = func(*locuspb.Change) error { return failure }
	}
	f.Calls.Most = 1
	f.Calls.Procedure = true
	return raftstore.Followed{}, false
}

// stepWithProcedure finds the next records of a job, and runs its procedure for them.
func (r *jobRun) stepWithProcedure(id ids.RangeID, s raftstore.Step) (raftstore.StepResult, error) {
	found, err := r.steps(id, s, 1)
	if err != nil || len(found.Calls) == 0 {
		return found, err
	}
	var out raftstore.StepResult
	failure := r.runProcedure(id, s.Call, found.Calls, func(t *locuspb.TransactRequest, ran raftstore.Ran) (*raftstore.Rider, error) {
		s.Deadline = r.stepDeadline()
		return s.Rider(found.Calls, ran, &out), r.checkNewRecords(t, found.Calls[:ran.Calls], s.Filter)
	})
	if raftstore.Prevented(failure) {
		found.Err = &api.UnavailableError{Reason: strings.TrimPrefix(failure.Error(), "locus: ")}
		return found, nil
	}
	if failure != nil {
		s.Seen = found.Progress
		s.Deadline = r.stepDeadline()
		s.MaxKeys = 1
		s.MaxSkipped = s.MaxSkipped - found.Skips
		s.Failed, s.Failure = found.Calls[0].Key, failure
		out, err = r.steps(id, s, 1)
	}
	out.Keys, out.Skips = out.Keys+found.Keys, out.Skips+found.Skips
	return out, err
}

// checkNewRecords refuses a transaction that would give the job more to do.
//
// Rule J7: A job's procedure creates no record that the job would visit.
// Within the job's span and outside the visited key or group, it may only delete, change the records that it has read,
// and write what the job's condition excludes.
//
// Without it: a procedure that copies k to k+"x" visits its own copy next, and the job never finishes.
//
// Tests: TestJ7AProcedureCreatesNoWorkForItsJob.
func (r *jobRun) checkNewRecords(t *locuspb.TransactRequest, calls []raftstore.ProcedureCall, filter func(key, value []byte) (bool, error)) error {
	exists := make(map[string]bool)
	for _, read := range t.Reads {
		if read.Timestamp != 0 {
			exists[string(read.Key)] = true
		}
	}
	writes := slices.Clone(t.Mutations)
	for _, add := range t.Adds {
		writes = append(writes, &locuspb.Mutation{Key: add.Key, Value: fmt.Append(nil, add.Delta)})
	}
	for _, m := range writes {
		visited := func(c raftstore.ProcedureCall) bool { return c.Target.Contains(m.Key) }
		if m.Delete || !r.span.Contains(m.Key) || exists[string(m.Key)] || slices.ContainsFunc(calls, visited) {
			continue
		}
		if filter != nil {
			if matches, _ := filter(m.Key, m.Value); !matches {
				continue
			}
		}
		return invalid("the procedure may create the key %s, which the job would visit in turn: exclude it from the job's keys "+
			"or with --where, run the job --by-group, or read the record first if it exists", api.Quote(m.Key[r.layout.HeaderLen():]))
	}
	return nil
}
