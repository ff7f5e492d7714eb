package gateway

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/base/traceparent"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/message"
	"github.com/locuskv/locus/server/clustermap"
	"github.com/locuskv/locus/server/internal/peers/leaseholder"
)

// Fresh returns a timestamp that is not below any write that was acknowledged before the call: the highest of the
// token and the clocks of the leaseholders of all ranges of the span, each read behind a check that the node is still
// the leaseholder (rule C2). The clock of a single node would not do, because it may be behind.
func (g *Gateway) Fresh(ctx context.Context, span keys.Span, token hlc.Timestamp) (hlc.Timestamp, error) {
	if err := g.o.Clock.Update(token); err != nil {
		return 0, err
	}
	highest := max(token, g.o.Clock.Now())
	open := []keys.Span{span} // the parts for which no clock has been returned
	search := leaseholder.Search{Deadline: time.Now().Add(g.o.RetryTimeout), Refresh: g.o.Cluster.Refresh}
	err := search.Run(ctx, func() (cause error) {
		answers := g.clocks(ctx, &search, open)
		open = nil
		for _, a := range answers {
			highest = max(highest, a.clock)
			if a.err != nil {
				open, cause = append(open, a.Span), cmp.Or(cause, a.err)
				if !message.Retryable(a.err) {
					return a.err
				}
			}
		}
		return cause
	})
	if err != nil {
		return 0, searchError(ctx, open[0], err)
	}
	// This node's clock advances too, so that its later timestamps are above this one.
	return highest, g.o.Clock.Update(highest)
}

// pieceClock is the clock of a piece's leaseholder, or the reason why it is unknown.
type pieceClock struct {
	clustermap.Piece
	clock hlc.Timestamp
	err   error
}

// clocks asks the leaseholders of all pieces of the spans in one round, with one message for each store.
func (g *Gateway) clocks(ctx context.Context, search *leaseholder.Search, spans []keys.Span) (all []*pieceClock) {
	byStore := make(map[ids.StoreID][]*pieceClock)
	for _, span := range spans {
		for _, p := range g.o.Cluster.Tile(span) {
			one := &pieceClock{Piece: p, err: errNoRange}
			all = append(all, one)
			if !p.Hole() {
				to := search.Target(p.Route)
				byStore[to] = append(byStore[to], one)
			}
		}
	}
	var group errgroup.Group
	group.SetLimit(g.o.Parallel)
	for store, pieces := range byStore {
		group.Go(func() error { g.clocksOf(ctx, store, pieces); return nil })
	}
	_ = group.Wait()
	return all
}

// errNoRange is the cause of a span that no known descriptor covers.
var errNoRange error = &api.UnavailableError{Reason: "no range is known there"}

// clocksOf asks one store, and sets the clock or the error of each piece.
func (g *Gateway) clocksOf(ctx context.Context, store ids.StoreID, pieces []*pieceClock) {
	reqs := make([]*locuspb.Request, len(pieces))
	for i, p := range pieces {
		reqs[i] = &locuspb.Request{
			Id: uint64(i + 1), RangeId: uint64(p.Route.Descriptor.ID), BoundsEpoch: p.Route.Descriptor.Epoch.Bounds,
			Traceparent: traceparent.From(ctx),
			Op:          &locuspb.Request_ClockAt{ClockAt: &locuspb.ClockRequest{Span: api.SpanToProto(p.Span), WillRead: true}},
		}
	}
	responses, err := g.o.Cluster.Do(ctx, store, reqs)
	for i, p := range pieces {
		p.err = err
		if err != nil {
			continue
		}
		p.clock, p.err = hlc.Timestamp(responses[i].GetClockAt().GetClock()), api.FromProto(responses[i].Error)
		if p.err != nil {
			g.o.Cluster.Learn(clustermap.ErrorRoutes(p.err))
		}
	}
}

// searchError returns the error for a search that has ended with cause.
func searchError(ctx context.Context, span keys.Span, cause error) error {
	if !message.Retryable(cause) {
		return cause
	}
	if ctx.Err() != nil {
		cause = fmt.Errorf("%w (last: %w)", ctx.Err(), cause)
	}
	return &api.SpanUnavailableError{Span: span, Cause: cause}
}
