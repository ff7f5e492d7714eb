package placement

import "math"

// Rule L40: One sum judges both the bytes and the number of the stores' replicas.
// Each store adds (bytes² + countWeight × replicas²) / share to the sum. Bytes are in units of the mean range, and the share is
// the size of the store's disk relative to the mean. The sum is lowest if each store has bytes and replicas in proportion to
// its disk. A move for balance begins only if it lowers the sum by a margin, with all moves under way counted as done, so
// balancing terminates. Sizes change, so a range also does not return to a store for half an hour.
//
// Without it: new stores get their share of the count from empty ranges. Or one rule evens out the bytes, and another moves
// the same ranges back to even out the counts.
//
// Tests: TestL40…; in placement/simulate, TestL40…, TestMovesEnd.

const (
	// countWeight is below 1 so that bytes prevail where both can't be even.
	countWeight = 0.25
	// leastUnit is the smallest unit of bytes, so that the sizes of nearly empty ranges move nothing.
	leastUnit = 256 << 10
	// leaderDiscount makes balancing prefer a follower that fits nearly as well as a leader, whose lease must move first.
	leaderDiscount = 0.95
)

// findScales sets the unit of bytes and the shares. A disk whose size is not known has the mean size.
func (p *planner) findScales() {
	var bytes, replicas, capacity, disks float64
	for i := range p.stores {
		s := &p.stores[i]
		bytes = bytes + float64(s.bytes)
		replicas = replicas + float64(s.replicas)
		if s.stays() && s.Capacity > 0 {
			capacity = capacity + float64(s.Capacity)
			disks = disks + 1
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

// byteLevel and countLevel are what the store would have if its disk had the mean size, and were as full.
func (s *storeLoad) byteLevel() float64  { return float64(s.bytes) / s.share }
func (s *storeLoad) countLevel() float64 { return float64(s.replicas) / s.share }

// slope is half of the rate at which the sum grows with the range's replicas on a store that has got `more` of them.
func (p *planner) slope(r *plannedRange, at int, more float64) float64 {
	s := &p.stores[at]
	size := float64(r.Bytes) / p.unit
	return (size*(float64(s.bytes)/p.unit+more*size) + countWeight*(float64(s.replicas)+more)) / s.share
}

// cost is half of what a new replica of the range on a store adds to the sum.
func (p *planner) cost(r *plannedRange, at int) float64 { return p.slope(r, at, 0.5) }

// relief is half of what the removal of the range's replica from a store takes off the sum.
func (p *planner) relief(r *plannedRange, at int) float64 { return p.slope(r, at, -0.5) }

// fit says how well the move of a range would even out two stores; 0 if rule L40 forbids it. The best range has the size by
// which the differences in bytes and in replicas shrink alike. Otherwise ranges would have to be swapped in the end.
func (p *planner) fit(r *plannedRange, src, dst int) float64 {
	if p.slope(r, src, -0.75) < p.slope(r, dst, 0.75) { // the range is more than two thirds of the difference
		return 0
	}
	size := float64(r.Bytes) / p.unit
	fit := (p.slope(r, src, 0) - p.slope(r, dst, 0)) / math.Sqrt(size*size+countWeight)
	if r.leader == src {
		fit *= leaderDiscount
	}
	return fit
}
