package client

import (
	"cmp"
	"context"
	"time"

	"github.com/locuskv/locus/api/locuspb"
)

// SetRetention sets the retention window of the cluster, for which overwritten and deleted records stay readable: from 10
// minutes, the default, to 24 hours. Status.Retention reports it. It needs an administrator, and cluster version 15.
//
// A wider window fills up as time passes. A narrower one discards the older history at once. History beyond ten minutes is
// best effort: moves and merges of ranges shorten it, and so does a disk that is nearly full. Reads then fail with a
// *TimestampUnavailableError that has the oldest timestamp left.
func (db *DB) SetRetention(ctx context.Context, window time.Duration) error {
	_, err := callNew(ctx, db, "changing the retention window", rpc(service.SetRetention, &locuspb.SetRetentionRequest{Ms: window.Milliseconds()}))
	return public(err, nil)
}

// Erasure is the state of the cluster's erasures; see DB.Erase.
type Erasure struct {
	ErasedBefore Timestamp     // what was deleted before it is in no node's files; 0: no erasure has completed
	Requested    Timestamp     // the last request, which is fulfilled when ErasedBefore reaches it
	Every        time.Duration // 0: there is no schedule
	// Phase is that of the slowest store: "starting", "deleting", "retaining" or "rewriting". It is empty if no erasure runs.
	Phase     string
	Until     Timestamp // the erasure cannot end before it; 0: not known
	BytesLeft uint64    // approximately how much the stores that are rewriting their files have left
	Obstacles []string  // the holds, absent nodes and other causes that keep it from ending
}

// Erase begins to remove from the files of all nodes what has been deleted, overwritten, expired or dropped so far. That takes
// at least the retention window, and Erase does not wait: Status.Erasure reports the progress. If an erasure is running,
// another follows it. Erase needs an administrator, and cluster version 20.
func (db *DB) Erase(ctx context.Context) (Erasure, error) {
	return db.erase(ctx, &locuspb.EraseRequest{Start: true})
}

// CancelErasure ends the running erasure and any that was to follow it. The schedule stays.
func (db *DB) CancelErasure(ctx context.Context) (Erasure, error) {
	return db.erase(ctx, &locuspb.EraseRequest{Cancel: true})
}

// EraseEvery begins an erasure whenever none has been requested for an interval, from an hour to 365 days. 0 ends the schedule.
func (db *DB) EraseEvery(ctx context.Context, interval time.Duration) (Erasure, error) {
	return db.erase(ctx, &locuspb.EraseRequest{EveryMs: new(cmp.Or(interval.Milliseconds(), int64(interval)))}) // never rounded to 0
}

func (db *DB) erase(ctx context.Context, req *locuspb.EraseRequest) (Erasure, error) {
	resp, err := callNew(ctx, db, "erasures", rpc(service.Erase, req))
	return erasureOf(resp), public(err, nil)
}

func erasureOf(m *locuspb.EraseResponse) Erasure {
	rec, slowest := m.GetErasure(), locuspb.StoreErasure_PHASE_REWRITING
	e := Erasure{
		ErasedBefore: Timestamp(rec.GetErasedBefore()), Requested: Timestamp(rec.GetRequested()),
		Every: time.Duration(rec.GetEveryMs()) * time.Millisecond, Obstacles: m.GetObstacles(),
	}
	for _, s := range m.GetStores() {
		slowest = max(0, min(slowest, s.Phase))
		e.Phase = [...]string{"starting", "deleting", "retaining", "rewriting"}[slowest]
		e.Until, e.BytesLeft = max(e.Until, Timestamp(s.Until)), e.BytesLeft+s.BytesLeft
	}
	return e
}
