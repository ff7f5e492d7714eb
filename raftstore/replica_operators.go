package raftstore

import (
	"fmt"
	"slices"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/topology"
)

// RunOperator executes one operator of the placement driver. Only the leaseholder does, and only if the range is still
// at the operator's epoch, so an operator that is wrong or late does no harm. done is called once the operator is
// applied or refused.
func (s *Store) RunOperator(op *locuspb.Operator, done func(error)) {
	r := s.replica(ids.RangeID(op.RangeId))
	if r == nil || s.stopped() {
		done(&api.RangeNotFoundError{Range: ids.RangeID(op.RangeId)})
		return
	}
	if t, ok := op.Step.(*locuspb.Operator_Transfer); ok {
		r.transferTo(ids.StoreID(t.Transfer.StoreId), done)
		return
	}
	epoch := topology.Epoch{Conf: op.ConfEpoch, Bounds: op.BoundsEpoch}
	if m, ok := op.Step.(*locuspb.Operator_Merge); ok {
		r.beginMerge(epoch, m.Merge, done)
		return
	}
	build, err := buildOperator(op)
	if err != nil {
		done(err)
		return
	}
	build = refuseLeaderRemoval(r.self, build)
	if !op.Repair {
		build = r.refuseHistoryLoss(build, ids.ReplicaID(op.GetAddLearner().GetReplaces()))
	}
	r.seq.submit(&command{
		change: &descriptorChange{epoch: epoch, build: build},
		done:   func(resp *locuspb.Response) { done(api.FromProto(resp.Error)) },
	})
}

type buildFunc = func(*topology.Descriptor) (left, right *topology.Descriptor, err error)

func buildOperator(op *locuspb.Operator) (buildFunc, error) {
	switch step := op.Step.(type) {
	case *locuspb.Operator_AddLearner:
		return addLearner(ids.StoreID(step.AddLearner.StoreId)), nil
	case *locuspb.Operator_Replace:
		return replaceVoters(step.Replace.Promote, step.Replace.Remove), nil
	case *locuspb.Operator_Remove:
		return replaceVoters(nil, []uint64{step.Remove.ReplicaId}), nil
	case *locuspb.Operator_Split:
		return splitDescriptors(step.Split.Key, ids.RangeID(step.Split.NewRangeId), step.Split.Pin), nil
	}
	return nil, &api.InvalidArgumentError{Reason: "the operator has no step"}
}

// refuseLeaderRemoval wraps build so that it refuses to remove the leader that proposes the change. Such a leader would
// step down as soon as it has applied its removal, and the range would wait for an election in which its vote may still
// be needed (replica_retire.go).
func refuseLeaderRemoval(self ids.ReplicaID, build buildFunc) buildFunc {
	return func(d *topology.Descriptor) (*topology.Descriptor, *topology.Descriptor, error) {
		left, right, err := build(d)
		if err == nil && right == nil && !slices.ContainsFunc(left.Voters(), func(v topology.Replica) bool { return v.ID == self }) {
			return nil, nil, &api.RetryError{Reason: "the leader can't be removed: transfer its leadership first"}
		}
		return left, right, err
	}
}

func invalidArgument(format string, args ...any) error {
	return &api.InvalidArgumentError{Reason: fmt.Sprintf(format, args...)}
}

// addLearner adds a replica on a store that receives the log and does not vote.
func addLearner(store ids.StoreID) buildFunc {
	return func(d *topology.Descriptor) (*topology.Descriptor, *topology.Descriptor, error) {
		if d.Joint() {
			return nil, nil, &api.RetryError{Reason: "a replica change is under way"}
		}
		if _, ok := d.On(store); ok || store == 0 {
			return nil, nil, invalidArgument("store %s has a replica of range %s already", store, d.ID)
		}
		n := d.Clone()
		n.Replicas = append(n.Replicas, topology.Replica{Store: store, ID: n.NextReplica, Role: topology.Learner})
		n.NextReplica++
		n.Epoch.Conf++
		return n, nil, nil
	}
}

// replaceVoters promotes learners and removes replicas. A single change takes effect directly. Several changes go
// through a joint configuration, in which every decision needs majorities of both the old and the new voters.
func replaceVoters(promote, remove []uint64) buildFunc {
	return func(d *topology.Descriptor) (*topology.Descriptor, *topology.Descriptor, error) {
		if d.Joint() {
			return nil, nil, &api.RetryError{Reason: "a replica change is under way"}
		}
		n := d.Clone()
		voterChanges, learnerChanges := 0, 0
		for i := range n.Replicas {
			rep := &n.Replicas[i]
			id := uint64(rep.ID)
			if slices.Contains(promote, id) {
				if rep.Role != topology.Learner {
					return nil, nil, invalidArgument("replica %s of range %s is not a learner", rep.ID, d.ID)
				}
				rep.Role = topology.VoterIncoming
				voterChanges++
			}
			if slices.Contains(remove, id) && rep.Role == topology.Voter {
				rep.Role = topology.VoterOutgoing
				voterChanges++
			}
		}
		for _, id := range append(slices.Clone(promote), remove...) {
			if _, ok := d.Replica(ids.ReplicaID(id)); !ok {
				return nil, nil, invalidArgument("range %s has no replica %d", d.ID, id)
			}
		}
		n.Replicas = slices.DeleteFunc(n.Replicas, func(r topology.Replica) bool {
			gone := r.Role == topology.Learner && slices.Contains(remove, uint64(r.ID))
			if gone {
				learnerChanges++
			}
			return gone
		})
		// Raft turns several changes at once into a joint configuration of its own, so the descriptor must describe one
		// too. A descriptor can't express a joint configuration for changes of learners alone, and Raft takes an empty
		// change as the request to leave one.
		switch {
		case voterChanges == 1 && learnerChanges == 0: // simple
			finishJoint(n)
		case voterChanges == 0 && learnerChanges != 1:
			return nil, nil, invalidArgument("an operator that changes no voter of range %s must remove one learner, not %d", d.ID, learnerChanges)
		}
		if len(n.Voters()) == 0 {
			return nil, nil, invalidArgument("range %s would have no voter left", d.ID)
		}
		n.Epoch.Conf++
		return n, nil, nil
	}
}

// finishJoint replaces a joint configuration by its incoming half.
func finishJoint(d *topology.Descriptor) {
	d.Replicas = slices.DeleteFunc(d.Replicas, func(r topology.Replica) bool { return r.Role == topology.VoterOutgoing })
	for i := range d.Replicas {
		if d.Replicas[i].Role == topology.VoterIncoming {
			d.Replicas[i].Role = topology.Voter
		}
	}
}

func leaveJointDescriptor(d *topology.Descriptor) (*topology.Descriptor, *topology.Descriptor, error) {
	if !d.Joint() {
		return nil, nil, invalidArgument("range %s is not in a joint configuration", d.ID)
	}
	n := d.Clone()
	finishJoint(n)
	n.Epoch.Conf++
	return n, nil, nil
}
