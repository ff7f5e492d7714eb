package locality

import (
	"slices"

	"github.com/locuskv/locus/api/locuspb"
)

// System is the name under which the rules of the system range and of the cluster's own keyspaces are altered.
const System = "~system"

// Apply replaces the rules of a keyspace. Its lists are sorted copies without duplicates.
func (r Rules) Apply(ks *locuspb.Keyspace) {
	ks.Regions = slices.Compact(slices.Sorted(slices.Values(r.Regions)))
	ks.Zones = slices.Compact(slices.Sorted(slices.Values(r.Zones)))
	ks.LeaseRegion, ks.LeaseZone, ks.Strict = r.Lease.Region, r.Lease.Zone, r.Strict
}

// Equal says whether two keyspaces have the same rules.
func (r Rules) Equal(o Rules) bool {
	return r.Where() == o.Where() && r.Lease == o.Lease && r.Strict == o.Strict
}

// Loosens says whether old is a strict binding, and r is not the same binding.
func (r Rules) Loosens(old Rules) bool { return old.Strict && (!r.Strict || r.Where() != old.Where()) }
