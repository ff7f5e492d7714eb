package placement

import (
	"errors"
	"fmt"
	"strings"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/protocol/version"
)

// The driver keeps the cluster's version (package internal/protocol/version) in the record conf/version:
//
//	at M ── FinishUpgrade ──▶ at M, preparing N ── every member is ready ──▶ at N
//
// N is the highest version that the members support. It includes all earlier ones, so those between M and N are skipped.
//
// Nodes hear of the state with each heartbeat. One that hears of a version marks its data directory, so that older
// programs refuse it, syncs that, and only then reports that it is ready. It may begin to use the version when it hears
// that the cluster is at it.
//
// Every store in the records is a *member*, also one that is silent: it may come back with an older program. A store is
// no member any more if it is dead and no range has a replica there (members).
//
// A store that is not ready gets no new replicas, so a store that is no member stays without any until it is ready. Its
// node is refused if its program does not support the cluster's version.

// clusterVersion is the content of conf/version. Without the record the cluster is at version.First.
type clusterVersion struct {
	at        version.Number
	preparing version.Number // 0: none
}

// newest is the version for which stores must be ready to get new replicas.
func (v clusterVersion) newest() version.Number { return max(v.at, v.preparing) }

func (v clusterVersion) toProto() *locuspb.ClusterVersion {
	return &locuspb.ClusterVersion{Number: uint32(v.at), Preparing: uint32(v.preparing)}
}

// told is what nodes are told. At version.First that is nothing, which is also what drivers of older programs tell.
func (v clusterVersion) told() *locuspb.ClusterVersion {
	if v.newest() == version.First {
		return nil
	}
	return v.toProto()
}

func clusterVersionOf(m *locuspb.ClusterVersion) clusterVersion {
	return clusterVersion{at: numberOf(m.GetNumber()), preparing: version.Number(m.GetPreparing())}
}

// numberOf reads a version from a message in which 0 means version.First.
func numberOf(wire uint32) version.Number { return max(version.First, version.Number(wire)) }

// FinishUpgrade begins to raise the cluster's version to the highest that a node supports. It fails if another member
// does not support that version. done gets the state: nothing has changed if the cluster is at the highest version, or
// was preparing for another one already.
func (d *Driver) FinishUpgrade(done func(*locuspb.ClusterVersion, error)) {
	d.step(func(c *core) { c.finishUpgrade(done) })
}

func (d *core) finishUpgrade(done func(*locuspb.ClusterVersion, error)) {
	if err := d.ready(); err != nil {
		d.effect(func() { done(nil, err) })
		return
	}
	var next clusterVersion
	d.enqueue(job{
		prepare: func() ([]*locuspb.Mutation, error) {
			next = d.cat.version
			if next.preparing != 0 {
				return nil, nil
			}
			target, err := d.nextVersion()
			if target == 0 || err != nil {
				return nil, err
			}
			next.preparing = target
			return []*locuspb.Mutation{putMessage(recordKey(keyVersion), next.toProto())}, nil
		},
		commit: func() { d.cat.version = next },
		done: func(err error) {
			if err != nil {
				done(nil, err)
				return
			}
			done(next.toProto(), nil)
		},
	})
}

// nextVersion is the highest version that a member supports, if all support it; 0: the cluster is at that version.
func (d *core) nextVersion() (version.Number, error) {
	if err := d.nodesReported(); err != nil {
		return 0, err
	}
	members := d.members()
	next := d.highestSupported(members)
	if next <= d.cat.version.at {
		return 0, nil
	}
	var lacking []string
	for _, n := range members {
		switch {
		case n.supports >= next:
		case n.heardFrom:
			lacking = append(lacking, fmt.Sprintf("s%d (%s) runs an earlier release", n.id, n.info.Address))
		default:
			lacking = append(lacking, fmt.Sprintf("s%d (%s) is unresponsive", n.id, n.info.Address))
		}
	}
	if len(lacking) > 0 {
		return 0, &api.InvalidArgumentError{Reason: fmt.Sprintf("cluster version %d needs all nodes, but %s: upgrade or replace these nodes",
			next, strings.Join(lacking, ", "))}
	}
	return next, nil
}

func (d *core) highestSupported(members []*node) version.Number {
	next := version.First
	for _, n := range members {
		next = max(next, n.supports)
	}
	return next
}

// members lists the stores that count for the cluster's version, by store id: all but the dead ones that have no
// replica and are about to get none. That is known only when all leaseholders have reported to this driver. From then on
// they take no operators from earlier drivers, which could still place a replica there.
func (d *core) members() []*node {
	var replicas map[ids.StoreID]uint64
	if d.recount(d.o.Now()) && d.cl.allReported() && d.cl.list(listUnled).len() == 0 {
		replicas = d.cl.replicasByStore()
		for _, r := range d.running {
			if add := r.op.op.GetAddLearner(); add != nil {
				replicas[ids.StoreID(add.StoreId)]++
			}
		}
	}
	var out []*node
	for _, id := range d.cl.storeIDs() {
		if n := d.cl.nodes[id]; replicas == nil || n.state != Dead || replicas[id] > 0 {
			out = append(out, n)
		}
	}
	return out
}

// awaited lists the members that are not ready for a version.
func awaited(members []*node, v version.Number) (out []uint64) {
	for _, n := range members {
		if n.ready < v {
			out = append(out, uint64(n.id))
		}
	}
	return out
}

// finishPreparing raises the cluster's version once all members are ready for it.
//
// Rule R4: Version checks run at the head of the queue.
// The placement driver executes its operations from a queue. It checks a joining node's version (prepareJoin), and
// counts the members that are ready for an upgrade, only when that operation reaches the head of the queue. So a node
// that joins during an upgrade is either counted, or checked against the new version.
//
// Without it: an old binary passes the check, waits behind the write that raises the version, and then joins.
//
// Tests: TestR4JoinsAreCheckedInTheirTurn, TestR4MembersAreCountedInTheirTurn, TestUpgradeSimulation.
func (d *core) finishPreparing() {
	if d.cat.version.preparing == 0 || len(d.jobs) > 0 || d.writing {
		return // nothing to do, or the queue is busy: the next tick tries again
	}
	next := d.cat.version
	d.enqueue(job{
		prepare: func() ([]*locuspb.Mutation, error) {
			if len(awaited(d.members(), next.preparing)) > 0 {
				return nil, nil
			}
			next = clusterVersion{at: next.preparing}
			return []*locuspb.Mutation{putMessage(recordKey(keyVersion), next.toProto())}, nil
		},
		commit: func() { d.raiseVersion(next) },
	})
}

// raiseVersion applies the recorded version. The status shows it only when every live node has confirmed a later map,
// which a node does after it has begun to use the version.
func (d *core) raiseVersion(next clusterVersion) {
	if before := d.cat.version; next != before {
		d.cat.version, d.unannounced = next, &before
		d.awaitMap(func(error) { d.locked(func() { d.unannounced = nil }) })
	}
}

// needVersion returns an error that says what to do, unless the cluster is at least at a version. The driver knows that for
// certain, so the error is not one after which callers try again.
func (d *core) needVersion(n version.Number) error {
	var g version.Gate
	g.Raise(d.cat.version.at)
	if unavailable, ok := errors.AsType[*api.UnavailableError](g.Need(n)); ok {
		return &api.InvalidArgumentError{Reason: unavailable.Reason}
	}
	return nil
}

// checkProgram refuses a program that does not support what it would have to read. A member may return with an older
// program until its data directory is ready for the next version. A new node has to support that version at once.
func (d *core) checkProgram(info *locuspb.NodeInfo, member bool) error {
	need := d.cat.version.newest()
	if member {
		need = d.cat.version.at
	}
	if numberOf(info.GetSupports()) >= need {
		return nil
	}
	return &api.InvalidArgumentError{Reason: fmt.Sprintf("node %s runs release %s, which does not support cluster version %d: install a later one",
		info.GetNodeId(), info.GetVersion(), need)}
}

// describeVersion says in the status at which version the cluster is, and what is missing for the next one.
func (d *core) describeVersion(s *locuspb.StatusResponse) {
	if v := d.unannounced; v != nil {
		s.ClusterVersion, s.NextVersion = v.toProto(), uint32(v.preparing)
		return
	}
	s.ClusterVersion = d.cat.version.toProto()
	members := d.members()
	if next := d.cat.version.preparing; next != 0 {
		s.NextVersion, s.Awaited = uint32(next), awaited(members, next)
		return
	}
	next := d.highestSupported(members)
	if next <= d.cat.version.at {
		return
	}
	s.NextVersion = uint32(next)
	for _, n := range members {
		if n.supports < next {
			s.Awaited = append(s.Awaited, uint64(n.id))
		}
	}
}

// awaitsReady says whether the cluster's next version waits for a node that can become ready.
func (d *core) awaitsReady(n *node) bool {
	next := d.cat.version.newest()
	return n.ready < next && n.supports >= next
}
