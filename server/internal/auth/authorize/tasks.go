package authorize

import (
	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/share"
)

// task checks a request about tasks, as far as that is possible without the task. What it needs depends on its function.
//
// A grant that fixes the argument allows no tasks: a task that is done has lost its argument, so nothing would say who may
// see its result.
func (s *scope) task(t *locuspb.TaskRequest) {
	switch t.GetAction() {
	case locuspb.TaskRequest_LATER:
		task := t.GetTask()
		if task == nil || task.Change != nil || len(task.Job) > 0 { // only triggers set these
			s.adminOnly()
			return
		}
		s.execute(invocation{function: task.Function, version: task.Version}, s.groupOf(t.Key))
	case locuspb.TaskRequest_LIST:
		span := api.SpanFromProto(t.Span)
		span.Start = t.Key // the range begins there
		s.span(api.PermissionRead, span, "a list of tasks shows their keys")
		if t.Task != nil {
			id, _ := keys.KeyspaceOf(t.Key)
			s.span(api.PermissionAdmin, keys.KeyspaceSpan(id), "it holds back the tasks of all users")
		}
	case locuspb.TaskRequest_GET, locuspb.TaskRequest_CANCEL, locuspb.TaskRequest_RETRY, locuspb.TaskRequest_DISCARD:
		group := s.groupOf(t.GetKey())
		if _, closed := s.closed(t.GetKey(), routable); closed { // the client has no route there (rule U35)
			s.span(api.PermissionAdmin, group, "or execute for the task's function")
		}
	default:
		s.adminOnly()
	}
}

// changesTask reports whether a request changes a task that exists.
func changesTask(t *locuspb.TaskRequest) bool {
	switch t.GetAction() {
	case locuspb.TaskRequest_CANCEL, locuspb.TaskRequest_RETRY, locuspb.TaskRequest_DISCARD:
		return true
	}
	return false
}

// manageTask requires what creating a task needs, or admin on its group. A procedure's task also belongs to its caller,
// because its result and its retries have that user's identity.
func (s *scope) manageTask(t *locuspb.Task, key []byte) {
	if len(t.Key) > 0 {
		key = t.Key
	}
	if group := s.groupOf(key); !s.allowsSpan(api.PermissionAdmin, group) {
		s.execute(invocation{function: t.Function}, group)
		if t.Procedure && share.IsUser(t.Caller) && t.Caller != s.user.Name {
			s.span(api.PermissionAdmin, group, "the task belongs to another user")
		}
	}
	if t.Procedure {
		s.restrictErrors(t.Function, t.Version, t.Caller)
		if s.restricted && len(t.Result) > 0 && t.Caller != s.user.Name {
			s.deny(api.ClusterAdmin(), "or read on all keyspaces of the procedure, to see the result of another user's task")
		}
	}
}

// visibleTasks returns a response as the user may see it. A list leaves out the tasks that the user may not manage; other
// requests for such a task are refused.
func (s *scope) visibleTasks(resp *locuspb.Response, req *locuspb.TaskRequest) (*locuspb.Response, error) {
	got := resp.GetTask()
	if got == nil || req.Action == locuspb.TaskRequest_LATER { // which returns only the id
		return resp, nil
	}
	out := &locuspb.TaskResponse{NextKey: got.NextKey, NextId: got.NextId}
	for _, t := range got.Tasks {
		one := &scope{Checker: s.Checker, user: s.user, fetched: true}
		one.manageTask(t, req.Key)
		switch {
		case one.err != nil && req.Action != locuspb.TaskRequest_LIST:
			return nil, one.err
		case one.err != nil:
		case one.restricted:
			out.Tasks = append(out.Tasks, redactTask(t, s.user.Name))
		default:
			out.Tasks = append(out.Tasks, t)
		}
	}
	return &locuspb.Response{Id: resp.Id, Timestamp: resp.Timestamp, Place: resp.Place, Result: &locuspb.Response_Task{Task: out}}, nil
}
