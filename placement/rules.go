package placement

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/locuskv/locus/internal/base/lists"
	"github.com/locuskv/locus/internal/protocol/locality"
)

// Rule L13: One function scores all replica placements.
// planner.score considers violated placement rules first, then replicas that share a region, and then those that share a
// zone. Whatever chooses a store for a new replica, or a replica to remove, asks it first, and looks at load only between
// equal scores. So no move undoes another.
//
// Without it: a range in zones a, b, b gets a learner in c. The replica in a is removed because its store is the
// fullest. The range is now in b, b, c, and keeps moving forever.
//
// Tests: TestPlan, TestAlterKeyspace; in placement/simulate, TestMovesEnd, TestLostZoneFillsNoDisk.

// none stands for no store and no zone.
const none = -1

// zone is a set of stores that fail together.
type zone struct {
	locality.Place
	lacks  string // "region" or "zone" if other stores have such a label, and these have none
	stores []int  // those that stay
	open   []int  // those of them that may have room for another learner; see hostIn
}

func (p *planner) findZones() {
	var used locality.Place // it has a label of each level that some live store has
	for i := range p.stores {
		if s := &p.stores[i]; s.State != Dead && !s.Leaving {
			used.Region, used.Zone = cmp.Or(used.Region, s.Region), cmp.Or(used.Zone, s.Zone)
		}
	}
	p.zones, p.unzoned = []zone{newZone(locality.Place{}, used)}, none
	index, regions := map[locality.Place]int{{}: 0}, map[string]bool{}
	for i := range p.stores {
		s := &p.stores[i]
		z, known := index[s.place()]
		if !known {
			z, index[s.place()] = len(p.zones), len(p.zones)
			p.zones = append(p.zones, newZone(s.place(), used))
		}
		s.zone = z
		if s.stays() {
			p.zones[z].stores, p.zones[z].open = append(p.zones[z].stores, i), append(p.zones[z].open, i)
		}
		if s.State == Dead || s.Leaving {
			continue
		}
		regions[s.Region] = true
		if p.zones[z].lacks != "" {
			p.unzoned = i
		}
	}
	delete(regions, "")
	p.regions = len(regions)
}

func newZone(at, used locality.Place) zone {
	switch {
	case at.Zone == "" && used.Zone != "":
		return zone{Place: at, lacks: "zone"}
	case at.Region == "" && used.Region != "":
		return zone{Place: at, lacks: "region"}
	}
	return zone{Place: at}
}

func (p *planner) sameRegion(a, b int) bool {
	return p.regions > 1 && p.zones[a].Region != "" && p.zones[a].Region == p.zones[b].Region
}

// sameZone goes by the name alone if a region is missing, as during the rolling restart that adds --region.
func (p *planner) sameZone(a, b int) bool {
	x, y := &p.zones[a], &p.zones[b]
	return x.Zone != "" && (a == b || (x.Region == "") != (y.Region == "") && x.Zone == y.Zone)
}

// score says how badly a set of stores suits a range. The zero value is the best.
type score struct {
	outside  int // replicas outside the keyspace's regions and zones
	unled    int // 1 if no replica is where the lease should be
	regional int // pairs of replicas in one region
	shared   int // pairs of replicas in one zone
	lone     int // 1 if some region has two replicas, and the lease region has none to fail over to
}

func (a score) compare(b score) int {
	return cmp.Or(
		cmp.Compare(a.outside, b.outside), cmp.Compare(a.unled, b.unled),
		cmp.Compare(a.regional, b.regional), cmp.Compare(a.shared, b.shared), cmp.Compare(a.lone, b.lone))
}

// score judges the stores that have the range's replicas, or are about to. Those that are going don't count, nor does the
// store `without`, and one more in the zone `with` does. A store without a zone shares none with any other (rule L14).
func (p *planner) score(r *plannedRange, without, with int) (s score) {
	if len(p.zones) == 1 {
		return s
	}
	zones := make([]int, 0, 2*maxReplicas)
	for _, members := range [][]member{r.voters, r.learners} {
		for i := range members {
			if m := &members[i]; m.at != none && m.at != without && !m.going {
				zones = append(zones, p.stores[m.at].zone)
			}
		}
	}
	if r.adding != none && r.adding != without {
		zones = append(zones, p.stores[r.adding].zone)
	}
	if with != none {
		zones = append(zones, with)
	}
	rules := r.rules()
	s.unled = 1
	for i, z := range zones {
		if !rules.Allows(p.zones[z].Place) {
			s.outside++
		}
		if rules.Lease.Contains(p.zones[z].Place) {
			s.unled = 0
		}
		for _, other := range zones[:i] {
			if p.sameRegion(z, other) {
				s.regional++
			}
			if p.sameZone(z, other) {
				s.shared++
			}
		}
	}
	if s.regional > 0 && r.LeaseRegion != "" && lists.Count(zones, func(z int) bool { return p.zones[z].Region == r.LeaseRegion }) < 2 {
		s.lone = 1
	}
	return s
}

// forbids says whether the range must get no replica on a store.
//
// Rule L42: No replica is made outside strict rules.
// Every choice of a store asks planner.suits, for repairs and full disks too. A learner that is outside is removed. A voter
// that is outside is replaced as soon as a store inside can take its successor, even while other moves pause.
//
// Without it: a node dies, and data that must stay in its region is copied to another.
//
// Tests: TestPlan; in placement/simulate, TestMovesEnd.
func (r *RangeView) forbids(s *storeLoad) bool { return r.Strict && !r.rules().Allows(s.place()) }

// bestHost returns the store that suits a new replica best, if the replica on the store `without` goes. If all stores that
// suit best are receiving other ranges, best is none and busy is one of them: a worse one would have to give the replica up
// again. If no store can take it, both are none.
func (p *planner) bestHost(r *plannedRange, without int, margin uint64) (best, busy int) {
	best, busy = none, none
	var least score
	for z := range p.zones {
		s := p.score(r, without, z)
		if busy != none && s.compare(least) > 0 {
			continue
		}
		i := slices.IndexFunc(p.zones[z].stores, func(at int) bool { return p.suits(r, at, margin) })
		if i < 0 {
			continue
		}
		if busy == none || s.compare(least) < 0 {
			least = s
			best = none
			busy = p.zones[z].stores[i]
		}
		if at := p.hostIn(r, &p.zones[z], margin); at != none && (best == none || p.betterHost(r, at, best)) {
			best = at
		}
	}
	return best, busy
}

// hostIn returns the store of a zone with the least load that can get a learner of the range at present, or none. It
// forgets the stores that can take no learner in this plan, so that the loss of a large zone is planned for quickly.
func (p *planner) hostIn(r *plannedRange, z *zone, margin uint64) int {
	z.open = slices.DeleteFunc(z.open, func(at int) bool { return p.stores[at].filling >= p.lim.FillsPerStore*fillLarge })
	best := none
	for _, at := range z.open {
		if (best == none || p.betterHost(r, at, best)) && p.canHost(r, at, margin) {
			best = at
		}
	}
	return best
}

// betterHost says whether the load of store a suits a new replica of the range better than that of b.
func (p *planner) betterHost(r *plannedRange, a, b int) bool {
	return cmp.Or(cmp.Compare(p.cost(r, a), p.cost(r, b)), p.stores[a].compare(&p.stores[b])) < 0
}

// compare orders stores that are equally full by how well they suit a new replica, the best first.
func (s *storeLoad) compare(o *storeLoad) int {
	return cmp.Or(cmp.Compare(s.replicas, o.replicas), cmp.Compare(s.filling, o.filling), cmp.Compare(s.ID, o.ID))
}

// canHost says whether a store may get a learner of the range at present.
func (p *planner) canHost(r *plannedRange, at int, margin uint64) bool {
	return p.mayFill(r, at) && p.suits(r, at, margin)
}

// mayFill says whether the store receives few enough other ranges to get this one.
func (p *planner) mayFill(r *plannedRange, at int) bool {
	return p.stores[at].filling+p.fillCost(r) <= p.lim.FillsPerStore*fillLarge
}

// takeOverPercent is how full its disk may get when a store takes over the replicas of a lost zone. The zone will
// probably return, and a full disk would stop the writes of ranges that work with one replica less.
const takeOverPercent = 80

// suits says whether a store may have a replica of the range, and still has the margin of free space then (fulldisk.go).
func (p *planner) suits(r *plannedRange, at int, margin uint64) bool {
	s := &p.stores[at]
	if _, has := r.Desc.On(s.ID); has || !s.stays() || s.NotReady || r.forbids(s) || !s.keepsFree(r, margin) {
		return false
	}
	keepsLease := func(m member) bool { return !m.going && m.at != none && p.stores[m.at].takesLeases() }
	if !s.takesLeases() && r.healthy() >= r.wanted && !slices.ContainsFunc(r.voters, keepsLease) {
		return false // the leader could hand over to nobody
	}
	lostZone := func(m member) bool {
		return m.state == Dead && p.stores[m.at].zone != 0 && len(p.zones[p.stores[m.at].zone].stores) == 0
	}
	return s.Capacity == 0 || !slices.ContainsFunc(r.voters, lostZone) ||
		s.Available >= s.Capacity/100*(100-takeOverPercent)+s.incoming+r.Bytes
}

// worst returns the index of the voter that the range can best do without, or none if all are going.
// One on a disk that is nearly full comes first. Then score decides, then the purpose of the move under way, and then
// the load of the store. The leader of a range with work stays if it can: its lease is where it is for balance (rule L12).
// So does a leader without a successor.
func (p *planner) worst(r *plannedRange) int {
	irreplaceable := p.successor(r) == none && !p.couldLead(r, r.target())
	keepsLease := r.weight > 1 || irreplaceable
	planned := func(m *member) bool { return m.ID == r.Replacing && !(m.leader && irreplaceable) }
	compare := func(a, b *member) int {
		sa, sb := &p.stores[a.at], &p.stores[b.at]
		return cmp.Or(
			first(sa.NearlyFull && !a.kept, sb.NearlyFull && !b.kept),
			p.compareRemovals(r, a.at, b.at),
			first(a.damaged, b.damaged), first(planned(a), planned(b)), first(!a.kept, !b.kept),
			first(keepsLease && b.leader, keepsLease && a.leader),
			cmp.Compare(p.relief(r, b.at), p.relief(r, a.at)), first(b.leader, a.leader), cmp.Compare(b.Store, a.Store))
	}
	worst := none
	for i := range r.voters {
		if m := &r.voters[i]; m.at != none && !m.going && (worst == none || compare(m, &r.voters[worst]) < 0) {
			worst = i
		}
	}
	return worst
}

// first compares two things by whether something is true of them: the one of which it is comes first.
func first(a, b bool) int {
	switch {
	case a == b:
		return 0
	case a:
		return -1
	}
	return 1
}

// aloneWorst says whether the voter on a store would be the one to go even as the leader.
func (p *planner) aloneWorst(r *plannedRange, at int) bool {
	without := p.score(r, at, none)
	return p.stores[at].NearlyFull || !slices.ContainsFunc(r.voters, func(m member) bool {
		return m.at != at && p.score(r, m.at, none).compare(without) <= 0
	})
}

// improvement returns the store of a voter that would better be in another zone where stores are up, or none.
func (p *planner) improvement(r *plannedRange) int {
	now := p.score(r, none, none)
	if now == (score{}) {
		return none
	}
	vacant := func(at int) bool {
		_, has := r.Desc.On(p.stores[at].ID)
		return !has && !r.forbids(&p.stores[at])
	}
	from, least := member{at: none}, now
	for z := 1; z < len(p.zones); z++ {
		if p.zones[z].lacks != "" || !slices.ContainsFunc(p.zones[z].stores, vacant) {
			continue
		}
		for _, m := range r.voters {
			s := p.score(r, m.at, z)
			if m.at == none || m.going || s.compare(now) >= 0 {
				continue
			}
			if from.at == none || cmp.Or(first(!m.ready, !from.ready), first(!m.kept, !from.kept), s.compare(least),
				cmp.Compare(p.relief(r, from.at), p.relief(r, m.at)), first(!m.leader, !from.leader)) <= 0 {
				from, least = m, s
			}
		}
	}
	return from.at
}

// moveForZones begins the moves that give ranges a better score.
//
// Rule L14: Zones cause moves only when every live node has one.
// Until then, zones only prevent moves that would put more replicas into the same zone. The same goes for regions.
//
// Without it: much of the data moves away and back during the rolling restart that adds --zone. Or one node without a
// zone disables zones entirely, and rebalancing puts a quorum into one zone.
//
// Tests: TestPlan.
func (p *planner) moveForZones() {
	const step = "move a replica to another zone"
	if len(p.zones) == 1 {
		return
	}
	pause := p.pause()
	if p.unzoned != none {
		s := &p.stores[p.unzoned]
		pause = fmt.Sprintf("%s has no %s: start it with --%[2]s", s.ID, p.zones[s.zone].lacks)
	}
	for i := range p.ranges {
		r := &p.ranges[i]
		urgent := r.Strict && p.score(r, none, none).outside > 0
		if !r.free || !r.hasItsVoters() || r.explanation == nil && (pause != "" && !urgent || p.moves >= p.lim.Moves && !r.awaited) {
			continue
		}
		switch from := p.improvement(r); {
		case from == none && urgent:
			r.waits(step, "%s, and no other node there is up", p.zoneFault(r))
		case from == none:
		case pause != "" && !urgent:
			r.waits(step, "%s", pause)
		default:
			p.moveOff(r, from, balanceMargin, "")
		}
	}
}

// moveOff begins to move the range's voter on a store to the best other store. An empty reason stands for a move between
// zones, which begins only if it improves the score.
func (p *planner) moveOff(r *plannedRange, src int, margin uint64, reason string) {
	step := fmt.Sprintf("move its replica away from %s", p.stores[src].ID)
	if i := slices.IndexFunc(r.voters, func(m member) bool { return !m.ready && (m.at != src || !r.Strict) }); i >= 0 && !r.awaited {
		r.waits(step, "%s", r.voters[i].whyNotReady())
		return
	}
	if reason != "" && r.voterOn(src).kept {
		r.waitsForHistory(step)
		return
	}
	if p.moves >= p.lim.Moves && !r.awaited {
		r.queues(step, "%d other ranges are being moved", p.moves)
		return
	}
	switch best, busy := p.bestHost(r, src, margin); {
	case busy == none || reason == "" && p.score(r, src, p.stores[busy].zone).compare(p.score(r, none, none)) >= 0:
		r.waits(step, "no node that would be better has room for it")
	case best == none && r.awaited:
		p.beginMoveOf(r, src, busy, cmp.Or(reason, p.zoneFault(r)))
	case best == none:
		r.queues(step, "%s is receiving other ranges", p.stores[busy].ID)
	default:
		p.beginMoveOf(r, src, best, cmp.Or(reason, p.zoneFault(r)))
	}
}

// preferLeaseZone restricts the voters of a range that may lead.
//
// Rule L15: The lease zone takes precedence over balancing.
// A voter outside the lease region or zone leads only while no voter inside it is eligible. Balancing works within this
// constraint.
//
// Without it: the zone preference keeps reversing the transfers that balancing or a drain makes.
//
// Tests: TestPlan, TestAlterKeyspace.
func (p *planner) preferLeaseZone(r *plannedRange) {
	inside := func(m member) bool { return m.mayLead && p.wantsLeaseOn(r, m.at) }
	if r.rules().IsZero() || !p.leadsAsWanted(r) {
		return
	}
	for i := range r.voters {
		r.voters[i].mayLead = inside(r.voters[i])
	}
}

// spreadVoters returns how many of the nodes in some places can be among five voters. Only two count in each of three or more
// regions, or else zones, because three voters would survive the loss of one of those, and five might not.
func spreadVoters(nodes []locality.Place) int {
	regions, zones := map[locality.Place]int{}, map[locality.Place]int{}
	for _, at := range nodes {
		regions[locality.Place{Region: at.Region}]++
		zones[at]++
	}
	for _, domains := range []map[locality.Place]int{regions, zones} {
		if len(domains) < 3 || domains[locality.Place{}] > 0 {
			continue
		}
		voters := 0
		for _, n := range domains {
			voters += min(n, 2)
		}
		return voters
	}
	return len(nodes)
}
