package placement

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/dustin/go-humanize/english"
	"google.golang.org/protobuf/proto"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/protocol/locality"
	"github.com/locuskv/locus/internal/protocol/version"
	"github.com/locuskv/locus/internal/topology"
)

// A store leaves the cluster in two steps:
//
//	member ── Decommission ──▶ leaving ── nothing is on the store any more ──▶ left
//	   ▲────────── undo ─────────┘
//
// The planner replaces the voters of a leaving store (repair.go). A store that has left is no node of the cluster any
// more: it is in no map and no status, and its node is told so when it reports. Its id is never used again.
//
// Rule L3: A decommission has its own record.
// The placement driver writes leave/<store>. Its successor resumes from this record and from the state of the ranges.
//
// Without it: if the decommission were a field of the store's record, a change of address could rewrite the record
// without it.
//
// Tests: TestL3DecommissionOutlivesDrivers, TestNewRecordsNeedTheirVersion.

// Decommission begins to move everything off a store, or with req.Undo stops that. It calls done when the record is
// durable. The request can be repeated. If the other nodes can't have the replicas that a keyspace wants, the error is an
// *api.InvalidArgumentError that says what to do.
func (d *Driver) Decommission(req *locuspb.DecommissionNodeRequest, done func(error)) {
	if err := d.whenCounted(func(c *core) error { c.decommission(req, done); return nil }); err != nil {
		done(err)
	}
}

func (d *core) decommission(req *locuspb.DecommissionNodeRequest, done func(error)) {
	id := ids.StoreID(req.StoreId)
	var record *locuspb.Leave
	d.enqueue(job{
		prepare: func() (m []*locuspb.Mutation, err error) {
			switch record, err = d.prepareLeave(id, req.Undo); {
			case err != nil || record == d.cat.leaves[id]:
				return nil, err
			case record == nil:
				return []*locuspb.Mutation{deleteKey(leaveKey(id))}, nil
			}
			return []*locuspb.Mutation{putMessage(leaveKey(id), record)}, nil
		},
		commit: func() { d.setLeave(id, record) },
		done:   done,
	})
}

// prepareLeave decides the record that a store is to have; nil: none.
func (d *core) prepareLeave(id ids.StoreID, undo bool) (*locuspb.Leave, error) {
	old := d.cat.leaves[id]
	switch {
	case d.cat.stores[id] == nil:
		return nil, unknownStore(id)
	case undo && old.GetLeft():
		return nil, hasLeft(id)
	case undo:
		return nil, nil
	case old != nil:
		return old, nil
	}
	if err := d.needVersion(version.Placement); err != nil {
		return nil, err
	}
	if err := d.nodesReported(); err != nil {
		return nil, err
	}
	if !d.recount(d.o.Now()) {
		return nil, errCounting
	}
	for _, r := range d.cl.listOf(listSilencedBy, id).all() {
		if !d.unused(r.desc.Span) && !r.desc.Quorum(func(rep topology.Replica) bool { return rep.Store != id }) {
			return nil, invalid("%s is unresponsive, and range %d of keyspace %s has no majority without it, so its replica can't be replaced: "+
				"start the node again, or drop the keyspace, or see locus recover", id, r.id, cmp.Or(d.keyspaceOf(r).GetName(), "(none)"))
		}
	}
	replicas := d.usageOf(id, 0).replicas
	if replicas > 0 || d.cl.nodes[id].state != Dead {
		if err := d.mayLeave(id); err != nil {
			return nil, err
		}
	}
	return &locuspb.Leave{StoreId: uint64(id), Replicas: replicas}, nil
}

// mayLeave returns an error if the nodes that stay without a store are too few for a keyspace.
func (d *core) mayLeave(id ids.StoreID) error {
	staying := slices.DeleteFunc(d.cl.staying(), func(n *node) bool { return n.id == id })
	if len(staying) == 0 {
		return invalid("no node would be left without %s: add one first", id)
	}
	for _, ks := range d.keyspaces(false) {
		rules := locality.RulesOf(ks)
		replicas, hosts := d.replicasOf(ks), len(allowedBy(staying, rules))
		where := ""
		if rules.Where() != "" {
			where = " in its " + lowestLevel(ks)
		}
		switch {
		case IsOwn(ks.Name):
		case hosts == 0:
			return invalid("no node would be left in the %s of keyspace %s: add one, or alter its --%[1]s", lowestLevel(ks), ks.Name)
		case hosts < min(replicas, 3):
			return invalid("keyspace %s has %d replicas and %s would be left%s: add a node, or alter it to --replicas 1 if it need not survive a failure",
				ks.Name, replicas, english.Plural(hosts, "node", ""), where)
		case hosts < replicas:
			return invalid("keyspace %s has %d replicas and %s would be left%s: add a node, or alter it to --replicas %d",
				ks.Name, replicas, english.Plural(hosts, "node", ""), where, hosts-1+hosts%2)
		case !canLead(staying, rules) && rules.Lease.Contains(locality.PlaceOf(d.cl.nodes[id].info)):
			return invalid("no node would be left in %s, where keyspace %s wants its leases: add one, or alter its --lease-region or --lease-zone",
				rules.Lease, ks.Name)
		}
	}
	return nil
}

// setLeave applies a store's record, which may be nil, to the state in memory.
func (d *core) setLeave(id ids.StoreID, record *locuspb.Leave) {
	d.cat.leaves[id] = record
	if record == nil {
		delete(d.cat.leaves, id)
	}
	n := d.cl.nodes[id]
	switch {
	case n == nil || !record.GetLeft() && n.leaving == (record != nil):
		return
	case record.GetLeft():
		delete(d.cl.nodes, id)
	default:
		n.leaving, n.leftBefore = record != nil, nil
	}
	d.cl.version++
}

// finishLeaves records that a store has left.
//
// Rule L5: A store leaves only when it is empty.
// All ranges must have reported to the current placement driver, and none may have a replica on the store or be about
// to get one. If the store is responsive, it must also report that it has no replicas, because a removed replica stays
// for as long as its vote may be needed. After that, no placement driver waits for the store, its process exits, and it
// cannot rejoin.
//
// Without it: the process exits with a removed replica whose vote is still needed. Or a new placement driver that knows
// few ranges releases a full store. Or every new placement driver suspends rebalancing for five minutes to wait for the
// store.
//
// Tests: TestL5StoreWaitsForUnknownRanges, TestL3DecommissionOutlivesDrivers; in cmd/locus/internal/e2e, TestLifeOfNodes.
func (d *core) finishLeaves(now time.Duration) {
	for _, id := range slices.Sorted(maps.Keys(d.cat.leaves)) {
		n := d.cl.nodes[id]
		if n == nil || len(d.jobs) > 0 || d.writing || !d.counted() {
			continue // it has left, or the driver is busy: the next tick tries again
		}
		on := d.usageOf(id, now)
		if n.leftBefore == nil && d.rangesReported() {
			n.leftBefore = &on
		}
		if on.replicas > 0 || d.keepsEmpty(n) != "" {
			continue
		}
		left := proto.CloneOf(d.cat.leaves[id])
		left.Left = true
		d.enqueue(job{ // the queue is empty, so nothing comes between the check and the write
			prepare: func() ([]*locuspb.Mutation, error) { return []*locuspb.Mutation{putMessage(leaveKey(id), left)}, nil },
			commit:  func() { d.setLeave(id, left) },
		})
	}
}

// keepsEmpty says why a store that no descriptor names can't leave yet; empty if it can.
func (d *core) keepsEmpty(n *node) string {
	for _, r := range d.running {
		if ids.StoreID(r.op.op.GetAddLearner().GetStoreId()) == n.id {
			return "a learner may be on its way to it"
		}
	}
	unsettled := func(id ids.RangeID) bool {
		r := d.cl.ranges[id]
		return r != nil && !r.settled
	}
	switch {
	case !d.rangesReported():
		return "some ranges have no leaseholder, and may have a replica there" + d.unreportedKeyspaces()
	case n.state == Suspect:
		return "it has not reported lately"
	case n.state == Up && len(n.holding) > 0:
		return fmt.Sprintf("it has yet to delete %s", english.Plural(len(n.holding), "replica", ""))
	case n.holds(unsettled): // it may return
		return "a range may still need its vote"
	}
	return ""
}

// usage is what the descriptors place on a store at some time.
type usage struct {
	at              time.Duration
	replicas, bytes uint64
}

// usageOf leaves out the ranges of dropped keyspaces that have no leaseholder: they may have lost their majority for good.
func (d *core) usageOf(id ids.StoreID, now time.Duration) usage {
	on := d.cl.listOf(listReplicas, id)
	remembered := d.cl.listOf(listRemembered, id)
	abandoned := d.cl.listOf(listAbandoned, id)
	return usage{at: now, replicas: uint64(on.len() + remembered.len() - abandoned.len()), bytes: on.size() - abandoned.size()}
}

// rangesReported says whether all ranges that anybody needs have reported to this driver.
func (d *core) rangesReported() bool {
	return d.cl.tiles.holes == 0 || d.cl.touched.len() == 0 && d.cl.list(listUnreported).len() == 0
}

// unreportedKeyspaces names some keyspaces with ranges that have not reported to this driver, as the end of a sentence.
func (d *core) unreportedKeyspaces() string {
	const most = 10
	var names []string
	for _, r := range d.cl.list(listUnreported).from(0, d.batch) {
		for _, ks := range d.cat.in(r.desc.Span, most) {
			if len(names) < most && !slices.Contains(names, ks.Name) {
				names = append(names, ks.Name)
			}
		}
	}
	slices.Sort(names)
	if len(names) == 0 {
		return ""
	}
	return "; they belong to " + strings.Join(names, ", ")
}

// staying lists the nodes that are neither dead nor leaving, by store id.
func (c *cluster) staying() (out []*node) {
	for _, id := range c.storeIDs() {
		if n := c.nodes[id]; n.state != Dead && !n.leaving {
			out = append(out, n)
		}
	}
	return out
}

func unknownStore(id ids.StoreID) error {
	return invalid("there is no store %s: see locus node list", id)
}

func hasLeft(id ids.StoreID) error {
	return invalid("store %s has been decommissioned and permanently removed: start the node with an empty directory and --join", id)
}

func invalid(format string, args ...any) error {
	return &api.InvalidArgumentError{Reason: fmt.Sprintf(format, args...)}
}
