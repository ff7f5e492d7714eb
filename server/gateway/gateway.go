package gateway

import (
	"cmp"
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/base/timeline"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/server/clustermap"
)

// Cluster is what the gateway needs of the node.
type Cluster interface {
	// Tile cuts a span into pieces of known ranges and holes.
	Tile(span keys.Span) []clustermap.Piece
	// SizedRoutes lists the known ranges of a span with their present sizes. In the pieces of Tile the sizes are old.
	SizedRoutes(ctx context.Context, span keys.Span) []api.Route
	// Learn takes over the routes that an error carries.
	Learn(routes []api.Route)
	// Refresh requests a newer map, and does not wait for it.
	Refresh()
	// Do sends requests to one store and waits for all answers, in the order of the requests.
	Do(ctx context.Context, store ids.StoreID, reqs []*locuspb.Request) ([]*locuspb.Response, error)
	// RunRange executes the function on one range of a store.
	RunRange(ctx context.Context, store ids.StoreID, req *locuspb.RunRangeRequest) (*locuspb.RunRangeResponse, error)
}

// Reducer is the part of a function that runs on the gateway: it merges accumulators and makes the result.
type Reducer interface {
	Version() uint32
	// Hash returns the hash of the version's module; empty for a native function.
	Hash() string
	// Merge combines several accumulators, which are in key order, into one.
	Merge(ctx context.Context, accs [][]byte) (merged []byte, fuel uint64, err error)
	Result(ctx context.Context, accs [][]byte) (result []byte, fuel uint64, err error)
}

// Resolve finds a version of the request's function; 0 is the active one.
type Resolve func(ctx context.Context, version uint32) (Reducer, error)

// Options of a Gateway. Zero values select the defaults named.
type Options struct {
	Cluster Cluster
	Clock   *hlc.Clock
	// Keys encrypt continuation tokens. If nil, runs send no continuations and can't be resumed.
	Keys Keyring
	// Parallel is how many segments of one run are in flight at most, unless its ranges are small (see widening).
	// Default 16.
	Parallel int
	// PerStore is the same for one store. Default 4: a store has few cores for functions, and serves other runs too.
	PerStore int
	// PageBytes is how many bytes of outputs a stream asks for at a time. The answer may exceed it by the outputs of
	// one batch, which udf.MaxOutputBytes bounds. Default 256 KiB.
	PageBytes int
	// WorkBytes is how many bytes of records a range is asked to read for one answer; after about 250 ms it stops at
	// the next opportunity. A split, a move, a change of leader or a crash loses at most that much work. Default 32
	// MiB, which takes some milliseconds from memory, so that the cost of the requests does not matter.
	WorkBytes int
	// PendingBytes is how many bytes of accumulators may wait for an earlier one to merge with before later segments
	// are held back. Default 64 MiB.
	PendingBytes int
	// PrefetchBytes bounds the pages that all streams together fetch before they need them. Default 64 MiB.
	PrefetchBytes int64
	// RetryTimeout is how long a segment may be unreachable before the run fails. Default 20 s: several elections.
	RetryTimeout time.Duration
	// ProgressEvery is the least time between two reports. Default 100 ms.
	ProgressEvery time.Duration
	// TokenBytes bounds a continuation token. Default 8 MiB: twice the largest accumulator of a WebAssembly function.
	TokenBytes int
	// TokenLife is how long a continuation can be used. Default 1 h, as long as a timestamp can be held.
	TokenLife time.Duration
}

func (o Options) withDefaults() Options {
	o.Parallel = cmp.Or(o.Parallel, 16)
	o.PerStore = cmp.Or(o.PerStore, 4)
	o.PageBytes = cmp.Or(o.PageBytes, 256<<10)
	o.WorkBytes = cmp.Or(o.WorkBytes, 32<<20)
	o.PendingBytes = cmp.Or(o.PendingBytes, 64<<20)
	o.PrefetchBytes = cmp.Or(o.PrefetchBytes, 64<<20)
	o.TokenBytes = cmp.Or(o.TokenBytes, 8<<20)
	o.RetryTimeout = cmp.Or(o.RetryTimeout, 20*time.Second)
	o.ProgressEvery = cmp.Or(o.ProgressEvery, 100*time.Millisecond)
	o.TokenLife = cmp.Or(o.TokenLife, time.Hour)
	return o
}

// Gateway runs range functions. It is safe for concurrent use.
type Gateway struct {
	o Options

	runs, continued, parts, failed atomic.Uint64
	prefetched                     atomic.Int64 // what the runs have of Options.PrefetchBytes
}

// Stats count what the gateway did.
type Stats struct {
	Runs      uint64 // runs that were begun, new or resumed
	Continued uint64 // runs that were resumed from a continuation
	Parts     uint64 // parts of ranges that were done
	Failed    uint64 // requests for a part that failed: they were sent again, or ended the run
}

// Stats returns the counts since the gateway was made.
func (g *Gateway) Stats() Stats {
	return Stats{g.runs.Load(), g.continued.Load(), g.parts.Load(), g.failed.Load()}
}

// New makes a gateway.
func New(o Options) *Gateway { return &Gateway{o: o.withDefaults()} }

// Run executes a range function and passes its progress and then its result to emit. If the request says stream, it
// executes a map function and passes its outputs to emit page by page. A request with a continuation resumes that
// run: timestamp, version and the parts that are done stay the same. An error of the run is returned, not emitted; an
// error of emit ends the run. While emit blocks, the run sends no further requests.
func (g *Gateway) Run(ctx context.Context, req *locuspb.RunRequest, resolve Resolve, emit func(*locuspb.RunResponse) error) error {
	return g.RunSelected(ctx, req, nil, resolve, emit)
}

// RunSelected is Run for a function that reads only what a selector selects, unless that is nil. Pages and continuations cover
// the rest of the span too, so a run can be resumed with another selection.
func (g *Gateway) RunSelected(ctx context.Context, req *locuspb.RunRequest, selector Selector, resolve Resolve, emit func(*locuspb.RunResponse) error) error {
	span := api.SpanFromProto(req.Span)
	if err := checkSpan(span); err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(ctx)
	if req.TimeoutMs > 0 {
		ctx, cancel = context.WithTimeout(ctx, time.Duration(req.TimeoutMs)*time.Millisecond)
	}
	defer cancel()
	from, err := g.resume(ctx, req)
	if err != nil {
		return err
	}
	ts, version := hlc.Timestamp(req.Timestamp), req.Version
	if from != nil {
		ts, version = from.ts, from.state.Version
	}
	reducer, err := resolve(ctx, version)
	if err != nil {
		return err
	}
	if err := from.checkFunction(reducer); err != nil {
		return err
	}
	timeline.From(ctx).Enter(timeline.Ranges)
	switch {
	case ts != 0:
	case selector == nil && g.newest(req, span):
		err = g.o.Clock.Update(hlc.Timestamp(req.Token))
	default:
		ts, err = g.Fresh(ctx, span, hlc.Timestamp(req.Token))
	}
	if err != nil {
		return err
	}
	g.runs.Add(1)
	r := newRun(g, req, ts, reducer, from.segments(), emit)
	if from != nil {
		g.continued.Add(1)
		r.fuel, r.warnings = from.state.Fuel, from.state.Warnings
	}
	if selector != nil {
		if r.selection = selector(ctx, ts); r.selection != nil && r.selection.Err != nil {
			return r.selection.Err
		}
	}
	if err := r.announce(ctx, from); err != nil {
		return err
	}
	return r.loop(ctx)
}

// newest reports whether the run may read the newest data instead of data at a fresh timestamp. It may if the request
// allows it and one known range has the whole span: that range has all writes acknowledged before, and no other range
// has to agree on a timestamp. The timestamp comes with the answer. This saves two round trips and a write to the
// log.
func (g *Gateway) newest(req *locuspb.RunRequest, span keys.Span) bool {
	if !req.Newest || req.Stream || req.Explain {
		return false
	}
	pieces := g.o.Cluster.Tile(span)
	return len(pieces) == 1 && !pieces[0].Hole()
}

// announce emits what the caller is told before any work is done: the plan, if the request asks for it, and for a
// resumed stream the parts of the span that are left.
func (r *run) announce(ctx context.Context, from *continuation) error {
	m := r.message()
	if r.req.Explain {
		plan, err := r.plan(ctx)
		if err != nil {
			return err
		}
		m.Plan, r.accounts.on = plan, true
	}
	if r.req.Stream && from != nil {
		for _, s := range r.segments {
			if s.status == open {
				m.Rest = append(m.Rest, api.SpanToProto(s.span))
			}
		}
	}
	if m.Plan == nil && len(m.Rest) == 0 {
		return nil
	}
	return r.emit(m)
}

// checkSpan refuses a span that is empty or reaches beyond one keyspace, because the function's keys are decoded by
// the keyspace's layout.
func checkSpan(span keys.Span) error {
	if span.Empty() {
		return &api.InvalidArgumentError{Reason: "the span is empty"}
	}
	id, ok := keys.KeyspaceOf(span.Start)
	if !ok || !keys.KeyspaceSpan(id).ContainsSpan(span) {
		return &api.InvalidArgumentError{Reason: fmt.Sprintf("the span %s is not inside one keyspace", span)}
	}
	return nil
}
