package client

import (
	"context"
	"time"

	"github.com/locuskv/locus/api/locuspb"
)

// CheckResult says what the comparison of a range's replicas has found.
type CheckResult string

// The results of DB.CheckRange.
const (
	CheckEqual     CheckResult = "equal"     // all voters have the same data
	CheckDamaged   CheckResult = "damaged"   // a majority of the voters agree, and others differ
	CheckUnclear   CheckResult = "unclear"   // voters differ, and no majority agrees
	CheckUnchecked CheckResult = "unchecked" // there is no verdict; this is not a pass
)

var checkResults = map[locuspb.CheckResult]CheckResult{
	locuspb.CheckResult_CHECK_RESULT_EQUAL: CheckEqual, locuspb.CheckResult_CHECK_RESULT_DAMAGED: CheckDamaged,
	locuspb.CheckResult_CHECK_RESULT_UNCLEAR: CheckUnclear,
}

// RangeCheck is the outcome of DB.CheckRange.
type RangeCheck struct {
	Range     RangeID
	Result    CheckResult
	Reason    string    // why the range is unchecked, for people
	Timestamp Timestamp // as of which the replicas were compared; 0: they were not
	Replicas  []CheckedReplica
	Store     StoreID // whose node has compared them; 0: none has
	// File lists Differing records in which the replicas differ, on the node of Store. More says that further ones may. File
	// is empty if an earlier check has found the damage, and written the file then.
	File      string
	Differing uint64
	More      bool
}

// CheckedReplica is what one voter has answered in a check.
type CheckedReplica struct {
	Store   StoreID
	ID      uint64
	Digest  uint64
	Records uint64 // including expired ones, tasks, and what the range keeps of clients' sessions
	Damaged bool
	Failure string // why it has given no digest, or could not be told of its damage; empty: all went well
}

// checkTimeout is the least time that CheckRange allows itself. Nodes read slowly, so that requests hardly notice.
const checkTimeout = 15 * time.Minute

// CheckRange compares the replicas of a range now. The nodes also do that by themselves, once a day. No write waits for a
// check. Each replica reads all its data with a tenth of a core, which takes some seconds for a range of the default size.
// Without a deadline in ctx, the call ends after 15 minutes or Options.Timeout, whichever is longer.
//
// A replica that is found damaged serves nothing from then on, and is replaced by itself or after RepairRange.
func (db *DB) CheckRange(ctx context.Context, id RangeID) (RangeCheck, error) {
	ctx, cancel := db.limitedTo(ctx, max(db.o.Timeout, checkTimeout))
	defer cancel()
	// A check takes longer than the context of one attempt allows.
	m, err := callNew(ctx, db, "checks of replicas", func(_ context.Context, c service) (*locuspb.CheckRangeResponse, error) {
		return c.CheckRange(ctx, &locuspb.CheckRangeRequest{RangeId: uint64(id)})
	})
	if err != nil {
		return RangeCheck{}, public(err, nil)
	}
	out := RangeCheck{
		Range: id, Result: CheckUnchecked, Reason: m.Reason, Timestamp: Timestamp(m.Timestamp), Store: StoreID(m.StoreId),
		File: m.File, Differing: m.Differing, More: m.More,
	}
	if result, ok := checkResults[m.Result]; ok {
		out.Result = result
	}
	for _, r := range m.Replicas {
		out.Replicas = append(out.Replicas, CheckedReplica{
			Store: StoreID(r.GetStoreId()), ID: r.GetReplicaId(), Digest: r.GetSum(), Records: r.GetRecords(), Damaged: r.GetDamaged(), Failure: r.GetFailure(),
		})
	}
	return out, nil
}

// RepairRange allows the cluster to replace the damaged replicas of a range, and returns their stores; none if the placement
// driver knows of no such replica, as in the moment after a check. It is needed where the cluster does not repair by itself:
// see Damage.
//
// It does not wait for the repair, and a new placement driver forgets the permission. Repeat the call until the replicas are
// gone from the range.
func (db *DB) RepairRange(ctx context.Context, id RangeID) ([]StoreID, error) {
	req := &locuspb.RepairRangeRequest{RangeId: uint64(id)}
	m, err := callNew(ctx, db, "repair of replicas", rpc(service.RepairRange, req))
	if err != nil {
		return nil, public(err, nil)
	}
	return idsOf[StoreID](m.Stores), nil
}

// Damage is a replica that differs from a majority of its range's voters.
type Damage struct {
	Range RangeID
	Store StoreID
	// Repairing: the replica is being replaced. Otherwise it waits for DB.RepairRange. By itself the cluster repairs only one
	// store in a day, and the same store once in a week, and only from version 4 on.
	Repairing bool
}

func damageOf(d *locuspb.Damage) Damage {
	return Damage{RangeID(d.GetRangeId()), StoreID(d.GetStoreId()), d.GetRepairing()}
}

// NodeChecks is what a node knows from the checks of replicas.
type NodeChecks struct {
	Damaged []RangeID // ranges whose replica on this node is damaged
	// The other fields are about the ranges that the node leads, by their last verdicts.
	Unclear   []RangeID // the first few hundred
	Equal     uint64
	Unchecked uint64 // without a verdict so far, or with a single voter
	// Oldest is the longest time for which one of them has had no verdict, not counting those with a single voter.
	Oldest time.Duration
}

func nodeChecks(m *locuspb.Checks) *NodeChecks {
	if m == nil {
		return nil
	}
	out := &NodeChecks{Equal: m.Equal, Unchecked: m.Unchecked, Oldest: time.Duration(m.OldestMs) * time.Millisecond}
	for _, d := range m.Damaged {
		out.Damaged = append(out.Damaged, RangeID(d.GetRangeId()))
	}
	out.Unclear = idsOf[RangeID](m.Unclear)
	return out
}
