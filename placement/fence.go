package placement

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/base/lists"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/topology"
)

// awaitFence calls done once all nodes that the driver hears from know that some keyspaces were dropped. It fails with
// an *api.AmbiguousError if other nodes can still accept writes to one of them.
//
// Rule L50: A drop succeeds only when every majority of the keyspace's ranges has a node that has saved it.
// Such a node says so with each response to its leader, which then acknowledges no command and confirms no read. The
// driver therefore needs no silent leaseholder, but it needs the range's current voters, and it outwaits the lease that
// a silent node may have. A replacement is refused before it changes anything if the silent nodes may be a majority
// already. A plain drop takes effect and fails, because the nodes of a lost range can be decommissioned only after the
// drop.
//
// Without it: a leaseholder is cut off from the driver while a restore replaces its keyspace. It goes on to acknowledge
// writes, which are deleted with the old keyspace.
//
// Also enforced in raftstore/replica_dropped.go.
//
// Tests: TestL50…, also in internal/suites/features.
func (d *core) awaitFence(dropped []uint32, done func(error)) {
	version := d.mapVersion()
	d.awaitVersion(d.then(done, func() {
		unaware := func(n *node) bool { return n.mapVersion < version }
		stores, err := d.unfenced(dropped, unaware)
		someUnaware := slices.ContainsFunc(slices.Collect(maps.Values(d.cl.nodes)), unaware)
		if err == nil && stores == nil && someUnaware && d.o.LeaseLength > 0 {
			d.outwaitLeases(done)
			return
		}
		if stores != nil {
			err = &api.AmbiguousError{Cause: &api.UnavailableError{Reason: fmt.Sprintf("the other nodes have dropped the "+
				"keyspace, but the nodes %v can still accept writes to it, because they are unresponsive or cannot write "+
				"to their disks: repair or decommission them", stores)}}
		}
		d.effect(func() { done(err) })
	}))
}

// outwaitLeases calls done when all leases that are valid now have ended.
func (d *core) outwaitLeases(done func(error)) {
	d.propagations = append(d.propagations, &propagation{notBefore: d.o.Now() + d.o.LeaseLength, waiters: []func(error){done}})
}

// checkReplaceable returns an error if silent nodes may be a majority of one of a keyspace's ranges.
func (d *core) checkReplaceable(ks *locuspb.Keyspace) error {
	stores, err := d.unfenced([]uint32{ks.GetId()}, func(n *node) bool { return d.o.Now()-n.heard >= d.o.SuspectAfter })
	if stores != nil {
		return invalid("keyspace %q is not replaced, because the nodes %v can still accept writes to it: they are "+
			"unresponsive or cannot write to their disks; repair them or, if they are lost, first drop the keyspace or see "+
			"locus recover", ks.Name, stores)
	}
	return err
}

// unfenced returns the nodes that are unaware, or cannot save a drop, if they may be a majority of a range of the
// keyspaces. Otherwise it returns nil. The id 0 stands for no keyspace.
func (d *core) unfenced(keyspaces []uint32, unaware func(*node) bool) ([]ids.StoreID, error) {
	stores := slices.DeleteFunc(slices.Clone(d.cl.storeIDs()), func(s ids.StoreID) bool {
		n := d.cl.nodes[s]
		return !unaware(n) && !n.unsaved
	})
	for _, id := range keyspaces {
		if id == 0 || len(stores) == 0 {
			continue
		}
		wanted := d.replicasOf(cmp.Or(d.cat.byID[ids.KeyspaceID(id)], d.cat.dropped[ids.KeyspaceID(id)]))
		for r := range d.cl.tile().walk(keys.KeyspaceSpan(ids.KeyspaceID(id))) {
			switch {
			case r.source != reported && d.expectsReport(r):
				return nil, &api.UnavailableError{Reason: "the placement driver does not know the keyspace's ranges yet"}
			case r.source != reported || r.mayHaveChanged(stores, wanted) || isMajority(stores, r.desc.Voters()):
				return stores, nil
			}
		}
	}
	return nil, nil
}

// expectsReport reports whether a hole in the tiling may only be waiting for an election or a heartbeat, because the term
// has just begun or a split has just made the range.
func (d *core) expectsReport(hole *rangeState) bool {
	recent := d.o.Now() - 2*d.o.SuspectAfter
	for _, h := range d.cl.halves {
		if h.since > recent && equalKey(h.start, hole.desc.Span.Start) {
			return true
		}
	}
	return d.since > recent
}

// mayHaveChanged reports whether the descriptor of a reported range may be outdated, so that the silent stores could be
// its majority. That is so if the leader is silent, and may have executed an operator that is under way, has timed out, or
// is from an earlier driver. This driver does not know of such an earlier operator, but it can change the voters only by
// promoting a learner, or by removing one of more than the wanted number.
func (r *rangeState) mayHaveChanged(silent []ids.StoreID, wanted int) bool {
	underWay := r.op != nil && r.op.op.GetTransfer() == nil // a transfer changes no voter
	hadOperator := underWay || r.failures > 0
	moving := len(r.desc.Learners()) > 0 || len(r.desc.Voters()) > wanted
	unheard := r.leader == 0 || slices.Contains(silent, r.leader)
	return (hadOperator || moving) && unheard && countOn(silent, r.desc.Replicas) > 0
}

// isMajority reports whether some stores have a majority of the voters. Unlike Descriptor.Quorum, it needs no majority of
// a joint configuration's outgoing voters, because the range can leave that configuration at any moment.
func isMajority(stores []ids.StoreID, voters []topology.Replica) bool {
	return countOn(stores, voters) >= quorum(len(voters))
}

func countOn(stores []ids.StoreID, replicas []topology.Replica) int {
	return lists.Count(replicas, func(rep topology.Replica) bool { return slices.Contains(stores, rep.Store) })
}
