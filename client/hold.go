package client

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/google/uuid"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/keys"
)

// HoldOption is an option of range functions, of DB.Snapshot and of Keyspace.Watch. Hold returns it.
type HoldOption struct{ d time.Duration }

// Hold keeps the timestamp of a run or a snapshot readable for d, at most 1 h, for work that takes longer than the
// retention window (10 minutes by default). The hold ends with the run, or with Snapshot.Close, and after d in any
// case. While it lasts, the nodes keep everything that is overwritten or deleted, so ask for no more time than
// needed.
//
// A run begins, or DB.Snapshot returns, when every node that is in contact with the others has confirmed the hold.
// If a node can't read the timestamp any more, the error is *TimestampUnavailableError.
// For a longer d, or more than 1,024 holds in the cluster, it is *LimitError. A node that is cut off from the others
// for longer than the retention window may drop the data in spite of the hold; reads at the timestamp then fail
// there, and never return wrong data.
//
// The hold of a snapshot can be renewed, see Snapshot.Renew; that of a run can't.
//
// A watch with this option keeps its positions usable for d instead of the retention window, also after its process has
// ended. Once a minute it moves the hold to a newer position that Watcher.Position has returned.
//
// Get, GetMany and Scan ignore this option. A scan that takes long holds its timestamp by itself.
func Hold(d time.Duration) HoldOption { return HoldOption{d} }

func (h HoldOption) applyRun(o *runOptions)     { o.hold = h.d }
func (h HoldOption) applyRead(o *readOptions)   { o.hold = h.d }
func (h HoldOption) applyWatch(o *watchOptions) { o.hold = h.d }

// hold is a hold on a timestamp, which keeps it readable. The zero value holds nothing.
type hold struct {
	db *DB
	id []byte
	// made is a time before the hold was made.
	made time.Time
	// renewable says that the hold can last longer than scanHoldMax. The nodes of earlier releases know no such holds.
	renewable bool
}

// releaseTime bounds the attempt to release a hold. A hold that is not released expires by itself.
const releaseTime = 3 * time.Second

// hold makes a hold of length d on the timestamp at or, if at is 0, on a fresh timestamp of the span. If d is 0, it
// does nothing and returns at.
func (db *DB) hold(ctx context.Context, at Timestamp, span keys.Span, d time.Duration, owner string) (Timestamp, hold, error) {
	if d == 0 {
		return at, hold{}, nil
	}
	ctx, cancel := db.limited(ctx)
	defer cancel()
	if at == 0 {
		var err error
		if at, err = db.fresh(ctx, span); err != nil {
			return 0, hold{}, err
		}
	}
	id := uuid.New()
	h := hold{db: db, id: id[:], made: time.Now()}
	req := &locuspb.HoldRequest{Id: h.id, Timestamp: uint64(at), DurationMs: d.Milliseconds(), Owner: owner}
	resp, err := call(ctx, db, true, rpc(service.Hold, req))
	h.renewable = resp.GetRenewableUntil() != 0
	if err != nil {
		db.releaseLater(h) // it may have been made in spite of the error
		return 0, hold{}, err
	}
	return at, h, nil
}

// release ends the hold, even if ctx has ended.
func (h hold) release(ctx context.Context) error {
	if h.db == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), releaseTime)
	defer cancel()
	_, err := call(ctx, h.db, true, rpc(service.Release, &locuspb.ReleaseRequest{Id: h.id}))
	return err
}

// releaseLater releases a hold while the caller goes on. DB.Close waits for it: a command that is interrupted ends at
// once, and would leave the hold.
func (db *DB) releaseLater(h hold) {
	released := make(chan struct{})
	db.life.Lock()
	db.life.releases = append(slices.DeleteFunc(db.life.releases, isClosed), released)
	db.life.Unlock()
	if !db.spawn(func(ctx context.Context) {
		defer close(released)
		_ = h.release(ctx)
	}) {
		close(released)
	}
}

func isClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

// renew prolongs a snapshot's hold on the timestamp at to the time d from now. If the hold has ended, it is made again
// if that is still possible.
func (h *hold) renew(ctx context.Context, at Timestamp, d time.Duration) error {
	req := &locuspb.HoldRequest{Id: h.id, Timestamp: uint64(at), DurationMs: d.Milliseconds(), Owner: snapshotOwner}
	resp, err := call(ctx, h.db, true, rpc(service.Hold, req))
	if err == nil {
		h.renewable = resp.RenewableUntil != 0
		return nil
	}
	err = public(err, nil)
	if !h.renewable && time.Since(h.made) >= scanHoldMax {
		return fmt.Errorf("the cluster has nodes of an earlier release, which hold a timestamp for at most an hour: %w", err)
	}
	return err
}

// snapshotOwner is the owner of the holds of snapshots.
const snapshotOwner = "snapshot"

// How a scan holds its timestamp. If the process is killed the hold stays, so it is short and has to be renewed.
const (
	scanHoldAfter = 30 * time.Second   // few scans take longer, and the retention window is much longer
	scanHoldFor   = 10 * scanHoldAfter // renewed after half of this time
	scanHoldMax   = time.Hour          // the longest hold that the cluster grants at once
)

// scanHold holds the timestamp of a scan that takes long.
type scanHold struct {
	timer *time.Timer
	stop  context.CancelFunc
	done  chan struct{} // if the timer has fired: closed when the hold has ended
}

// holdLater holds a timestamp from scanHoldAfter on until the scanHold or ctx ends, for at most scanHoldMax.
func (db *DB) holdLater(ctx context.Context, at Timestamp) *scanHold {
	ctx, cancel := context.WithCancel(ctx)
	k := &scanHold{stop: cancel, done: make(chan struct{})}
	k.timer = time.AfterFunc(db.scanHoldAfter, func() {
		held := func(life context.Context) {
			defer close(k.done)
			defer context.AfterFunc(life, cancel)()
			db.renew(ctx, at)
		}
		if !db.spawn(held) {
			close(k.done)
		}
	})
	return k
}

// end releases the hold if it was made. k may be nil.
func (k *scanHold) end() {
	if k == nil {
		return
	}
	k.stop()
	if !k.timer.Stop() {
		<-k.done
	}
}

// renew holds a timestamp until ctx ends. If the cluster refuses the hold, renew asks again later and reports no
// error: the scan may finish in time without it, and otherwise fails with its own error.
func (db *DB) renew(ctx context.Context, at Timestamp) {
	id := uuid.New()
	h := hold{db: db, id: id[:]}
	req := &locuspb.HoldRequest{Id: h.id, Timestamp: uint64(at), DurationMs: scanHoldFor.Milliseconds(), Owner: "scan"}
	again := time.NewTicker(db.scanHoldAfter * (scanHoldFor / scanHoldAfter / 2))
	defer again.Stop()
	if ctx.Err() != nil {
		return // the scan has just ended
	}
	for begun := time.Now(); ctx.Err() == nil && time.Since(begun) < scanHoldMax; {
		_, _ = call(ctx, db, true, rpc(service.Hold, req))
		select {
		case <-again.C:
		case <-ctx.Done():
		}
	}
	_ = h.release(ctx)
}
