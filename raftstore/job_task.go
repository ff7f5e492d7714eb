package raftstore

import (
	"cmp"
	"encoding/binary"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/base/invariant"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/record/keyrecord"
	"github.com/locuskv/locus/raftstore/internal/jobeval"
	"github.com/locuskv/locus/raftstore/internal/storefmt"
)

// A task is a call that runs later, once. It is a key record, whose body is a locuspb.Task. Each arrow is one entry:
//
//	waiting -- due --> run -- success --> done: kept with its result for a while, or deleted if nobody may ask for it
//	   ^                +---- error ----> waiting, with a later due time; after maxTaskAttempts: dead
//	   +---------------- retry -----------------------------------------------------------------+
//
// The entry that has the effects of a run also changes the task. Both are for one revision of the task, so the runs of
// an old leaseholder and of a new one can't both be accepted (rule R8).

const (
	maxTaskAttempts = 10
	// firstTaskPause is the pause after the first attempt that has failed. It doubles up to longestTaskPause.
	firstTaskPause   = time.Second
	longestTaskPause = 5 * time.Minute
	taskResultKept   = time.Hour
	maxTaskResult    = 64 << 10
	// blockedTaskPause is the pause after a run that was prevented by something else than the function (rule Q1).
	blockedTaskPause = time.Second
	// retryPause replaces it after a RetryError. A node answers so while it looks for a keyspace that the function sends to, and
	// trusts for a second that there is none. A call that came later would only make it look again, and would never fail.
	retryPause = 200 * time.Millisecond
	// maxTaskDelay keeps timestamps far from their end.
	maxTaskDelay = 100 * 365 * 24 * time.Hour
)

// taskRun is a task that a command runs.
type taskRun struct {
	dueRecord
	task *locuspb.Task
}

// depth returns the place of the task in its chain of messages, or 0 if t is nil.
func (t *taskRun) depth() uint32 {
	if t == nil {
		return 0
	}
	return t.task.Depth
}

// runTask is the dueHandler of tasks.
func (s *Store) runTask(r *Replica, d dueRecord, done func(hlc.Timestamp)) {
	rec, desc := r.loadDue(&d, blockedTaskPause, done)
	if rec == nil {
		return
	}
	task, err := jobeval.DecodeTask(rec)
	if err != nil {
		s.fatal(err)
		return
	}
	if task.State != locuspb.Task_WAITING {
		s.forgetWhenDue(r, d, done)
		return
	}
	req := &locuspb.Request{
		RangeId: uint64(r.id), BoundsEpoch: desc.Epoch.Bounds, Session: sessionOfTask(d.id), Op: &locuspb.Request_Call{Call: &locuspb.CallRequest{
			Function: task.Function, Version: task.Version, Key: d.key, Argument: task.Argument, Codec: locuspb.Codec(task.Codec), Optimistic: task.Optimistic,
			Caller: task.Caller, Origin: task.Origin,
		}},
	}
	if task.Change != nil {
		req.GetCall().Argument = s.opts.RetriedChange(task.Change, task.Truncated)
	}
	s.admitCall(req, func(release func(), err error) {
		if err != nil {
			done(s.clock.Now().Add(blockedTaskPause))
			return
		}
		run := &taskRun{dueRecord: d, task: task}
		ended := func(err error) {
			release()
			done(s.againAfter(err))
		}
		if req.GetProcedure() != nil {
			s.runProcedure(r, req, run, ended)
			return
		}
		reply := func(resp *locuspb.Response) { ended(api.FromProto(resp.Error)) }
		if task.Optimistic {
			s.callOptimistically(r, req, run, 0, nil, reply)
			return
		}
		r.seq.submit(&command{req: req, task: run, bytes: keys.CallBytes(d.key, req.GetCall().Argument), done: reply})
	})
}

// admitCall prepares a call that the store begins by itself (Options.AdmitCall).
func (s *Store) admitCall(req *locuspb.Request, done func(release func(), err error)) {
	if s.opts.AdmitCall == nil {
		done(func() {}, nil)
		return
	}
	s.opts.AdmitCall(req, done)
}

// sessionOfTask makes a call's id from that of a task, so that each attempt has the same (Tx.CallID). A task's id is the
// session and the number of the command that created it, or what a message or a job has chosen.
func sessionOfTask(id []byte) *locuspb.Session {
	if len(id) != jobeval.CallIDLen {
		return nil
	}
	return &locuspb.Session{Id: id[:16], Number: binary.BigEndian.Uint64(id[16:])}
}

// forgetWhenDue is the dueHandler of records that only have to be deleted.
func (s *Store) forgetWhenDue(r *Replica, d dueRecord, done func(hlc.Timestamp)) {
	r.submitJob(func(e jobEval) error { return e.forget(d) }, func(err error) { done(s.againAfter(err)) })
}

// againAfter returns when a dueHandler is called again after its command has returned err; 0: never.
func (s *Store) againAfter(err error) hlc.Timestamp {
	if err == nil {
		return 0
	}
	return s.clock.Now().Add(PreventedPause(err))
}

// forget deletes a record whose time has ended.
func (e jobEval) forget(d dueRecord) error {
	if rec := e.dueNow(&d); rec != nil && rec.Due <= e.TS {
		if rec.Kind == keyrecord.Receipt && rec.Revision == 1 {
			invariant.Fail("R10: the receipt of message %x is deleted before its sender has reported it as gone", rec.ID)
		}
		e.DropRecord(rec)
	}
	return e.Failure()
}

// endTask ends the run of a task: with its effects, or with the error of its function. It returns an error if something
// else has prevented the run, which then is no attempt (rule Q1).
func (e jobEval) endTask(run *taskRun, result []byte, out jobeval.Effects, err error) error {
	if Prevented(err) {
		return err
	}
	rec := e.dueNow(&run.dueRecord)
	if e.Failure() != nil {
		return e.Failure()
	}
	if rec == nil {
		invariant.Fail("R8: task %x has run, but is not at revision %d", run.id, run.revision)
	}
	task := proto.CloneOf(run.task)
	if err == nil {
		err = checkTaskResult(task, result)
	}
	by := causeOf(task)
	rec.Revision++
	switch {
	case err != nil:
		task.Attempts++
		task.Error = jobeval.ShortError(err)
		rec.Due = e.TS.Add(min(firstTaskPause<<(task.Attempts-1), longestTaskPause))
		if task.Attempts >= maxTaskAttempts {
			task.State, rec.Due = locuspb.Task_DEAD, 0
		}
	case task.KeepResult:
		e.Emit(out, run.key, by)
		task.State = locuspb.Task_DONE
		task.Result = result
		task.Error = nil
		task.Argument = nil
		rec.Due = e.TS.Add(taskResultKept)
	default:
		e.Emit(out, run.key, by)
		e.DropRecord(rec)
		return nil
	}
	rec.Body = storefmt.MustMarshal(task)
	e.SetRecord(rec)
	return nil
}

// checkTaskResult refuses a result that the task would have to keep, and can't.
func checkTaskResult(task *locuspb.Task, result []byte) error {
	if task.KeepResult && len(result) > maxTaskResult {
		return &api.LimitError{What: "size of a task's result", Limit: maxTaskResult, Got: int64(len(result))}
	}
	return nil
}

func causeOf(task *locuspb.Task) jobeval.Cause {
	return jobeval.Cause{Job: string(task.Job), Depth: task.Depth}
}

// Prevented says whether an error is not that of the function: the run has not begun, or could not end, because of the
// state of the cluster.
func Prevented(err error) bool { return jobeval.Prevented(err) }

// PreventedPause returns how long to wait before a call that an error has prevented is made again.
func PreventedPause(err error) time.Duration {
	if asksForRetry(err) {
		return retryPause
	}
	return blockedTaskPause
}

// changeTask evaluates a command that creates or changes a task.
func (e jobEval) changeTask(t *locuspb.TaskRequest, by *locuspb.Session) (*locuspb.Response, error) {
	answer := &locuspb.TaskResponse{}
	resp := &locuspb.Response{Result: &locuspb.Response_Task{Task: answer}}
	if t.Action == locuspb.TaskRequest_RESTORE {
		return resp, e.Restore(t.Records, answer)
	}
	if t.Action == locuspb.TaskRequest_LATER {
		if err := e.RoomFor(); err != nil {
			return nil, err
		}
		id := callIDOf(by)
		task := proto.CloneOf(t.Task)
		task.Created = uint64(e.TS)
		task.State = locuspb.Task_WAITING
		task.Attempts = 0
		task.Job, task.Change = nil, nil // a client can't make a task in the name of a job
		e.SetRecord(&keyrecord.Record{
			Kind: keyrecord.Task, Key: t.Key, ID: id[:], Due: e.TS.AddMillis(t.DelayMs), Revision: 1, Body: storefmt.MustMarshal(task),
		})
		answer.Tasks = []*locuspb.Task{{Id: id[:]}}
		return resp, nil
	}
	rec, err := e.Record(keyrecord.Task, t.Key, t.Id)
	if err != nil || rec == nil {
		return resp, e.Fail(err)
	}
	task, err := jobeval.DecodeTask(rec)
	if err != nil {
		return nil, e.Fail(err)
	}
	switch {
	case t.Action == locuspb.TaskRequest_CANCEL && task.State == locuspb.Task_WAITING,
		t.Action == locuspb.TaskRequest_DISCARD && task.State == locuspb.Task_DEAD:
		e.DropRecord(rec)
	case t.Action == locuspb.TaskRequest_RETRY && task.State == locuspb.Task_DEAD:
		// It counts as a new task, so that an earlier cancellation of its job does not apply to it.
		task.Created = uint64(e.TS)
		task.State = locuspb.Task_WAITING
		task.Attempts = 0
		rec.Due = e.TS
		rec.Revision = rec.Revision + 1
		rec.Body = storefmt.MustMarshal(task)
		e.SetRecord(rec)
	default:
		return resp, nil
	}
	answer.Tasks = []*locuspb.Task{{Id: t.Id}}
	return resp, nil
}

// checkTask checks a TaskRequest that changes something.
func checkTask(t *locuspb.TaskRequest, by *locuspb.Session) error {
	switch {
	case by == nil:
		return &api.InvalidArgumentError{Reason: "a command that changes a task needs a session"}
	case t.Action == locuspb.TaskRequest_RESTORE:
		return jobeval.CheckRestore(t)
	case t.Action == locuspb.TaskRequest_LATER && t.GetTask().GetFunction() == "":
		return &api.InvalidArgumentError{Reason: "a task needs a function"}
	case t.DelayMs < 0 || t.DelayMs > maxTaskDelay.Milliseconds():
		return &api.InvalidArgumentError{Reason: "the delay of a task must not be negative or above 100 years"}
	}
	return checkHeld(proto.Size(t.Task), t.GetTask().GetArgument())
}

// readsTasks says whether a request only shows tasks.
func readsTasks(t *locuspb.TaskRequest) bool {
	return t.Action == locuspb.TaskRequest_GET || t.Action == locuspb.TaskRequest_LIST
}

const (
	// maxListedTasks and maxListedBytes bound the answer to a LIST.
	maxListedTasks = 1000
	maxListedBytes = 1 << 20
)

// showTasks answers a GET or a LIST, linearizably.
func (r *Replica) showTasks(req *locuspb.Request, reply func(*locuspb.Response)) {
	fail := func(err error) { reply(&locuspb.Response{Error: api.ToProto(err)}) }
	r.confirmFor(req, nil, func(err error) {
		if err != nil {
			fail(err)
			return
		}
		r.store.exec.Go(QueueRead, func() {
			v, err := r.acquireReadPoint(req.BoundsEpoch, 0)
			if err != nil {
				fail(err)
				return
			}
			defer v.release()
			answer, err := v.tasks(req.GetTask())
			if err != nil {
				r.store.fatal(err)
				fail(err)
				return
			}
			reply(&locuspb.Response{Timestamp: uint64(v.at), Result: &locuspb.Response_Task{Task: answer}})
		})
	})
}

func (v *readPoint) tasks(t *locuspb.TaskRequest) (*locuspb.TaskResponse, error) {
	out := &locuspb.TaskResponse{}
	records := v.r.store.storedReader(v.seq)
	if t.Action == locuspb.TaskRequest_GET {
		rec, err := records.record(keyrecord.Task, t.Key, t.Id)
		if err != nil || rec == nil {
			return out, err
		}
		task, err := shownTask(rec)
		out.Tasks = append(out.Tasks, task)
		return out, err
	}
	span := api.SpanFromProto(t.Span).Intersect(v.desc.Span)
	span.Start = t.Key
	limit, size := int(min(max(t.Limit, 1), maxListedTasks)), 0
	var failed error
	err := records.records(keyrecord.Task, span, func(rec *keyrecord.Record) bool {
		if string(rec.Key) == string(t.Key) && string(rec.ID) < string(t.Id) {
			return true
		}
		if len(out.Tasks) == limit || size > maxListedBytes {
			out.NextKey, out.NextId = rec.Key, rec.ID
			return false
		}
		task, err := shownTask(rec)
		failed = err
		if err != nil {
			return false
		}
		if !t.Dead || task.State == locuspb.Task_DEAD {
			task.Argument = nil
			task.Change = nil
			task.Result = nil
			out.Tasks, size = append(out.Tasks, task), size+proto.Size(task)
		}
		return true
	})
	if whole := api.SpanFromProto(t.Span); out.NextKey == nil && v.desc.Span.End != nil && whole.Contains(v.desc.Span.End) {
		out.NextKey = v.desc.Span.End
	}
	return out, cmp.Or(failed, err)
}

// shownTask returns a task as answers have it.
func shownTask(rec *keyrecord.Record) (*locuspb.Task, error) {
	t, err := jobeval.DecodeTask(rec)
	if err != nil {
		return nil, err
	}
	t.Key = rec.Key
	t.Id = rec.ID
	t.Due = uint64(rec.Due)
	return t, nil
}
