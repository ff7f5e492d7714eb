package activity

import (
	"bytes"
	"cmp"
	"context"
	"maps"
	"math/rand/v2"
	"time"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/message"
	"github.com/locuskv/locus/internal/protocol/share"
	"github.com/locuskv/locus/server/internal/auth"
	"github.com/locuskv/locus/server/internal/auth/authorize"
)

// maxWatches bounds the watches that are known for a connection. Further ones work, but are not listed.
const maxWatches = 1 << 14

// Unlisted is the ChangesRequest.watch with which nodes read changes for subscriptions. It hides no watch of a user.
const Unlisted = 1

// Query lists a query while serve runs it. ctx is that of its gRPC stream, and key is a global key in its keyspace.
//
// If the query is ended, Query returns its status at once. The handler's return then ends ctx and with it serve, even if
// that is blocked in sending to a client that does not read.
func Query(ctx context.Context, what string, key, detail []byte, serve func() error) error {
	return serveListed(ctx, &item{kind: api.ActivityQuery, what: what, key: key, detail: detail}, serve)
}

// Subscription is Query for a subscription to a view.
func Subscription(ctx context.Context, call *locuspb.CallRequest, serve func() error) error {
	return serveListed(ctx, &item{kind: api.ActivitySubscription, what: call.GetFunction(), key: call.GetKey(), detail: call.GetArgument()}, serve)
}

func serveListed(ctx context.Context, it *item, serve func() error) error {
	c, caller := connOf(ctx), authorize.CallerOf(ctx)
	if c == nil || caller == nil {
		return serve()
	}
	it.owner = caller.Claimant().Owner
	it.number = rand.Uint64()
	it.began = time.Now()
	first := make(chan error, 1)
	finish := func(err error) {
		select {
		case first <- err:
		default:
		}
	}
	c.add(it, func(err error) { finish(api.ToStatus(err)) })
	defer c.remove(it)
	go func() { finish(serve()) }()
	return <-first
}

// Requests returns an executor that counts the requests of the Batch stream with the context ctx, lists its calls and
// watches, and passes them on to next.
func Requests(ctx context.Context, next authorize.Executor) authorize.Executor {
	c, caller := connOf(ctx), authorize.CallerOf(ctx)
	if c == nil || caller == nil {
		return next
	}
	return newStream(ctx, c, caller, next).execute
}

// stream is the Batch stream of one caller.
type stream struct {
	*Conn
	by   *auth.Caller
	next authorize.Executor
	over bool // the stream has ended; Conn.mu guards it
}

func newStream(ctx context.Context, c *Conn, by *auth.Caller, next authorize.Executor) *stream {
	s := &stream{Conn: c, by: by, next: next}
	context.AfterFunc(ctx, s.forget)
	return s
}

// forget removes the open requests of a stream that has ended. They may never be answered, and the connection may last.
func (s *stream) forget() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.over = true
	for _, w := range s.mu.watches {
		maps.DeleteFunc(w.open, func(_ *locuspb.Request, o opened) bool { return o.on == s })
	}
}

func (s *stream) execute(ctx context.Context, req *locuspb.Request, done func(*locuspb.Response)) {
	s.requests.Add(1)
	switch call := cmp.Or(message.Call(req), req.GetProcedure()); {
	case call != nil:
		s.call(ctx, req, call, done)
	case req.GetChanges().GetWatch() == Unlisted && (s.by.IsNode() || !share.IsUser(s.by.Claimant().Owner)):
		s.next(ctx, req, done)
	case req.GetChanges().GetWatch() != 0 || req.GetChanges().GetWaitMs() > 0:
		s.changes(ctx, req, done)
	default:
		s.next(ctx, req, done)
	}
}

func (s *stream) call(ctx context.Context, req *locuspb.Request, call *locuspb.CallRequest, done func(*locuspb.Response)) {
	it := &item{
		kind: api.ActivityCall, owner: s.by.Claimant().Owner, what: call.Function, began: time.Now(), key: call.Key,
		session: req.Session.GetId(), number: req.Session.GetNumber(),
	}
	if req.Session == nil {
		it.number = rand.Uint64()
	}
	interrupt := func(error) {} // a range's sequencer runs a call to its end, which comes soon
	if call.Optimistic || len(call.Key) == 0 || req.GetProcedure() != nil {
		ctx, interrupt = context.WithCancelCause(ctx)
	}
	finish := func(resp *locuspb.Response) {
		s.remove(it)
		// Without a session the call has written nothing, and its retry could not be recognized.
		if ended, ok := context.Cause(ctx).(*api.EndedError); ok && resp.Error != nil && it.session == nil {
			resp = failure(req, ended)
		}
		interrupt(nil)
		done(resp)
	}
	s.add(it, interrupt)
	if s.r.refusesCalls.Load() {
		if err := s.r.refusalOf(it); err != nil {
			finish(failure(req, err))
			return
		}
	}
	s.next(ctx, req, finish)
}

func failure(req *locuspb.Request, err error) *locuspb.Response {
	return &locuspb.Response{Id: req.Id, Error: api.ToProto(err)}
}

// watch is the part of a watch that a connection carries. Conn.mu guards the fields besides item.
type watch struct {
	item
	open  map[*locuspb.Request]opened // whoever removes a request answers it, unless its stream has ended
	used  bool                        // a request was answered since the last sweep
	ended error
}

// opened is a request for changes that has no answer yet.
type opened struct {
	on   *stream
	done func(*locuspb.Response)
}

func (s *stream) changes(ctx context.Context, req *locuspb.Request, done func(*locuspb.Response)) {
	w, isNew, err := s.join(req, done)
	switch {
	case err != nil:
		done(failure(req, err))
		return
	case w == nil:
		s.next(ctx, req, done)
		return
	case isNew:
		if err := s.r.refusalOf(&w.item); err != nil {
			s.endWatch(w, err)
			return
		}
	}
	s.next(ctx, req, func(resp *locuspb.Response) {
		s.mu.Lock()
		_, open := w.open[req]
		delete(w.open, req)
		w.used = w.used || open
		s.mu.Unlock()
		if open {
			done(resp)
		}
	})
}

// join adds a request to its watch. It returns none if the connection has too many, or the watch or stream has ended.
func (s *stream) join(req *locuspb.Request, done func(*locuspb.Response)) (w *watch, isNew bool, ended error) {
	changes, key := req.GetChanges(), message.RoutingKey(req)
	place, number := changes.Watch, changes.Watch
	if place == 0 { // released clients send no id, so their watches of one keyspace count as one on each connection
		keyspace, _ := keys.KeyspaceOf(key)
		place, number = uint64(keyspace), rand.Uint64()
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	switch w = s.mu.watches[place]; {
	case w != nil && w.ended != nil:
		return nil, false, w.ended
	case s.over, w == nil && len(s.mu.watches) >= maxWatches:
		return nil, false, nil
	case w == nil:
		w, isNew = &watch{open: map[*locuspb.Request]opened{}}, true
		w.item = item{
			kind: api.ActivityWatch, owner: s.by.Claimant().Owner, number: number, began: time.Now(),
			key: bytes.Clone(cut(key)), detail: []byte(cut(changes.Where)), // copies, because the request may be large
		}
		if s.mu.watches == nil {
			s.mu.watches = make(map[uint64]*watch)
		}
		s.mu.watches[place] = w
	}
	w.open[req] = opened{s, done}
	return w, isNew, nil
}

// endWatch answers the open requests of a watch with an error. The store's answers to them are dropped.
func (c *Conn) endWatch(w *watch, err error) {
	c.mu.Lock()
	open := w.open
	w.open = nil
	w.ended = err
	w.used = true
	c.mu.Unlock()
	for req, o := range open {
		o.done(failure(req, err))
	}
}
