package client

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/google/uuid"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/base/mailbox"
	"github.com/locuskv/locus/internal/keys"
)

// HoldOption is an option of range functions, of DB.Snapshot and of Keyspace.Watch. Hold returns it.
type HoldOption struct {
	d      time.Duration
	name   string
	backup bool
}

// Hold keeps the timestamp of a run or a snapshot readable for d, at most 1 h, for work that takes longer than the
// retention window (10 minutes by default). The hold ends with the run, or with Snapshot.Close, and after d in any
// case. While it lasts, the nodes keep everything that is overwritten or deleted, so ask for no more time than
// needed.
//
// A run begins, or DB.Snapshot returns, when every node that is in contact with the others has confirmed the hold.
// If a node can't read the timestamp any more, the error is *TimestampUnavailableError.
// For a longer d, or above the user's share of holds (1,024 at most), it is *LimitError. A node that is cut off from
// the others for longer than the retention window may drop the data in spite of the hold; reads at the timestamp then
// fail there, and never return wrong data.
//
// The hold of a snapshot can be renewed, see Snapshot.Renew; that of a run can't.
//
// A watch with this option keeps its positions usable for d instead of the retention window, also after its process has
// ended. Once a minute it moves the hold to a newer position that Watcher.Position has returned. Give the hold
// a name, or each start of the process leaves one more.
//
// Get, GetMany and Scan ignore this option. A scan that takes long holds its timestamp by itself.
func Hold(d time.Duration) HoldOption { return HoldOption{d: d} }

// Named gives the hold a name of up to 256 bytes. Once it is in force, it replaces the holds that the same user has
// made with this name, such as that of a process before its restart. Programs that run at the same time need different
// names. Without permissions, all clients count as one user.
func (h HoldOption) Named(name string) HoldOption {
	h.name = name
	return h
}

// ForBackup declares the hold as that of a backup, which gets room when other holds have reached their limit. With
// permissions, this has an effect only for administrators.
func (h HoldOption) ForBackup() HoldOption {
	h.backup = true
	return h
}

func (h HoldOption) applyRun(o *runOptions)     { o.hold = h }
func (h HoldOption) applyRead(o *readOptions)   { o.hold = h }
func (h HoldOption) applyWatch(o *watchOptions) { o.hold = h }

// hold is a hold on a timestamp, which keeps it readable. The zero value holds nothing.
type hold struct {
	db     *DB
	id     []byte
	option HoldOption
	label  string // what the hold is for
	// made is a time before the hold was made.
	made time.Time
	// renewable says that the hold can last longer than scanHoldMax. The nodes of earlier releases know no such holds.
	renewable bool
}

// releaseTime bounds the attempt to release a hold. A hold that is not released expires by itself.
const releaseTime = 3 * time.Second

// hold makes a hold on the timestamp at or, if at is 0, on a fresh timestamp of the span. If o has no duration, it
// does nothing and returns at.
func (db *DB) hold(ctx context.Context, at Timestamp, span keys.Span, o HoldOption, label string) (Timestamp, hold, error) {
	if o.d == 0 {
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
	h := hold{db: db, id: id[:], option: o, label: label, made: time.Now()}
	resp, err := h.ask(ctx, at, o.d)
	h.renewable = resp.GetRenewableUntil() != 0
	if err != nil {
		// It may have been made in spite of the error. With a name, it has then replaced a hold that is still needed.
		if o.name == "" {
			db.releaseLater(h)
		}
		return 0, hold{}, err
	}
	return at, h, nil
}

// ask makes or renews the hold.
func (h hold) ask(ctx context.Context, at Timestamp, d time.Duration) (*locuspb.HoldResponse, error) {
	return call(ctx, h.db, true, rpc(service.Hold, &locuspb.HoldRequest{
		Id: h.id, Timestamp: uint64(at), DurationMs: d.Milliseconds(), Owner: h.label, Name: api.Text(h.option.name), Backup: &h.option.backup,
	}))
}

// holdRefusal converts the error of a hold for a watch's position. It is nil if the position is too old to be held, because
// that of a range that has been idle can be read all the same.
func holdRefusal(err error) error {
	if err = public(err, nil); errors.As(err, new(*TimestampUnavailableError)) {
		return nil
	}
	return err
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
	db.life.releases = append(slices.DeleteFunc(db.life.releases, mailbox.Closed), released)
	db.life.Unlock()
	if !db.spawn(func(ctx context.Context) {
		defer close(released)
		_ = h.release(ctx)
	}) {
		close(released)
	}
}

// renew prolongs a snapshot's hold on the timestamp at to the time d from now. If the hold has ended, it is made again
// if that is still possible.
func (h *hold) renew(ctx context.Context, at Timestamp, d time.Duration) error {
	resp, err := h.ask(ctx, at, d)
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
	h := hold{db: db, id: id[:], label: "scan"}
	again := time.NewTicker(db.scanHoldAfter * (scanHoldFor / scanHoldAfter / 2))
	defer again.Stop()
	if ctx.Err() != nil {
		return // the scan has just ended
	}
	for begun := time.Now(); ctx.Err() == nil && time.Since(begun) < scanHoldMax; {
		_, _ = h.ask(ctx, at, scanHoldFor)
		select {
		case <-again.C:
		case <-ctx.Done():
		}
	}
	_ = h.release(ctx)
}
