package clientcore

import (
	"bytes"
	"slices"
	"sort"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/topology"
)

// route is the cached information about one range.
type route struct {
	desc *topology.Descriptor
	// leaseholder led the range in term, by the latest hint; 0: not known.
	leaseholder ids.StoreID
	term        ids.Term
	// rotation selects the next replica to try while no leaseholder is known.
	rotation int
	// sessions are those under which commands were sent to the range. If the range splits, the new range has a copy
	// of them that the client does not know of. The copy expires by itself.
	sessions []sessionUse
}

// sessionUse counts the commands that a range got under a session since the session's results were last released there.
type sessionUse struct {
	session  *session
	commands int
}

// addSession records that commands were sent to the range under a session.
func (r *route) addSession(s *session, commands int) {
	i := slices.IndexFunc(r.sessions, func(u sessionUse) bool { return u.session == s })
	if i < 0 {
		i = len(r.sessions)
		r.sessions = append(r.sessions, sessionUse{session: s})
	}
	r.sessions[i].commands += commands
}

// routeCache holds routes that do not overlap, sorted by start key. It may have gaps.
//
// Every route is a hint: a store checks the range and the bounds epoch of each request, so a wrong route costs a
// round trip and nothing else.
type routeCache struct {
	routes []*route
}

// FirstRange returns the span of the range in which a read of a span begins, or false if no route is cached. The caller
// must not modify it.
func (c *Core) FirstRange(span keys.Span, reverse bool) (keys.Span, bool) {
	if r := c.lookup(&op{key: span.Start, span: span, reverse: reverse}); r != nil {
		return r.desc.Span, true
	}
	return keys.Span{}, false
}

// find is the route of the range that holds key.
func (c *routeCache) find(key []byte) *route {
	i := c.after(key)
	if i == 0 {
		return nil
	}
	if r := c.routes[i-1]; r.desc.Span.Contains(key) {
		return r
	}
	return nil
}

// findBefore is the route of the range that holds the last keys below end (nil: of all keys).
func (c *routeCache) findBefore(end []byte) *route {
	i := len(c.routes)
	if end != nil {
		i = sort.Search(len(c.routes), func(i int) bool { return bytes.Compare(c.routes[i].desc.Span.Start, end) >= 0 })
	}
	if i == 0 {
		return nil
	}
	r := c.routes[i-1]
	if covers := r.desc.Span.End == nil || end != nil && bytes.Compare(end, r.desc.Span.End) <= 0; covers {
		return r
	}
	return nil
}

// after is the index of the first route that starts above key.
func (c *routeCache) after(key []byte) int {
	return sort.Search(len(c.routes), func(i int) bool { return bytes.Compare(c.routes[i].desc.Span.Start, key) > 0 })
}

// tile cuts span at the range boundaries; false if the cache has a gap there.
func (c *routeCache) tile(span keys.Span) ([]keys.Span, bool) {
	var out []keys.Span
	for rest := span; !rest.Empty(); {
		r := c.find(rest.Start)
		if r == nil {
			return nil, false
		}
		out = append(out, rest.Intersect(r.desc.Span))
		if r.desc.Span.End == nil {
			break
		}
		rest.Start = r.desc.Span.End
	}
	return out, true
}

// overlapping is the interval of indices of the routes that share a key with span.
func (c *routeCache) overlapping(span keys.Span) (from, to int) {
	from = c.after(span.Start)
	if from > 0 && c.routes[from-1].desc.Span.Overlaps(span) {
		from--
	}
	to = from
	for to < len(c.routes) && c.routes[to].desc.Span.Overlaps(span) {
		to++
	}
	return from, to
}

// merge adds a route unless a newer one is cached, and returns true if the cache has better information than before.
// Of two routes of one range the newer epoch wins and, at equal epochs, the leaseholder of the higher term. Of
// different ranges that overlap the higher bounds epoch wins, because splits and merges raise it; at equal epochs the
// one that arrived later wins.
func (c *routeCache) merge(n api.Route) bool {
	d := n.Descriptor
	if d == nil || d.Span.Empty() || len(d.Voters()) == 0 {
		return false // no request could use such a route
	}
	from, to := c.overlapping(d.Span)
	fresh := &route{desc: d, leaseholder: n.Leaseholder, term: n.Term}
	for _, old := range c.routes[from:to] {
		for _, u := range old.sessions {
			fresh.addSession(u.session, u.commands)
		}
		if old.desc.ID != d.ID {
			if old.desc.Epoch.Bounds > d.Epoch.Bounds {
				return false
			}
			continue
		}
		if old.desc.Epoch == d.Epoch {
			return old.learn(n.Leaseholder, n.Term)
		}
		if !d.Epoch.Newer(old.desc.Epoch) {
			return old.learn(n.Leaseholder, n.Term)
		}
		// A range keeps its leader through changes of its descriptor.
		if old.term > fresh.term || old.term == fresh.term && fresh.leaseholder == 0 {
			fresh.leaseholder, fresh.term = old.leaseholder, old.term
		}
		fresh.rotation = old.rotation
	}
	c.routes = slices.Replace(c.routes, from, to, fresh)
	return true
}

// learn merges a hint about the leaseholder; true if the leaseholder changed.
func (r *route) learn(leaseholder ids.StoreID, term ids.Term) bool {
	newer := term > r.term && leaseholder != 0 || term == r.term && r.leaseholder == 0 && leaseholder != 0
	if !newer {
		return false
	}
	changed := r.leaseholder != leaseholder
	r.leaseholder, r.term = leaseholder, term
	return changed
}

// clearLeaseholder forgets the leaseholder if it is the given store, which did not answer or does not lead the range.
func (r *route) clearLeaseholder(store ids.StoreID) {
	if r.leaseholder == store {
		r.leaseholder = 0
	}
}

// evict removes a route from the cache.
func (c *routeCache) evict(r *route) {
	if i := slices.Index(c.routes, r); i >= 0 {
		c.routes = slices.Delete(c.routes, i, i+1)
	}
}

// evictKeyspaces removes the routes of the keyspaces that a span touches, up to its end.
func (c *routeCache) evictKeyspaces(span keys.Span) {
	if id, ok := keys.KeyspaceOf(span.Start); ok {
		span.Start = keys.KeyspacePrefix(id)
	}
	from, to := c.overlapping(span)
	c.routes = slices.Delete(c.routes, from, to)
}
