package placement

import (
	"fmt"
	"slices"
	"time"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/ids"
)

// Join gives a node its store id. A known node id keeps its store id for ever. An unknown one gets the next free store
// id, which is durable before the answer. A node of another cluster is refused with *api.ClusterMismatchError. If the
// node with the same id is up at another address, the caller runs on a copied data directory and is refused with
// *api.UnavailableError. A node that has merely moved is admitted once its old address has been silent for
// SuspectAfter.
func (d *Driver) Join(req *locuspb.JoinRequest, done func(*locuspb.JoinResponse, error)) {
	d.step(func(c *core) { c.join(req, done) })
}

func (d *core) join(req *locuspb.JoinRequest, done func(*locuspb.JoinResponse, error)) {
	if err := d.mayJoin(req); err != nil {
		d.effect(func() { done(nil, err) })
		return
	}
	info := durableInfo(req.Node)
	var resp *locuspb.JoinResponse
	d.enqueue(job{
		prepare: func() ([]*locuspb.Mutation, error) { return d.prepareJoin(req.Node, info) },
		commit: func() {
			now := d.o.Now()
			d.commitJoin(now, info)
			resp = &locuspb.JoinResponse{ClusterId: d.o.ClusterID, StoreId: info.StoreId, Nodes: d.nodeInfos(now), ClusterVersion: d.cat.version.told()}
		},
		done: func(err error) { done(resp, err) },
	})
}

func (d *core) mayJoin(req *locuspb.JoinRequest) error {
	if err := d.ready(); err != nil {
		return err
	}
	if req.ClusterId != "" && req.ClusterId != d.o.ClusterID {
		return &api.ClusterMismatchError{Want: d.o.ClusterID, Got: req.ClusterId}
	}
	id, address := req.GetNode().GetNodeId(), req.GetNode().GetAddress()
	if !validNodeID(id) {
		return &api.InvalidArgumentError{Reason: fmt.Sprintf("node id %q is not 1 to 64 letters, digits or dashes", id)}
	}
	store, known := d.cat.byNode[id]
	if !known {
		if got := ids.StoreID(req.Node.StoreId); got != 0 {
			return &api.InvalidArgumentError{Reason: fmt.Sprintf("node %s says it has store id %d, but cluster %s does not know it", id, got, d.o.ClusterID)}
		}
		return nil
	}
	if got := ids.StoreID(req.Node.StoreId); got != 0 && got != store {
		return &api.InvalidArgumentError{Reason: fmt.Sprintf("node %s says it has store id %d, but its store id is %d", id, got, store)}
	}
	if d.cat.leaves[store].GetLeft() {
		return hasLeft(store)
	}
	if n := d.cl.nodes[store]; n.reported && n.info.Address != address && d.o.Now()-n.heard < d.o.SuspectAfter {
		return &api.UnavailableError{Reason: fmt.Sprintf("node %s is running at %s; a copy of its data directory can't join", id, n.info.Address)}
	}
	return nil
}

// prepareJoin runs when the job's turn comes. An earlier job may have been a join of the same node, or may have raised the
// cluster's version (rule R4). info is what is recorded of the node.
func (d *core) prepareJoin(node, info *locuspb.NodeInfo) ([]*locuspb.Mutation, error) {
	id, known := d.cat.byNode[info.NodeId]
	if err := d.checkProgram(node, known); err != nil {
		return nil, err
	}
	if d.cat.leaves[id].GetLeft() {
		return nil, hasLeft(id)
	}
	if known {
		info.StoreId, info.Slow = uint64(id), d.cat.stores[id].Slow
		if !infoChanged(d.cat.stores[id], info) {
			return nil, nil
		}
		return []*locuspb.Mutation{putMessage(storeKey(info.StoreId), info)}, nil
	}
	info.StoreId = d.cat.nextStore
	return []*locuspb.Mutation{
		putNumber(keyNextStore, info.StoreId+1),
		putMessage(storeKey(info.StoreId), info),
	}, nil
}

// commitJoin admits a node whose record is durable.
//
// Rule L6: A new store at an unresponsive store's address replaces it.
// The unresponsive store is then declared dead after 5 s. The placement driver keeps this only in memory. An existing
// store that moves to the address has no such effect.
//
// Without it: after a disk is replaced, nothing is repaired for five minutes. If existing stores counted too,
// containers that swap addresses on restart would have their data copied.
//
// Tests: TestL6NewStoreAtTheAddressOfASilentOne.
func (d *core) commitJoin(now time.Duration, info *locuspb.NodeInfo) {
	if info.StoreId >= d.cat.nextStore { // rule L6: the data of a store that was at this address can't come back
		for _, n := range d.cl.nodes {
			n.succeeded = n.succeeded || n.info.Address == info.Address
		}
	}
	d.cat.nextStore = max(d.cat.nextStore, info.StoreId+1)
	d.cat.putStore(info)
	d.cl.admit(now, info)
	d.cl.updateLiveness(now, d.since, &d.o)
}

func validNodeID(id string) bool {
	if len(id) == 0 || len(id) > 64 {
		return false
	}
	return !slices.ContainsFunc([]byte(id), func(c byte) bool { return !letterOrDigit(c) && c != '-' })
}

func letterOrDigit(c byte) bool {
	return c >= 'a' && c <= 'z' || c >= 'A' && c <= 'Z' || c >= '0' && c <= '9'
}

// idPool is what is left of the newest batches of range ids.
type idPool struct {
	next, limit uint64 // the ids in [next, limit) are free
	filling     bool
}

// AllocateIDs allocates count consecutive range ids, which are never allocated again, and calls done with the first.
func (d *Driver) AllocateIDs(count uint64, done func(first ids.RangeID, err error)) {
	d.step(func(c *core) { c.allocate(count, done) })
}

func (d *core) allocate(count uint64, done func(ids.RangeID, error)) {
	err := d.ready()
	if err == nil && (count == 0 || count > maxIDs) {
		err = &api.LimitError{What: "number of ids", Limit: maxIDs, Got: int64(min(count, 1<<62))}
	}
	if err != nil {
		d.effect(func() { done(0, err) })
		return
	}
	var first ids.RangeID
	d.reserve(count, func() { first = d.take(count) }, func(err error) { done(first, err) })
}

// reserve fills the pool up to at least count consecutive ids, and then calls take.
func (d *core) reserve(count uint64, take func(), done func(error)) {
	var upTo uint64
	d.enqueue(job{
		prepare: func() ([]*locuspb.Mutation, error) {
			if d.pool.limit-d.pool.next >= count {
				return nil, nil
			}
			upTo = d.cat.nextRange + max(count, d.o.IDBatch)
			return []*locuspb.Mutation{putNumber(keyNextRange, upTo)}, nil
		},
		commit: func() {
			if upTo != 0 {
				d.refill(upTo)
			}
			take()
		},
		done: done,
	})
}

// refill adds a new batch to the pool. The first batch of a driver term starts the pool. Each later one continues it,
// as no other driver can reserve ids in between.
func (d *core) refill(upTo uint64) {
	if d.pool.limit != d.cat.nextRange {
		d.pool.next = d.cat.nextRange
	}
	d.pool.limit, d.cat.nextRange = upTo, upTo
}

func (d *core) take(count uint64) ids.RangeID {
	first := d.pool.next
	d.pool.next += count
	return ids.RangeID(first)
}

// takeOne takes an id for a split, if there is one, and reserves the next batch when less than half of a batch is left.
func (d *core) takeOne() (ids.RangeID, bool) {
	if left := d.pool.limit - d.pool.next; left < d.o.IDBatch/2 && !d.pool.filling {
		d.pool.filling = true
		d.reserve(d.o.IDBatch, func() {}, func(error) { d.locked(func() { d.pool.filling = false }) })
	}
	if d.pool.next == d.pool.limit {
		return 0, false
	}
	return d.take(1), true
}
