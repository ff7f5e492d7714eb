package server

import (
	"context"
	"slices"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/server/internal/member/heartbeat"
)

// Routes answers from this node's map, which heartbeats keep up to date but for the sizes. If the map has no range for
// the span, it also requests a newer one.
func (s *locusService) Routes(ctx context.Context, req *locuspb.RoutesRequest) (*locuspb.RoutesResponse, error) {
	if err := s.n.clock.Update(hlc.Timestamp(req.Clock)); err != nil {
		return nil, err
	}
	s.n.reporter.CheckChanges()
	span := api.SpanFromProto(req.Span)
	if req.Sizes && heartbeat.Forwarded(ctx) { // sizedRoutes of another node asks
		return &locuspb.RoutesResponse{Routes: api.RoutesToProto(s.n.ledSizes(span))}, nil
	}
	if req.Last > 0 {
		span = s.n.cmap.Tail(span, req.Last)
	}
	resp := &locuspb.RoutesResponse{Nodes: s.n.cmap.Nodes(), ClusterId: s.n.ident.ClusterID}
	if req.Paged || req.Limit > 0 {
		var rest keys.Span
		if span, rest = s.n.cmap.Page(span, int(req.Limit), req.Paged); req.Paged {
			resp.Resume = rest.Start
		}
	}
	routes := s.n.cmap.Routes(span, int(req.Limit))
	if len(routes) == 0 {
		s.n.reporter.Refresh()
	}
	if req.Sizes {
		routes = slices.DeleteFunc(s.n.sizedRoutes(ctx, span), func(r api.Route) bool {
			_, lost := s.n.cmap.Lost(r.Descriptor.Span.Start) // it is of no use to people, and can't be checked or moved
			return lost
		})
	}
	resp.Routes, resp.Clock = api.RoutesToProto(routes), uint64(s.n.clock.Hint())
	return resp, nil
}
