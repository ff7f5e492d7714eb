package placement

import (
	"bytes"
	"slices"
	"sort"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/keys"
)

// tiling is the key space as ranges that do not overlap, in key order. A part that no leader has reported yet is a
// hole.
type tiling struct {
	list  []*rangeState
	holes int
	stale bool
}

// tile brings the tiling up to date.
func (c *cluster) tile() *tiling {
	t := &c.tiles
	if !t.stale && t.list != nil {
		return t
	}
	*t = tiling{list: withoutOverlaps(slices.Clone(c.order))}
	t.holes = len(t.holesIn(keys.Span{}))
	return t
}

// at is the position of the tile that holds key; false for a hole.
func (t *tiling) at(key []byte) (int, bool) {
	i := sort.Search(len(t.list), func(i int) bool { return bytes.Compare(t.list[i].desc.Span.Start, key) > 0 }) - 1
	return i, i >= 0 && t.list[i].desc.Span.Contains(key)
}

// in lists the ranges that overlap a span.
func (t *tiling) in(span keys.Span) []*rangeState {
	lo := sort.Search(len(t.list), func(i int) bool {
		end := t.list[i].desc.Span.End
		return end == nil || bytes.Compare(end, span.Start) > 0
	})
	rest := t.list[lo:]
	return rest[:sort.Search(len(rest), func(i int) bool { return !rest[i].desc.Span.Overlaps(span) })]
}

// holesIn lists the parts of a span that no range covers.
func (t *tiling) holesIn(span keys.Span) []keys.Span {
	var out []keys.Span
	next := span.Start // everything below is covered
	for _, r := range t.in(span) {
		if bytes.Compare(r.desc.Span.Start, next) > 0 {
			out = append(out, keys.Span{Start: next, End: r.desc.Span.Start})
		}
		if r.desc.Span.End == nil {
			return out
		}
		next = r.desc.Span.End
	}
	if rest := (keys.Span{Start: next, End: span.End}); !rest.Empty() {
		out = append(out, rest)
	}
	return out
}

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
	out := make([]*locuspb.Route, len(tiles))
	for i, r := range tiles {
		out[i] = c.route(r)
	}
	return out
}

// routesSince lists the routes that have changed since a version of the map. Sending the whole map to every node whenever
// one of 1,000 ranges wakes would be most of the work of an idle cluster. The whole map ends with the ranges without a
// leader, so that all nodes list the same ranges.
func (c *cluster) routesSince(version uint64) []*locuspb.Route {
	if version < c.allRoutesChanged {
		out := c.routes(keys.Span{})
		leaderless, _ := c.leaderless()
		for _, r := range leaderless {
			out = append(out, c.route(r))
		}
		return out
	}
	var out []*locuspb.Route
	for _, r := range c.tile().list {
		if r.changed > version {
			out = append(out, c.route(r))
		}
	}
	return out
}
