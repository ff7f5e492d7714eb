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

// exampleKeyspaces is how many keyspaces a status names for one problem.
const exampleKeyspaces = 5

// failureDomain is a zone, or a region if it has no Zone.
type failureDomain struct {
	locality.Place
	stores []*StoreView // also the dead ones, which may return
}

func (f failureDomain) isZone() bool { return f.Zone != "" }

// failureDomains returns the zones and the regions of the stores. A zone without a region includes the zones of that name
// in all regions, because it may be any of them.
func failureDomains(stores []StoreView) (out []failureDomain) {
	seen := map[locality.Place]bool{{}: true}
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

func (f failureDomain) has(rep topology.Replica) bool {
	return slices.ContainsFunc(f.stores, func(s *StoreView) bool { return s.ID == rep.Store })
}

// listLosses adds a range to the list of each failure domain without which it has no majority.
func (d *core) listLosses(l *listing, r *plannedRange) {
	allowed := func(s *StoreView) bool { return r.rules().Allows(s.place()) }
	for i, f := range d.census.domains {
		remains := func(rep topology.Replica) bool { return !f.has(rep) && d.cl.up(rep) }
		if !slices.ContainsFunc(r.Desc.Replicas, f.has) || spareVoters(r.Desc, remains) >= 0 {
			continue
		}
		choices := lists.Count(d.census.domains, func(o failureDomain) bool {
			return o.isZone() == f.isZone() && slices.ContainsFunc(o.stores, allowed)
		})
		confined := choices*(r.wanted-quorum(r.wanted)) < r.wanted // a domain may have only the voters that a quorum can spare
		l.addIf(confined, listConfined, int64(i))
		l.addIf(!confined, listExposed, int64(i))
	}
}

// worstLoss describes the loss of the zone, or else the region, that would stop the most ranges. Confined ranges only break
// ties, so that they hide no others. It returns nil if it finds no such loss, but a node lacks the label or a range has not
// reported.
func (d *core) worstLoss(ofZone bool) *locuspb.DomainLoss {
	loss := &locuspb.DomainLoss{}
	var exposed, confined *rangeList
	for i, f := range d.census.domains {
		e := d.cl.lists[listExposed][int64(i)]
		c := d.cl.lists[listConfined][int64(i)]
		if f.isZone() == ofZone && cmp.Or(e.len()-exposed.len(), c.len()-confined.len()) > 0 {
			loss.Name = f.String()
			exposed = e
			confined = c
		}
	}
	loss.Ranges = uint64(exposed.len() + confined.len())
	loss.Confined = uint64(confined.len())
	for _, r := range append(exposed.from(0, d.batch), confined.from(0, d.batch)...) {
		if name := d.keyspaceName(r); len(loss.Keyspaces) < exampleKeyspaces && !slices.Contains(loss.Keyspaces, name) {
			loss.Keyspaces = append(loss.Keyspaces, name)
		}
	}
	unknown := d.cl.list(listUnreported).len() > 0
	for _, s := range d.census.stores {
		unknown = unknown || s.State != Dead && (ofZone && s.Zone == "" || !ofZone && s.Region == "")
	}
	if loss.Ranges == 0 && unknown {
		return nil
	}
	return loss
}

func (d *core) keyspaceName(r *rangeState) string {
	return cmp.Or(d.keyspaceOf(r).GetName(), "(system)")
}

// listStrict adds the lists of a range whose rules are strict.
func (d *core) listStrict(l *listing, r *plannedRange, keyspace int64) {
	hosts := 0
	outside := false
	for _, s := range d.census.stores {
		switch _, has := r.Desc.On(s.ID); {
		case s.State == Dead:
		case !r.rules().Allows(s.place()):
			outside = outside || has
		case has || !s.Leaving && !s.NearlyFull:
			hosts++
		}
	}
	l.addIf(max(hosts, d.cl.healthyVoters(r.Desc)) < r.wanted, listStranded, keyspace)
	l.addIf(outside, listOutside, keyspace)
}

// strictKeyspaces describes the first few keyspaces whose strict rules are not satisfied.
func (d *core) strictKeyspaces() []*locuspb.StrictKeyspace {
	stranded := d.cl.lists[listStranded]
	outside := d.cl.lists[listOutside]
	either := maps.Clone(stranded)
	maps.Copy(either, outside)
	urgentFirst := func(a, b int64) int { return cmp.Or(stranded[b].len()-stranded[a].len(), cmp.Compare(a, b)) }
	return lists.Map(slices.SortedFunc(maps.Keys(either), urgentFirst)[:min(len(either), exampleKeyspaces)], func(id int64) *locuspb.StrictKeyspace {
		r := either[id].from(0, 1)[0]
		return &locuspb.StrictKeyspace{
			Name: d.keyspaceName(r), Where: d.rulesOf(r).Where(), Underreplicated: uint64(stranded[id].len()), Outside: uint64(outside[id].len()),
		}
	})
}
