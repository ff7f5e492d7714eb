package kvclient

import (
	"bytes"
	"context"
	"errors"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/message"
	"github.com/locuskv/locus/internal/record/packed"
	"github.com/locuskv/locus/placement"
	"github.com/locuskv/locus/raftstore"
	"github.com/locuskv/locus/server/clustermap"
	"github.com/locuskv/locus/server/internal/peers/leaseholder"
)

// Store is the part of *raftstore.Store that finds the local replica of a key.
type Store interface {
	Lookup(key []byte) (raftstore.RangeInfo, bool)
}

// Client sends this node's own requests to ranges, mainly to those of the system keyspace, by way of their
// leaseholders.
type Client struct {
	peers   *Peers
	batcher *txnBatcher
	cmap    *clustermap.Map
	store   Store
	session *Session
	refresh func()
}

// New returns a client whose streams end with life. It calls refresh when the cluster map may be out of date.
func New(life context.Context, p *Peers, store Store, refresh func()) *Client {
	batcher := &txnBatcher{peers: p, life: life, streams: make(map[streamID]*stream)}
	return &Client{peers: p, batcher: batcher, cmap: p.Map, store: store, session: NewSession(p.Clock), refresh: refresh}
}

// Do sends a request to the leaseholder of the range that holds key. It repeats the request after routing errors and
// others that a retry may fix, until ctx ends. It sets the range and its epoch in the request.
func (s *Client) Do(ctx context.Context, key []byte, req *locuspb.Request) (*locuspb.Response, error) {
	return s.do(ctx, key, req, nil)
}

// Carry is Do for a caller that must not wait. It calls done once, with the response or an error, and retries for
// WriteTimeout. A request about a lock needs no goroutine unless its first attempt fails.
func (s *Client) Carry(req *locuspb.Request, done func(*locuspb.Response)) {
	key := message.RoutingKey(req)
	await := func(first *locuspb.Response) {
		ctx, cancel := context.WithTimeout(s.batcher.life, WriteTimeout)
		defer cancel()
		resp, err := s.do(ctx, key, req, first)
		if err != nil {
			resp = ErrorResponse(err)
		}
		done(resp)
	}
	p, ok := s.cmap.Locate(key)
	if !ok || p.Route.Leaseholder == 0 || !aboutLock(req) {
		go await(nil)
		return
	}
	s.batcher.send(p.Route.Leaseholder, addressed(req, p.Route), func(resp *locuspb.Response) {
		if resp.Error == nil {
			done(resp)
			return
		}
		go await(resp)
	})
}

// aboutLock reports whether a request is part of the protocol of transactions.
func aboutLock(req *locuspb.Request) bool {
	return req.GetLock() != nil || req.GetAdvance() != nil || req.GetUnlock() != nil || req.GetSettle().GetDeadline() != 0
}

// addressed returns a copy of a request about a lock, for the range of a route.
func addressed(req *locuspb.Request, to api.Route) *locuspb.Request {
	d := to.Descriptor
	return &locuspb.Request{RangeId: uint64(d.ID), BoundsEpoch: d.Epoch.Bounds, Traceparent: req.Traceparent, Op: req.Op}
}

// do implements Do. If resp is not nil, the first attempt has been made, and that is its response.
func (s *Client) do(ctx context.Context, key []byte, req *locuspb.Request, resp *locuspb.Response) (*locuspb.Response, error) {
	search := leaseholder.Search{Refresh: s.refresh}
	err := search.Run(ctx, func() (err error) {
		if resp == nil || search.Attempt > 0 {
			resp, err = s.attempt(ctx, key, &search, req)
		}
		if err == nil && resp.Error != nil {
			err = api.FromProto(resp.Error)
			s.cmap.Learn(clustermap.ErrorRoutes(err))
		}
		return err
	})
	switch {
	case err == nil:
		return resp, nil
	case !message.Retryable(err):
		return nil, err
	case req.GetGet() != nil || req.GetScan() != nil || req.GetChanges() != nil: // it had no effect, so a client may ask another node
		return nil, &api.UnavailableError{Reason: "timeout reading cluster metadata: " + strings.TrimPrefix(err.Error(), "locus: ")}
	}
	// Commands carry a session, but it is unknown here whether this one took effect.
	return nil, &api.AmbiguousError{Cause: errors.Join(ctx.Err(), err)}
}

// attempt sends the request once.
func (s *Client) attempt(ctx context.Context, key []byte, search *leaseholder.Search, req *locuspb.Request) (*locuspb.Response, error) {
	p, ok := s.cmap.Locate(key) // usually right, and quicker than a search of the replicas
	route := p.Route
	if !aboutLock(req) || search.Attempt > 0 || !ok {
		if info, here := s.store.Lookup(key); here && info.Leader != 0 { // the local replica knows more than the map
			route, ok = api.Route{Descriptor: info.Descriptor, Leaseholder: info.Leader, Term: info.Term}, true
		}
	}
	if !ok {
		return nil, &api.UnavailableError{Reason: "no range is known for the key of an internal request"}
	}
	// The range would delete its own part, and then say that no keys are left (rule L37).
	if w, d := req.GetWrite(), route.Descriptor; w.GetDeleteSpan() && !d.Span.ContainsSpan(api.SpanFromProto(w.Span)) {
		return nil, &api.InvalidArgumentError{Reason: "the span to delete reaches beyond range " + d.ID.String()}
	}
	to := search.Target(route)
	if aboutLock(req) {
		return s.batcher.do(ctx, to, addressed(req, route))
	}
	req.RangeId, req.BoundsEpoch = uint64(route.Descriptor.ID), route.Descriptor.Epoch.Bounds
	sent := proto.CloneOf(req)
	if changes := sent.GetChanges(); changes != nil { // its response says which part of the span it covers
		changes.Span = api.SpanToProto(api.SpanFromProto(changes.Span).Intersect(route.Descriptor.Span))
	}
	responses, err := s.peers.Do(ctx, to, []*locuspb.Request{sent})
	if err != nil {
		return nil, err
	}
	return responses[0], nil
}

// Scan reads all records of a span of the system keyspace, linearizably.
func (s *Client) Scan(ctx context.Context, span keys.Span) ([]placement.Record, error) {
	return s.scanAll(ctx, span, false)
}

// ScanKeys is Scan without the values.
func (s *Client) ScanKeys(ctx context.Context, span keys.Span) ([]placement.Record, error) {
	return s.scanAll(ctx, span, true)
}

func (s *Client) scanAll(ctx context.Context, span keys.Span, keysOnly bool) ([]placement.Record, error) {
	var out []placement.Record
	for !span.Empty() {
		req := &locuspb.Request{Op: &locuspb.Request_Scan{Scan: &locuspb.ScanRequest{Span: api.SpanToProto(span), KeysOnly: keysOnly}}}
		resp, err := s.Do(ctx, span.Start, req)
		if err != nil {
			return nil, err
		}
		for _, batch := range resp.GetScan().GetBatches() { // they hold global keys
			r := packed.NewReader(batch)
			for r.Next() {
				out = append(out, placement.Record{Key: bytes.Clone(r.Key()), Value: bytes.Clone(r.Value())})
			}
			if err := r.Err(); err != nil {
				return nil, err
			}
		}
		resume := resp.GetScan().GetResume()
		if len(resume) == 0 {
			return out, nil
		}
		span.Start = resume
	}
	return out, nil
}

// Write executes a write on one range, under this node's session.
func (s *Client) Write(ctx context.Context, key []byte, w *locuspb.WriteRequest) (more bool, err error) {
	p := s.session.Begin()
	defer s.session.End(p)
	resp, err := s.Do(ctx, key, &locuspb.Request{Session: p, Bulk: w.DeleteSpan, Op: &locuspb.Request_Write{Write: w}})
	return resp.GetWrite().GetMore(), err
}

// Task executes a request about the tasks of one range, under this node's session.
func (s *Client) Task(ctx context.Context, t *locuspb.TaskRequest) (*locuspb.TaskResponse, error) {
	p := s.session.Begin()
	defer s.session.End(p)
	resp, err := s.Do(ctx, t.Key, &locuspb.Request{Session: p, Op: &locuspb.Request_Task{Task: t}})
	return resp.GetTask(), err
}

// WriteTimeout bounds a write of the placement driver.
const WriteTimeout = 10 * time.Second

// LayoutFunc returns the layout of a key's keyspace, and asks the placement driver if the keyspace is unknown here.
type LayoutFunc func(ctx context.Context, key []byte) (keys.Layout, error)

// DefaultTimeout bounds requests without a timeout.
const DefaultTimeout = 30 * time.Second

// SystemKeyspace holds the cluster's own records; clients may not write it.
const SystemKeyspace ids.KeyspaceID = 0

var SystemLayout = keys.Layout{ID: SystemKeyspace}

func TimeoutOf(ms int64) time.Duration {
	if ms <= 0 {
		return DefaultTimeout
	}
	return time.Duration(ms) * time.Millisecond
}

// ErrorResponse returns a response that holds only an error.
func ErrorResponse(err error) *locuspb.Response { return &locuspb.Response{Error: api.ToProto(err)} }

// TryTimeout bounds one attempt to reach a node that may run the driver.
const TryTimeout = 2 * time.Second
