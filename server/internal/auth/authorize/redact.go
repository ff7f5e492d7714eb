package authorize

import (
	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/protocol/warning"
	"github.com/locuskv/locus/server/internal/auth/redact"
	"github.com/locuskv/locus/udf"
)

// The functions of this file make the responses for a user who may run a function, but not read its data.
//
// Rule U15: Execute without read returns only the result.
// If the user may not read all that a function can, the response is rebuilt from a list of harmless fields, so a new
// field is hidden until it is listed here. The response has the result, and the kind and code of an error, but no
// message, log, key, count, fuel or continuation. The outcome of a call is redacted before the range stores it (package
// redact), because a retry can have the form of another request. Only an app's deliberate errors keep their text.
//
// Without it: a function fails on a record, and its error quotes the record.
//
// Tests: in internal/suites/permissions, TestU15RetryAsAnotherOperationIsRedacted, TestU15ErrorsOfCallsRevealNoData,
// TestU15ProceduresHideWhatTheyReadElsewhere, TestU15RunsRevealOnlyTheirResults, TestJobsRevealNoKeys.

// misuse replaces a redacted error with the reason why a function can't be called in some way, if there is one. That
// depends on no data.
func (c *Checker) misuse(redacted *locuspb.Error, function string, version uint32, as udf.Kind, codec locuspb.Codec) *locuspb.Error {
	if api.Code(redacted.GetCode()) != api.CodeInvalidArgument {
		return redacted
	}
	f, ready := c.Functions.Ready(function, version)
	if !ready {
		return redacted
	}
	defer f.Release()
	if err := udf.CheckCall(f.Runnable, as, udf.Codec(codec)); err != nil {
		return api.ToProto(err)
	}
	return redacted
}

func (c *Checker) redactCall(resp *locuspb.Response, call *locuspb.CallRequest, as udf.Kind) *locuspb.Response {
	result, err := redact.Outcome(call, resp.GetCall(), resp.Error)
	out := &locuspb.Response{Id: resp.Id, Timestamp: resp.Timestamp, Error: c.misuse(err, call.Function, call.Version, as, call.Codec)}
	if result != nil {
		out.Result = &locuspb.Response_Call{Call: result}
	}
	return out
}

func (c *Checker) redactRun(m *locuspb.RunResponse, run *locuspb.RunRequest) *locuspb.RunResponse {
	as := udf.KindRange
	if run.Stream {
		as = udf.KindMap
	}
	out := &locuspb.RunResponse{
		Restricted: true, Clock: m.Clock, Result: m.Result, Outputs: m.Outputs, Done: m.Done, Timestamp: m.Timestamp, Version: m.Version,
		Error: c.misuse(redact.ForCaller(m.Error, run.Function), run.Function, run.Version, as, run.Codec), Warnings: warning.Public(m.Warnings),
	}
	if p := m.Progress; p != nil {
		out.Progress = &locuspb.Progress{RangesDone: p.RangesDone, RangesTotal: p.RangesTotal}
	}
	return out
}

func redactTask(t *locuspb.Task, user string) *locuspb.Task {
	hide := redact.Error
	if t.Procedure && t.Caller == user {
		hide = redact.ForCaller
	}
	return &locuspb.Task{
		Function: t.Function, Version: t.Version, Codec: t.Codec, Optimistic: t.Optimistic, KeepResult: t.KeepResult, Created: t.Created,
		State: t.State, Attempts: t.Attempts, Result: t.Result, Error: hide(t.Error, t.Function), Key: t.Key, Id: t.Id, Due: t.Due,
	}
}

func redactJob(j *locuspb.Job) *locuspb.Job {
	function := api.JobFunction(j.Work)
	out := &locuspb.Job{
		Id: j.Id, Created: j.Created, Work: j.Work, Version: j.Version, Wanted: j.Wanted, State: j.State, Reason: redact.Error(j.Reason, function),
		Rate: j.Rate, Run: j.Run, Revision: j.Revision, EndedMs: j.EndedMs, Restored: j.Restored, Complete: j.Complete, Keyspace: j.Keyspace, Into: j.Into, Keys: j.Keys,
		LagMs: j.LagMs, Next: j.Next, Frontier: j.Frontier, Owner: j.Owner, StoppedBy: j.StoppedBy,
	}
	if j.Work.GetDelete() || j.Work.GetExpireMs() > 0 { // whoever deletes records may know how many
		out.Visited = j.Visited
		out.Changed = j.Changed
		out.PartlyCounted = j.PartlyCounted
	} else {
		out.Restricted = true
	}
	return out
}

// outlineOfJob returns a job for a user who only monitors it: without keys, arguments, expressions or a sink's target.
func outlineOfJob(j *locuspb.Job) *locuspb.Job {
	out, w := redactJob(j), j.Work
	out.Keys, out.Work = nil, &locuspb.JobWork{Function: w.GetFunction(), Version: w.GetVersion(), Delete: w.GetDelete(), ExpireMs: w.GetExpireMs()}
	if o := w.GetOptions(); o != nil {
		kind := &locuspb.JobOptions{Function: o.Function, Trigger: o.Trigger, Schedule: o.Schedule}
		out.Work.Options = kind
		switch {
		case o.Window != nil:
			kind.Window = &locuspb.Window{SizeMs: o.Window.SizeMs, SlideMs: o.Window.SlideMs, Aggregates: []string{"(hidden)"}}
		case o.Sink != nil:
			kind.Sink = &locuspb.Sink{Target: "(hidden)"}
		case o.Pipeline != nil:
			kind.Pipeline = &locuspb.Pipeline{Map: o.Pipeline.Map}
		}
	}
	return out
}
