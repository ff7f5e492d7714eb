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
	ErrOvertaken = errors.New("another deploy has taken the place of this one, which was waiting or had stalled")
)

const (
	// holderKey has the random ID of the deploy that holds the app's lease.
	holderKey = appfmt.Deploys + "\x19\x01"
	// heartbeatKey gets a new value with each heartbeat. It is separate from holderKey, so that heartbeats do not
	// conflict with the holder's transactions.
	heartbeatKey = appfmt.Deploys + "\x19\x02"

	// idleBeat begins the heartbeats of a deploy that only waits for a migration, and lets another one take the lease.
	idleBeat = "idle "

	heartbeat   = 500 * time.Millisecond
	missedBeats = 10 // the number of missed heartbeats after which a lease is taken over
)

// exclusively runs f while it holds the app's lease. A deploy that has lost the lease commits no transaction of d.run,
// and begins no further step. Its request to activate a module may still be in flight, so nodes activate only the
// module that the app's record names.
func (d *deploy) exclusively(ctx context.Context, f func(context.Context) error) error {
	id := []byte(rand.Text())

	// Each transaction of d.run first checks that this deploy is the holder.
	plain := tableclient.Runner(d.db)
	d.run.View = plain.View
	d.run.Transact = func(ctx context.Context, f func(txn.Tx) error) error {
		return plain.Transact(ctx, func(tx txn.Tx) error {
			holder, _, err := tx.Get(d.name, []byte(holderKey))
			if err != nil {
				return err
			}
			if !bytes.Equal(holder, id) {
				return ErrOvertaken
			}
			return f(tx)
		})
	}

	if err := d.acquire(ctx, id); err != nil {
		return err
	}

	// Send heartbeats while f runs, and cancel f if another deploy takes the lease over.
	held, stop := context.WithCancelCause(ctx)
	var beating sync.WaitGroup
	beating.Go(func() {
		for retry.Sleep(held, heartbeat) == nil {
			err := d.run.Transact(held, d.beat)
			if errors.Is(err, ErrOvertaken) {
				stop(err)
			}
		}
	})

	err := f(held)
	if errors.Is(context.Cause(held), ErrOvertaken) || errors.Is(err, ErrOvertaken) { // the state of the app is unknown
		err = ErrOvertaken
	}
	stop(nil)
	beating.Wait()

	// Release the lease, even if ctx has ended. If that fails, the next deploy takes the lease over.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 2*heartbeat)
	defer cancel()
	_ = d.run.Transact(ctx, d.set(nil, holderKey, heartbeatKey))
	return err
}

// beat writes a heartbeat.
func (d *deploy) beat(tx txn.Tx) error {
	value := rand.Text()
	if d.idle.Load() {
		value = idleBeat + value
	}
	return d.set([]byte(value), heartbeatKey)(tx)
}

// yielding runs wait, during which another deploy may take the lease. Other code thus need not wait for a migration.
func (d *deploy) yielding(ctx context.Context, wait func() error) error {
	d.idle.Store(true)
	err := d.run.Transact(ctx, d.beat)
	if err == nil {
		err = wait()
	}

	d.idle.Store(false)
	return cmp.Or(d.run.Transact(ctx, d.beat), err)
}

// Deploying reports whether a deploy of an app is under way. A deploy that was killed counts until it has missed enough
// heartbeats.
func Deploying(ctx context.Context, db *client.DB, app string) (bool, error) {
	beat, err := db.Keyspace(app).Get(ctx, []byte(heartbeatKey))
	if errors.Is(err, client.ErrNotFound) {
		return false, nil
	}
	if err != nil {
		return false, err
	}

	now, err := db.Now(ctx)
	return err == nil && now.Time().Sub(beat.Timestamp.Time()) < missedBeats*heartbeat, err
}

// acquire takes the lease if it is free at first, if its holder is idle, or once its holder has missed enough
// heartbeats. It returns ErrBusy as soon as the holder shows that it is alive, by a heartbeat or by releasing the
// lease.
func (d *deploy) acquire(ctx context.Context, id []byte) error {
	var lastBeat []byte
	for missed := 0; ; missed++ {
		taken := false
		err := tableclient.Runner(d.db).Transact(ctx, func(tx txn.Tx) error {
			beat, found, err := tx.Get(d.name, []byte(heartbeatKey))
			if err != nil {
				return err
			}
			idle := bytes.HasPrefix(beat, []byte(idleBeat))
			if lastBeat != nil && !bytes.Equal(beat, lastBeat) && !idle {
				return ErrBusy
			}

			lastBeat = beat
			taken = !found || idle || missed == missedBeats
			if !taken {
				return nil
			}
			return d.set(id, holderKey, heartbeatKey)(tx)
		})
		if err != nil || taken {
			return err
		}

		if err := retry.Sleep(ctx, heartbeat); err != nil {
			return err
		}
	}
}

// set returns the body of a transaction that writes a value to keys of the app's protected keyspace. A nil value
// deletes the keys.
func (d *deploy) set(value []byte, keys ...string) func(txn.Tx) error {
	return func(tx txn.Tx) (err error) {
		for _, key := range keys {
			w := txn.Write{Keyspace: d.name, Key: []byte(key), Value: value, Delete: value == nil, ByTable: true}
			err = cmp.Or(err, tx.(txn.Writer).Write(w))
		}
		return err
	}
}
