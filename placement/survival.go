package placement

import (
	"cmp"
	"maps"
	"slices"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/base/lists"
	"github.com/locuskv/locus/internal/protocol/locality"
	"github.com/locuskv/locus/internal/topology"
)

// This file computes two parts of the cluster's status: which ranges would lose their majority with a zone or a region,
// and which keyspaces have strict rules that are not satisfied. When a range is classified (census.go), listLosses and
// listStrict add it to lists. worstLoss and strictKeyspaces read those lists, so that a status needs no walk over all
// ranges.

// exampleKeyspaces is the most keyspaces that a status names for one problem.
const exampleKeyspaces = 5

// failureDomain is a set of stores that may fail together: a zone, or a whole region if Zone is empty.
type failureDomain struct {
	locality.Place
	stores []*StoreView // including dead stores, because they may return
}

func (f failureDomain) isZone() bool { return f.Zone != "" }

// failureDomains returns the zones and the regions of the stores. If a store names a zone but no region, that zone may
// be in any region, so its domain includes the zones of that name in all regions.
func failureDomains(stores []StoreView) (out []failureDomain) {
	seen := map[locality.Place]bool{{}: true} // the empty place is not a domain
	for _, s := range stores {
		for _, place := range []locality.Place{s.place(), {Region: s.Region}} {
			if !seen[place] {
				seen[place] = true
				out = append(out, failureDomain{Place: place})
			}
		}
	}

	for i := range out {
		for j := range stores {
			if out[i].Contains(stores[j].place()) {
				out[i].stores = append(out[i].stores, &stores[j])
			}
		}
	}
	return out
}

// has reports whether a replica is on a store of the domain.
func (f failureDomain) has(rep topology.Replica) bool {
	return slices.ContainsFunc(f.stores, func(s *StoreView) bool { return s.ID == rep.Store })
}

// listLosses adds a range to a list of each failure domain whose loss would leave the range without a majority. The
// range is "confined" if no placement could survive the loss of every such zone or region, because the range may use
// too few of them or has too few replicas. Otherwise it is "exposed".
func (d *core) listLosses(l *listing, r *plannedRange) {
	allowed := func(s *StoreView) bool { return r.rules().Allows(s.place()) }
	for i, domain := range d.census.domains {
		survives := func(rep topology.Replica) bool { return !domain.has(rep) && d.cl.up(rep) }
		if !slices.ContainsFunc(r.Desc.Replicas, domain.has) || spareVoters(r.Desc, survives) >= 0 {
			continue
		}

		// To survive the loss of any one domain, a range may have only as many voters in each as its quorum can spare.
		// It is confined if the allowed domains of this level (zones or regions) can't hold all its voters that way.
		allowedDomains := lists.Count(d.census.domains, func(other failureDomain) bool {
			return other.isZone() == domain.isZone() && slices.ContainsFunc(other.stores, allowed)
		})
		votersPerDomain := r.wanted - quorum(r.wanted)
		confined := allowedDomains*votersPerDomain < r.wanted
		l.addIf(confined, listConfined, int64(i))
		l.addIf(!confined, listExposed, int64(i))
	}
}

// worstLoss describes the zone (if ofZone) or the region whose loss would leave the most exposed ranges without a
// majority. If it finds no such loss, it returns an empty result, or nil if it cannot be certain: a range has not been
// reported, or a store that is not dead has no label of that level.
func (d *core) worstLoss(ofZone bool) *locuspb.DomainLoss {
	loss := &locuspb.DomainLoss{}
	var worstExposed, worstConfined *rangeList
	for i, domain := range d.census.domains {
		exposed := d.cl.lists[listExposed][int64(i)]
		confined := d.cl.lists[listConfined][int64(i)]
		// Confined ranges only break ties, so that many of them can't hide a few exposed ranges in another domain.
		isWorse := cmp.Or(exposed.len()-worstExposed.len(), confined.len()-worstConfined.len()) > 0
		if domain.isZone() == ofZone && isWorse {
			loss.Name = domain.String()
			worstExposed = exposed
			worstConfined = confined
		}
	}
	loss.Ranges = uint64(worstExposed.len() + worstConfined.len())
	loss.Confined = uint64(worstConfined.len())

	// Name a few of the affected keyspaces, those of exposed ranges first.
	for _, r := range append(worstExposed.from(0, d.batch), worstConfined.from(0, d.batch)...) {
		name := d.keyspaceName(r)
		if len(loss.Keyspaces) < exampleKeyspaces && !slices.Contains(loss.Keyspaces, name) {
			loss.Keyspaces = append(loss.Keyspaces, name)
		}
	}

	// An empty result promises that all ranges survive, so it requires that the places of all replicas are known.
	uncertain := d.cl.list(listUnreported).len() > 0
	for _, s := range d.census.stores {
		label := s.Region
		if ofZone {
			label = s.Zone
		}
		if s.State != Dead && label == "" {
			uncertain = true
		}
	}
	if loss.Ranges == 0 && uncertain {
		return nil
	}
	return loss
}

// keyspaceName returns the name of a range's keyspace for a status, or "(system)" if the range is in no keyspace.
func (d *core) keyspaceName(r *rangeState) string {
	return cmp.Or(d.keyspaceOf(r).GetName(), "(system)")
}

// listStrict adds a range with strict rules to the lists of its keyspace that apply. The range is "stranded" if it
// lacks a voter and the rules allow too few stores to repair that. It is "outside" if it has a replica on a store that
// the rules don't allow. Dead stores count for neither.
func (d *core) listStrict(l *listing, r *plannedRange, keyspace int64) {
	hosts := 0 // the allowed stores that have a replica or could take one
	outside := false
	for _, s := range d.census.stores {
		if s.State == Dead {
			continue
		}
		_, hasReplica := r.Desc.On(s.ID)
		takesReplicas := !s.Leaving && !s.NearlyFull
		if !r.rules().Allows(s.place()) {
			outside = outside || hasReplica
		} else if hasReplica || takesReplicas {
			hosts++
		}
	}

	stranded := max(hosts, d.cl.healthyVoters(r.Desc)) < r.wanted
	l.addIf(stranded, listStranded, keyspace)
	l.addIf(outside, listOutside, keyspace)
}

// strictKeyspaces describes a few of the keyspaces whose strict rules are not satisfied. Those with the most stranded
// ranges come first.
func (d *core) strictKeyspaces() []*locuspb.StrictKeyspace {
	// These maps have a list of ranges for each keyspace ID, and no empty lists.
	stranded := d.cl.lists[listStranded]
	outside := d.cl.lists[listOutside]
	affected := maps.Clone(stranded)
	maps.Copy(affected, outside)

	keyspaces := slices.SortedFunc(maps.Keys(affected), func(a, b int64) int {
		return cmp.Or(stranded[b].len()-stranded[a].len(), cmp.Compare(a, b))
	})
	examples := keyspaces[:min(len(keyspaces), exampleKeyspaces)]

	return lists.Map(examples, func(id int64) *locuspb.StrictKeyspace {
		r := affected[id].from(0, 1)[0] // any range of the keyspace leads to its name and rules
		return &locuspb.StrictKeyspace{
			Name:            d.keyspaceName(r),
			Where:           d.rulesOf(r).Where(),
			Underreplicated: uint64(stranded[id].len()),
			Outside:         uint64(outside[id].len()),
		}
	})
}
