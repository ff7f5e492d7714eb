package server

import (
	"context"
	"sync/atomic"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/timeline"
	"github.com/locuskv/locus/internal/version"
	"github.com/locuskv/locus/raftstore"
	"github.com/locuskv/locus/server/internal/functions"
	"github.com/locuskv/locus/server/internal/kvclient"
)

// task executes a request about tasks (raftstore/task.go).
func (d *dispatcher) task(ctx context.Context, req *locuspb.Request, t *locuspb.TaskRequest, tl *timeline.Timeline, finish func(*locuspb.Response)) {
	check := func(ctx context.Context, wait bool) (bool, error) {
		l, ready, err := d.layout(ctx, t.Key, wait)
		if err == nil && ready && (l.ID == kvclient.SystemKeyspace || d.cmap.Own(l.ID)) {
			err = api.ErrPermission
		}
		if err != nil || !ready {
			return false, err
		}
		if t.Action == locuspb.TaskRequest_LIST {
			if !keys.KeyspaceSpan(l.ID).ContainsSpan(api.SpanFromProto(t.Span)) {
				return false, &api.InvalidArgumentError{Reason: "the span of a list of tasks is not inside the keyspace"}
			}
			return true, nil
		}
		return true, l.CheckGlobalKey(t.Key)
	}
	if t.Action == locuspb.TaskRequest_LATER {
		if err := d.needRecords(); err != nil {
			finish(kvclient.ErrorResponse(err))
			return
		}
		// The function has to exist now, so that a caller hears of a misspelled name. The task may run another version.
		check = func(ctx context.Context, wait bool) (bool, error) {
			task := t.GetTask()
			f, ready, err := d.admitCall(ctx, req, &locuspb.CallRequest{
				Key: t.Key, Function: task.GetFunction(), Version: task.GetVersion(), Codec: locuspb.Codec(task.GetCodec()),
			}, wait)
			f.Release()
			return ready, err
		}
	}
	d.admit(ctx, tl, finish, check, func() { d.store.DoWith(req, raftstore.RequestOptions{Timeline: tl}, finish) })
}

// ownCalls admits the calls that the store begins by itself. The store exists before the dispatcher.
type ownCalls struct{ d atomic.Pointer[dispatcher] }

// admit implements raftstore.Options.AdmitCall.
func (o *ownCalls) admit(req *locuspb.Request, done func(release func(), err error)) {
	d := o.d.Load()
	if d == nil {
		done(nil, &api.RetryError{Reason: "the node is starting"})
		return
	}
	// There is no caller who could give up, so the time for fetching a module has a limit.
	ctx, cancel := context.WithTimeout(context.Background(), kvclient.DefaultTimeout)
	var held functions.Function
	d.admit(ctx, nil, func(resp *locuspb.Response) {
		cancel()
		held.Release()
		done(nil, api.FromProto(resp.Error))
	}, func(ctx context.Context, wait bool) (ready bool, err error) {
		held, ready, err = d.admitCall(ctx, req, req.GetCall(), wait)
		return ready, err
	}, func() {
		cancel()
		done(held.Release, nil)
	})
}

// needRecords returns an error unless all members of the cluster understand key records.
func (n *Node) needRecords() error { return n.gate.Refuse(version.Records) }
