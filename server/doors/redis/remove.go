package redisdoor

import (
	"context"
	"errors"
	"sync/atomic"

	"golang.org/x/sync/errgroup"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/structures/redis"
	"github.com/locuskv/locus/server/doors"
)

// needsSingleDeletes reports whether an atomic DEL has done nothing, for a reason that does not apply to one key at a time: it
// exceeds a limit of transactions, a disk is nearly full, or the cluster is too old for transactions.
func needsSingleDeletes(err error) bool {
	code := doors.Code(err)
	return code == doors.CodeTooLarge || code == doors.CodeDiskFull || code == doors.CodeInvalid
}

// removeAll deletes each key by itself, and answers how many existed.
func removeAll(ctx context.Context, ks *client.Keyspace, keys [][]byte, a *redis.Answer) error {
	var removed atomic.Int64
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(keysAtOnce)
	for _, key := range keys {
		group.Go(func() error {
			existed, err := remove(ctx, ks, key)
			if existed {
				removed.Add(1)
			}
			return err
		})
	}
	err := group.Wait()
	switch {
	case err == nil:
		a.Int(removed.Load())
	case len(keys) > 1:
		err = partlyDeleted(err)
	}
	return err
}

// partlyDeleted returns the error of a command that deletes many keys. Its cause may say that nothing was done, which is true of
// one key only.
func partlyDeleted(cause error) error {
	word := redis.Error("ERR")
	if errors.As(cause, new(*client.DeniedError)) {
		word = "NOPERM"
	}
	return errors.Join(word+" some of the keys may have been deleted: "+errorOf(cause), cause) // the cause is audited
}

// remove deletes a key. While a disk is nearly full, a leaseholder of an earlier release refuses the call, but takes deletes.
func remove(ctx context.Context, ks *client.Keyspace, key []byte) (existed bool, err error) {
	answers, _, err := call(ctx, ks, &redis.Request{Commands: [][][]byte{{[]byte("del"), key}}}, key)
	if err == nil {
		return string(answers[0]) == ":1\r\n", nil
	}
	for doors.Code(err) == doors.CodeDiskFull {
		item, err := get(ctx, ks, key)
		if err != nil || item.Value == nil {
			return false, err
		}
		_, err = ks.Delete(ctx, key, client.IfTimestamp(item.Timestamp))
		if changed := (*client.ConditionError)(nil); !errors.As(err, &changed) {
			return err == nil, err
		}
	}
	return false, err
}
