package placement

import "math"

// Rule L40: One sum judges both the bytes and the number of the stores' replicas.
// Each store adds (bytes² + countWeight × replicas²) / share to the sum. Bytes are in units of the mean size of a
// replica, and the share is the size of the store's disk relative to the mean. The sum is lowest if each store has
// bytes and replicas in proportion to its disk. A move for balance begins only if it lowers the sum by a margin, with
// all moves under way counted as done, so balancing terminates. Because the sizes of ranges change, balancing also does
// not move a range back to a store for half an hour after it has left.
//
// Without it: new stores reach their share of the replicas with empty ranges alone. Or one rule evens out the bytes,
// and another moves the same ranges back to even out the counts.
//
// Tests: TestL40…; in placement/simulate, TestL40…, TestMovesEnd.

const (
	// countWeight is below 1 so that bytes prevail where both can't be even.
	countWeight = 0.25
	// leastUnit is the smallest unit of bytes, so that the sizes of nearly empty ranges move nothing.
	leastUnit = 256 << 10
	// leaderDiscount lowers the fit of a leader's replica, whose lease must move first. So balancing prefers to move a
	// follower that fits nearly as well.
	leaderDiscount = 0.95
)

// findScales sets the unit of bytes and the share of each store. A disk of unknown size counts as one of the mean size.
func (p *planner) findScales() {
	var bytes, replicas, capacity, disks float64
	for i := range p.stores {
		s := &p.stores[i]
		bytes += float64(s.bytes)
		replicas += float64(s.replicas)
		if s.stays() && s.Capacity > 0 {
			capacity += float64(s.Capacity)
			disks++
		}
	}
	p.unit = max(leastUnit, bytes/max(replicas, 1))

	for i := range p.stores {
		s := &p.stores[i]
		s.share = 1
		if s.Capacity > 0 && disks > 0 {
			s.share = float64(s.Capacity) * disks / capacity
		}
	}
}

// byteLevel and countLevel are the store's bytes and replicas, scaled to a disk of the mean size.
func (s *storeLoad) byteLevel() float64  { return float64(s.bytes) / s.share }
func (s *storeLoad) countLevel() float64 { return float64(s.replicas) / s.share }

// slope is half the derivative of the sum of rule L40 with respect to the number of replicas of r on a store, at the
// point where the store has gained `more` of them. The sum is quadratic, so the slope at the middle of a step gives the
// exact change over that step.
func (p *planner) slope(r *plannedRange, at int, more float64) float64 {
	s := &p.stores[at]
	size := float64(r.Bytes) / p.unit
	return (size*(float64(s.bytes)/p.unit+more*size) + countWeight*(float64(s.replicas)+more)) / s.share
}

// cost is half of what a new replica of the range on a store adds to the sum.
func (p *planner) cost(r *plannedRange, at int) float64 { return p.slope(r, at, 0.5) }

// relief is half of what the removal of the range's replica from a store takes off the sum.
func (p *planner) relief(r *plannedRange, at int) float64 { return p.slope(r, at, -0.5) }

// fit rates how well the move of a range would even out two stores. It is 0 if the move would not lower the sum by the
// margin that rule L40 requires. The best range has the size with which the differences in bytes and in replicas shrink
// in the same proportion. With other ranges one difference would remain, and only swaps could remove it.
func (p *planner) fit(r *plannedRange, src, dst int) float64 {
	// The margin: a range must not make up more than two thirds of the difference between the stores.
	if p.slope(r, src, -0.75) < p.slope(r, dst, 0.75) {
		return 0
	}

	size := float64(r.Bytes) / p.unit
	fit := (p.slope(r, src, 0) - p.slope(r, dst, 0)) / math.Sqrt(size*size+countWeight)
	if r.leader == src {
		fit *= leaderDiscount
	}
	return fit
}
