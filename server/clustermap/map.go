package clustermap

import (
	"bytes"
	"cmp"
	"fmt"
	"iter"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/base/lists"
	"github.com/locuskv/locus/internal/base/ordered"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/locality"
	"github.com/locuskv/locus/internal/protocol/message"
	"github.com/locuskv/locus/internal/structures/appfmt"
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
	// incoming has the keyspaces while more pages of them follow; nil: none do.
	incoming *catalog
}

// state is one immutable version of the whole map. Versions share the parts of their trees that have not changed.
type state struct {
	version      uint64
	answers      uint64 // see Answers
	position     *locuspb.MapPosition
	ranges       ranges
	keyspaces    catalog
	nodes        map[ids.StoreID]*locuspb.NodeInfo
	full         map[ids.StoreID]*locuspb.NodeInfo // see NearlyFull
	lost         []keys.Span                       // see Lost
	functions    []*locuspb.FunctionInfo
	functionsTag uint64
	byName       map[string][]*locuspb.FunctionInfo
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
	defer m.state.Store(&next)
	next.ranges.merge(api.RoutesFromProto(r.Routes))
	if r.MapVersion < next.version {
		return false
	}
	next.version, next.position = r.MapVersion, r.Page.GetPosition()
	if len(r.Nodes) > 0 {
		next.nodes = nodesByStore(r.Nodes)
		next.full = nearlyFull(next.nodes)
	}
	if len(r.Nodes)+len(r.Keyspaces) > 0 {
		next.lost = nil
		for _, span := range r.Lost {
			next.lost = append(next.lost, api.SpanFromProto(span))
		}
	}
	p := r.Page
	if len(r.Keyspaces) > 0 { // from a driver that knows no pages; "default" always exists
		p = &locuspb.MapPage{Keyspaces: r.Keyspaces, FirstKeyspaces: true}
	}
	if p != nil {
		m.incoming = new(cmp.Or(m.incoming, &next.keyspaces).with(p))
		if !p.MoreKeyspaces { // rule L33
			next.keyspaces, m.incoming = *m.incoming, nil
		}
	}
	if !p.GetMoreKeyspaces() {
		next.answers++
	}
	if r.FunctionsTag == 0 || r.FunctionsTag != next.functionsTag { // otherwise the answer leaves the list out
		next.functions = r.Functions
		next.functionsTag = r.FunctionsTag
		next.byName = functionsByName(r.Functions)
	}
	return true
}

// Position returns the position for the next heartbeat, which must not be changed.
func (m *Map) Position() *locuspb.MapPosition {
	return cmp.Or(m.load().position, &locuspb.MapPosition{})
}

// LastKeyspaceID returns the highest keyspace id that a map has listed. AddKeyspaces needs only the keyspaces above it.
func (m *Map) LastKeyspaceID() ids.KeyspaceID { return m.load().keyspaces.maxID }

// AddKeyspaces adds keyspaces from a driver's answer that has no map version. It adds only those with ids above all
// that a map has listed: one with a lower id that is missing in the map has been dropped since, so the answer is
// older than the map.
func (m *Map) AddKeyspaces(list []*locuspb.Keyspace) {
	m.mu.Lock()
	defer m.mu.Unlock()
	next := *m.load()
	next.keyspaces = next.keyspaces.copy()
	for _, k := range list {
		if ids.KeyspaceID(k.GetId()) > next.keyspaces.maxID {
			next.keyspaces.put(k)
		}
	}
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
	next.ranges.merge(routes)
	m.state.Store(&next)
}

// wouldChange reports whether any of the routes would change the map.
func (m *Map) wouldChange(routes []api.Route) bool {
	s := m.load()
	return slices.ContainsFunc(routes, func(r api.Route) bool {
		_, changed := s.ranges.newer(r)
		return changed
	})
}

// Version returns the version of the map that the driver sent last.
func (m *Map) Version() uint64 { return m.load().version }

// Answers counts the answers of the placement driver that have left the keyspaces up to date.
func (m *Map) Answers() uint64 { return m.load().answers }

// Locate finds the piece that holds a key.
func (m *Map) Locate(key []byte) (Piece, bool) { return m.load().ranges.locate(key) }

// Owner returns the newest known descriptor that holds a key, or nil.
func (m *Map) Owner(key []byte) *topology.Descriptor {
	p, _ := m.Locate(key)
	return p.Route.Descriptor
}

// Range finds a route by the range's id.
func (m *Map) Range(id ids.RangeID) (api.Route, bool) { return m.load().ranges.route(id) }

// Tile cuts a span into pieces in key order, which together are exactly the span: holes are pieces too.
func (m *Map) Tile(span keys.Span) []Piece { return slices.Collect(m.Pieces(span)) }

// Pieces is Tile for a caller that may not need all pieces.
func (m *Map) Pieces(span keys.Span) iter.Seq[Piece] { return m.load().ranges.pieces(span) }

// Page divides a span after limit ranges (0: any number) or, with bySize, after as many as fit in a page. The start of
// the rest is nil if nothing remains.
func (m *Map) Page(span keys.Span, limit int, bySize bool) (first, rest keys.Span) {
	const routeSize, replicaSize = 96, 16 // without keys
	budget, ranges := message.PageBudget{Unlimited: !bySize}, 0
	for p := range m.Pieces(span) {
		if p.Hole() {
			continue
		}
		if budget.Full() || limit > 0 && ranges == limit {
			return keys.Span{Start: span.Start, End: p.Span.Start}, keys.Span{Start: p.Span.Start, End: span.End}
		}
		d := p.Route.Descriptor
		budget.Spend(routeSize + len(d.Span.Start) + len(d.Span.End) + replicaSize*len(d.Replicas))
		ranges++
	}
	return span, keys.Span{}
}

// Tail returns the end of a span that has its last n known pieces, or all of it if it has fewer.
func (m *Map) Tail(span keys.Span, n uint64) keys.Span {
	parts := ordered.AsMap(&m.load().ranges.parts)
	visit := func(_ string, p part) bool {
		if !p.span.Overlaps(span) {
			return bytes.Equal(p.span.Start, span.End)
		}
		n--
		if n == 0 {
			span.Start = p.span.Intersect(span).Start
		}
		return n > 0
	}
	if span.End == nil {
		parts.Reverse(visit)
	} else {
		parts.Descend(string(span.End), visit)
	}
	return span
}

// Routes lists the routes of a span in key order, at most limit of them (0: all).
func (m *Map) Routes(span keys.Span, limit int) []api.Route {
	var out []api.Route
	for p := range m.Pieces(span) {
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
	return lists.Map(slices.Sorted(maps.Keys(s.nodes)), func(id ids.StoreID) *locuspb.NodeInfo { return s.nodes[id] })
}

// NearlyFull returns the nodes whose disks are nearly full, according to the driver's last answer: almost always
// none. A dead node is not listed, because it takes no writes; it reports its disk again when it is back. The map
// must not be changed.
func (m *Map) NearlyFull() map[ids.StoreID]*locuspb.NodeInfo { return m.load().full }

// Keyspaces lists the keyspaces by id, dropped ones included.
func (m *Map) Keyspaces() []*locuspb.Keyspace {
	return ordered.AsMap(&m.load().keyspaces.byID).Values()
}

// Keyspace finds a keyspace by name that has not been dropped. If the drop of an older keyspace of that name has not
// arrived yet, the newest is returned.
func (m *Map) Keyspace(name string) (*locuspb.Keyspace, bool) {
	var newest *locuspb.Keyspace
	for _, k := range m.load().keyspaces.named(name) {
		if k.Id >= newest.GetId() {
			newest = k
		}
	}
	return newest, newest != nil
}

// NameOf is the name of a keyspace; empty if it is not known.
func (m *Map) NameOf(id ids.KeyspaceID) string { return m.load().keyspaces.get(id).GetName() }

// Restoring reports whether a restore has made a keyspace and has not given it its name. Users may also create keyspaces
// with keys.RestoredPrefix, which do not count.
func (m *Map) Restoring(id ids.KeyspaceID) bool {
	k := m.load().keyspaces.get(id)
	return strings.HasPrefix(k.GetName(), keys.RestoringPrefix) || strings.HasPrefix(k.GetRenamedFrom(), keys.RestoringPrefix)
}

// NamedAt returns the Keyspace.NamedAt of a keyspace; 0 if it is dropped or not known.
func (m *Map) NamedAt(id ids.KeyspaceID) hlc.Timestamp {
	if k := m.load().keyspaces.get(id); k != nil && !k.Dropped {
		return hlc.Timestamp(k.NamedAt)
	}
	return 0
}

// LastNamed returns the highest NamedAt of all keyspaces.
func (m *Map) LastNamed() hlc.Timestamp {
	at, _, _ := ordered.AsMap(&m.load().keyspaces.namedAt).Max()
	return hlc.Timestamp(at)
}

// LocksPausedUntil returns the timestamp below which the distributed locks of a keyspace must not change.
func (m *Map) LocksPausedUntil(id ids.KeyspaceID) hlc.Timestamp {
	return hlc.Timestamp(m.load().keyspaces.get(id).GetLocksPausedUntil())
}

// LeaseZone returns the zone in which a keyspace wants its leases; empty if it names none, or is not known.
func (m *Map) LeaseZone(id ids.KeyspaceID) string { return m.LeasePlace(id).Zone }

// LeasePlace returns the region and the zone in which a keyspace wants its leases.
func (m *Map) LeasePlace(id ids.KeyspaceID) locality.Place {
	return locality.RulesOf(m.load().keyspaces.get(id)).Lease
}

// Unplaced reports whether a keyspace must take no writes yet, because its replicas are not where its rules want them.
func (m *Map) Unplaced(id ids.KeyspaceID) bool {
	k := m.load().keyspaces.get(id)
	return locality.BeingPlaced(k) || k.GetStrict() && k.Creating
}

// HasQuota reports whether a keyspace has a quota, and is not dropped.
func (m *Map) HasQuota(id ids.KeyspaceID) bool {
	k := m.load().keyspaces.get(id)
	return k.GetQuotaBytes() > 0 && !k.GetDropped()
}

// OverQuota returns the error for a write that adds data to a keyspace; nil unless the keyspace is over its quota.
func (m *Map) OverQuota(id ids.KeyspaceID) *api.DiskFullError {
	if k := m.load().keyspaces.get(id); k.GetOverQuota() && !k.Dropped {
		return &api.DiskFullError{Keyspace: k.Name, Limit: int64(k.QuotaBytes)}
	}
	return nil
}

// Protected returns the error for a write that bypasses the tables of a keyspace; nil unless the keyspace is protected.
// Protection begins once a restore has filled the keyspace, and ends when that is dropped.
func (m *Map) Protected(id ids.KeyspaceID) error {
	k := m.load().keyspaces.get(id)
	if !k.GetProtected() || k.Dropped || strings.HasPrefix(k.Name, keys.RestoringPrefix) {
		return nil
	}
	table := strings.TrimSuffix(k.Name, keys.IndexSuffix)
	if records, _ := m.Keyspace(table); records.GetGroup().GetElements() > 0 {
		table += ":TABLE"
	}
	return &api.InvalidArgumentError{Reason: fmt.Sprintf("keyspace %q belongs to the protected table %s, whose indexes this write would bypass: "+
		"use locus table put, delete or import, /v1/tables/%[2]s, the Go package table of this release, or a procedure with table operations", k.Name, table)}
}

// ProtectedKey is Protected for one global key. The queues and counters of an app are not protected.
func (m *Map) ProtectedKey(id ids.KeyspaceID, key []byte) error {
	k := m.load().keyspaces.get(id)
	if !k.GetProtected() || k.Group.GetElements() == 1 && appfmt.Unprotected(key[min(len(key), message.Layout(k).HeaderLen()):]) {
		return nil
	}
	return m.Protected(id)
}

// HasAudited reports whether any keyspace is audited. It may stay true after the last audit has ended.
func (m *Map) HasAudited() bool { return m.load().keyspaces.audited }

// Audited reports whether a keyspace is audited, or has the indexes of one that is.
func (m *Map) Audited(id ids.KeyspaceID) bool {
	k := m.load().keyspaces.get(id)
	if records, ok := strings.CutSuffix(k.GetName(), keys.IndexSuffix); ok && !k.Audited {
		k, _ = m.Keyspace(records)
	}
	return k.GetAudited()
}

// Own reports whether a keyspace belongs to the cluster itself, beside the system keyspace: its name begins with "~". Users
// can't access it.
func (m *Map) Own(id ids.KeyspaceID) bool { return id != 0 && id == m.load().keyspaces.own }

// Gone reports whether a keyspace is known to have been dropped.
func (m *Map) Gone(id ids.KeyspaceID) bool {
	s := m.load()
	k := s.keyspaces.get(id)
	return k.GetDropped() || k == nil && id <= s.keyspaces.maxID
}

// Kept reports whether the history of a dropped keyspace is kept for continuous backups.
func (m *Map) Kept(id ids.KeyspaceID) bool { return m.load().keyspaces.get(id).GetDroppedAt() != 0 }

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
	k := m.load().keyspaces.get(id)
	return k != nil && !k.Dropped
}

// Layout returns how keys of a keyspace are encoded; false if the keyspace is unknown or dropped.
func (m *Map) Layout(id ids.KeyspaceID) (keys.Layout, bool) {
	_, l, ok := m.Named(id)
	return l, ok
}

// Named is Layout together with the keyspace's name.
func (m *Map) Named(id ids.KeyspaceID) (string, keys.Layout, bool) {
	k := m.load().keyspaces.get(id)
	if k == nil || k.Dropped {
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
