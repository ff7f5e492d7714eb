package appclient

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"sync"
	"time"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/admin/tableclient"
	"github.com/locuskv/locus/internal/base/retry"
	"github.com/locuskv/locus/internal/structures/appfmt"
	"github.com/locuskv/locus/txn"
)

// The errors of concurrent deploys.
var (
	ErrBusy      = errors.New("another deploy of the app is under way; try again when it has ended")
	ErrOvertaken = errors.New("this deploy has stalled, and another one has taken its place")
)

const (
	holderKey    = appfmt.Deploys + "\x19\x01"
	heartbeatKey = appfmt.Deploys + "\x19\x02" // separate, so that heartbeats do not conflict with the holder's transactions
	heartbeat    = 500 * time.Millisecond
	missedBeats  = 10 // before a lease is taken over
)

// exclusively runs f with the app's lease. A holder that has lost it commits no transaction of d.run, and begins no further
// step. Its activation may be on its way, so nodes activate only the module that the app's record names.
func (d *deploy) exclusively(ctx context.Context, f func(context.Context) error) error {
	id := []byte(rand.Text())
	plain := tableclient.Runner(d.db)
	d.run.View = plain.View
	d.run.Transact = func(ctx context.Context, f func(txn.Tx) error) error {
		return plain.Transact(ctx, func(tx txn.Tx) error {
			if holder, _, err := tx.Get(d.name, []byte(holderKey)); !bytes.Equal(holder, id) {
				return cmp.Or(err, ErrOvertaken)
			}
			return f(tx)
		})
	}
	if err := d.acquire(ctx, id); err != nil {
		return err
	}
	held, stop := context.WithCancelCause(ctx)
	var beating sync.WaitGroup
	beating.Go(func() {
		for retry.Sleep(held, heartbeat) == nil {
			if err := d.run.Transact(held, d.set([]byte(rand.Text()), heartbeatKey)); errors.Is(err, ErrOvertaken) {
				stop(err)
			}
		}
	})
	err := f(held)
	if errors.Is(context.Cause(held), ErrOvertaken) {
		err = ErrOvertaken
	}
	stop(nil)
	beating.Wait()
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 2*heartbeat)
	defer cancel()
	_ = d.run.Transact(ctx, d.set(nil, holderKey, heartbeatKey)) // otherwise the next deploy takes the lease over
	return err
}

// Deploying reports whether a deploy of an app is under way. One that was killed counts until it has missed enough
// heartbeats.
func Deploying(ctx context.Context, db *client.DB, app string) (bool, error) {
	beat, err := db.Keyspace(app).Get(ctx, []byte(heartbeatKey))
	if errors.Is(err, client.ErrNotFound) {
		return false, nil
	} else if err != nil {
		return false, err
	}
	now, err := db.Now(ctx)
	return err == nil && now.Time().Sub(beat.Timestamp.Time()) < missedBeats*heartbeat, err
}

// acquire takes the lease if it is free, or once its holder has missed enough heartbeats.
func (d *deploy) acquire(ctx context.Context, id []byte) (err error) {
	var last []byte
	for missed, taken := 0, false; err == nil && !taken; missed++ {
		err = tableclient.Runner(d.db).Transact(ctx, func(tx txn.Tx) error {
			beat, found, err := tx.Get(d.name, []byte(heartbeatKey))
			if err != nil || last != nil && !bytes.Equal(beat, last) {
				return cmp.Or(err, ErrBusy)
			}
			if last, taken = beat, !found || missed == missedBeats; !taken {
				return nil
			}
			return d.set(id, holderKey, heartbeatKey)(tx)
		})
		if err == nil && !taken {
			err = retry.Sleep(ctx, heartbeat)
		}
	}
	return err
}

// set returns a transaction that gives protected keys a value, or deletes them if that is nil.
func (d *deploy) set(value []byte, keys ...string) func(txn.Tx) error {
	return func(tx txn.Tx) (err error) {
		for _, key := range keys {
			w := txn.Write{Keyspace: d.name, Key: []byte(key), Value: value, Delete: value == nil, ByTable: true}
			err = cmp.Or(err, tx.(txn.Writer).Write(w))
		}
		return err
	}
}
