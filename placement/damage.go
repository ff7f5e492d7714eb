package placement

import (
	"cmp"
	"slices"
	"time"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/protocol/version"
	"github.com/locuskv/locus/internal/topology"
)

// Stores report their replicas that the replica check has found damaged, and the planner replaces them (repair.go).
//
// Rule O15: Automatic repair is limited to one store per day.
// The placement driver records the store in the system range (conf/repair), so the limit holds across drivers. Damage
// on a second store, or on the same store again within a week, waits for "locus range check --repair" (RepairRange).
// The other ranges on a store with damage are checked immediately.
//
// Without it: a bug in the check deletes good replicas throughout the cluster.
//
// Tests: TestO15RepairsGoToOneStore, TestRepairIsNotRepeated; in server, TestO14DamageIsRepairedOnThreeNodes; in
// server/checker, TestO15TheOtherRangesOfADamagedStoreAreChecked.

const (
	repairWindow = 24 * time.Hour
	repairAgain  = 7 * 24 * time.Hour
	maxDamage    = 256 // damaged replicas named in a status
)

// damage is a voter that is known to be damaged.
type damage struct {
	r *rangeState
	topology.Replica
}

// damages lists the damaged replicas that descriptors still have, by range. One whose repair has begun stays damaged even
// if its store restarts and forgets that.
func (c *cluster) damages() (out []damage) {
	add := func(r *rangeState, id ids.ReplicaID) {
		if rep, ok := r.desc.Replica(id); ok {
			out = append(out, damage{r, rep})
		}
	}
	for _, n := range c.nodes {
		for _, m := range n.info.GetChecks().GetDamaged() {
			if r := c.ranges[ids.RangeID(m.RangeId)]; r != nil && !slices.Contains(r.toRepair, ids.ReplicaID(m.ReplicaId)) {
				add(r, ids.ReplicaID(m.ReplicaId))
			}
		}
	}
	for _, r := range c.repaired {
		for _, id := range r.toRepair {
			add(r, id)
		}
	}
	slices.SortFunc(out, func(a, b damage) int { return cmp.Or(cmp.Compare(a.r.id, b.r.id), cmp.Compare(a.ID, b.ID)) })
	return out
}

func (x damage) repairing() bool { return slices.Contains(x.r.toRepair, x.ID) }

// allowRepair lets the planner replace a damaged replica.
func (d *core) allowRepair(x damage) {
	if len(x.r.toRepair) == 0 {
		d.cl.repaired = append(d.cl.repaired, x.r)
	}
	x.r.toRepair, x.r.repairedOn = append(x.r.toRepair, x.ID), append(x.r.repairedOn, x.Store)
	d.replan = true
	d.cl.touch(x.r)
}

// beginRepairs allows the repairs that need nobody's word. A range whose new replica on the same store is damaged again
// gets none: it would be copied for a whole day.
func (d *core) beginRepairs() {
	if d.needVersion(version.Placement) != nil {
		return
	}
	for _, x := range d.cl.damages() {
		if x.repairing() || slices.Contains(x.r.repairedOn, x.Store) {
			continue
		}
		switch recent := d.recentRepairs(repairWindow); {
		case len(recent) > 0 && recent[0].StoreId == uint64(x.Store):
			d.allowRepair(x)
		case len(recent) == 0 && len(d.jobs) == 0 && !d.writing:
			d.openRepairWindow(x.Store)
		}
	}
}

// openRepairWindow records that repairs go to a store, unless they did so within the last week.
func (d *core) openRepairWindow(store ids.StoreID) {
	week := d.recentRepairs(repairAgain)
	if slices.ContainsFunc(week, func(r *locuspb.Repair) bool { return r.StoreId == uint64(store) }) {
		return
	}
	record := &locuspb.Repairs{Repairs: append(week, &locuspb.Repair{StoreId: uint64(store), Began: uint64(d.clock)})}
	d.enqueue(job{
		prepare: func() ([]*locuspb.Mutation, error) {
			return []*locuspb.Mutation{putMessage(recordKey(keyRepair), record)}, nil
		},
		commit: func() { d.cat.repairs = record.Repairs },
	})
}

func (d *core) recentRepairs(within time.Duration) []*locuspb.Repair {
	return slices.DeleteFunc(slices.Clone(d.cat.repairs), func(r *locuspb.Repair) bool {
		return d.clock.Time().Sub(hlc.Timestamp(r.Began).Time()) >= within
	})
}

// RepairRange allows the replacement of a range's damaged replicas, and returns their stores. The driver keeps this in
// memory: the caller repeats the request until they are gone.
func (d *Driver) RepairRange(id ids.RangeID) (stores []uint64, err error) {
	d.step(func(c *core) {
		if err = c.ready(); err == nil && c.cl.ranges[id] == nil {
			err = c.unknownRange(id)
		}
		if err != nil {
			return
		}
		for _, x := range c.cl.damages() {
			if x.r.id != id {
				continue
			}
			stores = append(stores, uint64(x.Store))
			if !x.repairing() {
				c.allowRepair(x)
			}
		}
	})
	return stores, err
}

func (d *core) describeDamage(s *locuspb.StatusResponse) {
	all := d.cl.damages()
	for _, x := range all[:min(len(all), maxDamage)] {
		s.Damage = append(s.Damage, &locuspb.Damage{RangeId: uint64(x.r.id), StoreId: uint64(x.Store), Repairing: x.repairing()})
	}
}
