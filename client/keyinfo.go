package client

import (
	"bytes"
	"context"
	"slices"

	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/clientcore"
)

// OneGroup reports whether all keys are in the same group, so that a Batch or a function call can use them together. It
// sends no request once the DB knows the keyspace's rule, so just after the keyspace was replaced it may use the old rule.
func (k *Keyspace) OneGroup(ctx context.Context, list [][]byte) (bool, error) {
	if len(list) < 2 {
		return true, nil
	}
	l, err := k.resolve(ctx)
	if err != nil {
		return false, public(err, k)
	}
	group := l.GroupSpan(list[0])
	return !slices.ContainsFunc(list[1:], func(key []byte) bool { return !group.Contains(l.Encode(key)) }), nil
}

// FreshKeys returns a timestamp at which some keys have the state of one moment during the call. With AtTimestamp,
// separate reads of these keys are therefore as linearizable as one GetMany, and the values need not be in memory together.
func (k *Keyspace) FreshKeys(ctx context.Context, list [][]byte) (at Timestamp, err error) {
	if len(list) == 0 {
		return 0, &InvalidArgumentError{Reason: "the list of keys is empty"}
	}
	for _, key := range list {
		if err := checkKey(key); err != nil {
			return 0, err
		}
	}
	err = k.withLayout(ctx, func(l *keys.Layout) error {
		db, global := k.db, convert(list, l.Encode)
		if db.inOneRange(global) {
			at, err = k.freshKeys(ctx, global)
			if err != nil || db.inOneRange(global) { // the range may have split
				return err
			}
		}
		at, err = k.validateKeys(ctx, l, global, linearizableIfShort, nil)
		k.invalidateLayout(err)
		return public(err, k)
	})
	return at, err
}

// freshKeys returns a fresh timestamp of global keys.
func (k *Keyspace) freshKeys(ctx context.Context, global [][]byte) (Timestamp, error) {
	done := k.db.driver.Do(ctx, clientcore.Op{
		FreshKeys: slices.SortedFunc(slices.Values(global), bytes.Compare),
		Deadline:  budget(ctx, k.db.o.Timeout), Token: tokenOf(ctx),
	})
	k.invalidateLayout(done.Err)
	return Timestamp(done.Timestamp), public(done.Err, k)
}

// WrittenSince reports whether a key was put or deleted after a timestamp. It sees every write that was acknowledged before
// the call, including those of a record that was created and deleted again. An expiry is not a write. The timestamp must lie
// within the retention window; otherwise the error may be a *TimestampUnavailableError.
func (k *Keyspace) WrittenSince(ctx context.Context, key []byte, since Timestamp) (written bool, err error) {
	if err := checkKey(key); err != nil {
		return false, err
	}
	if since == 0 {
		return false, &InvalidArgumentError{Reason: "the timestamp is 0"}
	}
	err = k.withLayout(ctx, func(l *keys.Layout) error {
		global := l.Encode(key)
		now, err := k.freshKeys(ctx, [][]byte{global})
		if err != nil {
			return err
		}
		changed, err := k.db.writtenIn(ctx, []period{{keys.KeySpan(global), since, now}})
		written = changed != nil
		k.invalidateLayout(err)
		return public(err, k)
	})
	return written, err
}
