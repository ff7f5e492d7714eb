package placement

import (
	"fmt"
	"slices"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/ids"
)

// Ranges with a replica on a store whose disk is nearly full take no puts. So the planner drains such stores: their
// replicas move to other stores that have room. This terminates for two reasons:
//
//   - A copy begins only if the target's disk keeps a margin of free space after it, with all copies under way to that
//     store counted as complete (keepsFree). So no copy fills the next disk.
//   - Balancing moves replicas only to stores that keep a larger margin. So replicas return to a drained store
//     only when its disk has much more free space than when they left.
//
// A replica that no other store can take stays where it is, and the status says so.

// Margins of free space that a store keeps after it gets a replica, in percent of the free space below which it is
// nearly full.
const (
	repairMargin  = 100 // the lowest, as replacing a missing replica is worth a fuller disk
	drainMargin   = 125 // above 110, at which a store stops being nearly full
	balanceMargin = 150
)

// copyShare is how many times the size of a range its copy takes until it is complete: it arrives in a file, which the
// store then writes to its engine.
const copyShare = 2

// keepsFree says whether the store's disk still has the margin of free space after it gets a replica of the range.
func (s *storeLoad) keepsFree(r *plannedRange, margin uint64) bool {
	if s.NearlyFull {
		return false
	}
	if s.Capacity == 0 {
		return true // not known
	}
	return s.Available >= s.needs(r, margin)
}

// needs is how much free space the store must have to get a replica of the range.
func (s *storeLoad) needs(r *plannedRange, margin uint64) uint64 {
	return uint64(float64(s.MinFree)*float64(margin)/100) + s.incoming + copyShare*r.Bytes
}

// drainFullStores begins to move replicas off the stores that are nearly full.
func (p *planner) drainFullStores() {
	for src := range p.stores {
		if s := &p.stores[src]; !s.stays() || !s.NearlyFull {
			continue
		}
		slices.SortFunc(p.rangesOn(src), func(a, b *plannedRange) int { return cheaper(a, b, src) })
		for _, r := range p.rangesOn(src) {
			if r.free && r.hasItsVoters() {
				p.moveOff(r, src, drainMargin, fmt.Sprintf("the disk of store %s is nearly full", p.stores[src].ID))
			}
		}
	}
}

// stuck says whether a store has a voter that no other store has room for. A replica that only waits for its turn to
// move is not stuck. The system range is reported separately: its writes are never refused, so its replica may stay,
// and has to if every node has one.
func (p *planner) stuck(src int) (others, system bool) {
	for _, r := range p.rangesOn(src) {
		if hosts, _ := p.hosts(r, drainMargin); hosts > 0 || len(r.learners) > 0 {
			continue
		}
		if r.Desc.ID == ids.SystemRange {
			system = true
		} else {
			others = true
		}
	}
	return others, system
}

// describeDisks says in the status what is missing because of full disks.
func (d *core) describeDisks(s *locuspb.StatusResponse) {
	if len(s.NearlyFull) == 0 && s.Underreplicated == 0 {
		return
	}
	p := newPlanner(d.planInput(d.o.Now()), d.o.Limits)
	s.Full = d.fullStores(p, s.NearlyFull)
	s.WithoutRoom = p.withoutRoom()
	s.NodesNeeded = uint64(p.nodesNeeded())
}

// fullStores describes the stores that are nearly full.
func (d *core) fullStores(p *planner, stores []uint64) []*locuspb.FullStore {
	var out []*locuspb.FullStore
	for i := range p.stores {
		s := &p.stores[i]
		n := d.cl.nodes[s.ID]
		if slices.Contains(stores, uint64(s.ID)) {
			stuck, systemStays := p.stuck(i)
			out = append(out, &locuspb.FullStore{
				StoreId: uint64(s.ID), Replicas: uint64(len(n.holding)), AvailableBytes: s.Available, MinFreeBytes: s.MinFree,
				Stuck: stuck, SystemStays: systemStays,
			})
		}
	}
	return out
}

// withoutRoom describes the stores that would have to take a replica that some range lacks, and have no room for it. It
// leaves out the stores that are nearly full, which the status lists anyway.
func (p *planner) withoutRoom() (out []*locuspb.FullStore) {
	needs := make([]uint64, len(p.stores)) // the largest that a range needs; 0: no range waits for this store
	alive := 0
	for i := range p.stores {
		if p.stores[i].State != Dead && !p.stores[i].Leaving {
			alive++
		}
	}
	for i := range p.ranges {
		r := &p.ranges[i]
		if len(r.voters)-r.going+len(r.learners) >= min(r.wanted, alive) {
			continue
		}
		if hosts, full := p.hosts(r, repairMargin); hosts == 0 {
			for _, at := range full {
				needs[at] = max(needs[at], p.stores[at].needs(r, repairMargin))
			}
		}
	}
	for i, need := range needs {
		if s := &p.stores[i]; need > 0 && !s.NearlyFull {
			out = append(out, &locuspb.FullStore{StoreId: uint64(s.ID), Replicas: uint64(s.replicas), AvailableBytes: s.Available, MinFreeBytes: need})
		}
	}
	return out
}

// hosts counts the stores that have room for another replica of the range, and lists those that have no room for it.
func (p *planner) hosts(r *plannedRange, margin uint64) (n int, full []int) {
	for i := range p.stores {
		s := &p.stores[i]
		if _, has := r.Desc.On(s.ID); has || !s.stays() || r.forbids(s) {
			continue
		}
		if s.keepsFree(r, margin) {
			n++
		} else {
			full = append(full, i)
		}
	}
	return n, full
}

// nodesNeeded is how many nodes must be added until every range can have all of its replicas on stores with room. A node
// takes one replica of a range, and a range takes puts only when its last replica has left the full disks. The system
// range does not count, because it takes writes in any case.
func (p *planner) nodesNeeded() (most int) {
	for i := range p.ranges {
		r := &p.ranges[i]
		if r.Desc.ID == ids.SystemRange {
			continue
		}
		onFull := 0
		for _, m := range r.voters {
			if m.at >= 0 && m.state == Up && p.stores[m.at].NearlyFull {
				onFull++
			}
		}
		if onFull > 0 {
			hosts, _ := p.hosts(r, drainMargin)
			most = max(most, onFull-hosts-len(r.learners))
		}
	}
	return most
}
