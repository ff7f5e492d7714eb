package placement

import (
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/base/lists"
	"github.com/locuskv/locus/internal/keys"
)

func (c *cluster) route(r *rangeState) *locuspb.Route {
	return &locuspb.Route{
		Descriptor_:      r.wire,
		LeaseholderStore: uint64(c.leaseholder(r)),
		Term:             uint64(r.term),
		ApproxBytes:      r.bytes,
		ApproxRecords:    r.records,
	}
}

func (c *cluster) routes(span keys.Span) []*locuspb.Route {
	tiles := c.tile().in(span)
	return lists.Map(tiles, c.route)
}

// routesSince lists the routes that have changed since a version of the map. Sending the whole map to every node whenever
// one of 1,000 ranges wakes would be most of the work of an idle cluster. The whole map ends with the ranges without a
// leader, so that all nodes list the same ranges.
func (c *cluster) routesSince(version uint64) []*locuspb.Route {
	if version < c.allRoutesChanged {
		out := c.routes(keys.Span{})
		for r := range c.tiles.walk(keys.Span{}) {
			if r.source == remembered {
				out = append(out, c.route(r))
			}
		}
		return out
	}
	var out []*locuspb.Route
	for _, r := range c.tile().in(keys.Span{}) {
		if r.changed > version {
			out = append(out, c.route(r))
		}
	}
	return out
}
