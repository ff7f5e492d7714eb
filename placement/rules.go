package placement

import (
	"cmp"
	"fmt"
	"slices"
)

// Rule L13: One function scores all replica placements.
// planner.score considers violated placement rules first, and then replicas that share a zone. Whatever chooses a store
// for a new replica, or a replica to remove, asks it first, and looks at load only between equal scores. So no move
// undoes another.
//
// Without it: a range in zones a, b, b gets a learner in c. The replica in a is removed because its store is the
// fullest. The range is now in b, b, c, and keeps moving forever.
//
// Tests: TestPlan, TestAlterKeyspace; in placement/simulate, TestMovesEnd, TestLostZoneFillsNoDisk.

// none stands for no store and no zone.
const none = -1

// zone is a set of stores that fail together.
type zone struct {
	name   string
	stores []int // those that stay
	open   []int // those of them that may have room for another learner; see hostIn
}

func (p *planner) findZones() {
	p.zones, p.unzoned = []zone{{}}, none
	index := map[string]int{"": 0}
	for i := range p.stores {
		s := &p.stores[i]
		z, known := index[s.Zone]
		if !known {
			z, index[s.Zone] = len(p.zones), len(p.zones)
			p.zones = append(p.zones, zone{name: s.Zone})
		}
		if s.zone = z; s.stays() {
			p.zones[z].stores, p.zones[z].open = append(p.zones[z].stores, i), append(p.zones[z].open, i)
		}
		if z == 0 && s.State != Dead && !s.Leaving {
			p.unzoned = i
		}
	}
}

// score says how badly a set of stores suits a range. The zero value is the best.
type score struct {
	broken int // replicas outside the keyspace's zones, plus 1 if none is in its lease zone
	shared int // pairs of replicas in one zone
}

func (a score) compare(b score) int {
	return cmp.Or(cmp.Compare(a.broken, b.broken), cmp.Compare(a.shared, b.shared))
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
	leads := r.LeaseZone == ""
	for i, z := range zones {
		if !r.allows(p.zones[z].name) {
			s.broken++
		}
		leads = leads || p.zones[z].name == r.LeaseZone
		for _, other := range zones[:i] {
			if other == z && z != 0 {
				s.shared++
			}
		}
	}
	if !leads {
		s.broken++
	}
	return s
}

// allows says whether the range's keyspace wants replicas in a zone.
func (r *RangeView) allows(zone string) bool {
	return len(r.Zones) == 0 || slices.Contains(r.Zones, zone)
}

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
			least, best, busy = s, none, p.zones[z].stores[i]
		}
		if at := p.hostIn(r, &p.zones[z], margin); at != none && (best == none || p.stores[at].compare(&p.stores[best]) < 0) {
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
		if (best == none || p.stores[at].compare(&p.stores[best]) < 0) && p.canHost(r, at, margin) {
			best = at
		}
	}
	return best
}

// compare orders stores by how well their load suits a new replica, the best first.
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
	if _, has := r.Desc.On(s.ID); has || !s.stays() || s.NotReady || !s.keepsFree(r, margin) {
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
// One on a disk that is nearly full comes first. Then score decides, and then the number of replicas on the store. The
// leader of a range with work stays if it can: its lease is where it is for balance (rule L12). So does a leader
// without a successor.
func (p *planner) worst(r *plannedRange) int {
	keepsLease := r.weight > 1 || p.successor(r) == none && !p.couldLead(r, r.target())
	compare := func(a, b *member) int {
		sa, sb := &p.stores[a.at], &p.stores[b.at]
		return cmp.Or(
			first(sa.NearlyFull && !a.kept, sb.NearlyFull && !b.kept),
			p.compareRemovals(r, a.at, b.at),
			first(!a.kept, !b.kept), first(a.damaged, b.damaged),
			first(keepsLease && b.leader, keepsLease && a.leader),
			cmp.Compare(sb.replicas, sa.replicas), first(b.leader, a.leader), cmp.Compare(b.Store, a.Store))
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
	from, least := none, now
	for _, m := range r.voters {
		if s := p.score(r, m.at, none); m.at != none && !m.going && (from == none || cmp.Or(s.compare(least), first(!m.kept, true)) <= 0) {
			from, least = m.at, s
		}
	}
	for z := 1; from != none && z < len(p.zones); z++ {
		if p.score(r, from, z).compare(now) < 0 && slices.ContainsFunc(p.zones[z].stores, func(at int) bool {
			_, has := r.Desc.On(p.stores[at].ID)
			return !has
		}) {
			return from
		}
	}
	return none
}

// moveForZones begins the moves that give ranges a better score.
//
// Rule L14: Zones cause moves only when every live node has one.
// Until then, zones only prevent moves that would put more replicas into the same zone.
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
	for i := range p.ranges {
		r := &p.ranges[i]
		possible := p.settled && p.suspect == none && p.unzoned == none
		if !r.free || !r.hasItsVoters() || r.explanation == nil && (!possible || p.moves >= p.lim.Moves) {
			continue
		}
		switch from := p.improvement(r); {
		case from == none:
		case p.unzoned != none:
			r.waits(step, "%s has no zone: start it with --zone", p.stores[p.unzoned].ID)
		case p.suspect != none:
			r.waits(step, "%s is silent", p.stores[p.suspect].ID)
		case !p.settled:
			r.waits(step, "not all ranges have reported to the placement driver")
		default:
			p.moveOff(r, from, balanceMargin, "")
		}
	}
}

// moveOff begins to move the range's voter on a store to the best other store. An empty reason stands for a move between
// zones, which begins only if it improves the score.
func (p *planner) moveOff(r *plannedRange, src int, margin uint64, reason string) {
	step := fmt.Sprintf("move its replica away from %s", p.stores[src].ID)
	if i := slices.IndexFunc(r.voters, func(m member) bool { return !m.ready }); i >= 0 {
		r.waits(step, "%s", r.voters[i].whyNotReady())
		return
	}
	if reason != "" && r.keepsVoterOn(src) {
		r.waitsForHistory(step)
		return
	}
	if p.moves >= p.lim.Moves {
		r.queues(step, "%d other ranges are being moved", p.moves)
		return
	}
	switch best, busy := p.bestHost(r, src, margin); {
	case busy == none || reason == "" && p.score(r, src, p.stores[busy].zone).compare(p.score(r, none, none)) >= 0:
		r.waits(step, "no node that would be better has room for it")
	case best == none:
		r.queues(step, "%s is receiving other ranges", p.stores[busy].ID)
	default:
		p.beginMoveOf(r, src, best, cmp.Or(reason, p.zoneFault(r)))
	}
}

// preferLeaseZone restricts the voters of a range that may lead.
//
// Rule L15: The lease zone takes precedence over balancing.
// A voter outside the lease zone leads only while no voter inside it is eligible. Balancing works within this
// constraint.
//
// Without it: the zone preference keeps reversing the transfers that balancing or a drain makes.
//
// Tests: TestPlan, TestAlterKeyspace.
func (p *planner) preferLeaseZone(r *plannedRange) {
	inside := func(m member) bool { return m.mayLead && p.stores[m.at].Zone == r.LeaseZone }
	if r.LeaseZone == "" || !slices.ContainsFunc(r.voters, inside) {
		return
	}
	for i := range r.voters {
		r.voters[i].mayLead = inside(r.voters[i])
	}
}
