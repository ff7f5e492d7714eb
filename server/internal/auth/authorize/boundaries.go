package authorize

import (
	"bytes"

	"google.golang.org/protobuf/proto"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/keys"
)

// Rule U35: A user sees no boundary of a range in data that is closed to it.
// A boundary is the beginning of a key. In a list of ranges, one that the user may not read is moved down to the nearest
// edge of a grant or a keyspace. A client needs the boundaries wherever its user may send a request, so its routes end at
// those edges, and a placeholder with the bounds epoch 0 covers the keys between them. Requests are rounded in the same
// way, so that their answers do not tell which range has a key.
//
// Without it: a user without grants lists the ranges of the keyspace patients, and reads their email addresses.
//
// Tests: in internal/suites/permissions, TestU35….

// readable and routable select the grants within which a list and a client's routes show the boundaries.
func readable(g api.Grant) bool {
	return g.Permission == api.PermissionRead || g.Permission == api.PermissionAdmin
}

func routable(g api.Grant) bool {
	onlyRuns := g.Exact && len(g.Prefix) == 0 // which any node takes
	return g.Permission != api.PermissionMonitor && !onlyRuns
}

// closed is policy.User.Closed. No grant applies to a keyspace that is the cluster's own, or that the node does not know.
func (s *scope) closed(key []byte, counts func(api.Grant) bool) (keys.Span, bool) {
	id, ok := keys.KeyspaceOf(key)
	if !ok {
		return keys.Span{}, false
	}
	probe := scope{Checker: s.Checker, user: s.user}
	if k, ok := probe.keyspaceByID(id); ok {
		return s.user.Closed(k, key, counts)
	}
	return keys.KeyspaceSpan(id), true
}

// round returns the nearest keys at or below a key, and at or above it, that the user may know of.
func (s *scope) round(key []byte, counts func(api.Grant) bool) (down, up []byte) {
	if closed, ok := s.closed(key, counts); ok && !bytes.Equal(closed.Start, key) {
		return closed.Start, closed.End
	}
	return key, key
}

// shownIn selects the grants within which the response to a request has the boundaries. Only lists ask for sizes.
func shownIn(r *locuspb.RoutesRequest) func(api.Grant) bool {
	if r.Sizes {
		return readable
	}
	return routable
}

func checkRoutes(s *scope, r *locuspb.RoutesRequest) {
	if r.Span != nil {
		r.Span.Start, _ = s.round(r.Span.Start, shownIn(r))
		_, r.Span.End = s.round(r.Span.End, shownIn(r))
	}
}

func filterRoutes(s *scope, req, resp any) any {
	asked, m := req.(*locuspb.RoutesRequest), resp.(*locuspb.RoutesResponse)
	_, m.Resume = s.round(m.Resume, shownIn(asked))
	if !asked.Sizes {
		m.Routes = s.clientRoutes(m.Routes)
		return m
	}

	for _, r := range m.Routes {
		if len(r.HotGroup) > 0 && !s.allowsKey(api.PermissionRead, r.HotGroup) {
			r.HotGroup = nil
		}
		d := r.Descriptor_
		start, _ := s.round(d.Span.Start, readable)
		end, _ := s.round(d.Span.End, readable)
		if shown := (&locuspb.Span{Start: start, End: end}); !proto.Equal(shown, d.Span) {
			d.Span, d.BoundsEpoch = shown, 0 // clients also learn their routes from lists
		}
	}
	return m
}

// clientRoutes returns routes as the user's client may have them. It changes them.
func (s *scope) clientRoutes(routes []*locuspb.Route) (shown []*locuspb.Route) {
	add := func(r *locuspb.Route, span keys.Span, boundsEpoch uint64) {
		repeated := len(shown) > 0 && api.SpanFromProto(shown[len(shown)-1].Descriptor_.Span).Equal(span)
		if repeated {
			return
		}
		r = proto.CloneOf(r)
		r.Descriptor_.Span, r.Descriptor_.BoundsEpoch = api.SpanToProto(span), boundsEpoch
		shown = append(shown, r)
	}

	for _, r := range routes {
		d := r.Descriptor_
		d.ConfEpoch += s.user.Revision // the span depends on the grants, and a client replaces a route only by a newer one
		span := api.SpanFromProto(d.Span)
		before, start := s.round(span.Start, routable)
		end, after := s.round(span.End, routable)
		if !bytes.Equal(before, start) {
			add(r, keys.Span{Start: before, End: start}, 0)
		}
		if open := (keys.Span{Start: start, End: end}); !open.Empty() {
			add(r, open, d.BoundsEpoch)
		}
		if !bytes.Equal(end, after) {
			add(r, keys.Span{Start: end, End: after}, 0)
		}
	}
	return shown
}

// hideBoundaries applies clientRoutes to an error and its causes.
func (s *scope) hideBoundaries(m *locuspb.Error) {
	for ; m != nil; m = m.Cause {
		if len(m.Routes) > 0 {
			m.Routes = s.clientRoutes(m.Routes)
		}
	}
}

// needsNoClock removes the closed ends from the span of a request for a range's clock, and reports whether nothing is left.
// The user can read nothing there, so any clock will do, and the request may have come by a placeholder.
func (s *scope) needsNoClock(r *locuspb.ClockRequest) bool {
	probe := scope{Checker: s.Checker, user: s.user}
	probe.keyspace(r.Span.GetStart())
	if r.Span == nil || probe.err == errUnknownKeyspace { // a grant may apply to it
		return false
	}
	if closed, ok := s.closed(r.Span.Start, routable); ok {
		r.Span.Start = closed.End
	}
	r.Span.End, _ = s.round(r.Span.End, routable)
	return api.SpanFromProto(r.Span).Empty()
}

// filterStoreClock leaves out a report that has boundaries, unless the user may read everything. The client then asks the
// leaseholders of its own ranges. A part of a report would not do: a range without a report may have the anchor of a
// transaction that has locked the user's keys (rule T11).
func filterStoreClock(s *scope, _, resp any) any {
	m := resp.(*locuspb.StoreClockResponse)
	whole := len(m.Coverage) == 1 && len(m.Coverage[0].Spans) == 1 && api.SpanFromProto(m.Coverage[0].Spans[0]).Equal(keys.Span{})
	if len(m.Coverage) > 0 && !whole && !s.user.AllowsKeyspace(api.PermissionRead, api.AllKeyspaces) {
		m.Coverage, m.Digest = nil, nil
	}
	return m
}
