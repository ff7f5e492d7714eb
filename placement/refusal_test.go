package placement

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/topology"
)

// TestRefusedOperators has a leaseholder refuse an operator. The range gets no operator for a while, OnRefused is
// called once for the same reason, and the operator is planned again for as long as it is needed.
func TestRefusedOperators(t *testing.T) {
	b := started(t, newTable())
	if _, err := b.join("n2", "a2"); err != nil {
		t.Fatal(err)
	}
	var told []string
	b.core.o.OnRefused = func(op *locuspb.Operator, reason error) { told = append(told, op.Reason+": "+reason.Error()) }
	clock := uint64(1)
	var refused []*locuspb.RefusedOperator
	beat := func() []*locuspb.Operator {
		clock++
		b.beat(2, clock)
		b.now += 200 * time.Millisecond
		resp, err := b.Heartbeat(&locuspb.HeartbeatRequest{
			Node: &locuspb.NodeInfo{StoreId: 1, NodeId: "n1", Address: "a1"}, Clock: clock, Leading: bootstrapped(1), Refused: refused,
		})
		if err != nil {
			t.Fatal(err)
		}
		return resp.Operators
	}
	refuse := func(op *locuspb.Operator, epoch uint64, why string) {
		refused = []*locuspb.RefusedOperator{{RangeId: op.RangeId, ConfEpoch: epoch, BoundsEpoch: op.BoundsEpoch, Error: api.ToProto(&api.RetryError{Reason: why})}}
	}
	first := beat()[0]
	refuse(first, first.ConfEpoch+1, "of another epoch")
	beat()
	if len(told) != 0 || b.core.running[ids.RangeID(first.RangeId)] == nil {
		t.Fatalf("a refusal of another operator counts: %v", told)
	}
	var pauses []time.Duration
	for range 7 {
		refuse(first, first.ConfEpoch, "no other replica")
		if ops := beat(); len(ops) > 0 && ops[0].RangeId == first.RangeId {
			t.Fatalf("planned again at once: %v", ops)
		}
		refused = nil
		since := b.now
		for again := false; !again; {
			for _, op := range beat() {
				again = again || op.RangeId == first.RangeId
			}
			if b.now-since > time.Minute {
				t.Fatal("not planned again")
			}
		}
		pauses = append(pauses, b.now-since)
	}
	if pauses[0] > 2*time.Second || pauses[6] < 5*time.Second || pauses[6] > maxRefusal+time.Second {
		t.Errorf("it waited for %v", pauses)
	}
	if len(told) != 1 || !strings.Contains(told[0], "no other replica") {
		t.Errorf("told %q", told)
	}
}

// TestKeptReplicas has a leaseholder refuse the removal of replicas. A move under way waits, or removes another replica
// if its purpose is not known. No move begins from a replica that must stay.
func TestKeptReplicas(t *testing.T) {
	voters := func(n int) *topology.Descriptor {
		d := &topology.Descriptor{ID: 9, NextReplica: 5}
		for s := 1; s <= n; s++ {
			d.Replicas = append(d.Replicas, topology.Replica{Store: ids.StoreID(s), ID: ids.ReplicaID(s), Role: topology.Voter})
		}
		return d
	}
	full, cooling := ids.StoreID(1), false // the store with the most replicas
	var replacing ids.ReplicaID
	plan := func(learner bool, kept ...ids.ReplicaID) *locuspb.Operator {
		d := voters(3)
		if learner {
			d.Replicas = append(d.Replicas, topology.Replica{Store: 4, ID: 4, Role: topology.Learner})
		}
		r := RangeView{Desc: d, Leader: 2, Applied: 5, Kept: kept, MoveCooldown: cooling, Replacing: replacing}
		for _, rep := range d.Replicas {
			r.Progress = append(r.Progress, Progress{Replica: rep.ID, Match: 5, Active: true})
		}
		v := &View{Settled: true, Stores: []StoreView{{ID: 1}, {ID: 2}, {ID: 3}, {ID: 4}}, Ranges: []RangeView{r}}
		for i := range 6 {
			other := &topology.Descriptor{ID: ids.RangeID(20 + i), NextReplica: 2, Replicas: []topology.Replica{{Store: full, ID: 1, Role: topology.Voter}}}
			v.Ranges = append(v.Ranges, RangeView{Desc: other, Leader: full, Wanted: 1, BackingOff: true})
		}
		for _, op := range Plan(v, Limits{}) {
			if op.RangeId == 9 && op.GetTransfer() == nil {
				return op
			}
		}
		return nil
	}
	removes := func(op *locuspb.Operator) []uint64 {
		return append(op.GetReplace().GetRemove(), op.GetRemove().GetReplicaId())
	}
	if got := removes(plan(true)); got[0] != 1 {
		t.Errorf("the move ends with the removal of %v, not of the replica on the fullest store", got)
	}
	if got := removes(plan(true, 1)); got[0] != 4 {
		t.Errorf("replica 1 is kept, a move from another store would not help, and it ends with the removal of %v", got)
	}
	full = 3
	if got := removes(plan(true, 1)); got[0] != 3 {
		t.Errorf("replica 1 is kept, store 3 is the fullest, and the move ends with the removal of %v", got)
	}
	full = 1
	require.Nil(t, plan(true, 1, 2, 3), "all voters are kept")
	replacing = 3
	require.Nil(t, plan(true, 3), "the voter that the learner is for is kept")
	require.EqualValues(t, 3, removes(plan(true))[0], "the loads have changed since the move began")
	require.EqualValues(t, 1, plan(false).GetAddLearner().GetReplaces())
	if op := plan(false); op.GetAddLearner().GetStoreId() != 4 {
		t.Errorf("no move from the fullest store: %v", op)
	}
	if op := plan(false, 1); op != nil {
		t.Errorf("a move from a replica that is kept: %v", op)
	}
	cooling = true
	if op := plan(false); op != nil {
		t.Errorf("a move during the cooldown: %v", op)
	}
}

// The range of a new keyspace inherits three voters. If elections interrupt their removal, it must not keep them for
// keptFor, as it would after a refusal for the sake of history.
func TestInterruptedRemovalsAreRetriedSoon(t *testing.T) {
	eachSeed(t, false, func(w *world) {
		w.operated("", "", "")
		w.refusals = 3
		var ks *locuspb.Keyspace
		w.create(&locuspb.CreateKeyspaceRequest{Name: "one", Replicas: 1}, func(k *locuspb.Keyspace) { ks = k })
		w.must(time.Minute, "the keyspace", func() bool { return ks != nil })
		r := w.driver.core.cl.tile().in(keys.KeyspaceSpan(ids.KeyspaceID(ks.Id)))[0]
		w.must(keptFor/2, "one replica", func() bool { return len(r.desc.Replicas) == 1 })
		require.Zero(t, w.refusals)
	})
}
