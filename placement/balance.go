package placement

import (
	"cmp"
	"fmt"
	"math"
	"slices"

	"github.com/dustin/go-humanize"
)

// measure is something that the stores should have in proportion to their disks.
type measure struct {
	level func(*storeLoad) float64
	// tolerance is the accepted difference between two stores, as a multiple of Limits.TolerancePercent.
	tolerance int
	least     float64 // no smaller difference counts
	describe  func(src, dst *storeLoad) string
}

// measures are in the order in which they are balanced. Sizes are estimates that change all the time, so their tolerance is
// wider.
var measures = []measure{
	{(*storeLoad).byteLevel, 2, leastUnit, func(src, dst *storeLoad) string {
		return fmt.Sprintf("balance: %s on store %s, %s on store %s", src.usage(), src.ID, dst.usage(), dst.ID)
	}},
	{(*storeLoad).countLevel, 1, 1, func(src, dst *storeLoad) string {
		return fmt.Sprintf("balance: %d replicas on store %s, %d on store %s", src.replicas, src.ID, dst.replicas, dst.ID)
	}},
}

func (s *storeLoad) usage() string {
	text := humanize.IBytes(uint64(max(s.bytes, 0)))
	if s.Capacity > 0 {
		text += " of " + humanize.IBytes(s.Capacity)
	}
	return text
}

// balancePass says which moves a replicaBalance looks for.
type balancePass uint8

const (
	acrossMean balancePass = iota // from a store above the mean to one below it
	anyPair
	explainOnly // those that can't begin at present; they are noted, and not planned
)

// targetSearch is the number of stores after which the search for the target of a store's replicas ends.
const targetSearch = 16

// replicaBalance evens out one measure.
type replicaBalance struct {
	*planner
	measure
	pass       balancePass
	up         []int   // by level, the emptiest first
	mean, need float64 // need is the smallest difference between two stores that is worth a move
	spent      []bool  // the stores from which no replica can move in this pass
}

// balanceReplicas begins moves from the fullest stores to the emptiest.
//
// A replica that moves between two stores on the same side of the mean will probably be copied again, so such moves wait
// until there are no others. They are needed where regions or rules give groups of stores different shares.
func (p *planner) balanceReplicas() {
	p.balance(acrossMean)
	if p.moves == 0 {
		p.balance(anyPair)
	}
}

func (p *planner) balance(pass balancePass) {
	up := p.storesThat((*storeLoad).stays)
	for _, m := range measures {
		b := replicaBalance{planner: p, measure: m, pass: pass, up: up, spent: make([]bool, len(p.stores))}
		for _, at := range up {
			b.mean += b.levelOf(at) * p.stores[at].share / float64(len(up))
		}
		b.need = max(m.least, math.Floor(b.mean*float64(m.tolerance*p.lim.TolerancePercent)/100))
		for (pass == explainOnly || p.mayBalance()) && b.beginMove() {
		}
	}
}

// mayBalance says whether few enough ranges have a learner for another move to begin that only serves balance.
func (p *planner) mayBalance() bool { return p.moves+p.parked < p.lim.Moves }

func (b *replicaBalance) levelOf(at int) float64 { return b.level(&b.stores[at]) }

// uneven says whether the difference between two stores is worth a move in this pass.
func (b *replicaBalance) uneven(src, dst int) bool {
	from, to := b.levelOf(src), b.levelOf(dst)
	return from-to >= b.need && (b.pass != acrossMean || from > b.mean && to < b.mean)
}

// beginMove begins a move between the two stores with the largest difference that have a range which can move. It
// returns false if there are none.
func (b *replicaBalance) beginMove() bool {
	slices.SortFunc(b.up, func(x, y int) int {
		return cmp.Or(cmp.Compare(b.levelOf(x), b.levelOf(y)), b.stores[x].compare(&b.stores[y]))
	})
	for _, src := range slices.Backward(b.up) {
		if !b.uneven(src, b.up[0]) {
			return false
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
	tried := make([]int, len(b.zones))
	for _, dst := range b.up {
		s, d := &b.stores[src], &b.stores[dst]
		if !b.uneven(src, dst) {
			return false
		}
		busy := b.pass != explainOnly && d.filling >= b.lim.FillsPerStore*fillLarge
		if busy || d.NearlyFull || d.Draining || d.NotReady || d.Slow || tried[d.zone] == targetSearch {
			continue
		}
		tried[d.zone]++
		if tried[d.zone] == 1 {
			candidates[d.zone] = b.candidates(src, d.zone)
		}
		switch r := b.pickMove(src, dst, candidates[d.zone]); {
		case r == nil:
		case b.pass == explainOnly:
			b.explainMove(r, src, dst)
			return true
		case b.mayFill(r, dst):
			b.beginMoveOf(r, src, dst, b.describe(s, d))
			return true
		}
	}
	return false
}

// candidates lists the ranges whose voter on a store may move to a zone. It passes over those with work whose lease is on
// the store, or should be: balancing by work would bring them back (rule L12).
func (b *replicaBalance) candidates(src, zone int) (out []*plannedRange) {
	for _, r := range b.rangesOn(src) {
		if !r.movable() || b.pass != explainOnly && r.voterOn(src).kept || r.weight > 1 && (r.leader == src || b.relieves(r, src)) {
			continue
		}
		if zone == b.stores[src].zone || b.score(r, src, zone).compare(b.score(r, none, none)) <= 0 {
			out = append(out, r)
		}
	}
	return out
}

// pickMove chooses the range whose move evens out two stores best, or nil if none does.
func (b *replicaBalance) pickMove(src, dst int, candidates []*plannedRange) (best *plannedRange) {
	most := 0.0
	for _, r := range candidates {
		fit := b.fit(r, src, dst)
		if fit == 0 || best != nil && cmp.Or(cmp.Compare(most, fit), cheaper(r, best, src)) > 0 {
			continue
		}
		if b.suits(r, dst, balanceMargin) && (b.pass == explainOnly || !slices.Contains(r.left, b.stores[dst].ID)) &&
			(r.leader != src || b.successor(r) != none || b.couldLead(r, dst)) {
			best, most = r, fit
		}
	}
	return best
}

// cheaper orders ranges by the cost of moving them off a store: those that it does not lead first, and then the smallest.
func cheaper(a, b *plannedRange, src int) int {
	return cmp.Or(first(a.leader != src, b.leader != src), cmp.Compare(a.Bytes, b.Bytes), cmp.Compare(a.Desc.ID, b.Desc.ID))
}

// explainMove notes why a move for balance does not begin, and counts it as done.
func (p *planner) explainMove(r *plannedRange, src, dst int) {
	step := fmt.Sprintf("move its replica from %s to %s for balance", p.stores[src].ID, p.stores[dst].ID)
	switch pause := p.pause(); {
	case pause != "":
		r.waits(step, "%s", pause)
	case r.voterOn(src).kept:
		r.waitsForHistory(step)
	case slices.Contains(r.left, p.stores[dst].ID):
		r.waits(step, "it has left that node within the last %.0f minutes", leftFor.Minutes())
	default:
		r.queues(step, "other ranges are being moved")
	}
	r.free = false
	p.addReplicas(r, src, -1)
	p.addReplicas(r, dst, 1)
}

// beginMoveOf plans the learner on dst that is to replace the range's voter on src.
//
// Rule L41: A range is copied only if the copy will stay.
// The operator names the voter that is to go, and the leaseholder refuses the learner if it would refuse that removal (rule
// C9). If the removal is refused later all the same, the learner waits. The move ends as it was planned, even if the loads
// have changed. A move that the rules require also begins if the voter has to stay for a while.
//
// Without it: the driver copies a range, is refused the removal, and discards the copy.
//
// Tests: TestKeptReplicas; in raftstore, TestL41…; in internal/suites/regions, TestGrowth.
func (p *planner) beginMoveOf(r *plannedRange, src, dst int, reason string) {
	p.moves++
	p.countLearner(r, dst)
	p.addReplicas(r, src, -1)
	op := addLearner(p.stores[dst].ID)
	if m := r.voterOn(src); !m.kept {
		op.GetAddLearner().Replaces = uint64(m.ID)
	}
	p.emit(r, op, reason)
}

// movable says whether a move for balance may begin.
func (r *plannedRange) movable() bool {
	return r.free && !r.paired && !r.MoveCooldown && r.complete() && r.allReady()
}

// voterOn REQUIRES that the range has a voter on the store.
func (r *plannedRange) voterOn(at int) *member {
	return &r.voters[slices.IndexFunc(r.voters, func(m member) bool { return m.at == at })]
}

func (r *plannedRange) allReady() bool {
	return !slices.ContainsFunc(r.voters, func(m member) bool { return !m.ready })
}

// rangesOn lists the ranges with a voter on a store.
func (p *planner) rangesOn(at int) []*plannedRange {
	if p.byStore == nil {
		p.byStore = make([][]*plannedRange, len(p.stores))
		for i := range p.ranges {
			for _, m := range p.ranges[i].voters {
				if m.at != none {
					p.byStore[m.at] = append(p.byStore[m.at], &p.ranges[i])
				}
			}
		}
	}
	return p.byStore[at]
}

func (p *planner) storesThat(accept func(*storeLoad) bool) (out []int) {
	for i := range p.stores {
		if accept(&p.stores[i]) {
			out = append(out, i)
		}
	}
	return out
}
