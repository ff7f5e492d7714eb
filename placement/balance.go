package placement

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/locuskv/locus/internal/protocol/rangesize"
)

// Replicas are balanced by number. A move begins only if the fuller store still has at least as many afterwards as the
// emptier one, and the range's score is no worse. So each lowers the sum of the squares of all counts, and balancing
// terminates. All operators under way are counted as done, so two plans do not fill the same gap.

// replicaBalance is the state of balanceReplicas.
type replicaBalance struct {
	*planner
	up   []int // by load, the emptiest first
	need int   // the smallest difference between two stores that is worth a move
	// on has the ranges that may leave each store. spent has the stores from which none can move in this plan.
	on    [][]*plannedRange
	spent []bool
	// bytes is the size of the replicas on each store, with all moves under way counted as done.
	bytes []int64
}

// balanceReplicas begins moves from the stores with the most replicas to those with the fewest.
func (p *planner) balanceReplicas() {
	b := replicaBalance{planner: p, up: p.storesThat((*storeLoad).stays)}
	if len(b.up) < 2 {
		return
	}
	sum := 0
	for _, i := range b.up {
		sum += p.stores[i].replicas
	}
	b.need = max(2, sum*p.lim.TolerancePercent/(100*len(b.up)))
	for p.moves < p.lim.Moves {
		slices.SortFunc(b.up, func(x, y int) int { return p.stores[x].compare(&p.stores[y]) })
		if !b.beginMove() {
			return
		}
	}
}

// beginMove begins a move between the two stores with the largest difference that have a range which can move. It
// returns false if there are none.
func (b *replicaBalance) beginMove() bool {
	for _, src := range slices.Backward(b.up) {
		if b.stores[src].replicas-b.stores[b.up[0]].replicas < b.need {
			return false
		}
		if b.on == nil {
			b.on = b.rangesByStore(func(r *plannedRange) bool { return r.movable() })
			b.spent, b.bytes = make([]bool, len(b.stores)), b.bytesByStore()
		}
		if !b.spent[src] && b.moveFrom(src) {
			return true
		}
		b.spent[src] = true
	}
	return false
}

// moveFrom begins a move from a store to the emptiest one that can take one of its replicas.
func (b *replicaBalance) moveFrom(src int) bool {
	candidates := make([][]*plannedRange, len(b.zones)) // by the zone that they can move to, made when first needed
	for _, dst := range b.up {
		s, d := &b.stores[src], &b.stores[dst]
		if s.replicas-d.replicas < b.need {
			return false
		}
		if d.NearlyFull || d.Draining || d.NotReady || d.filling >= b.lim.FillsPerStore*fillLarge {
			continue
		}
		if candidates[d.zone] == nil {
			candidates[d.zone] = b.candidates(src, d.zone)
		}
		if r := b.pickMove(src, dst, candidates[d.zone], b.bytes[src]-b.bytes[dst]); r != nil {
			b.bytes[src] -= int64(r.Bytes)
			b.bytes[dst] += int64(r.Bytes)
			b.beginMoveOf(r, src, dst, fmt.Sprintf("balance: %d replicas on store %s, %d on store %s", s.replicas, s.ID, d.replicas, d.ID))
			return true
		}
	}
	return false
}

// candidates lists the ranges whose voter on a store may move to a zone. It passes over those with work whose lease is on
// the store, or should be: balancing by work would bring them back (rule L12). The list is not nil.
func (b *replicaBalance) candidates(src, zone int) []*plannedRange {
	out := []*plannedRange{}
	for _, r := range b.on[src] {
		if !r.free || r.keepsVoterOn(src) || r.weight > 1 && (r.leader == src || b.relieves(r, src)) {
			continue
		}
		if zone == b.stores[src].zone || b.score(r, src, zone).compare(b.score(r, none, none)) <= 0 {
			out = append(out, r)
		}
	}
	return out
}

// bytesByStore returns the initial value of replicaBalance.bytes.
func (p *planner) bytesByStore() []int64 {
	out := make([]int64, len(p.stores))
	for i := range p.stores {
		out[i] = p.stores[i].outsideBytes
	}
	for i := range p.ranges {
		r := &p.ranges[i]
		add := func(at int, replicas int64) {
			if at != none {
				out[at] += replicas * int64(r.Bytes)
			}
		}
		for _, m := range r.voters {
			add(m.at, 1)
		}
		add(r.target(), 1)
		add(r.victimAt(), -1)
	}
	return out
}

// pickMove chooses the range that is cheapest to move from src to dst. Large ranges come first while src has so many more
// bytes that the move evens them out. Otherwise a new store would get its share of the count from small ranges alone.
func (p *planner) pickMove(src, dst int, candidates []*plannedRange, moreBytes int64) (best *plannedRange) {
	evens := func(r *plannedRange) bool { return r.Bytes > rangesize.Small && 2*int64(r.Bytes) <= moreBytes }
	for _, r := range candidates {
		if (best == nil || cmp.Or(first(evens(r), evens(best)), cheaper(r, best, src)) < 0) && p.canHost(r, dst, balanceMargin) &&
			(r.leader != src || p.successor(r) != none || p.couldLead(r, dst)) {
			best = r
		}
	}
	return best
}

// cheaper orders ranges by the cost of moving them off a store: those that it does not lead first, and then the smallest.
func cheaper(a, b *plannedRange, src int) int {
	return cmp.Or(first(a.leader != src, b.leader != src), cmp.Compare(a.Bytes, b.Bytes), cmp.Compare(a.Desc.ID, b.Desc.ID))
}

// beginMoveOf plans the learner on dst that is to replace the range's voter on src.
func (p *planner) beginMoveOf(r *plannedRange, src, dst int, reason string) {
	p.moves++
	p.countLearner(r, dst)
	p.addReplicas(src, -1)
	p.emit(r, addLearner(p.stores[dst].ID), reason)
}

// movable says whether a move for balance may begin.
func (r *plannedRange) movable() bool {
	return r.free && !r.paired && !r.MoveCooldown && r.complete() && r.allReady()
}

// keepsVoterOn says whether the range's voter on a store must not be removed at present.
func (r *plannedRange) keepsVoterOn(src int) bool {
	return slices.ContainsFunc(r.voters, func(m member) bool { return m.at == src && m.kept })
}

func (r *plannedRange) allReady() bool {
	return !slices.ContainsFunc(r.voters, func(m member) bool { return !m.ready })
}

// rangesByStore lists, for each store, the ranges with a voter there that which accepts; nil: all.
func (p *planner) rangesByStore(which func(*plannedRange) bool) [][]*plannedRange {
	out := make([][]*plannedRange, len(p.stores))
	for i := range p.ranges {
		r := &p.ranges[i]
		if which != nil && !which(r) {
			continue
		}
		for _, m := range r.voters {
			if m.at >= 0 {
				out[m.at] = append(out[m.at], r)
			}
		}
	}
	return out
}

func (p *planner) storesThat(accept func(*storeLoad) bool) (out []int) {
	for i := range p.stores {
		if accept(&p.stores[i]) {
			out = append(out, i)
		}
	}
	return out
}
