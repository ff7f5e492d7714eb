// Package locality says where a node is, and where the rules of a keyspace want its replicas and leases.
//
// A region is a group of zones, and a zone is a group of nodes that fail together. Zones of the same name in two
// regions are different failure domains, but a rule that names the zone accepts both.
package locality

import (
	"slices"
	"strings"

	"github.com/locuskv/locus/api/locuspb"
)

// System is the name under which the rules of the system range and of the cluster's own keyspaces are altered.
const System = "~system"

// Place is the region and the zone of a node. Either may be empty.
type Place struct{ Region, Zone string }

// PlaceOf returns the place of a node, which may be nil.
func PlaceOf(n *locuspb.NodeInfo) Place { return Place{n.GetRegion(), n.GetZone()} }

// Contains reports whether a node's place has all the labels that p has. The zero Place contains every place.
func (p Place) Contains(node Place) bool {
	inRegion := p.Region == "" || p.Region == node.Region
	inZone := p.Zone == "" || p.Zone == node.Zone
	return inRegion && inZone
}

// String returns a phrase such as "zone a of region eu", which is empty for the zero Place.
func (p Place) String() string {
	switch {
	case p == Place{}:
		return ""
	case p.Zone == "":
		return "region " + p.Region
	case p.Region == "":
		return "zone " + p.Zone
	}
	return "zone " + p.Zone + " of region " + p.Region
}

// Rules are the placement rules of a keyspace. The zero value allows everything.
type Rules struct {
	// A replica should be in one of Regions and in one of Zones. An empty list allows all.
	Regions, Zones []string
	// Lease contains the nodes that should lead the ranges.
	Lease Place
	// Strict says that a range stays under-replicated rather than get a replica where the lists don't allow one.
	Strict bool
}

// Message is a keyspace, or a request to create or alter one.
type Message interface {
	GetRegions() []string
	GetZones() []string
	GetLeaseRegion() string
	GetLeaseZone() string
	GetStrict() bool
}

// RulesOf returns the rules of a keyspace, which may be a nil pointer. They share its slices.
func RulesOf(ks Message) Rules {
	return Rules{ks.GetRegions(), ks.GetZones(), Place{ks.GetLeaseRegion(), ks.GetLeaseZone()}, ks.GetStrict()}
}

// IsZero says whether the rules allow replicas and leases everywhere.
func (r Rules) IsZero() bool {
	return len(r.Regions)+len(r.Zones) == 0 && r.Lease == Place{} && !r.Strict
}

// Allows says whether the rules want replicas in a place.
func (r Rules) Allows(p Place) bool {
	inRegions := len(r.Regions) == 0 || slices.Contains(r.Regions, p.Region)
	inZones := len(r.Zones) == 0 || slices.Contains(r.Zones, p.Zone)
	return inRegions && inZones
}

// Where returns a phrase for the allowed places, such as "region eu or us", which is empty if all are allowed.
func (r Rules) Where() string {
	return Place{strings.Join(r.Regions, " or "), strings.Join(r.Zones, " or ")}.String()
}

// Apply replaces the rules of a keyspace with r. The keyspace gets sorted copies of the lists, without duplicates.
func (r Rules) Apply(ks *locuspb.Keyspace) {
	ks.Regions = slices.Compact(slices.Sorted(slices.Values(r.Regions)))
	ks.Zones = slices.Compact(slices.Sorted(slices.Values(r.Zones)))
	ks.LeaseRegion = r.Lease.Region
	ks.LeaseZone = r.Lease.Zone
	ks.Strict = r.Strict
}

// Equal says whether two keyspaces have the same rules.
func (r Rules) Equal(o Rules) bool {
	return r.Where() == o.Where() && r.Lease == o.Lease && r.Strict == o.Strict
}

// Loosens says whether old is strict, and r either is not strict or allows a different set of places.
func (r Rules) Loosens(old Rules) bool { return old.Strict && (!r.Strict || r.Where() != old.Where()) }

// BeingPlaced says whether a new keyspace is still moving to the places that its rules name. Such a keyspace is empty
// and has no history, because it takes no writes until its creation has ended (rule L45). The exception is a keyspace
// whose creation a recovery repeats: it has data, and is recognized by having no CreatedBy.
func BeingPlaced(ks *locuspb.Keyspace) bool {
	return ks.GetCreating() && ks.CreatedBy != 0 && !RulesOf(ks).IsZero()
}
