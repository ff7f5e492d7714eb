package dispatch

import (
	"context"
	"fmt"
	"strconv"
	"sync"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/version"
	"github.com/locuskv/locus/raftstore"
	"github.com/locuskv/locus/server/internal/compute/rangerun"
	"github.com/locuskv/locus/server/internal/peers/kvclient"
	"github.com/locuskv/locus/udf/operators"
)

// maxChangesRequest bounds a request for changes, which is mostly its condition: it outlives its stream while it is parked.
const maxChangesRequest = 64 << 10

// changes executes a request for changes (raftstore/internal/feed). It is neither load nor latency, because it may be parked, and a
// node that stops does not wait for it.
func (d *Dispatcher) changes(ctx context.Context, req *locuspb.Request, from Origin, feed raftstore.Feed, done func(*locuspb.Response)) {
	var types map[string]string
	finish := func(resp *locuspb.Response) {
		if page := resp.GetChanges(); page != nil {
			page.Types = types
		}
		done(d.enrich(req, resp))
	}
	op := req.GetChanges()
	span := api.SpanFromProto(op.GetSpan())
	id, _ := keys.KeyspaceOf(span.Start)
	// Only administrators get here with a dropped keyspace, because the grants for its name are meant for its successor.
	kept := func() bool { return op.Dropped && op.Where == "" && d.c.Map.Kept(id) }
	var first *locuspb.Request
	d.admit(ctx, nil, finish, func(ctx context.Context, wait bool) (bool, error) {
		l, ready, err := d.layout(ctx, span.Start, wait)
		if kept() {
			l = keys.Layout{ID: id}
			ready = true
			err = nil
		}
		switch size := op.SizeVT(); {
		case err != nil || !ready:
			return false, err
		case l.ID == kvclient.SystemKeyspace || from != FromNode && d.c.Map.Own(l.ID):
			return false, api.ErrPermission
		case !l.All().ContainsSpan(span):
			return false, &api.InvalidArgumentError{Reason: fmt.Sprintf("the span %s is not inside one keyspace", span)}
		case size > maxChangesRequest:
			return false, &api.LimitError{What: "size of a watch's span and condition", Limit: maxChangesRequest, Got: int64(size)}
		case op.Kind == locuspb.ChangesRequest_RECORDS:
			if err := d.c.Gate.Refuse(version.Restores); err != nil {
				return false, err
			}
		}
		feed.Check = func() error { // the records of a dropped keyspace are deleted, which is no change of them
			if d.c.Map.Gone(l.ID) && !kept() {
				return &api.KeyspaceNotFoundError{Name: "#" + strconv.FormatUint(uint64(l.ID), 10)}
			}
			return nil
		}
		if first, err = d.names().Admit(req, span.Start); err != nil {
			return false, err
		}
		switch {
		case op.ReadTypes && op.Kind == locuspb.ChangesRequest_BEGIN:
			if !wait {
				return false, nil
			}
			types, err = d.c.Types(ctx, span, &api.Query{Where: op.Where})
		case len(op.Types) > 0:
			feed.Match, err = rangerun.CompileFilter(operators.WithTypes(op.Where, op.Types), l)
		default: // the condition of a job contains its types
			feed.Match, err = rangerun.CompileFilter(op.Where, l)
		}
		return true, err
	}, func() { d.after(first, nil, finish, func() { d.c.Store.ReadChanges(req, feed, finish) }) })
}

// changes executes a stream's request for changes. Beyond its user's share the request is not parked, so the watcher polls.
func (b *batchStream) changes(ctx context.Context, req *locuspb.Request, done func(*locuspb.Response)) {
	size, feed := raftstore.WatchBytes(req), raftstore.Feed{Pacer: b}
	if b.watches.Take(size) != nil {
		size, feed.NoRoom = 0, true
	}
	b.d.changes(ctx, req, b.from, feed, func(resp *locuspb.Response) {
		b.watches.Add(-size)
		done(resp)
	})
}

// maxPagesMade bounds the pages that are being made for one stream. Their size is not known yet.
const maxPagesMade = 8

// pagePacer has the requests for changes of a stream that wait for their turn.
type pagePacer struct {
	mu      sync.Mutex
	making  int
	waiting []func()
}

// Enter implements raftstore.Pacer. No page is made while the stream is full, or after it has ended.
func (b *batchStream) Enter(f func()) {
	start := func() {
		if !b.unsent.Closed() {
			f()
		}
	}
	b.changePages(func() { b.pages.waiting = append(b.pages.waiting, start) })
}

// Leave implements raftstore.Pacer.
func (b *batchStream) Leave() { b.changePages(func() { b.pages.making-- }) }

// changePages changes the state of the pacer, and starts the pages whose turn it is then.
func (b *batchStream) changePages(f func()) {
	p := &b.pages
	p.mu.Lock()
	f()
	for len(p.waiting) > 0 && p.making < maxPagesMade {
		start := p.waiting[0]
		p.waiting[0], p.waiting = nil, p.waiting[1:]
		p.making++
		p.mu.Unlock()
		if b.unsent.Full() {
			b.unsent.Later(start)
		} else {
			start()
		}
		p.mu.Lock()
	}
	p.mu.Unlock()
}
