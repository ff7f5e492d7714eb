package placement

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/locuskv/locus/internal/ids"
)

// Leases are balanced in two steps (weight.go has the terms). First those of ranges with work even out the stores'
// work. Then chains of idle leases move to even out the stores' weights. In one step, a store with a hot spot would
// merely give away idle leases if it had enough of them.
//
// Rule L10: A lease moves only if its load is at most two thirds of the imbalance.
// The imbalance is the difference between the two stores (planner.fits). Each transfer therefore reduces the sum of the
// squares of the stores' work, or leaves that unchanged and reduces the sum of the squares of their weights, so
// rebalancing terminates.
//
// Without it: one hot range moves back and forth.
//
// Tests: TestPlan; in placement/simulate, TestMovesEnd.

const (
	// workTolerancePercent is by how much the work of two stores must differ, in percent of the mean, before balancing
	// begins. It then goes on until Limits.TolerancePercent is reached, which leaves room for the load to vary.
	workTolerancePercent = 30
	// leastMovedWork is the smallest difference between the work of two stores that is worth copying a range: a twentieth
	// of a core.
	leastMovedWork = 5
	// chainSearch is the number of stores after which the search for a chain takes the best that it has found.
	chainSearch = 64
)

// relocateLeases hands over the leases of damaged replicas, those outside their lease zone, and those on stores that new
// clients can't connect to. If there is no better store for a range, its lease stays. Stores that drain, or whose clock is
// off, hand over their leases themselves.
func (p *planner) relocateLeases() {
	for i := range p.ranges {
		r := &p.ranges[i]
		if !r.free {
			continue
		}
		var reason string
		switch s := &p.stores[r.leader]; {
		case r.ledByDamaged():
			reason = fmt.Sprintf("the replica on store %s is damaged", s.ID)
		case s.Slow:
			reason = fmt.Sprintf("store %s is slow", s.ID)
		case s.Unreachable:
			reason = fmt.Sprintf("the certificate of store %s has expired", s.ID)
		case !p.wantsLeaseOn(r, r.leader) && !s.Draining && p.leadsAsWanted(r):
			reason = "its leases belong in " + cmp.Or(r.rules().Lease.String(), r.rules().Where())
		default:
			continue
		}
		if p.transfers < p.lim.Transfers {
			p.handOver(r, reason)
		} else {
			r.queues("move its lease", "%d other leases are being moved", p.transfers)
		}
	}
}

// wantsLeaseOn says whether the range's rules want both a replica and the lease on a store. They keep no lease on a full disk.
func (p *planner) wantsLeaseOn(r *plannedRange, at int) bool {
	rules, s := r.rules(), &p.stores[at]
	return rules.IsZero() || rules.Lease.Contains(s.place()) && rules.Allows(s.place()) && !s.NearlyFull
}

// leadsAsWanted says whether a voter may lead the range from where its rules want the lease.
func (p *planner) leadsAsWanted(r *plannedRange) bool {
	return slices.ContainsFunc(r.voters, func(m member) bool { return m.mayLead && p.wantsLeaseOn(r, m.at) })
}

// successor returns the store with the least load among the other voters that may lead the range, or none.
func (p *planner) successor(r *plannedRange) int {
	best, load := none, (*storeLoad).totalWeight
	if r.weight > 1 {
		load = (*storeLoad).work
	}
	for _, m := range r.voters {
		if m.mayLead && !m.leader && (best == none || load(&p.stores[m.at]) < load(&p.stores[best])) {
			best = m.at
		}
	}
	return best
}

// handOver plans a transfer of the lease to its successor.
func (p *planner) handOver(r *plannedRange, reason string) {
	if to := p.successor(r); to != none {
		p.transfer(r, to, reason)
		return
	}
	if i := slices.IndexFunc(r.voters, func(m member) bool { return m.ready && !m.leader && p.stores[m.at].Draining }); i >= 0 {
		r.waits("move its lease", "%s is draining, and no other voter may lead", r.voters[i].Store)
	}
	r.waits("move its lease", "no other voter has caught up and may lead")
}

func (p *planner) transfer(r *plannedRange, to int, reason string) {
	p.transfers++
	p.moveLease(r, to)
	p.emit(r, transferLease(p.stores[to].ID), reason)
}

// fits says whether rule L10 lets the lease of a range with work move between two stores. With half as the limit, the two
// halves of a hot range that was split would stay together as soon as the other store has any work.
func (p *planner) fits(r *plannedRange, from, to int) bool {
	return 3*(r.weight-1) <= 2*(p.stores[from].work()-p.stores[to].work())
}

// relieves says whether the lease of a range with work would be better on another store.
func (p *planner) relieves(r *plannedRange, to int) bool {
	return r.weight > 1 && !r.LeaseCooldown && p.couldLead(r, to) && !p.stores[to].NearlyFull && p.fits(r, r.leader, to)
}

// couldLead says whether a voter on a store, which may be none, could take over the range's lease and keep it.
func (p *planner) couldLead(r *plannedRange, at int) bool {
	if at == none || r.leader == none || !p.stores[at].takesLeases() {
		return false
	}
	return p.wantsLeaseOn(r, at) || !p.wantsLeaseOn(r, r.leader)
}

// balancesLeases says whether the store takes part in the balancing of leases.
func (s *storeLoad) balancesLeases() bool { return s.takesLeases() && !s.NearlyFull }

// workReason says why a lease moves from one store to another.
func (p *planner) workReason(from, to int) string {
	src, dst := &p.stores[from], &p.stores[to]
	if src.work() == 0 && dst.work() == 0 {
		return fmt.Sprintf("balance: %d leases on store %s, %d on store %s", src.leases, src.ID, dst.leases, dst.ID)
	}
	work := func(s *storeLoad) time.Duration { return time.Duration(s.work()) * workPerWeight }
	return fmt.Sprintf("balance: store %s has %d leases that need %s of CPU time a second, store %s has %d that need %s",
		src.ID, src.leases, work(src), dst.ID, dst.leases, work(dst))
}

// work is the part of a store's weight that is not the number of its leases.
func (s *storeLoad) work() int { return s.weight - s.leases }

func (s *storeLoad) totalWeight() int { return s.weight }

// leaseBalance is the state of balanceLeases.
type leaseBalance struct {
	*planner
	led [][]*plannedRange // by store; made when first needed

	// The other fields belong to one of the two steps.
	load func(*storeLoad) int
	up   []int // by load, the heaviest first
	// begin is the smallest difference between two stores for which balancing begins, and goOn that for which it goes on.
	begin, goOn int
	spent       []bool // the stores from which no lease can move
}

// balanceLeases evens out the work of the stores, and then their weights.
func (p *planner) balanceLeases() {
	b := leaseBalance{planner: p, up: p.storesThat((*storeLoad).balancesLeases)}
	if len(b.up) < 2 {
		return
	}
	leases, work := 0, 0
	for _, i := range b.up {
		leases, work = leases+p.stores[i].leases, work+p.stores[i].work()
	}
	b.even((*storeLoad).work, 0, work, b.moveHeavy)
	for _, src := range b.up {
		if b.spent[src] && p.mayBalance() {
			b.moveForWork(src)
		}
	}
	b.even((*storeLoad).totalWeight, leases, work, b.moveChain)
}

// even calls relieve for the heaviest stores until none of them can give a lease away. The load of all stores is the sum of
// leases and work.
func (b *leaseBalance) even(load func(*storeLoad) int, leases, work int, relieve func(src int) bool) {
	b.load, b.spent = load, make([]bool, len(b.stores))
	b.goOn = max(2, (leases+work)*b.lim.TolerancePercent/(100*len(b.up)))
	b.begin = max(b.goOn, (leases*b.lim.TolerancePercent+work*workTolerancePercent)/(100*len(b.up)))
	try := func(src int) bool {
		if b.spent[src] || b.aboveLightest(src) < b.goOn {
			return false
		}
		moved := relieve(src)
		b.spent[src] = !moved
		return moved
	}
	for b.sort(); b.transfers < b.lim.Transfers && slices.ContainsFunc(b.up, try); b.sort() {
	}
}

func (b *leaseBalance) sort() {
	slices.SortFunc(b.up, func(x, y int) int { return cmp.Or(b.difference(y, x), cmp.Compare(x, y)) })
}

func (b *leaseBalance) difference(from, to int) int {
	return b.load(&b.stores[from]) - b.load(&b.stores[to])
}

func (b *leaseBalance) aboveLightest(at int) int { return b.difference(at, b.up[len(b.up)-1]) }

// uneven says whether the difference between two stores is worth a transfer.
func (b *leaseBalance) uneven(from, to int) bool {
	if b.stores[from].balancing || b.stores[to].balancing {
		return b.difference(from, to) >= b.goOn
	}
	return b.difference(from, to) >= b.begin
}

// ledBy lists the ranges that a store leads, but for the system range, whose lease never moves for balance.
func (b *leaseBalance) ledBy(at int) []*plannedRange {
	if b.led == nil {
		b.led = make([][]*plannedRange, len(b.stores))
		for i := range b.ranges {
			if r := &b.ranges[i]; r.leader != none && r.Desc.ID != ids.SystemRange {
				b.led[r.leader] = append(b.led[r.leader], r)
			}
		}
	}
	return b.led[at]
}

// leaseMayMove says whether balancing may transfer the range's lease at present.
func (r *plannedRange) leaseMayMove() bool { return r.free && !r.LeaseCooldown && len(r.learners) == 0 }

// takes says whether balancing may give a voter the lease.
func (b *leaseBalance) takes(m *member) bool {
	return m.mayLead && !m.leader && !b.stores[m.at].NearlyFull
}

// moveHeavy plans the transfer of a lease with work that lowers the sum of squares most.
func (b *leaseBalance) moveHeavy(src int) bool {
	var best *plannedRange
	to, most := none, 0
	for _, r := range b.ledBy(src) {
		if r.weight == 1 || !r.leaseMayMove() {
			continue
		}
		for i := range r.voters {
			m := &r.voters[i]
			if !b.takes(m) || !b.relieves(r, m.at) || !b.uneven(src, m.at) {
				continue
			}
			if gain := (r.weight - 1) * (b.difference(src, m.at) - (r.weight - 1)); gain > most {
				best = r
				to = m.at
				most = gain
			}
		}
	}
	if best != nil {
		b.transfer(best, to, b.workReason(src, to))
	}
	return best != nil
}

// moveChain moves leases of weight 1. A lease can only go to a store with a voter of its range, so two stores may need a
// chain of transfers to become even: one from a to b, and one from b to c. The chain is a shortest one from src to the
// lightest store that chains reach.
func (b *leaseBalance) moveChain(src int) bool {
	by := map[int]*plannedRange{src: nil} // the range whose lease each store that was reached would get
	reached, dst := []int{src}, src
	for next := 0; next < len(reached) && (len(reached) < chainSearch || !b.uneven(src, dst)); next++ {
		for _, r := range b.ledBy(reached[next]) {
			if r.weight > 1 || !r.leaseMayMove() {
				continue
			}
			for i := range r.voters {
				m := &r.voters[i]
				if _, known := by[m.at]; known || !b.takes(m) || b.spent[m.at] {
					continue
				}
				by[m.at], reached = r, append(reached, m.at)
				if b.difference(dst, m.at) > 0 {
					dst = m.at
				}
			}
		}
	}
	if !b.uneven(src, dst) {
		for _, at := range reached { // they are no heavier than src, or were tried before, and reach no other stores
			b.spent[at] = true
		}
		return false
	}
	reason := b.workReason(src, dst)
	for at := dst; at != src; at = by[at].leader {
		b.transfer(by[at], at, reason)
	}
	return true
}

// moveForWork begins to move a busy range of a store, if no lease can leave for the replicas that there are.
//
// Rule L12: A replica moves if no lease transfer can help.
// The busiest range that rule L10 allows gets a learner on a lightly loaded store. The learner is promoted and receives
// the lease, and another voter is removed. The balancing of replicas skips those that this rule would move back.
//
// Without it: the learner is removed because it does not improve the replica counts. Or the two kinds of balancing move
// the range back and forth forever.
//
// Tests: TestPlan; in placement/simulate, TestL12WorkReachesAllStores, TestMovesEnd.
func (b *leaseBalance) moveForWork(src int) {
	if b.aboveLightest(src) < leastMovedWork || slices.ContainsFunc(b.ledBy(src), b.leaseHelpsSoon) {
		return
	}
	heavy := slices.DeleteFunc(slices.Clone(b.ledBy(src)), func(r *plannedRange) bool { return r.weight == 1 || !r.movable() })
	slices.SortStableFunc(heavy, func(x, y *plannedRange) int { return cmp.Compare(y.weight, x.weight) })
	for _, r := range heavy {
		for _, dst := range slices.Backward(b.up) {
			if b.difference(src, dst) < max(b.begin, leastMovedWork) || !b.fits(r, src, dst) {
				break
			}
			if !b.relieves(r, dst) || !b.canHost(r, dst, balanceMargin) || slices.Contains(r.left, b.stores[dst].ID) {
				continue
			}
			if victim := b.replaceable(r, b.stores[dst].zone); victim != none {
				reason := b.workReason(src, dst)
				b.moveLease(r, dst)
				b.beginMoveOf(r, victim, dst, reason)
				return
			}
		}
	}
}

// leaseHelpsSoon says whether the lease of a range with work would relieve its store on another voter, once that has caught
// up and the lease may move again.
func (b *leaseBalance) leaseHelpsSoon(r *plannedRange) bool {
	return r.weight > 1 && slices.ContainsFunc(r.voters, func(m member) bool {
		return m.at != none && !m.damaged && b.stores[m.at].balancesLeases() && b.uneven(r.leader, m.at) &&
			b.fits(r, r.leader, m.at) && b.wantsLeaseOn(r, m.at)
	})
}

// replaceable returns the fullest store of a voter whose place a replica in a zone can take without a worse score, or none.
func (p *planner) replaceable(r *plannedRange, zone int) int {
	now, best := p.score(r, none, none), none
	for _, m := range r.voters {
		if !m.kept && p.score(r, m.at, zone).compare(now) <= 0 && (best == none || p.relief(r, m.at) > p.relief(r, best)) {
			best = m.at
		}
	}
	return best
}
