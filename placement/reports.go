package placement

import (
	"maps"
	"slices"
	"time"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/base/ordered"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/topology"
)

// inventory is what the reports of a store say of its replicas.
type inventory struct {
	leading, holding map[ids.RangeID]bool
	// strays are the held ranges that may have removed their replica on the store.
	strays ordered.Map[ids.RangeID, struct{}]
}

// follows says whether a heartbeat can be applied to what is known of the node. The report of a node that sends pages
// repeats what its unanswered reports said, so it can also replace one of those (rule L34).
func (n *node) follows(req *locuspb.HeartbeatRequest) bool {
	return req.Base == 0 || req.First || req.Base == n.clock || req.Position != nil && req.Base == n.base
}

// takeReplicas applies what a heartbeat says of replicas.
func (c *cluster) takeReplicas(now time.Duration, n *node, req *locuspb.HeartbeatRequest) {
	released := req.Released
	n.clock = req.Clock
	n.base = req.Base
	n.reported = !req.More
	if req.Base == 0 || req.First {
		released = nil
		for _, id := range slices.Sorted(maps.Keys(n.leading)) {
			released = append(released, uint64(id))
		}
		n.base, n.inventory = 0, inventory{leading: map[ids.RangeID]bool{}, holding: map[ids.RangeID]bool{}}
	}
	for _, id := range req.Removed {
		delete(n.holding, ids.RangeID(id))
	}
	for _, id := range slices.Concat(req.Holding, req.Added) {
		n.holding[ids.RangeID(id)] = true
		n.checkStray(c.ranges[ids.RangeID(id)])
	}
	for _, id := range released {
		delete(n.leading, ids.RangeID(id))
	}
	for _, m := range req.Leading {
		c.claim(now, n, m)
	}
	for _, id := range released {
		if r := c.ranges[ids.RangeID(id)]; r != nil && r.leader == n.id && !n.leading[r.id] {
			r.keepReport(now)
			r.leader = 0
			c.change(r)
		}
	}
}

// claim takes a node's report of a range that it leads, unless another one is known to lead it in a later term.
func (c *cluster) claim(now time.Duration, n *node, m *locuspb.RangeReport) {
	var former *node
	var settled *topology.Descriptor
	if r := c.ranges[ids.RangeID(m.GetDescriptor_().GetRangeId())]; r != nil {
		former = c.nodes[r.leader]
		if r.settled {
			settled = r.desc
		}
	}
	r := c.report(now, n.id, m)
	if r == nil {
		return
	}
	if r.leader == n.id {
		if former != nil {
			delete(former.leading, r.id)
		}
		n.leading[r.id] = true
	}
	if r.settled && r.desc != settled {
		for _, other := range c.nodes {
			other.checkStray(r)
		}
	}
}

// isStray says whether the node holds a replica that its range, which may be nil, has removed.
//
// Every descriptor here was reported by its leader in this driver term. It need not be the newest: replica ids rise along
// the range's log, so an id below next_replica_id that is not in the descriptor has been removed for ever, and a replica
// that was added since has a higher id, which the store checks (Invariant: I11). A removed replica may still be needed
// until the leaseholder reports the removal as settled.
func (n *node) isStray(r *rangeState) bool {
	if r == nil || !r.settled {
		return false
	}
	_, has := r.desc.On(n.id)
	return !has && n.holding[r.id]
}

func (n *node) checkStray(r *rangeState) {
	if n.isStray(r) {
		ordered.AsMap(&n.strays).Set(r.id, struct{}{})
	}
}

// gone lists the first replicas that a store holds and that their range has removed.
func (c *cluster) gone(n *node) (out []*locuspb.GoneReplica) {
	var outdated []ids.RangeID
	ordered.AsMap(&n.strays).Scan(func(id ids.RangeID, _ struct{}) bool {
		if r := c.ranges[id]; n.isStray(r) {
			out = append(out, &locuspb.GoneReplica{RangeId: uint64(id), NextReplicaId: uint64(r.desc.NextReplica)})
		} else {
			outdated = append(outdated, id)
		}
		return len(out) < maxGone
	})
	for _, id := range outdated {
		ordered.AsMap(&n.strays).Delete(id)
	}
	return out
}

// holds says whether the node has a replica of a range for which f returns true.
func (n *node) holds(f func(ids.RangeID) bool) bool {
	for id := range n.holding {
		if f(id) {
			return true
		}
	}
	return false
}
