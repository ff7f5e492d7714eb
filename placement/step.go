package placement

import (
	"fmt"
	"strings"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/topology"
)

// DescribeStep says what an operator does, in words that name stores: "add a learner on s4", "replace s2 by s4", "move the
// lease to s3", "split". d is the range's descriptor before the step. A replica that d does not have is named by its id, and
// so are all replicas if d is nil.
func DescribeStep(op *locuspb.Operator, d *topology.Descriptor) string {
	switch step := op.GetStep().(type) {
	case *locuspb.Operator_AddLearner:
		return fmt.Sprintf("add a learner on s%d", step.AddLearner.GetStoreId())
	case *locuspb.Operator_Replace:
		return describeReplace(step.Replace, d)
	case *locuspb.Operator_Transfer:
		return fmt.Sprintf("move the lease to s%d", step.Transfer.GetStoreId())
	case *locuspb.Operator_Remove:
		return describeRemove(ids.ReplicaID(step.Remove.GetReplicaId()), d)
	case *locuspb.Operator_Split:
		return "split"
	case *locuspb.Operator_Merge:
		return fmt.Sprintf("merge with range %d", step.Merge.GetRangeId())
	}
	return "a step that this release does not know"
}

func describeReplace(step *locuspb.ReplaceVoters, d *topology.Descriptor) string {
	promoted, removed := placesOf(step.GetPromote(), d), placesOf(step.GetRemove(), d)
	switch {
	case removed == "" && promoted == "":
		return "change no voter"
	case removed == "":
		return "give a vote to " + promoted
	case promoted == "":
		return "remove " + removed + " from the voters"
	}
	return "replace " + removed + " by " + promoted
}

func describeRemove(id ids.ReplicaID, d *topology.Descriptor) string {
	r, known := replicaIn(d, id)
	switch {
	case !known:
		return fmt.Sprintf("remove replica %d", id)
	case r.Role == topology.Learner:
		return fmt.Sprintf("remove the learner on s%d", r.Store)
	}
	return fmt.Sprintf("remove s%d from the voters", r.Store)
}

// placesOf names the stores of replicas: "s2 and s4".
func placesOf(replicas []uint64, d *topology.Descriptor) string {
	names := make([]string, len(replicas))
	for i, id := range replicas {
		if r, known := replicaIn(d, ids.ReplicaID(id)); known {
			names[i] = fmt.Sprintf("s%d", r.Store)
		} else {
			names[i] = fmt.Sprintf("replica %d", id)
		}
	}
	return strings.Join(names, " and ")
}

func replicaIn(d *topology.Descriptor, id ids.ReplicaID) (topology.Replica, bool) {
	if d == nil {
		return topology.Replica{}, false
	}
	return d.Replica(id)
}
