package redisdoor

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"hash/maphash"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/structures/redis"
	"github.com/locuskv/locus/server/doors"
)

// maxWatched is how many keys a connection can watch.
const maxWatched = 1000

// watchedKey is a key of WATCH. EXEC compares the timestamp of its record, atomically with the commands.
type watchedKey struct {
	redis.Watched
	// absentAt is a timestamp at which the key had no record; 0: it had one. A record that is created and deleted again
	// leaves no timestamp to compare, so EXEC looks for it in the key's history.
	absentAt client.Timestamp
}

// missedWatch remembers that a WATCH has failed, so that EXEC returns null. Redis has no passing reason to refuse WATCH, so
// programs may not look at its reply. A retry of the same WATCH makes up for it, but one of other keys does not.
type missedWatch struct {
	failed bool
	keys   uint64 // their hash; 0 if they are not known, or if several different commands have failed
}

// add notes the failure of a WATCH. Its arguments are nil if they are not known.
func (m *missedWatch) add(args [][]byte) {
	keys := hashKeys(args)
	if m.failed && m.keys != keys {
		keys = 0
	}
	*m = missedWatch{true, keys}
}

// remove notes the success of a WATCH.
func (m *missedWatch) remove(args [][]byte) {
	if m.failed && m.keys == hashKeys(args) {
		*m = missedWatch{}
	}
}

var seed = maphash.MakeSeed()

func hashKeys(args [][]byte) (sum uint64) {
	for _, key := range args[min(1, len(args)):] {
		sum += maphash.Bytes(seed, key)
	}
	return sum
}

func watch(c *conn, args [][]byte, a *redis.Answer) error {
	if c.queued != nil {
		return redis.Error("ERR WATCH inside MULTI is not allowed")
	}
	if err := c.addWatched(args[1:]); err != nil {
		c.missed.add(args)
		return err
	}
	c.missed.remove(args)
	a.Status("OK")
	return nil
}

func (c *conn) addWatched(keys [][]byte) error {
	if len(c.watched)+len(keys) > maxWatched {
		return redis.Error(fmt.Sprintf("ERR a connection can watch at most %d keys", maxWatched))
	}
	ctx := context.Background()
	ks, release, err := c.d.keyspace(ctx, c.caller)
	if err != nil {
		return err
	}
	defer release()
	all, cost := c.watched, int64(0)
	for _, key := range keys {
		if !slices.ContainsFunc(all, func(w watchedKey) bool { return bytes.Equal(w.Key, key) }) {
			all = append(all, watchedKey{Watched: redis.Watched{Key: bytes.Clone(key)}})
			cost += int64(len(key)) + 2*argumentOverhead
		}
	}
	if err := c.d.eachWatched(ctx, all[len(c.watched):], func(ctx context.Context, w *watchedKey) error { return w.begin(ctx, ks) }); err != nil {
		return err
	}
	if !c.memory.reserve(cost) {
		return errBusy
	}
	c.watched, c.watchCost = all, c.watchCost+cost
	return nil
}

// eachWatched calls f for several keys at a time. Each call may read one value.
func (d *Door) eachWatched(ctx context.Context, keys []watchedKey, f func(context.Context, *watchedKey) error) error {
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(keysAtOnce)
	for i := range keys {
		group.Go(func() error {
			d.values <- struct{}{}
			defer d.endValue()
			return f(ctx, &keys[i])
		})
	}
	return group.Wait()
}

// begin notes the present state of the key.
func (w *watchedKey) begin(ctx context.Context, ks *client.Keyspace) error {
	item, err := get(ctx, ks, w.Key)
	if err != nil || item.Value != nil {
		w.Written = uint64(item.Timestamp)
		return err
	}
	return doors.ReadFresh(ctx, ks, [][]byte{w.Key}, func(at client.Timestamp) error {
		// After a read at the timestamp, every write of the key is above it, even if the lease moves.
		item, err := get(ctx, ks, w.Key, client.AtTimestamp(at))
		if err == nil && item.Value == nil {
			w.absentAt = at
		}
		w.Written = uint64(item.Timestamp)
		return err
	})
}

var errCreated = errors.New("redis: a watched key was created")

// createdMeanwhile reports whether a key that was absent has been written since WATCH, or whether that is too long ago to tell.
func (d *Door) createdMeanwhile(ctx context.Context, ks *client.Keyspace, keys []watchedKey) (bool, error) {
	absent := slices.DeleteFunc(slices.Clone(keys), func(w watchedKey) bool { return w.absentAt == 0 })
	err := d.eachWatched(ctx, absent, func(ctx context.Context, w *watchedKey) error {
		written, err := ks.WrittenSince(ctx, w.Key, w.absentAt)
		if written || errors.As(err, new(*client.TimestampUnavailableError)) {
			return errCreated
		}
		return err
	})
	if errors.Is(err, errCreated) {
		return true, nil
	}
	return false, err
}

func unwatch(c *conn, _ [][]byte, a *redis.Answer) error {
	c.forget()
	a.Status("OK")
	return nil
}

// forget ends WATCH.
func (c *conn) forget() {
	c.memory.release(c.watchCost)
	c.watched = nil
	c.watchCost = 0
	c.missed = missedWatch{}
}
