package dispatch

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/base/timeline"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/message"
	"github.com/locuskv/locus/internal/protocol/version"
	"github.com/locuskv/locus/raftstore"
	"github.com/locuskv/locus/server/internal/auth/authorize"
	"github.com/locuskv/locus/server/internal/peers/kvclient"
)

// transact admits a transaction, which the store then coordinates (raftstore/txn_coordinator.go). This node checks all its keys, so
// participants trust it.
func (d *Dispatcher) transact(ctx context.Context, req *locuspb.Request, t *locuspb.TransactRequest, tl *timeline.Timeline, finish func(*locuspb.Response)) {
	var err error
	switch {
	case t.Outcome != nil:
		err = &api.InvalidArgumentError{Reason: "only the node that runs a procedure can set the outcome of a transaction"}
	case len(t.Adds) > 0 || len(t.Anchor) > 0:
		err = d.c.Gate.Refuse(version.Procedures)
	}
	if req.GetTransact() == nil {
		req.Op = &locuspb.Request_Transact{Transact: t}
	}
	for i, m := range t.Messages { // only nodes may set the other fields
		if m.Task != nil || m.Cancel {
			err = &api.InvalidArgumentError{Reason: "only a function of an app can name or cancel a later call"}
		}
		t.Messages[i] = &locuspb.Message{Key: m.Key, Function: m.Function, Argument: m.Argument, Codec: m.Codec, Caller: authorize.ClaimantOf(ctx).Owner}
		t.Messages[i].Later, t.Messages[i].DelayMs = m.Later, m.DelayMs
		t.Messages[i].Origin = d.originOf(ctx, m.Function)
	}
	switch {
	case err != nil:
		finish(kvclient.ErrorResponse(err))
	case t.Call != nil:
		t.Call.Caller = authorize.ClaimantOf(ctx).Owner
		d.call(ctx, req, t.Call, tl, finish)
	default:
		d.commitFor(ctx, req, nil, tl, finish)
	}
}

// Commit admits and executes the transaction of one run of a procedure, whose timeline is in ctx. Unlike a client's
// transaction, it may have an outcome, and a rider in place of a session.
func (d *Dispatcher) Commit(ctx context.Context, req *locuspb.Request, rider *raftstore.Rider, finish func(*locuspb.Response)) {
	tl := timeline.From(ctx)
	tl.Enter(timeline.Queue)
	d.commitFor(ctx, req, rider, tl, finish)
}

// commitFor admits the reads and writes of a client's transaction, or of one run of a procedure.
func (d *Dispatcher) commitFor(ctx context.Context, req *locuspb.Request, rider *raftstore.Rider, tl *timeline.Timeline, finish func(*locuspb.Response)) {
	t := req.GetTransact()
	d.admit(ctx, tl, finish, func(ctx context.Context, wait bool) (bool, error) {
		if req.Session == nil && rider == nil {
			return false, errNoSession
		}
		return d.admitKeys(ctx, t, wait)
	}, func() { d.c.Store.DoWith(req, raftstore.RequestOptions{Timeline: tl, Rider: rider}, finish) })
}

// renamePause is about how long the nodes take to hear of a step of a rename.
const renamePause = 50 * time.Millisecond

// admitKeys checks that all keys of a transaction are those of users, in keyspaces that exist.
func (d *Dispatcher) admitKeys(ctx context.Context, t *locuspb.TransactRequest, wait bool) (ready bool, err error) {
	var l keys.Layout
	ready = true
	visited, renaming := 0, false // how often the keyspace differed from that of the key before
	// admit checks a key, or the span from it to end.
	admit := func(key, end []byte) {
		if id, _ := keys.KeyspaceOf(key); ready && err == nil && (l.ID == kvclient.SystemKeyspace || id != l.ID) {
			if l, ready, err = d.writable(ctx, key, wait); ready && (l.ID == kvclient.SystemKeyspace || d.c.Map.Own(l.ID)) {
				err = api.ErrPermission
			}
			visited, renaming = visited+1, renaming || d.names().Pending(id)
		}
		switch span := (keys.Span{Start: key, End: end}); {
		case !ready || err != nil:
		case len(end) == 0:
			err = l.CheckGlobalKey(key)
		case !l.All().ContainsSpan(span) || max(len(key), len(end)) > l.HeaderLen()+keys.MaxKeyLen+1:
			err = &api.InvalidArgumentError{Reason: fmt.Sprintf("the span %.200s is not inside one keyspace, or its bounds are too long", span)}
		}
	}
	for _, m := range t.Mutations {
		admit(m.GetKey(), nil)
	}
	for _, a := range t.Adds {
		admit(a.GetKey(), nil)
	}
	for _, m := range t.Messages {
		admit(m.GetKey(), nil)
		if ready {
			err = cmp.Or(err, d.c.Gate.Refuse(version.Applications), d.c.Functions.CheckMessage(m))
		}
	}
	if len(t.Anchor) > 0 {
		admit(t.Anchor, nil)
	}
	for _, c := range t.Conditions {
		admit(c.GetKey(), nil)
	}
	for _, r := range t.Reads {
		admit(r.GetKey(), r.GetEnd())
	}
	if ready && err == nil && renaming && visited > 1 {
		// This node may not know yet that another of the keyspaces was replaced by the same restore (rule O18).
		err = &api.OverloadedError{What: "a keyspace of the transaction, which is being renamed,", RetryAfter: renamePause}
	}
	return ready, err
}

// checkCallKeys checks the keys of a function on several keys. l is the layout of its first.
func checkCallKeys(req *locuspb.Request, call *locuspb.CallRequest, l keys.Layout) error {
	if len(call.Keys) > 0 && req.GetTransact() == nil {
		return &api.InvalidArgumentError{Reason: "only a transaction can call a function on several keys"}
	}
	if req.GetTransact() != nil && req.Session == nil {
		return errNoSession
	}
	for _, key := range call.Keys {
		if err := l.CheckGlobalKey(key); err != nil {
			return err
		}
	}
	return nil
}

// lock admits another node's request for a lock.
func (d *Dispatcher) lock(ctx context.Context, req *locuspb.Request, tl *timeline.Timeline, finish func(*locuspb.Response)) {
	d.admit(ctx, tl, finish, func(ctx context.Context, wait bool) (bool, error) {
		_, ready, err := d.layout(ctx, message.RoutingKey(req), wait)
		return ready, err
	}, func() { d.c.Store.DoWith(req, raftstore.RequestOptions{Timeline: tl}, finish) })
}
