package placement

import (
	"fmt"
	"slices"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/topology"
)

// awaitFence calls done once all nodes that the driver hears from know that some keyspaces were dropped. It fails with
// an *api.AmbiguousError if other nodes can still accept writes to one of them.
//
// Rule L50: A drop succeeds only when every majority of the keyspace's ranges has a node that has saved it.
// Such a node says so with each response to an append, and its leader then acknowledges no command. The driver
// therefore needs neither a silent leaseholder nor a clock, but it needs the range's current voters. A replacement is
// refused before it changes anything if the silent nodes may be a majority already. A plain drop takes effect and fails,
// because the nodes of a lost range can be decommissioned only after the drop.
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
		stores, err := d.unfenced(dropped, func(n *node) bool { return n.mapVersion < version })
		if stores != nil {
			err = &api.AmbiguousError{Cause: &api.UnavailableError{Reason: fmt.Sprintf("the other nodes have dropped the "+
				"keyspace, but the nodes %v can still accept writes to it, because they are unresponsive or cannot write "+
				"to their disks: repair or decommission them", stores)}}
		}
		d.effect(func() { done(err) })
	}))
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
	among := func(rep topology.Replica) bool { return slices.Contains(stores, rep.Store) }
	for _, id := range keyspaces {
		if id == 0 || len(stores) == 0 {
			continue
		}
		for r := range d.cl.tile().walk(keys.KeyspaceSpan(ids.KeyspaceID(id))) {
			switch {
			case r.source != reported && d.o.Now()-d.since < 2*d.o.SuspectAfter:
				return nil, &api.UnavailableError{Reason: "the placement driver does not know the keyspace's ranges yet"}
			case r.mayHaveChanged(stores) || r.desc.Quorum(among):
				return stores, nil
			}
		}
	}
	return nil, nil
}

// mayHaveChanged reports whether the driver's descriptor of the range may be outdated, so that the silent stores could be
// its majority. That is so if no leader has reported the range in this term. It is also so if the leader is silent, and
// may have executed an operator that is under way or has timed out.
func (r *rangeState) mayHaveChanged(silent []ids.StoreID) bool {
	hadOperator := r.op != nil || r.failures > 0
	unheard := r.leader == 0 || slices.Contains(silent, r.leader)
	return r.source != reported || hadOperator && unheard
}
