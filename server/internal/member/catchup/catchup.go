// Package catchup finds out when the replicas of a restarted node have applied what they missed.
//
// A follower cannot tell that by itself, because Raft's heartbeats carry no commit index beyond its own log. An eventual
// read returns the timestamp of a replica's applied state, so the tracker compares such reads on the leader and here.
package catchup

import (
	"context"
	"slices"
	"time"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/message"
	"github.com/locuskv/locus/raftstore"
)

const (
	batchSize = 256             // ranges in one call
	callTime  = 2 * time.Second // bounds one call
)

// Tracker remembers where each leader was when it first answered. The targets are fixed, so that a replica reaches them
// under continuous writes too. A Tracker is not safe for concurrent use.
type Tracker struct {
	Self ids.StoreID
	// Do sends requests to a store, and returns the responses in their order.
	Do func(context.Context, ids.StoreID, []*locuspb.Request) ([]*locuspb.Response, error)

	targets map[ids.RangeID]uint64 // 0: reached
}

// Behind returns how many of the store's replicas are not known to have caught up.
func (t *Tracker) Behind(ctx context.Context, ranges []raftstore.RangeInfo) (behind int) {
	if t.targets == nil {
		t.targets = make(map[ids.RangeID]uint64)
	}
	unasked := make(map[ids.StoreID][]raftstore.RangeInfo)
	for _, r := range ranges {
		if r.Leaseholder || r.Damaged { // a damaged replica is replaced instead
			t.targets[r.Descriptor.ID] = 0
		} else if _, known := t.targets[r.Descriptor.ID]; !known && r.Leader != 0 && r.Leader != t.Self {
			unasked[r.Leader] = append(unasked[r.Leader], r)
		}
	}
	for leader, led := range unasked {
		t.read(ctx, leader, led, func(id ids.RangeID, applied uint64) { t.targets[id] = applied })
	}
	open := slices.DeleteFunc(slices.Clone(ranges), func(r raftstore.RangeInfo) bool { return t.targets[r.Descriptor.ID] == 0 })
	t.read(ctx, t.Self, open, func(id ids.RangeID, applied uint64) {
		if applied >= t.targets[id] {
			t.targets[id] = 0
		} else if applied == 0 {
			delete(t.targets, id) // the keyspace may have been dropped since, which the leader confirms
		}
	})
	for _, r := range ranges {
		if target, known := t.targets[r.Descriptor.ID]; !known || target != 0 {
			behind++
		}
	}
	return behind
}

// read reports the applied timestamps of a store's replicas. It reports 0 for a range that nobody can read, such as one
// of a dropped keyspace, and nothing after a temporary failure.
func (t *Tracker) read(ctx context.Context, store ids.StoreID, ranges []raftstore.RangeInfo, report func(ids.RangeID, uint64)) {
	for batch := range slices.Chunk(ranges, batchSize) {
		reqs := make([]*locuspb.Request, len(batch))
		for i, r := range batch {
			d := r.Descriptor
			start := d.Span.Start
			if len(start) == 0 {
				start = keys.KeyspaceSpan(0).Start
			}
			reqs[i] = &locuspb.Request{
				Id: uint64(i + 1), RangeId: uint64(d.ID), BoundsEpoch: d.Epoch.Bounds,
				Consistency: &locuspb.Consistency{Level: locuspb.ConsistencyLevel_EVENTUAL},
				Op:          &locuspb.Request_Scan{Scan: &locuspb.ScanRequest{Span: api.SpanToProto(keys.KeySpan(start)), KeysOnly: true}},
			}
		}
		limited, cancel := context.WithTimeout(ctx, callTime)
		responses, err := t.Do(limited, store, reqs)
		cancel()
		if err != nil {
			return
		}
		for i, r := range responses {
			if r.Error == nil || !message.Retryable(api.FromProto(r.Error)) {
				report(batch[i].Descriptor.ID, r.Timestamp)
			}
		}
	}
}
