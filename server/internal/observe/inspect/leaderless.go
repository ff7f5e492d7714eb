package inspect

import (
	"context"
	"time"

	"google.golang.org/grpc"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/base/lists"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/message"
	"github.com/locuskv/locus/internal/topology"
)

// Ranges that have lost their majority have no leader that could report them to a new placement driver. So the driver's
// node gives it the descriptors that it has itself. Some may be missing or out of date, if the node has restarted or a
// range has changed a moment before. So it also asks the other nodes, each of which knows its own replicas.

const askRangesWait = 2 * time.Second

// KnownRanges returns the descriptors of a span that this node has, from maps and from its own replicas.
func (s *Service) KnownRanges(span keys.Span) []*topology.Descriptor {
	s.Reporter.CheckChanges()
	routes := s.Map.Routes(span, 0)
	return lists.Map(routes, func(r api.Route) *topology.Descriptor { return r.Descriptor })
}

// AskForRanges adds the ranges in some spans that the other nodes know to this node's map.
func (s *Service) AskForRanges(ctx context.Context, spans []keys.Span) {
	s.Peers.EachOther(func(conn grpc.ClientConnInterface) {
		for _, span := range spans {
			m, err := message.AllRoutes(&locuspb.RoutesRequest{Span: api.SpanToProto(span)}, func(req *locuspb.RoutesRequest) (*locuspb.RoutesResponse, error) {
				ctx, cancel := context.WithTimeout(ctx, askRangesWait)
				defer cancel()
				return locuspb.NewLocusClient(conn).Routes(ctx, req)
			})
			if err != nil {
				return
			}
			s.Map.Learn(api.RoutesFromProto(m.Routes))
		}
	})
}
