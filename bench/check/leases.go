package check

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"strconv"
	"time"

	"github.com/locuskv/locus/bench/functions/native"
	"github.com/locuskv/locus/client"
)

// Leases exercise deletes and expiry in transactions. A lease is written together with a receipt that does not expire,
// so the receipt's timestamp determines when the lease exists. Leases, receipts and their count are in three ranges.
const (
	leaseKeyspace = "check-txn-leases"
	leasePrefix   = "lease/"
	receiptPrefix = "receipt/"
	receiptCount  = "count"
	leases        = 4
	leaseTTL      = 300 * time.Millisecond
)

func lease(i int) native.Lease {
	return native.Lease{Keyspace: leaseKeyspace, Key: fmt.Append(nil, leasePrefix, i), Receipt: fmt.Append(nil, receiptPrefix, i), Count: []byte(receiptCount)}
}

// useLeases acquires or releases a lease, or checks all of them.
func (w *worker) useLeases(ctx context.Context, rng *rand.Rand) {
	l := lease(rng.IntN(leases))
	l.Keyspace = w.db.name(l.Keyspace)
	switch p := rng.IntN(8); {
	case p < 3:
		w.acquire(ctx, l)
	case p == 3, p == 4 && !w.load.transactions.native:
		_, _, _ = w.transact(ctx, "releasing a lease", func(tx *client.Tx) error {
			_, err := l.Release(tx.Portable())
			return err
		})
	case p == 4:
		callProcedure[bool](ctx, w, native.ReleaseProcedure, allAccounts()[0], l)
	default:
		if err := w.load.transactions.viewLeases(ctx, w.db); err != nil {
			w.load.errors.add("reading leases", err)
			w.load.failOnViolation(err)
		}
	}
}

// acquire takes a lease that has expired or was released.
func (w *worker) acquire(ctx context.Context, l native.Lease) {
	ks := w.db.Keyspace(l.Keyspace)
	var previous client.Item
	at, o, _ := w.transact(ctx, "acquiring a lease", func(tx *client.Tx) error {
		items, err := tx.GetMany(ks.Key(l.Key), ks.Key(l.Receipt))
		if err != nil || items[0].Value != nil {
			return cmp.Or(err, errGiveUp)
		}
		if previous = items[1]; previous.Value == nil {
			tx.Add(ks.Key(l.Count), 1)
		}
		tx.Put(ks.Key(l.Key), []byte("held"), client.TTL(leaseTTL))
		tx.Put(ks.Key(l.Receipt), []byte("held"))
		return nil
	})
	if ends := previous.Timestamp.Add(leaseTTL); o == acknowledged && previous.Value != nil && at < ends {
		w.load.fail(violates("", "%s was acquired at %d, but was held until %d", l.Key, at, ends))
	}
}

func (t *transactions) viewLeases(ctx context.Context, db conn) error {
	written, count := make(map[string]client.Timestamp), "0"
	at, err := db.View(ctx, func(tx *client.ReadTx) error {
		for item, err := range tx.Scan(db.Keyspace(leaseKeyspace).Prefix(nil)) {
			if err != nil {
				return err
			}
			written[string(item.Key)] = item.Timestamp
			if string(item.Key) == receiptCount {
				count = string(item.Value)
			}
		}
		return nil
	})
	if err != nil {
		return err
	}
	t.count(func(c *TransactionCounts) { c.LeaseViews++ })
	return checkLeases(at, written, count)
}

// checkLeases checks the timestamps of the records, and the count of receipts, that a view has found.
func checkLeases(at client.Timestamp, written map[string]client.Timestamp, count string) error {
	receipts := 0
	for i := range leases {
		l := lease(i)
		want, ok := written[string(l.Receipt)]
		if ok {
			receipts++
		}
		if want.Add(leaseTTL) <= at {
			want = 0
		}
		if got := written[string(l.Key)]; got != want {
			return violates("", "a view at %d found version %d of %s instead of %d; its receipt has version %d", at, got, l.Key, want, written[string(l.Receipt)])
		}
	}
	if count != strconv.Itoa(receipts) {
		return violates("", "a view at %d found %d receipts and the count %q", at, receipts, count)
	}
	return nil
}
