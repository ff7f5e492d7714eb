package client

import (
	"bytes"
	"context"
	"slices"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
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

// FreshKeys is Fresh for a list of keys. With AtTimestamp, separate reads of these keys see what one GetMany would, and the
// values need not be in memory together.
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
		at, err = k.freshKeys(ctx, convert(list, l.Encode))
		return err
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
		for from := since; from < now && !written; { // a page ends early at the lock of a transaction (rule T13)
			page := &locuspb.ChangesRequest{Span: api.SpanToProto(keys.KeySpan(global)), From: uint64(from), UpTo: uint64(now), MaxBytes: 1}
			resp, err := k.db.run(ctx, k, &locuspb.Request{Op: &locuspb.Request_Changes{Changes: page}}, nil)
			if err != nil {
				return err
			}
			from, written = Timestamp(resp.GetChanges().GetTo()), len(resp.GetChanges().GetChanges()) > 0
		}
		return nil
	})
	return written, err
}
