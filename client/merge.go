package client

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/base/retry"
)

// MergePolicy says which ranges of a keyspace merge automatically once they are small and have not been written for an
// hour (the nodes' --merge-after). Merging needs cluster version 9; see FinishUpgrade.
type MergePolicy uint8

// The merge policies.
const (
	// MergeOff merges no ranges. It is the policy of keyspaces that were created before cluster version 9.
	MergeOff = MergePolicy(api.MergeOff)
	// MergeOn keeps the boundaries that were requested with KeyspaceOptions, Keyspace.Split or DB.SplitRange. It is the
	// default for new keyspaces.
	MergeOn = MergePolicy(api.MergeOn)
	// MergeAll also removes the requested boundaries.
	MergeAll = MergePolicy(api.MergeAll)
)

// String returns "off", "on" or "all".
func (p MergePolicy) String() string {
	switch p {
	case MergeOff:
		return "off"
	case MergeOn:
		return "on"
	case MergeAll:
		return "all"
	}
	return fmt.Sprintf("MergePolicy(%d)", uint8(p))
}

// The first and the longest pause between two questions about the progress of a merge.
const (
	minMergePoll = 20 * time.Millisecond
	maxMergePoll = 500 * time.Millisecond
)

// MergeRange extends a range by its right neighbour, whatever the keyspace's MergePolicy, and returns when the two are
// one. If the neighbour is on other stores, its replicas are moved first. If ctx has no deadline, it takes up to six
// times Options.Timeout.
//
// The error is an *InvalidArgumentError if the range is the last of its keyspace, the two are too large for one range,
// or either was written within the retention window of ten minutes. After other errors the merge may still happen, so
// list the ranges before you retry: another call would merge the next neighbour.
func (db *DB) MergeRange(ctx context.Context, left RangeID) error {
	ctx, cancel := db.limitedTo(ctx, creation*db.o.Timeout)
	defer cancel()
	req, waits := &locuspb.MergeRangeRequest{RangeId: uint64(left)}, ""
	for pause := time.Duration(0); ; pause = min(max(pause*3/2, minMergePoll), maxMergePoll) {
		m, err := callNew(ctx, db, "range merges", rpc(service.MergeRange, req))
		if m.GetMerged() {
			return nil
		}
		if err == nil {
			req.Right, waits = m.Right, cmp.Or(m.Waits, waits)
			err = retry.Sleep(ctx, pause)
		}
		switch {
		case err == nil:
		case ctx.Err() != nil && waits != "":
			return fmt.Errorf("%w; the merge was waiting because %s", public(err, nil), waits)
		default:
			return public(err, nil)
		}
	}
}
