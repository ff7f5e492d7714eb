package simulate

import (
	"context"
	"math"
	"slices"
	"time"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/topology"
	"github.com/locuskv/locus/placement"
)

const (
	// DefaultRate is the default of the rate of copies, which is that of a node.
	DefaultRate = 64 << 20
	// step is the time from a plan until its operators are executed and reported.
	step = 250 * time.Millisecond
	// leaseCooldown is the driver's default: for so long balancing leaves a lease where it has moved it.
	leaseCooldown = 10 * time.Second
	// applied is the index of every range's log.
	applied = 1
)

// Result is what has happened in a simulation.
type Result struct {
	Time      time.Duration // until the last step
	Copies    int           // replicas that were made
	Bytes     uint64        // in these
	Transfers int           // of leases
	Merges    int
	Stores    []StoreResult // in the order of Cluster.Stores
	// Unmet are the ranges that are not as they should be in the end, with the reasons.
	Unmet []placement.Explanation
}

// StoreResult is what a store had before and after.
type StoreResult struct {
	Store
	Before, After Share
}

// Share is what a store has of the ranges.
type Share struct {
	Replicas, Leases int
	Bytes            uint64
	Work             time.Duration // of the ranges that it leads
}

// Run simulates a cluster until nothing moves any more, or ctx ends. rate is the bytes per second that a store sends, and
// receives. REQUIRES: the cluster is valid, and rate is above 0.
func Run(ctx context.Context, c *Cluster, rate uint64) (Result, error) {
	w := newWorld(c, rate)
	before := w.shares()
	for w.advance() {
		if err := ctx.Err(); err != nil {
			return Result{}, err
		}
	}
	for i, after := range w.shares() {
		w.result.Stores = append(w.result.Stores, StoreResult{c.Stores[i], before[i], after})
	}
	all := func(*placement.RangeView) bool { return true }
	w.result.Unmet = slices.DeleteFunc(placement.Explain(&w.input, placement.Limits{}, all), func(e placement.Explanation) bool { return e.Fault == "" })
	return w.result, nil
}

// world is a simulated cluster. Its state is the planner's input.
type world struct {
	input   placement.View
	rate    float64
	stores  map[ids.StoreID]int // indexes in the input
	ranges  map[ids.RangeID]*placement.RangeView
	now     time.Duration
	copies  []*copying
	cooling []cooldown // in the order of their ends
	result  Result
}

// copying is a learner that gets the data of its range.
type copying struct {
	id       ids.RangeID
	from, to ids.StoreID
	replica  ids.ReplicaID
	left     float64 // bytes
}

type cooldown struct {
	id    ids.RangeID
	until time.Duration
}

func newWorld(c *Cluster, rate uint64) *world {
	w := &world{rate: float64(rate), stores: map[ids.StoreID]int{}, ranges: map[ids.RangeID]*placement.RangeView{}}
	w.input = placement.View{Settled: true, Ranges: make([]placement.RangeView, len(c.Ranges))}
	staying := 0
	for i, s := range c.Stores {
		// The limit is the default of a node with a large disk.
		v := placement.StoreView{
			ID: s.ID, Region: s.Region, Zone: s.Zone, Draining: s.Draining, Leaving: s.Leaving,
			Capacity: s.Capacity, Available: s.Available, MinFree: min(s.Capacity/20, 4<<30),
		}
		if s.Full {
			v.MinFree = math.MaxUint64
		}
		v.NearlyFull = v.Available < v.MinFree
		if s.Dead {
			v.State = placement.Dead
		} else if !s.Leaving {
			staying++
		}
		w.stores[s.ID], w.input.Stores = i, append(w.input.Stores, v)
	}
	for i, r := range c.Ranges {
		v := &w.input.Ranges[i]
		*v = placement.RangeView{
			Desc: &topology.Descriptor{ID: r.ID, NextReplica: 1}, Applied: applied, Bytes: r.Bytes, Work: r.Work,
			Wanted: w.wanted(r, staying), Zones: r.Zones, LeaseZone: r.LeaseZone, LeaseCooldown: r.ID == ids.SystemRange,
			Regions: r.Regions, LeaseRegion: r.LeaseRegion, Strict: r.Strict,
			Cold: true, Right: placement.Neighbour{Range: r.MergesWith},
		}
		for _, store := range r.Voters {
			addReplica(v, store, topology.Voter, applied)
		}
		v.Leader, w.ranges[r.ID] = w.leader(r), v
	}
	return w
}

func (w *world) store(id ids.StoreID) *placement.StoreView { return &w.input.Stores[w.stores[id]] }

func (w *world) wanted(r Range, staying int) int {
	switch {
	case r.Replicas > 0:
		return r.Replicas
	case r.ID == ids.SystemRange && staying >= 5:
		return 5
	case slices.ContainsFunc(r.Voters, func(id ids.StoreID) bool { return w.store(id).Leaving }):
		return max(1, min(3, staying))
	}
	return 3
}

// leader returns the store that leads a range after an election, if it needs one; 0 if it has no majority.
func (w *world) leader(r Range) ids.StoreID {
	alive := slices.DeleteFunc(slices.Clone(r.Voters), func(id ids.StoreID) bool { return w.store(id).State == placement.Dead })
	switch {
	case 2*len(alive) <= len(r.Voters):
		return 0
	case slices.Contains(alive, r.Leader):
		return r.Leader
	}
	return alive[int(r.ID%ids.RangeID(len(alive)))]
}

func addReplica(r *placement.RangeView, store ids.StoreID, role topology.Role, match ids.Index) ids.ReplicaID {
	id := r.Desc.NextReplica
	r.Desc.NextReplica++
	r.Desc.Replicas = append(r.Desc.Replicas, topology.Replica{Store: store, ID: id, Role: role})
	r.Progress = append(r.Progress, placement.Progress{Replica: id, Match: match, Active: true})
	return id
}

// advance executes one plan, and lets time pass until the next one may differ. It returns false if that is never.
func (w *world) advance() bool {
	ops := placement.Plan(&w.input, placement.Limits{})
	for _, op := range ops {
		w.execute(op)
	}
	if len(ops) > 0 {
		w.pass(step)
		w.result.Time = w.now
		return true
	}
	if len(w.copies)+len(w.cooling) == 0 {
		return false
	}
	w.pass(max(step, w.untilChange()))
	return true
}

func (w *world) execute(op *locuspb.Operator) {
	r := w.ranges[ids.RangeID(op.RangeId)]
	switch s := op.Step.(type) {
	case *locuspb.Operator_AddLearner:
		to := ids.StoreID(s.AddLearner.StoreId)
		w.copies = append(w.copies, &copying{r.Desc.ID, r.Leader, to, addReplica(r, to, topology.Learner, 0), float64(r.Bytes)})
		r.Replacing = ids.ReplicaID(s.AddLearner.Replaces)
		w.result.Copies++
		w.result.Bytes += r.Bytes
	case *locuspb.Operator_Replace:
		for i := range r.Desc.Replicas {
			if rep := &r.Desc.Replicas[i]; slices.Contains(s.Replace.Promote, uint64(rep.ID)) {
				rep.Role = topology.Voter
			}
		}
		for _, id := range s.Replace.Remove {
			w.remove(r, ids.ReplicaID(id))
		}
	case *locuspb.Operator_Remove:
		w.remove(r, ids.ReplicaID(s.Remove.ReplicaId))
	case *locuspb.Operator_Transfer:
		r.Leader, r.LeaseCooldown = ids.StoreID(s.Transfer.StoreId), true
		w.cooling = append(w.cooling, cooldown{r.Desc.ID, w.now + leaseCooldown})
		w.result.Transfers++
	case *locuspb.Operator_Merge:
		w.merge(r, w.ranges[r.Right.Range])
	}
}

// merge extends a range by its right neighbour, and removes that from the input.
func (w *world) merge(left, right *placement.RangeView) {
	left.Bytes = left.Bytes + right.Bytes
	left.Work = left.Work + right.Work
	left.Right = right.Right
	w.result.Merges++
	w.cooling = slices.DeleteFunc(w.cooling, func(c cooldown) bool { return c.id == right.Desc.ID })
	last := len(w.input.Ranges) - 1
	ended := right.Desc.ID
	*right, w.input.Ranges = w.input.Ranges[last], w.input.Ranges[:last]
	w.ranges[right.Desc.ID] = right
	delete(w.ranges, ended)
}

func (w *world) remove(r *placement.RangeView, id ids.ReplicaID) {
	i := slices.IndexFunc(r.Desc.Replicas, func(rep topology.Replica) bool { return rep.ID == id })
	s := w.store(r.Desc.Replicas[i].Store)
	if r.Progress[i].Match > 0 {
		s.Available += r.Bytes
		s.NearlyFull = s.Available < s.MinFree
	} else {
		w.copies = slices.DeleteFunc(w.copies, func(c *copying) bool { return c.id == r.Desc.ID && c.replica == id })
	}
	r.Desc.Replicas, r.Progress = slices.Delete(r.Desc.Replicas, i, i+1), slices.Delete(r.Progress, i, i+1)
}

// rates returns the bytes per second of each copy: its share of the sender's or the receiver's rate, whichever is less.
func (w *world) rates() []float64 {
	sends, receives := map[ids.StoreID]int{}, map[ids.StoreID]int{}
	for _, c := range w.copies {
		sends[c.from]++
		receives[c.to]++
	}
	out := make([]float64, len(w.copies))
	for i, c := range w.copies {
		out[i] = w.rate / float64(max(sends[c.from], receives[c.to]))
	}
	return out
}

// untilChange returns the time until the next copy or cooldown ends, or an hour if that is later.
func (w *world) untilChange() time.Duration {
	seconds := time.Hour.Seconds()
	if len(w.cooling) > 0 {
		seconds = (w.cooling[0].until - w.now).Seconds()
	}
	for i, rate := range w.rates() {
		seconds = min(seconds, w.copies[i].left/rate)
	}
	return time.Duration(seconds*float64(time.Second)) + time.Microsecond
}

// pass lets time pass.
func (w *world) pass(d time.Duration) {
	w.now += d
	for i, rate := range w.rates() {
		w.copies[i].left -= rate * d.Seconds()
	}
	w.copies = slices.DeleteFunc(w.copies, func(c *copying) bool {
		if c.left > 0 {
			return false
		}
		r := w.ranges[c.id]
		r.Progress[slices.IndexFunc(r.Progress, func(p placement.Progress) bool { return p.Replica == c.replica })].Match = applied
		s := w.store(c.to)
		s.Available -= min(s.Available, r.Bytes)
		return true
	})
	for len(w.cooling) > 0 && w.cooling[0].until <= w.now {
		r := w.ranges[w.cooling[0].id]
		r.LeaseCooldown, w.cooling = r.Desc.ID == ids.SystemRange, w.cooling[1:]
	}
}

// shares returns what each store has, in the order of the input.
func (w *world) shares() []Share {
	out := make([]Share, len(w.input.Stores))
	for i := range w.input.Ranges {
		r := &w.input.Ranges[i]
		for _, rep := range r.Desc.Replicas {
			s := &out[w.stores[rep.Store]]
			s.Replicas, s.Bytes = s.Replicas+1, s.Bytes+r.Bytes
			if rep.Store == r.Leader {
				s.Leases, s.Work = s.Leases+1, s.Work+r.Work
			}
		}
	}
	return out
}
