package placement

import (
	"testing"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/topology"
)

func TestStepsAreDescribedByTheirStores(t *testing.T) {
	d := &topology.Descriptor{Replicas: []topology.Replica{
		{ID: 11, Store: 1, Role: topology.Voter}, {ID: 12, Store: 2, Role: topology.Voter},
		{ID: 14, Store: 4, Role: topology.Learner}, {ID: 15, Store: 5, Role: topology.Learner},
	}}
	replace := func(promote, remove []uint64) *locuspb.Operator {
		return &locuspb.Operator{Step: &locuspb.Operator_Replace{Replace: &locuspb.ReplaceVoters{Promote: promote, Remove: remove}}}
	}
	remove := func(id uint64) *locuspb.Operator {
		return &locuspb.Operator{Step: &locuspb.Operator_Remove{Remove: &locuspb.RemoveReplica{ReplicaId: id}}}
	}
	for want, op := range map[string]*locuspb.Operator{
		"add a learner on s4":       {Step: &locuspb.Operator_AddLearner{AddLearner: &locuspb.AddLearner{StoreId: 4}}},
		"move the lease to s3":      {Step: &locuspb.Operator_Transfer{Transfer: &locuspb.TransferLease{StoreId: 3}}},
		"split":                     {Step: &locuspb.Operator_Split{Split: &locuspb.SplitAt{}}},
		"replace s2 by s4":          replace([]uint64{14}, []uint64{12}),
		"replace replica 9 by s4":   replace([]uint64{14}, []uint64{9}),
		"give a vote to s4 and s5":  replace([]uint64{14, 15}, nil),
		"remove s2 from the voters": replace(nil, []uint64{12}),
		"remove s1 from the voters": remove(11),
		"remove the learner on s5":  remove(15),
		"remove replica 9":          remove(9),
	} {
		if got := DescribeStep(op, d); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
	if got := DescribeStep(remove(11), nil); got != "remove replica 11" {
		t.Errorf("without a descriptor: %q", got)
	}
}
