package server

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/message"
	"github.com/locuskv/locus/internal/timeline"
	"github.com/locuskv/locus/raftstore"
	"github.com/locuskv/locus/server/clustermap"
	"github.com/locuskv/locus/server/internal/datadir"
	"github.com/locuskv/locus/server/internal/fuel"
	"github.com/locuskv/locus/server/internal/functions"
	"github.com/locuskv/locus/server/internal/kvclient"
	"github.com/locuskv/locus/server/internal/load"
	"github.com/locuskv/locus/server/internal/naming"
	"github.com/locuskv/locus/server/internal/procedure"
	"github.com/locuskv/locus/server/internal/rangerun"
	"github.com/locuskv/locus/server/internal/tracing"
	"github.com/locuskv/locus/udf"
	"github.com/locuskv/locus/udf/host"
)

// dispatcher admits requests to ranges. It checks what can be checked without the range, and prepares what the
// range's sequencer must not wait for: the keyspace's layout and the compiled function. Then it passes the request to
// the store.
//
// If everything needed is known here, the checks run on the caller's goroutine. If something has to be fetched, they
// run on a goroutine of their own; there are at most as many of these as the callers' streams allow requests in
// flight.
type dispatcher struct {
	store     store
	clock     *hlc.Clock
	cmap      *clustermap.Map
	functions *functions.Manager
	// refetch fetches the keyspaces from the placement driver.
	refetch func(ctx context.Context) error
	// needRecords returns an error while the cluster's version has no key records.
	needRecords func() error
	// needProcedures returns an error while the cluster's version has no procedures and adds.
	needProcedures func() error
	procedures     *procedure.Runner
	// pure bounds how many pure calls run at a time.
	pure chan struct{}
	// diskAdmission refuses requests that add data while a disk is nearly full.
	diskAdmission *datadir.Admission
	// loads counts the requests and the work of each range, by sampling.
	loads *load.Tracker
	// latencies are the durations of requests, by sampling.
	latencies latencies
	// tracker follows requests for the slow-request log and for traces.
	tracker *tracing.Tracker
	// underWay counts requests that are not answered yet.
	underWay atomic.Int64
	// received counts those requests since the start. It is next to underWay, so that both share a cache line.
	received atomic.Uint64
}

// origin is the kind of caller that a request comes from, which decides what the request may access.
type origin int

const (
	fromClient origin = iota
	fromNode          // may write the system keyspace, and read its secrets
)

// dispatch executes one request; done is called exactly once, on any goroutine. arrived is as in raftstore.Store.Do.
func (d *dispatcher) dispatch(ctx context.Context, req *locuspb.Request, from origin, arrived time.Duration, done func(*locuspb.Response)) {
	d.dispatchReceived(ctx, req, from, arrived, 0, done)
}

// dispatchReceived is dispatch for a request of a frame. received is when that came, by the tracker's clock.
func (d *dispatcher) dispatchReceived(ctx context.Context, req *locuspb.Request, from origin, arrived, received time.Duration, done func(*locuspb.Response)) {
	if req.GetChanges() != nil {
		d.changes(ctx, req, nil, done)
		return
	}
	if message.Wait(req) > 0 {
		// A parked request is neither load nor latency, and a node that stops does not wait for it. The store checks its token.
		d.task(ctx, req, req.GetTask(), nil, func(resp *locuspb.Response) { done(d.enrich(req, resp)) })
		return
	}
	d.underWay.Add(1)
	d.received.Add(1)
	draw := rand.Uint32() // one for both samples, because it is what they cost most requests
	done = d.loads.Sample(req, draw, d.latencies.timed(req, draw, done))
	tracked := d.track(ctx, req, received)
	tl := tracked.Timeline()
	finish := func(resp *locuspb.Response) {
		tracked.End(api.Code(resp.Error.GetCode()))
		d.underWay.Add(-1)
		if scan := resp.GetScan(); scan != nil {
			d.loads.Spend(ids.RangeID(req.RangeId), nil, load.ScanCost(scan))
		}
		done(d.enrich(req, resp))
	}
	// A token is the highest timestamp that a session has seen. The clock follows it, unless it is too far ahead.
	if err := d.clock.Update(hlc.Timestamp(req.Token)); err != nil {
		finish(kvclient.ErrorResponse(err))
		return
	}
	switch op := req.Op.(type) {
	case *locuspb.Request_Get:
		d.read(ctx, req, keys.KeySpan(op.Get.GetKey()), from, arrived, tl, finish)
	case *locuspb.Request_Scan:
		d.read(ctx, req, api.SpanFromProto(op.Scan.GetSpan()), from, arrived, tl, finish)
	case *locuspb.Request_ClockAt:
		if err := d.names().Check(op.ClockAt.GetSpan().GetStart(), 0); err != nil {
			finish(kvclient.ErrorResponse(err))
			return
		}
		d.store.DoWith(req, raftstore.RequestOptions{Timeline: tl}, finish)
	case *locuspb.Request_Reservation:
		d.store.DoWith(req, raftstore.RequestOptions{Timeline: tl}, finish)
	case *locuspb.Request_ReleaseSessions:
		d.store.ReleaseSessions(req, finish)
	case *locuspb.Request_Write:
		d.admit(ctx, tl, finish, func(ctx context.Context, wait bool) (bool, error) {
			if req.Session == nil {
				return false, errNoSession
			}
			ready, err := d.admitWrite(ctx, op.Write, from, wait)
			if err == nil && ready && addsData(op.Write) && !d.ownKey(message.WriteKey(op.Write)) {
				err = d.diskAdmission.Check(ids.RangeID(req.RangeId))
			}
			return ready, err
		}, func() { d.store.DoWith(req, raftstore.RequestOptions{Timeline: tl}, finish) })
	case *locuspb.Request_Call:
		if len(op.Call.GetKey()) == 0 {
			go d.callPure(ctx, req, op.Call, tl, finish)
			return
		}
		d.call(ctx, req, op.Call, tl, finish)
	case *locuspb.Request_Transact:
		d.transact(ctx, req, op.Transact, tl, finish)
	case *locuspb.Request_TransactAdds:
		d.transact(ctx, req, op.TransactAdds, tl, finish)
	case *locuspb.Request_Procedure:
		d.procedure(tracked.Context(ctx), req, finish)
	case *locuspb.Request_Task:
		d.task(ctx, req, op.Task, tl, finish)
	case *locuspb.Request_Deliver, *locuspb.Request_Settle, *locuspb.Request_Lock, *locuspb.Request_Advance, *locuspb.Request_Unlock:
		switch {
		case from != fromNode:
			finish(kvclient.ErrorResponse(api.ErrPermission))
		case req.GetDeliver() != nil:
			go d.deliver(ctx, req, req.GetDeliver(), tl, finish) // it may have to fetch modules
		case req.GetLock() != nil:
			d.lock(ctx, req, tl, finish)
		default:
			d.store.DoWith(req, raftstore.RequestOptions{Timeline: tl}, finish)
		}
	default:
		finish(kvclient.ErrorResponse(&api.InvalidArgumentError{Reason: api.NoOperation}))
	}
}

// call executes the call of a function on a key, or on the keys of a transaction.
func (d *dispatcher) call(ctx context.Context, req *locuspb.Request, call *locuspb.CallRequest, tl *timeline.Timeline, finish func(*locuspb.Response)) {
	// The function stays pinned until the call is answered, so that the evaluator finds it even if it is removed
	// or evicted.
	var held functions.Function
	answered := d.functions.Callers.Add(ctx, call, kvclient.TimeoutOf(req.TimeoutMs))
	end := func(resp *locuspb.Response) {
		answered()
		held.Release()
		finish(resp)
	}
	d.admit(ctx, tl, end, func(ctx context.Context, wait bool) (ready bool, err error) {
		held, ready, err = d.admitCall(ctx, req, call, wait)
		return ready, err
	}, func() { d.store.DoWith(req, raftstore.RequestOptions{Timeline: tl}, end) })
}

// read executes a get or a scan, if the keyspace exists.
func (d *dispatcher) read(ctx context.Context, req *locuspb.Request, span keys.Span, from origin, arrived time.Duration, tl *timeline.Timeline, finish func(*locuspb.Response)) {
	id, ok := keys.KeyspaceOf(span.Start)
	if ok && id == kvclient.SystemKeyspace && from != fromNode {
		if err := rangerun.CheckSecret(span); err != nil {
			finish(kvclient.ErrorResponse(err))
			return
		}
	}
	if from != fromNode && d.cmap.Own(id) {
		finish(kvclient.ErrorResponse(api.ErrPermission))
		return
	}
	if ok && (id == kvclient.SystemKeyspace || d.cmap.Living(id)) && keys.KeyspaceSpan(id).ContainsSpan(span) {
		d.guardRead(ctx, req, span.Start, arrived, tl, finish) // fast path: everything needed is known
		return
	}
	d.admit(ctx, tl, finish, func(ctx context.Context, wait bool) (bool, error) {
		_, ready, err := d.layout(ctx, span.Start, wait)
		if err == nil && !keys.KeyspaceSpan(id).ContainsSpan(span) {
			err = &api.InvalidArgumentError{Reason: fmt.Sprintf("the span %s is not inside one keyspace", span)}
		}
		return ready, err
	}, func() { d.guardRead(ctx, req, span.Start, arrived, tl, finish) })
}

func (d *dispatcher) names() naming.Guard {
	return naming.Guard{Map: d.cmap, Clock: d.clock, Ranges: d.store}
}

// guardRead starts a read that begins at key, unless it is for a time before the keyspace got its name.
func (d *dispatcher) guardRead(ctx context.Context, req *locuspb.Request, key []byte, arrived time.Duration, tl *timeline.Timeline, finish func(*locuspb.Response)) {
	switch first, err := d.names().Admit(req, key); {
	case err != nil:
		finish(kvclient.ErrorResponse(err))
	case first == nil: // without allocating a closure
		d.startRead(ctx, req, arrived, tl, finish)
	default:
		d.after(first, tl, finish, func() { d.startRead(ctx, req, 0, tl, finish) })
	}
}

// after executes a request, if it is not nil, and then calls next, or failed with its error.
func (d *dispatcher) after(first *locuspb.Request, tl *timeline.Timeline, failed func(*locuspb.Response), next func()) {
	if first == nil {
		next()
		return
	}
	d.store.DoWith(first, raftstore.RequestOptions{Timeline: tl}, func(resp *locuspb.Response) {
		if resp.Error != nil {
			failed(resp)
			return
		}
		tl.Enter(timeline.Queue)
		next()
	})
}

// startRead passes a read to the store. A reservation that it makes ends with its stream.
func (d *dispatcher) startRead(ctx context.Context, req *locuspb.Request, arrived time.Duration, tl *timeline.Timeline, finish func(*locuspb.Response)) {
	o := raftstore.RequestOptions{Arrived: arrived, Timeline: tl}
	if req.GetGet().GetReserve() != nil {
		o.Gone = streamEnd(ctx)
	}
	d.store.DoWith(req, o, finish)
}

// awaitLayout is the kvclient.LayoutFunc of the node.
func (d *dispatcher) awaitLayout(ctx context.Context, key []byte) (keys.Layout, error) {
	l, _, err := d.layout(ctx, key, true)
	return l, err
}

// checkKeyspace refuses a key of a keyspace that does not exist, and asks the driver if necessary.
func (d *dispatcher) checkKeyspace(ctx context.Context, key []byte) error {
	_, _, err := d.layout(ctx, key, true)
	return err
}

// admit runs check, and then execute, or finish with the error. If check reports that something has to be fetched, it
// runs again on a goroutine of its own, where it may wait.
func (d *dispatcher) admit(ctx context.Context, tl *timeline.Timeline, finish func(*locuspb.Response), check func(ctx context.Context, wait bool) (ready bool, err error), execute func()) {
	ready, err := check(ctx, false)
	if err != nil {
		finish(kvclient.ErrorResponse(err))
		return
	}
	if ready {
		execute()
		return
	}
	tl.Enter(timeline.Load)
	go func() {
		if _, err := check(ctx, true); err != nil {
			finish(kvclient.ErrorResponse(err))
			return
		}
		tl.Enter(timeline.Queue)
		execute()
	}()
}

// layout returns the layout of the keyspace that a key is in; *api.KeyspaceNotFoundError if it was dropped or never
// existed. If wait is false and the keyspace is unknown, ready is false.
func (d *dispatcher) layout(ctx context.Context, key []byte, wait bool) (l keys.Layout, ready bool, err error) {
	id, ok := keys.KeyspaceOf(key)
	if !ok {
		return l, false, &api.InvalidArgumentError{Reason: "a key has no keyspace ID"}
	}
	if l, ok := d.cmap.Layout(id); ok {
		return l, true, nil
	}
	if id == kvclient.SystemKeyspace {
		return kvclient.SystemLayout, true, nil
	}
	notFound := &api.KeyspaceNotFoundError{Name: "#" + strconv.FormatUint(uint64(id), 10)}
	if d.cmap.Gone(id) {
		return l, false, notFound
	}
	if !wait {
		return l, false, nil
	}
	if err := d.refetch(ctx); err != nil {
		return l, false, err
	}
	if l, ok := d.cmap.Layout(id); ok {
		return l, true, nil
	}
	return l, false, notFound
}

// admitWrite checks that a write touches one group only, and that its keys and values are within the limits.
func (d *dispatcher) admitWrite(ctx context.Context, w *locuspb.WriteRequest, from origin, wait bool) (ready bool, err error) {
	if w.GetDeleteSpan() {
		if from != fromNode {
			return false, api.ErrPermission
		}
		return true, nil
	}
	first := message.WriteKey(w)
	if first == nil {
		return false, &api.InvalidArgumentError{Reason: "the write has no key"}
	}
	l, ready, err := d.layout(ctx, first, wait)
	if err != nil || !ready {
		return false, err
	}
	if l.ID == kvclient.SystemKeyspace {
		if from != fromNode {
			return false, api.ErrPermission
		}
		// The system range is never split: all of its keys are one group for the nodes.
		return true, nil
	}
	if from != fromNode && d.cmap.Own(l.ID) {
		return false, api.ErrPermission
	}
	group := l.GroupSpanOf(first)
	for _, m := range w.Mutations {
		if err := cmp.Or(checkKey(l, group, m.GetKey()), checkValue(m)); err != nil {
			return false, err
		}
	}
	for _, c := range w.Conditions {
		if err := checkKey(l, group, c.GetKey()); err != nil {
			return false, err
		}
	}
	if slices.ContainsFunc(w.Extra, func(m *locuspb.Mutation) bool { return !validExtra(l, m) }) {
		w.Extra = nil // the client sends them one by one, so that the error names the right record (rule B7)
	}
	return true, nil
}

// checkValue checks the value and the time to live of a mutation.
func checkValue(m *locuspb.Mutation) error {
	if err := keys.CheckValue(m.GetValue()); err != nil {
		return err
	}
	if m.GetTtlMs() < 0 {
		return &api.InvalidArgumentError{Reason: "a time to live is negative"}
	}
	return nil
}

// validExtra reports whether a mutation is valid for a keyspace. It may be in any group.
func validExtra(l keys.Layout, m *locuspb.Mutation) bool {
	id, ok := keys.KeyspaceOf(m.GetKey())
	return ok && id == l.ID && l.CheckGlobalKey(m.GetKey()) == nil && checkValue(m) == nil
}

// checkKey checks one key of a write whose group is known.
func checkKey(l keys.Layout, group keys.Span, key []byte) error {
	if id, ok := keys.KeyspaceOf(key); ok && id != l.ID {
		return api.ErrNotOneGroup
	}
	if err := l.CheckGlobalKey(key); err != nil {
		return err
	}
	if !group.Contains(key) {
		return outside(l, group, key[l.HeaderLen():])
	}
	return nil
}

// outside returns the error for a user key that lies outside a group.
func outside(l keys.Layout, group keys.Span, user []byte) error {
	return api.OutsideGroup(user, group.Start[l.HeaderLen():], l.Group)
}

// addsData reports whether a write puts records into a user's keyspace. Writes to the system keyspace are always
// accepted: they are small, and the driver needs them to move ranges off a full disk.
func addsData(w *locuspb.WriteRequest) bool {
	id, _ := keys.KeyspaceOf(message.WriteKey(w))
	puts := func(m *locuspb.Mutation) bool { return !m.GetDelete() }
	return id != kvclient.SystemKeyspace && (slices.ContainsFunc(w.Mutations, puts) || slices.ContainsFunc(w.Extra, puts))
}

// ownKey reports whether a key is in a keyspace of the cluster itself. Such writes pass a full disk: without them no job
// could delete anything.
func (d *dispatcher) ownKey(key []byte) bool {
	id, _ := keys.KeyspaceOf(key)
	return d.cmap.Own(id)
}

// errNoSession refuses a command without a session. If its answer were lost, the sender would repeat it, and without
// a session number it would take effect twice (rule I7, promise P4).
var errNoSession = &api.InvalidArgumentError{Reason: "a command that writes needs a session"}

// admitCall resolves the function and sets its version in the call, so that the version that was checked is the one
// that runs. The caller releases the function, also after an error.
func (d *dispatcher) admitCall(ctx context.Context, req *locuspb.Request, call *locuspb.CallRequest, wait bool) (f functions.Function, ready bool, err error) {
	l, ready, err := d.layout(ctx, call.Key, wait)
	if err != nil || !ready {
		return f, false, err
	}
	if l.ID == kvclient.SystemKeyspace || d.cmap.Own(l.ID) {
		return f, false, api.ErrPermission
	}
	if err := cmp.Or(l.CheckGlobalKey(call.Key), checkCallKeys(req, call, l)); err != nil {
		return f, false, err
	}
	f, ready = d.functions.Ready(call.Function, call.Version)
	if !ready {
		if !wait {
			return f, false, nil
		}
		if f, err = d.functions.Resolve(ctx, call.Function, call.Version); err != nil {
			return f, false, err
		}
	}
	kind := udf.KindReadWrite
	if req.GetProcedure() != nil {
		kind = udf.KindProcedure
	}
	if err := udf.CheckCall(f.Runnable, kind, udf.Codec(call.Codec)); err != nil {
		return f, false, err
	}
	if !call.DryRun && f.Runnable.Kind() == udf.KindReadWrite {
		if req.Session == nil {
			return f, false, errNoSession
		}
		if err := d.diskAdmission.Check(ids.RangeID(req.RangeId)); err != nil {
			return f, false, err
		}
	}
	call.Version, call.ReadOnly = f.Version, f.Runnable.Kind() == udf.KindReadOnly
	return f, true, nil
}

// callPure runs a function that accesses no data, on this node.
func (d *dispatcher) callPure(ctx context.Context, req *locuspb.Request, call *locuspb.CallRequest, tl *timeline.Timeline, finish func(*locuspb.Response)) {
	ctx, cancel := context.WithTimeout(ctx, kvclient.TimeoutOf(req.TimeoutMs))
	defer cancel()
	tl.Enter(timeline.Load)
	f, err := d.functions.Resolve(ctx, call.Function, call.Version)
	if err != nil {
		finish(kvclient.ErrorResponse(err))
		return
	}
	defer f.Release()
	tl.Enter(timeline.Queue)
	select {
	case d.pure <- struct{}{}:
		defer func() { <-d.pure }()
	case <-ctx.Done():
		finish(kvclient.ErrorResponse(ctx.Err()))
		return
	}
	tl.Enter(timeline.Function)
	began, log := time.Now(), &host.Log{Context: ctx}
	out, err := f.Runnable.CallPure(log, udf.Codec(call.Codec), call.Argument)
	fuel.Charge(ctx, out.Fuel)
	d.functions.Logs.Add(call.Function, log, &locuspb.LoggedCall{Version: f.Version}, err)
	d.functions.Account(call.Function, f.Version, &functions.Usage{Fuel: out.Fuel, Time: time.Since(began), Err: err})
	if err != nil {
		finish(kvclient.ErrorResponse(functions.WithLog(err, log)))
		return
	}
	finish(&locuspb.Response{
		Timestamp: uint64(d.clock.Now()),
		Result: &locuspb.Response_Call{Call: &locuspb.CallResponse{
			Result: out.Result, Fuel: out.Fuel, Version: f.Version,
		}},
	})
}

// enrich sets the request's id in a response. A routing error without routes gets the route that this node's map has.
func (d *dispatcher) enrich(req *locuspb.Request, resp *locuspb.Response) *locuspb.Response {
	resp.Id = req.Id
	if resp.Error == nil {
		return resp
	}
	switch api.Code(resp.Error.Code) {
	case api.CodeRangeNotFound, api.CodeNotLeaseholder, api.CodeEpochMismatch:
		if len(resp.Error.Routes) > 0 {
			d.cmap.Learn(api.RoutesFromProto(resp.Error.Routes))
		} else if r, ok := d.cmap.Range(ids.RangeID(req.RangeId)); ok {
			resp.Error.Routes = []*locuspb.Route{api.RouteToProto(r)}
		}
	}
	return resp
}

// store is the part of *raftstore.Store that the dispatcher uses; tests replace it.
type store interface {
	DoWith(req *locuspb.Request, o raftstore.RequestOptions, done func(*locuspb.Response))
	ReadChanges(req *locuspb.Request, f raftstore.Feed, done func(*locuspb.Response))
	ReleaseSessions(req *locuspb.Request, done func(*locuspb.Response))
	Range(id ids.RangeID) (raftstore.RangeInfo, bool)
}
