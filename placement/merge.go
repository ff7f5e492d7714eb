package placement

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/protocol/rangesize"
)

// Two neighbours can merge once they have their replicas on the same stores. The planner arranges the candidates in
// disjoint pairs, and moves the replicas of each right range to the stores of its left range. The closest neighbours are
// paired first and each move brings a pair closer, so the moves end although no plan remembers the pairs of the last.

// Neighbour is the range on the right of a range, with which it is allowed to merge.
type Neighbour struct {
	Range ids.RangeID // 0: there is none
	// Requested says that a user asked for the merge, so the two need not be small and idle.
	Requested bool
	// Refusal is why an attempt failed a moment ago. No other is planned while it is set.
	Refusal string
	// Below is the size below which the two must be together, unless the merge is requested. Default: a quarter of
	// Limits.MaxRangeBytes.
	Below uint64
}

// mergePair is two neighbours that should merge.
type mergePair struct {
	left, right *plannedRange
	missing     int // stores of left that have no replica of right
}

// pairNeighbours chooses the pairs of this plan.
func (p *planner) pairNeighbours() {
	candidates := p.mergeCandidates()
	slices.SortStableFunc(candidates, func(a, b mergePair) int {
		return cmp.Or(
			first(a.running(), b.running()), first(a.left.Right.Requested, b.left.Right.Requested),
			first(!a.right.hasItsVoters(), !b.right.hasItsVoters()), cmp.Compare(a.missing, b.missing))
	})
	for _, c := range candidates {
		if c.left.paired || c.right.paired {
			p.deferred = append(p.deferred, c)
			continue
		}
		c.left.paired = true
		c.right.paired = true
		c.right.mergesInto = c.left
		p.pairs = append(p.pairs, c)
		for i := range c.right.voters { // a founder may have to go, so the leaseholder decides whether its history is needed
			m := &c.right.voters[i]
			m.kept = m.kept && slices.Contains(c.right.Kept, m.ID)
		}
		if c.running() {
			p.merges++
			c.right.free = false
		}
	}
}

func (c mergePair) running() bool { return c.left.Pending.GetMerge() != nil }

// mergeCandidates lists all neighbours that should merge. A range can be in two of the pairs.
func (p *planner) mergeCandidates() (out []mergePair) {
	lefts := map[ids.RangeID]*plannedRange{} // by the id of the right neighbour
	for i := range p.ranges {
		if r := &p.ranges[i]; r.Right.Range != 0 {
			lefts[r.Right.Range] = r
		}
	}
	for i := range p.ranges {
		c := mergePair{left: lefts[p.ranges[i].Desc.ID], right: &p.ranges[i]}
		if c.left == nil {
			continue
		}
		room := true
		for _, m := range c.left.voters {
			if !c.right.isOn(m) {
				c.missing++
				room = room && m.at != none && p.suits(c.right, m.at, balanceMargin)
			}
		}
		if c.running() || c.left.Right.Requested || room && (c.missing == 0 || c.left.complete()) && p.smallAndIdle(c) {
			out = append(out, c)
		}
	}
	return out
}

func (p *planner) smallAndIdle(c mergePair) bool {
	idle := func(r *plannedRange) bool { return r.Cold && r.weight == 1 && r.Split == nil }
	below := cmp.Or(c.left.Right.Below, p.lim.sizes().MergeBelow(rangesize.Keyspace{}))
	return idle(c.left) && idle(c.right) && c.left.Bytes+c.right.Bytes < below
}

// isOn says whether the range has a replica on the store of m, or is about to get one.
func (r *plannedRange) isOn(m member) bool {
	_, has := r.Desc.On(m.Store)
	return has || m.at != none && m.at == r.adding
}

// mergeRanges plans the next step of each pair.
func (p *planner) mergeRanges() {
	for _, c := range p.pairs {
		l, r := c.left, c.right
		switch why := c.obstacle(); {
		case why != "":
			c.note((*plannedRange).waits, "%s", why)
		case c.missing > 0 || len(l.voters) != len(r.voters):
			c.note((*plannedRange).waits, "the replicas of range %d have to move to the same stores", r.Desc.ID)
			p.colocate(c)
		case p.ingesting(l) != 0:
			c.note((*plannedRange).queues, "%s is receiving a large range", p.ingesting(l))
		case p.merges >= p.lim.Merges:
			c.note((*plannedRange).queues, "%d other pairs of ranges are being merged", p.merges)
		default:
			reason := "both ranges are small and idle"
			if l.Right.Requested {
				reason = "asked for"
			}
			p.merges++
			p.emit(l, mergeWith(r), reason)
			r.free = false
			if e := r.explanation; e != nil {
				e.Next = fmt.Sprintf(mergeIntoStep, l.Desc.ID)
				e.Waits = ""
				e.Queued = false
			}
		}
	}
	p.explainDeferred()
}

// ingesting returns a store of the range that may be ingesting a large snapshot; 0 if there is none.
//
// Rule M12: No merge begins on a store that receives a large range.
// A frozen range waits for a checkpoint of each of its stores (rule M3), and a store takes none while it ingests a snapshot
// (rule E4). So a merge waits while a replica of a large range on one of its stores has not caught up.
//
// Without it: the ingest outlasts the merge's time limit, and requests to the right range wait for three seconds at each
// attempt.
//
// Tests: TestM12….
func (p *planner) ingesting(r *plannedRange) ids.StoreID {
	for _, m := range r.voters {
		if m.at != none && p.stores[m.at].ingesting {
			return m.Store
		}
	}
	return 0
}

// obstacle says why the pair can't merge at present; empty if it can.
func (c mergePair) obstacle() string {
	return cmp.Or(c.left.Right.Refusal, c.left.mergeObstacle(), c.right.mergeObstacle())
}

// mergeObstacle says why the range can't take part in a merge at present; empty if it can.
func (r *plannedRange) mergeObstacle() string {
	switch i := slices.IndexFunc(r.voters, func(m member) bool { return !m.ready }); {
	case r.leader == none:
		return fmt.Sprintf("range %d has no leaseholder", r.Desc.ID)
	case i >= 0:
		return r.voters[i].whyNotReady()
	case !r.free || r.going > 0 || len(r.learners) > 0 || len(r.voters) > r.wanted:
		return fmt.Sprintf("the replicas or the lease of range %d are being moved", r.Desc.ID)
	}
	return ""
}

// colocate begins to move a replica of the right range to a store of the left range, unless its zones would be worse.
func (p *planner) colocate(c mergePair) {
	r := c.right
	if p.moves >= p.lim.Moves || !p.settled || !r.complete() {
		return
	}
	for _, to := range c.left.voters {
		for _, from := range r.voters {
			if !c.left.isOn(from) && !from.kept && p.canHost(r, to.at, balanceMargin) &&
				p.score(r, from.at, p.stores[to.at].zone).compare(p.score(r, none, none)) <= 0 {
				p.beginMoveOf(r, from.at, to.at, fmt.Sprintf("it is to be merged into range %d", c.left.Desc.ID))
				return
			}
		}
	}
}

// compareRemovals orders two stores of a range by how well it can do without them, the more dispensable first. Zones
// decide, and then the stores of the range into which it is to be merged.
func (p *planner) compareRemovals(r *plannedRange, a, b int) int {
	apart := func(at int) bool {
		return r.mergesInto != nil && !slices.ContainsFunc(r.mergesInto.voters, func(m member) bool { return m.at == at })
	}
	return cmp.Or(p.score(r, a, none).compare(p.score(r, b, none)), first(apart(a), apart(b)))
}

func mergeWith(right *plannedRange) *locuspb.Operator {
	d := right.Desc
	step := &locuspb.MergeRight{RangeId: uint64(d.ID), ConfEpoch: d.Epoch.Conf, BoundsEpoch: d.Epoch.Bounds}
	return &locuspb.Operator{Step: &locuspb.Operator_Merge{Merge: step}}
}
