package gateway

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/base/timeline"
	"github.com/locuskv/locus/internal/base/traceparent"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/warning"
	"github.com/locuskv/locus/server/clustermap"
	"github.com/locuskv/locus/server/internal/peers/leaseholder"
)

// While ranges turn out to be small, a run has widening times as many requests in flight as Options.Parallel and
// PerStore say, because round trips would otherwise take longer than the work. The extra requests ask for little, in
// case their ranges are large: 1/smallWork of WorkBytes, and 1/smallPage of PageBytes. A range is small if it needs no
// more than that.
const (
	widening  = 16
	smallWork = 64
	smallPage = 16
)

// outcome is what a segment's goroutine reports.
type outcome struct {
	segment *segment
	answer  *locuspb.RunRangeResponse
	err     error
	skipped bool // no range was asked, and the answer is empty
}

// run is one execution. Only the goroutine of loop uses it.
type run struct {
	g         *Gateway
	req       *locuspb.RunRequest
	span      keys.Span
	ts        hlc.Timestamp // 0: it comes with the first answer, and until then there is one segment (Gateway.newest)
	selection *Selection    // nil: all of the span is read
	reducer   Reducer
	emit      func(*locuspb.RunResponse) error

	segments []*segment // in key order; together exactly the span
	undone   int        // segments that are not done
	pages    []*segment // buffered pages, in the order in which they arrived (stream.go)
	outcomes chan outcome
	running  map[ids.StoreID]int
	inFlight int
	pending  int  // bytes of accumulators in segments
	largest  int  // bytes of the largest accumulator in an answer so far
	widened  bool // the latest answer was all of a small range

	largestPage int64 // bytes; 0 before the first page
	prefetched  int64 // the run's part of Gateway.prefetched

	total    uint64 // ranges
	usage    usage  // of all segments that are done
	fuel     uint64 // of merges
	warnings []string
	reported time.Time
	dirty    bool       // the progress has changed since it was reported
	token    tokenPace  // (checkpoint.go)
	accounts accounting // (plan.go)
}

// newRun makes a run in which some parts of the span are done already; they are in key order and disjoint.
func newRun(g *Gateway, req *locuspb.RunRequest, ts hlc.Timestamp, reducer Reducer, finished []*segment, emit func(*locuspb.RunResponse) error) *run {
	r := &run{
		g: g, req: req, span: api.SpanFromProto(req.Span), ts: ts, reducer: reducer, emit: emit,
		outcomes: make(chan outcome, widening*g.o.Parallel), running: make(map[ids.StoreID]int), dirty: true,
	}
	left := r.span
	tile := func(end []byte) {
		if gap := (keys.Span{Start: left.Start, End: end}); !gap.Empty() {
			for _, p := range g.o.Cluster.Tile(gap) {
				r.segments = append(r.segments, &segment{span: p.Span})
			}
		}
	}
	for _, s := range finished {
		tile(s.span.Start)
		r.segments = append(r.segments, s)
		r.count(s)
		left.Start = s.span.End
	}
	if left.Start != nil { // nil: the last part reaches the end of the key space
		tile(left.End)
	}
	r.undone = len(r.segments) - len(finished)
	r.total = uint64(r.undone) + r.usage.ranges
	return r
}

// count adds a segment that is done to the progress.
func (r *run) count(s *segment) {
	r.usage.add(s.usage)
	r.pending += len(s.acc)
	r.dirty = true
}

// loop dispatches segments and handles their outcomes until all are done, or one has failed for good.
func (r *run) loop(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	defer r.setPrefetched(0)
	defer r.drain()
	defer cancel()
	ticker := time.NewTicker(r.g.o.ProgressEvery)
	defer ticker.Stop()
	for r.undone > 0 {
		wake, err := r.dispatch(ctx)
		if err != nil {
			return err
		}
		if s := r.next(); s != nil {
			if err := r.emitPage(ctx, s); err != nil {
				return err
			}
			continue
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case o := <-r.outcomes:
			err = r.handle(ctx, o)
		case <-wake:
		case <-ticker.C:
			err = r.report(ctx)
		}
		if err != nil {
			return err
		}
	}
	return r.finish(ctx)
}

// drain waits for the goroutines of the segments in flight, whose contexts are cancelled.
func (r *run) drain() {
	for ; r.inFlight > 0; r.inFlight-- {
		<-r.outcomes
	}
}

// dispatch starts the segments that may run now. The returned channel, if not nil, fires when the next paused segment
// is to be tried again.
func (r *run) dispatch(ctx context.Context) (wake <-chan time.Time, err error) {
	now := time.Now()
	var soonest time.Time
	frontier := r.frontier()
	defer func() { r.setPrefetched(r.prefetchBytes(r.inFlight + len(r.pages))) }()
	for i := 0; i < len(r.segments); i++ {
		s := r.segments[i]
		if s.status != open || s.running || s.pages > r.ahead(s, frontier) {
			continue
		}
		if s.resume.After(now) {
			if soonest.IsZero() || s.resume.Before(soonest) {
				soonest = s.resume
			}
			continue
		}
		// The frontier is never held back, because all others wait for it.
		if s != frontier && r.saturated() {
			break
		}
		needed := s == frontier && s.pages == 0
		if !needed && !r.mayPrefetch() {
			break
		}
		if err := r.start(ctx, i); err != nil {
			return nil, err
		}
	}
	if soonest.IsZero() {
		return nil, nil
	}
	return time.After(time.Until(soonest)), nil
}

// frontier returns the segment that has the first part, in key order, that is not done. The segment is open, or its
// page is about to be emitted.
func (r *run) frontier() *segment {
	for _, s := range r.segments {
		switch {
		case s.status == open:
			return s
		case s.status == buffered:
			return s.of
		}
	}
	return nil
}

// saturated reports whether no further segment may start: as many requests are in flight, or pages buffered, as
// the width of the run allows, or the accumulators would exceed PendingBytes if each one in flight becomes as large as
// the largest so far.
func (r *run) saturated() bool {
	most := r.g.o.Parallel
	if r.widened {
		most *= widening
	}
	return r.inFlight+len(r.pages) >= most || r.pending+r.inFlight*r.largest > r.g.o.PendingBytes
}

// small reports whether an answer would have fit an extra request.
func (r *run) small(answer *locuspb.RunRangeResponse) bool {
	size := outputBytes(answer.Outputs)
	return answer.Bytes <= uint64(r.g.o.WorkBytes/smallWork) && size <= r.g.o.PageBytes/smallPage
}

// start sends segment i to a store. If the map has other bounds than those that the segment was made from, the
// segment is cut first.
func (r *run) start(ctx context.Context, i int) error {
	s := r.segments[i]
	pieces := r.g.o.Cluster.Tile(s.span)
	if r.ts == 0 && (len(pieces) > 1 || len(r.segments) > 1) {
		var err error
		if r.ts, err = r.g.Fresh(ctx, r.span, hlc.Timestamp(r.req.Token)); err != nil {
			return err
		}
	}
	if len(pieces) > 1 {
		r.cut(i, pieces)
		r.undone += len(pieces) - 1
	}
	p := pieces[0]
	if p.Hole() {
		return r.postpone(ctx, s, errNoRange)
	}
	store := s.search.Target(p.Route)
	if s.refusals.Any() {
		left := s.refusals.Left(p.Route.Descriptor)
		if len(left) == 0 {
			return s.refusals.Err()
		}
		store = left[s.search.Attempt/2%len(left)]
	}
	extra := r.running[store] >= r.g.o.PerStore || r.widened && r.inFlight+len(r.pages) >= r.g.o.Parallel && s != r.frontier()
	if extra && (!r.widened || s.begun || r.running[store] >= widening*r.g.o.PerStore) {
		return nil
	}
	s.running = true
	s.store = store
	s.rangeID = p.Route.Descriptor.ID
	s.began = time.Now()
	r.running[store]++
	r.inFlight++
	if r.selection.skips(s.span) {
		go func() { r.outcomes <- outcome{segment: s, answer: &locuspb.RunRangeResponse{}, skipped: true} }()
		return nil
	}
	r.accounts.asked(s.rangeID)
	req := r.request(ctx, p, s.span)
	if r.req.Stream {
		req.PageBytes = uint64(r.g.o.PageBytes)
	}
	if extra { // rounded up, because 0 has another meaning
		req.WorkBytes, req.PageBytes = (req.WorkBytes+smallWork-1)/smallWork, (req.PageBytes+smallPage-1)/smallPage
	}
	go func() {
		answer, err := r.g.runRange(ctx, store, req)
		r.outcomes <- outcome{segment: s, answer: answer, err: err}
	}()
	return nil
}

// request makes the request for a part of a range.
func (r *run) request(ctx context.Context, p clustermap.Piece, span keys.Span) *locuspb.RunRangeRequest {
	req := &locuspb.RunRangeRequest{
		Function: r.req.Function, Version: r.reducer.Version(), Argument: r.req.Argument, Codec: r.req.Codec,
		RangeId: uint64(p.Route.Descriptor.ID), BoundsEpoch: p.Route.Descriptor.Epoch.Bounds,
		Span: api.SpanToProto(span), Timestamp: uint64(r.ts), Clock: uint64(r.g.o.Clock.Hint()),
		WorkBytes: uint64(r.g.o.WorkBytes), Traceparent: traceparent.From(ctx), Table: r.req.Table,
	}
	if deadline, ok := ctx.Deadline(); ok {
		req.TimeoutMs = max(1, time.Until(deadline).Milliseconds())
	}
	r.selection.narrow(req)
	return req
}

// runRange turns the error in an answer into an error of the call.
func (g *Gateway) runRange(ctx context.Context, store ids.StoreID, req *locuspb.RunRangeRequest) (*locuspb.RunRangeResponse, error) {
	answer, err := g.o.Cluster.RunRange(ctx, store, req)
	if err == nil && answer.Error != nil {
		err = api.FromProto(answer.Error)
	}
	return answer, err
}

// handle processes one outcome.
func (r *run) handle(ctx context.Context, o outcome) error {
	s := o.segment
	r.inFlight--
	r.running[s.store]--
	if r.running[s.store] == 0 {
		delete(r.running, s.store)
	}
	s.running = false
	r.accounts.note(s, o)
	if old, ok := errors.AsType[*api.TimestampUnavailableError](o.err); ok {
		r.g.failed.Add(1)
		return s.tooOld(old)
	}
	if o.err != nil {
		r.g.failed.Add(1)
		r.g.o.Cluster.Learn(clustermap.ErrorRoutes(o.err))
		return r.postpone(ctx, s, o.err)
	}
	r.g.parts.Add(1)
	r.warnings = warning.Merge(r.warnings, o.answer.Warnings...)
	switch at := hlc.Timestamp(o.answer.Timestamp); {
	case r.ts != 0:
	case at != 0:
		r.ts = at
	default: // a node of an earlier release, which does not return the timestamp that it read at
		var err error
		r.ts, err = r.g.Fresh(ctx, r.span, hlc.Timestamp(r.req.Token))
		return err
	}
	part, err := r.split(s, o.answer)
	if err != nil {
		return err
	}
	if part != s {
		r.undone++
		s.begun = true
	}
	r.widened = !s.begun && r.small(o.answer)
	if r.req.Stream {
		r.buffer(part)
		return nil
	}
	part.status = done
	r.undone--
	r.largest = max(r.largest, len(part.acc))
	r.count(part)
	return r.merge(ctx, mergeBatch)
}

// tooOld handles the refusal of a replica whose data does not reach back to the timestamp: start asks another replica
// next, unless the whole cluster has dropped that history.
func (s *segment) tooOld(e *api.TimestampUnavailableError) error {
	s.refusals.Add(s.store, e)
	if e.Elsewhere {
		return nil
	}
	return s.refusals.Err()
}

// postpone schedules the next attempt at a segment, or gives up. If the error carries routes, the first retry follows
// at once.
func (r *run) postpone(ctx context.Context, s *segment, cause error) error {
	if ctx.Err() != nil {
		return ctx.Err()
	}
	if s.search.Attempt == 0 {
		s.search = leaseholder.Search{Deadline: time.Now().Add(r.g.o.RetryTimeout), Refresh: r.g.o.Cluster.Refresh, Eager: true}
	}
	pause, ok := s.search.Next(cause)
	if !ok {
		return searchError(ctx, s.span, cause)
	}
	s.resume = time.Now().Add(pause)
	return nil
}

// report emits the progress if it has changed, and if the last report is long enough ago.
func (r *run) report(ctx context.Context) error {
	if !r.dirty || time.Since(r.reported) < r.g.o.ProgressEvery/2 {
		return nil
	}
	m := r.message()
	if r.ts != 0 && r.tokenDue() {
		var err error
		if m.Continuation, err = r.checkpoint(ctx); err != nil {
			return err
		}
	}
	r.dirty, r.reported = false, time.Now()
	return r.emit(m)
}

// message returns a response with the fields that all responses have.
func (r *run) message() *locuspb.RunResponse {
	return &locuspb.RunResponse{
		Clock: uint64(r.g.o.Clock.Hint()), Timestamp: uint64(r.ts), Version: r.reducer.Version(), Warnings: r.warnings,
		Progress: &locuspb.Progress{
			RangesDone: r.usage.ranges, RangesTotal: r.total,
			Records: r.usage.records, Bytes: r.usage.bytes, Fuel: r.usage.fuel + r.fuel,
		},
	}
}

func (r *run) finish(ctx context.Context) error {
	if err := r.complete(); err != nil {
		return err
	}
	var result []byte
	if !r.req.Stream {
		timeline.From(ctx).Enter(timeline.Function)
		out, fuel, err := r.reducer.Result(ctx, r.accumulators(r.segments))
		if err != nil {
			return err
		}
		r.fuel += fuel
		result = out
	}
	m := r.message()
	m.Result = result
	m.Done = true
	m.Account = slices.Clone(r.accounts.list)
	return r.emit(m)
}
