package dispatch

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/base/timeline"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/version"
	"github.com/locuskv/locus/raftstore"
	"github.com/locuskv/locus/server/internal/auth/authorize"
	"github.com/locuskv/locus/server/internal/compute/functions"
	"github.com/locuskv/locus/server/internal/peers/kvclient"
)

// task executes a request about tasks (raftstore/job_task.go).
func (d *Dispatcher) task(ctx context.Context, req *locuspb.Request, t *locuspb.TaskRequest, tl *timeline.Timeline, finish func(*locuspb.Response)) {
	check := func(ctx context.Context, wait bool) (bool, error) {
		l, ready, err := d.layout(ctx, t.Key, wait)
		if err == nil && ready && (l.ID == kvclient.SystemKeyspace || d.c.Map.Own(l.ID)) {
			err = api.ErrPermission
		}
		if err != nil || !ready {
			return false, err
		}
		if t.Action == locuspb.TaskRequest_LIST {
			if !keys.KeyspaceSpan(l.ID).ContainsSpan(api.SpanFromProto(t.Span)) {
				return false, &api.InvalidArgumentError{Reason: "the span of a list of tasks is not inside the keyspace"}
			}
			if t.Task != nil {
				d.holdBack(heldTasks{l.ID, t.Task.Function})
			}
			return true, nil
		}
		if t.Action == locuspb.TaskRequest_RESTORE { // the key of a job's progress need not be one that a user could write
			err := d.c.Disk.Check(ids.RangeID(req.RangeId))
			if full, ok := errors.AsType[*api.DiskFullError](err); ok && full.Keyspace != "" {
				err = nil // a restore may exceed a quota
			}
			return true, cmp.Or(d.c.Gate.Refuse(version.Restores), err)
		}
		return true, l.CheckGlobalKey(t.Key)
	}
	if t.Action == locuspb.TaskRequest_LATER {
		if err := d.c.Gate.Refuse(version.Records); err != nil {
			finish(kvclient.ErrorResponse(err))
			return
		}
		// The function has to exist now, so that a caller hears of a misspelled name. The task may run another version.
		check = func(ctx context.Context, wait bool) (bool, error) {
			task := t.GetTask()
			f, ready, err := d.admitBackground(ctx, req, &locuspb.CallRequest{
				Key: t.Key, Function: task.GetFunction(), Version: task.GetVersion(), Codec: locuspb.Codec(task.GetCodec()),
			}, wait)
			f.Release()
			if err == nil && ready {
				err = cmp.Or(d.c.Functions.CheckHome(f.Runnable, t.Key, task.Argument), d.c.Disk.Check(ids.RangeID(req.RangeId)))
			}
			if task.GetVersion() != 0 && functions.InApp(task.Function) {
				err = &api.InvalidArgumentError{Reason: "the task of an app runs the active version of its function, and cannot name one"}
			}
			if err != nil || !ready {
				return false, err
			}
			task.Procedure, task.Caller = f.IsProcedure(), authorize.ClaimantOf(ctx).Owner
			task.Origin = d.originOf(ctx, task.Function)
			if !wait {
				return d.c.Functions.Kept(task.GetFunction(), task.GetVersion()), nil
			}
			return true, d.c.Functions.Keep(ctx, task.GetFunction(), task.GetVersion())
		}
	}
	d.admit(ctx, tl, finish, check, func() { d.c.Store.DoWith(req, raftstore.RequestOptions{Timeline: tl}, finish) })
}

// originOf returns the origin of a task or a message that the caller of ctx creates.
func (d *Dispatcher) originOf(ctx context.Context, function string) *locuspb.Origin {
	return d.c.Functions.Storable(functions.Origin(authorize.ClaimantOf(ctx).Owner, function))
}

// holdTime is how long a list holds back the tasks of a function. It outlasts a round of client.Keyspace.CancelTasks.
const holdTime = 5 * time.Second

// heldTasks are the tasks of a function in a keyspace.
type heldTasks struct {
	keyspace ids.KeyspaceID
	function string
}

// holdBack keeps tasks from beginning for a while, so that they cannot multiply while they are canceled.
func (d *Dispatcher) holdBack(tasks heldTasks) {
	since := time.Now()
	d.held.Store(tasks, since)
	time.AfterFunc(holdTime, func() { d.held.CompareAndDelete(tasks, since) })
}

// holdsBack reports whether the call of a task has to wait.
func (d *Dispatcher) holdsBack(call *locuspb.CallRequest) bool {
	id, _ := keys.KeyspaceOf(call.Key)
	_, held := d.held.Load(heldTasks{id, call.Function})
	return held
}
