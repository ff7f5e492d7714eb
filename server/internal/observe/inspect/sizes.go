package inspect

import (
	"context"
	"sync"
	"time"

	"google.golang.org/grpc"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/raftstore"
	"github.com/locuskv/locus/server/internal/member/heartbeat"
	"github.com/locuskv/locus/server/rpc"
)

// The driver sends no route because of a new size: with 1,000 busy ranges, every heartbeat would bring all routes to every
// node. So the sizes in a node's map are old, and who shows sizes to users asks the leaseholders, which measure them.

// sizesWait is how long a list of ranges waits for the sizes of a node that does not answer.
const sizesWait = time.Second

// ledSizes returns the routes of the ranges in a span that this node leads, with their sizes and their load.
func (s *Service) ledSizes(span keys.Span) []api.Route {
	var led []raftstore.RangeInfo
	for _, r := range s.Map.Routes(span, 0) {
		if info, _ := s.Store.Range(r.Descriptor.ID); info.Leaseholder {
			led = append(led, info)
		}
	}
	routes := heartbeat.RoutesOf(led)
	for i := range routes {
		id, _ := keys.KeyspaceOf(routes[i].Descriptor.Span.Start)
		layout, _ := s.Map.Layout(id) // without one each key is a group
		s.Loads.Describe(&routes[i], layout)
	}
	return routes
}

// SizedRoutes lists the known ranges of a span with the sizes that their leaseholders tell. If one does not answer in
// time, its ranges have the sizes from this node's map.
func (s *Service) SizedRoutes(ctx context.Context, span keys.Span) []api.Route {
	s.Reporter.CheckChanges()
	var told []api.Route
	for rest := span; ; {
		var first keys.Span
		first, rest = s.Map.Page(rest, 0, true)
		told = append(told, s.askForSizes(ctx, first)...)
		if rest.Start == nil {
			break
		}
	}
	s.Map.Learn(told) // a leaseholder may tell of a split that this node had not heard of
	routes := s.Map.Routes(span, 0)
	takeSizes(routes, told)
	return routes
}

// askForSizes returns what the leaseholders in a span tell of their ranges.
func (s *Service) askForSizes(ctx context.Context, span keys.Span) []api.Route {
	ctx, cancel := context.WithTimeout(ctx, sizesWait)
	defer cancel()
	var wg sync.WaitGroup
	var mu sync.Mutex
	var all []api.Route
	asked := make(map[ids.StoreID]bool)
	for _, r := range s.Map.Routes(span, 0) {
		if asked[r.Leaseholder] {
			continue
		}
		asked[r.Leaseholder] = true
		wg.Go(func() {
			led := s.sizesOn(ctx, r.Leaseholder, span)
			mu.Lock()
			defer mu.Unlock()
			all = append(all, led...)
		})
	}
	wg.Wait()
	return all
}

// takeSizes gives the routes the sizes and the load that leaseholders told, if both have the same bounds: after a split,
// the size of one side is not that of the undivided range. Without an answer the size is the one in the map, and the load
// is not known.
func takeSizes(routes, told []api.Route) {
	by := make(map[ids.RangeID]api.Route, len(told))
	for _, r := range told {
		by[r.Descriptor.ID] = r
	}
	for i := range routes {
		r := &routes[i]
		r.Requests = 0
		r.Work = 0
		r.HotGroup = ""
		if led, ok := by[r.Descriptor.ID]; ok && led.Descriptor.Epoch.Bounds == r.Descriptor.Epoch.Bounds {
			r.Bytes = led.Bytes
			r.Records = led.Records
			r.Requests = led.Requests
			r.Work = led.Work
			r.HotGroup = led.HotGroup
		}
	}
}

// sizesOn returns the ranges in a span that a store leads; nil if it does not answer.
func (s *Service) sizesOn(ctx context.Context, store ids.StoreID, span keys.Span) []api.Route {
	if store == s.Ident.StoreID {
		return s.ledSizes(span)
	}
	address, err := s.Peers.Address(store)
	if err != nil {
		return nil
	}
	led, err := heartbeat.AskOne(ctx, s.Finder, rpc.Control, address, nil, func(ctx context.Context, conn grpc.ClientConnInterface) ([]api.Route, error) {
		m, err := locuspb.NewLocusClient(conn).Routes(ctx, &locuspb.RoutesRequest{Span: api.SpanToProto(span), Sizes: true})
		return api.RoutesFromProto(m.GetRoutes()), err
	})
	if err != nil {
		s.Log.Debug("a leaseholder did not report the sizes of its ranges", "store", store, "error", err)
	}
	return led
}
