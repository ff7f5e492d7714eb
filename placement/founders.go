package placement

import (
	"maps"
	"slices"
	"time"

	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/locality"
	"github.com/locuskv/locus/internal/topology"
)

// The range of a new keyspace is split off the tail, and begins with the replicas of the tail. One of these often can
// be read further back than the others, for example that of the cluster's first node. The leaseholder would refuse to
// remove it for a retention window (rule C9), and the first node would keep a replica of every new range for so long.
//
// But nobody can have written to a keyspace before it existed. So a replica that was a caught-up voter of the tail just
// before the keyspace was recorded has all history that the range needs. Such a replica is a *founder*. While a founder
// is up and stays, another replica may be removed however far back it can be read, and the driver says so
// (Operator.repair). The only cost: a read at a timestamp from before the keyspace existed may fail with
// *api.TimestampUnavailableError instead of finding nothing.
//
// Founders are known for a retention window at most, to the driver that has created the keyspace. Without them, the
// leaseholder decides alone.

// foundedFor is for how long founders matter. Afterwards each replica that is as old as the keyspace covers the window.
const foundedFor = 11 * time.Minute

// noteFounders notes the founders of a keyspace that is about to be recorded. REQUIRES: it is not recorded yet, so that
// nobody can write to it. If the record is never written, the founders do no harm.
func (d *core) noteFounders(id ids.KeyspaceID, now time.Duration) {
	begin := keys.KeyspacePrefix(id)
	r, ok := d.cl.tile().at(begin)
	if !ok || !equalKey(r.desc.Span.Start, begin) {
		return // another keyspace is still to be split off here; its founders are those of this keyspace, too
	}
	// A voter that is behind may get a snapshot after the keyspace is recorded. In a tail that was split off a moment
	// ago all followers seem to be behind, but it has inherited the founders of the keyspace before.
	before := d.cl.founders(r)
	r.founders = slices.DeleteFunc(voterIDs(r.desc), func(id ids.ReplicaID) bool {
		rep, _ := r.desc.Replica(id)
		return rep.Store != r.leader && !d.voterReady(r, rep.Store) && !slices.Contains(before, id)
	})
	r.foundersUntil = now + foundedFor
	maps.DeleteFunc(d.cl.children, func(_ ids.RangeID, c *childOf) bool { return now >= c.until })
}

// inherit gives the founders of a range to the one that a split makes of its right part. The new range has replicas
// with new ids on the same stores.
func (d *core) inherit(from *rangeState, child ids.RangeID) {
	if len(d.cl.founders(from)) == 0 {
		return
	}
	c := &childOf{until: from.foundersUntil}
	for _, rep := range from.desc.Replicas {
		if slices.Contains(from.founders, rep.ID) {
			c.stores = append(c.stores, rep.Store)
		}
	}
	d.cl.children[child] = c
}

// childOf is what is known of a range that a split is about to make.
type childOf struct {
	stores []ids.StoreID // of the founders
	until  time.Duration
}

// takeFounders completes inherit when the new range is reported for the first time. If its replicas have changed by
// then, the ids don't show which of them it began with.
func (c *cluster) takeFounders(r *rangeState) {
	child := c.children[r.id]
	if child == nil {
		return
	}
	delete(c.children, r.id)
	if r.desc.Epoch.Conf != firstConf {
		return
	}
	r.foundersUntil, r.foundersSince = child.until, c.livenesses
	for _, rep := range r.desc.Replicas {
		if rep.Role == topology.Voter && slices.Contains(child.stores, rep.Store) {
			r.founders = append(r.founders, rep.ID)
		}
	}
}

// firstConf is the configuration epoch of a range that a split has made.
const firstConf = 1

// loseFounders notes that a store was silent. Its replicas may have missed so much that they get a snapshot, and with
// it lose their history.
func (c *cluster) loseFounders(n *node) {
	c.livenesses++
	n.stateSince = c.livenesses
	for _, child := range c.children {
		child.stores = slices.DeleteFunc(child.stores, func(id ids.StoreID) bool { return id == n.id })
	}
}

// founders returns a range's founders, without those that it has lost since the last call.
func (c *cluster) founders(r *rangeState) []ids.ReplicaID {
	r.founders = slices.DeleteFunc(r.founders, func(id ids.ReplicaID) bool {
		rep, ok := r.desc.Replica(id)
		return !ok || c.nodes[rep.Store] == nil || c.nodes[rep.Store].stateSince > r.foundersSince
	})
	r.foundersSince = c.livenesses
	return r.founders
}

// foundersOf lists the founders that a range still has. The keys of the tail belong to no keyspace yet, so that each of
// its voters has all history that is needed. So have those that a range gets for its rules before its creation ends.
func (d *core) foundersOf(now time.Duration, r *rangeState) []ids.ReplicaID {
	if id, ok := keys.KeyspaceOf(r.desc.Span.Start); ok && uint64(id) >= d.cat.nextKeyspace {
		return voterIDs(r.desc)
	}
	if locality.BeingPlaced(d.keyspaceOf(r)) {
		r.founders = voterIDs(r.desc)
		r.foundersUntil = now + foundedFor
		r.foundersSince = d.cl.livenesses
	}
	if now >= r.foundersUntil {
		r.founders = nil
	}
	return d.cl.founders(r)
}

func voterIDs(d *topology.Descriptor) []ids.ReplicaID {
	var out []ids.ReplicaID
	for _, rep := range d.Replicas {
		if rep.Role == topology.Voter {
			out = append(out, rep.ID)
		}
	}
	return out
}

// keepsFounder says whether the range has a founder that is up and caught up, apart from some replicas.
func (r *plannedRange) keepsFounder(removed ...uint64) bool {
	return slices.ContainsFunc(r.voters, func(m member) bool { return m.founder && !slices.Contains(removed, uint64(m.ID)) })
}

// keepFounders keeps balancing from trying to remove the last founder, which the leaseholder would refuse.
func (p *planner) keepFounders(r *plannedRange) {
	for i := range r.voters {
		m := &r.voters[i]
		others := r.keepsFounder(uint64(m.ID))
		if m.going { // its removal is tried in any case
			m.kept = m.kept && !others
		} else if m.founder && !others && !p.stores[m.at].NearlyFull {
			m.kept = true
		}
	}
}
