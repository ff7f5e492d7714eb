package client

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/message"
)

// systemName is the value of RangeInfo.Keyspace for the range of the system keyspace. No other keyspace can have this
// name.
const systemName = "(system)"

// RangeInfo describes one range.
type RangeInfo struct {
	ID       RangeID
	Keyspace string // "(system)": the cluster's own metadata; empty: no named keyspace
	// Start and End are keys of the keyspace; in a hash-partitioned one they are preceded by the two bytes of the
	// bucket. nil: the start or end of the keyspace. A boundary in keys that the user may not read is moved down to the
	// nearest end of a grant, or to the start of the keyspace, and BoundsEpoch is then 0.
	Start, End  []byte
	Replicas    []ReplicaInfo
	Leaseholder StoreID // 0: there is none, or it is not known
	Term        uint64
	ConfEpoch   uint64 // rises with each change of replicas
	BoundsEpoch uint64 // rises with each split or merge
	// Pinned says that a user requested the boundary at Start, so that MergeOn keeps it.
	Pinned bool
	Bytes  uint64 // approximate size of keys and values
	// Records does not count deleted and expired ones. It is exact to within 5% some seconds after the last write, or
	// later if the store has just started.
	Records uint64
	// Requests is the approximate number of requests per second to the leaseholder, averaged over some seconds. Below
	// 100 it is rough. 0: none, or the leaseholder did not answer, or runs an older release.
	Requests uint64
	// Work is the CPU time that the range needs on its leaseholder in a second, averaged over about 30 s. It is reset
	// when the lease moves or the range is split, and is too low for the first 10 s. 0: as for Requests.
	Work time.Duration
	// HotGroup is the key, or the common prefix of the keys, of a group that causes more than half of Work, so
	// splitting can't help. nil: there is none, or the range has less than 10 ms of work.
	HotGroup  []byte
	LocalView *LocalView // nil: the placement driver answered
}

// ReplicaInfo describes one replica of a range.
type ReplicaInfo struct {
	Store StoreID
	ID    uint64
	Role  string // voter, learner, voter-incoming, voter-outgoing
}

// Ranges lists all ranges in key order, including that of the system. Without a placement driver the result is what
// one node knows; see RangeInfo.LocalView.
func (db *DB) Ranges(ctx context.Context) ([]RangeInfo, error) {
	m, err := db.rangesOf(ctx, "", keys.Span{})
	if err != nil {
		return nil, public(err, nil)
	}
	return convert(m.routes, func(r api.Route) RangeInfo { return m.info(r, r.Descriptor.Span) }), nil
}

// TransferRange makes the replica on the given store the leaseholder of a range.
func (db *DB) TransferRange(ctx context.Context, id RangeID, to StoreID) error {
	req := &locuspb.TransferRangeRequest{RangeId: uint64(id), ToStore: uint64(to)}
	_, err := call(ctx, db, true, rpc(service.TransferRange, req))
	return public(err, nil)
}

// Ranges lists the ranges of the keyspace in key order. Together they are the whole keyspace, and none overlaps
// another: RangeSpan returns the keys of each. If the node that answers has not heard of both parts of a split yet,
// the list has fewer ranges, and the others are larger.
func (k *Keyspace) Ranges(ctx context.Context) ([]RangeInfo, error) {
	var out []RangeInfo
	err := k.withLayout(ctx, func(l *keys.Layout) error {
		m, err := k.db.rangesOf(ctx, k.name, l.All())
		if err != nil {
			return public(err, k)
		}
		if m.names[l.ID] != k.name && m.localView == nil {
			return &KeyspaceNotFoundError{Name: k.name} // dropped since its name was looked up
		}
		m.names[l.ID] = k.name
		routes, parts := partition(l.All(), m.routes)
		for i, r := range routes {
			out = append(out, m.info(r, parts[i]))
		}
		return nil
	})
	return out, err
}

// RangeSpan returns the keys of one range of the keyspace, for programs that read several ranges at a time. r is an
// element of the list that Ranges returns. Each record of the keyspace is in exactly one of the spans of such a list,
// also if ranges are split, merged or moved later, because a span is about keys and not about the range that has them.
//
// In a hash-partitioned keyspace, too, the span can be scanned, and narrowed with After and Before. There it has whole
// buckets or parts of them, so its keys are not all those between two others.
//
// Only r.Keyspace, r.Start and r.End are used, so a program may store these and continue later. If the range belongs to
// another keyspace, operations on the span fail with *InvalidArgumentError.
func (k *Keyspace) RangeSpan(r RangeInfo) Span {
	s := Span{ks: k, part: &part{start: bytes.Clone(r.Start), end: bytes.Clone(r.End)}}
	if r.Keyspace != k.name {
		s.part.err = &InvalidArgumentError{
			Reason: fmt.Sprintf("the range belongs to keyspace %s, not %s", api.Quote([]byte(r.Keyspace)), api.Quote([]byte(k.name))),
		}
	}
	return s
}

// part is a part of a keyspace, with bounds in the format of RangeInfo.
type part struct {
	start, end []byte // empty: that of the keyspace
	err        error  // if not nil, the part can't be used
}

// maxPartBound is the maximum length of a part's bounds: two bytes for the bucket, and a key.
const maxPartBound = 2 + keys.MaxKeyLen

// in converts the part to global keys.
func (p *part) in(l *keys.Layout) (keys.Span, error) {
	if p.err != nil {
		return keys.Span{}, p.err
	}
	if long := max(len(p.start), len(p.end)); long > maxPartBound {
		return keys.Span{}, &LimitError{What: "length of a range's bound", Limit: maxPartBound, Got: int64(long)}
	}
	prefix, out := keys.KeyspacePrefix(l.ID), l.All()
	if len(p.start) > 0 {
		out.Start = slices.Concat(prefix, p.start)
	}
	if len(p.end) > 0 {
		out.End = slices.Concat(prefix, p.end)
	}
	return out, nil
}

// partition divides a span among ranges, and returns the ranges that get a part of it, in key order. What a node knows
// of ranges can have gaps and overlaps while a split is becoming known. So each range gets the keys from its start up
// to the start of the next one, and the first also gets those before it.
func partition(whole keys.Span, known []api.Route) (routes []api.Route, parts []keys.Span) {
	known = slices.Clone(known)
	slices.SortStableFunc(known, func(a, b api.Route) int { return bytes.Compare(a.Descriptor.Span.Start, b.Descriptor.Span.Start) })
	for _, r := range known {
		start := whole.Intersect(r.Descriptor.Span).Start
		last := len(parts) - 1
		switch {
		case last < 0:
			routes, parts = append(routes, r), append(parts, whole)
		case bytes.Equal(start, parts[last].Start):
			if hidden := routes[last]; hidden.Descriptor.Span.Empty() { // the user may not see its end
				r.Bytes += hidden.Bytes
				r.Records += hidden.Records
			}
			routes[last] = r
		default:
			parts[last].End = start
			routes, parts = append(routes, r), append(parts, keys.Span{Start: start, End: whole.End})
		}
	}
	return routes, parts
}

// rangeMap is what the cluster knows of the ranges in a span.
type rangeMap struct {
	routes    []api.Route // in key order
	names     map[ids.KeyspaceID]string
	layouts   map[ids.KeyspaceID]keys.Layout
	silent    map[StoreID]bool // stores that don't answer
	localView *LocalView
}

// rangesOf lists the ranges of a span, which is that of a keyspace unless the name is empty.
func (db *DB) rangesOf(ctx context.Context, keyspace string, span keys.Span) (*rangeMap, error) {
	spaces, err := db.askKeyspaces(ctx, &locuspb.ListKeyspacesRequest{LocalViewWillDo: true, Own: true, Name: keyspace})
	if err != nil {
		return nil, err
	}
	out := &rangeMap{
		names: make(map[ids.KeyspaceID]string), layouts: make(map[ids.KeyspaceID]keys.Layout), silent: make(map[StoreID]bool),
		localView: localView(spaces.LocalView),
	}
	for _, s := range spaces.Keyspaces {
		if s.GetDropped() {
			continue
		}
		out.names[ids.KeyspaceID(s.GetId())] = s.GetName()
		out.layouts[ids.KeyspaceID(s.GetId())] = message.Layout(s)
	}
	req := &locuspb.RoutesRequest{Span: api.SpanToProto(span), Sizes: true}
	m, err := message.AllRoutes(req, func(req *locuspb.RoutesRequest) (*locuspb.RoutesResponse, error) {
		return call(ctx, db, true, func(ctx context.Context, c service) (*locuspb.RoutesResponse, error) {
			m, err := c.Routes(ctx, req)
			if err == nil && len(m.Routes) == 0 && span.Start != nil { // each keyspace has a range
				err = &UnavailableError{Reason: "the node does not know the ranges of the keyspace yet"}
			}
			return m, err
		})
	})
	if err != nil {
		return nil, err
	}
	db.learn(m)
	for _, n := range m.Nodes {
		out.silent[StoreID(n.GetStoreId())] = n.GetState() == "suspect" || n.GetState() == "dead"
	}
	out.routes = api.RoutesFromProto(m.Routes)
	return out, nil
}

// info describes the range of a route, with the bounds of span.
func (m *rangeMap) info(r api.Route, span keys.Span) RangeInfo {
	info := rangeInfo(r, span, m.names)
	if m.silent[info.Leaseholder] {
		info.Leaseholder = 0 // the last leaseholder does not answer, and no successor is known
	}
	if id, ok := keys.KeyspaceOf([]byte(r.HotGroup)); ok {
		if l, known := m.layouts[id]; known {
			info.HotGroup, _ = l.Decode([]byte(r.HotGroup)) // nil if it is no key of the keyspace
		}
	}
	info.LocalView = m.localView
	return info
}

func rangeInfo(r api.Route, span keys.Span, names map[ids.KeyspaceID]string) RangeInfo {
	d := r.Descriptor
	info := RangeInfo{
		ID: RangeID(d.ID), Leaseholder: StoreID(r.Leaseholder), Term: uint64(r.Term),
		ConfEpoch: d.Epoch.Conf, BoundsEpoch: d.Epoch.Bounds, Bytes: r.Bytes, Records: r.Records, Requests: r.Requests, Work: r.Work,
	}
	id, ok := keys.KeyspaceOf(span.Start)
	if len(span.Start) == 0 { // the very first range begins before the first key of keyspace 0
		id, ok = 0, true
	}
	if ok {
		info.Keyspace = names[id]
		if id == 0 {
			info.Keyspace = systemName
		}
		all := keys.KeyspaceSpan(id)
		info.Start = userBound(span.Start, all)
		info.End = userBound(span.End, all)
		info.Pinned = d.Pinned && info.Start != nil
	}
	for _, x := range d.Replicas {
		info.Replicas = append(info.Replicas, ReplicaInfo{StoreID(x.Store), uint64(x.ID), x.Role.String()})
	}
	return info
}

// userBound removes the keyspace from the boundary of a range; nil for the boundaries of the keyspace itself.
func userBound(global []byte, all keys.Span) []byte {
	if !all.Contains(global) || len(global) <= len(all.Start) {
		return nil
	}
	return global[len(all.Start):]
}
