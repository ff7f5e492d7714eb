package api

import (
	"fmt"
	"time"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/topology"
)

// The result of a conversion in this file shares slices with its argument, because descriptors, spans and received
// messages are immutable. For a malformed message the conversions return an error that says what is wrong; they never
// panic.

// SpanToProto converts a span into a message.
func SpanToProto(s keys.Span) *locuspb.Span { return &locuspb.Span{Start: s.Start, End: s.End} }

// SpanFromProto converts a message into a span. An empty end is the end of all keys. A nil message counts as an empty
// one, the span of all keys, as is usual in protobuf. If a span is mandatory, check for nil first.
func SpanFromProto(m *locuspb.Span) keys.Span {
	s := keys.Span{Start: m.GetStart(), End: m.GetEnd()}
	if len(s.Start) == 0 {
		s.Start = nil
	}
	if len(s.End) == 0 {
		s.End = nil
	}
	return s
}

// DescriptorToProto converts a range descriptor into a message; nil stays nil.
func DescriptorToProto(d *topology.Descriptor) *locuspb.RangeDescriptor {
	if d == nil {
		return nil
	}
	m := &locuspb.RangeDescriptor{
		RangeId:       uint64(d.ID),
		Span:          SpanToProto(d.Span),
		ConfEpoch:     d.Epoch.Conf,
		BoundsEpoch:   d.Epoch.Bounds,
		NextReplicaId: uint64(d.NextReplica),
		Pinned:        d.Pinned,
	}
	for _, r := range d.Replicas {
		m.Replicas = append(m.Replicas, &locuspb.Replica{
			StoreId: uint64(r.Store), ReplicaId: uint64(r.ID), Role: uint32(r.Role),
		})
	}
	return m
}

// DescriptorFromProto converts a message into a range descriptor. It returns an error for a missing message, a range
// id of 0, or an unknown role. It does not check whether such a range is possible.
func DescriptorFromProto(m *locuspb.RangeDescriptor) (*topology.Descriptor, error) {
	if m == nil {
		return nil, &InvalidArgumentError{Reason: "range descriptor is missing"}
	}
	if m.RangeId == 0 {
		return nil, &InvalidArgumentError{Reason: "range descriptor has no range id"}
	}
	d := &topology.Descriptor{
		ID:          ids.RangeID(m.RangeId),
		Span:        SpanFromProto(m.Span),
		Epoch:       topology.Epoch{Conf: m.ConfEpoch, Bounds: m.BoundsEpoch},
		NextReplica: ids.ReplicaID(m.NextReplicaId),
		Pinned:      m.Pinned,
	}
	for _, r := range m.Replicas {
		role := topology.Role(r.GetRole())
		if uint32(role) != r.GetRole() || !role.Valid() {
			return nil, &InvalidArgumentError{
				Reason: fmt.Sprintf("descriptor of range %d has a replica of unknown role %d", m.RangeId, r.GetRole()),
			}
		}
		d.Replicas = append(d.Replicas, topology.Replica{
			Store: ids.StoreID(r.StoreId), ID: ids.ReplicaID(r.ReplicaId), Role: role,
		})
	}
	return d, nil
}

// RouteToProto converts a route into a message.
func RouteToProto(r Route) *locuspb.Route {
	return &locuspb.Route{
		Descriptor_:      DescriptorToProto(r.Descriptor),
		LeaseholderStore: uint64(r.Leaseholder),
		Term:             uint64(r.Term),
		ApproxBytes:      r.Bytes,
		ApproxRecords:    r.Records,
		Requests:         r.Requests,
		WorkUs:           uint64(r.Work.Microseconds()),
		HotGroup:         []byte(r.HotGroup),
	}
}

// RouteFromProto converts a message into a route. It returns an error if the descriptor is not valid, because such a
// route can't be used.
func RouteFromProto(m *locuspb.Route) (Route, error) {
	d, err := DescriptorFromProto(m.GetDescriptor_())
	if err != nil {
		return Route{}, err
	}
	return Route{
		Descriptor:  d,
		Leaseholder: ids.StoreID(m.LeaseholderStore),
		Term:        ids.Term(m.Term),
		Bytes:       m.ApproxBytes,
		Records:     m.ApproxRecords,
		Requests:    m.Requests,
		Work:        time.Duration(m.WorkUs) * time.Microsecond,
		HotGroup:    string(m.HotGroup),
	}, nil
}

// RoutesToProto converts routes into messages, and omits those without a descriptor.
func RoutesToProto(routes []Route) []*locuspb.Route {
	var out []*locuspb.Route
	for _, r := range routes {
		if r.Descriptor != nil {
			out = append(out, RouteToProto(r))
		}
	}
	return out
}

// RoutesFromProto converts messages into routes, and omits invalid ones: routes are only hints, and the range that a
// route leads to checks each request.
func RoutesFromProto(ms []*locuspb.Route) []Route {
	var out []Route
	for _, m := range ms {
		if r, err := RouteFromProto(m); err == nil {
			out = append(out, r)
		}
	}
	return out
}
