// Package tracing explains where a node's requests spend their time. A Tracker gives each request a timeline, which the
// node and its store advance, and makes two things of it: a line in the slow-request log, and OpenTelemetry spans.
//
// Neither contains keys, values, arguments or error messages. Requests never wait for the log or for an exporter.
package tracing

import (
	"context"
	"log/slog"
	"math/rand/v2"
	"strings"
	"sync"
	"time"

	"go.opentelemetry.io/otel/trace"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/internal/base/timeline"
	"github.com/locuskv/locus/internal/base/traceparent"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
)

// Config holds the dependencies of a Tracker.
type Config struct {
	Store ids.StoreID
	// Clock is the clock of all timelines.
	Clock func() time.Duration
	// Threshold is the duration from which a request is logged. If it is not positive, none is.
	Threshold time.Duration
	Log       *slog.Logger
	// Provider creates spans. It may be nil.
	Provider trace.TracerProvider
	// Keyspace returns the name of a keyspace, and User that of a request's caller. Both return "" if there is none.
	Keyspace func(ids.KeyspaceID) string
	User     func(context.Context) string
}

// Tracker follows the requests of one node. A nil Tracker tracks nothing.
type Tracker struct {
	c      Config
	tracer trace.Tracer // nil without a provider
	slow   slowLog
	pool   sync.Pool
	// running has the requests that are not answered yet, whose number their streams bound.
	running [16]shard
}

// shard is a list of requests.
type shard struct {
	mu    sync.Mutex
	first *Request
	_     [48]byte // fills the cache line
}

// New returns a tracker. The log needs a call of Run.
func New(c Config) *Tracker {
	t := &Tracker{c: c, slow: newSlowLog(c.Log)}
	t.pool.New = func() any { return new(Request) }
	if c.Provider != nil {
		t.tracer = c.Provider.Tracer("github.com/locuskv/locus/server")
	}
	return t
}

// Description says what a request is.
type Description struct {
	Operation string
	Function  string
	Key       []byte // a global key of the request, of which only the keyspace is reported
	Range     uint64 // 0: none, or several
	// Traceparent is the caller's trace context. It is ignored if it is malformed.
	Traceparent string
	// Arrived is a result of Tracker.Now that the requests of a frame share, or 0.
	Arrived time.Duration
}

// Request is a request from Begin to End. Its methods do nothing if it is nil.
type Request struct {
	tracker  *Tracker
	what     Description
	caller   context.Context // only for Config.User, which most requests never need
	began    time.Duration
	timeline timeline.Timeline
	span     *serverSpan // nil unless it is recorded
	shared   bool        // the timeline may be in use after End

	// shard.mu guards the fields below.
	shard      *shard
	prev, next *Request
	reported   bool // as still running
}

// Now reads the clock for Description.Arrived.
func (t *Tracker) Now() time.Duration {
	if t == nil {
		return 0
	}
	return t.c.Clock()
}

// Begin starts to track a request. It returns nil if the request can be neither logged nor traced.
func (t *Tracker) Begin(ctx context.Context, d Description) *Request {
	if t == nil || t.c.Threshold <= 0 && d.Traceparent == "" {
		return nil
	}
	r := t.pool.Get().(*Request)
	r.tracker = t
	r.what = d
	r.caller = ctx
	r.began = d.Arrived
	if r.began == 0 {
		r.began = t.c.Clock()
	}
	r.timeline.Start(t.c.Clock, r.began)
	if parent, ok := traceparent.Parse(d.Traceparent); ok {
		r.timeline.SetTraceparent(r.startSpan(parent).String())
	}
	t.running[rand.Uint32()%uint32(len(t.running))].add(r)
	return r
}

// Timeline returns the request's timeline, which is valid until End.
func (r *Request) Timeline() *timeline.Timeline {
	if r == nil {
		return nil
	}
	return &r.timeline
}

// Context returns a context with the request's timeline and trace context. That timeline stays valid after End.
func (r *Request) Context(ctx context.Context) context.Context {
	if r != nil {
		r.shared = true
	}
	return traceparent.With(timeline.With(ctx, r.Timeline()), r.Timeline().Traceparent())
}

// End ends a request with the code of its error, or 0. The request must not be used afterwards.
func (r *Request) End(code api.Code) {
	if r == nil {
		return
	}
	t := r.tracker
	_, now := r.timeline.Current()
	if !r.timeline.Cached() || r.span != nil {
		now = t.c.Clock()
	}
	r.shard.remove(r)
	if t.c.Threshold > 0 && now-r.began >= t.c.Threshold {
		t.logEnded(r, now, code)
	}
	if r.span != nil {
		r.endSpan(now, code)
	}
	if !r.shared {
		*r = Request{}
		t.pool.Put(r)
	}
}

func (s *shard) add(r *Request) {
	s.mu.Lock()
	r.shard, r.next = s, s.first
	if s.first != nil {
		s.first.prev = r
	}
	s.first = r
	s.mu.Unlock()
}

func (s *shard) remove(r *Request) {
	s.mu.Lock()
	if r.prev != nil {
		r.prev.next = r.next
	} else {
		s.first = r.next
	}
	if r.next != nil {
		r.next.prev = r.prev
	}
	r.prev, r.next = nil, nil
	s.mu.Unlock()
}

// labels are the names that identify a request in the log and in its span. Each may be empty.
type labels struct{ keyspace, function, user string }

// maxName bounds the names that are reported, because callers choose them.
const maxName = 200

func (r *Request) labels() labels {
	printable := func(name string) string { return api.Text(strings.Clone(name[:min(len(name), maxName)])) }
	l := labels{function: printable(r.what.Function), user: printable(r.tracker.c.User(r.caller))}
	if id, ok := keys.KeyspaceOf(r.what.Key); ok {
		l.keyspace = r.tracker.c.Keyspace(id)
	}
	return l
}
