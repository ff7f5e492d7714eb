package clustermap

import (
	"bytes"
	"cmp"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/message"
	"github.com/locuskv/locus/internal/topology"
)

// Piece is a part of the key space and the route to it. Its Span lies inside the descriptor's span, and is smaller
// where newer descriptors cover parts of that.
type Piece struct {
	Span  keys.Span
	Route api.Route
}

// Hole reports whether no known range covers the piece.
func (p Piece) Hole() bool { return p.Route.Descriptor == nil }

// Map is safe for concurrent use. The zero value is empty.
type Map struct {
	mu    sync.Mutex // serialises writers
	state atomic.Pointer[state]
}

// state is one immutable version of the whole map.
type state struct {
	version   uint64
	routes    map[ids.RangeID]api.Route
	pieces    []Piece // in key order; holes have none
	nodes     map[ids.StoreID]*locuspb.NodeInfo
	full      map[ids.StoreID]*locuspb.NodeInfo // see NearlyFull
	keyspaces map[ids.KeyspaceID]*locuspb.Keyspace
	// maxKeyspaceID is the highest keyspace id that the driver has ever sent with a map. Ids rise and are never
	// reused, so a keyspace with an id up to this one that the map does not list has been dropped.
	maxKeyspaceID ids.KeyspaceID
	own           ids.KeyspaceID // see Own
	lost          []keys.Span    // see Lost
	lastNamed     hlc.Timestamp  // see LastNamed
	functions     []*locuspb.FunctionInfo
	functionsTag  uint64
	byName        map[string][]*locuspb.FunctionInfo
}

var empty = &state{}

func (m *Map) load() *state {
	if s := m.state.Load(); s != nil {
		return s
	}
	return empty
}

// Apply takes over the map from the answer to a heartbeat. It returns current = false if the answer has an older map
// version: it is then from a driver that was replaced and does not know it yet. Only the routes of such an answer are
// used, because it may list keyspaces that this node has already reported as dropped.
func (m *Map) Apply(r *locuspb.HeartbeatResponse) (current bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	next := *m.load()
	if r.MapVersion < next.version {
		next.merge(api.RoutesFromProto(r.Routes))
		m.state.Store(&next)
		return false
	}
	if len(r.Nodes) > 0 {
		next.nodes = nodesByStore(r.Nodes)
		next.full = nearlyFull(next.nodes)
	}
	next.version = r.MapVersion
	if len(r.Keyspaces) > 0 { // an answer without any has no map, because "default" always exists
		next.keyspaces = keyspacesByID(r.Keyspaces)
		next.own = ownKeyspace(next.keyspaces)
		next.lost = nil
		for _, span := range r.Lost {
			next.lost = append(next.lost, api.SpanFromProto(span))
		}
		next.lastNamed = 0
		for id, k := range next.keyspaces {
			if next.maxKeyspaceID = max(next.maxKeyspaceID, id); !k.Dropped {
				next.lastNamed = max(next.lastNamed, hlc.Timestamp(k.NamedAt))
			}
		}
	}
	if r.FunctionsTag == 0 || r.FunctionsTag != next.functionsTag { // otherwise the answer leaves the list out
		next.functions, next.functionsTag, next.byName = r.Functions, r.FunctionsTag, functionsByName(r.Functions)
	}
	next.merge(api.RoutesFromProto(r.Routes))
	m.state.Store(&next)
	return true
}

// AddKeyspaces adds keyspaces from a driver's answer that has no map version. It adds only those with ids above all
// that a map has listed: one with a lower id that is missing in the map has been dropped since, so the answer is
// older than the map.
func (m *Map) AddKeyspaces(list []*locuspb.Keyspace) {
	m.mu.Lock()
	defer m.mu.Unlock()
	next := *m.load()
	next.keyspaces = maps.Clone(next.keyspaces)
	if next.keyspaces == nil {
		next.keyspaces = make(map[ids.KeyspaceID]*locuspb.Keyspace)
	}
	for id, k := range keyspacesByID(list) {
		if id > next.maxKeyspaceID {
			next.keyspaces[id] = k
		}
	}
	next.own = ownKeyspace(next.keyspaces)
	m.state.Store(&next)
}

// AddNodes adds nodes that were learned from a file or a join. Nodes whose store id is already known are left as they
// are.
func (m *Map) AddNodes(list []*locuspb.NodeInfo) {
	m.mu.Lock()
	defer m.mu.Unlock()
	next := *m.load()
	nodes := nodesByStore(list)
	maps.Copy(nodes, next.nodes)
	next.nodes = nodes
	m.state.Store(&next)
}

// UpdateNodes takes over what nodes say of themselves, or what a node that has just talked to them says. It replaces
// what is known, until the driver's next answer.
func (m *Map) UpdateNodes(list []*locuspb.NodeInfo) {
	m.mu.Lock()
	defer m.mu.Unlock()
	next := *m.load()
	next.nodes = maps.Clone(next.nodes)
	if next.nodes == nil {
		next.nodes = make(map[ids.StoreID]*locuspb.NodeInfo)
	}
	maps.Copy(next.nodes, nodesByStore(list))
	m.state.Store(&next)
}

// Learn takes over routes from a routing error, or from the replicas on this node.
func (m *Map) Learn(routes []api.Route) {
	if !m.wouldChange(routes) {
		return
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	next := *m.load()
	next.merge(routes)
	m.state.Store(&next)
}

// wouldChange reports whether any of the routes would change the map.
func (m *Map) wouldChange(routes []api.Route) bool {
	s := m.load()
	return slices.ContainsFunc(routes, func(r api.Route) bool {
		_, changed := newer(s.routes, r)
		return changed
	})
}

// Version returns the version of the map that the driver sent last.
func (m *Map) Version() uint64 { return m.load().version }

// Locate finds the piece that holds a key.
func (m *Map) Locate(key []byte) (Piece, bool) {
	pieces := m.load().pieces
	i := firstEndingAfter(pieces, key)
	if i == len(pieces) || !pieces[i].Span.Contains(key) {
		return Piece{}, false
	}
	return pieces[i], true
}

// Owner returns the newest known descriptor that holds a key, or nil.
func (m *Map) Owner(key []byte) *topology.Descriptor {
	p, _ := m.Locate(key)
	return p.Route.Descriptor
}

// Range finds a route by the range's id.
func (m *Map) Range(id ids.RangeID) (api.Route, bool) {
	r, ok := m.load().routes[id]
	return r, ok
}

// Tile cuts a span into pieces in key order, which together are exactly the span: holes are pieces too.
func (m *Map) Tile(span keys.Span) []Piece {
	pieces := m.load().pieces
	var out []Piece
	at := span.Start
	for i := firstEndingAfter(pieces, at); i < len(pieces) && pieces[i].Span.Overlaps(span); i++ {
		p := pieces[i]
		if bytes.Compare(p.Span.Start, at) > 0 {
			out = append(out, Piece{Span: keys.Span{Start: at, End: p.Span.Start}})
		}
		p.Span = p.Span.Intersect(span)
		out = append(out, p)
		if at = p.Span.End; at == nil {
			return out
		}
	}
	if rest := (keys.Span{Start: at, End: span.End}); !rest.Empty() {
		out = append(out, Piece{Span: rest})
	}
	return out
}

// Routes lists the routes of a span in key order, at most limit of them (0: all).
func (m *Map) Routes(span keys.Span, limit int) []api.Route {
	var out []api.Route
	for _, p := range m.Tile(span) {
		if p.Hole() {
			continue
		}
		if n := len(out); n > 0 && out[n-1].Descriptor.ID == p.Route.Descriptor.ID {
			continue
		}
		if limit > 0 && len(out) == limit {
			break
		}
		out = append(out, p.Route)
	}
	return out
}

// Node finds a node by its store.
func (m *Map) Node(id ids.StoreID) (*locuspb.NodeInfo, bool) {
	n, ok := m.load().nodes[id]
	return n, ok
}

// Nodes lists the nodes by store id.
func (m *Map) Nodes() []*locuspb.NodeInfo {
	s := m.load()
	out := make([]*locuspb.NodeInfo, 0, len(s.nodes))
	for _, id := range slices.Sorted(maps.Keys(s.nodes)) {
		out = append(out, s.nodes[id])
	}
	return out
}

// NearlyFull returns the nodes whose disks are nearly full, according to the driver's last answer: almost always
// none. A dead node is not listed, because it takes no writes; it reports its disk again when it is back. The map
// must not be changed.
func (m *Map) NearlyFull() map[ids.StoreID]*locuspb.NodeInfo { return m.load().full }

// Keyspaces lists the keyspaces by id, dropped ones included.
func (m *Map) Keyspaces() []*locuspb.Keyspace {
	s := m.load()
	out := make([]*locuspb.Keyspace, 0, len(s.keyspaces))
	for _, id := range slices.Sorted(maps.Keys(s.keyspaces)) {
		out = append(out, s.keyspaces[id])
	}
	return out
}

// Keyspace finds a keyspace by name that has not been dropped. If the drop of an older keyspace of that name has not
// arrived yet, the newest is returned.
func (m *Map) Keyspace(name string) (*locuspb.Keyspace, bool) {
	var newest *locuspb.Keyspace
	for _, k := range m.load().keyspaces {
		if k.Name == name && !k.Dropped && k.Id >= newest.GetId() {
			newest = k
		}
	}
	return newest, newest != nil
}

// NameOf is the name of a keyspace; empty if it is not known.
func (m *Map) NameOf(id ids.KeyspaceID) string { return m.load().keyspaces[id].GetName() }

// NamedAt returns the Keyspace.NamedAt of a keyspace; 0 if it is dropped or not known.
func (m *Map) NamedAt(id ids.KeyspaceID) hlc.Timestamp {
	if k := m.load().keyspaces[id]; k != nil && !k.Dropped {
		return hlc.Timestamp(k.NamedAt)
	}
	return 0
}

// LastNamed returns the highest NamedAt of all keyspaces.
func (m *Map) LastNamed() hlc.Timestamp { return m.load().lastNamed }

// LocksPausedUntil returns the timestamp below which the distributed locks of a keyspace must not change.
func (m *Map) LocksPausedUntil(id ids.KeyspaceID) hlc.Timestamp {
	return hlc.Timestamp(m.load().keyspaces[id].GetLocksPausedUntil())
}

// LeaseZone returns the zone in which a keyspace wants its leases; empty if it names none, or is not known.
func (m *Map) LeaseZone(id ids.KeyspaceID) string { return m.load().keyspaces[id].GetLeaseZone() }

// Own reports whether a keyspace belongs to the cluster itself, beside the system keyspace: its name begins with "~". Users
// can't access it.
func (m *Map) Own(id ids.KeyspaceID) bool { return id != 0 && id == m.load().own }

// ownKeyspace returns the keyspace that belongs to the cluster itself; 0 if there is none. There is one at most, the jobs'.
func ownKeyspace(all map[ids.KeyspaceID]*locuspb.Keyspace) ids.KeyspaceID {
	for id, k := range all {
		if strings.HasPrefix(k.GetName(), "~") {
			return id
		}
	}
	return 0
}

// Gone reports whether a keyspace is known to have been dropped.
func (m *Map) Gone(id ids.KeyspaceID) bool {
	s := m.load()
	k, ok := s.keyspaces[id]
	return ok && k.Dropped || !ok && id <= s.maxKeyspaceID
}

// Lost returns the span of the range with a key, if that range will never answer again: its keyspace has been dropped, and a
// majority of its stores have been decommissioned.
func (m *Map) Lost(key []byte) (keys.Span, bool) {
	for _, span := range m.load().lost {
		if span.Contains(key) {
			return span, true
		}
	}
	return keys.Span{}, false
}

// Living reports whether a keyspace is known and not dropped.
func (m *Map) Living(id ids.KeyspaceID) bool {
	k, ok := m.load().keyspaces[id]
	return ok && !k.Dropped
}

// Layout returns how keys of a keyspace are encoded; false if the keyspace is unknown or dropped.
func (m *Map) Layout(id ids.KeyspaceID) (keys.Layout, bool) {
	_, l, ok := m.Named(id)
	return l, ok
}

// Named is Layout together with the keyspace's name.
func (m *Map) Named(id ids.KeyspaceID) (string, keys.Layout, bool) {
	k, ok := m.load().keyspaces[id]
	if !ok || k.Dropped {
		return "", keys.Layout{}, false
	}
	return k.Name, message.Layout(k), true
}

// Functions lists the registered functions as of the last heartbeat.
func (m *Map) Functions() []*locuspb.FunctionInfo { return m.load().functions }

// FunctionsTag identifies the result of Functions to the placement driver.
func (m *Map) FunctionsTag() uint64 { return m.load().functionsTag }

// FunctionVersions are the registered versions of one function as of the last heartbeat.
func (m *Map) FunctionVersions(name string) []*locuspb.FunctionInfo { return m.load().byName[name] }

// merge takes over the routes that are newer than the known ones, rebuilds the pieces, and forgets ended ranges.
func (s *state) merge(routes []api.Route) {
	changed := false
	for _, r := range routes {
		if n, ok := newer(s.routes, r); ok {
			if !changed {
				s.routes = maps.Clone(s.routes)
				if s.routes == nil {
					s.routes = make(map[ids.RangeID]api.Route)
				}
			}
			s.routes[n.Descriptor.ID] = n
			changed = true
		}
	}
	if !changed {
		return
	}
	s.pieces = buildPieces(s.routes)
	known := len(s.routes)
	maps.DeleteFunc(s.routes, func(_ ids.RangeID, r api.Route) bool { return s.hasEnded(r.Descriptor) })
	if len(s.routes) < known {
		s.pieces = buildPieces(s.routes)
	}
}

// hasEnded reports whether the pieces prove that a range has been merged into another.
func (s *state) hasEnded(d *topology.Descriptor) bool {
	i := firstEndingAfter(s.pieces, d.Span.Start)
	return i < len(s.pieces) && s.pieces[i].Route.Descriptor.Supersedes(d)
}

// newer combines the known route of a range with another one. The descriptor is taken by its epoch and the
// leaseholder by its term, independently of each other.
func newer(known map[ids.RangeID]api.Route, heard api.Route) (api.Route, bool) {
	if heard.Descriptor == nil {
		return api.Route{}, false
	}
	k, ok := known[heard.Descriptor.ID]
	if !ok {
		return heard, true
	}
	out, changed := k, false
	if heard.Descriptor.Epoch.Newer(k.Descriptor.Epoch) {
		out.Descriptor, changed = heard.Descriptor, true
	}
	if heard.Leaseholder != 0 && (heard.Term > k.Term || heard.Term == k.Term && k.Leaseholder != heard.Leaseholder) {
		out.Leaseholder, out.Term, changed = heard.Leaseholder, heard.Term, true
	}
	if heard.Bytes != 0 && heard.Bytes != k.Bytes {
		out.Bytes, out.Records, changed = heard.Bytes, heard.Records, true
	}
	return out, changed
}

// buildPieces turns the descriptors into disjoint pieces in key order.
func buildPieces(routes map[ids.RangeID]api.Route) []Piece {
	all := make([]Piece, 0, len(routes))
	for _, r := range routes {
		if !r.Descriptor.Span.Empty() {
			all = append(all, Piece{Span: r.Descriptor.Span, Route: r})
		}
	}
	slices.SortFunc(all, func(a, b Piece) int {
		return cmp.Or(bytes.Compare(a.Span.Start, b.Span.Start), cmp.Compare(a.Route.Descriptor.ID, b.Route.Descriptor.ID))
	})
	out := make([]Piece, 0, len(all))
	for i := 0; i < len(all); {
		// The pieces all[i:j] overlap, directly or through one another. Almost always there is only one.
		j, end := i+1, all[i].Span.End
		for j < len(all) && (end == nil || bytes.Compare(all[j].Span.Start, end) < 0) {
			if end != nil && (all[j].Span.End == nil || bytes.Compare(all[j].Span.End, end) > 0) {
				end = all[j].Span.End
			}
			j++
		}
		if j == i+1 {
			out = append(out, all[i])
		} else {
			out = append(out, resolveOverlaps(all[i:j])...)
		}
		i = j
	}
	return out
}

// resolveOverlaps assigns each part of overlapping pieces to the descriptor with the highest bounds epoch.
func resolveOverlaps(cluster []Piece) []Piece {
	var bounds [][]byte
	unbounded := false
	for _, p := range cluster {
		bounds = append(bounds, p.Span.Start)
		if p.Span.End == nil {
			unbounded = true
		} else {
			bounds = append(bounds, p.Span.End)
		}
	}
	slices.SortFunc(bounds, bytes.Compare)
	bounds = slices.CompactFunc(bounds, bytes.Equal)
	if unbounded {
		bounds = append(bounds, nil)
	}
	var out []Piece
	for i := 0; i+1 < len(bounds); i++ {
		part := keys.Span{Start: bounds[i], End: bounds[i+1]}
		best := -1
		for c, p := range cluster {
			if p.Span.ContainsSpan(part) && (best < 0 || p.Route.Descriptor.Epoch.Bounds > cluster[best].Route.Descriptor.Epoch.Bounds) {
				best = c
			}
		}
		if best < 0 {
			continue
		}
		if n := len(out); n > 0 && out[n-1].Route.Descriptor.ID == cluster[best].Route.Descriptor.ID && bytes.Equal(out[n-1].Span.End, part.Start) {
			out[n-1].Span.End = part.End
			continue
		}
		out = append(out, Piece{Span: part, Route: cluster[best].Route})
	}
	return out
}

// firstEndingAfter is the index of the first piece whose end is above key.
func firstEndingAfter(pieces []Piece, key []byte) int {
	i, _ := slices.BinarySearchFunc(pieces, key, func(p Piece, k []byte) int {
		if p.Span.End == nil || bytes.Compare(p.Span.End, k) > 0 {
			return 1
		}
		return -1
	})
	return i
}

func nearlyFull(nodes map[ids.StoreID]*locuspb.NodeInfo) map[ids.StoreID]*locuspb.NodeInfo {
	var out map[ids.StoreID]*locuspb.NodeInfo
	for id, n := range nodes {
		if n.NearlyFull && n.State != stateDead {
			if out == nil {
				out = make(map[ids.StoreID]*locuspb.NodeInfo)
			}
			out[id] = n
		}
	}
	return out
}

// stateDead is the driver's name for the state of a node whose replicas it replaces.
const stateDead = "dead"

func nodesByStore(list []*locuspb.NodeInfo) map[ids.StoreID]*locuspb.NodeInfo {
	out := make(map[ids.StoreID]*locuspb.NodeInfo, len(list))
	for _, n := range list {
		if n.GetStoreId() != 0 {
			out[ids.StoreID(n.StoreId)] = n
		}
	}
	return out
}

// functionsByName groups a list that is ordered by name.
func functionsByName(list []*locuspb.FunctionInfo) map[string][]*locuspb.FunctionInfo {
	var out map[string][]*locuspb.FunctionInfo
	for i := 0; i < len(list); {
		j := i + 1
		for j < len(list) && list[j].Name == list[i].Name {
			j++
		}
		if out == nil {
			out = make(map[string][]*locuspb.FunctionInfo)
		}
		out[list[i].Name] = list[i:j:j]
		i = j
	}
	return out
}

func keyspacesByID(list []*locuspb.Keyspace) map[ids.KeyspaceID]*locuspb.Keyspace {
	out := make(map[ids.KeyspaceID]*locuspb.Keyspace, len(list))
	for _, k := range list {
		out[ids.KeyspaceID(k.GetId())] = k
	}
	return out
}
