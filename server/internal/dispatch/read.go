package dispatch

import (
	"context"
	"fmt"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/base/timeline"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/raftstore"
	"github.com/locuskv/locus/server/internal/compute/rangerun"
	"github.com/locuskv/locus/server/internal/peers/kvclient"
	"github.com/locuskv/locus/server/internal/ranges/naming"
)

// read executes a get or a scan, if the keyspace exists.
func (d *Dispatcher) read(ctx context.Context, req *locuspb.Request, span keys.Span, from Origin, tl *timeline.Timeline, finish func(*locuspb.Response)) {
	id, ok := keys.KeyspaceOf(span.Start)
	if ok && id == kvclient.SystemKeyspace && from != FromNode {
		if err := rangerun.CheckSecret(span); err != nil {
			finish(kvclient.ErrorResponse(err))
			return
		}
	}
	if from != FromNode && d.c.Map.Own(id) {
		finish(kvclient.ErrorResponse(api.ErrPermission))
		return
	}
	if ok && (id == kvclient.SystemKeyspace || d.c.Map.Living(id)) && keys.KeyspaceSpan(id).ContainsSpan(span) {
		d.guardRead(ctx, req, span.Start, tl, finish) // fast path: everything needed is known
		return
	}
	d.admit(ctx, tl, finish, func(ctx context.Context, wait bool) (bool, error) {
		_, ready, err := d.layout(ctx, span.Start, wait)
		if err == nil && !keys.KeyspaceSpan(id).ContainsSpan(span) {
			err = &api.InvalidArgumentError{Reason: fmt.Sprintf("the span %s is not inside one keyspace", span)}
		}
		return ready, err
	}, func() { d.guardRead(ctx, req, span.Start, tl, finish) })
}

func (d *Dispatcher) names() naming.Guard {
	return naming.Guard{Map: d.c.Map, Clock: d.c.Clock, Ranges: d.c.Store}
}

// guardRead starts a read that begins at key, unless it is for a time before the keyspace got its name.
func (d *Dispatcher) guardRead(ctx context.Context, req *locuspb.Request, key []byte, tl *timeline.Timeline, finish func(*locuspb.Response)) {
	switch first, err := d.names().Admit(req, key); {
	case err != nil:
		finish(kvclient.ErrorResponse(err))
	case first == nil: // without allocating a closure
		d.startRead(ctx, req, tl, finish)
	default:
		d.after(first, tl, finish, func() { d.startRead(ctx, req, tl, finish) })
	}
}

// after executes a request, if it is not nil, and then calls next, or failed with its error.
func (d *Dispatcher) after(first *locuspb.Request, tl *timeline.Timeline, failed func(*locuspb.Response), next func()) {
	if first == nil {
		next()
		return
	}
	d.c.Store.DoWith(first, raftstore.RequestOptions{Timeline: tl}, func(resp *locuspb.Response) {
		if resp.Error != nil {
			failed(resp)
			return
		}
		tl.Enter(timeline.Queue)
		next()
	})
}

// startRead passes a read to the store. A reservation that it makes ends with its stream.
func (d *Dispatcher) startRead(ctx context.Context, req *locuspb.Request, tl *timeline.Timeline, finish func(*locuspb.Response)) {
	o := raftstore.RequestOptions{Timeline: tl, Receiver: receiverOf(ctx)}
	if req.GetGet().GetReserve() != nil {
		o.Gone = streamEnd(ctx)
	}
	d.c.Store.DoWith(req, o, finish)
}
