package dispatch

import (
	"cmp"
	"context"
	"time"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/base/timeline"
	"github.com/locuskv/locus/internal/protocol/version"
	"github.com/locuskv/locus/raftstore"
	"github.com/locuskv/locus/server/internal/auth/authorize"
	"github.com/locuskv/locus/server/internal/compute/fuel"
	"github.com/locuskv/locus/server/internal/compute/functions"
	"github.com/locuskv/locus/server/internal/observe/tracing"
	"github.com/locuskv/locus/server/internal/peers/kvclient"
	"github.com/locuskv/locus/udf"
	"github.com/locuskv/locus/udf/host"
)

// call executes the call of a function on a key, or on the keys of a transaction.
func (d *Dispatcher) call(ctx context.Context, req *locuspb.Request, call *locuspb.CallRequest, tl *timeline.Timeline, finish func(*locuspb.Response)) {
	// The function stays pinned until the call is answered, so that the evaluator finds it even if it is removed
	// or evicted.
	var held functions.Function
	answered := d.c.Functions.Callers.Add(ctx, call, kvclient.TimeoutOf(req.TimeoutMs))
	end := func(resp *locuspb.Response) {
		answered()
		held.Release()
		finish(resp)
	}
	d.admit(ctx, tl, end, func(ctx context.Context, wait bool) (ready bool, err error) {
		held, ready, err = d.admitCall(ctx, req, call, wait)
		return ready, err
	}, func() { d.c.Store.DoWith(req, raftstore.RequestOptions{Timeline: tl, Receiver: receiverOf(ctx)}, end) })
}

// admitCall resolves the function and sets its version in the call, so that the version that was checked is the one
// that runs. The caller releases the function, also after an error.
func (d *Dispatcher) admitCall(ctx context.Context, req *locuspb.Request, call *locuspb.CallRequest, wait bool) (f functions.Function, ready bool, err error) {
	l, ready, err := d.writable(ctx, call.Key, wait)
	if err != nil || !ready {
		return f, false, err
	}
	if l.ID == kvclient.SystemKeyspace || d.c.Map.Own(l.ID) {
		return f, false, api.ErrPermission
	}
	if err := cmp.Or(l.CheckGlobalKey(call.Key), checkCallKeys(req, call, l), d.c.Functions.CheckKey(call.Function, call.Key)); err != nil {
		return f, false, err
	}
	f, ready = d.c.Functions.Ready(call.Function, call.Version)
	if !ready {
		if !wait {
			return f, false, nil
		}
		if f, err = d.c.Functions.Resolve(ctx, call.Function, call.Version); err != nil {
			return f, false, err
		}
	}
	if ready, err = d.c.Functions.CheckRestored(ctx, f, wait); !ready {
		f.Release()
		return functions.Function{}, false, err
	}
	kind := udf.KindReadWrite
	if req.GetProcedure() != nil {
		if kind = f.Runnable.Kind(); kind != udf.KindView {
			kind = udf.KindProcedure
		}
	}
	if err := udf.CheckCall(f.Runnable, kind, udf.Codec(call.Codec)); err != nil {
		return f, false, err
	}
	if call.ReadOnly && (f.Runnable.Kind() == udf.KindReadWrite || f.IsProcedure()) {
		return f, false, &api.InvalidArgumentError{Reason: api.MayWrite}
	}
	if !call.DryRun && f.Runnable.Kind() == udf.KindReadWrite && req.Session == nil {
		return f, false, errNoSession
	}
	f.Active = call.Version == 0 || ctx.Value(functions.AskedActive{}) != nil
	call.Version, call.ReadOnly = f.Version, f.Runnable.Kind() == udf.KindReadOnly
	if req.Idempotency.GetUntilMs() != 0 && (call.ReadOnly || f.Runnable.Kind() == udf.KindPure) {
		req.Idempotency = nil // the caller has not asked for the key, and the call is safe to repeat
	}
	return f, true, nil
}

// admitBackground is admitCall for the call of a task or a message, whose function may also be a procedure.
func (d *Dispatcher) admitBackground(ctx context.Context, req *locuspb.Request, call *locuspb.CallRequest, wait bool) (f functions.Function, ready bool, err error) {
	if f, ready, err = d.admitCall(ctx, req, call, wait); f.IsProcedure() { // admitCall has refused it for its kind
		call.Version = f.Version
		err = cmp.Or(d.c.Gate.Refuse(version.Applications), udf.CheckCall(f.Runnable, udf.KindProcedure, udf.Codec(call.Codec)))
		ready = err == nil
	}
	return f, ready, err
}

// AdmitOwnCall admits a call that the store begins by itself, such as that of a task. It implements
// raftstore.Options.AdmitCall.
func (d *Dispatcher) AdmitOwnCall(req *locuspb.Request, done func(release func(), err error)) {
	// There is no caller who could give up, so the time for fetching a module has a limit.
	ctx, cancel := context.WithTimeout(context.Background(), kvclient.DefaultTimeout)
	var held functions.Function
	d.admit(ctx, nil, func(resp *locuspb.Response) {
		cancel()
		held.Release()
		done(nil, api.FromProto(resp.Error))
	}, func(ctx context.Context, wait bool) (ready bool, err error) {
		d.c.Functions.Localize(req.GetCall())
		if d.holdsBack(req.GetCall()) {
			return false, &api.UnavailableError{Reason: "the tasks of the function are being canceled"}
		}
		held, ready, err = d.admitBackground(ctx, req, req.GetCall(), wait)
		return ready, err
	}, func() {
		cancel()
		d.c.Functions.Audit.CountKey(req.GetCall().Caller, "task_run", req.GetCall().Key)
		if held.IsProcedure() {
			req.Op = &locuspb.Request_Procedure{Procedure: req.GetCall()}
		}
		done(held.Release, nil)
	})
}

// callWithoutKey runs a function that accesses no data, or a view without a home.
func (d *Dispatcher) callWithoutKey(
	ctx context.Context, req *locuspb.Request, tracked *tracing.Request, finish func(*locuspb.Response),
) {
	call, tl := req.GetCall(), tracked.Timeline()
	var held functions.Function
	end := func(resp *locuspb.Response) {
		held.Release()
		finish(resp)
	}

	d.admit(ctx, tl, end, func(ctx context.Context, wait bool) (ready bool, err error) {
		if !wait {
			held, ready = d.c.Functions.Ready(call.Function, call.Version)
			return ready, nil
		}

		// The time for fetching the module counts against the request's timeout.
		deadline := time.Now().Add(kvclient.TimeoutOf(req.TimeoutMs))
		ctx, cancel := context.WithDeadline(ctx, deadline)
		defer cancel()
		held, err = d.c.Functions.Resolve(ctx, call.Function, call.Version)
		req.TimeoutMs = max(1, time.Until(deadline).Milliseconds())
		return true, err
	}, func() {
		if held.Runnable.Kind() == udf.KindView {
			d.c.Views(ctx, req, held, tracked, end)
		} else {
			go d.callPure(ctx, req, held, tl, end)
		}
	})
}

// callPure runs a function that accesses no data, on this node.
func (d *Dispatcher) callPure(
	ctx context.Context, req *locuspb.Request, f functions.Function, tl *timeline.Timeline, finish func(*locuspb.Response),
) {
	call := req.GetCall()
	ctx, cancel := context.WithTimeout(ctx, kvclient.TimeoutOf(req.TimeoutMs))
	defer cancel()

	select {
	case d.pure <- struct{}{}:
		defer func() { <-d.pure }()
	case <-ctx.Done():
		finish(kvclient.ErrorResponse(ctx.Err()))
		return
	}
	tl.Enter(timeline.Function)
	began, log := time.Now(), &host.Log{Context: d.c.Functions.RunContext(ctx, call.Caller, false)}
	out, err := f.Runnable.CallPure(log, udf.Codec(call.Codec), call.Argument)
	fuel.Charge(ctx, out.Fuel)
	d.c.Functions.Logs.Add(call.Function, log, &locuspb.LoggedCall{Version: f.Version, Caller: authorize.ClaimantOf(ctx).Owner}, err)
	d.c.Functions.Account(call.Function, f.Version, &functions.Usage{Fuel: out.Fuel, Time: time.Since(began), Err: err})
	if err != nil {
		finish(kvclient.ErrorResponse(functions.WithLog(err, log)))
		return
	}
	finish(&locuspb.Response{
		Timestamp: uint64(d.c.Clock.Now()),
		Result: &locuspb.Response_Call{Call: &locuspb.CallResponse{
			Result: out.Result, Fuel: out.Fuel, Version: f.Version, Warnings: log.Warnings(), ReadOnly: true,
		}},
	})
}
