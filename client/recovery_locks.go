package client

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/message"
	"github.com/locuskv/locus/internal/structures/lockqueue"
)

// retireTokens makes the fencing tokens of the distributed locks in the recovered ranges invalid, if they were granted before
// the recovery began. A waiter may get its lock as soon as the range serves, and keeps it.
//
// Rule N10: A recovery ends the leases in its ranges.
// The survivor may have missed a handover, so the holder that it knows gets a new token, and its record is deleted. The entry
// stays in the queue until it expires or is released, because its holder may be cut off and still at work. This happens
// when every range serves, so an old token can be valid until ApplyRecovery returns.
//
// Without it: a lock passes from token 1 to token 2 in writes that are lost, and a transaction that requires token 1 commits.
//
// Tests: in internal/suites/seams, TestTable; in lock, TestWaiterKeepsItsLockAfterARecovery.
func (db *DB) retireTokens(ctx context.Context, plan RecoveryPlan, began Timestamp) error {
	recovered := func(span keys.Span) bool {
		return slices.ContainsFunc(plan.Ranges, func(r LostRange) bool { return span.Overlaps(keys.Span{Start: r.Start, End: r.End}) })
	}
	list, err := db.listKeyspaces(ctx)
	if err != nil {
		return public(err, nil)
	}
	for _, k := range list.Keyspaces {
		l, ks := message.Layout(k), db.Keyspace(k.Name)
		if k.Dropped || !recovered(l.All()) {
			continue
		}
		ks.layout.Store(&l)
		has := func(key []byte) bool {
			return recovered(keys.Span{Start: l.Encode(key), End: keys.Next(l.Encode(key))})
		}
		found := lockFinder{ks: ks, layout: &l, atOnce: ks.db.lockRequestsAtOnce(1)}
		err := found.update(ctx)
		for name := range found.names {
			if err == nil && (has(lockqueue.QueueKey(name)) || has(lockqueue.HolderKey(name))) {
				err = retireToken(ctx, ks, name, began, found.at)
			}
		}
		if err != nil {
			return fmt.Errorf("keyspace %q: %w", k.Name, err)
		}
	}
	return nil
}

func retireToken(ctx context.Context, ks *Keyspace, name string, began, now Timestamp) error {
	queue, holder := ks.Key(lockqueue.QueueKey(name)), ks.Key(lockqueue.HolderKey(name))
	_, err := ks.db.Transact(ctx, func(tx *Tx) error {
		items, err := tx.GetMany(queue, holder)
		if err != nil {
			return err
		}
		q, _ := lockqueue.Decode(items[0].Value) // anything else counts as an empty queue
		if q.LastToken > uint64(began) {         // a token is the timestamp of its grant
			return nil
		}
		tx.Delete(holder)
		if len(q.Entries) > 0 {
			q.LastToken = max(q.LastToken+1, uint64(now))
			tx.Put(queue, q.Encode(), TTL(items[0].Expires.Time().Sub(now.Time())+time.Second))
		}
		return nil
	})
	return err
}
