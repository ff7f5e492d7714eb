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
	CheckUnchecked CheckResult = "unchecked" // the check was inconclusive; this is not a pass
)

var checkResults = map[locuspb.CheckResult]CheckResult{
	locuspb.CheckResult_CHECK_RESULT_EQUAL: CheckEqual, locuspb.CheckResult_CHECK_RESULT_DAMAGED: CheckDamaged,
	locuspb.CheckResult_CHECK_RESULT_UNCLEAR: CheckUnclear,
}

// RangeCheck is the outcome of DB.CheckRange.
type RangeCheck struct {
	Range     RangeID
	Result    CheckResult
	Reason    string    // human-readable reason why the range is unchecked
	Timestamp Timestamp // as of which the replicas were compared; 0: they were not
	Replicas  []CheckedReplica
	Store     StoreID // the store that ran the comparison; 0: none
	// File is a report on the node of Store that lists the differing records. Differing is their number, and More means
	// that the list may be incomplete. File is empty if an earlier check already reported the damage.
	File      string
	Differing uint64
	More      bool
}

// CheckedReplica is the result of a check on one voter.
type CheckedReplica struct {
	Store   StoreID
	ID      uint64
	Digest  uint64
	Records uint64 // including expired ones, tasks, and client session state
	Damaged bool
	Failure string // why it returned no digest or could not be marked as damaged; empty on success
}

// checkTimeout is the least time that CheckRange allows itself. Nodes read slowly, so that requests hardly notice.
const checkTimeout = 15 * time.Minute

// CheckRange compares the replicas of a range now. Nodes also check automatically once a day. A check does not block
// writes. Each replica reads all its data with a tenth of a core, which takes some seconds for a range of the default
// size. Without a deadline in ctx, the call ends after 15 minutes or Options.Timeout, whichever is longer.
//
// A replica that is found damaged stops serving requests and is replaced, automatically or after RepairRange.
func (db *DB) CheckRange(ctx context.Context, id RangeID) (RangeCheck, error) {
	ctx, cancel := db.limitedTo(ctx, max(db.o.Timeout, checkTimeout))
	defer cancel()
	// A check takes longer than the context of one attempt allows.
	m, err := callNew(ctx, db, "replica checks", func(_ context.Context, c service) (*locuspb.CheckRangeResponse, error) {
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

// RepairRange allows the cluster to replace the damaged replicas of a range, and returns their stores. The list is
// empty if the placement driver knows of no damage, which can happen right after a check. See Damage for when repair is
// not automatic.
//
// It does not wait for the repair, and a new placement driver forgets the permission. Repeat the call until the replicas are
// gone from the range.
func (db *DB) RepairRange(ctx context.Context, id RangeID) ([]StoreID, error) {
	req := &locuspb.RepairRangeRequest{RangeId: uint64(id)}
	m, err := callNew(ctx, db, "replica repair", rpc(service.RepairRange, req))
	if err != nil {
		return nil, public(err, nil)
	}
	return idsOf[StoreID](m.Stores), nil
}

// Damage is a replica that differs from a majority of its range's voters.
type Damage struct {
	Range RangeID
	Store StoreID
	// Repairing means that the replica is being replaced; otherwise it waits for DB.RepairRange. Automatic repair needs
	// cluster version 4, and covers one store a day and the same store once a week.
	Repairing bool
}

func damageOf(d *locuspb.Damage) Damage {
	return Damage{RangeID(d.GetRangeId()), StoreID(d.GetStoreId()), d.GetRepairing()}
}

// NodeChecks summarizes the replica checks of one node.
type NodeChecks struct {
	Damaged []RangeID // ranges whose replica on this node is damaged
	// The other fields describe the latest results for the ranges that the node leads.
	Unclear   []RangeID // the first few hundred
	Equal     uint64
	Unchecked uint64 // not checked yet, or with a single voter
	// Oldest is the longest time that a range has gone unchecked, not counting those with a single voter.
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
