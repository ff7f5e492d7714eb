// Package inspect describes the cluster without the placement driver: its routes, the sizes of its ranges, its hot keys
// and locks and, while there is no driver, its health. The answers come from the node's map, its store and the other
// nodes.
package inspect

import (
	"context"
	"log/slog"
	"slices"
	"sync/atomic"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/raftstore"
	"github.com/locuskv/locus/server/clustermap"
	"github.com/locuskv/locus/server/internal/member/heartbeat"
	"github.com/locuskv/locus/server/internal/peers/kvclient"
	"github.com/locuskv/locus/server/internal/ranges/load"
)

// Service describes the cluster as one node sees it.
type Service struct {
	Ident    raftstore.Ident
	Self     func() *locuspb.NodeInfo // returns a new description of this node
	Store    *raftstore.Store
	Clock    *hlc.Clock
	Map      *clustermap.Map
	Loads    *load.Tracker
	Peers    *kvclient.Peers // must have a Hint
	Finder   *heartbeat.Finder
	Reporter *heartbeat.Reporter
	Log      *slog.Logger

	oldTransactions atomic.Pointer[locuspb.OldTransactions]
}

// Routes answers from this node's map. Heartbeats keep that map up to date, except for the sizes of ranges. If the map
// has no range for the span, Routes also requests a newer map.
func (s *Service) Routes(ctx context.Context, req *locuspb.RoutesRequest) (*locuspb.RoutesResponse, error) {
	if err := s.Clock.Update(hlc.Timestamp(req.Clock)); err != nil {
		return nil, err
	}
	s.Reporter.CheckChanges()

	span := api.SpanFromProto(req.Span)
	if req.Sizes && heartbeat.Forwarded(ctx) { // the request comes from SizedRoutes on another node
		return &locuspb.RoutesResponse{Routes: api.RoutesToProto(s.ledSizes(span))}, nil
	}

	// Narrow the span to the ranges that the response will list.
	if req.Last > 0 {
		span = s.Map.Tail(span, req.Last)
	}
	resp := &locuspb.RoutesResponse{Nodes: s.Map.Nodes(), ClusterId: s.Ident.ClusterID}
	if req.Paged || req.Limit > 0 {
		var rest keys.Span
		span, rest = s.Map.Page(span, int(req.Limit), req.Paged)
		if req.Paged {
			resp.Resume = rest.Start
		}
	}

	routes := s.Map.Routes(span, int(req.Limit))
	if len(routes) == 0 {
		s.Reporter.Refresh()
	}
	if req.Sizes {
		routes = slices.DeleteFunc(s.SizedRoutes(ctx, span), func(r api.Route) bool {
			// A lost range is of no use to people, and can't be checked or moved.
			_, lost := s.Map.Lost(r.Descriptor.Span.Start)
			return lost
		})
	}

	resp.Routes = api.RoutesToProto(routes)
	resp.Clock = uint64(s.Clock.Hint())
	return resp, nil
}
